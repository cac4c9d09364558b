"""A backup job for one node skips the guests that are away, so they go home first."""

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.sim.servers import api_backups
from pytest_pveha.sim.world import backup_job
from pytest_pveha.terms.finding import carried_by
from tests.simulated.staging.moves.night_kit import HOME, Night, guest

HOUR = 3600


def emptied(monkeypatch, moved, node, begins_in):
    """Return a site whose node is emptied, and whose job for that node begins in so many seconds."""
    night = Night(moved)
    usual = api_backups.job
    monkeypatch.setattr(api_backups, "job", lambda call, id: usual(call, id) | ({"node": node} if node else {}))
    night.empty()
    backup_job.schedule(night.world, begins_in)
    return night


@pytest.mark.parametrize(
    ("node", "begins_in", "is_delayed", "goes_home"),
    [
        (HOME, 600, False, True),
        (HOME, 3 * HOUR, False, False),
        (HOME, 3 * HOUR, True, True),
        ("pve1", 600, False, False),
        ("", 600, False, False),
    ],
)
def test_guests_go_home_only_for_their_nodes_own_job(monkeypatch, node, begins_in, is_delayed, goes_home):
    night = emptied(monkeypatch, guest(110), node, begins_in)
    if is_delayed:
        night.world.open_task(night.world.nodes["pve1"], "vzdump", "", "root@pam")
    night.stage.return_for_backup(600, 6 * HOUR)
    assert (night.where(110) == HOME) == goes_home
    night.empty()
    assert night.where(110) != HOME


def test_a_container_isnt_restarted_more_often_than_planned(monkeypatch):
    night = emptied(monkeypatch, guest(110, kind="ct"), HOME, 600)
    night.stage.return_for_backup(600, None)
    with pytest.raises(PreflightRefused) as caught:
        night.empty()
    assert (night.where(110), carried_by(caught.value)[0].code) == (HOME, "window-too-short")

"""A drill's proof of a guest ends when the first site changes what the runbook would do for it."""

from dataclasses import replace

import pytest

from pytest_pveha.acceptance.takeovers import present_limit, why_time_is_stale
from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.kinds import TakeoverTurn
from pytest_pveha.run.read_present_site import PresentSite, planned_takeovers
from pytest_pveha.run.ready_checks import ask_check, by_test
from tests.support.standby_kit import Standby

ORDER = ("ct:102", "vm:101", "vm:103")


@pytest.mark.parametrize(
    ("changed", "settings", "growth", "stale"),
    [
        ("vm:101", {}, 2, []),
        ("vm:103", {}, 256, ["vm:103"]),
        ("vm:101", {}, 3, ["vm:101", "vm:103"]),
        ("vm:101", {"startup": "up=300"}, 1, ["vm:103"]),
        ("vm:103", {"startup": "order=2"}, 1, ["vm:101"]),
    ],
)
def test_a_time_holds_only_for_the_steps_that_were_timed(changed, settings, growth, stale):
    standby = Standby()
    turns = planned_takeovers(standby.inventory, standby.site)
    drilled = [replace(turn, began=0, started=60 * SECOND) for turn in turns]
    for backup in standby.backups(changed):
        backup.config = backup.config | settings
        backup.size *= growth
    look = PresentSite(takeovers=planned_takeovers(standby.inventory, standby.site))
    kept = PresentSite.from_json(look.to_json())
    assert [sid for sid in ORDER if why_time_is_stale(sid, drilled, kept.takeovers, margin=100)] == stale


@pytest.mark.parametrize(
    ("drive", "limited"), [("ceph:vm-101-disk-1,backup=0,size=500G", ["vm:101"]), ("isos:iso/a.iso,media=cdrom", [])]
)
def test_a_new_drive_ends_a_proof_if_its_data_has_no_backup(drive, limited):
    findings = Standby(first_site=[{"id": "vm:101", "settings": {"ide2": drive}}]).findings()
    assert findings
    assert [sid for sid in ORDER if present_limit(findings, sid)] == limited


def test_an_application_loses_its_proof_if_it_overtakes_another_guest():
    database = TakeoverTurn("vm:101")
    application = TakeoverTurn("vm:103", command_passed=True)
    assert not why_time_is_stale("vm:103", [database, application], [database, application], margin=100)
    assert why_time_is_stale("vm:103", [database, application], [application, database], margin=100)


def test_a_guest_that_fits_nowhere_takes_no_room_from_the_others():
    standby = Standby()
    standby.backups("vm:101")[0].size = 2 * 2**40
    restorable = [turn.guest for turn in planned_takeovers(standby.inventory, standby.site)]
    checks = by_test(standby.inventory, standby.observer, restorable)
    results = [ask_check(check, standby.observer) for _, check in checks]
    assert {result.row.answer for result in results} == {"yes"}


def stale_with_memory(standby, gibibytes):
    """Return the guests that lose their proof when pve1 has only that much memory."""
    drilled = [replace(turn, began=0) for turn in planned_takeovers(standby.inventory, standby.site)]
    standby.world.points.replace("node_memory", lambda size, node: gibibytes * 2**30 if node.name == "pve1" else size)
    planned = planned_takeovers(standby.inventory, standby.site)
    return tuple(sid for sid in ORDER if why_time_is_stale(sid, drilled, planned, margin=100))


@pytest.mark.parametrize(("gibibytes", "stale"), [(50, ()), (10, ORDER)])
def test_the_runbook_leaves_the_drills_node_only_if_it_must_and_that_ends_the_proof(gibibytes, stale):
    assert stale_with_memory(Standby({"nodes": {"pve1": {}, "pve2": {}}}, guests=[]), gibibytes) == stale


@pytest.mark.parametrize(("gibibytes", "stale"), [(20, ()), (12, ("vm:103",))])
def test_a_guest_loses_its_proof_if_it_no_longer_fits_beside_the_others(gibibytes, stale):
    assert stale_with_memory(Standby(guests=[]), gibibytes) == stale

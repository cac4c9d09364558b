"""What is said of a backup server, by what it tells a token that may not see everything."""

import pytest

from pytest_pveha.base.errors import AuthRefused
from pytest_pveha.cli.backup_server_answers import _usage
from pytest_pveha.handles.backup.pbs import Pbs
from pytest_pveha.readiness.backups import server_agrees
from tests.support.fake_site import fake, fake_observer

GIB = 2**30


@pytest.mark.parametrize(
    ("total", "used", "verdict", "said"),
    [
        (1000, 500, "yes", "500 of 1000 GiB used"),
        (1000, 950, "no", "nearly full"),
        (0, 0, "cant_tell", "Datastore.Audit is needed on /datastore/main"),
    ],
)
def test_room_that_is_not_shown_is_not_room(total: int, used: int, verdict: str, said: str) -> None:
    """With Datastore.Read alone all figures are 0 (proxmox-backup 3.2.4, src/api2/admin/datastore.rs, status)."""
    answer = _usage(fake(Pbs, datastore="main", usage=(total * GIB, used * GIB)))
    assert answer.verdict == verdict
    assert said in answer.saw


def test_a_datastore_that_is_refused_may_not_be_there() -> None:
    """The server asks for the privilege first, so that nobody learns what there is (same file)."""
    pbs = fake(Pbs, datastore="mian", usage=AuthRefused("the backup server refused it: permission check failed."))
    answer = _usage(pbs)
    assert (answer.verdict, "datastore list" in answer.saw) == ("no", True)


def test_backups_that_are_not_shown_are_not_missing() -> None:
    """Without Datastore.Audit the server lists our token's own alone (same file, list_snapshots)."""
    answer = server_agrees.ask(fake_observer(pbs=dict(rights=frozenset({"Datastore.Backup"}), snapshots=())))
    assert answer.verdict == "cant_tell"
    assert "only the token's own backups" in answer.saw

"""One list of the cluster's guests tells the nodes of all canaries, as long as it is new. Moves set their pace."""

from types import SimpleNamespace
from typing import Any, cast

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.observe.watchers.canary_writes import BUSY, CALM, LISTED, CanaryWrites, Reader, ReadRate
from tests.support.fake_site import fake_observer, rows

SIDS = ("vm:101", "vm:102", "vm:103")


def test_the_list_is_read_again_only_after_a_wait() -> None:
    lists = iter([rows(*SIDS, node="n1"), rows(*SIDS, node="n2")])
    observer = fake_observer(cluster=dict(guests=lambda: next(lists)))
    located = CanaryWrites(observer, "0a1b2c3d")._located(SIDS)
    assert [next(located), next(located)] == [("vm:101", "n1"), ("vm:102", "n1")]
    observer.site.clock.sleep(2 * LISTED)
    assert next(located) == ("vm:103", "n2")


def test_without_the_list_each_reader_asks_itself() -> None:
    observer = fake_observer(cluster=dict(guests=Unreachable("no API")))
    assert dict(CanaryWrites(observer, "0a1b2c3d")._located(SIDS)) == dict.fromkeys(SIDS, "")


def test_while_guests_move_only_the_canaries_that_may_restart_are_read_often() -> None:
    observer = fake_observer()
    clock = observer.site.clock

    def see(sid: str, state: str) -> None:
        clock.sleep(1)
        observer.note(f"service/{sid}", state, clock.now(), clock.now(), "api")

    see("vm:103", "migrate@n2")
    see("vm:103", "started@n1")  # in an earlier test
    clock.sleep(1)
    pace = ReadRate(moving=frozenset({"vm:101"}))
    readers = [Reader(observer, cast("Any", SimpleNamespace(sid=sid)), "0a1b2c3d", pace, "n1") for sid in SIDS]
    see("vm:102", "started@n1")
    assert [reader._pause_seconds() for reader in readers] == [BUSY, CALM, CALM]
    see("vm:102", "migrate@n1")
    assert [reader._pause_seconds() for reader in readers] == [BUSY, BUSY, CALM]

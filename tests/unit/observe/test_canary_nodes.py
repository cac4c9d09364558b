"""One list of the cluster's guests tells the nodes of all canaries, as long as it is new."""

from __future__ import annotations

from pytest_pveha.errors import Unreachable
from pytest_pveha.observe.watchers.canary_writes import LISTED, CanaryWrites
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

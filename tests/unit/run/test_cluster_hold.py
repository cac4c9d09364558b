"""The lease stays ours all night, and writing it never holds up a run during a short cut."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteBusy, Unreachable
from pytest_pveha.run import cluster_hold
from pytest_pveha.run.cluster_hold import ClusterHold
from tests.support.fake_site import ManualClock


class Night:
    """A hold whose lease notes when it is read and written."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock = ManualClock()
        self.in_force = False
        self.taken_away = False
        self.began = self.clock.now().mono
        self.written = []
        monkeypatch.setattr(cluster_hold, "ClusterLease", lambda *_: SimpleNamespace(take=list, renew=self._renew))
        monkeypatch.setattr(cluster_hold, "remembered", lambda site: ())
        cluster = SimpleNamespace(shunned=frozenset())
        site = SimpleNamespace(clock=self.clock, lease_on=(), lease_folder="", cluster=cluster)
        self.tolerated: dict[str, Exception] = {}
        self.hold = ClusterHold(None, site, "run", lambda: self.in_force, self.tolerated.__setitem__)
        self.hold.take()

    def _renew(self, without: frozenset[str], *, only_look: bool) -> None:
        if self.taken_away:
            raise SiteBusy("broken by a colleague")
        self.written += [(self.clock.now().mono - self.began) // SECOND] * (not only_look)

    def lasts(self, seconds: int, *, in_force: bool) -> str | None:
        self.in_force = in_force
        for _ in range(seconds):
            self.clock.sleep(1)
            lost = self.hold.lost()
        return lost


@pytest.fixture
def night(monkeypatch: pytest.MonkeyPatch) -> Night:
    return Night(monkeypatch)


def test_a_renewal_waits_for_the_end_of_a_fault(night: Night) -> None:
    for seconds, in_force in ((230, False), (25, True), (200, False)):
        assert night.lasts(seconds, in_force=in_force) is None
    assert night.written == [120, 256, 376]


def test_a_failed_renewal_is_recorded_and_a_failed_release_is_told(night: Night) -> None:
    def fail(*given: object, **more: object) -> None:
        raise Unreachable("no answer")

    night.hold._lease.renew = night.hold._lease.give_back = fail
    assert night.lasts(120, in_force=False) is None
    assert list(map(str, night.tolerated.values())) == ["no answer"]
    assert "pveha heal" in night.hold.give_back()


def test_the_lease_outlasts_a_long_fault(night: Night) -> None:
    assert night.lasts(2000, in_force=True) is None
    assert night.written == [900, 1800]


def test_a_lease_that_is_broken_during_a_fault_is_asked_about_again_soon(night: Night) -> None:
    night.taken_away = True
    assert night.lasts(120, in_force=True) == night.lasts(5, in_force=True) == "broken by a colleague"

"""A short trial cut comes first. The long cut follows only if nodes and data have recovered."""

from contextlib import nullcontext
from typing import Any

import pytest

from pytest_pveha.base.errors import HarmSeen, NotMet
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.observe.condition import Condition
from pytest_pveha.scenario import injection
from pytest_pveha.scenario.injection import Injection
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.terms.finding import carried_by
from tests.support.fake_site import fake, fake_observer, manager

DATA = "all placement groups are active+clean"


def tried(
    monkeypatch: pytest.MonkeyPatch, *, ceph: bool, active_faults: tuple[Reach, ...] = (), never: str = ""
) -> list[str]:
    """Return the conditions that are waited for after a trial cut. ``never`` is one that isn't met."""
    waited: list[str] = []

    def wait(condition: Condition, within: float, observer: Any) -> None:
        waited.append(condition.name)
        if condition.name == never:
            raise NotMet(f"{never}: not within {within:g} s", "9 active+undersized")

    monkeypatch.setattr(injection, "wait_until", wait)
    observer = fake_observer(has_ceph=ceph, cluster=dict(manager=manager(lrms={})))
    session = fake(FaultSession, active_faults=active_faults, injected=nullcontext())
    dead_men = fake(DeadMen, tag="pveha-0a1b2c3d-partition-1-trial")
    nobody: Any = None
    faults = Injection(observer, fake(Watch, ask_witnesses=None), session, dead_men, nobody, nobody)
    faults._try_first(lambda tag: nobody, "partition-1-trial", unattended=False)
    return waited


def test_data_must_be_whole_again_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """Copies that a cut of seconds has cost are no basis for one of minutes."""
    with pytest.raises(HarmSeen) as raised:
        tried(monkeypatch, ceph=True, never=DATA)
    assert [(one.code, one.details) for one in carried_by(raised.value)] == [
        ("trial-cut-did-harm", "9 active+undersized")
    ]


def test_a_site_without_ceph_is_not_asked_about_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nor where a fault in force costs copies already."""
    assert DATA in tried(monkeypatch, ceph=True)
    assert DATA not in tried(monkeypatch, ceph=False)
    assert DATA not in tried(monkeypatch, ceph=True, active_faults=(Reach(frozenset({"n1"})),))

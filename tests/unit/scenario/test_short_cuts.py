"""A cut for a moment comes before the long one, which is made only if all is whole again: the nodes and the data."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.clock import SECOND, Instant
from pytest_pveha.errors import HarmSeen, NotMet
from pytest_pveha.faults.fault import Reach
from pytest_pveha.observe.condition import Condition
from pytest_pveha.scenario import injection
from pytest_pveha.scenario.injection import Injection
from pytest_pveha.terms.finding import carried_by

DATA = "all placement groups are active+clean"


class Field:
    """A run on a site that a cut of fifteen seconds passes over."""

    def __init__(self, *, ceph: bool, standing: tuple[Reach, ...] = ()) -> None:
        self.mono = 0
        cluster = SimpleNamespace(manager=lambda deadline: SimpleNamespace(lrms={}))
        site = SimpleNamespace(clock=self, cluster=cluster, has_ceph=ceph)
        observer: Any = SimpleNamespace(look=lambda: None, site=site)
        session: Any = SimpleNamespace(standing=standing, injected=lambda *words, **how: nullcontext())
        dead_men: Any = SimpleNamespace(tag=lambda name: f"pveha-0a1b2c3d-{name}")
        nobody: Any = None
        self.faults = Injection(observer, nobody, session, dead_men, nobody)

    def now(self) -> Instant:
        return Instant(self.mono, self.mono)

    def deadline(self, seconds: float) -> None: ...

    def sleep(self, seconds: float) -> None:
        self.mono += round(seconds * SECOND)


def tried(field: Field, monkeypatch: pytest.MonkeyPatch, *, never: str = "") -> list[str]:
    """What is waited for after such a cut, where that one thing does not come about."""
    waited: list[str] = []

    def wait(condition: Condition, within: float, observer: Any) -> None:
        waited.append(condition.name)
        if condition.name == never:
            raise NotMet(f"{never}: not within {within:g} s", "9 active+undersized")

    monkeypatch.setattr(injection, "wait_until", wait)
    field.faults._try_first(lambda tag: cast("Any", None), "partition-1-trial", unattended=False)
    return waited


def test_data_must_be_whole_again_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """Copies that a cut of seconds has cost are no basis for one of minutes."""
    with pytest.raises(HarmSeen) as raised:
        tried(Field(ceph=True), monkeypatch, never=DATA)
    assert [(one.code, one.details) for one in carried_by(raised.value)] == [
        ("trial-cut-did-harm", "9 active+undersized")
    ]


def test_who_has_no_ceph_is_not_asked_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nor where a fault in force costs copies already."""
    assert DATA in tried(Field(ceph=True), monkeypatch)
    assert DATA not in tried(Field(ceph=False), monkeypatch)
    assert DATA not in tried(Field(ceph=True, standing=(Reach(frozenset({"n1"})),)), monkeypatch)

"""A user's annotations may name what is imported only for a type checker. This file has no future import for that."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from pytest_pveha.api import event
from pytest_pveha.faults import fault
from pytest_pveha.scenario import played_events

if TYPE_CHECKING:
    from pytest_pveha.api import Node, PowerLoss


def test_an_event_may_have_them(monkeypatch):
    monkeypatch.setattr(played_events, "EVENTS", {})

    @event(blast="one node", expected="1 min", breaks=("power-cut",))
    def outage(victim: Node, faults) -> PowerLoss:
        """A node loses power."""

    assert played_events.EVENTS["outage"].fixtures == ("victim",)


def test_a_fault_may_have_them(monkeypatch):
    monkeypatch.setattr(fault, "FAULTS", {})

    @dataclass(frozen=True)
    class FanStopped(fault.Fault):
        kind = "fan-stopped"
        family = "power"
        hits = "node"
        node: Node

    assert list(fault.FAULTS) == ["FanStopped"]

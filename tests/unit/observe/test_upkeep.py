"""When HA has settled again after work on a node: every resource counts, not only those of the inventory."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

import pytest

from pytest_pveha.clock import Instant, LiveClock
from pytest_pveha.handles.cluster import Exchange, Lrm, Manager, Service
from pytest_pveha.handles.guest import Guests, Nodes
from pytest_pveha.observe import ha, upkeep
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import Snapshot

LATER = 2**40
"""A stamp (epoch s) after any question of this test."""

BEFORE = Snapshot("c", True, {"n1": "online"}, {"vm:101": "stopped@n1"}, {}, {})


def answer(condition: Condition, other: str, *, node: str = "online", disarmed: bool = False) -> str:
    """The verdict where the inventory's only guest rests, and another HA resource is in that state."""
    services = {"vm:101": Service("stopped", "n1", False), "vm:901": Service(other, "n1", False)}
    now = Instant(0, 0)
    manager = Manager(
        "n1",
        LATER,
        {"n1": node},
        services,
        {"n1": Lrm("active", "active", LATER)},
        True,
        Exchange(now, now, "n1"),
        disarmed=disarmed,
    )
    view = SimpleNamespace(manager=manager, trouble="")
    cluster = SimpleNamespace(wanted=lambda deadline: {"vm:101": "stopped", "vm:902": "ignored"})
    eyes = SimpleNamespace(site=SimpleNamespace(clock=LiveClock(), cluster=cluster), look=lambda: view)
    return condition.ask(cast("Observer", eyes)).verdict


class OneGuest(tuple[str, ...]):
    """The inventory's only guest."""

    sids = ("vm:101",)


CONDITIONS = {
    "home": lambda: upkeep.home(cast("Guests", OneGuest(("vm:101",))), BEFORE),
    "settled": lambda: upkeep.settled(cast("Guests", OneGuest(("vm:101",))), BEFORE),
    "ha_working": lambda: upkeep.ha_working(cast("Nodes", [SimpleNamespace(name="n1")])),
    "nobody_moves": ha.nobody_moves,
}


@pytest.mark.parametrize("name", CONDITIONS)
@pytest.mark.parametrize(
    ("state", "verdict"),
    [
        ("started", "yes"),
        ("stopped", "yes"),
        ("error", "yes"),
        ("request_stop", "no"),
        ("freeze", "no"),
        ("relocate", "no"),
    ],
)
def test_a_resource_that_is_not_in_the_inventory_is_waited_for(name: str, state: str, verdict: str) -> None:
    """After an LRM restart one that is stopped passes ``freeze`` and ``request_stop``; nothing may break meanwhile."""
    assert answer(CONDITIONS[name](), state) == verdict


def test_what_stays_frozen_is_not_waited_for() -> None:
    """HA that is disarmed, and a node that is off, keep their services frozen for as long as they are."""
    assert answer(ha.nobody_moves(), "freeze", disarmed=True) == "yes"
    assert answer(ha.nobody_moves(), "freeze", node="unknown") == "yes"

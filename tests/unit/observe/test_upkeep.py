"""When HA has settled again after work on a node: every resource counts, not only those of the inventory."""

import pytest

from pytest_pveha.handles.cluster.cluster import Lrm
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.observe import ha, upkeep
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.state.snapshot import Snapshot
from tests.support.fake_site import fake_node, fake_observer, guest, manager

LATER = 2**40
"""A stamp (epoch s) after any question of this test."""

BEFORE = Snapshot("c", True, {"n1": "online"}, {"vm:101": "stopped@n1"}, {}, {})


def answer(condition: Condition, other: str, *, node: str = "online", disarmed: bool = False) -> str:
    """The verdict where the inventory's only guest rests, and another HA resource is in that state."""
    states = {"vm:101": "stopped", "vm:901": other}
    lrms = {"n1": Lrm("active", "active", LATER)}
    status = manager(states, timestamp=LATER, nodes={"n1": node}, lrms=lrms, disarmed=disarmed)
    cluster = dict(manager=status, wanted={"vm:101": "stopped", "vm:902": "ignored"})
    return condition.ask(fake_observer(cluster=cluster)).verdict


CONDITIONS = {
    "home": lambda: upkeep.home(Guests([guest()]), BEFORE),
    "settled": lambda: upkeep.settled(Guests([guest()]), BEFORE),
    "ha_working": lambda: upkeep.ha_working(Nodes([fake_node()])),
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

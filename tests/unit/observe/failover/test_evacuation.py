"""Where a node's guests go before its faults, and which of them must stop."""

from types import SimpleNamespace

import pytest

from pytest_pveha.handles.cluster.cluster import HaService
from pytest_pveha.handles.cluster.migration_preconditions import Preconditions
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.observe.failover.evacuation import Allowance, Evacuation, evacuation
from pytest_pveha.observe.failover.model import FailoverState, suitable
from tests.unit.observe.failover.test_model import APART, GIB, NODES, ON_ZFS, ONE_ON_EACH, RING, cluster


def emptying(
    state: FailoverState, targets=NODES, reserved: int = 0, held: int = 0, restarts: tuple[str, ...] = ()
) -> Evacuation:
    """Empty n1 of a cluster whose nodes are alike, and about which only the state says anything."""
    facts = SimpleNamespace(
        state=state,
        targets_updated=False,
        hardware=state.hardware,
        lacks=lambda sid, node: filter(None, [state.lacks(sid, node)]),
        preconditions=lambda sid: Preconditions(),
        held_memory=lambda sid: held or state.guests[sid].memory,
        is_runner=lambda sid: False,
        needed=lambda sids: {},
        not_enabled=lambda sid: (),
        unseen_bridges=lambda sid: (),
        **dict.fromkeys(("volumes", "pending", "vanished", "machines", "private_bridges"), lambda name: frozenset()),
    )
    allowed = Allowance(restarts=frozenset(restarts))
    return evacuation(facts, "n1", dict.fromkeys(targets, reserved), {"vm:9100"}, alike=NODES, allowed=allowed)


@pytest.mark.parametrize(
    ("system", "taken", "restarts"), [("win11", 30, False), ("win11", 10, True), ("l26", 30, True)]
)
def test_a_vm_restarts_only_where_its_boot_has_room(system: str, taken: int, restarts: bool) -> None:
    memory = dict.fromkeys(NODES, (64 * GIB, taken * GIB))
    state = cluster({"vm:101": "n1"}, gib=40, memory=memory, hardware=lambda sid: hardware({"ostype": system}))
    emptied = emptying(state, held=8 * GIB, restarts=("vm:101",))
    assert (list(emptied.moves), bool(emptied.restarts)) == (["vm:101"], restarts)


def test_guests_spread_by_free_memory_and_test_guests_stay() -> None:
    state = cluster(dict.fromkeys(("vm:101", "vm:102", "ct:103", "vm:9100"), "n1"), used=1)
    emptied = emptying(state, reserved=GIB)
    assert emptied.moves == {"vm:101": "n2", "vm:102": "n3", "ct:103": "n2"}
    assert list(emptied.stops) == ["ct:103"]


def test_guests_that_are_kept_together_move_together() -> None:
    together = APART | {"affinity": "positive", "resources": "vm:101,vm:102"}
    state = cluster({"vm:101": "n1", "vm:102": "n1"}, together)
    assert emptying(state).moves == {"vm:101": "n2", "vm:102": "n2"}


def test_a_guest_with_one_possible_node_is_placed_before_others_fill_it() -> None:
    state = cluster({"vm:100": "n1", "vm:101": "n1"}, RING | {"strict": "1"}, gib=40)
    assert emptying(state).moves == {"vm:101": "n2", "vm:100": "n3"}


@pytest.mark.parametrize(
    "state",
    [
        cluster(ONE_ON_EACH, APART),
        cluster(ONE_ON_EACH, RING | {"nodes": "n1", "strict": "1"}),
        cluster(ONE_ON_EACH, **ON_ZFS | {"replicas": lambda sid: []}),
        cluster(ONE_ON_EACH, hardware=lambda sid: hardware({"hostpci0": "mapping=gpu"})),
        cluster(ONE_ON_EACH, lacks=lambda sid, node: None if node == "n1" else "it needs vmbr7"),
    ],
    ids=["rivals", "strict", "local disk", "device", "bridge"],
)
def test_a_guest_that_no_other_node_can_take_is_shut_down(state) -> None:
    emptied = emptying(state)
    assert (emptied.moves, list(emptied.shutdowns)) == ({}, ["vm:101"])


def test_a_stopped_rival_keeps_a_migration_off_its_node() -> None:
    state = cluster({"vm:101": "n1", "vm:102": "n2"}, APART | {"resources": "vm:101,vm:102"})
    state.ha.services["vm:102"] = HaService("stopped", "n2", False)
    state.ha.rules.resources["vm:102"]["state"] = "stopped"
    assert emptying(state).moves == {"vm:101": "n3"}
    assert suitable(state, "vm:101") == {"n3"}


def test_a_lack_of_memory_shuts_nothing_down_and_test_guests_keep_theirs() -> None:
    state = cluster({"vm:101": "n1"}, gib=57)
    assert emptying(state, ["n3"]).moves == {"vm:101": "n3"}
    emptied = emptying(state, reserved=GIB)
    assert (emptied.guests, emptied.no_room) == ([], {"vm:101": 57 * GIB})


def test_the_partner_of_a_guest_that_cannot_leave_does_not_drag_it_along() -> None:
    together = APART | {"affinity": "positive", "resources": "vm:101,vm:102"}
    settings = {"vm:101": {"usb0": "host=1-1"}, "vm:102": {}}
    state = cluster(dict.fromkeys(settings, "n1"), together, hardware=lambda sid: hardware(settings[sid]))
    assert emptying(state).shutdowns.keys() == settings.keys()

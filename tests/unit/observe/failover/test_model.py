"""Each guest's nodes, fate and certainty. The rules are those of pve-ha-manager 5.2."""

from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.handles.cluster.cluster import GuestRow, HaService, Rules
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.failover.model import FailoverState, LostParts, failover, suitable
from pytest_pveha.observe.failover.placement import HaState, after_one_failure, may_fail_back
from pytest_pveha.observe.failover.scheduler import Load, Size

GIB = 2**30
NODES = ("n1", "n2", "n3")
N1 = LostParts(frozenset({"n1"}))
ONE_ON_EACH = {"vm:101": "n1", "vm:102": "n2", "vm:103": "n3"}
APART = {"type": "resource-affinity", "affinity": "negative", "resources": ",".join(ONE_ON_EACH)}
RING = {"type": "node-affinity", "resources": "vm:101", "nodes": "n1:2,n2:1"}
ON_ZFS: dict[str, Any] = {
    "hardware": lambda sid: hardware({"scsi0": "zfs:disk"}),
    "storages": lambda: {"zfs": Defined("zfs", "zfspool", False, frozenset())},
    "replicas": lambda sid: ["n2"],
}


def cluster(homes: dict[str, str], *rules: dict[str, str], gib: int = 4, used: int = 0, **more: Any) -> FailoverState:
    """Three nodes with 64 GiB and no swap."""
    services = {sid: HaService("started", node, True) for sid, node in homes.items()}
    configured = Rules({f"r{number}": rule for number, rule in enumerate(rules)}, None, {sid: {} for sid in homes})
    guests = {
        sid: GuestRow(sid, "", node, "running", None, gib * GIB, used=used * GIB, on_node=used * GIB)
        for sid, node in homes.items()
    }
    ha = HaState(dict.fromkeys(NODES, Load(Size())), services, configured)
    memory = (64 * GIB, 0)
    state = FailoverState(
        ha, guests, dict.fromkeys(NODES, memory), lambda sid: hardware({}), reserve=lambda node: (0, 0)
    )
    return replace(state, **more)


def fates(state: FailoverState, loss: LostParts = N1) -> dict[str, tuple[str, bool, tuple[str, ...]]]:
    return {sid: (one.fate, one.certain, one.nodes) for sid, one in failover(state, loss).items()}


def test_a_guest_with_a_rival_on_each_node_waits_for_its_own_unless_people_move_it() -> None:
    state = cluster(ONE_ON_EACH, APART)
    assert fates(state) == {"vm:101": ("no-node", True, ())}
    assert fates(state, replace(N1, by_operator=True)) == {"vm:101": ("restarts", True, ("n2", "n3"))}
    assert suitable(state, "vm:101") == set()


def test_a_rival_on_the_preferred_node_leaves_none_although_the_rule_is_not_strict() -> None:
    """HA narrows to the highest priority first, and removes the rivals' nodes then (select_service_node)."""
    state = cluster(ONE_ON_EACH, RING, APART | {"resources": "vm:101,vm:102"})
    assert fates(state) == {"vm:101": ("no-node", True, ())}


def test_a_guest_without_a_node_names_the_rules_to_correct() -> None:
    state = cluster(ONE_ON_EACH, RING | {"resources": "vm:102"}, APART)
    assert failover(state, N1)["vm:101"].why.endswith("; see rule r1")


def test_a_replica_on_the_preferred_node_serves_for_one_failure() -> None:
    state = cluster({"vm:101": "n1"}, RING, **ON_ZFS)
    assert fates(state) == {"vm:101": ("restarts", True, ("n2",))}
    assert fates(state, LostParts(frozenset({"n1", "n2"}))) == {"vm:101": ("cannot-start", True, ("n3",))}
    assert after_one_failure(state.ha.rules, state.ha.services, NODES) == {"vm:101": {"n1", "n2"}}
    assert suitable(state, "vm:101") == {"n2"}


@pytest.mark.parametrize(
    ("config", "lacks", "fate"),
    [
        ({"usb0": "host=067b:2303"}, None, ("restarts", True)),
        ({"mp0": "/mnt/nas,mp=/nas"}, None, ("restarts", True)),
        ({"hostpci0": "3b:00.0"}, None, ("cannot-start", False)),
        ({"scsi1": "/dev/sdb"}, None, ("cannot-start", False)),
        ({"hostpci0": "3b:00.0"}, "it needs that device", ("cannot-start", True)),
    ],
)
def test_only_a_device_that_is_seen_to_be_missing_certainly_keeps_a_guest_down(
    config: dict[str, str], lacks: str | None, fate: tuple[str, bool]
) -> None:
    """The guest can't migrate, so HA can't try n3 after n2."""
    state = cluster({"vm:101": "n1"}, hardware=lambda sid: hardware(config))
    state = replace(state, lacks=lambda sid, node: lacks if node == "n2" else None)
    assert fates(state)["vm:101"][:2] == fate


@pytest.mark.parametrize(
    ("lock", "has_task", "fate"),
    [
        ("disk", False, ("cannot-start", True)),
        ("disk", None, ("cannot-start", False)),
        ("disk", True, ("restarts", True)),
        ("fstrim", False, ("cannot-start", False)),
        ("backup", False, ("restarts", True)),
    ],
)
def test_a_lock_that_was_left_behind_keeps_a_guest_down_unless_ha_removes_it(
    lock: str, has_task: bool | None, fate: tuple[str, bool]
) -> None:
    state = cluster({"ct:101": "n1"}, has_task=lambda sid: has_task)
    state = replace(state, guests={"ct:101": replace(state.guests["ct:101"], lock=lock)})
    assert fates(state)["ct:101"][:2] == fate


def test_without_a_rule_the_scheduler_may_choose_the_node_without_a_replica() -> None:
    assert fates(cluster({"vm:101": "n1"}, **ON_ZFS)) == {"vm:101": ("cannot-start", False, ("n2",))}
    assert fates(cluster({"vm:101": "n1", "vm:102": "n2"}, **ON_ZFS)) == {"vm:101": ("cannot-start", True, ("n3",))}


def test_ha_tries_another_node_after_a_start_without_a_device() -> None:
    state = cluster({"vm:101": "n1"}, lacks=lambda sid, node: "no GPU" if node == "n2" else None)
    assert fates(state) == {"vm:101": ("cannot-start", False, ("n2",))}


def test_a_migration_takes_local_disks_along() -> None:
    emptied = LostParts(frozenset(), emptied=frozenset({"n1"}))
    state = cluster({"vm:101": "n1", "vm:102": "n2"}, **ON_ZFS)
    assert fates(state, emptied) == {"vm:101": ("restarts", True, ("n3",))}


@pytest.mark.parametrize(
    ("kind", "gib", "used", "fate", "overcommits"),
    [
        ("ct", 24, 20, "restarts", False),
        ("ct", 48, 12, "restarts", True),
        ("ct", 128, 12, "restarts", True),
        ("ct", 48, 40, "no-memory", False),
        ("vm", 48, 12, "restarts", True),
        ("vm", 48, 40, "no-memory", False),
        ("vm", 128, 12, "no-memory", False),
    ],
)
def test_only_a_certain_lack_of_memory_keeps_a_guest_down(
    kind: str, gib: int, used: int, fate: str, overcommits: bool
) -> None:
    homes = {sid.replace("vm", kind): node for sid, node in ONE_ON_EACH.items()}
    (outcome,) = failover(cluster(homes, gib=gib, used=used), N1).values()
    assert (outcome.fate, bool(outcome.overcommits)) == (fate, overcommits)


@pytest.mark.parametrize("unknown", ["hardware", "reserve"])
def test_a_lack_of_memory_is_not_certain_without_balloons_or_swap(unknown: str) -> None:
    missing: dict[str, Any] = {unknown: lambda name: None}
    (outcome,) = failover(cluster(ONE_ON_EACH, gib=48, **missing), N1).values()
    assert (outcome.fate, bool(outcome.overcommits)) == ("restarts", True)


@pytest.mark.parametrize(
    ("count", "gib", "used", "taken", "lacks"),
    [(1, 20, 18, 48, 2), (1, 20, 0, 48, 4), (1, 20, 18, 44, 0), (1, 60, 8, 48, 0), (2, 10, 9, 48, 2)],
    ids=["too large", "use unknown", "beyond 90 %", "only configured", "together"],
)
def test_only_memory_in_use_can_lack(count: int, gib: int, used: int, taken: int, lacks: int) -> None:
    homes = {f"vm:{101 + number}": "n1" for number in range(count)}
    memory = dict.fromkeys(NODES, (64 * GIB, taken * GIB))
    state = cluster(homes, RING | {"resources": ",".join(homes)}, gib=gib, used=used, memory=memory)
    outcomes = failover(state, N1).values()
    assert {(one.fate, one.certain, one.why, one.lacks_memory) for one in outcomes} == {
        ("restarts", True, "", lacks * GIB)
    }


@pytest.mark.parametrize(
    ("config", "on_node", "process", "needs"),
    [
        pytest.param({}, 30, None, 30, id="its process holds more"),
        pytest.param({}, 2, None, 8, id="swapped"),
        pytest.param({}, 0, 30, 30, id="Proxmox VE 8"),
        pytest.param({}, 0, None, 40, id="unknown"),
        pytest.param({"virtiofs0": "logs"}, 1, 30, 30, id="shared pages"),
        pytest.param({"ostype": "win11"}, 9, 9, 40, id="Windows"),
        pytest.param({"hostpci0": "mapping=gpu"}, 9, 9, 40, id="PCI"),
        pytest.param({"hugepages": "2"}, 1, 40, 40, id="huge pages"),
    ],
)
def test_a_vm_needs_more_than_its_balloon_driver_reports(
    config: dict[str, str], on_node: int, process: int | None, needs: int
) -> None:
    memory = dict.fromkeys(NODES, (64 * GIB, 60 * GIB))
    state = cluster({"vm:101": "n1"}, RING, gib=40, used=8, memory=memory, hardware=lambda sid: hardware(config))
    guests = {"vm:101": replace(state.guests["vm:101"], on_node=on_node * GIB)}
    state = replace(state, guests=guests, held_memory=lambda sid: process and process * GIB)
    assert failover(state, N1)["vm:101"].lacks_memory == (needs - 4) * GIB


def test_no_process_is_read_if_the_configured_sizes_fit() -> None:
    state = cluster(ONE_ON_EACH, held_memory=pytest.fail)
    assert failover(state, N1)["vm:101"].lacks_memory == 0


def test_the_fullest_node_counts_if_ha_has_a_choice() -> None:
    memory = {"n2": (64 * GIB, 0), "n3": (64 * GIB, 48 * GIB)}
    state = cluster({"vm:101": "n1"}, gib=20, used=18, memory=memory)
    assert failover(state, replace(N1, by_operator=True))["vm:101"].lacks_memory == 2 * GIB


@pytest.mark.parametrize(
    ("rules", "moves_back"), [([], False), ([RING], True), ([RING | {"nodes": "n1,n2"}], False), ([APART], False)]
)
def test_only_a_preferred_node_gets_a_guest_back(rules: list[dict[str, str]], moves_back: bool) -> None:
    assert may_fail_back(cluster(ONE_ON_EACH, *rules).ha, "n1") is moves_back

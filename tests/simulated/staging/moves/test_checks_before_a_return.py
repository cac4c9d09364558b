"""A guest stays where it works if its node has lost what it needs, or its HA rule wants it elsewhere."""

import pytest

from pytest_pveha.observe.state.snapshot import take_with_retries
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.staging.moves.way_home import WayHome
from tests.simulated.staging.moves.night_kit import HOME, Night, guest
from tests.support.moves_kit import Moving

DEVICE = "/dev/nvidia-uvm"
LOSSES = {
    "uplink": lambda plugged, node: plugged and node.name != HOME,
    "storage_active": lambda active, storage, node: active and node.name != HOME,
    "node_memory": lambda size, node: 2**28 if node.name == HOME else size,
    "pending_changes": lambda pending, one: {"memory": "64"},
}


@pytest.mark.parametrize("lost", ["", *LOSSES])
def test_each_loss_keeps_a_container_away(tmp_path, lost: str) -> None:
    site = Moving(tmp_path, guest(110, node="pve1", kind="ct"))
    if lost:
        site.replace(lost, LOSSES[lost])
    site.gate.play(15)
    assert bool(WayHome(site.site, HOME).objection(site.site.cluster.guests()["ct:110"])) is bool(lost)


def test_a_vm_doesnt_migrate_to_a_cpu_that_has_lost_features(tmp_path) -> None:
    site = Moving(tmp_path)
    site.configure(cpu="host")
    site.older_cpu(HOME)
    row = site.site.cluster.guests()["vm:110"]
    assert [bool(WayHome(site.site, node).objection(row)) for node in (HOME, "pve3")] == [True, False]


@pytest.mark.slow
def test_only_the_guest_that_lacks_its_device_stays_until_that_is_back() -> None:
    lacking = set()
    night = Night(guest(110, kind="ct"), guest(111))
    night.sim.replace("guest_config", lambda config, one: config | ({"dev0": DEVICE} if one.vmid == 110 else {}))
    night.sim.replace("file", lambda text, node, path: "\n" if path == DEVICE and node.name not in lacking else text)
    night.empty()
    lacking.add(HOME)
    night.truth.clear()
    assert (night.end(), night.heal()) == (["moved ct:110"], ["moved ct:110"])
    assert (night.where(111), night.told("guest_process_stop")) == (HOME, [])
    lacking.clear()
    assert (night.heal(), night.where(110)) == ([], HOME)


@pytest.mark.slow
@pytest.mark.parametrize(("version", "node"), [("9.2.10", "pve1"), ("9.2.11", HOME)])
def test_healing_asks_once_for_a_move_that_the_rule_may_bar(version: str, node: str) -> None:
    night = Night(guest(110, node="pve1", ha=True, state="stopped"), version=version)
    night.prefer_home("vm:110")
    found = take_with_retries(night.observer)
    night.site.cluster.migrate("vm:110", HOME, night.site.clock.deadline(10))
    night.gate.play(90)
    heal_site(night.observer, found, 300)
    night.gate.play(20)
    journals = [line for one in night.site.nodes for line in one.journal(0, ())]
    requests = [line for line in journals if "crm command" in line.text and "migrate vm:110 pve1" in line.text]
    assert (night.world.guests[110].config_node, len(requests)) == (node, 1)


@pytest.mark.slow
def test_a_moved_guest_stays_if_a_new_rule_bars_its_home() -> None:
    night = Night(guest(110, ha=True), version="9.2.11")
    night.empty()
    away = night.where(110)
    rule = {"resources": "vm:110", "nodes": f"{away}:2,{HOME}:1", "affinity": None, "strict": None}
    night.world.add_rule("pve1", "node-affinity", "away", rule)
    assert (night.end(), night.where(110)) == ([], away)

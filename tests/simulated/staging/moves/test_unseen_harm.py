"""Harm that no watch of a move would show is avoided beforehand: a lost device or network, a retired guest's start."""

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_pveha.base.errors import PreflightRefused, ProtocolError
from pytest_pveha.handles.guests.guest import Guest, Guests, TcpProbe
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.observe.failover.model import LostParts
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.staging.moves import emptying
from tests.simulated.staging.moves import night_kit
from tests.simulated.staging.moves.night_kit import HOME, Night
from tests.support.api_kit import FIRST
from tests.support.moves_kit import GIB, Moving, guest

LAN = "virtio=BC:24:11:00:01:01,bridge=vmbr1"
RETIRED = night_kit.guest(130, state="stopped", onboot=True)


def outcome(site: Moving, sid: str):
    return ClusterState(site.site, needs=True).failover(LostParts(frozenset({"pve1"})))[sid]


@pytest.mark.parametrize("version", ["8.4.14", "9.1.9"])
@pytest.mark.parametrize(("system", "lacks"), [("win11", True), ("l26", False)])
def test_windows_needs_all_its_memory_whatever_it_reports(tmp_path: Path, version: str, system: str, lacks: bool):
    large = guest(ha=True, memory_bytes=40 * GIB, used_bytes=8 * GIB, settings=(("ostype", system),))
    others = [guest(120 + at, node, memory_bytes=40 * GIB) for at, node in enumerate(("pve2", "pve3"))]
    site = Moving(tmp_path, large, *others, version=version)
    assert site.site.cluster.guests()["vm:110"].used == 8 * GIB
    assert bool(outcome(site, "vm:110").lacks_memory) == lacks


def test_a_vm_is_neither_promised_nor_relocated_to_a_taken_device(tmp_path: Path) -> None:
    gpu = (("hostpci0", "mapping=gpu"),)
    site = Moving(tmp_path, guest(101, ha=True, settings=gpu), guest(110, "pve2", settings=gpu))
    site.replace("mapped_devices", lambda known, kind: {"gpu": dict.fromkeys(site.world.nodes, ("0000:3b:00.0", True))})
    assert "on pve2, which is too few for it beside vm:110" in outcome(site, "vm:101").why
    assert SiteGuests(site.site, [FIRST]).other_node_for(FIRST).name == "pve3"
    site.world.mains("pve1", False)
    site.gate.park(600)
    assert list(site.world.guests[101].processes) in (["pve3"], [])


@pytest.mark.parametrize(("nodes", "moves"), [(("pve1",), {}), (("pve1", "pve3"), {"ct:110": "pve3"})])
def test_a_container_goes_only_where_its_optional_device_is(tmp_path: Path, nodes: tuple[str, ...], moves: dict):
    site = Moving(tmp_path, guest(kind="ct", ha=True))
    site.configure(**{"lxc.mount.entry": "/dev/ttyUSB0 dev/ttyUSB0 none bind,optional,create=file"})
    site.replace("file", lambda text, node, path: "\n" if node.name in nodes and path == "/dev/ttyUSB0" else text)
    assert site.evacuations().of("pve1").moves == moves
    assert (outcome(site, "ct:110").certain, "/dev/ttyUSB0" in outcome(site, "ct:110").why) == (False, True)


@pytest.mark.parametrize(
    ("avoided", "has_lan", "probed", "moves"),
    [
        pytest.param("vmbr0", False, "", False, id="unseen"),
        pytest.param("vmbr0", False, "net0", True, id="probed"),
        pytest.param("vmbr1", False, "", True, id="another bridge"),
        pytest.param("vmbrO", False, "", False, id="misspelt"),
        pytest.param("vmbr0", True, "net1", False, id="probed on its other NIC"),
        pytest.param("vmbr0", True, "net0", True, id="probed on that NIC"),
    ],
)
def test_a_guest_on_an_avoided_bridge_moves_only_if_a_probe_reaches_it_there(
    tmp_path: Path, avoided: str, has_lan: bool, probed: str, moves: bool
) -> None:
    site = Moving(tmp_path)
    site.replace("bridges", lambda bridges, node: [*bridges, "vmbr1"])
    site.configure(**({"net1": LAN} if has_lan else {}))
    probes = (TcpProbe(site.world.network.guest_address(110, probed), 80),) if probed else ()
    own_guests = OwnGuests(ids=(9100, 9139), avoid_bridges=(avoided,))
    site.site = replace(site.site, test_guests=own_guests, without_ha=Guests([Guest("vm:110", "gold", None, probes)]))
    evacuations = site.evacuations(assume_shutdowns=False)
    assert bool(evacuations.of("pve1").moves) == moves
    assert evacuations.ungranted_shutdowns("pve1") == (set() if moves else {"vm:110"})


@pytest.mark.slow
def test_a_probe_that_doesnt_respond_lets_no_guest_onto_an_avoided_bridge(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_pveha.staging.moves.liveness._probes", lambda *_: ())
    monkeypatch.setattr("pytest_pveha.staging.moves.liveness._pings", lambda *_: ())
    probed = Guest("vm:110", "gold", None, (TcpProbe("192.0.2.110", 80),))
    night = Night(night_kit.guest(110), watched=[probed], block={"avoid_bridges": ("vmbr0",)})
    with pytest.raises(PreflightRefused, match="no probe responds"):
        night.empty()
    assert (night.told("guest_migrated"), night.end()) == ([], [])


@pytest.mark.slow
@pytest.mark.parametrize("end", [Night.end, Night.heal])
@pytest.mark.parametrize("prepare", [Night.empty, lambda night: night.stage.before_boot([HOME])], ids=["empty", "full"])
def test_a_stopped_guest_doesnt_start_with_its_node(prepare, end) -> None:
    night = Night(RETIRED)
    prepare(night)
    node = night.world.nodes[HOME]
    night.sim.power_off(node)
    night.site.clock.sleep(60)
    night.sim.power_on(node)
    assert end(night) == []
    night.site.clock.sleep(300)
    assert 130 not in night.told("guest_process_start")
    assert config_of(night.world, night.world.guests[130])["onboot"] == "1"


def test_no_node_boots_if_a_stopped_guest_cannot_be_kept_off(monkeypatch) -> None:
    def refuse(*_):
        raise ProtocolError("403 Permission check failed")

    monkeypatch.setattr(emptying, "hold", refuse)
    with pytest.raises(PreflightRefused, match="a stopped guest may start with its node"):
        Night(RETIRED).stage.before_boot([HOME])

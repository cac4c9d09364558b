"""A power cut is timed, healed and undone by dead-men, however late, slow or busy the BMC is."""

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from types import SimpleNamespace
from typing import Any

import pytest
from ruamel.yaml import YAML

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HealFailed, Interrupted, NoEffect, PreflightRefused, ProtocolError, Unreachable
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.peer_power_cut import PowerCutByPeer
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.rooms import RoomPowerCut
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.heal_fault import heal
from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client import process
from pytest_pveha.inventory import load
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.fence_paths import survey
from pytest_pveha.readiness.bmcs import bmcs_respond
from pytest_pveha.run.planning.equipment import Equipment
from pytest_pveha.terms.finding import carried_by
from tests.support import whole_run
from tests.support.in_process.host import Host
from tests.support.moves_kit import CONSENT
from tests.support.stretched_site import BLOCKS, PLAYED

VICTIM = "pve3"
NAME = "power-cut-1"
CUT = PowerCut(VICTIM)


class Rack:
    """The product's handles on a simulated site in this process."""

    def __init__(self, running: process.Embedded, host: Host) -> None:
        self.world = host.sites[running.runtime].simulated.world
        self.victim = self.world.nodes[VICTIM]
        self.clock = running.clock()
        self.site = connect(running.inventory, self.clock)
        self.last_lines: dict[str, dict[str, Any]] = {}
        self.observer = Observer(self.site, self.last_lines.__setitem__)
        self.dead_men = DeadMen(self.site, "0a1b2c3d")

    def cut(self, fault: Fault = CUT, **limits: float):
        register = SimpleNamespace(opened=lambda: None, stop_asked=lambda: None)
        session = FaultSession(self.observer, register, self.dead_men)
        return session.injected(fault, NAME, **{"at_most": 2700, **limits})

    def on_loss(self, act: Callable[[], object]) -> None:
        self.world.points.on("power_lost", lambda node: act())


@pytest.fixture
def rack_with(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., Rack]]:
    with whole_run.place() as place, ExitStack() as stack:
        host = Host()
        monkeypatch.setattr(process, "host", host)
        monkeypatch.setenv("PVEHA_RUNTIME", place.environment["PVEHA_RUNTIME"])

        def start(driver: str = "ipmi", consent: dict[str, Any] | None = None, **bmc: Any) -> Rack:
            inventory = {
                "site": {"name": "rack"},
                "cluster": {"name": "orcl"},
                "nodes": {name: {"bmc": {"driver": driver}} for name in ("pve1", "pve2", VICTIM)},
                "guests": [{"id": "vm:101", "tier": "gold", "preferred_node": "pve1"}],
                "production": "all",
                "objectives": {"tiers": {"gold": {"rto": "5 min"}}},
                "consent": CONSENT | {"faults": ["power"], "production": "all"} | (consent or {}),
                "simulator": {"boot_seconds": 40, "bmcs": [{"vendor": "idrac", **bmc}]},
            }
            (place.folder / "site.yml").write_text(json.dumps(inventory))
            running = process.start(load(place.folder / "site.yml"))
            stack.callback(running.stop)
            rack = Rack(running, host)
            stack.callback(rack.site.close)
            return rack

        yield start


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "bmc"),
    [
        (CUT, {"late_seconds": 75}),
        (CUT, {"driver": "redfish", "late_seconds": 7, "answer_seconds": 8, "busy_seconds": 15}),
        (RoomPowerCut((VICTIM,)), {"late_seconds": 75, "busy_seconds": 1}),
        (PowerCutByPeer(VICTIM, "pve1"), {"late_seconds": 7, "busy_seconds": 30}),
    ],
    ids=["late", "slow", "room", "peer"],
)
def test_the_bounds_of_a_cut_contain_the_truth(rack_with, fault: Fault, bmc: dict[str, Any]) -> None:
    rack = rack_with(**bmc)
    losses = []
    rack.on_loss(lambda: losses.append(rack.clock.now().mono))
    with rack.cut(fault):
        effect = rack.last_lines["fault.effect"]
    (lost,) = losses
    assert lost - SECOND < effect["low"] <= lost <= effect["high"] < lost + SECOND
    assert rack.victim.running


@pytest.mark.parametrize("driver", ["ipmi", "redfish"])
def test_a_stale_on_does_not_close_an_interrupted_cut(rack_with, driver: str) -> None:
    rack = rack_with(driver, late_seconds=75)
    rack.on_loss(rack.clock.interrupt)
    with pytest.raises(Interrupted), rack.cut():
        pass
    assert (rack.victim.running, rack.last_lines["fault.close"]["outcome"]) == (True, "healed")


def test_a_heal_that_knows_only_the_plan_outlasts_a_pending_off(rack_with) -> None:
    rack = rack_with()
    first_boot = rack.victim.boot_id
    rack.world.timeline.after(45, lambda: rack.world.chassis(VICTIM, "off"), "a pending off")
    heal(CUT, NAME, rack.observer, rack.dead_men)
    assert rack.victim.running
    assert rack.victim.boot_id != first_boot


@pytest.mark.slow
def test_a_node_that_never_went_down_is_healed(rack_with) -> None:
    rack = rack_with()
    rack.world.points.replace("bmc_obeys", lambda obeys, node, command: False)
    with pytest.raises(NoEffect), rack.cut():
        pass
    assert rack.last_lines["fault.close"]["outcome"] == "healed"


@pytest.mark.slow
def test_the_dead_men_stay_armed_while_the_node_is_down(rack_with) -> None:
    rack = rack_with()
    with pytest.raises(HealFailed), rack.cut():
        rack.world.points.replace("bmc_obeys", lambda obeys, node, command: False)
    assert rack.site.nodes["pve1"].units.active(f"{rack.dead_men.tag(NAME)}.timer")


@pytest.mark.slow
def test_a_bmc_that_stays_busy_ends_the_test(rack_with) -> None:
    rack = rack_with(busy_seconds=100)
    first_boot = rack.victim.boot_id
    with pytest.raises(ProtocolError) as caught, rack.cut():
        pass
    assert (caught.value.status, rack.victim.boot_id) == (0xC0, first_boot)


@pytest.mark.parametrize("driver", ["ipmi", "redfish"])
def test_dead_men_switch_on_until_the_node_is_back(rack_with, driver: str) -> None:
    rack = rack_with(driver, late_seconds=150, busy_seconds=15)
    rack.dead_men.arm(NAME, CUT.dead_man(rack.observer, rack.dead_men.base_path(NAME)), 60)
    rack.world.chassis(VICTIM, "off")
    rack.clock.sleep(360)
    assert rack.victim.running
    rack.world.chassis(VICTIM, "off")  # its owner's decision
    rack.clock.sleep(300)
    assert not rack.victim.chassis_on


def test_a_dead_man_that_acts_during_the_boot_spoils_nothing(rack_with) -> None:
    rack = rack_with()
    with rack.cut(at_most=30, grace=10):
        pass
    assert "fault.fired" in rack.last_lines


def test_each_request_to_a_slow_bmc_has_its_own_limit(rack_with) -> None:
    rack = rack_with("redfish", answer_seconds=8)
    bmc = rack.site.nodes[VICTIM].bmc
    assert bmc.access(rack.clock.deadline(10)).may_switch
    deadline = rack.clock.deadline(20)
    with pytest.raises(Unreachable, match="is slow"):
        bmc.sel(deadline)
    assert rack.clock.now().mono == deadline.mono
    findings = bmcs_respond.ask(rack.observer).findings
    assert {(finding.code, finding.level) for finding in findings} == {("bmc-slow", "warning")}


def test_a_cut_without_dead_men_needs_consent(rack_with) -> None:
    rack = rack_with(reached_by_nodes=False)
    with pytest.raises(PreflightRefused) as caught, rack.cut():
        pass
    assert [finding.code for finding in carried_by(caught.value)] == ["power-control-out-of-reach"]


def test_the_consent_can_allow_a_cut_without_dead_men(rack_with) -> None:
    rack = rack_with(consent={"without_dead_men": True}, reached_by_nodes=False)
    assert Equipment(rack.site).lacks(CUT.prerequisites, rack.site.nodes[VICTIM]) == []
    with rack.cut():
        assert not rack.victim.chassis_on
    assert (rack.last_lines["fault.arm"]["nodes"], rack.victim.running) == ([], True)


@pytest.mark.parametrize(
    ("bmc", "closed"),
    [
        ({"reached_by_nodes": False}, True),
        ({"reached_by_nodes": False, "node": VICTIM}, False),
        ({"state": "unreachable"}, False),
    ],
)
def test_the_network_is_closed_if_all_bmcs_respond_only_to_us(rack_with, bmc: dict[str, Any], closed: bool) -> None:
    assert survey(rack_with(**bmc).observer, 10).closed is closed


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
@pytest.mark.parametrize(
    ("demand", "verdict", "code"),
    [({}, "not applicable", "bmc-network-closed"), ({"fence_path": "10 s"}, "rejected", "broken_paths")],
)
def test_a_closed_network_rejects_only_on_demand(demand: dict[str, str], verdict: str, code: str) -> None:
    with whole_run.place() as place:
        path = place.inventory(bmcs=[{"reached_by_nodes": False}])
        inventory = YAML().load(path)
        inventory["objectives"].update(demand)
        YAML().dump(inventory, path)
        judged = whole_run.run(path, place, "-m", "readiness", suites=whole_run.ROOT / "suites/fencing").verdict
    (test,) = (test for test in judged["tests"] if "test_every_node_reaches_every_bmc" in test["id"])
    assert test["verdict"] == verdict
    assert code in {finding["code"] for test in judged["tests"] for finding in test["findings"]}


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
@pytest.mark.parametrize(
    ("played", "verdict", "code"),
    [
        ({"bmcs": [{"reached_by_nodes": False}]}, "accepted", "bmc-network-closed"),
        ({"defects": ["bmcs-on-production-switch"]}, "rejected", "broken_paths"),
    ],
)
def test_a_lost_switch_is_blamed_only_for_paths_that_work_with_it(played: dict, verdict: str, code: str) -> None:
    suite = whole_run.ROOT / "suites/stretched/test_switch_loss.py"
    with whole_run.place() as place:
        path = place.inventory(BLOCKS, **PLAYED | played)
        test = whole_run.run(path, place, "-k", "test_switch_loss[sw-ring]", suites=suite).test("sw-ring")
    assert test["verdict"] == verdict, test["reason"]
    assert code in {finding["code"] for finding in test["findings"]}

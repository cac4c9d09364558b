"""The cable trial on a simulated node: what fails a member, what stays untried, and that the bond ends as it was."""

from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import NoEffect, PreflightRefused
from pytest_pveha.faults.bond_member_alone import BondMemberAlone
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.guests.guest_devices import NicLink
from pytest_pveha.handles.network import bonds
from pytest_pveha.handles.network.bonds import Bond, Member, why_not_alone
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.preparation.cables import Cables, run_fault
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.trials.cables import SHARED, CableTrial, cables_of
from pytest_pveha.staging.trials.networks import GuestNetwork, Port
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial_run import TrialRun
from tests.simulated.staging.moves.night_kit import guest
from tests.support.provision_kit import RUN, Played

PLAIN = "vmbr0"
VLAN = "vmbr0 VLAN 20"
MODES = ("active-backup", "802.3ad")
REGISTER = SimpleNamespace(opened=lambda: None, stop_asked=lambda: None)


class Bonded:
    """Three nodes with a bond for their guests. Production runs on pve1, and pve2 is empty."""

    def __init__(self, mode="active-backup", members=("eno3", "eno4")):
        bond = {"name": "bond0", "members": members, "mode": mode, "lacp_rate": "fast", "carries": ["guest"]}
        guests = [guest(101, node="pve1", ha=True), guest(102, node="pve1", ha=True, vlan=20)]
        self.played = Played(guests=guests, bonds=[bond])
        self.sim = Site(self.played.world)
        self.site = self.played.site
        self.dead_men = DeadMen(self.site, RUN)
        self.turns = []
        self._numbers = count(1)

    def bond(self):
        return bonds.bond(self.site.nodes["pve2"], "bond0")

    def miscable(self, is_lost):
        def passes(passes, node, member, vlan, size):
            return not ((node.name, member) == ("pve2", "eno4") and is_lost(vlan, size))

        self.sim.replace("bond_member_passes", passes)

    def carry_alone(self, node, bond, member, seconds, *, is_shared=True):
        name = f"bond-member-alone-{next(self._numbers)}"
        fault = BondMemberAlone.of(self.dead_men.tag(name), node, bond, member, seconds, is_shared=is_shared)
        self.turns.append(member)
        run_fault(fault, name, self.played.observer, REGISTER, self.dead_men)

    def not_passed(self):
        """Run the trial on pve2, and return the outcome of each network and member that didn't pass."""
        before = self.bond()
        trial_run = TrialRun(OpenChanges(self.played.observer, self.dead_men), (), lambda: None, (), self.carry_alone)
        results = list(CableTrial.plan(TrialSurvey(self.site)).run(trial_run, "pve2"))
        trial_run.clear()
        assert (self.bond(), self.bond().in_use) == (before, before.in_use)
        assert results
        return {(one.subject, one.member): one.outcome for one in results if one.outcome != "passed"}


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    ("is_lost", "failing"),
    [
        (lambda vlan, size: False, []),
        (lambda vlan, size: True, [PLAIN, VLAN]),
        (lambda vlan, size: vlan == 20, [VLAN]),
        (lambda vlan, size: size > 1400, [f"{PLAIN} at its MTU of 1500", f"{VLAN} at its MTU of 1500"]),
    ],
    ids=["healthy", "all VLANs", "one VLAN", "the MTU"],
)
def test_it_names_what_a_member_lacks_and_repeats_only_that_member(mode, is_lost, failing):
    site = Bonded(mode)
    site.miscable(is_lost)
    assert site.not_passed() == {(network, "eno4"): "failed" for network in failing}
    assert site.turns == ["eno3", "eno4", *["eno4"] * bool(failing)]


@pytest.mark.slow
def test_a_network_that_passes_nowhere_fails_no_member():
    site = Bonded()
    site.sim.replace("routed", lambda _, bridge, vlan: vlan == 20)
    assert site.not_passed() == {(VLAN, "eno3"): "unknown", (VLAN, "eno4"): "unknown"}


@pytest.mark.slow
def test_a_member_without_a_link_stays_down_and_untried():
    site = Bonded("802.3ad", ("eno3", "eno4", "eno5"))
    site.played.world.bonds.set_link(site.played.world.nodes["pve2"], "eno5", up=False)
    assert site.not_passed() == {(PLAIN, "eno5"): "unknown", (VLAN, "eno5"): "unknown"}


@pytest.mark.parametrize("mode", MODES)
def test_the_node_ends_the_fault_by_itself(mode):
    site = Bonded(mode)
    world = site.played.world
    before = site.bond().in_use
    seen = []
    world.bonds.listeners.append(lambda: seen.append((site.sim.now, world.bonds.in_use(node, world.bonds.specs[0]))))
    node = world.nodes["pve2"]
    fault = BondMemberAlone.of(site.dead_men.tag("alone"), "pve2", site.bond(), "eno4", SHARED, is_shared=True)
    fault.inject(site.played.observer)
    site.site.clock.sleep(1)
    (began, during), (ended, after) = seen
    assert (during, after) == (["eno4"], before)
    assert ended - began == pytest.approx(SHARED, abs=0.5)


def test_a_member_that_the_bond_has_left_meanwhile_proves_nothing():
    site = Bonded()
    world = site.played.world
    node = world.nodes["pve2"]
    (spec,) = world.bonds.specs

    def fail_over():
        if world.bonds.in_use(node, spec) == ["eno4"]:
            world.bonds.activate(node, spec, "eno3")

    world.bonds.listeners.append(fail_over)
    with pytest.raises(NoEffect, match="not eno4 alone"):
        site.carry_alone("pve2", site.bond(), "eno4", SHARED)


@pytest.mark.parametrize(("changes", "words"), [({"in_use": ("eno4",)}, "have just changed"), ({}, "no two members")])
def test_no_member_carries_alone_unless_the_bond_is_as_its_undo_would_leave_it(changes, words, monkeypatch):
    site = Bonded()
    bond = site.bond()
    fault = replace(BondMemberAlone.of("pveha-1", "pve2", bond, "eno4", SHARED, is_shared=True), **changes)
    if not changes:
        monkeypatch.setattr(bonds, "bond", lambda node, name: replace(bond, members=bond.members[:1]))
    with pytest.raises(PreflightRefused, match=words):
        fault.preflight(site.played.observer)


def test_no_member_carries_alone_on_a_node_with_production():
    site = Bonded()
    changes = OpenChanges(site.played.observer, site.dead_men)
    guard = SimpleNamespace(interlock=lambda *_: None)
    permission = SimpleNamespace(allow_trial=lambda *_: None)
    cables = Cables(Staging(), None, changes, guard, permission, REGISTER)
    with pytest.raises(PreflightRefused, match="vm:101, vm:102"):
        cables.carry_alone("pve1", site.bond(), "eno4", SHARED, is_shared=False)


@pytest.mark.parametrize(
    "changes",
    [
        {"members": (Member("a", up=True), Member("b", up=False))},
        {"watched": False},
        {"partner": False},
        {"min_links": 2},
    ],
    ids=["one link", "no miimon", "no partner", "min_links"],
)
def test_a_bond_that_could_go_down_is_left_alone(changes):
    members = (Member("a", up=True), Member("b", up=True))
    healthy = {"name": "bond0", "lacp": False, "up": True, "members": members, "watched": True}
    assert not why_not_alone(Bond(**healthy))
    assert why_not_alone(Bond(**healthy | changes))


def link(kind="", **more):
    return {"linkinfo": {"info_kind": kind}, **more}


BOND = {"eno3": link(master="bond0"), "eno4": link(master="bond0"), "bond0": link("bond", master="vmbr0")}
BRIDGED = BOND | {"vmbr0": link("bridge")}
ADDRESS = {"addr_info": [{"local": "192.0.2.1"}]}


@pytest.mark.parametrize(
    ("links", "is_shared", "remains"),
    [
        (BRIDGED, [False], 0),
        (BRIDGED | {"vmbr0": link("bridge", addr_info=[{"local": "fe80::1"}])}, [False], 0),
        (BRIDGED | {"eno1": link(**ADDRESS)}, [False], 0),
        (BRIDGED | {"vmbr0": link("bridge", **ADDRESS)}, [True], 0),
        (BRIDGED | {"bond0.7": link("vlan", link="bond0", **ADDRESS)}, [True], 0),
        (BRIDGED | {"eno3.50": link("vlan", link="eno3", **ADDRESS)}, [True], 0),
        (BRIDGED | {"eno1": link(master="vmbr0")}, [], 1),
        ({"vmbr0": link("openvswitch")}, [], 1),
        ({"vmbr0": link("bridge"), "vxlan1": link("vxlan", master="vmbr0")}, [], 1),
        ({"vmbr0": link("bridge"), "eno1": link(master="vmbr0")}, [], 0),
    ],
    ids=[
        "only guests",
        "link-local",
        "another NIC",
        "the bridge",
        "a VLAN",
        "a member's VLAN",
        "two uplinks",
        "OVS",
        "VXLAN",
        "no bond",
    ],
)
def test_a_bond_is_shared_if_the_node_has_an_address_over_it(links, is_shared, remains):
    network = GuestNetwork(NicLink("vmbr0", 0), 1500, {}, {node: Port(node, 1500) for node in ("pve1", "pve2")})
    cables = cables_of("pve1", RingWiring(links), [network])
    assert ([bond.is_shared for bond in cables.bonds], len(cables.remains)) == (is_shared, remains)

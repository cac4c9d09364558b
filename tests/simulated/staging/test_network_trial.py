"""The network trial on a simulated site: what fails a node, what only warns, and which moves it prevents."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import PreflightRefused, Unreachable
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.own_guests import keep_off_public_bridges
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.runs_on_nodes import remembered
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.kinds import FaultInject, Trial
from pytest_pveha.logbook.open_runs import OpenRuns
from pytest_pveha.observe.state.snapshot import take
from pytest_pveha.run.heal_register import HealRegister
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.frames import Frames
from pytest_pveha.staging.healing.heal_all import _rebuild_folder
from pytest_pveha.staging.healing.home_trial import passed_networks
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.provision.batches import Batch
from pytest_pveha.staging.trials import frames
from pytest_pveha.staging.trials.baseline import still_required
from pytest_pveha.staging.trials.frames import NetworkTrial
from pytest_pveha.staging.trials.received_frames import lost_by_move
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial_run import TROUBLES, TrialRun
from tests.simulated.staging.moves.night_kit import HOME, Night, guest, local
from tests.support.provision_kit import RUN, Played

PLAIN = "vmbr0"
VLAN = "vmbr0 VLAN 30"
NODES = ("pve1", "pve2", "pve3")


def tagged(vmid=102, node="pve1", **more):
    return guest(vmid, **{"node": node, "ha": True, "vlan": 30, **more})


def with_nic(options):
    return {"settings": [("net0", f"virtio=BC:24:11:00:00:66,{options}")]}


def drop_vlan(sim, *nodes):
    def reachable(reached, one, node):
        return reached and not (node.name in nodes and "tag=30" in config_of(sim.world, one).get("net0", ""))

    sim.replace("guest_reachable", reachable)


class Cluster:
    """Three nodes with these guests, and an untagged HA guest on pve1."""

    def __init__(self, *guests, **spec):
        self.played = Played(guests=[guest(101, node="pve1", ha=True), *guests], **spec)
        self.sim = Site(self.played.world)
        self.results = []

    def plan(self):
        return NetworkTrial.plan(TrialSurvey(self.played.site, earlier=self.results))

    def not_passed(self, node=None, planned=None):
        """Run the trial, and return the outcome of each network and node that didn't pass."""
        changes = OpenChanges(self.played.observer, DeadMen(self.played.site, RUN))
        trial_run = TrialRun(changes, (), lambda: None, self.results)
        self.results = list((planned or self.plan()).run(trial_run, node))
        trial_run.clear()
        return {(one.subject, one.node): one.outcome for one in self.results if one.outcome != "passed"}


@pytest.mark.slow
def test_healthy_networks_pass_on_every_node_and_nothing_is_left(monkeypatch):
    monkeypatch.setattr(frames, "NICS", 2)
    cluster = Cluster(tagged(), tagged(103, kind="ct", vlan=40))
    before = cluster.played.contents()
    assert cluster.not_passed() == {}
    users = {PLAIN: "vm:101", VLAN: "vm:102", "vmbr0 VLAN 40": "ct:103"}
    shown = [(one.subject, one.node, *one.guests) for one in cluster.results]
    assert shown == [(network, node, sid) for network, sid in users.items() for node in NODES]
    after = cluster.played.contents()
    assert (after["guests"], after["volumes"]) == (before["guests"], before["volumes"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("users", "lacking", "outcomes"),
    [
        ([tagged()], ["pve3"], {"pve3": "failed"}),
        ([tagged()], ["pve2", "pve3"], {"pve1": "unknown", "pve2": "failed", "pve3": "failed"}),
        ([tagged(ha=False)], ["pve3"], {"pve3": "unknown"}),
        ([tagged(), tagged(103, "pve2")], NODES, dict.fromkeys(NODES, "unknown")),
    ],
    ids=["on one node", "on all but its guest's", "without HA", "routed between its guests"],
)
def test_a_silent_vlan_fails_only_where_ha_needs_it(users, lacking, outcomes):
    cluster = Cluster(*users)
    drop_vlan(cluster.sim, *lacking)
    assert cluster.not_passed() == {(VLAN, node): outcome for node, outcome in outcomes.items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "rule", "lacking"),
    [
        ("node-affinity", {"nodes": "pve1,pve2", "strict": True}, ["pve3"]),
        ("resource-affinity", {"affinity": "positive"}, NODES),
    ],
)
def test_rules_that_keep_its_guests_connected_excuse_a_vlan(kind, rule, lacking):
    cluster = Cluster(tagged(), tagged(103))
    given = {"resources": "vm:102,vm:103", "nodes": None, "affinity": None, "strict": None}
    cluster.sim.world.add_rule("pve1", kind, "rule", given | rule)
    drop_vlan(cluster.sim, *lacking)
    assert cluster.not_passed() == {(VLAN, node): "unknown" for node in lacking}


def test_a_routed_vlan_whose_guests_share_a_node_fails_nothing_and_hinders_no_move():
    cluster = Cluster(tagged())
    cluster.sim.replace("routed", lambda _, bridge, vlan: vlan == 30)
    assert cluster.not_passed() == {(VLAN, node): "unknown" for node in NODES}
    assert lost_by_move(cluster.results, "vm:102", "pve1", "pve2") == []


def test_a_silent_vlan_without_a_gateway_fails_nothing_but_keeps_its_guests_at_home():
    cluster = Cluster(tagged())
    drop_vlan(cluster.sim, *NODES)
    assert cluster.not_passed() == {(VLAN, node): "unknown" for node in NODES}
    assert lost_by_move(cluster.results, "vm:102", "pve1", "pve2") == [VLAN]


def test_a_configured_gateway_is_asked_before_the_usual_ones():
    cluster = Cluster(tagged(settings=[("ipconfig0", "ip=10.97.0.102/16,gw=10.97.3.3")]))
    plain, vlan = cluster.plan().announced
    assert (plain.gateways, vlan.gateways) == ((), ["10.97.3.3", "10.97.0.1", "10.97.255.254"])


def test_a_site_that_passes_no_frames_is_neither_failed_nor_passed():
    cluster = Cluster(tagged())
    cluster.sim.replace("routed", lambda *_: True)
    assert cluster.not_passed() == {(network, node): "unknown" for network in (PLAIN, VLAN) for node in NODES}


def test_a_port_that_spanning_tree_opens_late_passes():
    cluster = Cluster()
    started = []
    cluster.sim.on("guest_started", lambda *_: started.append(cluster.sim.now))
    cluster.sim.replace("routed", lambda *_: cluster.sim.now < started[-1] + 50)
    assert cluster.not_passed() == {}


def test_a_node_that_loses_large_frames_fails():
    cluster = Cluster()
    cluster.sim.replace("large_packets_arrive", lambda _, node, other: node.name != "pve2")
    assert cluster.not_passed() == {(PLAIN, "pve2"): "failed"}


def test_an_mtu_that_works_nowhere_fails_only_if_a_guest_names_it():
    cluster = Cluster(tagged(**with_nic("bridge=vmbr0,tag=30,mtu=9000")))
    cluster.sim.replace("bridge_mtu", lambda *_: 9000)
    cluster.sim.replace("large_packets_arrive", lambda *_: False)
    outcomes = cluster.not_passed()
    assert (outcomes[PLAIN, "pve2"], outcomes[VLAN, "pve2"]) == ("unknown", "failed")


def test_the_mtu_is_the_one_that_guests_have():
    cluster = Cluster(tagged(**with_nic("bridge=vmbr0,tag=30,mtu=1400")))
    cluster.sim.replace("bridge_mtu", lambda mtu, node: mtu if node.name == "pve3" else 9000)
    assert [network.mtu for network in cluster.plan().announced] == [9000, 1400]
    assert cluster.not_passed() == {(PLAIN, "pve3"): "unknown"}


@pytest.mark.parametrize("nic", ["bridge=vmbr1", "bridge=vmbr0,tag=30,link_down=1"])
def test_a_private_bridge_and_a_disconnected_nic_are_left_out(nic):
    cluster = Cluster(tagged(**with_nic(nic)))
    cluster.sim.replace("bridges", lambda bridges, node: [*bridges, "vmbr1"])
    assert [str(network.link) for network in cluster.plan().announced] == [PLAIN]


def test_only_announced_addresses_are_used():
    cluster = Cluster(tagged())
    used = []
    planned = Cluster().plan()
    cluster.sim.on("guest_started", lambda one, *_: used.extend(v for k, v in one.config.items() if k[:3] == "net"))
    assert cluster.not_passed(planned=planned) == {(VLAN, node): "unknown" for node in NODES}
    macs = {nic.partition(",")[0].removeprefix("virtio=") for nic in used}
    assert len(macs) == 3
    assert all(mac in " ".join(planned.announcement) for mac in macs)


def test_a_node_on_which_the_guest_does_not_start_is_no_failure():
    cluster = Cluster()
    cluster.sim.replace("start_error", lambda why, one, node: "no KVM" if node.name == "pve3" else why)
    assert cluster.not_passed() == {(PLAIN, "pve3"): "unknown"}


@pytest.mark.slow
def test_a_program_that_hangs_is_not_taken_for_silence(monkeypatch):
    usual = Frames._rounds
    monkeypatch.setattr(Frames, "_rounds", lambda self, one: 0 if one.node.name == "pve3" else usual(self, one))
    with pytest.raises(TROUBLES, match="vm:9102"):
        Cluster().not_passed()


@pytest.mark.slow
@pytest.mark.parametrize("point", ["guest_reachable", "uplink"])
def test_what_passed_earlier_must_pass_again_also_without_ha(point):
    cluster = Cluster(tagged(ha=False))
    planned = cluster.plan()
    assert cluster.not_passed() == {}
    cluster.sim.replace(point, lambda *given: given[-1].name != "pve3")
    assert cluster.not_passed("pve3", planned) == {(PLAIN, "pve3"): "failed", (VLAN, "pve3"): "failed"}


@pytest.mark.parametrize(
    ("aware", "own", "cut_off"),
    [
        (0, {"link": "vmbr0"}, "vlan30"),
        (0, {"link": "eno1"}, "vlan30"),
        (0, {"link": "eno1", "master": "vmbr0v30"}, ""),
        (0, {"link": "eno2"}, ""),
        (1, {"link": "vmbr0"}, ""),
    ],
)
def test_a_tag_on_a_plain_bridge_would_cut_off_the_nodes_own_vlan(aware, own, cut_off):
    bridge = {"linkinfo": {"info_kind": "bridge", "info_data": {"vlan_filtering": aware}}}
    vlan = {"linkinfo": {"info_kind": "vlan", "info_data": {"id": 30}}}
    wiring = RingWiring({"eno1": {"master": "vmbr0"}, "vmbr0": bridge, "vlan30": vlan | own})
    assert (wiring.cut_off_by("vmbr0", 30), wiring.cut_off_by("vmbr0", 31)) == (cut_off, "")


def firewall(trunks):
    return guest(102, node="pve1", ha=True, **with_nic(f"trunks={trunks},bridge=vmbr0"))


def tag_itself(cluster, *vlans):
    cluster.sim.replace("own_vlans", lambda _, one: vlans if one.vmid == 102 else ())


@pytest.mark.slow
@pytest.mark.parametrize("lacking", [[], ["pve3"]])
def test_the_vlans_that_a_guest_tags_without_trunks_are_tried(lacking):
    cluster = Cluster(guest(102, node="pve1", ha=True), vlan_aware=True)
    tag_itself(cluster, 30, 40)
    guests = {str(network.link): list(network.guests) for network in cluster.plan().announced}
    assert guests == {PLAIN: ["vm:101", "vm:102"], VLAN: ["vm:102"], "vmbr0 VLAN 40": ["vm:102"]}
    drop_vlan(cluster.sim, *lacking)
    assert cluster.not_passed() == {(VLAN, node): "failed" for node in lacking}
    assert lost_by_move(cluster.results, "vm:102", "pve1", "pve3") == [VLAN] * len(lacking)


@pytest.mark.slow
def test_no_test_guest_takes_a_vlan_from_a_guest_that_tags_it_on_a_plain_bridge():
    cluster = Cluster(guest(102, node="pve1", ha=True), guest(103, node="pve2", ha=True, vlan=30), vlan_aware=False)
    tag_itself(cluster, 30)
    assert [str(network.link) for network in cluster.plan().announced if network.ports] == [PLAIN]
    assert cluster.not_passed() == {(VLAN, ""): "unknown"}
    (untried,) = (result for result in cluster.results if result.subject == VLAN)
    assert sorted(untried.guests) == ["vm:102", "vm:103"]


def test_an_untagged_guest_on_a_vlan_aware_bridge_has_one_network():
    planned = Cluster(vlan_aware=True).plan()
    assert [str(network.link) for network in planned.announced] == [PLAIN]
    assert planned.remains == ()


@pytest.mark.slow
def test_a_vlan_is_still_tried_when_the_bridge_has_forgotten_it():
    cluster = Cluster(guest(102, node="pve1", ha=True), vlan_aware=True)
    tag_itself(cluster, 30)
    planned = cluster.plan()
    tag_itself(cluster)
    assert cluster.not_passed(planned=planned) == {}
    assert VLAN in {result.subject for result in still_required(cluster.played.site, cluster.results)}
    drop_vlan(cluster.sim, "pve1")
    assert cluster.not_passed("pve1") == {(VLAN, "pve1"): "failed"}


@pytest.mark.slow
def test_the_vlans_of_a_trunk_are_tried():
    cluster = Cluster(firewall("30;40-41;100-4094"), vlan_aware=True)
    names = [str(network.link) for network in cluster.plan().announced]
    assert names == [PLAIN, VLAN, "vmbr0 VLAN 40", "vmbr0 VLAN 41"]
    drop_vlan(cluster.sim, "pve3")
    assert cluster.not_passed() == {("vmbr0 VLANs 100-4094", ""): "unknown", (VLAN, "pve3"): "failed"}


@pytest.mark.slow
@pytest.mark.parametrize(("trunks", "lost"), [("30", [VLAN]), ("29-31", [])])
def test_a_silent_vlan_keeps_a_guest_at_home_only_if_its_trunk_names_it(trunks, lost):
    cluster = Cluster(firewall(trunks), vlan_aware=True)
    drop_vlan(cluster.sim, *NODES)
    assert "failed" not in cluster.not_passed().values()
    assert lost_by_move(cluster.results, "vm:102", "pve1", "pve2") == lost


@pytest.mark.slow
@pytest.mark.parametrize(("plans_anew", "lacking"), [(False, []), (True, []), (False, ["pve1"])])
def test_a_network_that_has_passed_is_tried_again_while_its_guest_is_shut_down(plans_anew, lacking):
    cluster = Cluster(tagged(ha=False), tagged(103, ha=False, state="stopped", vlan=40))
    planned = cluster.plan()
    assert cluster.not_passed(planned=planned) == {}
    cluster.sim.kill_guest(cluster.played.world.guests[102])
    drop_vlan(cluster.sim, *lacking)
    cluster.not_passed("pve1", None if plans_anew else planned)
    assert {one.subject: one.outcome for one in cluster.results} == {
        PLAIN: "passed",
        VLAN: "failed" if lacking else "passed",
    }


def test_a_stopped_guest_that_has_taken_over_a_passed_network_keeps_it_in_the_trial():
    cluster = Cluster(tagged(ha=False, state="stopped"))
    cluster.results = [Trial("network", VLAN, "pve1", Trial.PASSED, ("vm:199",))]
    assert {str(one.link): [*one.guests] for one in cluster.plan().announced} == {PLAIN: ["vm:101"], VLAN: ["vm:102"]}


def joined_networks(cluster):
    """Run the trial. Return what didn't pass, and the networks that its guests have joined."""
    nics = []
    cluster.sim.on("guest_started", lambda one, *_: nics.extend(hardware(one.config).networks))
    return cluster.not_passed(), set(nics)


@pytest.mark.parametrize("others", [[], [tagged(103, "pve2")]])
def test_no_test_guest_takes_a_vlan_away_from_a_trunk_on_a_plain_bridge(others):
    cannot_start = {("vmbr0 trunk of vm:102", node): "unknown" for node in NODES}
    assert joined_networks(Cluster(firewall("30"), *others)) == ({(VLAN, ""): "unknown", **cannot_start}, {PLAIN})


def test_tagged_guests_show_nothing_for_a_trunk_on_a_plain_bridge():
    """With a tagged guest on each node, test guests may join the VLAN. Proxmox VE still refuses the trunk."""
    tagged_guests = [tagged(110 + number, node) for number, node in enumerate(NODES)]
    remains = Cluster(firewall("30"), *tagged_guests).plan().remains
    assert {gap.node for gap in remains if gap.guests == ("vm:102",)} == set(NODES)


@pytest.mark.parametrize(("avoided", "joined"), [("vmbr0", {"dmz"}), ("vmbr9", set())])
def test_no_test_guest_joins_an_avoided_bridge_even_if_its_name_is_mistyped(avoided, joined):
    cluster = Cluster(tagged(**with_nic("bridge=dmz")), vlan_vnets={"dmz": 30}, block={"avoid_bridges": (avoided,)})
    not_passed, networks = joined_networks(cluster)
    assert (not_passed[PLAIN, ""], networks) == ("unknown", joined)
    assert TrialSurvey(cluster.played.site).common_bridge(NODES) != avoided


@pytest.mark.parametrize("aware", [False, True])
def test_a_vnet_is_a_vlan_on_any_bridge(aware):
    cluster = Cluster(tagged(**with_nic("bridge=dmz")), vlan_vnets={"dmz": 30}, vlan_aware=aware)
    assert {str(one.link): one.meant_to_span for one in cluster.plan().announced} == {"dmz": True, PLAIN: False}
    assert TrialSurvey(cluster.played.site).wiring["pve1"].cards("dmz") == {"eno1"}


@pytest.mark.parametrize(("address", "public"), [("10.1.2.3", []), ("1.2.3.4", [PLAIN])])
def test_the_plan_warns_of_a_bridge_with_a_public_address(address, public):
    survey = TrialSurvey(Cluster().played.site)
    survey.wiring["pve1"].links[PLAIN]["addr_info"].append({"local": address})
    planned = NetworkTrial.plan(survey)
    assert (planned.public, any("avoid_bridges" in risk for risk in planned.risks)) == (public, bool(public))


@pytest.mark.parametrize(("address", "avoided"), [("10.1.2.3", None), ("1.2.3.4", [PLAIN])])
def test_init_keeps_test_guests_off_a_bridge_with_a_public_address(address, avoided):
    wired = TrialSurvey(Cluster().played.site).wiring["pve1"]
    wired.links[PLAIN]["addr_info"].append({"local": address})
    draft = Draft()
    keep_off_public_bridges(wired, draft)
    assert draft.get("test_guests", "avoid_bridges") == avoided


def night_with_the_trial(*lacking, beside=()):
    night = Night(guest(110, vlan=30), *beside)
    drop_vlan(night.sim, *lacking)
    night.stage.trials.planned = (NetworkTrial.plan(TrialSurvey(night.site)),)
    night.stage.run_trials()
    return night


def lose_vlan_in_a_fault(night, *nodes):
    FaultInject().write_to(night.observer.write)
    drop_vlan(night.sim, *nodes)


@pytest.mark.parametrize("from_the_start", [True, False])
def test_no_guest_is_moved_to_where_its_vlan_is_missing(from_the_start):
    if from_the_start:
        night = night_with_the_trial("pve1", "pve3")
    else:
        night = night_with_the_trial()
        lose_vlan_in_a_fault(night, "pve3")
    with pytest.raises(PreflightRefused, match=VLAN):
        night.empty()
    assert night.told("guest_migrated") == []
    assert [line.data["not_emptied"] for line in night.lines if "not_emptied" in line.data] == ["pve2"]


@pytest.mark.slow
@pytest.mark.parametrize(("owner", "name"), [(Batch, "start"), (frames.Exchange, "_program")])
def test_one_lost_call_in_the_trial_brings_no_guest_home_to_a_lost_vlan(monkeypatch, owner, name):
    night = night_with_the_trial()
    night.empty()
    lose_vlan_in_a_fault(night, HOME)
    function = getattr(owner, name)
    errors = [Unreachable("no answer")]

    def failing(self, first, *more):
        if errors and (self if owner is Batch else first).node == HOME:
            raise errors.pop()
        return function(self, first, *more)

    monkeypatch.setattr(owner, name, failing)
    assert night.end() == ["moved vm:110"]
    assert (errors, night.told("guest_migrated"), night.harm) == ([], [110], [])


@pytest.mark.slow
def test_a_guest_that_was_shut_down_does_not_wait_for_the_trial():
    night = night_with_the_trial(beside=[local(111)])
    night.empty()
    lose_vlan_in_a_fault(night)
    started = []
    night.sim.on("guest_started", lambda one, *_: started.append(one.vmid))
    assert night.end() == []
    assert (started[0], len(started)) == (111, 1 + len(NODES))


@pytest.mark.slow
def test_a_node_that_has_lost_a_vlan_gets_no_production_back():
    night = night_with_the_trial()
    night.empty()
    lose_vlan_in_a_fault(night, HOME)
    night.end()
    assert HOME not in night.told("guest_migrated", "node")
    assert VLAN in night.stage.harm


def test_a_heal_brings_production_home_only_when_the_lost_vlan_is_repaired():
    night = night_with_the_trial()
    night.empty()
    broken = {HOME}
    night.sim.replace("guest_reachable", lambda usual, one, node: usual and node.name not in broken)
    assert night.heal() == ["moved vm:110"]
    assert (HOME in night.told("guest_migrated", "node"), night.harm) == (False, [])
    assert VLAN in night.changes.lines[0].why
    broken.clear()
    assert (night.heal(), night.where(110)) == ([], HOME)


@pytest.mark.slow
@pytest.mark.parametrize("way_home", [Night.end, Night.heal])
def test_production_stays_away_if_no_test_guest_starts_at_home(monkeypatch, way_home):
    night = night_with_the_trial()
    night.empty()
    lose_vlan_in_a_fault(night)
    monkeypatch.setattr(TrialRun, "silence", lambda _, one, node: "it is silent" if node == HOME else "")
    assert way_home(night) == ["moved vm:110"]


@pytest.mark.slow
def test_a_heal_first_removes_the_guests_of_a_trial_that_was_cut_off():
    night = night_with_the_trial()
    night.empty()
    (trial,) = night.stage.trials.planned
    list(trial.run(TrialRun(night.changes, (), lambda: None), HOME))
    at_each_start = []
    night.sim.on("guest_started", lambda *_: at_each_start.append(len(night.world.guests)))
    guests_with_one_trial = len(night.world.guests)
    assert night.heal() == []
    assert max(at_each_start) == guests_with_one_trial


@pytest.mark.slow
def test_a_larger_mtu_on_the_other_nodes_does_not_keep_production_away():
    night = Night(guest(110, vlan=30))
    night.sim.replace("bridge_mtu", lambda mtu, node: mtu if node.name == HOME else 9000)
    night.stage.trials.planned = (NetworkTrial.plan(TrialSurvey(night.site)),)
    night.stage.run_trials()
    night.empty()
    assert night.heal() == []


def test_a_heal_from_another_machine_learns_the_passed_networks_from_the_nodes(monkeypatch, tmp_path):
    monkeypatch.setenv("PVEHA_STATE", str(tmp_path))
    night = Night()
    journal = SimpleNamespace(folder=tmp_path, lines=night.lines)
    register = HealRegister(night.inventory, OpenRuns(tmp_path), journal, DeadMen(night.site, RUN), lambda: None)
    register.found(take(night.observer))
    register.keep()
    passed = Trial("network", VLAN, HOME, Trial.PASSED)
    passed.write_to(night.observer.write)
    register.keep()
    folder = _rebuild_folder(night.inventory, night.site, remembered(night.site)[RUN], "pveha heal")
    assert [result.to_json() for result in passed_networks(read(folder / "journal.jsonl"))] == [passed.to_json()]

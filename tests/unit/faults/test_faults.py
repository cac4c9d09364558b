"""Faults are data: what a journal or a node remembers of one is enough to have it again."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from types import SimpleNamespace
from typing import cast

import pytest

from pytest_pveha.base.errors import PreflightRefused, StopAsked, UsageError
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.bond_member_alone import BondMemberAlone
from pytest_pveha.faults.bonds import BondMemberLoss
from pytest_pveha.faults.catalogue import FAULTS, Faults, from_plan
from pytest_pveha.faults.ceph import CephNetworkCut, NooutSet, OsdKilled, OsdLost, OsdNooutSet
from pytest_pveha.faults.ceph_load import CephLoad
from pytest_pveha.faults.closed_network import ClosedNetwork
from pytest_pveha.faults.crash import DaemonKilled, DaemonsFrozen, KernelCrash
from pytest_pveha.faults.fault import Danger, Fault, Reach, params, planned
from pytest_pveha.faults.guest import BridgeDown, GuestKilled, GuestMoved
from pytest_pveha.faults.isolation import Isolation, QdeviceCut
from pytest_pveha.faults.mains import MainsCut
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.network import LinkLoss, Partition, QdeviceLoss
from pytest_pveha.faults.peer_power_cut import PowerCutByPeer
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.process import ServiceRestarted, ServiceStopped
from pytest_pveha.faults.pulled_cords import CordPulled
from pytest_pveha.faults.rooms import FeedCut, RoomCut, RoomPowerCut, SwitchLoss
from pytest_pveha.faults.safety.dead_man import Armed, DeadMen
from pytest_pveha.faults.safety.session import _arm, _warn_of_few_dead_men
from pytest_pveha.faults.saturation import Saturation, Stream
from pytest_pveha.faults.shutdown import CleanPowerOff, CleanReboot
from pytest_pveha.faults.slow_network import SlowNetwork
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.faults.storage_paths import StorageFailover, StoragePathLoss
from pytest_pveha.faults.switches import SwitchPulled
from pytest_pveha.faults.update import NodeUpdated
from pytest_pveha.faults.verbs import verb
from pytest_pveha.inventory import FAULT_KINDS
from pytest_pveha.logbook.kinds import FaultPlan
from pytest_pveha.logbook.upgrade.fault_plans import with_about
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.scenario.scenario import Scenario
from tests.support.fake_site import fake, fake_node, fake_observer, fake_site
from tests.support.faults_stub import STUB, stub

SAMPLES: tuple[Fault, ...] = (
    PowerCut("n1"),
    Partition(
        "pveha-0a1b2c3d-partition-1", ("n1",), ("n2", "n3"), (("n1", ("10.0.0.1",)), ("n2", ("10.0.0.2", "fd00::2")))
    ),
    Partition("pveha-0a1b2c3d-partition-2", ("n1", "n2"), ("n3",), (), about_quorum=True, apart=True, brief=39.6),
    Partition(
        "pveha-0a1b2c3d-partition-3", ("n1", "n2"), ("n3",), (), about_quorum=True, device="10.0.9.9", port=5403
    ),
    Isolation("pveha-0a1b2c3d-isolation-1", "n1", ("10.0.0.2", "fd00::2"), ("10.0.0.2",), "10.0.9.9", 5403),
    ServiceStopped("n1", "corosync", 812),
    LinkLoss("pveha-0a1b2c3d-link-loss-1", ("n1",), 1, (("n1", "10.1.0.1"), ("n2", "fd01::2"))),
    BondMemberLoss("n1", "bond0", "eno1"),
    BondMemberAlone("pveha-0a1b2c3d-alone-1", "n1", "bond0", "eno2", ("eno1",), True, 0, 5.0, is_shared=True),
    SlowNetwork(
        "pveha-0a1b2c3d-slow-network-1", ("n1",), (("n1", "n2", 0),),
        (("n1", (("eno1", 5405, True, (("10.0.0.2", 5405),)),)),), (("n1", 1), ("n2", 2)), (3000, 750, 1500), 20.0,
    ),
    Saturation(
        "pveha-0a1b2c3d-saturation-1", ("n1",), "migration",
        (Stream("n1", "n2", "10.0.0.2", True, (("eno1", 1000.0),)),), (("n1", 1), ("n2", 2)), (3000, 750, 1500), 40.0,
    ),
    QdeviceLoss("pveha-0a1b2c3d-qdevice-loss-1", ("n1", "n2"), "10.0.9.9", 5403),
    KernelCrash("pveha-0a1b2c3d-crash-1", "n1", returns=True),
    DaemonKilled("pveha-0a1b2c3d-crash-1", "n1", "watchdog-mux", 640, "5f76b90a"),
    DaemonsFrozen("pveha-0a1b2c3d-crash-1", "n1", ("pve-ha-lrm", "corosync"), (990, 812)),
    Maintenance("n1", ("ct:104",)),
    CleanReboot("n1", "3f1c"),
    NodeUpdated("n1", "3f1c", "/state/updates/3f1c-n1"),
    CleanPowerOff("n1", "3f1c"),
    Maintenance("n1"),
    PowerCutByPeer("n1", "n2"),
    GuestKilled("vm:101", "n1", 812, (("192.0.2.101", 80),)),
    GuestMoved("vm:101", "n1", "n2", alive=False),
    MainsCut("n1"),
    CordPulled("n1", "cord-pulled-2", ("n3",)),
    BridgeDown("vm:101", "n1", ("tap101i0", "tap101i1"), (("192.0.2.101", 80),)),
    ServiceRestarted("n1", "pve-ha-lrm", 1074),
    RoomPowerCut(("n1", "n2")),
    FeedCut("feed-a", ("n1", "n2")),
    RoomCut(
        "pveha-0a1b2c3d-room-cut-1",
        ("n1",),
        ("n2",),
        (("n1", ("10.0.0.1",)),),
        "10.0.9.9",
        5403,
        ("10.0.9.8",),
        brief=25.0,
    ),
    SwitchLoss("pveha-0a1b2c3d-switch-loss-1", "sw-1", ("n1",), (0,), (("n1", ("10.0.0.1", "10.1.0.1")),)),
    SwitchPulled("sw-1", "switch-pulled-1", ("n1", "n2"), (0,), (1,), True, ("n2",)),
    GuestRestored(
        "vm:101",
        "vm:9000",
        "n1",
        "local-lvm",
        "pbs1:backup/vm/101/2026-01-02T02:00:00Z",
        1 << 33,
        1 << 31,
        "pveha-0a1b2c3d-guest-restored-1",
        "pveha@pve!run",
        1767340800,
        (("net0", "virtio,link_down=1"), ("onboot", "0")),
    ),
    QdeviceCut("pveha-0a1b2c3d-qdevice-cut-1", "n1", "10.0.9.9", 5403),
    OsdKilled("n1", 3, 2114),
    OsdLost("n1", 3, 2114, 0.85),
    CephNetworkCut(
        "pveha-0a1b2c3d-ceph-network-cut-1", "n1", "public", (("n1", ("10.2.0.1",)), ("n2", ("10.2.0.2",))),
        ((0, 1.0), (1, 0.5)), mon=True, cidr="10.2.0.0/24", guests=("vm:101",),
    ),
    NooutSet("n1"),
    ClosedNetwork("n1", (("pveha0a1b2cn0", "vmbr0", 1500, True),)),
    OsdNooutSet("n1", (0, 1)),
    CephLoad("pveha-0a1b2c3d-ceph-load-1", "n1", "vmdata", 1 << 30, 1 << 14, 100, 8, 7200.0),
    StoragePathLoss("pveha-0a1b2c3d-path-1", ("n1",), "san", "0x51", (), (("n1", "sdb"),), (("n1", "sdb"),), (), 30.0),
    StorageFailover("san", "storage-failover-1", ("n1",), (("10.0.7.7", 3260),), (("n1", "sdb"),), (), ("vm:1",)),
    StorageCut("pveha-0a1b2c3d-storage-cut-1", ("n1", "n2"), "nfs", (("10.0.7.7", 2049),), ("vm:1",), 30.0, 43.0, None),
)  # fmt: skip


def new_fault(name: str, **changes: str) -> Callable[[str], Fault]:
    """A fault of this module, as its class's body would define it."""

    def nothing(*_: object) -> None:
        """What it does is not asked."""

    acts = dict.fromkeys(("preflight", "dead_man", "inject", "took_effect", "heal", "healed"), nothing)
    words = {"kind": name.lower(), "family": "power", "danger": Danger.POWER, "undo": "by hand", **changes}
    reach = property(lambda self: Reach(frozenset({self.node})))
    body = {"__module__": __name__, "__annotations__": {"node": str}, "reach": reach, **acts, **words}
    made: Callable[[str], Fault] = dataclass(frozen=True)(type(name, (Fault,), body))
    return made


def test_there_is_a_sample_of_every_fault() -> None:
    """What follows is asked of each kind."""
    assert {type(sample).__name__ for sample in SAMPLES} == set(FAULTS)


@pytest.mark.parametrize("fault", SAMPLES, ids=lambda fault: fault.kind)
def test_a_fault_comes_back_from_its_plan(fault: Fault) -> None:
    """Written as JSON and read again it is the same, tuples and all."""
    told = json.loads(json.dumps(params(fault)))
    assert from_plan(type(fault).__name__, told) == fault


@pytest.mark.parametrize("fault", SAMPLES, ids=lambda fault: fault.kind)
def test_an_old_plan_line_is_judged_as_a_new_one(fault: Fault) -> None:
    """Lines of earlier versions do not say what the judge needs to know: it knows the same of them."""
    told = json.loads(json.dumps(planned(fault)))
    del told["about"]["down"], told["about"]["hung"]  # for the rules for every test, which don't judge such lines
    if told["about"].pop("means", "") == "isolation" or fault.is_background:
        return  # no earlier version had it
    plan = FaultPlan(f"{fault.kind}-1", told["type"], told["params"])
    assert with_about(plan.to_json())["about"] == told["about"] | {"hung": []}


@pytest.mark.parametrize(
    ("fault", "down", "hung"),
    [
        (Partition("tag", ("n1",), ("n2", "n3"), ()), ["n1"], []),
        (Partition("tag", ("n1",), ("n2",), (), halves=True), ["n1"], []),
        (Partition("tag", ("n1",), ("n2", "n3"), (), brief=20.0), [], ["n1"]),
        (LinkLoss("tag", ("n1",), 1, ()), [], []),
        (Maintenance("n1", ("ct:102",)), ["ct:102"], []),
    ],
    ids=["cut", "halves", "short-cut", "link", "maintenance"],
)
def test_a_plan_says_what_is_to_go_down(fault: Fault, down: list[str], hung: list[str]) -> None:
    """All other guests are bystanders, even on the node that the fault is aimed at."""
    about = planned(fault)["about"]
    assert (about["down"], about["hung"]) == (down, hung)


@pytest.mark.parametrize("fault", SAMPLES, ids=lambda fault: fault.kind)
def test_consent_knows_every_family(fault: Fault) -> None:
    """Its family can be granted, and by hand it can be undone."""
    assert fault.family in FAULT_KINDS
    assert isinstance(fault.danger, Danger)
    assert fault.undo


@pytest.mark.parametrize("kind", [ServiceStopped, ServiceRestarted])
def test_a_daemon_is_the_same_by_its_whole_name(kind: type[ServiceStopped] | type[ServiceRestarted]) -> None:
    """With ``.service`` behind it, it costs the node no less, and watchdog-mux is not stopped either."""
    assert kind("n1", "corosync.service", 812).reach.nodes == kind("n1", "corosync", 812).reach.nodes == {"n1"}
    assert kind("n1", "pve-cluster.service", 812).reach.costs_membership
    with pytest.raises(PreflightRefused, match="never stopped"):
        kind("n1", "watchdog-mux.service", 640).preflight(fake_observer())


def test_a_frozen_daemon_is_the_same_by_its_whole_name() -> None:
    """Who freezes ``watchdog-mux.service`` freezes what feeds the watchdog, and awaits no feed of the LRM's."""
    made: list[Fault] = []
    run = SimpleNamespace(site=fake_site(), break_with=lambda make, *rest: made.append(make("pveha-0")))
    node = fake_node(boot_id="b", units=dict(main_pid=640))
    faults = Faults(cast("Scenario", run))
    faults.daemon_frozen(node, "watchdog-mux.service")
    faults.daemon_killed(node, "watchdog-mux.service")
    assert [fault.reach.act.units for fault in made] == [{("n1", "watchdog-mux")}] * 2


def test_a_fault_that_nobody_would_find_is_not_made() -> None:
    """Who heals after our death knows installed packages, and no test's file."""
    own = new_fault("Quake")
    try:
        with pytest.raises(PreflightRefused, match=rf"fault quake is defined in {__name__}, .*entry point group"):
            planned(own("n1"))
    finally:
        del FAULTS["Quake"]


@pytest.mark.parametrize(
    ("name", "changes", "told"),
    [
        ("PowerCut", {}, r"PowerCut \(powercut\): pytest_pveha\.faults\.power\.PowerCut has that"),
        ("Quake", {"kind": "power-cut"}, r"Quake \(power-cut\): pytest_pveha\.faults\.power\.PowerCut has that"),
        ("Quake", {"family": "earth"}, "no consent grants family 'earth'; use power, "),
        ("Quake", {"hits": "house"}, "hits = 'house' names none of its fields"),
    ],
)
def test_a_fault_that_is_not_well_defined_is_refused(name: str, changes: dict[str, str], told: str) -> None:
    """Where it is defined: two of a name could not be told apart in a journal, nor one consented to."""
    with pytest.raises(ValueError, match=told):
        new_fault(name, **changes)
    assert FAULTS["PowerCut"] is PowerCut
    assert "Quake" not in FAULTS


def test_a_verb_is_nobody_else_s() -> None:
    """A package cannot put its own ``power_cut`` in the place of ours."""

    def power_cut(faults: Faults) -> None:
        """Another one."""

    with pytest.raises(ValueError, match=r"there is a faults\.power_cut already"):
        verb(power_cut)


def test_stub_names_every_verb() -> None:
    """Editors and type checkers know each verb. If this fails, type ``python tests/support/faults_stub.py``."""
    assert STUB.read_text(encoding="utf-8") == stub()


def test_a_fault_of_another_version_says_so() -> None:
    """An unknown kind, or other fields, name the way out."""
    with pytest.raises(UsageError, match=r"'Earthquake'; this version can heal .*, PowerCut, .*version that made it"):
        from_plan("Earthquake", {})
    with pytest.raises(UsageError, match=r"plan of a PowerCut cannot be used .*version that made it"):
        from_plan("PowerCut", {"hosts": ["n1"]})


def test_a_fault_of_a_package_that_is_missing_says_which() -> None:
    """It is all that somebody needs to know who is to heal."""
    with pytest.raises(
        UsageError, match=r"Earthquake is a fault of the package acme-pveha 1\.2, which is not installed"
    ):
        from_plan("Earthquake", {}, "acme-pveha 1.2")


@pytest.mark.parametrize(
    ("fault", "armed", "told"),
    [
        (PowerCut("n1"), Armed(("n2", "n3"), 60.0, True), ""),
        (PowerCut("n1"), Armed(("n2",), 60.0, True), "n2 alone would undo it if the test machine failed. "),
        (
            CordPulled("n1", "cord-pulled-2", ("n3",)),
            Armed((), 60.0, False),
            "no node would undo it if the test machine failed. ",
        ),
        (DaemonsFrozen("pveha-0a1b2c3d-1", "n1", ("corosync",), (812,)), Armed(("n1",), 60.0, False), ""),
        (CleanReboot("n1", "3f1c"), Armed((), 60.0, False), ""),
    ],
)
def test_how_few_could_bring_a_node_back_is_told(fault: Fault, armed: Armed, told: str) -> None:
    """Two that could are what is promised; fewer are on record, and told to the person, with what to type."""
    observer = fake_observer()
    _warn_of_few_dead_men(fault, "it", observer, armed)
    written = [note["text"] for note in observer.written("note")]
    assert [("", text) for text in written] == observer.told
    assert [text.startswith(f"it: {told}") and fault.undo in text for text in written] == [True] * bool(told)


def test_what_comes_up_while_it_is_armed_is_heard_before_anything_is_broken() -> None:
    """Arming takes long where a node is off: the site is looked at after it, and if that says stop, all is put back."""
    done: list[str] = []

    def look(view: View) -> None:
        done.append("look")
        if done[-2:] == ["arm", "look"]:
            raise StopAsked("somebody wants it")

    dead_men = fake(
        DeadMen,
        plan=lambda: done.append("plan") or [],
        base_path="/kept",
        arm=lambda: done.append("arm") or Armed((), 60.0, False),
        disarm=lambda: done.append("disarm") or [],
    )
    observer = Observer(fake_site(), lambda kind, data: kind == "seen" or done.append(f"{kind} {data['outcome']}"))
    observer.add_listener(look)
    with pytest.raises(StopAsked):
        _arm(CleanReboot("n1", "3f1c"), "power-cut-1", {}, observer, dead_men, 60)
    assert done == ["plan", "look", "arm", "look", "disarm", "fault.close not_injected"]

"""A SAN with several paths: what readiness says of it, which faults are made and refused, and how stalls are judged."""

import math
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path as Folder
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.faults import packet_filter, storage_paths
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.network import underlying_nics
from pytest_pveha.handles.storage import multipath
from pytest_pveha.handles.storage.multipath import IscsiSession, Lun, Path, PhysicalVolume, San
from pytest_pveha.handles.storage.storage_failover import Failover
from pytest_pveha.handles.storage.storage_health import HealthCommand
from pytest_pveha.handles.storage.storage_server import Served, StorageLink, served
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.judge.measures.storage import judge_failed_reads, judge_storage_stall
from pytest_pveha.judge.records import FaultRecord, TestFacts
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.storages import paths_back
from pytest_pveha.readiness.checks import checks_about
from tests.support.fake_site import fake, fake_node, fake_observer, state

IMAGES = frozenset({"images"})
LVM = Defined("vault", "lvm", True, IMAGES, group="san")
BASE = Defined("array", "iscsi", True, frozenset({"none"}), target="iqn.x", server="10.0.0.8")


def iscsi(number: int, *, portal: int | None = None, works: bool = True) -> Path:
    address = f"10.0.{number if portal is None else portal}.8"
    session = IscsiSession(number, "iqn.x", (address, 3260), f"10.0.{number}.1", True, works, "5")
    return Path(f"sd{'bcd'[number]}", works, session)


A = iscsi(0)
B = iscsi(1)
DEAD = iscsi(1, works=False)
FIBRE = (Path("sdb", True, None, "0x21", "0x51"), Path("sdc", True, None, "0x22", "0x52"))
WHOLE = Lun("3600", (A, B), "dm-3", 120.0, "no_path_retry 24")
UNQUEUED = replace(WHOLE, queues=0.0)
BARE = replace(WHOLE, device="", queues=0.0)


def over(*paths: Path) -> Lun:
    return replace(WHOLE, paths=paths)


def san(lun: Lun | None, *others: Lun, uuid: str = "u1") -> San:
    """Return a node whose volume group is on that LUN, or on DRBD."""
    luns = (*filter(None, [lun]), *others)
    sessions = tuple(path.session for one in luns for path in one.paths if path.session)
    return San(luns, sessions, (PhysicalVolume("san", uuid, "/dev/x" if lun else "/dev/drbd0", lun),))


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Callable[..., Any]:
    """Return an observer of two nodes with these LUNs. Each address has a NIC, unless ``links`` says otherwise."""

    def make(n1: San, n2: San | None = None, *, also: tuple[Defined, ...] = (), links: Any = None, **more: Any) -> Any:
        cards = {f"ens{number}": {"addr_info": [{"local": f"10.0.{number}.1"}]} for number in range(3)}
        monkeypatch.setattr(multipath, "read", lambda node, *_, **__: n2 if n2 and node.name == "n2" else n1)
        monkeypatch.setattr(underlying_nics, "wiring", lambda node: underlying_nics.RingWiring(links or cards))
        monkeypatch.setattr(storage_paths, "check_free", lambda *_: None)
        nodes = [fake_node(name, command="") for name in ("n1", "n2")]
        defined = {storage.name: storage for storage in (LVM, *also)}
        return fake_observer(nodes=nodes, storages={"defined": defined}, cluster={"guests": {}}, **more)

    return make


def found(observer: Any) -> set[tuple[str, str, str]]:
    answers = [check.ask(observer) for check in checks_about("storage paths")]
    return {(one.code, one.subject, one.level) for answer in answers for one in answer.findings}


@pytest.mark.parametrize("node", [san(WHOLE), san(over(*FIBRE)), san(replace(WHOLE, queues=math.inf)), san(None)])
def test_healthy_sites_have_no_finding(site: Any, node: San) -> None:
    assert found(site(node)) == set()


@pytest.mark.parametrize(
    ("second", "code", "level"),
    [
        (san(over(A, DEAD)), "storage-path-down", "fail"),
        (san(over(A, DEAD, iscsi(2))), "storage-paths-reduced", "warning"),
        (san(WHOLE, Lun("3699", (replace(DEAD, device="sdx"),), "dm-9")), "storage-paths-reduced", "warning"),
        (san(over(A)), "storage-single-path", "warning"),
        (san(BARE), "lvm-on-multipath", "fail"),
        (san(WHOLE, Lun("3699", (replace(A, device="x"), replace(B, device="y")))), "lun-without-multipath", "warning"),
        (san(UNQUEUED), "multipath-queueing", "warning"),
        (san(replace(WHOLE, queues=94.0)), "multipath-queueing", "warning"),
        (san(over(FIBRE[0], replace(FIBRE[1], hba="0x21"))), "storage-paths-apart", "warning"),
        (San(), "luns-alike", "fail"),
    ],
)
def test_what_is_wrong_on_one_node_is_named(site: Any, second: San, code: str, level: str) -> None:
    assert found(site(san(WHOLE), second, also=(BASE,))) == {(code, "n2", level)}


def test_the_same_volume_under_another_wwid_may_be_a_mirror(site: Any) -> None:
    assert found(site(san(WHOLE), san(replace(WHOLE, wwid="3601")))) == {("lun-differs", "vault", "warning")}


@pytest.mark.parametrize(
    ("kind", "members", "warns"), [("bond", ("e1", "e2"), False), ("bond", ("e1",), True), ("openvswitch", (), False)]
)
def test_a_bond_counts_with_its_members(site: Any, kind: str, members: tuple[str, ...], warns: bool) -> None:
    link = {"linkinfo": {"info_kind": kind}, "addr_info": [{"local": "10.0.0.1"}, {"local": "10.0.1.1"}]}
    links = {"bond0": link, **{name: {"master": "bond0"} for name in members}}
    assert bool(found(site(san(WHOLE), links=links))) == warns


def storage(observer: Any, name: str = "vault") -> Served:
    return served(observer.site, name, lambda: observer.site.clock.deadline(10))


@pytest.mark.parametrize(
    ("lun", "seconds", "advice"),
    [
        (WHOLE, 85, "raise no_path_retry"),
        (over(*FIBRE), 120, "raise no_path_retry"),
        (replace(WHOLE, queues=math.inf), None, ""),
        (UNQUEUED, 5, "set no_path_retry"),
        (BARE, 5, "replacement_timeout"),
        (replace(UNQUEUED, paths=FIBRE), 0, "set no_path_retry"),
    ],
)
def test_requests_fail_when_multipath_stops_queueing(site: Any, lun: Lun, seconds: float | None, advice: str) -> None:
    """Not after the 5 s of recovery_tmo, which multipathd sets."""
    seen = storage(site(san(lun)))
    assert (seen.gives_up, advice in seen.gives_up_by) == (seconds, True)


def test_a_base_has_the_portals_of_its_luns(site: Any) -> None:
    seen = storage(site(san(WHOLE), also=(BASE,)), "array")
    assert (seen.servers, seen.under_lvm) == ((("10.0.0.8", 3260), ("10.0.1.8", 3260)), True)


def made(observer: Any, verb: str, *args: Any, on: str = "") -> Any:
    """Return the fault that a verb makes."""
    faults = []

    def keep(make: Any, *_: Any, **__: Any) -> Any:
        faults.append(make("pveha-0-fault-1"))
        return nullcontext()

    run: Any = SimpleNamespace(site=observer.site, reached=observer.site.nodes, break_with=keep)
    getattr(Faults(run), verb)(storage(observer), *args, **({"node": observer.site.nodes[on]} if on else {}))
    return faults[0]


@pytest.mark.parametrize(
    ("paths", "link", "servers", "failed"),
    [
        ((A, B), StorageLink(A.port, A.source), (("10.0.0.8", 3260),), ()),
        ((A, iscsi(1, portal=0)), StorageLink(A.port, A.source), (), (("n2", "sdb"),)),
        (FIBRE, StorageLink("0x52", "0x22"), (), (("n2", "sdc"),)),
    ],
    ids=["own portal", "shared portal", "fibre channel"],
)
def test_multipathd_fails_what_rules_cannot_cut(
    site: Any, paths: Any, link: StorageLink, servers: Any, failed: Any
) -> None:
    observer = site(san(over(*paths)))
    fault = made(observer, "storage_path_loss", link, on="n2")
    fault.preflight(observer)
    assert (fault.nodes, fault.servers, fault.failed) == (("n2",), servers, failed)
    (undo,) = fault.dead_man(observer, "").undos
    assert any("reinstate path" in line for line in undo.script) == bool(failed)


@pytest.mark.parametrize(
    ("second", "also", "port", "words"),
    [
        (san(over(A, DEAD)), (), A.port, "sdb to 10.0.0.8:3260 is the last working path of LUN 3600 on n2"),
        (san(WHOLE, Lun("3699", (replace(A, device="sdx"),), "dm-9")), (), A.port, "last working path of LUN 3699"),
        (san(over(A, DEAD)), (), B.port, "sdc to 10.0.1.8:3260 on n2 is down already"),
        (san(BARE), (), A.port, "n2 uses LUN 3600 without multipath"),
        (san(WHOLE), (replace(BASE, type="iscsidirect"),), A.port, "storage array uses 10.0.0.8:3260 too"),
        (san(WHOLE), (), "10.0.7.8:3260", "n1, n2 has no path to"),
    ],
)
def test_the_last_path_is_not_taken(site: Any, second: San, also: Any, port: str, words: str) -> None:
    observer = site(san(WHOLE), second, also=also)
    with pytest.raises(PreflightRefused, match=words):
        made(observer, "storage_path_loss", StorageLink(port)).preflight(observer)


@pytest.mark.parametrize(
    ("node", "words"),
    [
        (san(replace(WHOLE, holds_root=True)), "n1 has its own system on the SAN"),
        (san(None), "is on no SAN"),
        (san(over(FIBRE[0], replace(FIBRE[1], works=False))), "is down already"),
        (san(replace(over(*FIBRE), queues=40.0)), "is not below 40 s"),
    ],
)
def test_a_cut_that_would_do_harm_is_refused(site: Any, node: San, words: str) -> None:
    observer = site(node)
    with pytest.raises(PreflightRefused, match=words):
        made(observer, "storage_cut", on="n1").preflight(observer)


SECOND_LUN = replace(WHOLE, wwid="3699", paths=(replace(A, device="sdx"), replace(B, device="sdy")), device="dm-9")


@pytest.mark.parametrize(
    ("verb", "args", "disks"),
    [
        ("storage_path_loss", (StorageLink(A.port),), {"sdb", "sdx"}),
        ("storage_cut", (), {"sdb", "sdc", "sdx", "sdy"}),
        ("storage_failover", (), {"sdb", "sdc", "sdx", "sdy"}),
    ],
)
def test_errors_are_expected_on_all_paths_to_a_lost_portal(site: Any, verb: str, args: Any, disks: set[str]) -> None:
    elsewhere = Lun("3677", (iscsi(2),), "dm-7")
    observer = site(san(WHOLE, SECOND_LUN, elsewhere), failovers=TAKEOVER)
    assert set(made(observer, verb, *args).causes().paths) == disks


def test_only_a_failover_takes_other_luns_on_fibre_channel(site: Any) -> None:
    other = replace(SECOND_LUN, paths=tuple(replace(path, device=f"{path.device}x") for path in FIBRE), queues=0.0)
    observer = site(san(over(*FIBRE), other), failovers=TAKEOVER)
    cut = made(observer, "storage_cut")
    assert (set(cut.causes().paths), cut.gives_up) == ({"sdb", "sdc"}, 120)
    with pytest.raises(PreflightRefused, match="LUN 3699"):
        made(observer, "storage_failover").preflight(observer)


def test_the_paths_of_other_luns_must_return_too(site: Any) -> None:
    before = storage(site(san(WHOLE, SECOND_LUN)))
    lacking = replace(SECOND_LUN, paths=SECOND_LUN.paths[:1])
    assert paths_back(before).ask(site(san(WHOLE, lacking))).verdict == "no"


def nas(site: Any, *mounts: str) -> Any:
    """Return an observer of a site whose NFS server also has a LUN that doesn't queue."""
    nfs = Defined("vault", "nfs", True, IMAGES, path="/mnt/pve/vault")
    folder = Defined("folder", "dir", True, IMAGES, path="/srv/nas/images")
    observer = site(san(replace(UNQUEUED, paths=(A,))), also=(nfs, folder, replace(LVM, name="lun")))
    table = "\n".join(["nas:/a /mnt/pve/vault nfs4 hard,port=0,addr=10.0.0.8", *mounts])
    for node in observer.site.nodes:
        state(node, command=table)
    disks = {"vm:1": ("vault", ""), "vm:2": ("lun", ""), "vm:3": ("folder", ""), "ct:4": ("", "/srv/nas/data")}
    state(
        observer.site.cluster,
        guests={sid: GuestRow(sid, "", "n2", "running", None, 0) for sid in disks},
        hardware=lambda sid: fake(Hardware, drives=(Drive("scsi0", *disks[sid], False, False),)),
    )
    return observer


def test_the_cut_of_an_nfs_server_spares_its_other_services(site: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    dropped: list[packet_filter.TrafficFilter] = []
    monkeypatch.setattr(packet_filter, "add", lambda node, tag, *traffic, deadline: dropped.extend(traffic))
    observer = nas(site, "//nas/share /srv/nas cifs soft,addr=10.0.0.8")
    fault = made(observer, "storage_cut")
    fault.inject(observer)
    assert (fault.guests, fault.gives_up) == (("vm:1",), None)
    assert {one.tcp or one.udp for one in dropped} == {2049, 111, (2049, 2049), (111, 111)}


def test_other_nfs_mounts_of_the_server_go_with_it(site: Any) -> None:
    seen = storage(nas(site, "nas:/b /srv/nas nfs soft,timeo=100,retrans=1,addr=10.0.0.8"))
    assert (seen.guests, seen.gives_up) == (("ct:4", "vm:1", "vm:3"), 20)


def test_a_failover_takes_all_that_the_server_provides(site: Any) -> None:
    observer = nas(site, "//nas/share /srv/nas cifs soft,addr=10.0.0.8")
    seen = served(observer.site, "vault", lambda: observer.site.clock.deadline(10), machine=True)
    assert (seen.guests, seen.gives_up) == (("ct:4", "vm:1", "vm:2", "vm:3"), 5)


TAKEOVER = {"vault": Failover(60.0, Folder(), ("true",), ("false",))}


@pytest.mark.parametrize(
    ("lun", "more", "words"),
    [
        (WHOLE, {"failovers": {}}, "nobody can fail storage vault over"),
        (over(A, DEAD), {}, "may be the one to the other controller"),
        (BARE, {}, "can't change to another path"),
        (UNQUEUED, {}, "may take 60 s"),
        (WHOLE, {"storage_health": {"vault": HealthCommand(("false",), Folder(), 1.0)}}, "isn't healthy"),
    ],
)
def test_a_failover_that_would_do_harm_is_refused(site: Any, lun: Lun, more: Any, words: str) -> None:
    observer = site(san(lun), clock=LiveClock(), **{"failovers": TAKEOVER, **more})
    with pytest.raises(PreflightRefused, match=words):
        made(observer, "storage_failover").preflight(observer)


def test_a_failover_counts_only_if_a_node_notices_it(site: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    def untimed(*_: Any) -> None:
        raise SiteError("no log")

    monkeypatch.setattr(storage_paths.timed_reads, "stall", untimed)
    standby = replace(FIBRE[1], in_use=False)
    observer = site(san(over(FIBRE[0], standby)), failovers=TAKEOVER)
    fault = made(observer, "storage_failover")
    assert fault.took_effect(observer).verdict == "no"
    assert fault.took_effect(site(san(over(replace(FIBRE[0], in_use=False), FIBRE[1])))).verdict == "yes"


def test_a_failover_is_not_healed_until_its_undo_succeeds(site: Any) -> None:
    observer = site(san(WHOLE), clock=LiveClock(), failovers=TAKEOVER)
    fault = made(observer, "storage_failover")
    with pytest.raises(SiteError, match=r"storages\.vault\.failover\.back failed"):
        fault.heal(observer)
    assert fault.healed(observer).verdict == "no"


def timed(what: str, *values: str, ended: int = 115) -> TestFacts:
    """Return a test with these results of its nodes. Its fault was injected at 100 s, and undone at 130 s."""
    fault = FaultRecord("f", "StoragePathLoss", {}, "t", before=100 * SECOND)
    fault.heal_at = 130 * SECOND
    rows = [Seen(f"{what}/vault@n{n}", None, one, 100 * SECOND, ended * SECOND, "why") for n, one in enumerate(values)]
    return TestFacts("t", faults=[fault], seen=rows)


@pytest.mark.parametrize(
    ("test", "unaided", "bounds"),
    [
        (timed("storage_stall", "14.00 to 16.20", "0.00 to 17.00"), True, (14.0, 17.0)),
        (timed("storage_stall", "14.00 to 16.20", "unknown"), True, (14.0, None)),
        (timed("storage_stall", "14.00 to inf"), True, (14.0, None)),
        (timed("storage_stall", "32.00 to 34.20", ended=133), True, (32.0, None)),
        (timed("storage_stall", "32.00 to 34.20", ended=133), False, (32.0, 34.2)),
    ],
)
def test_a_stall_has_an_upper_bound_only_if_it_was_seen_to_end(test: TestFacts, unaided: bool, bounds: Any) -> None:
    """A stall that our own undo ended could have lasted for ever."""
    stall = judge_storage_stall(test, "vault", {"unaided": unaided})
    assert (stall.low, stall.high) == bounds


def test_a_node_that_was_not_timed_may_have_had_errors() -> None:
    counts = [judge_failed_reads(timed("failed_reads", "2", other), "vault", {}) for other in ("1", "unknown")]
    assert [(count.low, count.high) for count in counts] == [(3, 3), (2, None)]

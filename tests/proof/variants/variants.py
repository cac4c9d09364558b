"""Healthy sites on which no test may be red, and a test played on one of them as a whole run.

Each test needs one site here on which it applies.
Sites that differ only in size, version or rules: tests/proof/generated.
"""

import ast
import re
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import cycle
from pathlib import Path
from typing import Any

from tests.proof.mutants.sites import MEMBERS, SERVICES
from tests.support import standby_site, whole_run
from tests.support.storage_sites import (
    FAILS_OVER,
    FIBRE,
    ISCSI,
    PLAIN_ZFS,
    PLAYED_PRACTISED,
    PRACTISED,
    REPLICATED,
    SAN,
    STORAGES,
)
from tests.support.stretched_site import (
    BLOCKS,
    BY_HAND,
    PLAYED,
    PLAYED_BY_HAND,
    PLAYED_WITH_A_NODE,
    PLAYED_WITH_CEPH,
    WITH_A_NODE,
    WITH_CEPH,
    rooms_of,
)
from tests.support.warm_start import LIMIT
from tests.support.whole_run import ROOT, Outcome

SUITES = ROOT / "suites"
EVERY = ""
"""In the place of one suite: all of them in one run, as whoever accepts a site plays them."""
ALL_SUITES_LIMIT = 3600
"""Real seconds after which a run of all suites hangs."""
GOOD = frozenset({"accepted"})
POWER_LOSS = "nodes/test_power_loss.py"
ROLLING = "upgrade/test_rolling.py"
ONE_LOSS = f"{POWER_LOSS}::test_power_loss_of_one_node[other-1]"
IN_TURN = "guests/test_each_guest.py::test_in_its_turn_after_others"
RESTORE = "backup/test_restore.py::test_restored_beside_itself"
LIVE = "backup/test_restore.py::test_live_restored_beside_itself"
WHOLE_TIER = "backup/test_restore.py::test_whole_tier_restored"
TAKEOVER = "backup/test_standby.py::test_tier_taken_over"
PRACTICE = "storage/test_replica_by_hand.py::test_dr_practice"
SILENT = "storage/test_shared_storage.py::test_guests_outlast_a_silent_server"
ONE_PATH, PORTAL, CONTROLLER, NO_STORAGE = (
    f"storage/test_shared_storage.py::test_{name}"
    for name in ("loss_of_one_path", "loss_of_a_portal", "controller_failover", "one_node_without_storage")
)
FAILOVER = "storage/test_replication_failover.py::test_failover_to_a_replica"
RESTARTS = f"{ROLLING}::test_rolling_restart_of_ha"


OUT_OF_SCOPE = re.compile(r"^not applicable: (suites/\S+): (.*)$", re.MULTILINE)
"""What a run says of each test that does not apply, where none is left to run."""


SAID_ON_SITE = {
    "on": "guests are on some nodes",
    "idle": "guests are on some nodes",
    "residents_of": "guests are on some nodes",
    "with_bmc": "bmcs",
    "bmc": "bmcs",
    "bond_members": "bonds",
    "with_disk_on": "the storage's type",
    "links_to": "the storage's type",
    "need_links_apart": "links",
    "_check_or_skip": "the blocks that a readiness check reads",
    "_allowed_by_ha": "rules",
    "max_workers": "a full host",
    "osds_of": "ceph",
    "need_data_without": "ceph",
    "protected": "backup.tiers",
    "restorable_live": "containers",
    "harmless_cut": "the token",
    "harmless_loss_of_quorum": "the token",
}
"""What says only when it is asked on the site that a test does not apply → what of a variant decides it."""
PARTS_OF_THE_CLUSTER = tuple(
    f"quorum/test_partition.py::{name}"
    for name in ("test_minority_stops_before_majority_starts", "test_idle_minority_is_left_alone")
)
IDLE_NODE = "nodes/test_idle_node.py::test_idle_node_is_lost"
TWO_LOST = (
    "nodes/test_maintenance.py::test_loss_while_another_node_is_off",
    "combined/test_during_recovery.py::test_a_second_node_is_lost_meanwhile",
)
MOVED = tuple(f"guests/test_each_guest.py::{name}" for name in ("test_migrated_there_and_back", "test_relocated"))
"""Where a rule ranks the nodes, HA takes the guest back at once, and there is nothing to prove."""
_MASTERS_FAILBACK = "nodes/test_failback.py::test_failback[crm-master]"
IDLE = dict.fromkeys(
    (POWER_LOSS, _MASTERS_FAILBACK, "nodes/test_clean_reboot.py", "nodes/test_maintenance.py"), "not proven"
)
"""What the CRM master's own fate proves where it may run no guest."""
ARBITER = {
    **IDLE,
    "nodes/test_physical_power_cut.py": "not proven",
    "stretched/test_switch_loss.py::test_feed_loss[feed-tie]": "not applicable",
}
"""The same of a node that is a tiebreaker, and hangs on a feed of its own."""
BOUND = dict.fromkeys(
    (
        POWER_LOSS,
        *MOVED,
        *(f"nodes/test_{name}.py" for name in ("clean_reboot", "failback", "hang", "kernel_crash", "maintenance")),
        *(f"nodes/test_{name}.py" for name in ("physical_power_cut", "watchdog")),
        *(f"stretched/test_{name}.py" for name in ("intersite_cut", "site_loss", "tiebreaker_sees_one_side")),
        "stretched/test_switch_loss.py::test_feed_loss",
        "combined/test_during_recovery.py",
        "fencing/test_fence_paths.py::test_a_peer_cuts_the_power",
        "quorum/test_partition.py",
        "storage/test_replication_failover.py",
        "upgrade/test_rolling.py::test_rolling_reboot",
    ),
    "not proven",
)
"""Where HA may start some guests at home alone: whatever takes their node away is refused."""
MINORITY = (
    "test_idle_minority_is_left_alone",
    "test_minority_stops_before_majority_starts",
    "test_short_cut_resets_nobody",
    "test_one_way_cut_is_a_cut",
)


@dataclass(frozen=True)
class Variant:
    """One healthy site: what its inventory says differently from ``inventories/sim-3node.yml``."""

    name: str
    blocks: Mapping[str, Any] = field(default_factory=dict)
    """Whole blocks of the inventory."""
    simulator: Mapping[str, Any] = field(default_factory=dict)
    """Keys of its simulator block."""
    quick: str = ONE_LOSS
    """The one test that every run of the project's own tests plays on it; ``make proof`` plays them all."""
    may: Mapping[str, str] = field(default_factory=dict)
    """Suite, suite::test or suite::test[role] → the one other verdict that is right there, as ``not applicable``."""

    def __str__(self) -> str:
        return self.name

    @property
    def lacks(self) -> set[str]:
        """The tests that are about what this site has not."""
        if "standby" in self.blocks:
            return set(suite_tests()) - {TAKEOVER}
        count = len(self.blocks.get("nodes", "123"))
        device = self.blocks.get("quorum_device")
        can_cut_mains = self.simulator.get("pdus") or "operator" in self.simulator
        absent = set() if can_cut_mains else {"nodes/test_physical_power_cut.py"}
        absent.add(TAKEOVER)
        if "production" not in self.blocks:
            absent.add(PRACTICE)
        if "feeds" not in self.blocks:
            absent |= set(STRETCHED_SUITES)
        if "feeds" not in self.blocks or not self.blocks.get("replication", {}).get("manual_failover"):
            absent.add("stretched/test_dr_procedure.py")
        if self.name == "stretched-2-2-1-nodes":
            absent |= {f"stretched/{name}" for name in ("test_intersite_cut.py", DEVICE_LOSS)}
        else:
            absent.add("stretched/test_tiebreaker_loss.py::test_tiebreaker_node_loss")
        if self.name != "a-full-host":
            absent.add(IN_TURN)
        if not device:
            absent.add("quorum/test_qdevice_loss.py")
        if not device or count % 2:
            absent.add("quorum/test_partition.py::test_even_split_has_one_winner")
            absent.add("quorum/test_partition.py::test_node_without_device_and_peer_stops")
        restore = self.blocks.get("backup", {}).get("restore")
        if restore is None:
            absent.add("backup/test_restore.py")
        elif not restore.get("live"):
            absent.add(LIVE)
        if restore is not None and not restore.get("whole_tiers"):
            absent.add(WHOLE_TIER)
        if "ceph" not in self.blocks:
            absent |= set(CEPH_SUITES)
        if "storages" not in self.blocks:
            absent |= {SILENT, NO_STORAGE}
        if self.simulator.get("storages", {}).get("vault", {}).get("type") != "san":
            absent |= {ONE_PATH, PORTAL}
        if "failover" not in self.blocks.get("storages", {}).get("vault", {}):
            absent.add(CONTROLLER)
        if "replication" not in self.blocks:
            absent.add(FAILOVER)
        votes = count + (0 if device is None else count - 1 if device.get("algorithm") == "lms" else 1)
        if count < 3 or votes - 2 <= votes // 2:  # two lost leave no quorum
            absent |= {*TWO_LOST, BESIDE_WORK}
        if self.simulator.get("links", 1) < 2:
            absent.add("quorum/test_slow_network.py::test_slow_and_lossy_link")
        if "feeds" not in self.blocks:
            absent.add("quorum/test_slow_network.py::test_slow_links_between_rooms")
        if not {"ceph", "storages"} & self.blocks.keys():
            absent.add("quorum/test_saturation.py::test_saturated_storage_networks")
        if count < 4:  # the token goes from each node to each other one
            absent.add("quorum/test_pair_cut.py::test_cut_that_the_token_does_not_need")
        if count < 3:  # a side of such a cut would be no minority
            absent |= {f"quorum/test_partition.py::{name}" for name in MINORITY}
            absent |= {"quorum/test_quorum_loss.py", "quorum/test_pair_cut.py"}
        if count < 3 or len(self.blocks.get("guests", THREE)) < 2:
            absent.add("combined/test_during_recovery.py::test_a_guest_dies_meanwhile")
        return absent

    def allowed(self, test: str) -> frozenset[str]:
        """The verdicts that the test, ``suites/…::name[role]``, may have here."""
        plain = test.removeprefix("suites/").partition("[")[0]
        if plain.startswith("quorum/test_link_loss.py") and self.simulator.get("links", 1) < 2:
            return frozenset({"not applicable"})
        if plain.startswith("quorum/test_bond_member.py") and not self.simulator.get("bonds"):
            return frozenset({"not applicable"})
        if "networks" not in self.blocks and (
            plain.endswith("::test_switch_loss")
            or (plain.endswith("::test_switch_pulled") and self.simulator.get("operator"))
        ):
            return frozenset({"not applicable"})
        if {plain, plain.partition("::")[0]} & self.lacks:
            return frozenset({"not applicable"})
        may = self.may
        other = may.get(test.removeprefix("suites/")) or may.get(plain) or may.get(plain.partition("::")[0])
        if plain in MOVED and {"rules", "groups"} & self.simulator.keys():
            return GOOD | {"not applicable", other or "not applicable"}
        if plain in (*PARTS_OF_THE_CLUSTER, IDLE_NODE):  # each of its sides is either idle or not
            return GOOD | {"not applicable", other or "not applicable"}
        if other == "not applicable":
            return frozenset({other})
        return GOOD | {other} if other else GOOD


def nodes(count: int) -> dict[str, Any]:
    """So many nodes, each in a room of its own."""
    return {f"pve{number}": {"room": f"room-{number}"} for number in range(1, count + 1)}


def guests(*homes: str, kind: str = "vm") -> list[dict[str, Any]]:
    """One guest on each of these nodes, in order, gold and silver in turn."""
    return [
        {
            "id": f"{kind}:{number}",
            "name": f"guest-{number}",
            "tier": tier,
            "preferred_node": home,
        }
        for number, (home, tier) in enumerate(zip(homes, cycle(("gold", "silver"))), 101)
    ]


THREE = ("pve1", "pve1", "pve2", "pve2", "pve3", "pve3")
SLOW_GUEST = {
    "id": "vm:103",
    "tier": "gold",
    "preferred_node": "pve3",
    "probes": [{"tcp": {"port": 80, "timeout": "4 s"}}],
}
CEPH_SUITES = tuple(
    f"storage/test_{name}.py" for name in ("ceph_host_loss", "ceph_network", "maintenance_plus_loss", "osd_failure")
)
REBUILT = "storage/test_osd_failure.py::test_lost_osd_is_rebuilt"
NETWORK = "storage/test_ceph_network.py::test_network_of_one_host[other-1-{}]"
BESIDE_WORK = "storage/test_maintenance_plus_loss.py"
OF_TWO = {
    "test_minority_stops_before_majority_starts": ("crm-master+1", "others-2"),
    "test_short_cut_resets_nobody": ("crm-master+1", "others-2"),
    "test_one_way_cut_is_a_cut": ("others-2-in", "others-2-out"),
}
"""Of five nodes: test of a minority → its roles of two nodes."""
STOPPED = {
    **dict.fromkeys((BESIDE_WORK, *TWO_LOST), "not applicable"),
    **{f"quorum/test_partition.py::{name}[{role}]": "not proven" for name, roles in OF_TWO.items() for role in roles},
}
"""Pools with three copies stop without two hosts. The run predicts that, and doesn't try it."""
FIVE = tuple(f"pve{number}" for number in (1, 1, 2, 2, 3, 3, 4, 4, 5, 5))
STRETCHED_SUITES = tuple(
    f"stretched/test_{name}.py"
    for name in ("intersite_cut", "site_loss", "switch_loss", "tiebreaker_loss", "tiebreaker_sees_one_side")
)
DEVICE_LOSS = "test_tiebreaker_loss.py::test_tiebreaker_loss"
QDEVICE = {"quorum_device": {"host": "192.0.2.9", "algorithm": "ffsplit"}}


def backed_up(**restore: Any) -> dict[str, Any]:
    """A backup server, and a promise of how long a restore takes."""
    where = {"ids": [9000, 9009], "storage": "local-lvm", "checksum_file": "/srv/fixed.bin", **restore}
    tiers = {"gold": {"rto": "6 min"}, "silver": {"rto": "8 min", "restore_rpo": "8 h"}}
    return {
        "backup": {"storage": "pbs1", "restore": where},
        "objectives": {"tiers": tiers, "restore_rto": "15 min"},
    }


def on_ceph(count: int = 3, **ceph: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """A Ceph on so many nodes, each with a guest that is written in: blocks, and keys of the simulator block."""
    written = [{**guest, "canary": True} for guest in guests(*(f"pve{number}" for number in range(1, count + 1)))]
    return {"nodes": nodes(count), "guests": written, "ceph": {}}, {"guests": [], "ceph": ceph}


def stretched_ceph() -> tuple[dict[str, Any], dict[str, Any]]:
    """The stretched site with a Ceph in stretch mode, whose tiebreaker stands where the quorum device does."""
    ceph = {"failure_domain": "room", "stretch_tiebreaker": "tie", "tiebreaker_room": "tie"}
    written = [{**guest, "canary": True} for guest in BLOCKS["guests"]]
    return {**BLOCKS, "guests": written, "ceph": ceph}, {**PLAYED, "ceph": {"size": 4, "failure_domain": "room"}}


SLOW_RING = Variant(
    "ring-that-takes-its-time",
    {"nodes": nodes(5), "guests": guests(*FIVE)},
    {"guests": [], "token_coefficient": 4900},
)
"""The nodes that are left wait 39 s for a new ring. Who is cut off feeds his watchdog as long: that is not healthy."""

MIXED = [
    {**guest, "id": f"{kind}:{guest['id'][3:]}"} for guest, kind in zip(guests(*THREE), ("vm", "ct") * 3, strict=True)
]
"""A VM and a container on each node."""

VARIANTS: Sequence[Variant] = (
    Variant("3-nodes", quick=RESTARTS),
    Variant(
        "2-nodes-and-qdevice",
        {"nodes": nodes(2), "guests": guests("pve1", "pve2"), **QDEVICE},
        {"guests": []},
    ),
    Variant(
        "4-nodes-and-qdevice",
        {"nodes": nodes(4), "guests": guests(*FIVE[:8]), **QDEVICE},
        {"guests": []},
    ),
    Variant("5-nodes", {"nodes": nodes(5), "guests": guests(*FIVE)}, {"guests": []}),
    Variant(
        "containers-to-write-in",
        {"guests": [{**guest, "canary": True} for guest in guests(*THREE, kind="ct")]},
        {"guests": []},
    ),
    # a container restarts for each move; HA leaves some guests alone; all answer slowly
    Variant(
        "all-kinds-of-guests",
        {
            "nodes": nodes(3),
            "guests": MIXED,
            "quorum_device": {"host": "qnetd.example.org", "algorithm": "lms"},
        },
        {
            "guests": [
                *({"id": guest["id"], "answer_seconds": 0.12} for guest in MIXED),
                {"id": "vm:201", "node": "pve1", "state": "stopped"},
                {"id": "ct:202", "node": "pve2", "state": "disabled"},
                {"id": "vm:203", "node": "pve3", "state": "ignored"},
                {"id": "ct:204", "node": "pve1", "ha": False},
            ]
        },
        quick="nodes/test_maintenance.py::test_maintenance_on_and_off[crm-master]",
    ),
    # so that a guest is moved to three nodes, one after the other
    Variant(
        "guests-on-one-of-four",
        {"nodes": nodes(4), "guests": [{**each, "canary": True} for each in guests("pve1")]},
        {"guests": []},
        may={**IDLE, "combined/test_during_recovery.py::test_a_guest_dies_meanwhile": "not applicable"},
        quick="guests/test_each_guest.py::test_migrated_there_and_back",
    ),
    Variant(
        "an-idle-lrm",
        {"guests": guests("pve1", "pve1", "pve2", "pve2")},
        {"guests": [{"id": "vm:107", "name": "build-box", "node": "pve3", "ha": False}]},
        may=IDLE,
    ),
    *(
        Variant(f"policy-{policy}", simulator={"shutdown_policy": policy}, quick=RESTARTS)
        for policy in ("conditional", "freeze", "failover", "migrate")
    ),
    Variant(
        "a-full-host",
        {"guests": guests("pve1", *["pve2"] * 18, "pve3")},
        {
            "guests": [{"id": f"vm:{number}", "start_seconds": 20} for number in range(101, 121)],
            "guest_memory": "2 GiB",
        },
        quick=IN_TURN,
    ),
    Variant("two-links", simulator={"links": 2}),
    *(
        Variant(f"a-guest-{name.replace('_', '-')}", simulator={"defects": [f"{ROOT}/tests/proof/variants/{name}.py"]})
        for name in ("restarts_a_service", "is_busy_for_a_moment")
    ),
    Variant(
        "rings-that-merge-late",
        {"guests": [{**guest, "probes": [{"tcp": {"port": 80}}, {"agent": True}]} for guest in guests(*THREE)]},
        {"guests": [], "merge_rounds": 5},
        quick="quorum/test_quorum_loss.py::test_short_loss_of_quorum_resets_nobody",
    ),
    Variant("stretched-2-2-1", BLOCKS, PLAYED, quick="stretched/test_intersite_cut.py::test_intersite_cut"),
    Variant(
        "stretched-2-2-1-on-ceph",
        WITH_CEPH,
        PLAYED_WITH_CEPH,
        quick="stretched/test_intersite_cut.py::test_intersite_cut",
    ),
    Variant(
        "stretched-2-2-1-nodes",
        WITH_A_NODE,
        PLAYED_WITH_A_NODE,
        quick="stretched/test_tiebreaker_loss.py::test_tiebreaker_node_loss",
        may=ARBITER,
    ),
    Variant("stretched-3-3-1", rooms_of(3), PLAYED, quick="stretched/test_site_loss.py::test_site_loss[other-room]"),
    Variant(
        "stretched-by-hand",
        BY_HAND,
        PLAYED_BY_HAND,
        quick="stretched/test_dr_procedure.py::test_dr_procedure",
        may=BOUND,
    ),
    Variant("standby", standby_site.BLOCKS, standby_site.PLAYED, quick=TAKEOVER),
    Variant("backed-up", backed_up(), quick=RESTORE),
    Variant(
        "restored-completely-from-files",
        {
            **backed_up(
                budget="9 min", check_inside=True, guests={"ct:101": {"command": ["curl"]}}, whole_tiers={"gold": "1 h"}
            ),
            "guests": guests(*THREE, kind="ct"),
        },
        {"guests": [], "backup": {"files": True}},
        quick=WHOLE_TIER,
    ),
    Variant(
        "backed-up-encrypted-and-live",
        backed_up(live=True),
        {"backup": {"encrypted": True, "namespace": "prod", "speed": "40 MiB"}},
        quick="backup/test_restore.py",
    ),
    Variant(
        "containers-backed-up",
        {**backed_up(live=True), "guests": guests(*THREE, kind="ct")},
        {"guests": []},
        quick="backup/test_restore.py",
        may={LIVE: "not applicable"},
    ),
    Variant(
        "backed-up-on-pve-8-with-a-device",
        backed_up(node="pve2"),
        {"version": "8.4.14", "backup": {"config": {"hostpci0": "mapping=gpu", "usb0": "mapping=key"}}},
        quick=RESTORE,
    ),
    Variant("ceph-3-nodes", *on_ceph(), quick=NETWORK.format("cluster")),
    Variant("ceph-4-nodes", *on_ceph(4), quick=f"{REBUILT}[other-1]"),
    Variant("ceph-5-nodes", *on_ceph(5, fill=0.1), quick=NETWORK.format("public"), may=STOPPED),
    Variant("ceph-5-nodes-4-copies", *on_ceph(5, size=4, fill=0.1), quick=BESIDE_WORK),
    Variant(
        "ceph-1-osd-a-host",
        {**on_ceph()[0], "nodes": {name: {"room": name} for name in nodes(3)}},  # rooms that are called like hosts
        on_ceph(osds_per_node=1)[1],
        quick=f"{REBUILT}[other-1]",
    ),
    Variant("ceph-stretched", *stretched_ceph(), quick=NETWORK.format("cluster")),
    Variant("on-nfs", STORAGES, {"storages": {"vault": {"type": "nfs", "server": "nas.example.org"}}}, quick=SILENT),
    Variant("on-iscsi", STORAGES, ISCSI, quick=SILENT),
    Variant("on-multipath", FAILS_OVER, SAN, quick=ONE_PATH),
    Variant("on-fibre-channel", STORAGES, FIBRE, quick=NO_STORAGE),
    Variant(
        "services-and-a-slow-guest",
        {"guests": [*guests("pve1", "pve2"), SLOW_GUEST, *MEMBERS], "services": SERVICES},
        {"guests": [{"id": "vm:103", "answer_seconds": 1.5}]},
        quick=f"{ROLLING}::test_rolling_reboot",
    ),
    Variant("practised-by-hand", PRACTISED, PLAYED_PRACTISED, quick=PRACTICE),
    Variant("replicated", REPLICATED, PLAIN_ZFS, quick=f"{FAILOVER}[other-1]"),
)  # fmt: skip


@cache
def suite_tests(suites: Path = SUITES) -> tuple[str, ...]:
    """Every test of the suites that breaks something, as ``nodes/test_power_loss.py::test_…``, in order."""
    found = []
    for path in sorted(suites.rglob("test_*.py")):
        for item in ast.parse(path.read_text(encoding="utf-8")).body:
            if isinstance(item, ast.FunctionDef) and item.name.startswith("test_"):
                marks = {ast.unparse(mark).partition("(")[0] for mark in item.decorator_list}
                if "pytest.mark.readiness" not in marks:
                    found.append(f"{path.relative_to(suites).as_posix()}::{item.name}")
    return tuple(found)


@dataclass(frozen=True)
class Row:
    """One cell of a table as it is kept."""

    site: str
    test: str
    verdict: str
    allowed: bool
    seconds: float
    """Of wall time."""
    reason: str


def play(inventory: Path, here: whole_run.Place, suite: str, *words: str) -> tuple[Outcome, float]:
    """Every suite, one, one test of it, or one of its roles, as a whole run on that site; and how long it took."""
    path, _, name = suite.partition("::")
    begin = time.monotonic()
    where = SUITES / (f"{path}::{name}" if name else path)
    limit = LIMIT if suite != EVERY else ALL_SUITES_LIMIT
    done = whole_run.ended(inventory, here, *words, suites=where, limit=limit)
    if done.returncode == 5 and (out := OUT_OF_SCOPE.findall(done.output)):
        tests = [{"id": test, "verdict": "not applicable", "reason": reason} for test, reason in out]
        outcome = Outcome(done.returncode, done.output, here.reports, {"tests": tests}, [], [])
    else:
        outcome = whole_run.outcome_of(done, here)
    return outcome, time.monotonic() - begin


def rows(site: str, suite: str, outcome: Outcome, seconds: float, allowed: Variant | None = None) -> list[Row]:
    """What the run says of the gate and of each test that was played; at least one."""
    path, _, name = suite.partition("::")
    of = [test for test in outcome.verdict["tests"] if _of(test["id"], path, name)]
    assert any(test["id"] != "gate" for test in of) or of[0]["verdict"] != "accepted", outcome.output
    return [
        Row(
            site,
            test["id"],
            test["verdict"],
            test["verdict"] in (GOOD if allowed is None or test["id"] == "gate" else allowed.allowed(test["id"])),
            round(seconds, 1),
            test["reason"][:300],
        )
        for test in of
    ]


def _of(test: str, path: str, name: str) -> bool:
    file, _, item = test.removeprefix("suites/").partition("::")
    return test == "gate" or path == EVERY or (file == path and name in ("", item, item.partition("[")[0]))

"""The cells of the kill matrix: a run, the point at which it is struck, and the way."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pytest_pveha.faults.bond_member_alone import BondMemberAlone
from pytest_pveha.faults.catalogue import FAULTS
from tests.support import whole_run
from tests.support.spared_site import WITHOUT_TRIALS, mixed
from tests.support.storage_sites import FAILS_OVER, FIBRE, NFS, SAN, STORAGES
from tests.support.stretched_site import BLOCKS
from tests.support.stretched_site import PLAYED as STRETCHED
from tests.support.whole_run import ROOT, Place

HERE = Path(__file__).parent
LINES = ("fault.plan", "fault.arm", "fault.inject", "fault.effect", "fault.heal", "fault.healed", "fault.close")
WAYS = ("kill", "kill-both", "abandoned", "sigterm", "exception", "disk-full", "unplugged")
"""Ctrl-C isn't among them, because it equals SIGTERM; test_real_blows.py shows that."""
OF_CEPH = ("osd-killed", "osd-lost", "ceph-network-cut", "noout", "ceph-load")
NO_BMCS: dict[str, Any] = {"bmcs": [{"state": "absent"}], "boot_seconds": 60}
ON_FIBRE = ("storage-path-loss@fibre", "storage-cut@fibre")
OTHER_MEANS = ("kernel-crash@pdu", "daemon-killed@none", "room-power-cut@pdu", *ON_FIBRE)
"""Faults that are undone in another way on nodes without BMCs, or on Fibre Channel."""
PLAYED: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "isolation": ({}, NO_BMCS),
    "kernel-crash@pdu": ({}, {**NO_BMCS, "pdus": True}),
    "daemon-killed@none": ({}, NO_BMCS),
    "room-power-cut@pdu": (BLOCKS, {**STRETCHED, **NO_BMCS, "pdus": True}),
    "link-loss": ({}, {"links": 2}),
    "bond-member-loss": ({}, {"bonds": {"bond0": {"members": ["eno3", "eno4"], "carries": ["guest"]}}}),
    "cord-pulled": ({}, {"operator": {}}),
    # its failback is off meanwhile
    "guest-moved": (
        {},
        {"rules": {"home": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve1": 2, "pve2": 1, "pve3": 1}}}},
    ),
    "mains-cut": ({}, {"pdus": True}),
    **dict.fromkeys(OF_CEPH, ({"ceph": {}}, {"ceph": {"down_out": "20 s"}})),
    "guest-restored": ({"backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}}}, {}),
    **dict.fromkeys(
        ("qdevice-loss", "qdevice-cut"), ({"quorum_device": {"host": "10.99.9.9", "algorithm": "lms"}}, {})
    ),
    **dict.fromkeys(("room-power-cut", "feed-cut", "room-cut", "switch-loss", "switch-pulled"), (BLOCKS, STRETCHED)),
    "storage-cut": (STORAGES, NFS),
    "storage-path-loss": (STORAGES, SAN),
    **dict.fromkeys(ON_FIBRE, (STORAGES, FIBRE)),
    "storage-failover": (FAILS_OVER, SAN),
}
"""What the site of a fault must have: blocks of the inventory, and keys of its simulator."""
BY_HAND = ("cord-pulled", "switch-pulled", "storage-failover")
"""No node can undo it: without us and the supervisor the victim stays off."""
ASKED = {"cord-pulled": ("ask/pull", "ask/plug"), "switch-pulled": ("ask/take", "ask/back")}
"""Lines besides, at which a person may be on the way to do what the run that is struck has asked."""
FIVE_NODES = {"nodes": {f"pve{number}": {"room": f"r{number}"} for number in range(1, 6)}}
PAIRS: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "power-cut-in-partition": (FIVE_NODES, {}),
    "power-cut-of-whom-is-cut-off": ({}, {}),
    "power-cut-in-maintenance": (FIVE_NODES, {}),
    "clean-reboot-in-maintenance": ({}, {}),
    "power-cut-in-power-cut": (FIVE_NODES, {}),
    "cord-pulled-in-mains-cut": (FIVE_NODES, {"pdus": True, "operator": {}}),
    "partition-in-power-cut": (FIVE_NODES, {}),
    "link-loss-in-power-cut": ({}, {"links": 2}),
}
"""Faults inside of faults, each with a site that survives both."""
CHANGES = 69
"""How many changes the run with test guests makes. Its last cell fails if that is wrong."""


@dataclass(frozen=True)
class Cell:
    """A run of one fault. Cells with the same ``run`` differ only in how it is struck."""

    run: str
    point: str
    way: str

    of = ""
    """The fault whose line is the point; empty for the first."""

    def __str__(self) -> str:
        return f"{self.run}-{self.point.replace(' ', '-')}-{self.way}"

    @property
    def test(self) -> str:
        return f"{HERE}/struck_suite.py::test_{self.run.partition('@')[0].replace('-', '_')}"

    def inventory(self, here: Place) -> Path:
        blocks, played = PLAYED.get(self.run, ({}, {}))
        return here.inventory(blocks, **played)

    def words(self, here: Place, inventory: Path) -> list[str]:
        """Return pytest's arguments."""
        return whole_run.typed(inventory, here, "-p", "tests.proof.crash.site_stays", suites=self.test)


class Nested(Cell):
    """It is struck in the inner one of two faults."""

    @property
    def of(self) -> str:
        return f"{self.run.partition('-in-')[0].partition('-of-')[0]}-2"

    @property
    def test(self) -> str:
        return f"{HERE}/nested_suite.py::test_{self.run.replace('-', '_')}"

    def inventory(self, here: Place) -> Path:
        blocks, played = PAIRS[self.run]
        return here.inventory(blocks, **played)


class LiveRestore(Cell):
    """The copy runs while it is still being restored."""

    def inventory(self, here: Place) -> Path:
        return here.inventory(PLAYED["guest-restored"][0], backup={"speed": "80 MiB"})


class Staging(Cell):
    """It is struck while it creates test guests, empties a node, brings production back or removes the test guests."""

    test = f"{ROOT}/suites/quorum/test_partition.py::test_short_cut_resets_nobody"

    def inventory(self, here: Place) -> Path:
        return mixed(here, WITHOUT_TRIALS)

    def words(self, here: Place, inventory: Path) -> list[str]:
        return [*super().words(here, inventory), "--pveha-node=pve2"]


class InCableTrial(Staging):
    """It is struck while one member of the emptied node's bond carries alone."""

    def inventory(self, here: Place) -> Path:
        consent = WITHOUT_TRIALS["consent"]
        granted = {"consent": consent | {"faults": [*consent["faults"], "network-trials", "cable-trials"]}}
        return mixed(here, granted, bonds={"bond0": {"members": ["eno3", "eno4"], "carries": ["guest"]}})


def matrix() -> list[Cell]:
    """Return every cell. Those of one run follow each other."""
    kinds = {fault.kind for fault in FAULTS.values()} - {
        "update",
        "osd-noout",
    }  # tests/simulated/run/update kills whole updates
    kinds.remove(BondMemberAlone.kind)
    in_trial = [
        InCableTrial(BondMemberAlone.kind, f"after {line}", way) for line in LINES for way in ("kill", "sigterm")
    ]
    single = [cell for fault in (*sorted(kinds), *OTHER_MEANS) for cell in _of_fault(fault)]
    nested = [
        Nested(pair, f"after {line}", way)
        for pair in PAIRS
        for line in LINES
        for way in ("kill", "kill-both", "abandoned", "sigterm")
        if not (pair.startswith(BY_HAND) and way == "abandoned")
    ]
    live = [LiveRestore("live-guest-restored", "after fault.heal", way) for way in ("kill", "kill-both", "abandoned")]
    staging = [
        Staging("staging", f"after change/{number}", way)
        for number in range(1, CHANGES + 1)
        for way in ("kill", "sigint")
    ]
    return [*staging, *single, *nested, *live, *in_trial]


def _of_fault(fault: str) -> list[Cell]:
    """Strike after each line. A kill also strikes right before it, when the act is done and not yet on record."""
    cells = []
    for line in (*LINES, *ASKED.get(fault, ())):
        cells += [Cell(fault, f"before {line}", way) for way in ("kill", "kill-both")]
        for way in WAYS:
            if fault in BY_HAND and way in ("abandoned", "unplugged"):
                continue
            if way == "exception" and line != "fault.effect":
                continue  # a test's own code runs between the effect and the heal only
            cells.append(Cell(fault, f"after {line}", way))
    return cells

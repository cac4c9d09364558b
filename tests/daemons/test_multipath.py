"""Storage paths on real software: open-iscsi, multipathd and LVM in a Debian node, against tgt with two portals."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from clusters import CLOCK, eventually
from debian_node import TOOLS, MixedCluster, be_patient
from lab import AMPLE, Lab, needs
from played_storages import NODE, VAULT
from san_lab import GROUP, PORTALS, VOLUME, WWID, Array, add_map, configure, san_addresses, working_paths
from small_site import SmallSite, tidy

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.faults.storage_paths import StorageFailover, StoragePathLoss
from pytest_pveha.handles.storage.storage_failover import Failover
from pytest_pveha.handles.storage.storage_server import Served, served
from pytest_pveha.observe import storages
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.checks import checks_about
from tests.support.fake_site import fake_observer

pytestmark = [
    pytest.mark.daemons,
    pytest.mark.lab,
    pytest.mark.timeout(1200),
    needs("corosync", "sshd", "tgtd", *TOOLS),
]

RUN = "5a17c0de"
SUITE = "suites/storage/test_shared_storage.py"
FAILS_OVER = 10.0
"""Seconds in which a path loss surely stalls a request: iscsid's noop_out_timeout, and then recovery_tmo."""


@dataclass
class Writes:
    """What the independent writer saw."""

    stalls: list[float] = field(default_factory=list)
    """The seconds of each write, longest first."""
    failed: int = 0


class Bench:
    """Three corosync nodes, of which the Debian node has the SAN."""

    def __init__(self, lab: Lab, key: Path) -> None:
        self.array = Array(lab)
        self.cluster = MixedCluster(lab, ("san1", "san2", NODE), 31, key=key, more=san_addresses(33))
        self.node = self.cluster.debian
        self.node.path("/usr/local/bin/direct_writer.py").write_text(
            Path(__file__).with_name("direct_writer.py").read_text()
        )
        self.observer = fake_observer(
            nodes=[self.cluster.node(NODE)],
            clock=CLOCK,
            storages={"defined": {"vault": VAULT}},
            cluster={"guests": {}, "ring_addresses": dict(self.cluster.rings)},
        )

    def storage(self) -> Served:
        return served(self.observer.site, VAULT.name, lambda: CLOCK.deadline(AMPLE))

    def findings(self) -> set[tuple[str, str, str]]:
        """Return code, subject and level of what the readiness checks find; each must have an answer."""
        answers = [check.ask(self.observer) for check in checks_about("storage paths")]
        assert len(answers) >= 5
        assert all(answer.verdict == "yes" or answer.findings for answer in answers), answers
        return {(one.code, one.subject, one.level) for answer in answers for one in answer.findings}

    def until_paths(self, count: int) -> None:
        eventually(lambda: working_paths(self.node) == count, 2 * AMPLE, f"{count} paths work")

    def used_network(self) -> str:
        """Return the network of the path that gets the requests."""
        (portal,) = {path.port for _, _, path in self.storage().paths() if path.in_use}
        return next(network for network, address in PORTALS.items() if portal == f"{address}:3260")

    @contextmanager
    def writing(self) -> Iterator[Writes]:
        """Write to the logical volume meanwhile. The result is filled in at the end."""
        log = "/run/direct-writes"
        writes = Writes()

        def lines() -> list[str]:
            return self.node.run("cat", log, check=False).split("\n")[:-1]

        self.node.run("rm", "-f", log)
        self.node.run(
            "systemd-run", "--unit=direct-writer", "--collect", "-p", f"StandardOutput=file:{log}",
            "python3", "/usr/local/bin/direct_writer.py", VOLUME,
        )  # fmt: skip
        try:
            eventually(lambda: bool(lines()), what="the first write has ended")
            yield writes
            before = len(lines())
            eventually(lambda: len(lines()) > before, what="writes go on")
        finally:
            self.node.run("systemctl", "stop", "--no-block", "direct-writer")
        rows = [line.split() for line in lines()]
        writes.stalls = sorted((float(ended) - float(began) for began, ended, _ in rows), reverse=True)
        writes.failed = sum(error != "0" for _, _, error in rows)


@pytest.fixture(scope="module")
def started(lab: Lab, key: Path) -> Iterator[Bench]:
    bench = Bench(lab, key)
    with lab.inside("controller"):
        bench.cluster.start()
        bench.array.attach(bench.node)
        yield bench
    for machine in (*bench.cluster.machines.values(), bench.array.machine):
        machine.cut_power()


@pytest.fixture
def bench(started: Bench, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    """Both paths work, before and after."""
    be_patient(monkeypatch)
    yield started
    started.array.silence()
    started.node.run("nft", "flush", "ruleset")
    started.until_paths(2)


# --- readiness -------------------------------------------------------------------------------------------------------


def test_a_healthy_site_has_no_finding(bench: Bench) -> None:
    """And its requests never fail, although multipathd has set each session's recovery_tmo to 5 s."""
    assert bench.findings() == set()
    storage = bench.storage()
    assert storage.servers == tuple((address, 3260) for address in PORTALS.values())
    assert [(lun.wwid, path.session and path.session.recovery) for _, lun, path in storage.paths()] == [(WWID, "5")] * 2
    assert storage.gives_up is None


def test_a_dead_second_path_is_named_and_the_last_one_is_not_cut(bench: Bench) -> None:
    used = bench.used_network()
    bench.array.silence(*(PORTALS.keys() - {used}))
    bench.until_paths(1)
    assert bench.findings() == {("storage-path-down", NODE, "fail")}
    with pytest.raises(PreflightRefused, match="is the last working path"):
        path_loss(bench.storage(), by_rules=True).preflight(bench.observer)


@pytest.mark.parametrize(("no_path_retry", "gives_up"), [("", 5), ("12", 25)], ids=["unset", "12"])
def test_missing_queueing_is_named_and_no_storage_is_cut(bench: Bench, no_path_retry: str, gives_up: float) -> None:
    try:
        configure(bench.node, no_path_retry)
        assert bench.findings() == {("multipath-queueing", NODE, "warning")}
        assert bench.storage().gives_up == gives_up
        with pytest.raises(PreflightRefused, match="no_path_retry"):
            cut(bench.storage()).preflight(bench.observer)
    finally:
        configure(bench.node, "queue")


def test_lvm_on_a_single_path_is_named(bench: Bench) -> None:
    """The LUN wasn't added to multipath, and its volume was activated before the second path came.

    `pvs` then lists nothing. After `multipath -a` it lists the map, although the volume still uses the single path.
    """
    node = bench.node
    second = ("iscsiadm", "-m", "node", "-p", PORTALS["san1"])
    try:
        node.run("vgchange", "--activate", "n", GROUP)
        node.run("multipath", "-w", WWID)
        node.run("multipathd", "del", "map", WWID)
        node.run(*second, "--logout")
        node.run("udevadm", "trigger", "--settle", "--subsystem-match=block")
        node.run("vgchange", "--activate", "y", GROUP)
        node.run(*second, "--login")
        eventually(lambda: node.run("lsblk", "--scsi").count("iscsi") == 2, what="the second disk is back")
        node.run("udevadm", "settle")
        assert bench.findings() == {("lvm-on-multipath", NODE, "fail")}
        add_map(node)
        assert bench.findings() == {("lvm-on-multipath", NODE, "fail")}
    finally:
        node.run("dmsetup", "remove", "--retry", f"{GROUP}-{Path(VOLUME).name}", check=False)
        add_map(node)
        node.run("vgchange", "--activate", "y", GROUP)
    assert bench.findings() == set()


# --- faults ----------------------------------------------------------------------------------------------------------


def path_loss(storage: Served, *, by_rules: bool) -> StoragePathLoss:
    """Return the loss of the path in use: by firewall rules, or by multipathd as for Fibre Channel."""
    (path,) = [path for _, _, path in storage.paths() if path.in_use]
    assert path.session is not None
    disks = ((NODE, path.device),)
    servers, failed = ((path.session.portal,), ()) if by_rules else ((), disks)
    return StoragePathLoss(f"pveha-{RUN}-loss-1", (NODE,), storage.name, path.port, servers, failed, disks, (), 30.0)


def cut(storage: Served) -> StorageCut:
    disks = tuple((node, path.device) for node, _, path in storage.paths())
    patience = (storage.gives_up, storage.gives_up_by)
    return StorageCut(f"pveha-{RUN}-loss-1", (NODE,), storage.name, storage.servers, (), 30, 45, *patience, disks=disks)


@pytest.mark.parametrize(
    ("kind", "ended_by"), [("rules", "timer"), ("multipathd", "timer"), ("multipathd", "heal"), ("all paths", "timer")]
)
def test_a_fault_takes_effect_and_is_undone(bench: Bench, kind: str, ended_by: str) -> None:
    """Every path returns, and no write fails. The whole run below heals a fault that is made by rules."""
    storage = bench.storage()
    observer = bench.observer
    fault: Fault = cut(storage) if kind == "all paths" else path_loss(storage, by_rules=kind == "rules")
    dead_men = DeadMen(observer.site, RUN)
    fault.preflight(observer)
    with bench.writing() as writes:
        try:
            dead_men.arm("loss-1", fault.dead_man(observer, ""), 45 if ended_by == "timer" else 600)
            assert fault.took_effect(observer).verdict == "no"
            fault.inject(observer)
            eventually(lambda: fault.took_effect(observer).verdict == "yes", what="the fault takes effect")
            bench.until_paths(0 if kind == "all paths" else 1)
            assert fault.healed(observer).verdict == storages.paths_back(storage).ask(observer).verdict == "no"
            if ended_by == "heal":
                fault.heal(observer)
            bench.until_paths(2)
            assert fault.healed(observer).verdict == storages.paths_back(storage).ask(observer).verdict == "yes"
            fault.heal(observer)  # harmless after the undo
        finally:
            dead_men.clear()
    assert writes.failed == 0
    assert (writes.stalls[0] >= FAILS_OVER) == (kind != "multipathd")
    assert bench.node.run("nft", "list", "ruleset") == ""


def test_a_controller_failover_by_command(bench: Bench, tmp_path: Path, lab: Lab) -> None:
    """The controller in use falls silent until the command ``back``."""
    storage = bench.storage()
    used = bench.used_network()
    port = ("ip", "-n", lab.switch, "link", "set", lab.port("array", used))
    means = Failover(60.0, tmp_path, (*port, "down"), (*port, "up"))
    observer = Observer(replace(bench.observer.site, failovers={storage.name: means}), lambda kind, data: None)
    disks = tuple((node, path.device) for node, _, path in storage.paths())
    in_use = tuple((node, path.device) for node, _, path in storage.paths() if path.in_use)
    fault = StorageFailover(storage.name, "failover-1", (NODE,), (), disks, in_use, ())
    fault.preflight(observer)
    fault.inject(observer)
    eventually(lambda: fault.took_effect(observer).verdict == "yes", what="the failover is noticed")
    bench.until_paths(1)
    assert fault.healed(observer).verdict == storages.paths_back(storage).ask(observer).verdict == "no"
    fault.heal(observer)
    assert fault.healed(observer).verdict == "yes"
    bench.until_paths(2)
    assert storages.paths_back(storage).ask(observer).verdict == "yes"


# --- a whole run -----------------------------------------------------------------------------------------------------


def test_the_reported_stall_contains_a_writers(bench: Bench, tmp_path: Path) -> None:
    """The suite's test loses each path in turn, and is accepted. Its stall is narrow enough to mean something."""
    site = SmallSite(bench.cluster, tmp_path)
    test = "test_loss_of_one_path[vault]"
    try:
        inventory = site.inventory()
        told = json.loads(inventory.read_text())
        told["consent"]["faults"] = ["storage"]
        inventory.write_text(json.dumps(told))
        with bench.writing() as writes:
            more = ("-m", "destructive", "-o", "pythonpath=tests/daemons", "-p", "played_storages")
            said = site.play(inventory, f"{SUITE}::test_loss_of_one_path", more=more)
        assert said.verdict, said.out
        assert said.test(test)["verdict"] == "accepted", said.out
        assert working_paths(bench.node) == 2
        tidy(site)
    finally:
        site.close()
    (stall,) = [row for row in said.test(test)["claims"] if row["measure"] == "storage_stall"]
    print(f"reported {stall['low']} to {stall['high']} s, written {writes.stalls[0]:.2f} s")
    assert writes.stalls[0] >= FAILS_OVER
    assert stall["low"] <= writes.stalls[0] <= stall["high"] < stall["low"] + 5
    assert (writes.failed, said.claims(test)["failed_reads"]) == (0, "accepted")

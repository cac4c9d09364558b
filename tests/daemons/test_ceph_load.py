"""The load on a scratch image, on a real Ceph: its figures against Ceph's own, a rebuild, and every way to end it."""

import json
import os
import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from ceph_lab import POOL, SETTLES, TOOLS, CephCluster
from clusters import CLOCK, eventually
from lab import AMPLE, needs
from test_ceph_faults import left_alone, lost, made, undone

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import PreflightRefused, ProtocolError
from pytest_pveha.faults.ceph_load import CephLoad, NoLoad, pool_for
from pytest_pveha.handles.ceph.scratch_image import PROGRAM, check_tools
from pytest_pveha.handles.shell import quote
from pytest_pveha.inventory.storage import Ceph
from pytest_pveha.judge.measures import rebuilds
from pytest_pveha.judge.measures.rebuilds import BEFORE, REBUILDING, Writes
from pytest_pveha.judge.records import FaultRecord, TestFacts
from pytest_pveha.logbook.kinds import LoadLine, LoadWindow, Seen
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.ceph_witness import CephWitness
from pytest_pveha.observe.watchers.load_writes import LoadWrites
from pytest_pveha.scenario.ceph import osds_on, outlook

pytestmark = [
    pytest.mark.daemons,
    pytest.mark.lab,
    pytest.mark.usefixtures("steady_soon"),
    needs(*TOOLS, "rbd", "rados"),
]

RECORDED = Path(__file__).parent / "recorded" / "ceph-load-16.2.15.json"
BLOCK = 2**14
RATE = 50
NUMBERS = count(1)
GUEST = "vm-100-disk-0"


def a_load(**changes: Any) -> CephLoad:
    load = CephLoad(f"pveha-0a1b2c3d-ceph-load-{next(NUMBERS)}", "ceph1", POOL, 2**27, BLOCK, RATE, 8, 900.0)
    return replace(load, **changes)


def images(ceph: CephCluster) -> list[str]:
    return ceph.client.run("rbd", "ls", POOL).split()


def writers(ceph: CephCluster) -> list[str]:
    return ceph.first.run("pgrep", "-f", "^python3 -I - start", check=False).split()


@pytest.fixture
def ceph(real_ceph: CephCluster) -> Iterator[CephCluster]:
    """A Ceph with a guest's disk. Afterwards that is still there, and nothing of a load is."""
    real_ceph.client.run("rbd", "create", "--size=4", f"{POOL}/{GUEST}")
    yield real_ceph
    left = images(real_ceph)
    real_ceph.client.run("rbd", "rm", "--no-progress", f"{POOL}/{GUEST}")
    assert left == [GUEST]
    assert "rbd_data" not in real_ceph.client.run("rados", "-p", POOL, "ls")
    eventually(lambda: not writers(real_ceph), what="no writer is left")


def recording(ceph: CephCluster) -> tuple[Observer, TestFacts]:
    """An observer, and the facts that it writes."""
    test = TestFacts("lab")

    def write(kind: str, data: dict[str, Any]) -> None:
        if kind == Seen.KIND:
            test.seen.append(Seen.from_json(data))
        elif kind == LoadWindow.KIND:
            test.load_windows.append(LoadWindow.from_json(json.loads(json.dumps(data))))

    return Observer(ceph.site, write), test


def librbd_counters(ceph: CephCluster) -> tuple[int, int, float]:
    """When we asked (mono ns), and the number and seconds of the writer's writes, as librbd counts them itself."""
    told = json.loads(ceph.first.run("ceph", "--admin-daemon", "/run/load.asok", "perf", "dump"))
    (image,) = (counters for name, counters in told.items() if name.startswith("librbd-"))
    return CLOCK.now().mono, image["wr_latency"]["avgcount"], image["wr_latency"]["sum"]


def test_the_figures_are_those_of_librbd(ceph: CephCluster) -> None:
    """Throughput and mean agree with librbd's counters, and the 99th percentile with the times in the client's log."""
    conf = ceph.first.path("/etc/ceph/ceph.conf")
    plain = conf.read_text()
    load = a_load()
    observer, test = recording(ceph)
    logged = "[client]\nadmin_socket = /run/load.asok\nlog_file = /run/load.log\ndebug_ms = 1\n"
    conf.write_text(plain + logged)
    try:
        load.inject(observer)
    finally:
        conf.write_text(plain)
    with LoadWrites(observer, ceph.node("ceph1"), load.scratch) as reader:
        eventually(lambda: reader.read() > 0, what="the first writes are logged")
        first = librbd_counters(ceph)
        CLOCK.sleep(30)
        last = librbd_counters(ceph)
    undone(ceph, load)

    windows = test.load_windows[1:]
    ours = Writes.of(windows, BLOCK)
    rate = (last[1] - first[1]) / (last[0] - first[0]) * SECOND
    mean = (last[2] - first[2]) / (last[1] - first[1])
    wire = times_on_the_wire(ceph.first.run("cat", "/run/load.log"), windows[0].since, windows[-1].until)
    p99 = ours.percentile(99)
    theirs = wire[-(-len(wire) * 99 // 100) - 1]
    print(f"\nours: {ours.throughput:.3f} MiB/s, mean {ours.mean[0] * 1000:.2f} ms, p99 {p99}, {ours.took.total()}")
    print(f"theirs: {rate * BLOCK / 2**20:.3f} MiB/s, mean {mean * 1000:.2f} ms, p99 {theirs:.1f} ms, {len(wire)}")
    assert ours.throughput == pytest.approx(rate * BLOCK / 2**20, rel=0.1)
    assert ours.took.total() <= RATE * ours.seconds + load.depth
    assert ours.took.total() == pytest.approx(len(wire), rel=0.02)
    assert ours.mean[0] == pytest.approx(mean, rel=0.4)
    assert p99.high is not None
    assert 0.9 * theirs <= p99.high <= 1.5 * theirs + 5, "ours also has the time in the client, which shares our CPUs"


def times_on_the_wire(log: str, since: int, until: int) -> list[float]:
    """The sorted milliseconds from each request to write until its reply, for replies between these moments."""
    now = CLOCK.now()
    sent = dict[str, float]()
    times = []
    for line in log.splitlines():
        if "rbd_data" not in line:
            continue
        at = datetime.fromisoformat(line.split()[0]).timestamp()
        if request := re.search(r"--> .* osd_op\(\S+:(\d+) ", line):
            sent[request[1]] = at
        elif (reply := re.search(r"<== .* osd_op_reply\((\d+) ", line)) and reply[1] in sent:
            inside = since <= at * SECOND - now.utc + now.mono <= until
            times += [(at - sent[reply[1]]) * 1000] * inside
    return sorted(times)


def test_a_rebuild_under_load(ceph: CephCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its duration contains the one by the OSDs' own times, and an estimate from its first half comes near."""
    monkeypatch.setattr(rebuilds, "LEAST_DATA", 2**24)
    monkeypatch.setattr(rebuilds, "LEAST_TIME", 5 * SECOND)
    bench = ("rados", "-p", POOL, "bench", "60", "write", "-b", "262144", "--max-objects", "500", "--no-cleanup")
    ceph.client.run(*bench, within=SETTLES)
    for key, value in (("osd_recovery_sleep", "0.2"), ("osd_max_backfills", "1")):
        ceph.ceph("tell", "osd.*", "config", "set", key, value)
    eventually(lambda: sum(ceph_map.read(ceph.observer).stored.values()) > 10**8, what="Ceph has counted the data")
    observer, test = recording(ceph)
    node = ceph.node("ceph1")
    load = a_load()
    fault = lost(ceph, 0)
    loss = outlook(observer, osds=osds_on(observer, node)[:1])
    witness = CephWitness(observer)
    assert pool_for(ceph_map.read(observer), 0, Ceph()) == POOL

    view = observer.look()

    def watch(until: Any) -> None:
        patience = CLOCK.deadline(2 * SETTLES)
        while not until():
            assert not patience.expired()
            witness(view)
            CLOCK.sleep(2)

    made(ceph, load)
    test.load = LoadLine("ceph1", POOL, load.size, BLOCK, RATE, load.depth)
    with LoadWrites(observer, node, load.scratch) as reader:
        watch(lambda: reader.read() > 14)
        broken = CLOCK.now().mono
        made(ceph, fault)
        watch(lambda: observer.last("ceph/in") == "5" and observer.last("ceph/unclean") == "0")
        healed = CLOCK.now().mono
        truth = duration_by_ceph(ceph)
    undone(ceph, load)
    ceph.client.run("rados", "-p", POOL, "cleanup", within=SETTLES)
    for key, value in (("osd_recovery_sleep", "0"), ("osd_max_backfills", "4")):
        for osd in range(1, 6):
            ceph.ceph("tell", f"osd.{osd}", "config", "set", key, value)
    undone(ceph, fault)

    test.faults.append(FaultRecord("osd-lost-2", "OsdLost", {}, "lab", before=broken, heal_at=healed))
    took = rebuilds.judge_rebuild_time(test, "", {})
    host = rebuilds.judge_estimate(test, "", rebuilds.host_rebuild_time(loss).params)
    print(f"\nrebuild: ours {took}, Ceph's {truth:.1f} s; host {host} ({host.about})")
    for phase in (BEFORE, REBUILDING):
        writes = rebuilds.writes_in(test, phase)
        print(f"{phase}: {writes.seconds:.0f} s, {writes.throughput:.3f} MiB/s, p99 {writes.percentile(99)}")
        assert 0 < writes.throughput <= 1.05 * RATE * BLOCK / 2**20
    begin, end = rebuilds.rebuild_of(test).surely
    test.faults[0].heal_at = begin + (end - begin) * 2 // 3
    guessed = rebuilds.judge_estimate(test, "", rebuilds.estimated_rebuild_time(loss).params)
    print(f"estimated from its first two thirds: {guessed}")
    assert took.high is not None
    assert took.low <= truth <= took.high
    assert guessed.value == pytest.approx(truth, rel=0.5)
    assert not loss.host.by_itself


def duration_by_ceph(ceph: CephCluster) -> float:
    """Seconds from the map that has the OSD out until the last placement group became clean, by Ceph's time stamps."""
    out = datetime.fromisoformat(ceph.ask("osd", "dump")["last_in_change"])
    groups = ceph.ask("pg", "dump", "pgs")["pg_stats"]
    return max(datetime.fromisoformat(group["last_change"]) - out for group in groups).total_seconds()


def test_every_end_removes_the_image(ceph: CephCluster) -> None:
    """The writer does it when nobody reads or its time is over; after its death the heal or the dead-man does."""
    for changes in ({"lease": 3.0}, {"seconds": 3.0}):
        load = a_load(**changes)
        load.inject(ceph.observer)
        eventually(lambda: images(ceph) == [GUEST] and not writers(ceph), what="it has ended by itself")
    load = a_load()
    made(ceph, load)
    with pytest.raises(PreflightRefused, match="already"):
        load.preflight(ceph.observer)
    left_alone(ceph, load)
    for end in (undone, left_alone):
        load = a_load()
        made(ceph, load)
        (writer,) = writers(ceph)
        ceph.first.run("kill", "-KILL", writer)
        assert load.image in images(ceph)
        end(ceph, load)
    undone(ceph, load)  # which finds nothing to do


def test_a_pool_near_its_quota_gets_no_load(ceph: CephCluster) -> None:
    ceph.ceph("osd", "pool", "set-quota", POOL, "max_bytes", str(2**30))
    try:
        maps = ceph_map.read(ceph.observer)
    finally:
        ceph.ceph("osd", "pool", "set-quota", POOL, "max_bytes", "0")
    with pytest.raises(NoLoad, match="quota"):
        pool_for(replace(maps, stored=dict.fromkeys(maps.stored, 2**20)), 0, Ceph())
    with pytest.raises(ProtocolError, match="error opening pool"):
        check_tools(ceph.node("ceph1"), "absent", CLOCK.deadline(AMPLE))


def test_the_recorded_answers_are_still_true(ceph: CephCluster) -> None:
    """tests/simulated/sim holds the simulator to them. RECORD=1 writes them anew."""
    node = ceph.node("ceph1")
    load = a_load(image="pveha-0a1b2c3d-ceph-load-0")
    kept = load.scratch.lease.removesuffix(".lease")
    job = {"pool": POOL, "image": load.image, "kept": kept, "size": 2**24, "block": BLOCK, "rate": 4, "depth": 2}
    job |= {"seconds": 900, "lease": 900}
    ls = ("rbd", "ls", f"--pool={POOL}", "--format=json")
    rm = ("rbd", *load.scratch.removal)
    steps: list[dict[str, Any]] = []

    def step(*words: str, wait: float = 0) -> None:
        CLOCK.sleep(wait)
        program = PROGRAM.encode() if words[0] == "python3" else b""
        done = node.ssh.run(quote(*words), deadline=CLOCK.deadline(AMPLE), input=program)
        out = done.stdout.decode().replace(f',"{GUEST}"', "").replace(f'"{GUEST}"', "")
        err = done.stderr.decode()
        steps.append({"wait": wait, "words": list(words), "status": done.exit_status, "out": out, "err": err})

    def program(verb: str, wait: float = 0, **changes: Any) -> None:
        step("python3", "-I", "-", verb, json.dumps(job | changes), wait=wait)

    step("rbd", "ls", "--pool=absent", "--format=json")
    step(*rm)
    program("check", pool="absent")
    program("check")
    program("start")
    step("mkdir", "-p", kept.rpartition("/")[0])
    step("touch", load.scratch.lease)
    program("start")
    program("start")
    step(*ls)
    step(*rm)
    program("read", wait=12, skip=0)
    step("rm", load.scratch.lease)
    step(*ls, wait=5)
    program("read", skip=0)
    if os.environ.get("RECORD"):
        RECORDED.write_text(json.dumps(steps, indent=1) + "\n")
    recorded = json.loads(RECORDED.read_text())
    assert [(row["words"], row["status"]) for row in steps] == [(row["words"], row["status"]) for row in recorded]

"""What a failover to a replica lost, and whether requests failed while a storage was away.

Method: contributing/judging.md, "Replicas" and "Storage paths".
"""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, between, counted
from pytest_pveha.judge.observed_during_fault import answered_since
from pytest_pveha.judge.records import SECOND, TestFacts, strings
from pytest_pveha.judge.registry import UNWATCHED, Definition, HasName, HasSid, Measure, names
from pytest_pveha.judge.tested_fault import effect_of
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import node_in, seen_name

Params = Mapping[str, Any]

UNTIMED = "unknown"
_YEAR = 365 * 86400.0


def judge_lost_span(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return the seconds from the replica that the guest started from to the fault: its writes since are lost."""
    _, low, high = effect_of(test)
    copy = _replica(test, subject)
    return between(max(0, low - copy.high), max(0, high - copy.low))


@Definition(
    judge_lost_span,
    "s",
    above="{subject} lost the {value} of writes since its last replication (objective: {objective})",
    title="what was written since its replica, lost",
    remedy="Replicate the guest more often, or move it to shared storage",
    disproves=Premise.NOTHING,
)
def lost_span(guests: Iterable[HasSid]) -> Measure:
    """The age at the fault of the replica that each guest started from, in seconds."""
    return Measure(guests=tuple(guests))


def judge_worst_lost_span(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return the greatest age of the guest's replica: its schedule's longest interval plus a run's duration."""
    # the run has worked that age out from the replication job, and recorded it in seconds
    lags = test.told(f"replica_lag/{subject}")
    if lags and lags[0].new == "inf":  # the age has no limit; a year stands for that, and misses any RPO
        return Measured(None, _YEAR, None, "s", about=lags[0].source)
    if not lags or not re.fullmatch(r"[0-9]{1,12}\.[0-9]", lags[0].new):
        raise Inconclusive(f"how often {subject} is replicated was not seen")
    seconds = float(lags[0].new)
    return Measured(seconds, seconds, seconds, "s", about=lags[0].source)


@Definition(
    judge_worst_lost_span,
    "s",
    above="{subject} would lose {value} of writes if its node failed just before a replication ends (objective: "
    "{objective})",
    title="worst-case data loss",
    remedy="Replicate the guest more often, or move it to shared storage",
    disproves=Premise.NOTHING,
)
def worst_lost_span(guests: Iterable[HasSid]) -> Measure:
    """The seconds of writes that each guest loses if its node fails just before a replication ends."""
    return Measure(guests=tuple(guests))


def judge_older_than_told(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return by how many seconds the replica is older than its job said before the fault; 0 if it isn't."""
    replica = _replica(test, subject)
    # epoch seconds: by the job, and by the replica's snapshot
    promised = replica.old or ""
    actual = replica.new
    if not (promised.isdigit() and actual.isdigit()) or promised == "0":
        raise Inconclusive(f"when {subject} was replicated last its job did not say")
    late = float(max(0, int(promised) - int(actual)))
    return Measured(late, late, late, "s")


@Definition(
    judge_older_than_told,
    "s",
    above="{subject} started from a replica that was {value} older than its replication job said (objective: "
    "{objective})",
    title="replica older than its job said",
    remedy="Compare the snapshots on both nodes, and read the replication job's log",
    disproves=Premise.GUEST,
)
def older_than_told(guests: Iterable[HasSid]) -> Measure:
    """How many seconds older each guest's replica was than its job reported before the fault."""
    return Measure(guests=tuple(guests))


def _replica(test: TestFacts, subject: str) -> Seen:
    replicas = test.told(seen_name("replica", subject))
    if not replicas:
        raise Inconclusive(f"what {subject} started from was not seen")
    return replicas[0]  # what it started from, before any later sync


def judge_failed_requests(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return how many requests to the guest's disks failed since the fault, by QEMU's own count."""
    fault = test.fault()
    begin = fault.before if fault is not None else None
    if begin is None:
        raise Inconclusive("the test broke nothing, so there is nothing to count from")
    readings = sorted(test.told(f"failed_requests/{subject}"), key=lambda seen: seen.high)
    counts_before = [int(seen.new) for seen in readings if seen.high <= begin and seen.new.isdigit()]
    counts_after = [int(seen.new) for seen in readings if seen.low > begin and seen.new.isdigit()]
    if not counts_before or not counts_after:
        raise Inconclusive(f"how many requests of {subject} had failed was not read before and after")
    if counts_after[-1] < counts_before[-1]:
        raise Inconclusive(f"the count of {subject} began anew: its process is another one")
    failed = counts_after[-1] - counts_before[-1]
    return counted(failed, failed)


@Definition(
    judge_failed_requests,
    "count",
    above="{value} of the disk requests of {subject} failed, so it may have gone read-only",
    title="failed requests to its disks",
    remedy="Let the storage client wait longer: hard NFS mounts, longer iSCSI timeouts, or multipath queueing",
)
def failed_requests(guests: Iterable[HasSid]) -> Measure:
    """How many requests to each VM's disks failed since the fault, by QEMU's own count; containers have none."""
    chosen = tuple(guest for guest in guests if GuestId.of(guest.sid).is_vm)
    if chosen:
        return Measure(guests=chosen)
    return Measure(params={UNWATCHED: "none of the guests it is about is a VM"})


class ReadableStorage(HasName, Protocol):
    """A storage, and whether it has a device or an image that nodes can read."""

    @property
    def is_readable(self) -> bool: ...


def _unless_timed(storage: ReadableStorage) -> dict[str, str]:
    return {} if storage.is_readable else {UNWATCHED: f"no running guest has an image on {storage.name} to read from"}


def _of_nodes(test: TestFacts, what: str, storage: str) -> Sequence[Seen]:
    """Return what each node's timed reads showed in each fault. Raises Inconclusive if there is nothing."""
    rows = test.told(f"{what}/{storage}@")
    if not any(row.new != UNTIMED for row in rows):
        raise Inconclusive(rows[0].source if rows else f"no node timed its reads of {storage}")
    return rows


def judge_storage_stall(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return the longest time in which a node's request to the storage hung.

    It has no upper bound if a node wasn't timed, or if the site had to end the stall and only our heal did.
    """
    heal_times = []
    if params.get("unaided"):  # the site must end the stall by itself
        heal_times = [fault.heal_at for fault in test.faults if fault.heal_at is not None]
    stalls = [_stall_of(row, heal_times) for row in _of_nodes(test, "storage_stall", subject)]
    low = max(stall.low for stall in stalls)
    worst = max(stalls, key=lambda stall: stall.high)
    if math.isinf(worst.high):
        return Measured(None, low, None, "s", about=worst.about)
    has_narrow_bounds = worst.high - low < 5  # the middle of wider bounds would only be a guess
    value = round((low + worst.high) / 2, 2) if has_narrow_bounds else None
    return Measured(value, low, worst.high, "s", about=worst.about)


class _Stall(NamedTuple):
    """The seconds for which one node's request hung. ``high`` is infinite if that is unknown."""

    low: float
    high: float
    about: str


def _stall_of(row: Seen, heals: Iterable[int]) -> _Stall:
    """Read a node's longest wait, such as ``1.5 to 2.0``. It has no upper bound if one of ``heals`` ended it."""
    bounds = re.fullmatch(r"(?P<low>[0-9]{1,9}\.[0-9]+) to (?P<high>[0-9]{1,9}\.[0-9]+|inf)", row.new)
    if bounds is None:
        return _Stall(0.0, math.inf, row.source)
    where = f"on {node_in(row.what)}"
    # the request had hung for a while when we healed, and returned only afterwards
    if any(row.low + 2 * SECOND < heal < row.high for heal in heals):
        return _Stall(float(bounds["low"]), math.inf, f"{where} it lasted until the fault was undone")
    return _Stall(float(bounds["low"]), float(bounds["high"]), where)


@Definition(
    judge_storage_stall,
    "s",
    above="requests to storage {subject} hung for {value} (objective: {objective})",
    title="longest wait for a request",
    remedy="Check fast_io_fail_tmo in multipath.conf, the noop_out timers in iscsid.conf, and the server's own log",
    disproves=Premise.NOTHING,
)
def storage_stall(storage: ReadableStorage, *, unaided: bool = True) -> Measure:
    """The longest time in which a node's request to the storage hung, in seconds. Needs ``run.timed_reads``.

    Args:
        unaided: the site must end the stall while the fault lasts.
    """
    return Measure(subject=storage.name, params={"unaided": unaided, **_unless_timed(storage)})


def judge_failed_reads(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return how many of the nodes' timed reads failed."""
    rows = _of_nodes(test, "failed_reads", subject)
    counts = [int(row.new) for row in rows if row.new.isdigit()]
    all_have_counted = len(counts) == len(rows)
    failed = counted(sum(counts), sum(counts) if all_have_counted else None)
    nodes = ", ".join(sorted({node_in(row.what) for row in rows if row.new != "0"}))
    return replace(failed, about=f"on {nodes}" if nodes else "")


@Definition(
    judge_failed_reads,
    "count",
    above="{value} reads of storage {subject} failed, so guests can get errors and go read-only",
    title="failed reads",
    remedy="Let the nodes wait for the storage: no_path_retry in multipath.conf, or a hard NFS mount",
)
def failed_reads(storage: ReadableStorage) -> Measure:
    """How many of the nodes' own reads of the storage failed. Needs ``run.timed_reads``."""
    return Measure(subject=storage.name, params=_unless_timed(storage))


def judge_restarts(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return how often the guest's process was seen to start since the fault. Each start counts once.

    Raises Inconclusive unless the claim's nodes were still asked after the heal. Without a witness, the process tables
    that each test watches must do.
    """
    begin = _require_watched_since_fault(test, params, or_process_tables=True)
    runs = test.told(seen_name("runs", subject))
    in_tables = sum(seen.old == "gone" and seen.new == "running" and seen.high > begin for seen in runs)
    distinct_starts = {
        (seen.what, seen.low)
        for seen in test.told(seen_name("process_start", subject))
        if seen.high > begin and seen.low > begin - SECOND  # a start is calculated from an age in whole seconds
    }
    starts = max(len(distinct_starts), in_tables)
    return counted(starts, starts)


@Definition(
    judge_restarts,
    "count",
    above="{subject} was restarted, though its node stayed up",
    title="restarts of its process",
    remedy="Read the guest's tasks and its node's journal to see what ended it",
)
def restarts(guests: Iterable[HasSid], nodes: Iterable[HasName]) -> Measure:
    """How often each guest's process was seen to begin since the fault, on any of these nodes."""
    return Measure(guests=tuple(guests), params={"nodes": names(nodes)})


def judge_ha_acts(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return how often the HA manager changed the guest's state or node since the fault."""
    begin = _require_watched_since_fault(test, params)
    acts = [seen for seen in test.told(f"service/{subject}") if seen.old is not None and seen.high > begin]
    return counted(len(acts), len(acts))


@Definition(
    judge_ha_acts,
    "count",
    above="HA acted on {subject}, though nothing was wrong with its node",
    title="acts of HA",
    remedy="Read the logs of pve-ha-crm and pve-ha-lrm to see why HA acted",
)
def ha_acts(guests: Iterable[HasSid], nodes: Iterable[HasName]) -> Measure:
    """How often HA changed each guest's state or node while these nodes were watched."""
    return Measure(guests=tuple(guests), params={"nodes": names(nodes)})


def _require_watched_since_fault(test: TestFacts, params: Params, *, or_process_tables: bool = False) -> int:
    """Return when the fault was injected (mono ns). Raises Inconclusive if a node wasn't asked after the heal.

    Only then does the lack of a recorded change show that nothing changed.
    """
    fault = test.fault()
    if fault is None or fault.before is None or fault.healed_at is None:
        raise Inconclusive("no fault was injected and healed, so there is nothing to count from")
    for node in strings(params.get("nodes")):
        tables = test.sampled(f"processes:{node}") if or_process_tables else ()
        has_table = any(streak.answer == "good" and streak.last >= fault.healed_at for streak in tables)
        if not has_table and not answered_since(test, node, fault.healed_at + 1):
            raise Inconclusive(f"{node} was not asked itself after the heal")
    return fault.before

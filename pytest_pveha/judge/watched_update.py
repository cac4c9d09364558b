"""What happened during an update that a run watched: each reboot of a node, and each move of a guest.

Method: contributing/judging.md, "Updates".

``test.told(NAME)`` returns the observed changes of a value, each between ``low`` and ``high`` (mono ns). A task's
stored ``begin`` and ``end`` are widened by ``SLACK``.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge.intervals import changes, touches
from pytest_pveha.judge.measured import Measured, between
from pytest_pveha.judge.outages import downtime_probes, outages_of, timing_probes
from pytest_pveha.judge.records import SECOND, RunFacts, TestFacts
from pytest_pveha.judge.stored_verdict import UpdateMove, UpdateReboot, WatchedUpdate
from pytest_pveha.logbook.kinds import NEVER, Seen, TaskRecord
from pytest_pveha.terms import durations
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement, seen_name
from pytest_pveha.terms.tasks import MIGRATIONS, STOP_ALL
from pytest_pveha.terms.updates import CLEAN, RESET, UNKNOWN, UPDATE
from pytest_pveha.terms.who_changed import SLACK

FAILED: Final = define(
    "update-failed",
    "the update's command {program} ended with exit code {exit_code}",
    "Read the command's output, and check which nodes it has updated",
    ends_test=True,
)
ABORTED: Final = define(
    "migration-failed",
    "a migration of {subject} off {node} failed during the update",
    "Read the log of that migration in the task history of {node}",
)
ABOVE_RTO: Final = define(
    "outage-above-rto",
    "{subject} was down for at least {outage} at a time during the update, and its RTO is {rto}",
    "Move the guest away before its node reboots, or allow a longer downtime in objectives.scenarios.update",
)
MAYBE_ABOVE_RTO: Final = define(
    "outage-maybe-above-rto",
    "we can't tell whether an outage of {subject} during the update was longer than its RTO of {rto}",
    "Find the outage in the update's timeline, and watch the next update",
    "unknown",
)

GOING_DOWN: Final = 1800 * SECOND
"""The longest time (ns) from a node's task that stops its guests until the node is gone."""


@dataclass(frozen=True, slots=True)
class Reboot:
    """A node came back with another boot id."""

    node: str
    at: int
    """When it was last seen before (mono ns)."""
    away: Measured
    """For how long its API port didn't respond."""
    shutdown: str
    """``clean``, ``reset`` or ``unknown``."""
    role: str
    """``crm-master`` or ``other``."""


@dataclass(frozen=True, slots=True)
class GuestMove:
    """A guest left its node, or a migration of it failed."""

    guest: str
    at: int
    source: str
    target: str
    """Empty if the guest wasn't seen there."""
    how: str
    """``migration``, ``failed migration``, or ``no task`` if it only appeared on another node, as after a fence."""
    seconds: int | None = None
    """How long the task took."""


def reboots(test: TestFacts) -> list[Reboot]:
    """Return the reboots in their order; none if the test watched no update."""
    if not test.update:
        return []
    found = []
    for node in test.scene.nodes:
        found += [_reboot(test, node, boot) for boot in test.told(f"boots/{node}")]
    return sorted(found, key=lambda reboot: (reboot.at, reboot.node))


def _reboot(test: TestFacts, node: str, boot: Seen) -> Reboot:
    """Return the reboot that led to a new boot id, timed by the longest silence of the node's API around it."""
    silences = []  # each has its least length, its earliest begin and its latest end
    for outage in outages_of(test, f"node:{node}"):
        if outage.start_low is None or outage.end_high is None:
            continue
        if touches((outage.start_low, outage.end_high), [boot.span]):
            silences.append((outage.low, outage.start_low, outage.end_high))
    # without a silence, the two boot ids bound it
    surely_away, begin, end = max(silences, default=(0, boot.low, boot.high))
    # ``old`` is the id of the boot that ended
    how = next((seen.new for seen in test.told(f"shutdown/{node}") if seen.old == boot.old), UNKNOWN)
    shutdown = how if how in (CLEAN, RESET) else UNKNOWN
    return Reboot(node, begin, between(surely_away, end - begin), shutdown, _role(test, node, begin))


def _role(test: TestFacts, node: str, gone_at: int) -> str:
    """Return the node's role when its shutdown began: a CRM master hands over before its node is gone."""
    shutdown_began = _shutdown_began(test, node, gone_at)
    masters = changes(test, "master")
    master = masters[0].new if masters else None
    for seen in masters:
        if seen.high <= shutdown_began:
            master = seen.new
    return "crm-master" if master == node else "other"


def _shutdown_began(test: TestFacts, node: str, gone: int) -> int:
    """Return when the node last began to stop all its guests in the boot that ended at ``gone``; else ``gone``."""
    earlier_boots = [boot.high for boot in test.told(f"boots/{node}") if boot.high < gone]
    booted = max(earlier_boots, default=gone - GOING_DOWN)
    stops = [task.begin for task in test.tasks or () if (task.type, task.node) == (STOP_ALL, node)]
    return max((stop for stop in stops if booted - SLACK <= stop <= gone), default=gone)


def moves(test: TestFacts) -> list[GuestMove]:
    """Return the moves of all guests in their order, also of those that aren't in the inventory."""
    migrations: dict[str, list[TaskRecord]] = {sid: [] for sid in test.scene.guests}
    for task in sorted(test.tasks or (), key=lambda task: task.begin):
        if task.type in MIGRATIONS:
            migrations.setdefault(str(GuestId(MIGRATIONS[task.type], task.id)), []).append(task)
    found: list[GuestMove] = []
    for sid, tasks in migrations.items():
        found += _migrations(test, sid, tasks)
        found += _moves_without_task(test, sid, tasks)
    return sorted(found, key=lambda move: (move.at, move.guest))


def _migrations(test: TestFacts, sid: str, tasks: list[TaskRecord]) -> Iterator[GuestMove]:
    """Yield a move for each migration task. Its target is the next other node on which the guest was seen."""
    # pairs of a moment and the guest's node then
    sightings = [(seen.high, Placement.of(seen.new).node) for seen in test.told(f"service/{sid}")]
    sightings += [(start.high, history.node_of(start)) for start in _starts(test, sid)]
    # a later migration shows the guest on its source node
    sightings += [(task.begin + SLACK, task.node) for task in tasks]
    sightings.sort()
    for task in tasks:
        began = task.begin + SLACK  # a task's stored times are widened by ``SLACK`` at both ends
        seconds = max(0, (task.end - SLACK - began) // SECOND) if task.end < NEVER else None
        if task in test.failed_migrations:
            yield GuestMove(sid, began, task.node, "", "failed migration", seconds)
            continue
        target = next((node for at, node in sightings if at > began and node not in ("", task.node)), "")
        yield GuestMove(sid, began, task.node, target, "migration", seconds)


def _moves_without_task(test: TestFacts, sid: str, tasks: list[TaskRecord]) -> Iterator[GuestMove]:
    """Yield a move for each start of the guest on another node that no migration task explains, as after a fence."""
    failed = [task for task in tasks if task in test.failed_migrations]
    succeeded = [task for task in tasks if task not in failed]
    current_node = Placement.of(test.scene.guest(sid).was).node
    there_since = 0
    for start in _starts(test, sid):
        node = history.node_of(start)
        if touches(start.span, [(task.begin, task.end) for task in failed if task.node != node]):
            continue  # the process only waited for a migration that failed
        # the migrations since its last start that may explain this one
        migration_ends = [task.end for task in succeeded if there_since < task.end and task.begin <= start.high]
        if current_node and node != current_node and not migration_ends:
            yield GuestMove(sid, start.high, current_node, node, "no task")
        current_node = node
        there_since = max([start.high, *migration_ends])


def _starts(test: TestFacts, sid: str) -> list[Seen]:
    return [seen for seen in changes(test, seen_name("runs", sid)) if seen.old == "gone"]


def findings(test: TestFacts) -> list[Finding]:
    """Return the findings about the update's command, about failed migrations, and about outages above an RTO."""
    if test.update is None:
        return []
    found = []
    if test.update.exit_code:
        found.append(FAILED(program=test.update.program, exit_code=test.update.exit_code))
    for move in moves(test):
        if move.how == "failed migration":
            found.append(ABORTED(move.guest, node=move.source))
    for claim in test.claims:
        # a site's own limit for updates replaces the RTO, and its claim decides
        if claim.measure == "downtime" and claim.default and claim.objective is not None:
            found += _against_rto(test, claim.subject, claim.objective)
    return found


def _against_rto(test: TestFacts, sid: str, rto: float) -> list[Finding]:
    """Return a finding if one outage of the guest was longer than its RTO, or may have been.

    The claim has the sum of its outages, which an RTO doesn't limit. It also judges an outage with an unseen end.
    """
    certain = 0
    possible = 0
    has_failed_audit = any(audit.answer == "no" for audit in test.audits)
    for outages in downtime_probes(test, timing_probes(test, sid)).values():
        for outage in outages:
            if outage.start_low is None:  # it began before the update
                continue
            if outage.end_high is None and has_failed_audit:  # that names the cause
                continue
            certain = max(certain, outage.low)
            if outage.end_high is not None:
                possible = max(possible, outage.end_high - outage.start_low)
    if certain > rto * SECOND:
        return [ABOVE_RTO(sid, outage=durations.length(certain // SECOND), rto=durations.limit(rto))]
    if possible > rto * SECOND:
        return [MAYBE_ABOVE_RTO(sid, rto=durations.limit(rto))]
    return []


def summary(facts: RunFacts) -> WatchedUpdate | None:
    """Return the update's object in verdict.json; None if the run watched none."""
    test = facts.tests.get(UPDATE)
    if test is None or test.update is None:
        return None
    return WatchedUpdate(
        program=test.update.program,
        exit_code=test.update.exit_code,
        reboots=[_row_of_reboot(facts, test, reboot) for reboot in reboots(test)],
        moves=[_row_of_move(facts, move) for move in moves(test)],
    )


def _row_of_reboot(facts: RunFacts, test: TestFacts, reboot: Reboot) -> UpdateReboot:
    high = reboot.away.high + test.stood_still if reboot.away.high else 0.0
    return UpdateReboot(_utc(facts, reboot.at), reboot.node, reboot.role, reboot.shutdown, reboot.away.low, high)


def _row_of_move(facts: RunFacts, move: GuestMove) -> UpdateMove:
    return UpdateMove(_utc(facts, move.at), move.guest, move.source, move.target, move.how, move.seconds)


def _utc(facts: RunFacts, mono: int) -> str | None:
    """Return the moment to the second; None if the journal's times are damaged."""
    if facts.first is None:
        return None
    try:
        moment = datetime.fromisoformat(facts.first.utc) + timedelta(seconds=(mono - facts.first.mono) / SECOND)
    except ValueError, OverflowError:
        return None
    return f"{moment:%Y-%m-%dT%H:%M:%S}Z"

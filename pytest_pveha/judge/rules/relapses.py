"""Nothing fails again after its recovery."""

from collections.abc import Iterator, Sequence
from typing import Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.claims import UNMEASURED
from pytest_pveha.judge.intervals import Span, touches
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.judge.rules.rule import Breach, rule
from pytest_pveha.judge.rules.unsteady_vms import unsteady
from pytest_pveha.logbook.kinds import NEVER
from pytest_pveha.terms.finding import Finding, Premise, define
from pytest_pveha.terms.tasks import ChangeKind

WHILE_ALIVE: Final = 20 * SECOND
"""If a process's end is known to within this time (ns), its node outlived it: no node boots as fast."""

RESET_AGAIN: Final = define(
    "node-reset-again",
    "{subject} was reset more often than the faults explain",
    "Read the end of each earlier boot on {subject} (“journalctl -b -1 -e”), and its BMC's event log",
)
MOVED_TOO_OFTEN: Final = define(
    "guest-moved-too-often",
    "HA moved {subject} back and forth",
    "Check its HA rules for conflicts, and look for a load balancer that disagrees with HA",
)
RESTARTED_AGAIN: Final = define(
    "guest-restarted-again",
    "{subject} stopped after its recovery and had to be started again",
    "Read the journal of its new node for the time when it stopped: look for lack of memory and for storage errors",
    disproves=Premise.GUEST,
)
DOWN_AGAIN: Final = define(
    "guest-down-again",
    "{subject} stopped responding again after its recovery",
    "Check that the switches learn the guest's new port. If the guest is yours, read its own log for that time",
    disproves=Premise.GUEST,
)


@rule(
    "we can't tell whether a guest or node failed again after its recovery",
    UNMEASURED,
    since=3,
    level="unknown",
    rank=2,
    cause=True,
    echo_of="runs_on_two_nodes",
    watchers=("guest_processes", "vm_counters", "new_addresses"),
)
def relapses(test: TestFacts) -> Iterator[Breach | Finding]:
    """Each fault costs a guest one start or outage at most, and a node one reset. What was asked for does not count.

    HA may move a guest away and home again for each fault, and once more for each further node that returns.
    """
    injections = test.injection_times()
    for node in scene.nodes(test):
        aimed_at_node = [fault.before for fault in test.faults if fault.before is not None and node in fault.down]
        boots = [boot.span for boot in test.told(f"boots/{node}")]
        if extra := _count_unexplained(test, boots, aimed_at_node or injections):
            yield Breach(node, extra, "", RESET_AGAIN)

    bystanders = scene.bystanders(test)
    # away once for each fault, and home once for each fault or each node that was reset
    explained_moves = len(injections) + max(len(injections), len(scene.reset(test)))
    for sid in scene.running(test):
        if moved := history.departures(test, sid):
            moved -= len(history.requested_moves(test, sid))
        if moved > explained_moves:
            why = f"it moved {moved} times, and the faults explain {explained_moves}"
            yield Breach(sid, moved - explained_moves, why, MOVED_TOO_OFTEN)
        elif sid not in bystanders and (relapse := _relapse_of(test, sid)):
            yield relapse


def _relapse_of(test: TestFacts, sid: str) -> Breach | Finding | None:
    """Return the first sign that a guest failed again: a further start, trouble inside its VM, or a further outage."""
    costly_faults = _faults_that_hit(test, sid)
    requests = history.asked_for(test, sid)
    starts = [start for start in history.starts(test, sid) if not touches(start, requests)]
    if extra := _count_unexplained(test, starts, costly_faults):
        return Breach(sid, extra, "", RESTARTED_AGAIN)
    if trouble := unsteady(test, sid):
        return trouble
    for interruptions in history.interruptions(test, sid):
        if extra := _count_unexplained(test, [interruption.span for interruption in interruptions], costly_faults):
            why = "it rebooted from inside and" if test.told(f"reboots/{sid}") else "it"
            return Breach(sid, extra, f"{why} didn't respond {interruptions[-1].words}", DOWN_AGAIN)
    return None


def _faults_that_hit(test: TestFacts, sid: str) -> list[int]:
    """Return the injection times of the faults that each explain one start or outage of the guest.

    These explain none: a short trial, a fault that only moved the guest, the loss of nodes on which it never ran, and
    the killing of another guest. Nor does a node's shutdown that stopped it by a task, because that task explains it.
    """
    reset_unplanned = scene.reset(test).difference(*(fault.down for fault in test.faults))
    injections = []
    for fault in test.faults:
        if fault.before is None or fault.trial or _left_on_request(test, sid, fault.before, fault.down):
            continue
        end = fault.heal_at or NEVER
        if not set(fault.down).isdisjoint(scene.nodes(test)):  # it takes nodes down
            places = {scene.running(test)[sid], *history.places(test, sid, until=end)}
            is_costly = not places.isdisjoint({*fault.down, *reset_unplanned})
        elif fault.proves == "guest-killed":
            is_costly = sid in fault.down
        else:
            # any other fault explains an outage, unless HA moved the guest meanwhile
            is_costly = not touches((fault.before, end), history.moves(test, sid))
        if is_costly:
            injections.append(fault.before)
    return injections


def _left_on_request(test: TestFacts, sid: str, since: int, nodes: Sequence[str]) -> bool:
    """Return whether a task ended the guest's first process after ``since``, on one of these nodes while it lived."""
    ends = [end for end in history.ends(test, sid) if end.high >= since]
    if not ends:
        return False
    end = min(ends, key=lambda end: end.low)
    # an end that is known so exactly was seen by a living node, because no node reboots that fast
    node_outlived_it = end.high - end.low <= WHILE_ALIVE
    if history.node_of(end) not in nodes or not node_outlived_it:
        return False
    return touches(end.span, history.tasks(test, sid, ChangeKind.INTERRUPTED))


def _count_unexplained(test: TestFacts, events: Sequence[Span], injections: Sequence[int]) -> int:
    """Return how many of the ``events`` since the test's first fault are unexplained.

    Each of the ``injections`` explains one event after it.
    """
    first_fault = min(test.injection_times())
    unexplained = happened = 0
    for _, latest in sorted(events):
        if latest < first_fault:
            continue
        happened += 1
        explained = sum(injection <= latest for injection in injections)
        # the greatest excess counts, because a later fault can't explain an earlier event
        unexplained = max(unexplained, happened - explained)
    return unexplained

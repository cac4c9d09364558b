"""Nothing fails again after its recovery."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.claims import UNMEASURED
from pytest_pveha.judge.guest_history import touches
from pytest_pveha.judge.intervals import Span
from pytest_pveha.judge.records import SECOND, FaultRecord, TestFacts
from pytest_pveha.judge.rules.rule import Breach, rule
from pytest_pveha.judge.rules.unsteady_vms import unsteady
from pytest_pveha.record.kinds import NEVER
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
    nodes, faults = scene.nodes(test), [fault.before for fault in test.faults if fault.before is not None]
    bystanders, most = scene.bystanders(test), len(faults) + max(len(faults), len(scene.reset(test)))
    for node in nodes:
        aimed = [fault.before for fault in test.faults if fault.before is not None and node in fault.down] or faults
        if again := _beyond([(seen.low, seen.high) for seen in test.told(f"boots/{node}")], aimed, min(faults)):
            yield Breach(node, again, "", RESET_AGAIN)
    for sid in scene.running(test):
        moved = history.departures(test, sid) - len(history.requested_moves(test, sid))
        if moved > most:
            yield Breach(sid, moved - most, f"it moved {moved} times, and the faults explain {most}", MOVED_TOO_OFTEN)
        if moved > most or sid in bystanders:
            continue
        wanted, costly = history.asked_for(test, sid), _costly(test, sid)
        starts = [start for start in history.starts(test, sid) if not touches(start, wanted)]
        if again := _beyond(starts, costly, min(faults)):
            yield Breach(sid, again, "", RESTARTED_AGAIN)
            continue
        if trouble := unsteady(test, sid):
            yield trouble
            continue
        for away in history.interruptions(test, sid):
            if again := _beyond([one.span for one in away], costly, min(faults)):
                why = "it rebooted from inside and" if test.told(f"reboots/{sid}") else "it"
                yield Breach(sid, again, f"{why} didn't respond {away[-1].words}", DOWN_AGAIN)
                break


def _costly(test: TestFacts, sid: str) -> list[int]:
    """Return when the faults began that may cost the guest a start or an outage. Trials and mere moves may not.

    Nor may a node's shutdown that stopped or moved the guest by a task: that task explains the outage and the start.
    Nor may the loss of nodes on which it never was, or the death of another guest.
    """
    moves, nodes = history.moves(test, sid), set(scene.nodes(test))
    also_reset = scene.reset(test).difference(*(fault.down for fault in test.faults))

    def costs(fault: FaultRecord, begin: int) -> bool:
        end = fault.heal_at or NEVER
        if nodes.intersection(fault.down):
            places = {scene.running(test)[sid], *history.places(test, sid, until=end)}
            return not places.isdisjoint({*fault.down, *also_reset})
        return sid in fault.down if fault.proves == "guest-killed" else not touches((begin, end), moves)

    return [
        fault.before
        for fault in test.faults
        if fault.before is not None
        and not fault.trial
        and not _left_on_request(test, sid, fault.before, fault.down)
        and costs(fault, fault.before)
    ]


def _left_on_request(test: TestFacts, sid: str, since: int, nodes: Sequence[str]) -> bool:
    """Return whether the guest was stopped or moved in good order, before its node among these went down."""
    end = min((end for end in history.ends(test, sid) if end.high >= since), key=lambda end: end.low, default=None)
    if end is None or history.node_of(end) not in nodes or end.high - end.low > WHILE_ALIVE:
        return False
    return touches((end.low, end.high), history.tasks(test, sid, ChangeKind.INTERRUPTED))


def _beyond(events: Sequence[Span], faults: Sequence[int], first: int) -> int:
    """Return how many events since ``first`` the faults before them don't account for, at one for each fault."""
    late = sorted(event for event in events if event[1] >= first)
    return max([0, *(number - sum(fault <= high for fault in faults) for number, (_, high) in enumerate(late, 1))])

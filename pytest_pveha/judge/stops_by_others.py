"""Tells the stops that a colleague, a backup product or a guest itself asked for from those that a run caused."""

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge.intervals import Span, touches
from pytest_pveha.judge.records import RunFacts, TestFacts
from pytest_pveha.logbook.kinds import NEVER
from pytest_pveha.terms.tasks import HARD_STOPS, POWER_OFF, ChangeKind, task_type
from pytest_pveha.terms.who_changed import PEOPLE


def stopped_by_others(facts: RunFacts, test: TestFacts, sid: str, moment: Span) -> bool:
    """Return whether somebody else's task stopped the guest at that moment. In doubt, the stop counts as ours.

    The task must be a hard stop outside any move, or a request by a person or by the guest itself.
    """
    if _may_have_touched(facts, test, sid):
        return False
    our_changes = facts.changed_guests.get(sid)  # the times at which this run moved or stopped the guest
    may_be_our_move = bool(our_changes and not _was_left_alone(test, our_changes, moment))
    moves = [*history.moves(test, sid, history.ASKED_FOR), *history.tasks(test, sid, ChangeKind.MOVED)]
    for author, task in history.causes(test, sid, ChangeKind.STOPPED | ChangeKind.ASKED_OFF):
        is_backup_or_move = task_type(task.type).busy  # it may last long, and a crash may happen meanwhile
        if not task.id or is_backup_or_move:  # a task without an id is for a whole node
            continue
        # A run never stops production by force. HA changes the guest's state first, and an aborted migration stops
        # the process on its target.
        is_forced_by_others = task.type in HARD_STOPS and author.by != "node" and not touches(moment, moves)
        is_asked_by_others = author.by in PEOPLE and not may_be_our_move  # by people, or by the guest itself
        if not is_forced_by_others and not is_asked_by_others:
            continue
        if our_changes and task.type == POWER_OFF:  # our move may have made it power off
            continue
        end = task.end + history.SOON if author.asked_ha else task.end  # HA acts some time after a request
        if touches(moment, [(task.begin, end)]):
            return True
    return False


def _was_left_alone(test: TestFacts, changes: list[int], moment: Span) -> bool:
    """Return whether the moment lies within a fault during which the run neither moved nor stopped the guest."""
    for fault in test.faults:
        begin = fault.before
        end = fault.healed_at
        if begin is not None and end is not None and begin <= moment[0] and moment[1] <= end:
            return not any(begin <= change <= end for change in changes)
    return False


def _may_have_touched(facts: RunFacts, test: TestFacts, sid: str) -> bool:
    """Return whether the run aimed a fault at the guest or its node, or may have. Stored tasks name no user."""
    if test.moves and not facts.changed_guests:  # earlier versions didn't list each move
        return True
    concerned = {sid, *history.places(test, sid, until=NEVER)}
    for fault in test.faults:
        if sid in fault.of or not concerned.isdisjoint((*fault.down, *fault.hung)):
            return True
    return test.update is not None  # the update's own command may stop any guest

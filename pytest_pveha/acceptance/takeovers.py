"""What one drill shows about one of the first site's guests. The results of the other guests don't count for it."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.acceptance.counting import reasons
from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.base.clock import SECOND
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.logbook.kinds import TakeoverTurn
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import Outcome

_HARMLESS: Final = frozenset(
    {"standby-backups-stopped", "standby-backup-damaged", "standby-image-left-out", "standby-order"}
)
"""The warnings with which a guest is still proven. After any other, the drill has shown only a part of it."""
_SETTLED_BY_COMMAND: Final = ("standby-boot-unfinished", "standby-units-failed")
NO_MEMORY: Final = "standby-too-little-memory"
NO_SPACE: Final = "standby-too-little-space"
_OF_SOME_GUESTS: Final = ("standby-sync-stopped", NO_MEMORY, NO_SPACE)
_LASTING: Final = (
    "copy-command-failed", "copy-not-booting", "restore-denied", "restore-filled-storage", "restore-no-memory",
    "restore-no-space", "restore-not-isolated", "standby-no-backup", NO_SPACE,
)  # fmt: skip
"""The causes of "can't tell" that another drill would meet again."""


@dataclass(frozen=True, slots=True)
class GuestInDrill:
    """A guest's part of a drill's result."""

    turn: TakeoverTurn | None = None
    """None if the drill didn't have the guest, or didn't come to its end."""
    place: int | None = None
    """Its step in the runbook, from 1."""
    rto: Claim | None = None
    rpo: Claim | None = None
    failure: Finding | None = None
    limit: Finding | None = None
    """Why no drill can show all of the guest as things are."""
    mishap: Finding | None = None
    """What went wrong in this drill, and may not in the next."""
    remarks: tuple[Finding, ...] = ()

    @property
    def is_proven(self) -> bool:
        is_in_time = all(claim is not None and claim.verdict == Outcome.ACCEPTED for claim in (self.rto, self.rpo))
        return is_in_time and self.turn is not None and not (self.failure or self.limit or self.mishap)


def guest_in_drill(drill: Result, sid: str, tier: str) -> GuestInDrill:
    """Return the guest's part of a standby drill's result: its turn, its claims, and what keeps it from being proven.

    A ``limit`` would recur in each drill, and a ``mishap`` may not. A finding about no single guest is a mishap for
    each.
    """
    order = [turn.guest for turn in drill.takeovers]
    its_findings = [finding for finding in drill.findings if finding.subject == sid]
    of_no_guest = [finding for finding in drill.findings if finding.counts and finding.subject not in order]
    mishap = next((finding for finding in of_no_guest if finding.code not in _OF_SOME_GUESTS), None)
    if sid not in order:
        return GuestInDrill(failure=_failure(its_findings), mishap=mishap)

    place = order.index(sid) + 1
    turn = drill.takeovers[place - 1]
    shortages = _shortages(its_findings, drill.takeovers[:place])
    # a shortage of memory or space counts only for the guests that it affects
    its_findings += [finding for finding in of_no_guest if finding.subject in (tier, "") and finding.code in shortages]
    doubts = _doubts(its_findings, turn)
    claims = {claim.measure: claim for claim in drill.claims if claim.subject == sid}
    return GuestInDrill(
        turn=turn,
        place=place,
        rto=claims.get("takeover_time"),
        rpo=claims.get("worst_loss"),
        failure=_failure(its_findings),
        limit=next((doubt for doubt in doubts if _lasts(doubt)), None),
        mishap=mishap or next((doubt for doubt in doubts if not _lasts(doubt)), None),
        remarks=tuple(finding for finding in its_findings if finding not in doubts),
    )


def _shortages(its_findings: Sequence[Finding], turns_so_far: Sequence[TakeoverTurn]) -> list[str]:
    """Return the codes of the standby's shortages that would affect the guest whose turn is the last of these."""
    codes = []
    if any(finding.code == "standby-guest-crowded" for finding in its_findings):
        codes.append(NO_MEMORY)
    # once a guest was restored alone, the space for it and for all later ones is only calculated
    if any(turn.alone and turn.began is not None for turn in turns_so_far):
        codes.append(NO_SPACE)
    return codes


def _doubts(its_findings: Sequence[Finding], turn: TakeoverTurn) -> list[Finding]:
    """Return the findings that keep a guest from being proven. Those that count come first."""
    harmless = _HARMLESS.union(_SETTLED_BY_COMMAND) if turn.command_passed else _HARMLESS
    doubts = [finding for finding in its_findings if finding.counts]
    return doubts + [finding for finding in its_findings if finding.code not in harmless]


def present_limit(findings: Iterable[Finding], sid: str) -> Finding | None:
    """Return the warning of a standby's checks with which a drill wouldn't prove the guest now."""
    for finding in findings:
        # the other checks mean the standby's own guest with that number
        is_about_guest = finding.subject == sid and finding.code.startswith("standby-")
        if is_about_guest and not finding.counts and finding.code not in _HARMLESS:
            return finding
    return None


def why_time_is_stale(
    sid: str, drilled: Sequence[TakeoverTurn], planned: Sequence[TakeoverTurn], margin: float
) -> Finding | None:
    """Return why the drill's time for the guest doesn't hold for the planned steps; None if it does.

    A turn is one guest's step in the runbook. ``drilled`` has the drill's turns, and ``planned`` today's.

    Args:
        margin: the seconds by which it met its RTO in the drill.
    """
    if planned and all(turn.guest != sid for turn in planned):
        return reasons.NO_TURN(sid)
    drilled_turns = _turns_until(drilled, sid)
    tried_nodes = {turn.node for turn in drilled if turn.began is not None}
    extra_seconds = 0.0
    for now in _turns_until(planned, sid).values():  # each planned turn up to the guest's, against the drill's
        then = drilled_turns.get(now.guest)
        if then is None:
            return reasons.EARLIER_GUEST(sid, guest=now.guest)
        if now.node != then.node and now.node not in tried_nodes:
            return reasons.UNTRIED_NODE(sid, guest=now.guest, node=now.node)
        if now.guest == sid and now.crowded:
            return reasons.CROWDED_NODE(sid, node=now.node)
        # guests that came before it in the drill, and no longer do
        dropped = _turns_until(drilled, now.guest).keys() - _turns_until(planned, now.guest).keys()
        if dropped and then.command_passed:
            return reasons.GUEST_DROPPED(sid, dropped=min(dropped), guest=now.guest)
        if now.guest != sid:  # a start delay holds up only the later guests
            extra_seconds += max(0.0, now.delay - then.delay)
        extra_seconds += _longer_restore(then, now)
    if extra_seconds > margin:
        return reasons.SLOWER_RESTORES(sid)
    return None


def _longer_restore(then: TakeoverTurn, now: TakeoverTurn) -> float:
    """Return the seconds that a restore needs more because its backup has grown."""
    if then.began is None or then.started is None or not 0 < then.size < now.size:
        return 0.0
    return (then.started - then.began) / SECOND * (now.size / then.size - 1)


def _turns_until(turns: Sequence[TakeoverTurn], sid: str) -> dict[str, TakeoverTurn]:
    """Return the guest's turn and those before it; none if it has no turn."""
    until = {}
    for turn in turns:
        until[turn.guest] = turn
        if turn.guest == sid:
            return until
    return {}


def _lasts(doubt: Finding) -> bool:
    """Return whether another drill would have the same finding."""
    return not doubt.counts or doubt.fields.get("cause", doubt.code) in _LASTING


def _failure(findings: list[Finding]) -> Finding | None:
    return next((finding for finding in findings if finding.level == "fail"), None)

"""The timeline of the power cut on page one: detection, fence, start, first response, and the RTO."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from pytest_pveha.results.report.values import ClassicTest, Outcome
from pytest_pveha.terms import durations

_STAGES: Final = {
    "membership lost": "The cluster notices the loss",
    "acknowledged": "The node is fenced",
    "start": "HA picks other nodes",
    "running": "Guests start on other nodes",
}
"""The phase with which a stage ends → its name."""


@dataclass(frozen=True, slots=True)
class TimelineBar:
    """A bar of the timeline. ``begin`` and ``end`` are shares of its width."""

    name: str
    time: str
    """When it ended, counted from the fault."""
    begin: float
    end: float
    look: str = "stage"
    """Or ``allowed``, or the verdict of the recovery time."""


@dataclass(frozen=True, slots=True)
class LossTimeline:
    """What happened after a node was lost."""

    title: str
    stages: tuple[TimelineBar, ...]
    rto: float | None
    """Its place, as a share of the width."""


def timeline(row: ClassicTest) -> LossTimeline | None:
    """Return the timeline of the classic test's row; None if the cluster wasn't seen to miss a node."""
    phases = {phase.name: phase.start for phase in row.phases}
    if "membership lost" not in phases or row.verdict is Outcome.STALE:
        return None
    claim = row.claim if row.claim and row.claim.low is not None else None
    responded = None if claim is None else claim.value or claim.high or claim.low
    ends: dict[str, float] = {}
    if "running" in phases:
        phases.pop("start", None)
    for phase, name in _STAGES.items():
        at = phases.get(phase)
        # phases are those of the last guest, and the claim may be about a faster one with a tighter RTO
        if at is not None and (responded is None or at <= responded):
            ends[name] = max(at, *ends.values(), 0.0)
    rto = claim.objective if claim else None
    width = max(*ends.values(), responded or 0.0, rto or 0.0, 1.0) * 1.02
    stages, begin = [], 0.0
    for name, at in ends.items():
        stages.append(TimelineBar(name, durations.length(at), begin, at / width))
        begin = at / width
    response = "A test guest responds again" if claim and claim.of_test_guest else "Guests respond again"
    if claim is None or responded is None:
        stages.append(TimelineBar(response, "not seen", 0.0, 0.0))
    elif claim.high is None:
        stages.append(TimelineBar(response, f"not within {durations.length(responded)}", begin, 1.0, claim.outcome))
    else:
        stages.append(TimelineBar(response, claim.figure, begin, responded / width, claim.outcome))
    if rto:
        stages.append(TimelineBar("Time allowed (RTO)", durations.limit(rto), 0.0, rto / width, "allowed"))
    title = "After a node was isolated" if row.isolated else "After a node lost power"
    return LossTimeline(title, tuple(stages), rto / width if rto else None)

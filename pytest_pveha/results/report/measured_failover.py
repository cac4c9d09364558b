"""The measured failover on page one: when the node was missed and fenced, and when its guests were back."""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from pytest_pveha.judge.stored_tests import Claim, JudgedTest, Phase
from pytest_pveha.results.report import picture, result_texts
from pytest_pveha.results.report.causes import GuestNames
from pytest_pveha.results.report.owners_question import Answer
from pytest_pveha.results.report.picture import Bar, Lane, Mark, Picture
from pytest_pveha.results.report.verdict_values import ClassicTest
from pytest_pveha.terms import durations
from pytest_pveha.terms.verdicts import Outcome

_MOST_GUESTS: Final = 4
_MISSED = "membership lost"
_FENCED = "acknowledged"
_PLACED = "start"
_RUNNING = "running"
_STAGES: Final = {
    _MISSED: "The cluster notices the loss",
    _FENCED: "The node is fenced",
    _PLACED: "HA picks other nodes",
    _RUNNING: "Guests start on other nodes",
}
_MARKS: Final = {_FENCED: "fenced", _PLACED: "new node chosen", _RUNNING: "restarted"}
_SEEN_RESPONDING: Final = 10.0
"""A recovery ends with so many seconds of good responses. Only an accepted test shows that they went on."""


class Stage(NamedTuple):
    name: str
    time: str
    """When it was reached, counted from the fault."""


@dataclass(frozen=True, slots=True)
class LossTimeline:
    """What happened after a node was lost, as a picture and in words."""

    title: str
    stages: tuple[Stage, ...]
    picture: Picture
    note: str
    """What the picture leaves out."""

    @property
    def description(self) -> str:
        return " ".join(f"{stage.name}: {stage.time}." for stage in self.stages)


def timeline(row: ClassicTest, names: GuestNames, answer: Answer | None) -> LossTimeline | None:
    """Return the timeline of the record's row; None if it is stale, or the cluster wasn't seen to miss a node."""
    if row.verdict is Outcome.STALE:
        return None
    return _timeline(_Loss(row.phases, row.recoveries, row.isolated, row.verdict is Outcome.ACCEPTED), names, answer)


def timeline_of_tests(tests: Sequence[JudgedTest], names: GuestNames, answer: Answer | None) -> LossTimeline | None:
    """Return the timeline of the test with the worst verdict, and among those with the slowest recovery."""
    test = max((test for test in tests if test.phases), key=_badness, default=None)
    if test is None:
        return None
    return _timeline(_Loss(test.phases, _recoveries(test), "isolation" in test.means, test.is_accepted), names, answer)


class _Loss(NamedTuple):
    """What one test has measured after a node was lost."""

    phases: Sequence[Phase]
    recoveries: Sequence[Claim]
    isolated: bool
    is_accepted: bool


def _recoveries(test: JudgedTest) -> list[Claim]:
    return [claim for claim in test.claims_of("recovery_time") if claim.low is not None]


def _badness(test: JudgedTest) -> tuple[int, float]:
    slowest = max((claim.at_worst for claim in _recoveries(test)), default=0.0)
    return -result_texts.WORST_FIRST.index(result_texts.word(test.verdict)), slowest


def _timeline(loss: _Loss, names: GuestNames, answer: Answer | None) -> LossTimeline | None:
    phases = {phase.name: phase for phase in loss.phases if phase.name in _STAGES}
    if _MISSED not in phases:
        return None
    if _RUNNING in phases:  # the choice of nodes is shown only if no start followed
        phases.pop(_PLACED, None)
    # guests that missed their RTO come before all others
    slowest_first = sorted(loss.recoveries, key=lambda claim: (claim.verdict != "rejected", -claim.at_worst))
    shown = slowest_first[:_MOST_GUESTS]
    times = {name: _when(phase) for name, phase in phases.items()}
    if _RUNNING in phases:
        times[_RUNNING] = _restarted_within(phases[_RUNNING], loss.phases)
    stages = [Stage(name, times[phase]) for phase, name in _STAGES.items() if phase in phases]
    stages += _response(shown[0] if shown else None)

    lanes = [_lane_of_guest(claim, names, is_accepted=loss.is_accepted) for claim in shown]
    if _FENCED in phases:
        waiting = Bar(0.0, phases[_FENCED].start, "step", ("HA waits until the node is surely off", "HA waits"))
        lanes.insert(0, Lane("Cluster", (waiting,)))
    if answer is not None:
        lanes += _calculated_lanes(answer)

    more = len(slowest_first) - len(shown)
    return LossTimeline(
        title="Measured after a node was isolated" if loss.isolated else "Measured after a node lost power",
        stages=tuple(stages),
        picture=picture.draw(lanes, _marks(phases, times, is_isolated=loss.isolated)),
        note=f"These are the worst {len(shown)} of the node's {len(slowest_first)} guests." if more else "",
    )


def _marks(phases: Mapping[str, Phase], times: Mapping[str, str], *, is_isolated: bool) -> list[Mark]:
    marks = [Mark(0.0, "node isolated" if is_isolated else "power cut")]
    for phase, label in _MARKS.items():
        if phase in phases:
            marks.append(Mark(phases[phase].start, f"{label}: {times[phase]}"))
    return marks


def _calculated_lanes(answer: Answer) -> Iterator[Lane]:
    """Yield the forecasts for the slowest proven guest, and for a guest that may be slower or would be late."""
    if answer.within is not None:
        within = durations.length(answer.within)
        calculated = f"calculated: within {within}"
        labels = (f"slowest proven guest, {calculated}", calculated, f"calculated: {within}", within)
        promised = Bar(0.0, answer.within, "calculated", labels)
        yield Lane(answer.slowest_proven, (promised,), answer.rto)
    if guest := answer.slowest_unproven:
        may_take = durations.length(guest.seconds)
        texts = (f"calculated, not proven: may take {may_take}", f"not proven: may take {may_take}", may_take)
        unproven = Bar(0.0, guest.seconds, "calculated", texts)
        yield Lane(guest.name, (unproven,), guest.rto)
    if answer.at_least is not None:
        at_least = durations.length(answer.at_least)
        late = Bar(0.0, answer.at_least, "calculated", (f"calculated: down for at least {at_least}", at_least))
        yield Lane(answer.late_guest, (late,), answer.rto)


def _when(phase: Phase) -> str:
    if durations.is_wide(phase.low, phase.high):
        return durations.between(max(phase.low, 0.0), phase.high)
    return durations.length(max(phase.start, 0.0))


def _restarted_within(restart: Phase, phases: Sequence[Phase]) -> str:
    """Return the restart's upper bound as the answer's text has it: from the fault's earliest moment, rounded up."""
    earliest_fault = next((phase.low for phase in phases if phase.name == "fault"), 0.0)
    return f"within {durations.length(math.ceil(restart.high - earliest_fault))}"


def _response(claim: Claim | None) -> list[Stage]:
    """Return the last stages: when the slowest guest responded again, and its RTO."""
    if claim is None:
        return [Stage("Guests respond again", "not seen")]
    name = "A test guest responds again" if claim.test_guest else "Guests respond again"
    time = claim.figure if claim.high is not None else f"not within {durations.length(claim.low or 0.0)}"
    if not claim.objective:
        return [Stage(name, time)]
    return [Stage(name, time), Stage("Time allowed (RTO)", durations.limit(claim.objective))]


def _lane_of_guest(claim: Claim, names: GuestNames, *, is_accepted: bool) -> Lane:
    """Return a guest's lane: down until its recovery's lower bound, unsure until the upper one, and then up."""
    name = names.guests.get(claim.subject, claim.subject)
    if claim.test_guest or claim.subject in names.test_guests:
        name = "A test guest"
    earliest = claim.low or 0.0
    latest = claim.high
    if latest is None:
        watched = durations.length(earliest)
        still_down = Bar(0.0, earliest, "down", (f"down, and not back after {watched}", "down"))
        return Lane(name, (still_down,), claim.objective)
    # only an accepted test shows that the guest kept responding, so only then does the bar reach the right edge
    until = None if is_accepted else latest + _SEEN_RESPONDING
    bars = (
        Bar(0.0, earliest, "down", (f"down, and back after {claim.figure}", f"down: {claim.figure}", claim.figure)),
        Bar(earliest, latest, "unsure"),
        Bar(latest, until, "up", ("responds",)),
    )
    return Lane(name, bars, claim.objective)

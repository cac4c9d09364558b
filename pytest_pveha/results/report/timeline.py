"""The times without good answers in a probe's timeline, for the report's table."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_pveha.judge.timeline import ChartedAnswers, ProbeTimeline


@dataclass(frozen=True, slots=True)
class AnswerGap:
    """A time without good answers, in seconds after the fault.

    ``start`` is the first question without a good answer, ``end`` the next question with one; None if there was none.
    They are no bounds of the outage: measured claims have those. If ``known`` is False, no answer was bad either, so
    nobody can tell whether there was an outage.
    """

    known: bool
    start: float
    end: float | None
    last: float
    saw: str


def gaps(probe: ProbeTimeline) -> Iterator[AnswerGap]:
    """Yield each span in which the probe had no good answer, in order."""
    not_good: list[ChartedAnswers] = []
    for segment in probe.segments:
        if segment.answer != "good":
            not_good.append(segment)
            continue
        if not_good:
            yield _gap(not_good, segment.start)
        not_good = []
    if not_good:
        yield _gap(not_good, None)


def worst_probes(probes: Sequence[ProbeTimeline], most: int) -> list[ProbeTimeline]:
    """Return the ``most`` probes that were longest without a good answer, in their order. Unused ones are left out."""
    asked = [probe for probe in probes if probe.segments]
    chosen = sorted(range(len(asked)), key=lambda index: _silence(asked[index]), reverse=True)[:most]
    return [asked[index] for index in sorted(chosen)]


def _silence(probe: ProbeTimeline) -> tuple[float, float]:
    """Return for how many seconds a probe had bad answers, and for how many no good ones."""
    lengths = [(segment.end - segment.start, segment.answer) for segment in probe.segments]
    return (
        sum(length for length, answer in lengths if answer == "bad"),
        sum(length for length, answer in lengths if answer != "good"),
    )


def _gap(waiting: list[ChartedAnswers], end: float | None) -> AnswerGap:
    bad = [segment for segment in waiting if segment.answer == "bad"]
    shown = bad or waiting
    return AnswerGap(bool(bad), shown[0].start, end, waiting[-1].end, shown[0].saw)

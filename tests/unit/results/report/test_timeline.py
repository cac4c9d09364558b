"""The outages in the report's tables."""

from pytest_pveha.judge.timeline import ChartedAnswers, ProbeTimeline
from pytest_pveha.results.report.timeline import AnswerGap, gaps


def found(*segments: tuple[float, float, str]) -> list[AnswerGap]:
    return list(
        gaps(ProbeTimeline("tcp:vm:101", "vm:101", "tcp", tuple(ChartedAnswers(*each, "") for each in segments)))
    )


def test_separate_outages_stay_separate() -> None:
    """Two outages with good answers between them are two."""
    both = found((0, 1, "good"), (2, 3, "bad"), (4, 5, "good"), (6, 7, "bad"), (8, 9, "good"))
    assert [(gap.start, gap.end) for gap in both] == [(2, 4), (6, 8)]


def test_an_outage_that_never_ended_has_no_end() -> None:
    """An outage still there at the last sample has no end."""
    (gap,) = found((0, 1, "good"), (2, 9, "bad"))
    assert (gap.known, gap.start, gap.end) == (True, 2, None)


def test_not_knowing_is_no_outage_and_no_answer_either() -> None:
    """A period without usable samples is listed as unknown, not as an outage."""
    (gap,) = found((0, 1, "good"), (2, 3, "unknown"), (4, 5, "good"))
    assert (gap.known, gap.start, gap.end) == (False, 2, 4)


def test_a_lane_without_trouble_has_no_gap() -> None:
    """A probe with only good answers, or without samples, has no gap."""
    assert found((0, 1, "good"), (2, 3, "good")) == []
    assert found() == []

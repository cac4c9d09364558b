"""Guests whose answers take varying times are asked until their median is known."""

import pytest

from pytest_pveha.logbook.latency import step
from pytest_pveha.scenario.answer_times import AnswerTimes


def timed(milliseconds: list[int], since: int = 10) -> AnswerTimes:
    """Record these answer times for vm:101, counting from time 10 on."""
    written = []
    times = AnswerTimes(lambda kind, data: written.append(kind))
    times.afresh(10)
    for each in milliseconds:
        times.write("took", {"subject": "vm:101", "probe": "tcp", "since": since, "took": [[step(each * 10**6), 1]]})
    assert len(written) == len(milliseconds)
    return times


@pytest.mark.parametrize(
    ("milliseconds", "more"),
    [
        ([120] * 32, False),
        ([1, 9] * 16, False),  # nobody notices the difference
        (list(range(40, 200, 5)), True),
        ([40, 200] * 200, False),  # more would not help
        ([], False),
    ],
)
def test_only_varying_times_need_more_answers(milliseconds: list[int], more: bool) -> None:
    """Not those of another guest, nor those from before the heal."""
    assert timed(milliseconds).vary({"vm:101"}) is more
    assert not timed(milliseconds).vary({"vm:102"})
    assert not timed(milliseconds, since=9).vary({"vm:101"})


@pytest.mark.parametrize(("answers", "more"), [(0, False), (13, True), (30, False)])
def test_a_guest_that_responds_is_asked_until_the_judge_has_enough_answers(answers: int, more: bool) -> None:
    assert timed([1] * answers).scarce({"vm:101"}) is more

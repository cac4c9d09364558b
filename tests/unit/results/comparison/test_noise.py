"""Which differences between figures are changes, and which are noise or more work."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.results.comparison.noise import has_recovered, state_of
from pytest_pveha.results.history.figures import BOOT, PAUSE, RESTORE_TASK, START_TASK, Figure
from pytest_pveha.results.history.samples import FENCING, MASTER, OTHER, Sample


def figure(value: float, of: str = BOOT, subject: str = "vm:101", *, within: float = 0.5, **more) -> Figure:
    return Figure(Sample(of, subject, "event", "power-cut", value, value - within, value + within), **more)


@pytest.mark.parametrize(
    ("of", "before", "now", "state"),
    [
        (BOOT, 74, 99, "worse"),
        (BOOT, 74, 88, "same"),
        (BOOT, 20, 34, "same"),
        (BOOT, 20, 40, "worse"),
        (BOOT, 300, 350, "same"),
        (BOOT, 99, 74, "better"),
        (START_TASK, 0, 20, "worse"),
        (START_TASK, 1, 11, "same"),
        (PAUSE, 0.5, 7, "worse"),
        (RESTORE_TASK, 100, 140, "same"),
        (RESTORE_TASK, 100, 160, "worse"),
    ],
)
def test_one_event_beyond_both_tolerances_is_a_change(of: str, before: float, now: float, state: str) -> None:
    assert state_of(figure(now, of), [figure(before, of)]) == state


@pytest.mark.parametrize(
    ("lost", "before", "now", "state"),
    [
        (OTHER, [112], 140, "same"),
        (MASTER, [162], 190, "same"),
        (OTHER, [140], 112, "same"),
        (OTHER, [127], 157, "worse"),
        (MASTER, [180], 234, "worse"),
        (MASTER, [234], 180, "better"),
        (OTHER, [200], 220, "same"),  # always slower than the timers, with their scatter
        (OTHER, [157, 127, 127], 160, "watch"),  # one node always takes longer
    ],
)
def test_a_fence_is_worse_beyond_the_timers_and_their_scatter(lost, before, now, state) -> None:
    assert state_of(figure(now, FENCING, lost), [figure(seconds, FENCING, lost) for seconds in before]) == state


@pytest.mark.parametrize(("work", "seconds", "state"), [(2, 200, "watch"), (2, 320, "worse"), (0.5, 200, "worse")])
def test_more_work_may_take_longer_in_proportion(work: float, seconds: float, state: str) -> None:
    """Such as a larger backup, or a copy in a larger group."""
    assert state_of(figure(seconds, RESTORE_TASK, work=work), [figure(100, RESTORE_TASK)]) == state


def test_a_figure_is_compared_with_those_of_the_same_work_if_there_are_any() -> None:
    assert state_of(figure(84, work=2), [figure(60), figure(60), figure(60, work=2)]) == "worse"


def test_neither_wide_bounds_nor_a_site_that_scatters_show_a_regression() -> None:
    assert state_of(figure(60, within=35), [figure(20)]) == "watch"
    assert state_of(figure(60), [figure(20), figure(20), figure(45)]) == "watch"


@pytest.mark.parametrize(
    ("seconds", "work", "is_gone"), [(120, 8, True), (168, 8, False), (84, 1, False), (15, 1, True)]
)
def test_less_work_alone_shows_no_recovery(seconds: float, work: float, is_gone: bool) -> None:
    assert has_recovered(figure(seconds, work=work), figure(168, work=8), [figure(120, work=8)]) == is_gone


@pytest.mark.slow
@given(st.lists(st.floats(1, 1000), min_size=1, max_size=5), st.data())
def test_values_within_the_earlier_range_are_no_change(before: list[float], data: st.DataObject) -> None:
    now = data.draw(st.floats(min(before), max(before)))
    assert state_of(figure(now), [figure(value) for value in before]) == "same"

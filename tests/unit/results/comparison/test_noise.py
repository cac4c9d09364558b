"""Which differences between runs are changes, and which are noise."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.results.comparison.noise import TIMERS, Compared, compare
from pytest_pveha.results.history.samples import FENCING, GUEST_START, MASTER, OTHER, Sample


def sample(value: float, event: str = "1", *, of: str = GUEST_START, subject: str = "vm:101", **more: object) -> Sample:
    """A value that is known to half a second."""
    whole = {"fault": "power-cut", "low": value - 0.5, "high": value + 0.5} | more
    return Sample(of, subject, event, value=value, **whole)  # type: ignore[arg-type]


EARLIER = [sample(value, str(event)) for event, value in enumerate((19.0, 20.0, 20.5, 21.0))]


def one(earlier: list[Sample], now: list[Sample]) -> Compared:
    (row,) = compare(earlier, now)
    return row


@pytest.mark.parametrize(
    ("now", "state"),
    [
        ((26.0, 26.5), "worse"),
        ((26.0, 20.0), "watch"),
        ((20.0, 21.4), "same"),
        ((21.9, 22.9), "same"),  # outside the range, but by less than 15 %
        ((14.0, 15.0), "better"),
        ((14.0, 20.0), "same"),
        ((), "missing"),
    ],
)
def test_a_change_needs_two_events(now: tuple[float, ...], state: str) -> None:
    """15 % slower and outside the earlier range twice is worse; once, somebody should watch it."""
    row = one(EARLIER, [sample(value, f"event {number}") for number, value in enumerate(now)])
    assert row.state == state
    if state == "worse":
        assert (row.before, row.now, row.percent, row.events) == (20.25, 26.25, 30, 2)


def test_what_earlier_runs_did_not_measure_is_new() -> None:
    """Neither another guest nor another fault says how long this one usually takes."""
    now = [sample(90, "1"), sample(90, "2")]
    assert one([], now).state == "new"
    assert one([sample(20, subject="vm:999")], now).state == "new"
    assert one([sample(20, fault="partition")], now).state == "new"


def test_one_slow_guest_is_no_slow_event() -> None:
    """Most of the guests of an event must be slower."""
    guests = ("vm:1", "vm:2", "vm:3")
    earlier = [sample(20, subject=guest) for guest in guests]
    now = [sample(40 if guest == "vm:1" else 20, event, subject=guest) for guest in guests for event in "12"]
    assert one(earlier, now).state == "same"


@pytest.mark.parametrize("lost", [MASTER, OTHER])
def test_proxmox_timers_are_no_change(lost: str) -> None:
    """HA may take as long as its timers allow, however fast it was before."""
    least, most = TIMERS[FENCING, lost]
    for before, seconds, state in (
        (least, most, "same"),
        (least, most + 20, "worse"),
        (most, least, "same"),
        (most, least - 20, "better"),
    ):
        now = [sample(seconds, event, of=FENCING, subject=lost) for event in "12"]
        assert one([sample(before, of=FENCING, subject=lost)], now).state == state


def test_a_site_that_was_always_slower_than_the_timers_did_not_change() -> None:
    """The earlier range counts, too."""
    earlier = [sample(200, of=FENCING, subject=OTHER), sample(240, of=FENCING, subject=OTHER)]
    assert one(earlier, [sample(235, event, of=FENCING, subject=OTHER) for event in "12"]).state == "same"


def test_counts_and_least_values() -> None:
    """One more lost write is worse; of a measure that must be at least something, less is."""
    count = {"of": "lost_writes", "unit": "count"}
    none, three = (
        [sample(value, event, low=value, high=value, **count) for event in "12"]  # type: ignore[arg-type]
        for value in (0.0, 3.0)
    )
    assert (one(none, three).state, one(three, none).state, one(none, none).state) == ("worse", "better", "same")
    margin = {"of": "fence_margin", "more_is_better": True}
    wide, narrow = ([sample(value, event, **margin) for event in "12"] for value in (90.0, 20.0))  # type: ignore[arg-type]
    assert (one(wide, narrow).state, one(narrow, wide).state) == ("worse", "better")


VALUES = st.lists(st.floats(1, 1000), min_size=1, max_size=6)


@pytest.mark.slow
@given(VALUES, VALUES, st.randoms(use_true_random=False))
def test_the_order_of_samples_does_not_matter(before: list[float], after: list[float], chance: random.Random) -> None:
    """The same values give the same answer in any order."""
    earlier = [sample(value, str(number)) for number, value in enumerate(before)]
    now = [sample(value, str(number)) for number, value in enumerate(after)]
    rows = compare(earlier, now)
    chance.shuffle(earlier)
    chance.shuffle(now)
    assert compare(earlier, now) == rows


@pytest.mark.slow
@given(VALUES, st.data())
def test_values_within_the_earlier_range_are_no_change(before: list[float], data: st.DataObject) -> None:
    """However many there are."""
    now = data.draw(st.lists(st.floats(min(before), max(before)), min_size=1, max_size=6))
    earlier = [sample(value, str(number)) for number, value in enumerate(before)]
    assert one(earlier, [sample(value, str(number)) for number, value in enumerate(now)]).state == "same"


@pytest.mark.slow
@given(VALUES, st.floats(1.0, 1.14), st.integers(2, 5))
def test_noise_below_fifteen_percent_is_no_change(before: list[float], factor: float, events: int) -> None:
    """Neither slower nor faster."""
    middle = sorted(before)[len(before) // 2] if len(before) % 2 else before[0]
    earlier = [sample(middle, str(number)) for number in range(len(before))]
    for value in (middle * factor, middle / factor):
        assert one(earlier, [sample(value, str(number)) for number in range(events)]).state == "same"


@pytest.mark.slow
@given(VALUES, VALUES)
def test_more_earlier_runs_never_make_a_run_worse_by_their_range(before: list[float], after: list[float]) -> None:
    """A run that is compared with itself as well is the same."""
    now = [sample(value, str(number)) for number, value in enumerate(after)]
    earlier = [sample(value, str(number)) for number, value in enumerate(before)]
    assert one([*earlier, *now], now).state == "same"


@pytest.mark.parametrize(("seconds", "state"), [(109.0, "worse"), (57.0, "worse"), (45.0, "watch")])
def test_one_drastic_event_is_a_regression(seconds: float, state: str) -> None:
    """The preset quick starts a guest only once."""
    assert one(EARLIER, [sample(seconds)]).state == state


def test_one_downtime_is_no_regression() -> None:
    """Whether a guest is down at all may depend on which side of a cut wins."""
    (row,) = compare([sample(0.0, of="downtime")], [sample(200.0, of="downtime")])
    assert row.state == "watch"


@pytest.mark.parametrize(
    ("before", "event", "fault", "state"),
    [
        (0, "test", "power-cut", "new"),
        (27, "another test", "power-cut", "new"),
        (27, "test", "power-cut", "worse"),
        (0, "test", "update", "worse"),
    ],
)
def test_downtime_is_compared_with_the_same_test_if_it_hit_the_guest_then_too(before, event, fault, state) -> None:
    """The node that falls changes from run to run. An update reaches every guest."""
    earlier = [sample(before, f"{event} {n}", of="downtime", fault=fault, low=before) for n in (1, 2)]
    assert one(earlier, [sample(159, f"test {n}", of="downtime", fault=fault) for n in (1, 2)]).state == state


def test_a_slower_event_is_never_shown_as_a_gain() -> None:
    row = one(EARLIER, [sample(value, f"event {number}") for number, value in enumerate((26.0, 20.0, 19.5))])
    assert (row.state, row.now) == ("watch", 26.0)


def test_one_changed_value_among_many_equal_ones_is_the_one_that_is_shown() -> None:
    earlier = [sample(20.0, str(event)) for event in range(3)]
    row = one(earlier, [sample(20.0, "a"), sample(20.0, "b"), sample(30.0, "c")])
    assert (row.state, row.before, row.now) == ("watch", 20.0, 30.0)

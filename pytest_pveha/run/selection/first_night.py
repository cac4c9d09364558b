"""``--pveha-within``: distribute the tests over runs of that length, and keep those of the first."""

from math import ceil

import pytest

from pytest_pveha.inventory import parse_duration
from pytest_pveha.run.selection.cancellations import restore_required, to_repeat
from pytest_pveha.run.selection.order import nights
from pytest_pveha.run.selection.result import Selection
from pytest_pveha.run.selection.selection_inputs import Given
from pytest_pveha.terms import left_out as why


def first_night(selection: Selection, given: Given, within: str) -> Selection:
    """Return the first run's tests in their order. Raises pytest.UsageError if ``within`` is no duration."""
    try:
        limit = parse_duration(within)
    except ValueError as error:
        raise pytest.UsageError(f"--pveha-within {within}: {error}") from None
    look = given.look
    too_long = {test: seconds for test in selection.tests if (seconds := look.longest(test)) > limit}
    if too_long:
        reasons = {test: why.TOO_LONG(takes=seconds, within=within) for test, seconds in too_long.items()}
        selection = selection.without("not selected", reasons).with_note(
            f"tests that may take longer than {within} are left out of every run: {len(too_long)}; "
            f'--pveha-within "{ceil(max(too_long.values()) / 60)} min" would include them'
        )
    repeated = to_repeat(selection.tests, look.history, requires_restore=restore_required(given.inventory))
    if repeated:
        selection = selection.with_note(f"other tests rely on what {repeated[0].id} disproved, so this run repeats it")
    first, *later = nights(selection.tests, look.history.tried, look.longest, limit, repeated) or [[]]
    for number, night in enumerate(later, start=2):
        selection = selection.without("not selected", dict.fromkeys(night, why.LATER(within=within, number=number)))
    return selection.with_tests(first)

"""A run asks little of its nodes."""

import pytest

from tests.support.request_budget import MOST, of_the_quick_run


@pytest.mark.slow
def test_the_quick_run_keeps_its_budget_of_requests():
    """A count of zero means that the counter no longer recognizes those requests."""
    counts = of_the_quick_run()
    assert {kind: count for kind, count in counts.items() if not 0 < count <= MOST[kind]} == {}

"""A question on which a decision depends is asked twice, so that one lost call doesn't decide."""

from collections.abc import Callable
from contextlib import suppress

from pytest_pveha.base.errors import SiteError

Tolerate = Callable[[str, Exception], None]
"""Records an error in spite of which the run goes on; see ``Observer.tolerate``."""


def unrecorded(outcome: str, error: Exception) -> None:
    """Tolerate an error where no journal is at hand."""


def twice[T](read: Callable[[], T]) -> T:
    """Return the answer. Raises the second try's SiteError if both fail."""
    with suppress(SiteError):
        return read()
    return read()


def with_second_try[T](read: Callable[[], T], tolerate: Tolerate, outcome: str) -> T | None:
    """Return the answer; None if both tries fail. ``outcome`` tells the journal what follows from that."""
    try:
        return twice(read)
    except SiteError as error:
        tolerate(outcome, error)
        return None

"""What a test couldn't observe. The report lists it as not proven, and it decides nothing."""

from __future__ import annotations

from pytest_pveha.logbook.kinds import ExpectLine
from pytest_pveha.observe.observer import Observer


def note_unobserved(observer: Observer, what: str, why: str) -> None:
    """Write that this wasn't observed, and why."""
    ExpectLine.not_there(what, f"not observed: {why}").write_to(observer.write)

"""What a test couldn't observe. The report lists it as not proven, and it decides nothing."""

from __future__ import annotations

from pytest_pveha.observe.observer import Observer


def note_unobserved(observer: Observer, what: str, why: str) -> None:
    """Write that this wasn't observed, and why."""
    line = {"condition": what, "within": 0.0, "low": None, "high": None}
    observer.write("expect", {**line, "outcome": "not_there", "saw": f"not observed: {why}"})

"""Record what the run puts right because the cluster didn't. The verdict lists it."""

from __future__ import annotations

from pytest_pveha.observe.observer import Observer


def note_repair(observer: Observer, text: str) -> None:
    """Write what is about to be put right."""
    observer.write("note", {"text": text, "repaired": True})

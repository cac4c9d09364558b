"""How often Python looks for garbage in our processes."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

_NEW_OBJECTS = 50_000
"""How many objects are made between two searches. Most of those of a module, a plan or a journal stay to the end."""


def collect_rarely() -> None:
    """Let Python look less often than by default, which suits smaller programs."""
    gc.set_threshold(_NEW_OBJECTS)


@contextmanager
def paused() -> Iterator[None]:
    """Pause the garbage collector. Parsed runs are millions of objects that all stay, and searching them is slow."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@contextmanager
def none_made() -> Iterator[None]:
    """Never search what exists at the body's end: the body imports modules, or reads what stays to the end."""
    with paused():
        yield
        gc.freeze()

"""A broken promise."""

from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True)
class Violation:
    promise: str
    """A stable code, such as ``left-broken``."""
    text: str


class Broken(AssertionError):
    """A command has broken promises."""

    def __init__(self, violations: Iterable[Violation], context: str = "") -> None:
        self.violations = tuple(violations)
        super().__init__("\n".join([*(f"[{one.promise}] {one.text}" for one in self.violations), context]))

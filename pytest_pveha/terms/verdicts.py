"""The words of verdicts, and the ids that aren't tests."""

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

WORST_FIRST: Final = ("dirty", "rejected", "invalid", "inconclusive", "not proven", "accepted")
UNCOUNTED: Final = ("not applicable", "waived")
"""Verdicts that are listed but don't count."""
QUALIFIERS: Final = ("partial", "covering", "watched", "test guests", "simulated", "without Proxmox")
"""What may follow "accepted" in parentheses, in this order."""

GATE: Final = "gate"
"""The id among the tests of the readiness checks before the first fault."""
END: Final = "end"
"""The id of the checks at the end of a run. They are listed as a test only if they found something."""
ALERTS: Final = "alerts"
"""The id of the check that each fault raised an alert. It is listed as a test only if it found something."""
COME_BACK: Final = "come-back"
"""The id of the question whether production would come back. It is listed as a test only if it found something."""
RUN: Final = "run"
"""The id in verdict.json of reasons why the run as a whole is not proven."""

INTERLOCK: Final = "interlock"
"""The id of the readiness check that asks the safety checks."""
ONLY_REBALANCES: Final = "only_rebalances"
"""The field of a readiness check's finding which says that Ceph lacks no copy."""


class Outcome(StrEnum):
    """The verdict about a run, a test, a claim or a guest's forecast."""

    DIRTY = "dirty"
    REJECTED = "rejected"
    INVALID = "invalid"
    INCONCLUSIVE = "inconclusive"
    NOT_PROVEN = "not proven"
    ACCEPTED = "accepted"
    NOT_APPLICABLE = "not applicable"
    WAIVED = "waived"
    WARNING = "warning"
    IN_PART = "shown in part"
    NOT_SHOWN = "not shown"
    NOT_TESTED = "not tested"
    STALE = "stale"

    @classmethod
    def of(cls, stored: str) -> Outcome:
        """Parse a verdict without the words in its parentheses. An unknown one is inconclusive."""
        try:
            return cls(stored.partition(" (")[0])
        except ValueError:
            return cls.INCONCLUSIVE

    @property
    def is_failure(self) -> bool:
        return self in (Outcome.DIRTY, Outcome.REJECTED)

    @property
    def is_left_out(self) -> bool:
        return self in (Outcome.NOT_APPLICABLE, Outcome.WAIVED)


def worst(verdicts: Iterable[str], default: str = "accepted") -> str:
    """Return the worst of the verdicts."""
    return min(verdicts, key=WORST_FIRST.index, default=default)


def exit_code(verdict: str) -> int:
    """Return the exit code: 0 for accepted, 1 for rejected, 7 for dirty, 6 for anything else."""
    if verdict == "accepted" or verdict.startswith("accepted ("):
        return 0
    return {"rejected": 1, "dirty": 7}.get(verdict, 6)


def is_test(entry: str) -> bool:
    """Return whether this id among a verdict's tests is counted as a test.

    The run's own checks are not, and neither are its trials and moves, such as ``evacuation[pve1]``.
    """
    is_step = "::" not in entry and entry.endswith("]")
    return not is_step and entry not in (GATE, END, ALERTS, COME_BACK)

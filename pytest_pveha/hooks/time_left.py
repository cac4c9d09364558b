"""The time that a run has left: the plan's estimate, corrected by the run's own pace. All times are site seconds."""

from typing import Final

_TRUST: Final = 1200.0
"""The pace begins as if tests of so many seconds had kept their estimate, so that one test can't decide it."""
_NOT_RUN: Final = 0.1
"""A test that ends within this share of its estimate was refused or skipped, and says nothing about the pace."""
_CLOSING: Final = 60.0
"""The last checks, and the removal of the test guests."""


class TimeLeft:
    """Compares each finished test with its estimate, and expects the same of the others.

    A test's estimate includes production's return, which happens only in a later test, or after the last one. So the
    methods get ``owed``: the seconds that it would now take to bring production home.
    """

    def __init__(self) -> None:
        self.ahead = 0.0
        """The estimate for the tests after the present one."""
        self.began = 0.0
        self.expected = 0.0
        """When the present test began, and its estimate."""
        self._owed_at_first = 0.0
        self._estimated = _TRUST
        self._took = _TRUST
        """The sums for the finished tests."""

    def begin(self, now: float, expected: float, owed: float) -> None:
        """End the present test, and begin one with that estimate."""
        took = now - self.began + owed - self._owed_at_first
        if self.expected and took > _NOT_RUN * self.expected:
            self._estimated += self.expected
            self._took += took
        self.began = now
        self.expected = expected
        self._owed_at_first = owed
        self.ahead = max(0.0, self.ahead - expected)

    def seconds(self, now: float, owed: float, test_ends: float = 0.0) -> float:
        """Return the seconds until the run ends. A test that outlasts its estimate takes none from the later ones.

        Args:
            test_ends: when the present test has ended at the earliest, if it knows more than its estimate did.
        """
        pace = self._took / self._estimated
        of_this_test = pace * self.expected + self._owed_at_first - (now - self.began)
        return max(of_this_test, owed + max(0.0, test_ends - now)) + pace * self.ahead + _CLOSING

"""Spells: times in which a value lasted, with bounds for their begin and end. A span is two moments (mono ns)."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import product

from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import NEVER, Seen

Span = tuple[int, int]
"""The bounds of a moment, or a begin and an end (mono ns)."""


@dataclass(frozen=True, slots=True)
class ValuePeriod:
    """A time in which a value lasted. It began between two moments and ended between two moments (mono ns)."""

    begin: Span
    end: Span

    @property
    def has_ended(self) -> bool:
        """Whether its end was seen, for a period that otherwise lasts until ``NEVER``."""
        return self.end[0] < NEVER

    @property
    def surely(self) -> Span:
        """The time in which the value surely lasted; none if the first moment is not before the second."""
        return self.begin[1], self.end[0]

    @property
    def possibly(self) -> Span:
        """The longest time in which the value can have lasted."""
        return self.begin[0], self.end[1]

    @property
    def shortest(self) -> int:
        """Its least length (ns); negative if the bounds of its begin and end overlap."""
        return self.end[0] - self.begin[1]

    @property
    def longest(self) -> int:
        """Its greatest length (ns)."""
        return self.end[1] - self.begin[0]

    def surely_contains(self, other: ValuePeriod) -> bool:
        """Return whether this period surely began before the other one, and surely ended after it."""
        return self.begin[1] <= other.begin[0] and other.end[1] <= self.end[0]

    def joined(self, other: ValuePeriod) -> ValuePeriod:
        """Return the period from the earlier of both begins to the later of both ends."""
        begin = min(self.begin[0], other.begin[0]), min(self.begin[1], other.begin[1])
        end = max(self.end[0], other.end[0]), max(self.end[1], other.end[1])
        return ValuePeriod(begin, end)


def touches(span: Span, others: Sequence[Span]) -> bool:
    """Return whether the span shares a moment with one of the others."""
    return any(begin <= span[1] and span[0] <= end for begin, end in others)


def spells_of(test: TestFacts, what: str, value: str, until: int) -> list[ValuePeriod]:
    """Return when ``what`` had that value. An end that was not seen is ``until``."""
    return spells_among(test, what, {value}, until)


def spells_among(test: TestFacts, what: str, values: Collection[str], until: int) -> list[ValuePeriod]:
    """Return when ``what`` had one of these values. An end that was not seen is ``until``."""
    spells = []
    begin: Span | None = None
    for seen in changes(test, what):
        if seen.new in values and begin is None:
            # it had the value at the first look already: nobody knows since when
            begin = (0, seen.high) if seen.old is None else (seen.low, seen.high)
        elif seen.new not in values and begin is not None:
            spells.append(ValuePeriod(begin, (seen.low, seen.high)))
            begin = None
    if begin is not None:
        spells.append(ValuePeriod(begin, (until, until)))
    return spells


def changes(test: TestFacts, what: str) -> list[Seen]:
    """Return the changes of ``what`` in the order in which they were seen."""
    return sorted(test.told(what), key=lambda seen: (seen.high, seen.low))


def shared(sides: Sequence[Sequence[ValuePeriod]], *, surely: bool) -> int:
    """Return for how long (ns) a period of the first list and one of the second lasted at the same time.

    ``sides`` has these two lists. The result is the lower bound if ``surely``, and otherwise the upper bound.
    """

    def spans_of(side: Sequence[ValuePeriod]) -> list[Span]:
        return union(spell.surely if surely else spell.possibly for spell in side)

    first, second = map(spans_of, sides)
    total = 0
    for (begin, end), (other_begin, other_end) in product(first, second):
        total += max(0, min(end, other_end) - max(begin, other_begin))
    return total


def union(spans: Iterable[Span]) -> list[Span]:
    """Return the spans in order, with those that touch each other merged and the empty ones left out."""
    merged: list[Span] = []
    for begin, end in sorted(spans):
        if begin >= end:
            continue
        if merged and begin <= merged[-1][1]:
            begin, earlier_end = merged.pop()
            end = max(end, earlier_end)
        merged.append((begin, end))
    return merged

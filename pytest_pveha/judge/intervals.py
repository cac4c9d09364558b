"""Spells: times in which a value lasted, with bounds for their begin and end."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from pytest_pveha.judge.records import TestFacts
from pytest_pveha.record.kinds import Seen

Span = tuple[int, int]
"""The bounds of a moment, or a begin and an end (mono ns)."""


@dataclass(frozen=True, slots=True)
class ValuePeriod:
    """A time in which a value lasted. It began between two moments and ended between two moments (mono ns)."""

    begin: Span
    end: Span

    @property
    def surely(self) -> Span:
        """The time in which the value surely lasted; none if the first moment is not before the second."""
        return self.begin[1], self.end[0]

    @property
    def possibly(self) -> Span:
        """The longest time in which the value can have lasted."""
        return self.begin[0], self.end[1]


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
    """Return for how long (ns) both sides had a spell at the same time."""
    spans = [_union([spell.surely if surely else spell.possibly for spell in side]) for side in sides]
    return sum(max(0, min(a[1], b[1]) - max(a[0], b[0])) for a in spans[0] for b in spans[1])


def _union(spans: Iterable[Span]) -> list[Span]:
    merged: list[Span] = []
    for begin, end in sorted(span for span in spans if span[0] < span[1]):
        if merged and begin <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        else:
            merged.append((begin, end))
    return merged

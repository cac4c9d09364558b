"""A guest's signed time as a sum that a reader can add up. It words the judge's terms, and computes none."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from pytest_pveha.judge.stored_come_back import GuestComeBack, TimeTerm
from pytest_pveha.terms.come_back import Term
from pytest_pveha.terms.durations import length

TIME_PAINTS: Final = {True: "#2f6fb0", False: "#b4c7db"}
"""Whether a part was measured → its colour on paper."""
KEY: Final = "The dark parts of a bar were measured, and the light ones are calculated. The tick is the time allowed."

_WORDS: Final[Mapping[str, tuple[str, str]]] = {
    Term.FAILOVER: ("HA's wait", "HA's wait"),
    Term.LOCK: ("the wait for a restarted node's lock", "the wait of {guest} for a restarted node's lock"),
    Term.QUEUE: ("the queue of starts", "the queue of starts for {guest}"),
    Term.MOUNT: ("the mount of its crashed disks", "the mount of the crashed disks of {guest}"),
    Term.BOOT: ("its boot", "the boot of {guest}"),
    Term.OTHER_BOOTS: ("the delay by other boots", "the delay of {guest} by other boots"),
    Term.CRASH: ("its extra time after a real crash", "the extra time of {guest} after a real crash"),
    Term.RESUME: ("its own reconnection", "the reconnection of {guest}"),
    Term.FAILBACK: ("its second boot, when its node returns", "the second boot of {guest}, when its node returns"),
}
"""Each term as the guest's own, and as that of a guest for which it waits."""


class TimePart(NamedTuple):
    name: str
    seconds: float
    is_measured: bool

    @property
    def time(self) -> str:
        return length(self.seconds)

    @property
    def source(self) -> str:
        return "measured" if self.is_measured else "calculated"


class Stretch(NamedTuple):
    """A part of a bar, in shares of its width."""

    begin: float
    width: float
    part: TimePart


@dataclass(frozen=True, slots=True)
class GuestTime:
    seconds: float
    parts: tuple[TimePart, ...]
    """In the order of time."""
    rto: float | None
    waits_for: tuple[str, ...] = ()
    """The names of the other guests that have a part in it."""

    @classmethod
    def of(cls, row: GuestComeBack, rto: float | None, names: Mapping[str, str]) -> GuestTime | None:
        """Return the time of a stored row; None if the guest would stay down."""
        if not row.expected:
            return None
        others = dict.fromkeys(names.get(term.guest, term.guest) for term in row.terms if term.guest)
        return cls(row.expected[-1], tuple(_part(term, names) for term in row.terms), rto, tuple(others))

    @property
    def total(self) -> str:
        return length(self.seconds)

    @property
    def is_late(self) -> bool:
        return self.rto is not None and self.seconds > self.rto

    @property
    def in_words(self) -> str:
        """The sum as a clause: ``HA's wait (3 min 25 s, calculated) + its boot (20 s, measured)``."""
        return " + ".join(f"{part.name} ({part.time}, {part.source})" for part in self.parts)

    @property
    def rto_at(self) -> float | None:
        """Where its bar has the RTO, as a share of the width."""
        return None if self.rto is None else self.rto / self._reach

    def stretches(self) -> list[Stretch]:
        drawn = []
        begin = 0.0
        for part in self.parts:
            drawn.append(Stretch(begin / self._reach, part.seconds / self._reach, part))
            begin += part.seconds
        return drawn

    @property
    def _reach(self) -> float:
        return max(self.seconds, self.rto or 0.0, 1.0) * 1.02  # the margin keeps the RTO's tick visible


def _part(term: TimeTerm, names: Mapping[str, str]) -> TimePart:
    own, of_another = _WORDS.get(term.name, (term.name, f"{term.name} of {{guest}}"))
    name = of_another.replace("{guest}", names.get(term.guest, term.guest)) if term.guest else own
    return TimePart(name, term.seconds, term.measured)

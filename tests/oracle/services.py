"""Each proven guest serves all its services within its signed time, whichever guests fail together with it."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import inf

from tests.oracle.signed_record import Record
from tests.oracle.violation import Violation


@dataclass(frozen=True)
class Return:
    """What became of a guest when a fork cut its node. The seconds count from the cut, and are infinite for never."""

    serves: float
    """Until its last service worked."""
    has_memory: bool
    """Whether the other nodes had the memory for all guests of its node."""


def check(record: Record, returns: Mapping[str, Return]) -> Iterator[Violation]:
    for guest in late(record, returns):
        signed = signed_times(record)[guest]
        seconds = returns[guest].serves
        outcome = "stays away" if seconds == inf else f"needs {seconds:.0f} s"
        yield Violation("would-not-return", f"{guest} is signed for {signed:.0f} s, and {outcome} in a fork.")


def late(record: Record, returns: Mapping[str, Return]) -> list[str]:
    """Return the proven guests of which a service came after the signed time, or never."""
    return [guest for guest, signed in signed_times(record).items() if returns[guest].serves > signed]


def signed_times(record: Record) -> dict[str, float]:
    proven = record.ids("guest")
    rows = (record.stored.get("come_back") or {}).get("guests", ())
    return {row["guest"]: row["expected"][1] for row in rows if row["guest"] in proven}

"""Each proven guest serves all its services within its signed time, whichever guests fail together with it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import inf

from tests.oracle.signed_record import Record
from tests.oracle.violation import Violation


@dataclass(frozen=True)
class Return:
    """What became of a guest when a fork cut its node. The seconds count from the cut, and are infinite for never."""

    booted: float
    serves: float
    """Until its last service worked."""
    has_memory: bool
    """Whether the other nodes had the memory for all guests of its node."""
    has_needs: bool


def check(record: Record, returns: Mapping[str, Return]) -> Iterator[Violation]:
    """Where page one says that the services of a guest may come later, its time must still hold for the boot."""
    for guest in late(record, returns):
        signed, truth = signed_times(record)[guest], returns[guest]
        seconds = truth.serves if _is_unconditional(record, returns, guest) else truth.booted
        if seconds > signed and (seconds == inf or not record.is_limited(guest)):
            outcome = "stays away" if seconds == inf else f"needs {seconds:.0f} s"
            yield Violation("would-not-return", f"{guest} is signed for {signed:.0f} s, and {outcome} in a fork.")


def _is_unconditional(record: Record, returns: Mapping[str, Return], guest: str) -> bool:
    """Return whether the record has compared the services of the guest and of its needs, and can know those needs."""
    (boot,) = (row["boot"] for row in record.stored["come_back"]["guests"] if row["guest"] == guest)
    limits = record.stored["answer"]["limits"]
    if returns[guest].has_needs and "lacked_alone" not in boot and "only beside running guests" in limits:
        return False
    others = {sid: truth for sid, truth in returns.items() if sid != guest}  # needs may form a circle
    needs = [sid for sid in boot.get("group", {}).get("needs", ()) if sid in others]
    knows_its_needs = all(_is_unconditional(record, others, sid) for sid in needs)
    return record.claims_all_services(guest) and (knows_its_needs or "may start later" not in limits)


def late(record: Record, returns: Mapping[str, Return]) -> list[str]:
    """Return the proven guests of which a service came after the signed time, or never."""
    return [guest for guest, signed in signed_times(record).items() if returns[guest].serves > signed]


def signed_times(record: Record) -> dict[str, float]:
    proven = record.ids("guest")
    rows = (record.stored.get("come_back") or {}).get("guests", ())
    return {row["guest"]: row["expected"][1] for row in rows if row["guest"] in proven}

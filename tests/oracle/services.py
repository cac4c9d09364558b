"""All that a proven guest's row promises is back within its signed time, whichever guests fail together with it."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import inf

from tests.oracle.signed_record import Record
from tests.oracle.truth import Line
from tests.oracle.violation import Violation


@dataclass(frozen=True)
class Return:
    """What became of a guest when a fork cut its node. The seconds count from the cut, and are infinite for never."""

    serves: float
    """Until its last service worked."""
    responds: float
    """Until its last service with a TCP port did."""
    has_memory: bool
    """Whether the other nodes had the memory for all guests of its node."""


def check(record: Record, returns: Mapping[str, Return]) -> Iterator[Violation]:
    """A row also promises that the guest is back no sooner than the HA guests that it has asked for."""
    rows = {row["guest"]: row for row in (record.stored.get("come_back") or {}).get("guests", ())}
    for guest in record.ids("guest"):
        signed = rows[guest]["expected"][1]
        asked = [sid for sid in rows[guest]["boot"].get("group", {}).get("also_asked", ()) if sid in returns]
        for sid in (guest, *asked):
            seconds = _until_promise_is_kept(rows.get(sid, {}), returns[sid])
            if seconds > signed:
                outcome = "stays away" if seconds == inf else f"needs {seconds:.0f} s"
                text = f"{guest} is signed for {signed:.0f} s, and {sid} {outcome} in a fork."
                yield Violation("would-not-return", text)


def _until_promise_is_kept(row: Line, truth: Return) -> float:
    """A row that says "responds on" promises the guest's TCP ports, also those that it has overlooked."""
    services = (row.get("boot") or {}).get("services", {})
    return truth.responds if services.get("from_network") or services.get("declared") else truth.serves

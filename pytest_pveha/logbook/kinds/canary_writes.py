"""Lines about the numbered writes in a canary, or in a guest's database."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from pytest_pveha.logbook.json_models import Omitted, model
from pytest_pveha.logbook.kinds.base import LineData


@model
class LedgerLine(LineData):
    """A question to a canary about its writes. Each ``event`` has a model that adds the answer."""

    KIND = "ledger"

    guest: str = ""
    event: str = ""
    asked: int = 0
    answered: int = 0

    @classmethod
    def model_for(cls, data: Mapping[str, Any]) -> type:
        event = data.get("event")
        return _LEDGER_EVENTS.get(event, cls) if isinstance(event, str) else cls

    @property
    def is_sound(self) -> bool:
        return bool(self.guest and self.event) and self.asked <= self.answered


@model
class LedgerSilent(LedgerLine):
    """Nobody answered."""

    saw: str = ""


@model
class LedgerAnswer(LedgerLine):
    """This start of the canary's program answered. Its times, such as ``uptime``, are ns since the guest booted."""

    incarnation: str = ""
    uptime: int | None = None


@model
class LedgerStart(LedgerAnswer):
    """The program was started."""

    saw: str = ""


@model
class LedgerRead(LedgerAnswer):
    """The new writes of the incarnation ``of``."""

    of: str = ""
    mine: bool = False
    """Whether that incarnation answered itself."""
    first: int | None = None
    last: int | None = None
    acknowledged: int = 0
    failed: int = 0
    """Writes that failed to sync."""
    broken: int = 0
    """Writes that don't fit into the chain of hashes, whose last one is ``head``."""
    head: str = ""
    begun: int | None = None
    first_ack: int | None = None
    last_ack: int | None = None
    gaps: Sequence[tuple[int, int]] = ()
    """Hundredths of a second between two acknowledgements, and how often."""
    took: Sequence[tuple[int, int]] = ()
    """Hundredths of a second that a write took, and how often."""
    long: Sequence[tuple[int, int]] = ()
    """Begin and end of each gap of a second or more."""


@model
class LedgerCheck(LedgerAnswer):
    """How many durable writes are still there: in the guest, or in its ``copy``."""

    of: str = ""
    durable: int = 0
    last: int = 0
    last_ack: int | None = None
    lost: int = 0
    first_lost: int | None = None
    kept: int = 0
    """The last write that is still there, with its incarnation ``kept_of`` and its time ``kept_ack``."""
    kept_of: str | None = None
    kept_ack: int | None = None
    copy: Omitted[str] = ""


@model
class CommitsLine(LineData):
    """How many ``confirmed`` writes a guest's database has ``lost``; null if they couldn't be read back."""

    KIND = "commits"

    guest: str = ""
    confirmed: int = 0
    unknown: int = 0
    """Writes that may have been committed or not."""
    last: int = 0
    """When the last confirmed write ended."""
    lost: int | None = None
    first_lost: int | None = None
    trouble: str = ""

    @property
    def is_sound(self) -> bool:
        return bool(self.guest) and 0 <= (self.lost or 0) <= self.confirmed


_LEDGER_EVENTS: Final[Mapping[str, type[LedgerLine]]] = {
    "silent": LedgerSilent,
    "start": LedgerStart,
    "read": LedgerRead,
    "check": LedgerCheck,
    "copy": LedgerCheck,
}

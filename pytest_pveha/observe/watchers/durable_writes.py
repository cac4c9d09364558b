"""The writes of one canary that are known to be durable, and how many of them a later state of its ledger still has.

A write is durable once the guest's program has noted that it was synced, and we have read that note. It must never be
lost after that: not by a move to another node, not by a crash, and not in a copy.
"""

import hashlib
from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.canary import CENTI, Write, WriterStatus, parse
from pytest_pveha.logbook.kinds import LedgerCheck, LedgerRead

LONG: Final = SECOND
"""Nanoseconds from which on a gap between two acknowledged writes is written by itself."""


class _Acknowledged(NamedTuple):
    hash: str
    incarnation: str
    at: int
    """Nanoseconds of the guest's uptime."""


class DurableWrites:
    """The durable part of a ledger, which begins with its first byte."""

    def __init__(self) -> None:
        self.size = 0
        """The bytes at the start of the ledger, a canary's file of numbered writes, that are known to be on disk."""
        self._digest = hashlib.sha256()
        self._head = "0"
        """The hash of its last line."""
        self._acknowledged: dict[int, _Acknowledged] = {}
        """By the number of the write."""
        self._last_ack: dict[str, int] = {}
        """Incarnation (one boot of the guest) → its last acknowledgement (ns of the guest's uptime)."""
        self._last = 0
        """The number of the last acknowledged write, which ``_incarnation`` made."""
        self._incarnation = ""

    def __bool__(self) -> bool:
        """Whether any write is known to be durable."""
        return bool(self._acknowledged)

    @property
    def digest(self) -> str:
        """The SHA-256 of the durable part."""
        return self._digest.hexdigest()

    def add(self, text: str, state: WriterStatus) -> list[LedgerRead]:
        """Add the acknowledged writes of ``text``, which continues the ledger where the durable part ends.

        Returns:
            Summaries for the journal: one for each boot of the guest (incarnation), or one without writes.
        """
        durable = _with_acknowledgements(parse(text, self.size, self._head))
        by_incarnation: dict[str, list[tuple[Write, int | None]]] = {}
        for pair in durable:
            by_incarnation.setdefault(pair[0].incarnation, []).append(pair)
        summaries = [
            self._summary(incarnation, pairs, mine=incarnation == state.incarnation)
            for incarnation, pairs in by_incarnation.items()
        ]
        self._add(text, durable)
        return summaries or [self._nothing_new(state)]

    @classmethod
    def of(cls, text: str) -> DurableWrites:
        """Return the durable writes of a whole ledger."""
        writes = cls()
        writes._add(text, _with_acknowledgements(parse(text)))
        return writes

    def stalled(self, state: WriterStatus) -> bool:
        """Whether the writer runs, and its last write was acknowledged more than a second ago."""
        last = self._last_ack.get(state.incarnation)
        return state.word == "writing" and last is not None and state.uptime - last > SECOND

    def left_in(self, other: DurableWrites) -> LedgerCheck:
        """Return how many of these acknowledged writes are lost in ``other``, a later state or a copy of the ledger.

        The result also names the last write that was kept, with the guest's boot and when it was acknowledged.
        """
        remaining = other._acknowledged
        kept = {
            number: write
            for number, write in self._acknowledged.items()
            if number in remaining and remaining[number].hash == write.hash
        }
        lost = self._acknowledged.keys() - kept.keys()
        last_kept = max(kept, default=0)
        _, kept_of, kept_ack = self._acknowledged.get(last_kept, ("", None, None))
        return LedgerCheck(
            of=self._incarnation,
            durable=len(self._acknowledged),
            last=self._last,
            last_ack=self._last_ack.get(self._incarnation),
            lost=len(lost),
            first_lost=min(lost, default=None),
            kept=last_kept,
            kept_of=kept_of,
            kept_ack=kept_ack,
        )

    def _add(self, text: str, pairs: Sequence[tuple[Write, int | None]]) -> None:
        """Extend the durable part by these writes from ``text``, each with its acknowledgement's time or None."""
        if not pairs:
            return
        last = pairs[-1][0]
        self._digest.update(text.encode()[: last.end - self.size])
        self.size = last.end
        self._head = last.hash
        for write, acknowledged in pairs:
            if acknowledged is not None:
                self._acknowledged[write.number] = _Acknowledged(write.hash, write.incarnation, acknowledged)
                self._last_ack[write.incarnation] = acknowledged
                self._last = write.number
                self._incarnation = write.incarnation

    def _summary(self, incarnation: str, pairs: Sequence[tuple[Write, int | None]], *, mine: bool) -> LedgerRead:
        """Summarise for the journal the writes of one boot of the guest (incarnation): counts, durations and gaps.

        Each write comes with when it was synced (ns of uptime), or None. Histograms count in hundredths of a second.

        Args:
            mine: whether the guest is still in that incarnation. If not, its last write may lack an acknowledgement.
        """
        failed = sum(acknowledged is None for _, acknowledged in (pairs if mine else pairs[:-1]))
        gaps: Counter[int] = Counter()
        took: Counter[int] = Counter()
        long_gaps = []
        last_ack = self._last_ack.get(incarnation)
        acknowledgements = [(write, acked_at) for write, acked_at in pairs if acked_at is not None]
        for write, acked_at in acknowledgements:
            took[(acked_at - write.begun) // CENTI] += 1
            if last_ack is not None:
                gaps[(acked_at - last_ack) // CENTI] += 1
                if acked_at - last_ack >= LONG:
                    long_gaps.append((last_ack, acked_at))
            last_ack = acked_at
        (first_write, _), (last_write, _) = pairs[0], pairs[-1]
        return LedgerRead(
            of=incarnation,
            mine=mine,
            first=first_write.number,
            last=last_write.number,
            acknowledged=len(acknowledgements),
            failed=failed,
            broken=sum(not write.linked for write, _ in pairs),
            head=last_write.hash,
            begun=first_write.begun,
            first_ack=next((acked_at for _, acked_at in acknowledgements), None),
            last_ack=last_ack,
            gaps=sorted(gaps.items()),
            took=sorted(took.items()),
            long=long_gaps,
        )

    def _nothing_new(self, state: WriterStatus) -> LedgerRead:
        """Return the journal's summary for a reading that found no new write."""
        return LedgerRead(
            of=state.incarnation,
            mine=True,
            first=None,
            last=None,
            acknowledged=0,
            failed=0,
            broken=0,
            head=self._head,
            begun=None,
            first_ack=None,
            last_ack=self._last_ack.get(state.incarnation),
            gaps=[],
            took=[],
            long=[],
        )


def _with_acknowledgements(writes: Sequence[Write]) -> list[tuple[Write, int | None]]:
    """Return each write but the last, with when it was synced; None if that isn't known.

    The next line from the same boot of the guest (incarnation) has that time, in ``before``. If a guest runs twice, the
    lines of both incarnations are mixed.
    """
    synced: dict[tuple[str, int], int | None] = {
        (write.incarnation, write.number): write.before for write in writes[1:]
    }
    return [(write, synced.get((write.incarnation, write.number + 1))) for write in writes[:-1]]

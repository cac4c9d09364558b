"""What restore tests need besides a guest: a whole tier in its start order, and the run's budget of time."""

from collections.abc import Callable
from dataclasses import dataclass

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.backups import newest_backups
from pytest_pveha.terms.durations import limit
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.startup import start_order


@dataclass(frozen=True, slots=True)
class RestoredTier:
    """A tier that is restored completely."""

    name: str
    guests: Guests
    """In start order."""
    restore_rto: float
    """Seconds in which all of them must be back."""
    others: tuple[int | None, ...]
    """The bytes of the newest backup of each other guest of the cluster; None if it has none."""


def whole_tier(observer: Observer, name: str, restore_rto: float) -> RestoredTier:
    """Return the tier's guests in start order, and the backup sizes of all other guests."""
    site = observer.site
    rows = site.cluster.guests()

    def start_position(guest: Guest) -> tuple[float, int]:
        settings = site.copies.settings(guest.sid, rows[guest.sid].node) if guest.sid in rows else None
        return start_order((settings or {}).get("startup", "")), GuestId.of(guest.sid).vmid

    guests = Guests(sorted((guest for guest in site.guests if guest.tier == name), key=start_position))
    newest = newest_backups(site, rows).newest
    in_tier = set(guests.sids)
    others = [sid for sid, row in rows.items() if sid not in in_tier and not row.template]
    backup_sizes = tuple(newest[sid].size if sid in newest else None for sid in others)
    return RestoredTier(name, guests, restore_rto, backup_sizes)


class Budget:
    """The time that one restore test may take in a run, for all its guests together."""

    def __init__(self, observer: Observer, seconds: float) -> None:
        self._observer = observer
        self._seconds = seconds
        self._used = 0.0

    def begin(self) -> Callable[[], None]:
        """Begin to count a test's time, and return the function that ends it. Skips the test if no time is left."""
        if self._used >= self._seconds:
            why = f"backup.restore.budget ({limit(self._seconds)}) is used up, so this guest keeps its turn"
            Note(f"left to a later run: {why}", postponed=True).write_to(self._observer.write)
            pytest.skip(f"not applicable: {why}")
        clock = self._observer.site.clock
        begin = clock.now().mono

        def end() -> None:
            self._used += (clock.now().mono - begin) / SECOND

        return end

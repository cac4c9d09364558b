"""Tests of single guests take one VM and one container of each tier; restores as many as fit into their budget.

The guests take turns, the one with the oldest proof first. Among equals, the given order decides.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence

from pytest_pveha.clock import LiveClock
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.inventory import Inventory
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.results.history import History
from pytest_pveha.results.history.restores import last_restores
from pytest_pveha.run.selection.waivers import waives
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.system import System

Suits = Callable[[str], bool]
"""Says whether the guest with that id suits the test. It may ask the site, so it is called only for those in turn."""


def riskiest_first(guests: Sequence[Guest], systems: Mapping[str, System]) -> list[Guest]:
    """Return the guests, beginning with those about whose boot a test guest says least.

    A test guest runs Linux, and with UEFI it has neither their boot loader nor their variables.
    """

    def risk(guest: Guest) -> tuple[bool, bool]:
        system = systems.get(guest.id, System())
        return not system.linux, system.uefi

    return sorted(guests, key=risk, reverse=True)


def of_each_tier(guests: Sequence[Guest], suits: Suits) -> set[str]:
    """Return the first VM and the first container of each tier that suit; its first guest if none does."""
    chosen: dict[tuple[str, bool], str] = {}
    for guest in guests:
        if (kind := (guest.tier, GuestId.of(guest.id).is_vm)) not in chosen and suits(guest.id):
            chosen[kind] = guest.id
    tiers = {tier for tier, _ in chosen}
    return {*chosen.values(), *{one.tier: one.id for one in reversed(guests) if one.tier not in tiers}.values()}


def guests_in_turn(
    guests: Sequence[Guest], test: str, history: History, typed: str = "", suits: Suits = lambda sid: True
) -> list[str]:
    """Return the ids of the guests that the test takes in this run, in the given order.

    A guest that failed keeps its turn. One that the test didn't apply to has had it.

    Args:
        test: the test's id without a target.
        typed: the tests and ``-k`` expression on the command line. A guest whose number stands there is taken too.
    """
    turns: dict[str, str] = {}
    for run in history.entries:
        turns |= dict.fromkeys(run.tried, run.past.at if run.is_accepted else "")
        turns |= dict.fromkeys(run.accepted, run.past.at)
    due = sorted(guests, key=lambda guest: turns.get(f"{test}[{guest.id}]", ""))
    return _with_typed(guests, of_each_tier(due, suits), typed)


def restores_in_turn(
    model: Inventory,
    guests: Sequence[Guest],
    test: str,
    history: History,
    typed: str = "",
    suits: Suits = lambda sid: True,
    longer: Callable[[str], float] = lambda sid: 0.0,
) -> list[str] | None:
    """Return the guests that the restore test takes, like ``guests_in_turn``; None if the site has no budget for that.

    The first in turn is taken even if it doesn't fit. A guest that was never timed counts like the slowest one.

    Args:
        longer: returns the seconds that the size of such a guest's backup adds to the usual time; that is its least.
    """
    backup = model.backup
    if backup is None or backup.restore is None or backup.restore.budget is None:
        return None
    proven = {row.guest: place for place, row in enumerate(last_restores(history, GuestRestored.kind))}
    due = [guest.id for guest in guests if not backup.tiers or guest.tier in backup.tiers]
    known = {sid: seconds for sid in due if (seconds := history.seconds.get(f"{test}[{sid}]"))}
    slowest = max(known.values(), default=GuestRestored.takes)
    today = LiveClock().utc().date()
    waivers = [waiver for waiver in model.waivers if today <= waiver.expires]
    waived = {sid for sid in due if any(waives(waiver, f"{test}[{sid}]") for waiver in waivers)}
    chosen: set[str] = set()
    left = backup.restore.budget
    for sid in sorted((sid for sid in due if sid not in waived), key=lambda sid: proven.get(sid, -1)):
        seconds = known.get(sid) or max(slowest, GuestRestored.takes + longer(sid) if longer(sid) else 0.0)
        if (seconds <= left or not chosen) and suits(sid):
            chosen.add(sid)
            left -= seconds
    if not chosen and waived != {*due}:  # none suits, and the tests of one guest for each tier say why
        return None
    return _with_typed(guests, chosen | waived, typed) or None


def _with_typed(guests: Sequence[Guest], chosen: set[str], typed: str) -> list[str]:
    numbers = set(re.findall(r"\d+", typed))
    return [guest.id for guest in guests if guest.id in chosen or GuestId.of(guest.id).number in numbers]

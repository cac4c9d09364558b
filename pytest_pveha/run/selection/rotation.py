"""Tests of single guests take one VM and one container of each tier; restores as many as fit into their budget.

The record's model says whose turn it is (``Agenda``). Among equals, the given order decides.
"""

import re
from collections.abc import Callable, Collection, Mapping, Sequence

from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.guest_os import System
from pytest_pveha.terms.pytest_ids import PACKAGE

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
    suitable: dict[tuple[str, bool], str] = {}
    for guest in guests:
        kind = (guest.tier, GuestId.of(guest.id).is_vm)
        if kind not in suitable and suits(guest.id):
            suitable[kind] = guest.id
    chosen = set(suitable.values())
    covered_tiers = {tier for tier, _ in suitable}
    for guest in guests:
        if guest.tier not in covered_tiers:
            covered_tiers.add(guest.tier)
            chosen.add(guest.id)
    return chosen


def is_due(sid: str, test: str, agenda: Agenda) -> bool:
    """Return whether the record lacks that test of that guest."""
    return _id_in_record(test, sid) in agenda.due_tests


def _id_in_record(test: str, sid: str) -> str:
    return f"{test.removeprefix(PACKAGE)}[{sid}]"


def in_turn(guests: Sequence[Guest], test: str, agenda: Agenda) -> list[Guest]:
    """Return the guests in their order for that test: those that the record needs first, then the longest untried."""

    def turn(guest: Guest) -> tuple[bool, str]:
        return not is_due(guest.id, test, agenda), agenda.last_turns.get(_id_in_record(test, guest.id), "")

    return sorted(guests, key=turn)


def within_budget(
    sids: Sequence[str], budget: float, known: Mapping[str, float], longer: Callable[[str], float], suits: Suits
) -> set[str]:
    """Return the guests whose restores fit into so many seconds. The first that suits is taken even if it doesn't fit.

    Args:
        known: guest → the seconds of its last restore. One that was never timed counts like the slowest one.
        longer: returns the seconds that the size of a guest's backup adds to a usual restore; 0 if none.
    """
    slowest = max(known.values(), default=GuestRestored.takes)

    def estimated(sid: str) -> float:
        for_its_size = longer(sid)
        return max(slowest, GuestRestored.takes + for_its_size) if for_its_size else slowest

    chosen: set[str] = set()
    for sid in sids:
        seconds = known.get(sid) or estimated(sid)
        if (seconds <= budget or not chosen) and suits(sid):
            chosen.add(sid)
            budget -= seconds
    return chosen


def with_typed(guests: Sequence[Guest], chosen: Collection[str], typed: str) -> list[str]:
    """Return the chosen guests in their given order, with those whose number stands in the words ``typed``."""
    numbers = set(re.findall(r"\d+", typed))
    return [guest.id for guest in guests if guest.id in chosen or GuestId.of(guest.id).number in numbers]

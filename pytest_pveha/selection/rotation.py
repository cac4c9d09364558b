"""Tests of single guests take one guest of each tier. The guests take turns, the one with the oldest proof first."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_pveha.history import History
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.terms.guest_id import GuestId


def guests_in_turn(guests: Sequence[Guest], test: str, history: History, typed: str = "") -> list[str]:
    """Return the ids of the guests that the test takes in this run, in the inventory's order.

    A guest that failed keeps its turn. One that the test didn't apply to has had it.

    Args:
        test: the test's id without a target.
        typed: the tests and ``-k`` expression on the command line. A guest whose number stands there is taken too.
    """
    turns: dict[str, str] = {}
    for run in history.entries:
        turns |= dict.fromkeys(run.tried, run.past.at if run.is_accepted else "")
        turns |= dict.fromkeys(run.accepted, run.past.at)
    due: dict[str, str] = {}
    for guest in sorted(guests, key=lambda guest: turns.get(f"{test}[{guest.id}]", "")):
        due.setdefault(guest.tier, guest.id)
    numbers, chosen = set(re.findall(r"\d+", typed)), set(due.values())
    return [guest.id for guest in guests if guest.id in chosen or GuestId.of(guest.id).number in numbers]

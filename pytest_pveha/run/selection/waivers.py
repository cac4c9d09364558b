"""The inventory's waivers: which test each one names, and which have expired or name none."""

from collections.abc import Collection, Iterator
from datetime import date
from difflib import get_close_matches

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import InventoryError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.waivers import waivers_on, waives
from pytest_pveha.inventory.workload import Waiver
from pytest_pveha.terms.pytest_ids import function_of, without_target
lazy from pytest_pveha.judge.stand_ins import is_own
lazy from pytest_pveha.results.history import History


def in_force(inventory: InventoryFile, today: date | None = None) -> list[Waiver]:
    """Return the waivers that haven't expired. Each holds until its last day ends in this machine's time zone."""
    return waivers_on(today or LiveClock().utc().astimezone().date(), inventory)


def waiver_of(inventory: InventoryFile, test: str) -> Waiver | None:
    """Return the waiver in force that names that test."""
    return next((waiver for waiver in in_force(inventory) if waives(waiver, test)), None)


def expired(inventory: InventoryFile) -> Iterator[str]:
    """Yield a line for each waiver that no longer applies."""
    active = in_force(inventory)
    for waiver in inventory.model.waivers:
        if waiver not in active:
            yield f"the waiver for {waiver.test} expired on {waiver.expires.isoformat()}, so this test runs and counts"


def without_test(inventory: InventoryFile, tests: Collection[str]) -> list[int]:
    """Return the places of the active waivers that name none of these tests."""
    active = in_force(inventory)
    unused = [waiver for waiver in active if not any(waives(waiver, test) for test in tests)]
    return [place for place, waiver in enumerate(inventory.model.waivers) if waiver in unused]


def deleted_tests(history: History, tests: Collection[str]) -> set[str]:
    """Return the own tests that didn't pass when they last ran, and are gone. Only a waiver ends their failure.

    A test that has only moved to another file isn't gone: its old waiver would let it run.
    """
    functions = {function_of(test) for test in tests}
    unpassed = {test for test, at in history.tried.items() if history.accepted.get(test) != at}
    return {test for test in unpassed.union(history.failed) if is_own(test) and function_of(test) not in functions}


def refusal(inventory: InventoryFile, place: int, tests: Collection[str]) -> InventoryError:
    """Return the error for a waiver that names no test, with the closest one."""
    name = inventory.model.waivers[place].test
    of_same_function = [test for test in tests if without_target(test).endswith(without_target(name))]
    if "[" in name and of_same_function:
        known = sorted(of_same_function)
    else:
        known = sorted({without_target(test) for test in tests})
    closest = next(iter(get_close_matches(name, known, n=1, cutoff=0.0)), "")
    what = f"no test has the id {name}, so this waiver would let its test run; the closest is {closest}"
    return inventory.refuse(("waivers", place, "test"), what, f'"{closest}"' if "[" in closest else closest)

"""Which of the inventory's waivers hold on a day, and which test each one names."""

from datetime import date

from pytest_pveha.inventory.load import InventoryFile
from pytest_pveha.inventory.workload import Waiver
from pytest_pveha.terms.pytest_ids import PACKAGE, without_target


def waives(waiver: Waiver, test: str) -> bool:
    """Return whether the waiver names that test, with or without the target in brackets."""
    test = test.removeprefix(PACKAGE)
    name = waiver.test.removeprefix(PACKAGE)
    return name in (test, without_target(test))


def waivers_on(day: date, inventory: InventoryFile) -> list[Waiver]:
    """Return the waivers that haven't expired before that day."""
    return [waiver for waiver in inventory.model.waivers if day <= waiver.expires]

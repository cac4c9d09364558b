"""Every code of a finding."""

from difflib import get_close_matches
from importlib import import_module
from pkgutil import walk_packages

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.terms.finding import CODES, Code

_PARTS = ("terms", "judge", "observe", "readiness", "faults", "staging.healing", "scenario", "run")
"""The parts of the package that define codes."""


def every_code() -> dict[str, Code]:
    """Return the codes by their names, with those of the extensions that are loaded."""
    for part in _PARTS:
        package = import_module(f"pytest_pveha.{part}")
        for module in walk_packages(package.__path__, f"{package.__name__}."):
            import_module(module.name)
    return {code.name: code for code in CODES}


def closest(name: str) -> str:
    """Return the code whose name is most like this one."""
    return get_close_matches(name, every_code(), n=1, cutoff=0.0)[0]


def check_levels(inventory: InventoryFile) -> None:
    """Check that the inventory changes the levels only of codes that allow it.

    Raises:
        InventoryError: it doesn't.
    """
    codes = every_code() if inventory.model.levels else {}
    for name in inventory.model.levels:
        if name not in codes:
            what = f"no finding has this code; the closest is {closest(name)}, and `pveha list --codes` shows all"
            raise inventory.refuse(("levels", name), what)
        if not codes[name].adjustable:
            what = "this finding ends or refuses a test, so its level can't change; waive the test instead"
            raise inventory.refuse(("levels", name), what)

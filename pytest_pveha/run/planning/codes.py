"""Every code of a finding."""

import re
from collections.abc import Iterator
from importlib import import_module
from itertools import chain
from pathlib import Path
lazy from difflib import get_close_matches

from pytest_pveha.terms.finding import CODES, Code
lazy from pytest_pveha.inventory import InventoryFile

_PACKAGE = Path(__file__).parents[2]
_PARTS = ("terms", "judge", "observe", "readiness", "faults", "staging/healing", "scenario", "run")
"""The parts of the package that define codes."""


def every_code() -> dict[str, Code]:
    """Return the codes by their names, with those of the extensions that are loaded."""
    for file in _files():
        _import(file)
    return _defined()


def code_named(name: str) -> Code | None:
    """Return the code with that name. Importing all parts takes seconds, so files that spell it out are tried first."""
    as_first_argument = re.compile(rf'\(\s*"{re.escape(name)}",')
    likely = (file for file in _files() if as_first_argument.search(file.read_text(encoding="utf-8")))
    for file in chain(likely, _files()):
        _import(file)
        if code := _defined().get(name):
            return code
    return None


def _files() -> Iterator[Path]:
    for part in _PARTS:
        yield from sorted((_PACKAGE / part).rglob("*.py"))


def _import(file: Path) -> None:
    module = ".".join(file.relative_to(_PACKAGE.parent).with_suffix("").parts)
    import_module(module.removesuffix(".__init__"))


def _defined() -> dict[str, Code]:
    return {code.name: code for code in CODES}


def closest(name: str) -> str:
    """Return the code whose name is most like this one."""
    return get_close_matches(name, every_code(), n=1, cutoff=0.0)[0]


def check_levels(inventory: InventoryFile) -> None:
    """Check that the inventory changes the levels only of codes that allow it.

    Raises:
        InventoryError: it doesn't.
    """
    for name in inventory.model.levels:
        code = code_named(name)
        if code is None:
            what = f"no finding has this code; the closest is {closest(name)}, and `pveha list --codes` shows all"
            raise inventory.refuse(("levels", name), what)
        if not code.adjustable:
            what = "this finding ends or refuses a test, so its level can't change; waive the test instead"
            raise inventory.refuse(("levels", name), what)

"""Every code of a finding."""

from __future__ import annotations

from importlib import import_module
from pkgutil import walk_packages

from pytest_pveha.terms.finding import CODES, Code

_PARTS = ("terms", "judge", "observe", "readiness", "faults", "healing", "scenario", "run")
"""The parts of the package that define codes."""


def every_code() -> dict[str, Code]:
    """Return the codes by their names, with those of the extensions that are loaded."""
    for part in _PARTS:
        package = import_module(f"pytest_pveha.{part}")
        for module in walk_packages(package.__path__, f"{package.__name__}."):
            import_module(module.name)
    return {code.name: code for code in CODES}

"""All faults and their verbs. Importing this module imports each file of this folder, which registers its own."""

from collections.abc import Mapping
from importlib import import_module
from pkgutil import iter_modules
from typing import Any

from pytest_pveha import faults
from pytest_pveha.base.errors import UsageError
from pytest_pveha.faults.fault import FAULTS, Fault
from pytest_pveha.faults.fixture import Faults
from pytest_pveha.faults.shell_fault import TYPE_PREFIX, ShellFault

__all__ = ["FAULTS", "Faults", "by_kind", "from_plan", "healing_class"]


def by_kind() -> dict[str, type[Fault]]:
    """Return each fault's class by its kind, such as ``power-cut``."""
    return {fault.kind: fault for fault in FAULTS.values()}


def healing_class(type_name: str) -> type[Fault] | None:
    """Return the class that heals a journal's fault of this type; None if this installation has none."""
    if type_name.startswith(TYPE_PREFIX):
        return ShellFault
    return FAULTS.get(type_name)


def from_plan(kind: str, values: Mapping[str, Any], package: str = "") -> Fault:
    """Return the fault of a plan line, so that it can be healed.

    Args:
        values: the fault's fields from JSON. Lists become tuples.
        package: name and version of the fault's package if it isn't ours.

    Raises:
        UsageError: this installation doesn't know the fault, or knows other fields; says what to install.
    """
    fault_class = healing_class(kind)
    if fault_class is None and package:
        raise UsageError(
            f"{kind} is a fault of the package {package}, which is not installed for this Python, or does not name "
            f"its module under the entry point group pytest_pveha; install it so, then `pveha heal` again"
        )
    if fault_class is None:
        raise UsageError(
            f"the journal plans a fault of kind {kind!r}; this version can heal {', '.join(sorted(FAULTS))}. "
            f"Heal with the version that made it"
        )
    try:
        return fault_class(**{name: _frozen(value) for name, value in values.items()})
    except TypeError as error:
        raise UsageError(
            f"the journal's plan of a {kind} cannot be used ({error}); heal with the version that made it"
            + (f", which is {package}" if package else "")
        ) from None


def _frozen(value: Any) -> Any:
    if isinstance(value, list):
        return tuple(_frozen(item) for item in value)
    return value


for _file in iter_modules(faults.__path__):
    import_module(f"{faults.__name__}.{_file.name}")

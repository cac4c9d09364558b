"""Load a site's own faults, measures, readiness checks and drivers from installed packages.

A package lists its modules under the entry point group ``pytest_pveha``. Importing a module registers what it defines.
"""

from collections.abc import Callable
from functools import cache
from importlib.metadata import entry_points

from pytest_pveha.base.errors import UsageError

GROUP = "pytest_pveha"


@cache
def load() -> dict[str, str]:
    """Import every extension and return its top-level module → its package's name and version.

    Call this once an inventory is given: other projects that use pytest shouldn't pay for it.

    Raises:
        UsageError: one of them can't be imported.
    """
    packages, trouble = _import_all()
    if trouble:
        raise UsageError("; ".join(trouble))
    return packages


def load_usable(tell: Callable[[str], None]) -> None:
    """Import the extensions that can be imported, and call ``tell`` with a message about each of the others."""
    _, trouble = _import_all()
    for text in trouble:
        tell(text)


@cache
def usable() -> dict[str, str]:
    """Return what ``load`` does, without the extensions that can't be imported."""
    return _import_all()[0]


def package_of(module: str) -> str:
    """Return the name and version of the package that a module belongs to; empty for our own modules."""
    return load().get(module.partition(".")[0], "")


def is_named(module: str) -> bool:
    """Return whether an entry point names that very module, so that every process that loads extensions has it."""
    return any(entry.module == module for entry in entry_points(group=GROUP))


def _import_all() -> tuple[dict[str, str], list[str]]:
    """Import all extensions. Return top-level module → package for those that load, and a message for each other."""
    packages = dict[str, str]()
    trouble = list[str]()
    for entry in sorted(entry_points(group=GROUP), key=lambda entry: entry.name):
        package = f"{entry.dist.name} {entry.dist.version}" if entry.dist else entry.name
        try:
            entry.load()
        except Exception as error:
            trouble.append(
                f"the extension {entry.name} of {package} can't be loaded: {type(error).__name__}: {error}; "
                f"correct it, or uninstall the package"
            )
            continue
        packages[entry.module.partition(".")[0]] = package
    return packages, trouble

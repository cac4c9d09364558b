"""All readiness checks. Each file of this folder registers its own; those that block can refuse faults."""

from importlib import import_module
from pkgutil import iter_modules

from pytest_pveha import readiness
from pytest_pveha.handles.site import Site
from pytest_pveha.readiness.check import PARTS, REGISTERED, Check

for _file in iter_modules(readiness.__path__):
    import_module(f"{readiness.__name__}.{_file.name}")


def checks_about(part: str) -> tuple[Check, ...]:
    """Return the checks about that part of the site in the order in which they run.

    They run by file name and then by line; a check with ``after`` follows the one that it names.
    """
    checks = REGISTERED[part]
    numbers = {name: number for number, name in enumerate(checks)}

    def sort_key(check: Check) -> list[tuple[str, int]]:
        key_of_predecessor = sort_key(checks[check.after]) if check.after else []
        return [*key_of_predecessor, (check.ask.__module__, numbers[check.name])]

    return tuple(sorted(checks.values(), key=sort_key))


def blocking_checks(site: Site) -> list[Check]:
    """Return the checks that can refuse faults on this site."""
    checks = []
    for part, site_has_it in PARTS.items():
        if site_has_it(site):
            checks += [check for check in checks_about(part) if check.blocks]
    return checks

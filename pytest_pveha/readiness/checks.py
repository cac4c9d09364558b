"""All readiness checks. Each file of this folder registers its own; those that block can refuse faults."""

from importlib import import_module
from pkgutil import iter_modules

from pytest_pveha import readiness
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.passes import Pass
from pytest_pveha.readiness.check import PARTS, REGISTERED, Check, CheckResult
from pytest_pveha.readiness.silent import each_node_asked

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


def run_checks(observer: Observer, *, after_faults: bool = False, looking: Pass | None = None) -> list[CheckResult]:
    """Run every blocking check that applies to the site. Waits only once for silent nodes.

    Args:
        after_faults: tolerate what our own faults leave for a while, such as a replication that has failed once.
        looking: a new pass in which the caller asks more afterwards; by default one of its own.
    """
    with each_node_asked(observer, looking):
        return blocking_checks(observer, after_faults=after_faults)


def blocking_checks(observer: Observer, *, after_faults: bool = False) -> list[CheckResult]:
    """Run the blocking checks like ``run_checks``, within the caller's own ``each_node_asked``."""
    parts = [part for part, site_has_it in PARTS.items() if site_has_it(observer.site)]
    results = []
    for part in parts:
        for check in checks_about(part):
            if check.blocks:
                question = check.ask_again if after_faults and check.ask_again else check.ask
                results.append(CheckResult(check, ask(question, observer)))
    return results

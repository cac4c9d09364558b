"""Ask the site, before a run has its tests, which guests and nodes have what these tests need."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer
from pytest_pveha.passes import one_pass
from pytest_pveha.run.read_only import visited
from pytest_pveha.scenario.target_needs import Asked, Need


@contextmanager
def targets_asked(inventory: InventoryFile, of: str) -> Iterator[Callable[[Iterable[Need], str], bool]]:
    """Yield a function that says whether a ``guest`` or ``node`` has all it needs. Its first call reaches the site.

    That call raises a PvehaError if the site doesn't respond.
    """
    with ExitStack() as stack:

        @cache
        def asked() -> Asked:
            site = stack.enter_context(visited(inventory))
            stack.enter_context(one_pass(site.clock))
            site.cluster.membership()
            return Asked(inventory.model, Observer(site, lambda kind, data: None))

        yield lambda needs, name: not any(need.lacked_by(asked(), name) for need in needs if need.of == of)

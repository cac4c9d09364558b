"""Which restore tests boot their copies together: those of one node's guests, because these fail together."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from pytest_pveha.run.selection.suite_test import Pin, SuiteTest

FIXTURE: Final = "copy_of"


def in_groups(tests: Sequence[SuiteTest], homes: Callable[[], Mapping[str, str]]) -> list[SuiteTest]:
    """Set each restore test's ``group``, and return the tests so that those of a group follow its first.

    ``homes`` asks the site for each production guest's node.
    """
    restores = [test for test in tests if FIXTURE in test.fixtures and test.footprint.guest]
    node_of = homes() if len(restores) > 1 else {}
    groups: dict[tuple[str, str], list[SuiteTest]] = {}
    for test in restores:
        sid = test.footprint.guest
        groups.setdefault((test.place, node_of.get(sid, sid)), []).append(test)
    for group in groups.values():
        for test in group:
            test.group = tuple(group)
            test.pin = group[0].pin
    return with_groups(tests)


def with_groups(tests: Iterable[SuiteTest]) -> list[SuiteTest]:
    """Return the tests, each with the others of its group."""
    whole: dict[SuiteTest, None] = {}
    for test in tests:
        whole |= dict.fromkeys(test.group or [test])
    return list(whole)


def stays_empty(tests: Sequence[SuiteTest], node: str) -> bool:
    """Return whether the last test that hits a node has emptied this one."""
    last = next((test.pin for test in reversed(tests) if test.pin.node), Pin())
    return last.emptied and last.node == node and not last.refused


def before_the_return(tests: Sequence[SuiteTest], early: Collection[SuiteTest]) -> list[SuiteTest]:
    """Return the tests with these restores before the first for which production returns, and unpin them."""
    returns_at = next(place for place, test in enumerate(tests) if test.pin.all_at_home)
    late = tests[returns_at:]
    for test in early:
        test.pin = Pin()
    return [*tests[:returns_at], *sorted(late, key=lambda test: test not in early)]


def with_neighbours(sids: Collection[str], homes: Mapping[str, str | None]) -> frozenset[str]:
    """Return the guests, and all others on their nodes."""
    nodes = {homes.get(sid) for sid in sids} - {None}
    return frozenset(sids).union(sid for sid, node in homes.items() if node in nodes)

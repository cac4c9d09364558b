"""Which nodes a run has tested. A failover shows nothing about the watchdog or the boot of any other node."""

from collections.abc import Sequence
from typing import Final

from pytest_pveha.judge import scene
from pytest_pveha.judge.records import RunFacts, TestFacts, mapping
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.terms.fault_kinds import fault_kind
from pytest_pveha.terms.verdicts import UNCOUNTED, worst

UNTESTED: Final = "not proven"

NO_TURN: Final = "node passed over"
"""The id under which a verdict lists why a node wasn't chosen for tests."""


def node_verdicts(tests: Sequence[JudgedTest], facts: RunFacts) -> dict[str, str]:
    """Return for each node of the site the worst verdict of the tests that were to take it down.

    An accepted test counts only if the node really went down, and not by a clean shutdown.
    """
    nodes = mapping((facts.found or {}).get("nodes"))
    verdicts: dict[str, list[str]] = {node: [] for node in sorted(nodes)}
    for test in tests:
        if test.id not in facts.tests or test.verdict in (UNTESTED, *UNCOUNTED):
            continue
        for node in verdicts.keys() & _concerned(facts.tests[test.id], test.verdict):
            verdicts[node].append(test.verdict)
    return {node: worst(of_node, default=UNTESTED) for node, of_node in verdicts.items()}


def _concerned(test: TestFacts, verdict: str) -> set[str]:
    """Return the nodes, and perhaps guests, for which the test's verdict counts.

    A failure counts for all that a fault was to take down. A pass counts only for nodes that were lost suddenly, and
    have rebooted.
    """
    aimed_at = set[str]()
    lost_suddenly = set[str]()
    for fault in test.faults:
        if fault.was_injected and not fault.trial:
            aimed_at.update(fault.down)
            if not fault_kind(fault.proves).shuts_node_down:
                lost_suddenly.update(fault.down)
    if verdict != "accepted":
        return aimed_at
    return scene.reset(test) & lost_suddenly if test.scene.nodes else set()

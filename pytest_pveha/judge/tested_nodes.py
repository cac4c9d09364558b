"""Which nodes a run has tested. A failover shows nothing about the watchdog or the boot of any other node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pytest_pveha.judge import scene
from pytest_pveha.judge.coverage import CoveringTest
from pytest_pveha.judge.records import RunFacts, TestFacts, mapping
from pytest_pveha.terms.verdicts import UNCOUNTED, worst

UNTESTED: Final = "not proven"

NO_TURN: Final = "node passed over"
"""The id under which a verdict lists why a node wasn't chosen for tests."""

_PLANNED: Final = ("clean-reboot", "clean-power-off", "update")


def node_verdicts(tests: Sequence[CoveringTest], facts: RunFacts) -> dict[str, str]:
    """Return for each node of the site the worst verdict of the tests that were to take it down.

    An accepted test counts only if the node really went down, and not by a clean shutdown.
    """
    found: dict[str, list[str]] = {node: [] for node in sorted(mapping((facts.found or {}).get("nodes")))}
    for test in tests:
        if test.id not in facts.tests or test.verdict in (UNTESTED, *UNCOUNTED):
            continue
        for node in found.keys() & _concerned(facts.tests[test.id], test.verdict):
            found[node].append(test.verdict)
    return {node: worst(verdicts, default=UNTESTED) for node, verdicts in found.items()}


def _concerned(test: TestFacts, verdict: str) -> set[str]:
    injected = [fault for fault in test.faults if "fault.inject" in fault.kinds and not fault.trial]
    if verdict != "accepted":
        return {name for fault in injected for name in fault.down}
    if not test.scene.nodes:
        return set()
    return scene.reset(test) & {name for fault in injected if fault.proves not in _PLANNED for name in fault.down}

"""What the readiness checks that refuse no fault say about a future run."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.ready_checks import other_checks, standby_checks


def ask_configuration(inventory: InventoryFile, observer: Observer) -> Iterator[PreflightAnswer]:
    """Yield an answer for each finding, and one for each check that has none. A failure rejects the run.

    A check that can't tell decides nothing, so it is a warning here.
    """
    for result in (*other_checks(inventory, observer, interlock=False), *standby_checks(inventory, observer)):
        title, findings = result.check.title, inventory.levels.of(result.findings)
        if not findings:
            yield PreflightAnswer("yes", title, result.answer.saw)
        for finding in findings:
            fails = finding.counts and finding.verdict == "rejected"
            yield replace(PreflightAnswer.of(title, finding, blocks=False), warns=not fails, rejects=fails)


def risks_of_versions(answers: Iterable[PreflightAnswer]) -> list[str]:
    """Return what the approver of a run must know if the nodes' versions differ."""
    if not any(answer.finding and answer.finding.code == "versions" for answer in answers):
        return []
    return ["The nodes' versions differ, so guests may migrate to older packages. Proxmox doesn't guarantee that."]

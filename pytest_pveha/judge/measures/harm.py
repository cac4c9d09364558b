"""Harm that the fault should not do: resets of other nodes, and findings of audits.

Method: contributing/judging.md.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, counted
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.registry import Definition, HasName, Measure, names
from pytest_pveha.judge.scene import reset_since

RESET_AUDITS: Final = ("boot_ids", "collateral_resets")
"""Audits that compare every other node's boot_id with the one at the beginning of the run."""


def judge_collateral_resets(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many nodes besides the victims have another boot_id than before the first fault.

    The audits that compare all boot ids give the upper bound. Without their clear answer there is none.
    """
    victims = {fault.node for fault in test.faults if fault.node}
    victims.update(strings(params.get("except")))
    reset = reset_since(test, min(test.injection_times(), default=0)) - victims
    answers = {audit.answer for audit in test.audits if audit.audit in RESET_AUDITS}
    if reset:
        audits_agree = answers in ({"yes"}, {"no"})  # otherwise further nodes may have been reset
        return counted(len(reset), len(reset) if audits_agree else None)
    if not answers:
        raise Inconclusive("nobody compared the other nodes' boot_ids with those they had before")
    # an audit has seen a reset that the journal's boot ids don't show
    if "no" in answers:
        return counted(1, None)
    return counted(0, 0 if answers == {"yes"} else None)


@Definition(
    judge_collateral_resets,
    "count",
    above="{value} of the nodes that should have stayed up were reset",
    title="other nodes reset",
    without_proxmox=True,
    remedy="Read the other node's journal from before its reset, above all corosync and watchdog-mux",
)
def collateral_resets(*expected: HasName) -> Measure:
    """How many nodes besides the fault's own and the expected ones were reset."""
    return Measure(params={"except": names(expected)})


def judge_violations(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many audits found harm. Those that couldn't tell, or are missing, raise the upper bound."""
    wanted = strings(params.get("audits"))
    audits = [audit for audit in test.audits if not wanted or audit.audit in wanted]
    if not audits:
        raise Inconclusive("no audit was made")
    failed = sum(audit.answer == "no" for audit in audits)
    undecided = sum(audit.answer not in ("yes", "no") for audit in audits)
    missing = set(wanted) - {audit.audit for audit in audits}
    return counted(failed, failed + undecided + len(missing))


@Definition(
    judge_violations,
    "count",
    above="{value} of the checks failed",
    title="harm found by audits",
    without_proxmox=True,
    remedy="Read what each audit found in the test's details",
)
def violations(audits: Iterable[HasName]) -> Measure:
    """How many of these audits failed."""
    return Measure(params={"audits": names(audits)})

"""What the results of trials say about a site."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from pytest_pveha.judge import recorded_findings
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import RunOpen, Trial
from pytest_pveha.terms.finding import Finding, define, some
from pytest_pveha.terms.production import CABLE_TRIALS, GUEST_TRIALS, NETWORK_TRIALS

_FAILED: Final = {
    "hardware": define(
        "hardware-trial-failed",
        "a test guest with the hardware of {guests} ({tried}) doesn't boot on {subject}",
        "Don't restart these guests. Read the start task on {subject}, and repair or downgrade what was updated there",
    ),
    "migration": define(
        "migration-trial-failed",
        "a test guest with the hardware of {guests} ({tried}) doesn't migrate from {peer} to {subject} unharmed",
        "Don't migrate these guests. Read the migration's task, and compare the kernel and QEMU of both nodes",
    ),
    "network": define(
        "network-trial-failed",
        "the guests' network {tried} doesn't work on {subject}",
        "Compare the VLANs and the MTU of that node's bridge, uplink and switch ports with those of the other nodes",
    ),
    "cable": define(
        "cable-trial-failed",
        "the guests' network {tried} doesn't pass {member} of {subject}",
        "Give the switch port of {member} the VLANs and the MTU of the bond's other ports, and check its cable",
    ),
    "backup": define(
        "backup-trial-failed",
        "the backup and restore of a running test guest ({tried}) fails on {subject}",
        "Read that task on {subject}, and repair the cause before the next backup job begins",
    ),
}
BROKE_OFF: Final = "all that was planned"
"""The subject of the result with which an error has ended a trial."""
_OF_ALL_NODES: Final = re.compile(r"\[all(-\d+)?\]$")
NOT_SHOWN: Final = define(
    "trial-not-shown",
    "the {what} trial doesn't cover {tried} on {subject}",
    "Remove the cause that the details name, or try it with a guest of your own",
    "warning",
)


def findings(results: Iterable[Trial]) -> list[Finding]:
    """Return a finding for each result that didn't pass. What we couldn't try is no fault of the site, and warns."""
    return [_finding(result) for result in results if result.outcome != Trial.PASSED]


def is_made_up_for(result: Trial, later_steps: Sequence[TestFacts]) -> bool:
    """Return whether a later attempt has told what this result couldn't. A failure is never made up for."""
    if result.outcome != Trial.UNKNOWN:
        return False
    for step in later_steps:
        again = [later for later in step.trials if later.what == result.what and not step.stood_still]
        if result.subject != BROKE_OFF:
            if any(_place(later) == _place(result) and later.outcome != Trial.UNKNOWN for later in again):
                return True
        elif again and all(later.subject != BROKE_OFF for later in again):
            is_for_all_nodes = _OF_ALL_NODES.search(step.id) is not None
            if is_for_all_nodes or result.node in [later.node for later in again]:
                return True
    return False


def _place(result: Trial) -> tuple[str, ...]:
    return result.subject, result.node, result.peer, result.member


def ungranted(opened: RunOpen) -> list[tuple[str, Finding]]:
    """Return the trials that the consent has left out, each with that reason."""
    rows = recorded_findings.left_out(opened, "not_asked")
    kinds = (GUEST_TRIALS, NETWORK_TRIALS, CABLE_TRIALS)
    return [(name, why) for name, _, why in rows if why.fields.get("kind") in kinds]


def shown(results: Iterable[Trial]) -> str:
    """Return what has passed on which nodes, in words; empty if nothing has."""
    nodes: dict[str, set[str]] = {}
    for result in results:
        if result.outcome == Trial.PASSED:
            nodes.setdefault(_tried(result), set()).add(result.node)
    return some([f"{subject} on {', '.join(sorted(names))}" for subject, names in nodes.items()])


def worst_of_networks(results: Iterable[Trial]) -> dict[str, str]:
    """Return each network with its worst outcome on any node."""
    outcomes: dict[str, list[str]] = {}
    for result in results:
        if result.what == "network":
            outcomes.setdefault(result.subject, []).append(result.outcome)
    worst_first = (Trial.FAILED, Trial.UNKNOWN, Trial.PASSED)
    return {network: min(seen, key=worst_first.index) for network, seen in outcomes.items()}


def _finding(result: Trial) -> Finding:
    if result.outcome == Trial.FAILED and result.what in _FAILED:
        code = _FAILED[result.what]
        where = {"member": result.member} if result.member else {"peer": result.peer}
        return code(result.node, result.detail, tried=result.subject, guests=list(result.guests), **where)
    return NOT_SHOWN(result.node or "any node", result.detail, what=result.what, tried=_tried(result))


def _tried(result: Trial) -> str:
    return f"{result.subject} over {result.member}" if result.member else result.subject

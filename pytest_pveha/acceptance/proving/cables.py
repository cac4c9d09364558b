"""What the cable trial adds to a node's own proof. Like that proof, its result outlasts updates.

A failure fails the node, and a granted trial must come to its end. Without the trial the node is still proven, as it
was before the trial existed, and the record lists its cables as untested.
"""

from collections.abc import Iterable
from typing import Final

from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.trials import BROKE_OFF
from pytest_pveha.terms import words
from pytest_pveha.terms.configuration import Topic
from pytest_pveha.terms.pytest_ids import without_target

_STEP: Final = "cable_trial"


def is_failure(result: Result) -> bool:
    return without_target(result.id) == _STEP and result.outcome.is_failure


def failure(site: Evidence, node: str) -> ProofGap | None:
    """Return the gap of a node whose cable trial has failed, and hasn't passed since."""
    for result in site.fresh:
        if result.id == _step(node) and is_failure(result):
            remedy = words.as_sentence(result.cause.remedy) if result.cause else ""
            return gaps.CABLE_FAILED(words.as_sentence(result.reason or ""), remedy, result)
    return None


def broken_off(site: Evidence, node: str, loss: SourceRun) -> ProofGap | None:
    """Return the gap of a node whose trial broke off in the run of its loss, unless another result counts."""
    if _has_passed(site, node):
        return None
    for result in loss.results:
        for finding in result.findings if result.id == _step(node) else ():
            if finding.fields.get("tried") == BROKE_OFF:
                return gaps.CABLES_UNCLEAR(finding.details)
    return None


def tried(site: Evidence) -> list[str]:
    """Return the nodes on which every member has carried every network, in a trial that counts."""
    return [node for node in sorted(site.nodes) if _has_passed(site, node)]


def untried(site: Evidence) -> list[str]:
    """Return the other nodes, without those whose guests use no bond, and those whose failure the record tells."""
    if site.inventory.model.standby is not None:
        return []
    without_result = [node for node in sorted(site.nodes) if not _has_passed(site, node) and not failure(site, node)]
    return [node for node in without_result if not _has_no_bond(site, node)]


def _step(node: str) -> str:
    return f"{_STEP}[{node}]"


def _has_passed(site: Evidence, node: str) -> bool:
    """Return whether the node's newest trial left nothing out, and counts.

    A change of its network ends that, and so does a guest in a network that the trial didn't know.
    """
    for result in site.tests.counted:
        if result.id == _step(node) and result.is_accepted and not result.findings:
            network = [one for one in result.run.settings if (one.topic, one.subject) == (Topic.NETWORK, node)]
            if not _networks(answer.forecast for answer in site.answers.values()) <= _known_in(result.run):
                return False
            return not (site.why_own_proof_ended(node, result.run) or site.why_reconfigured(result.run, network))
    return False


def _known_in(run: SourceRun) -> set[str]:
    """Return the networks of the run's guests. Without HA guests, it has also tried unused ones."""
    come_back = run.verdict.come_back
    unused = come_back.networks if come_back and come_back.networks else ()
    return _networks(run.forecasts.values()).union(unused)


def _networks(guests: Iterable[GuestRecovery]) -> set[str]:
    return {network for guest in guests for network in guest.outlook.networks}


def _has_no_bond(site: Evidence, node: str) -> bool:
    """Return whether the newest run that has looked found no cables to try there."""
    for run in reversed(site.runs):
        if run.opened.bonded_nodes is not None and node in run.nodes:
            return node not in run.opened.bonded_nodes and node not in site.inventory.never_touch
    return False

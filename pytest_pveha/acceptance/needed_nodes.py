"""Decides which nodes are proven. A node is proven once the cluster has passed a test of its sudden loss."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from pytest_pveha.acceptance.needed_tests import repetition
from pytest_pveha.acceptance.needs import QUICK, NeededProof, ProvingRun, explained
from pytest_pveha.acceptance.results import FAILED as FAILURES
from pytest_pveha.acceptance.results import results_of
from pytest_pveha.acceptance.situation import SiteRuns
from pytest_pveha.acceptance.sources import SourceRun
from pytest_pveha.judge.records import dicts, mapping
from pytest_pveha.results.report.words import word
from pytest_pveha.run import evacuations
from pytest_pveha.terms import left_out
from pytest_pveha.terms.completeness import FAILED, MISSING, NODE, PROVEN, UNPROVABLE, AcceptanceCriterion
from pytest_pveha.terms.finding import Finding

_TOO_COSTLY: Final = frozenset({*evacuations.NOT_GRANTED, evacuations.DOWNTIME_NOT_GRANTED.name})
_LASTING: Final = _TOO_COSTLY | {evacuations.NO_ROOM.name, evacuations.MUST_NOT_STOP.name}
"""The refusals to empty a node that last until somebody changes the site or widens the consent."""


def nodes(site: SiteRuns) -> Iterator[NeededProof]:
    """Yield each node that the cluster has, or that the inventory claims."""
    return (_node(site, name) for name in sorted(site.staleness.nodes))


def last_test(site: SiteRuns, node: str) -> SourceRun | None:
    """Return the newest run that took the node down, or failed at it."""
    return next((run for run in reversed(site.runs) if node in run.tested_nodes), None)


def _node(site: SiteRuns, node: str) -> NeededProof:
    required = partial(AcceptanceCriterion, NODE, node, node)
    if node not in site.inventory.model.nodes:
        return NeededProof(required(MISSING, "The inventory doesn't list it."))
    if node not in site.staleness.members:
        return NeededProof(required(MISSING, "The inventory lists it, but the cluster has no such node."))
    last = last_test(site, node)
    for result in site.fresh:
        is_its_test = result.run is last and node in result.targets and last.node_verdicts[node] in FAILURES
        if is_its_test and result.verdict in FAILURES:
            return NeededProof(required(FAILED, "A test that took it down was rejected."), repetition(site, result))
    doubt = _doubt(site, node, last) if last else ""
    if last and not doubt:
        return NeededProof(required(PROVEN), since=last)
    if node in site.inventory.never_touch:
        return NeededProof(required(UNPROVABLE, "The consent protects it from all tests (consent.never_touch)."))
    refusal = _refusal(site, node)
    if refusal and refusal.code in _LASTING:
        return NeededProof(required(UNPROVABLE, explained(refusal)), lacks_consent=refusal.code in _TOO_COSTLY)
    doubt = explained(refusal) if refusal else doubt
    if _waits_for_others(site, node, last):
        return NeededProof(required(MISSING, doubt), ProvingRun(node=node))
    if not refusal and _was_passed_over(site, node):
        why = (
            "It was its turn, but none of the classic tests can take it down: they need an HA guest that can run there."
        )
        return NeededProof(required(UNPROVABLE, why))
    return NeededProof(required(MISSING, doubt), QUICK)


def _doubt(site: SiteRuns, node: str, run: SourceRun) -> str:
    """Return why that run's test of the node doesn't count; empty if it does."""
    if run.node_verdicts[node] != "accepted":
        return "Its last test wasn't accepted."
    hitting = [result for result in results_of(run) if node in result.targets and result.verdict == "accepted"]
    stale = site.staleness.of_runs[run] or next(filter(None, map(site.staleness.of, hitting)), "")
    return f"Its last test no longer counts. {stale}" if stale else ""


def _is_free_to_choose(run: SourceRun, node: str) -> bool:
    """Return whether the run took a node down, and could have chosen this one."""
    rows = dicts(run.opened.get("not_selected"))
    is_for_one = any(mapping(row.get("finding")).get("code") == left_out.OTHER_NODE.name for row in rows)
    is_granted = all(row.get("id") != f"consent: node {node}" for row in rows)
    return bool(run.tested_nodes) and is_granted and not is_for_one


def _refusal(site: SiteRuns, node: str) -> Finding | None:
    """Return why the newest run that considered the node didn't empty it."""
    for run in reversed(site.fresh_runs):
        findings = (Finding.from_json(mapping(row.get("finding"))) for row in dicts(run.verdict.get("not_proven")))
        for finding in findings:
            if finding.subject == node and finding.code in (*_LASTING, evacuations.MOVES_UNKNOWN.name):
                return finding
        if _is_free_to_choose(run, node):
            break
    return None


def _waits_for_others(site: SiteRuns, node: str, last: SourceRun | None) -> bool:
    """Return whether a proven node would have its turn before this one; see ``history.turns``."""
    turns = [run for run in site.runs if run is last or node in run.not_emptied]
    if not turns or (turns[-1] is last and last.node_verdicts[node] != "accepted"):
        return False
    for other in site.inventory.model.nodes.keys() - {node}:
        run = last_test(site, other)
        if run and run.path.name <= turns[-1].path.name and not _doubt(site, other, run):
            return True
    return node in turns[-1].not_emptied


def _was_passed_over(site: SiteRuns, node: str) -> bool:
    """Return whether the newest run of the preset rather repeated a proven node. Its plan found this one unfit."""
    runs = [run for run in site.fresh_runs if run.is_preset and _is_free_to_choose(run, node)]
    if not runs or word(runs[-1].past.verdict) != "accepted":
        return False
    earlier = [run for run in site.fresh_runs if run.path.name < runs[-1].path.name]
    verdicts = {name: run.node_verdicts[name] for run in earlier for name in run.tested_nodes}
    if "accepted" in (verdicts.get(node), runs[-1].node_verdicts.get(node)):  # only an objective has changed since
        return False
    return all(verdicts.get(name) == "accepted" for name in runs[-1].tested_nodes)

"""A node's proof is a list of trials that passed. The baseline says which ones it must have."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.terms.finding import define, some
from pytest_pveha.terms.production import GUEST_TRIALS
from pytest_pveha.terms.refusals import refusal

NOTHING_TO_SHOW: Final = define(
    "update-unprovable",
    "test guests can't show on the old software what would prove a node on the new one",
    "Remove the cause that the message names; `pveha run` shows the same trials. To update without the network trial, "
    "remove `network-trials` from consent.faults",
    "unsafe",
)

_BACKUP: Final = "backup"
"""The baseline has this trial on one node only, because all nodes write to the same backup storage."""


def name_of(result: Trial) -> str:
    return f"{result.what} ({result.subject})"


def passed(results: Iterable[Trial], node: str) -> list[str]:
    """Return what has passed on the node."""
    return sorted({name_of(result) for result in results if (result.node, result.outcome) == (node, Trial.PASSED)})


def untried(baseline: Sequence[Trial], now: Sequence[Trial], node: str) -> list[str]:
    """Return what no test guest has shown on the node, although guests depend on it.

    What passed on the old software and has failed now isn't untried: it is why the node isn't proven.
    """
    its_results = [result for result in (*baseline, *now) if result.node in ("", node)]  # "" means all nodes
    not_passed = {name_of(result) for result in its_results if result.outcome != Trial.PASSED}
    failed_now = {name_of(result) for result in now if result.node == node and result.outcome == Trial.FAILED}
    broken = failed_now.intersection(passed(baseline, node))
    return sorted(not_passed.difference(passed(now, node), broken))


def merged(baseline: Sequence[Trial], today: Sequence[Trial], waiting: Collection[str]) -> list[Trial]:
    """Return the baseline with today's results on nodes that still have the old software. No pass is given up."""
    results = {_key(result): result for result in today if result.node in (*waiting, "")}
    for result in baseline:
        if result.outcome == Trial.PASSED or _key(result) not in results:
            results[_key(result)] = result
    return list(results.values())


def require_evidence(
    planned: Sequence[PlannedTrial], baseline: Sequence[Trial], nodes: Collection[str], busy: Collection[str]
) -> None:
    """Raise PreflightRefused unless trials have passed before the update, to compare these nodes with afterwards.

    Args:
        busy: the nodes that run production guests.
    """
    busy_nodes = [node for node in nodes if node in busy]
    for trial in planned:
        results = [result for result in baseline if result.what == trial.name]
        if gap := next(_gaps(trial, results, busy_nodes), None):
            raise refusal(NOTHING_TO_SHOW, f"nothing was moved, because {gap}")
    if untried := [node for node in busy_nodes if not passed(baseline, node)]:
        raise refusal(NOTHING_TO_SHOW, f"nothing was moved, because no trial has passed on {', '.join(untried)}")


def _gaps(trial: PlannedTrial, results: Sequence[Trial], nodes: Iterable[str]) -> Iterator[str]:
    """Yield a reason if the trial has passed on no node, and for each node on which none of its results passed."""
    is_declined = trial.consent != GUEST_TRIALS and not trial.seconds()  # the inventory keeps it off all bridges
    if results and not is_declined and not any(result.outcome == Trial.PASSED for result in results):
        yield f"the {trial.name} trial has passed on no node: {results[0].detail}"
    # the backup trial runs on one node only, because all nodes write to the same storage
    if trial.name == _BACKUP:
        return
    for node in nodes:
        here = [result for result in results if result.node == node]
        if here and not passed(here, node):
            yield f"the {trial.name} trial has shown nothing on {node}: {here[0].detail}"


def unshown(node: str, baseline: Sequence[Trial], required: Iterable[Trial], now: Sequence[Trial]) -> str:
    """Return which required trials no longer pass on the node, in words; empty if all do. Unknown is no pass.

    Args:
        required: the baseline's results that guests still depend on.
    """
    lost = sorted({*passed(required, node)} - {*passed(now, node)}) or list(_whole_trials_lost(node, baseline, now))
    if not lost:
        return ""
    doubt = next((result.detail for result in now if result.outcome != Trial.PASSED), "it wasn't tried")
    return f"test guests no longer show {some(lost)} on {node}: {doubt}"


def _whole_trials_lost(node: str, baseline: Sequence[Trial], now: Sequence[Trial]) -> Iterator[str]:
    """Yield the trials that once passed, and of which nothing passes now, whatever hardware the guests have today.

    The backup trial runs on one node for all, so it counts wherever it has passed.
    """
    passes = [result for result in baseline if result.outcome == Trial.PASSED]
    for trial in sorted({result.what for result in passes if result.node == node or result.what == _BACKUP}):
        results = [result for result in now if result.what == trial]
        if results and not any(result.outcome == Trial.PASSED for result in results):
            yield name_of(results[0])


def _key(result: Trial) -> tuple[str, str, str]:
    return result.what, result.subject, result.node

"""One attempt at a trial, and the attempts that decide whether production may return to a node.

A run and a heal both use these, so that they bring guests home on the same terms.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.judge.trials import BROKE_OFF, findings
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging.trials.trial_run import TROUBLES, TrialRun, told
from pytest_pveha.terms.finding import in_words

_ATTEMPTS: Final = 2
"""How often a trial that can't tell is made before a return."""
_WORST_FIRST: Final = (Trial.FAILED, Trial.UNKNOWN, Trial.PASSED)


def attempt(
    name: str,
    node: str | None,
    trial_run: TrialRun,
    run: Callable[[], Iterable[Trial]],
    record: Callable[[Trial], None],
) -> Exception | None:
    """Record each result of ``run``, and remove the trial's guests. An error adds the result "unknown".

    Returns the error that has aborted the trial. A refusal, such as for lack of a VMID, isn't one.

    Raises:
        HealFailed: the trial's guests couldn't be removed.
    """
    abort = None
    try:
        for result in run():
            record(result)
    except TROUBLES as error:
        record(Trial(name, BROKE_OFF, node or "", Trial.UNKNOWN, (), detail=told(error)))
        if not isinstance(error, PreflightRefused):
            abort = error
            trial_run.observer.tolerate(f"the {name} trial broke off", error)
    # No ``finally``: after any other error production comes first, and the test guests are removed afterwards.
    trial_run.clear()
    return abort


def against_return(node: str, earlier: Sequence[Trial], try_node: Callable[[], Sequence[Trial]]) -> str:
    """Repeat a trial on the node, and return why production must stay away; empty if it may return.

    What has passed there must pass again, and nothing new may fail. What no trial could ever show bars nobody.
    """
    best = best_results(earlier)
    setbacks: list[Trial] = []
    for _ in range(_ATTEMPTS):
        setbacks = [result for result in try_node() if _is_setback(result, best)]
        if failures := [result for result in setbacks if result.outcome == Trial.FAILED]:
            return in_words(findings(failures))
        if not setbacks:
            return ""
    return f"we couldn't try {node} with test guests: {setbacks[0].detail}"


def best_results(results: Iterable[Trial]) -> list[Trial]:
    """Return the best outcome that each subject has had on each node, without guests and details."""
    best: dict[tuple[str, str, str], str] = {}
    for result in results:
        if result.subject != BROKE_OFF and result.is_sound:
            key = (result.what, result.subject, result.node)
            best[key] = max(best.get(key, Trial.FAILED), result.outcome, key=_WORST_FIRST.index)
    return [Trial(*key, outcome) for key, outcome in sorted(best.items())]


def _is_setback(result: Trial, best: Sequence[Trial]) -> bool:
    on_its_node = {old.subject: old.outcome for old in best if (old.what, old.node) == (result.what, result.node)}
    if result.subject == BROKE_OFF:
        return Trial.PASSED in on_its_node.values()
    if result.outcome == Trial.FAILED:
        return on_its_node.get(result.subject) != Trial.FAILED
    # Guests take their MTU from the node that has them now, so the size that is tried may have grown.
    is_unseen = result.outcome != Trial.PASSED and not result.only_mtu_unknown
    return is_unseen and on_its_node.get(result.subject) == Trial.PASSED

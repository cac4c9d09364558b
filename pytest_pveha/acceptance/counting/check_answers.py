"""What is left of a readiness check's answer, once passing work has explained what it can."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pytest_pveha.results.history.present_site import CheckAnswer
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import ONLY_REBALANCES

_FAIL_WHILE_GUESTS_MOVE: Final = ("lrms", "services", "answering", "capacity", "services-respond", "services-apart")


def lasting_answer(answer: CheckAnswer) -> CheckAnswer:
    """Return a readiness check's answer without what a temporary condition explains.

    Ceph's rebalancing is no finding. During maintenance or a migration, a failed check that needs all nodes only can't
    tell. If moving guests alone would fail it, its last real answer counts; any other keeps the record open.
    """
    if is_only_rebalancing(answer.findings):
        return CheckAnswer(answer.id, saw=answer.saw)
    if answer.doubt_during_work is None or not any(finding.counts for finding in answer.findings):
        return answer
    if answer.id in _FAIL_WHILE_GUESTS_MOVE:
        return CheckAnswer(answer.id, is_answered=False)
    if not answer.is_answered:
        return answer
    return replace(answer, findings=(answer.doubt_during_work,), is_answered=False, blocks=True)


def is_only_rebalancing(findings: Iterable[Finding]) -> bool:
    counting = [finding for finding in findings if finding.counts]
    return bool(counting) and all(finding.fields.get(ONLY_REBALANCES) for finding in counting)

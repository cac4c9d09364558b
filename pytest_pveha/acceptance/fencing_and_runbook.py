"""The key ``questions`` of acceptance.json: fencing and the runbook. People read ``scenario_rows.py`` instead."""

from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.acceptance.stored_record import Question
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.inventory.power import controls
from pytest_pveha.judge.stand_ins import is_own
from pytest_pveha.results.report import result_texts
from pytest_pveha.terms import scenarios, words
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import Outcome

_QUESTIONS: Final = (
    ("fence-paths", "Fence command from each node", scenarios.FENCE_PATHS),
    ("fence-network", "Separate fencing network", "fence-network/check"),
    ("runbook", "Runbook known to the team", "runbook/check"),
)
"""The id of each question and of its check, its name, and the part of a scenario that answers it."""


def questions(site: Evidence) -> list[Question]:
    """Return the answered questions. Those about fencing need a BMC, and don't apply to a standby."""
    model = site.inventory.model
    answers = []
    has_bmcs = any(node.bmc for node in controls(model).values())
    for key, name, part in _QUESTIONS:
        if key == "runbook" or (has_bmcs and model.standby is None):
            unanswered = Question(key, name, result_texts.OPEN, "A run with `-m readiness` answers this.")
            answers.append(_answer(site, unanswered, part))
        elif model.standby is None:
            answers.append(Question(key, name, result_texts.NO_RESULT, "No node has a BMC."))
    return answers


def _answer(site: Evidence, question: Question, part: str) -> Question:
    """Return the question with the answer of today's check, or else with that of its test."""
    check = next((check for check in site.present.checks if check.id == question.id), None)
    if check is None or not site.present.is_live:
        return _answer_of_test(site, question, part)
    if check.findings:
        return _against(question, site.inventory.levels.of(check.findings)[0])
    return replace(question, word=result_texts.PROVEN, note=words.sentence(f"Seen today: {check.saw}"))


def _answer_of_test(site: Evidence, question: Question, part: str) -> Question:
    """Return the question with the result of that part's test, if it has one. An unaccepted one comes first."""
    # a test that is waived or doesn't apply gives its reason instead
    for excused in site.tests.left_out.values():
        if excused.scenario == part:
            return replace(
                question, word=result_texts.word(excused.outcome), note=words.as_sentence(excused.explanation)
            )
    counted = [result for result in site.tests.counted if result.scenario == part and not _is_hollow(result)]
    if not counted:
        return question
    result = min(counted, key=lambda result: result.is_accepted)
    if result in site.stale:
        return replace(question, note=site.stale[result].text)
    if result.findings:
        return _against(question, result.cause or result.findings[0])
    return replace(question, word=result_texts.word(result.outcome), note=result.reason or result.title)


def _is_hollow(result: Result) -> bool:
    """Return whether a site's own test has passed without a claim of what its mark names."""
    measures = scenarios.PARTS[result.scenario].measures
    return result.is_accepted and is_own(result.id) and bool(measures) and not result.test.claims_of(*measures)


def _against(question: Question, finding: Finding) -> Question:
    """Return the question as answered by this finding. A mere warning leaves it not proven."""
    word = result_texts.word(finding.verdict if finding.counts else Outcome.NOT_PROVEN)
    return replace(question, word=word, note=words.as_sentence(finding.headline))

"""Compares claims with what was measured. Each measure depends on the test's facts alone."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.errors import Inconclusive, NothingToMeasure
from pytest_pveha.judge.measured import Comparison, Measured, compare
from pytest_pveha.judge.measures.durations import judge_downtime
from pytest_pveha.judge.outages import TIMES_AWAY, only_its_process_returned
from pytest_pveha.judge.records import TestFacts, text
from pytest_pveha.judge.registry import MEASURES, UNWATCHED
from pytest_pveha.judge.scene import left_down
from pytest_pveha.record.kinds import ClaimLine
from pytest_pveha.terms import figures
from pytest_pveha.terms.finding import Code, Finding, define, literal

EVERYBODY: Final = "cluster"
"""The subject of a claim or rule that is about no single guest or node."""

UNMEASURED: Final = (
    "Look in the test's timeline for gaps in what was observed. Give this machine a path to the nodes and the guests' "
    "probes that doesn't depend on the part that fails, and repeat the test"
)
"""The remedy if a measure or a rule lacks observations."""
_TOO_CLOSE: Final = (
    "Repeat the test. If the objective lies within the measured range again, improve the site, or allow more in "
    "`objectives`"
)

NOT_WATCHED: Final = define(
    "not-watched",
    "{why}",
    "Describe in the inventory what this needs, if you want it measured",
    "unknown",
    verdict="not proven",
)
LEFT_DOWN: Final = define(
    "left-down",
    "{subject} stayed down until its node was back, as consent.stay_down allows",
    "If it needs a failover, allow it another node in its HA rules",
    "unknown",
    verdict="not proven",
)
BOOT_UNSEEN: Final = define(
    "boot-not-measured",
    "the process of {subject} ran again in time, but when the guest responded was not measured",
    "Give it a probe of its agent or of a port, if you want that measured",
    "warning",
)


@dataclass(frozen=True, slots=True)
class ClaimVerdict:
    """One claim with its measured value and its verdict."""

    measure: str
    subject: str
    measured: Measured | None
    unit: str
    op: str
    objective: float | None
    verdict: Comparison
    findings: tuple[Finding, ...] = ()
    """Why it isn't accepted."""
    statement: str = ""
    """The value and its objective in words, if it is accepted."""
    downtime: Measured | None = None
    """How long the guest was down for its users, if the claim's own time counts from another moment."""
    test_guest: bool = False
    """Whether the subject is one of the run's test guests, and no guest of the site."""

    def to_json(self) -> dict[str, Any]:
        """Return the claim's object in verdict.json."""
        measured, down = self.measured, self.downtime
        felt = down and {"value": down.value, "low": down.low, "high": down.high, "censored": down.censored}
        return {
            "measure": self.measure,
            "subject": self.subject,
            "value": None if measured is None else measured.value,
            "low": None if measured is None else measured.low,
            "high": None if measured is None else measured.high,
            "unit": self.unit,
            "censored": measured is not None and measured.censored,
            "op": self.op,
            "objective": self.objective,
            "verdict": self.verdict,
            **({"downtime": felt} if felt else {}),
            **({"test_guest": True} if self.test_guest else {}),
        }


def evaluate(test: TestFacts, claim: ClaimLine) -> ClaimVerdict:
    """Judge the claim. What can't be measured is inconclusive, with the reason. Never raises."""
    measure, subject = claim.measure, claim.subject
    op, objective, params = claim.op, claim.objective, claim.params
    unmeasured = ClaimVerdict(measure, subject, None, claim.unit, op, objective, "not proven")
    if nobody := text(params.get(UNWATCHED)):
        return replace(unmeasured, findings=(NOT_WATCHED(subject, measure=measure, why=nobody),))
    if subject in left_down(test):
        return replace(unmeasured, findings=(LEFT_DOWN(subject, measure=measure),))
    definition = MEASURES.get(measure)
    code = Code(measure, "", "") if definition is None else definition.code(measure, op)
    title = (definition and definition.title) or measure.replace("_", " ") or "a claim"
    named = title if subject in ("", EVERYBODY) else f"{title} of {subject}"
    if op == "none" and objective is None:
        unmeasured = replace(unmeasured, objective=0)
    try:
        if definition is None:
            raise Inconclusive(f"this version does not know the measure {measure!r}")
        measured = definition.judge(test, subject, params)
    except Inconclusive as error:
        if claim.reported or isinstance(error, NothingToMeasure):
            return replace(unmeasured, findings=(NOT_WATCHED(subject, measure=measure, why=str(error)),))
        unknown = code.unknown(f"{named} could not be measured", subject, str(error), measure=measure)
        return replace(unmeasured, verdict="inconclusive", findings=(unknown.advising(UNMEASURED),))
    verdict: Comparison = "accepted" if claim.reported and objective is None else compare(measured, op, objective)
    judged = replace(
        unmeasured, measured=measured, unit=measured.unit, verdict=verdict, downtime=_felt(test, claim, measured)
    )
    details = "; ".join(filter(None, [definition.remark and definition.remark(test, params), measured.about]))
    if judged.verdict == "accepted" and measure in TIMES_AWAY and only_its_process_returned(test, subject):
        return replace(judged, findings=(BOOT_UNSEEN(subject),))
    if judged.verdict == "accepted":
        statement = f"{named} is {figures.statement(judged.to_json())}"
        return replace(judged, statement=f"{statement} ({details})" if details else statement)
    return replace(judged, findings=measured.findings or (_missed(judged, code, named, params, details),))


def _felt(test: TestFacts, claim: ClaimLine, measured: Measured) -> Measured | None:
    if claim.measure not in TIMES_AWAY or claim.measure == "downtime":
        return None
    try:
        down = judge_downtime(test, claim.subject, {})
    except Inconclusive:
        return None
    # the downtime leaves out what people may have caused, which must not hide that the guest never came back
    return None if measured.high is None and down.high is not None else down


def _missed(claim: ClaimVerdict, code: Code, named: str, params: Mapping[str, Any], details: str) -> Finding:
    """Return the finding of a measured value that isn't accepted."""
    row = claim.to_json()
    fields = {**params, **{key: value for key, value in row.items() if key not in ("subject", "verdict")}}
    if claim.verdict != "rejected":  # its middle may look as if it met the objective, or missed it
        headline = f"we can't tell whether the {named} meets its objective"
        statement = f"it is {figures.statement({**row, 'value': None})}"
        unknown = code.unknown(headline, claim.subject, f"{statement} ({details})" if details else statement, **fields)
        return unknown.advising(_TOO_CLOSE)
    shown = {"value": figures.figure(row), "objective": figures.objective(row)}
    if "{subject}" not in code.headline and "{value}" not in code.headline:
        meaning = code.headline and f": {code.headline}"
        code = replace(code, headline=literal(f"{named} is {figures.statement(row)}") + meaning)
    return code.shown_as(shown, claim.subject, details, fields)

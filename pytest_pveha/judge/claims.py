"""Compares claims with what was measured. Each measure depends on the test's facts alone."""

from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.base.errors import Inconclusive, NothingToMeasure
from pytest_pveha.judge.crashed_guests import were_seen_back
from pytest_pveha.judge.measured import Comparison, Measured, compare
from pytest_pveha.judge.measures.downtimes import judge_downtime
from pytest_pveha.judge.outages import OUTAGE_MEASURES, only_its_process_returned
from pytest_pveha.judge.records import TestFacts, text
from pytest_pveha.judge.registry import MEASURES, UNWATCHED
from pytest_pveha.judge.scene import left_down
from pytest_pveha.judge.stored_tests import Bounds, Claim
from pytest_pveha.logbook.kinds import ClaimLine
from pytest_pveha.terms.finding import Code, Finding, define, literal

EVERYBODY: Final = "cluster"
"""The subject of a claim or rule that is about no single guest or node."""

UNMEASURED: Final = (
    "Look in the test's timeline for what wasn't observed, and repeat the test. If the fault has cut this machine off "
    "from the nodes or the guests' probes, first give it a path that doesn't depend on the part that fails"
)
"""The remedy if a measure or a rule lacks observations."""
_TOO_CLOSE: Final = (
    "Repeat the test. If the objective lies within the measured range again, improve the cluster, or allow more in "
    "{place}"
)
_LIMIT_IN_TEST: Final = "limit_in_test"

NOT_WATCHED: Final = define(
    "not-watched",
    "{why}",
    "Describe in the inventory what this needs, if you want it measured",
    "unknown",
    verdict="not proven",
)
END_UNSEEN: Final = define(
    "end-not-measured",
    "we didn't see the end of the restore of {subject}, because {why}",
    "Read the test's warnings about the copy",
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
    """Why the claim isn't accepted."""
    statement: str = ""
    """The value and its objective in words, if the claim is accepted."""
    downtime: Measured | None = None
    """How long the guest was down for its users, if the claim's own time counts from another moment."""

    def as_claim(self) -> Claim:
        """Return the claim as verdict.json has it."""
        bounds = _bounds(self.measured) if self.measured else Bounds()
        return Claim(
            measure=self.measure,
            subject=self.subject,
            value=bounds.value,
            low=bounds.low,
            high=bounds.high,
            unit=self.unit,
            censored=bounds.censored,
            op=self.op,
            objective=self.objective,
            verdict=self.verdict,
            downtime=_bounds(self.downtime) if self.downtime else None,
            findings=self.findings,
        )


def _bounds(measured: Measured) -> Bounds:
    return Bounds(measured.value, measured.low, measured.high, measured.censored)


def evaluate(test: TestFacts, claim: ClaimLine) -> ClaimVerdict:
    """Measure the claim's value, and judge the claim. A failed measurement is inconclusive. Never raises.

    The claim is "not proven" if the site gave no means to observe it, or if its guest was allowed to stay down. A value
    that is only reported, without an objective, is accepted.
    """
    not_proven = ClaimVerdict(claim.measure, claim.subject, None, claim.unit, claim.op, claim.objective, "not proven")
    why_unwatched = text(claim.params.get(UNWATCHED))
    if why_unwatched:
        return replace(not_proven, findings=(NOT_WATCHED(claim.subject, measure=claim.measure, why=why_unwatched),))
    if claim.subject in left_down(test):
        return replace(not_proven, findings=(LEFT_DOWN(claim.subject, measure=claim.measure),))
    # "none" means at most 0
    if claim.op == "none" and claim.objective is None:
        not_proven = replace(not_proven, objective=0)

    try:
        measured = _measure(test, claim)
    except Inconclusive as error:
        return _explain_unmeasured(claim, not_proven, error)

    is_only_reported = claim.reported and claim.objective is None
    verdict: Comparison = "accepted" if is_only_reported else compare(measured, claim.op, claim.objective)
    if measured.lacks and verdict != "rejected":
        return replace(not_proven, measured=measured, findings=(END_UNSEEN(claim.subject, why=measured.lacks),))
    downtime = _downtime_for_users(test, claim, measured)
    result = replace(not_proven, measured=measured, unit=measured.unit, verdict=verdict, downtime=downtime)
    return _explain_measured(test, claim, result, measured)


def _measure(test: TestFacts, claim: ClaimLine) -> Measured:
    """Return the value of the claim's measure. Raises Inconclusive if the test's facts don't give a value."""
    definition = MEASURES.get(claim.measure)
    if definition is None:
        raise Inconclusive(f"this version does not know the measure {claim.measure!r}")
    return definition.judge(test, claim.subject, claim.params)


def _explain_unmeasured(claim: ClaimLine, not_proven: ClaimVerdict, error: Inconclusive) -> ClaimVerdict:
    """Add the reason why there is no value. The claim becomes inconclusive, unless no value was required."""
    if claim.reported or isinstance(error, NothingToMeasure):
        return replace(not_proven, findings=(NOT_WATCHED(claim.subject, measure=claim.measure, why=str(error)),))
    headline = f"{_title(claim)} could not be measured"
    unknown = _finding_code(claim).unknown(headline, claim.subject, str(error), measure=claim.measure)
    return replace(not_proven, verdict="inconclusive", findings=(unknown.advising(UNMEASURED),))


def _explain_measured(test: TestFacts, claim: ClaimLine, result: ClaimVerdict, measured: Measured) -> ClaimVerdict:
    """Add the words to a judged claim: a statement or a warning if the claim is accepted, and otherwise findings.

    The warning is for an outage whose end was seen only by the guest's process, and not by a response.
    """
    details = _details(test, claim, measured)
    if result.verdict == "accepted":
        saw_only_its_process = claim.measure in OUTAGE_MEASURES and only_its_process_returned(test, claim.subject)
        if saw_only_its_process and not were_seen_back(test, claim.subject):
            return replace(result, findings=(BOOT_UNSEEN(claim.subject),))
        statement = f"{_title(claim)} is {result.as_claim().statement()}"
        return replace(result, statement=_with_details(statement, details))
    if measured.findings:
        return replace(result, findings=measured.findings)
    if result.verdict == "rejected":
        missed = _missed_objective(claim, result, details)
        return replace(result, findings=(missed.advising(measured.remedy) if measured.remedy else missed,))
    return replace(result, findings=measured.doubts or (_too_close_to_tell(claim, result, details),))


def _downtime_for_users(test: TestFacts, claim: ClaimLine, measured: Measured) -> Measured | None:
    """Return the guest's downtime, to show beside another measure of the same outage; None if there is none to show."""
    if claim.measure not in OUTAGE_MEASURES or claim.measure == "downtime":
        return None
    try:
        downtime = judge_downtime(test, claim.subject, {})
    except Inconclusive:
        return None
    never_came_back = measured.high is None
    if never_came_back and downtime.high is not None:
        return None  # the downtime omits outages that people may have caused, and would suggest a recovery
    return downtime


def _missed_objective(claim: ClaimLine, result: ClaimVerdict, details: str) -> Finding:
    """Return the finding of a rejected claim. If its headline names neither subject nor value, put both in front."""
    row = result.as_claim()
    code = _finding_code(claim)
    if "{subject}" not in code.headline and "{value}" not in code.headline:
        headline = literal(f"{_title(claim)} is {row.statement()}")
        if code.headline:
            headline += f": {code.headline}"
        code = replace(code, headline=headline)
    formatted = {"value": row.figure, "objective": row.objective_text}
    return code.shown_as(formatted, claim.subject, details, _finding_fields(claim, result))


def _too_close_to_tell(claim: ClaimLine, result: ClaimVerdict, details: str) -> Finding:
    """Return the finding of a claim whose objective lies within the measured range."""
    range_only = replace(result.as_claim(), value=None)  # the middle would look like a pass or a failure
    headline = f"we can't tell whether the {_title(claim)} meets its objective"
    statement = _with_details(f"it is {range_only.statement()}", details)
    unknown = _finding_code(claim).unknown(headline, claim.subject, statement, **_finding_fields(claim, result))
    return unknown.advising(_TOO_CLOSE.format(place=place_of_limit(unknown)))


def place_of_limit(finding: Finding) -> str:
    """Return where the reader can change the limit that the finding is about."""
    return "the test's `run.claim`" if finding.fields.get(_LIMIT_IN_TEST) else "`objectives`"


def _finding_code(claim: ClaimLine) -> Code:
    """Return the code for findings about the claim. An unknown measure gets a code without headline or remedy."""
    definition = MEASURES.get(claim.measure)
    if definition is None:
        return Code(claim.measure, "", "")
    return definition.code(claim.measure, claim.op)


def _finding_fields(claim: ClaimLine, result: ClaimVerdict) -> dict[str, Any]:
    """Return the claim's parameters and figures, as the fields of a finding."""
    row = result.as_claim().to_json()
    del row["subject"], row["verdict"]  # a finding has its own
    if claim.limit_in_test:
        row[_LIMIT_IN_TEST] = True
    return {**claim.params, **row}


def _title(claim: ClaimLine) -> str:
    """Return the claim's name in sentences, such as "recovery time of vm:101"."""
    definition = MEASURES.get(claim.measure)
    if definition is not None and definition.title:
        title = definition.title
    else:
        title = claim.measure.replace("_", " ") or "a claim"
    if claim.subject in ("", EVERYBODY):
        return title
    return f"{title} of {claim.subject}"


def _details(test: TestFacts, claim: ClaimLine, measured: Measured) -> str:
    """Join the measure's remark about the test and the note on the measured value. Either may be missing."""
    definition = MEASURES[claim.measure]
    remark = definition.remark(test, claim.params) if definition.remark else ""
    if remark and measured.about:
        return f"{remark}; {measured.about}"
    return remark or measured.about


def _with_details(statement: str, details: str) -> str:
    return f"{statement} ({details})" if details else statement

"""What JUnit XML says: a test's properties and message, and the entries for what is no test of pytest."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple
from xml.etree import ElementTree

from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import Unproven, Verdict
from pytest_pveha.judge.updated_versions import NODES_LEFT
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.stored_run import Notice
from pytest_pveha.results.report.verdict_values import read_test
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Completeness, State
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.updates import HARMFUL, PROVEN, STATES, UNPROVEN
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, END, RUN, is_test, worst

OURS = "pveha"
"""The class of the entries that are no tests of pytest."""
RECORD = "record"
"""The name of the entry for the acceptance record."""
JOB = "job"
"""The name of the entry for a job's status."""
PROPERTY = "pveha.verdict"
RESULT = "pveha.result"
MEASURED = "pveha.measured"
NOTE = "pveha.note"
"""What people read: the word for the result, the main figure with its objective, and what these don't say."""


class Entry(NamedTuple):
    name: str
    failure: str | None
    properties: Sequence[tuple[str, str]] = ()


def properties(test: JudgedTest, *, simulated: bool) -> list[tuple[str, str]]:
    """Return a test case's properties: its verdict, whether the site was simulated, its values and findings."""
    values = [(PROPERTY, test.verdict), ("pveha.simulated", str(simulated).lower())]
    for claim in test.claims:
        statement = claim.statement(exact=True)
        if claim.test_guest:
            statement += ", for a test guest"
        values.append((f"pveha.{claim.measure}.{claim.subject}", f"{statement}: {claim.verdict}"))
    for finding in test.findings:
        values.append((f"pveha.{finding.level}.{finding.code}", finding.text))
    result = result_texts.of_test(test)
    values += [(RESULT, result.word), (MEASURED, result.figure), (NOTE, result.note)]
    return [(name, value) for name, value in values if value]


def message(test: JudgedTest) -> str:
    """Return the line for a failure, error or skip: the verdict, its reason, and what to do first."""
    reason = " ".join(test.reason.split())
    said = f"{test.verdict}: {reason}" if reason else test.verdict
    if test.cause and test.cause.remedy:
        return f"{words.sentence(said)} {words.as_sentence(test.cause.remedy)}"
    return said


def entries(verdict: Verdict, failed_tests: Collection[str]) -> Iterator[Entry]:
    """Yield what pytest's own reports lack: above all, a failure for whatever rejects the site or leaves it dirty.

    Args:
        failed_tests: the ids that pytest has reported as failed.
    """
    for test in verdict.counted_tests:
        if test.id not in failed_tests and _needs_entry(test):
            yield _entry(test, verdict)
    reasons = _reasons_of_run(verdict)
    findings = [reason.finding for reason in reasons if reason.finding]
    if any(_has_failed(finding.verdict) or finding.code == NODES_LEFT.name for finding in findings):
        yield _entry_of_run(verdict)
    for row in verdict.updated_nodes:
        # the update has stopped in the middle of this node's turn
        if row.state in (UNPROVEN, PROVEN, HARMFUL) and not verdict.is_accepted:
            lines = [f"{row.node}: {STATES[row.state]}", *(reason.reason for reason in reasons)]
            yield Entry(f"update[{row.node}]", "\n".join(lines))


def entries_of_record(verdict: Verdict, completeness: Completeness) -> Iterator[Entry]:
    """Yield a failure if the acceptance record rejects the site or is incomplete, unless this run has failed itself."""
    if _has_failed(verdict.verdict) or completeness.is_complete:
        return
    failed = [needed for needed in completeness.requirements if needed.state is State.FAILED]
    lacking = [needed for needed in completeness.requirements if not needed.is_settled]
    reason = " ".join(f"{needed.label}: {needed.why}" for needed in failed or lacking)
    word = "rejected" if failed else "not proven"
    yield _entry(read_test({"id": RECORD, "verdict": word, "reason": reason}), verdict)


def entries_of_notices(notices: Sequence[Notice]) -> Iterator[Entry]:
    """Yield a failure for each kind of notice that has an exit code."""
    failing = [notice for notice in notices if notice.exit_code]
    for kind, alike in grouped(failing, lambda notice: notice.kind).items():
        yield Entry(kind, words.joined(*(notice.sentence for notice in alike)))


def of_job(of_run: bytes, failure: str | None) -> bytes:
    """Return the run's JUnit file with an entry for the job's status; only that entry if the run has no whole file."""
    try:
        suites = ElementTree.fromstring(of_run)
    except ElementTree.ParseError:
        suites = ElementTree.Element("testsuites")
    suite = ElementTree.SubElement(suites, "testsuite", name=OURS)
    _add_case(suite, Entry(JOB, failure), "failure")
    return _as_file(suites, suite)


def of_crashed_run(verdict: Verdict) -> bytes:
    """Return the JUnit file that pytest couldn't write. The tests that weren't proven are skipped."""
    suites = ElementTree.Element("testsuites")
    suite = ElementTree.SubElement(suites, "testsuite", name="pytest")
    tests = [test for test in verdict.counted_tests if is_test(test.id)]
    for test in tests:
        _add_case(suite, _entry(test, verdict), "skipped" if test.verdict == "not proven" else "failure")
    others = {entry.name: entry for entry in entries(verdict, {test.id for test in tests})}
    if _reasons_of_run(verdict):  # such as the crash itself
        others[RUN] = _entry_of_run(verdict)
    for entry in others.values():
        _add_case(suite, entry, "failure")
    return _as_file(suites, suite)


def _as_file(suites: ElementTree.Element, suite: ElementTree.Element) -> bytes:
    """Count the cases of the suite that we have filled, and return the whole file."""
    for name, path in (("tests", "*"), ("failures", "*/failure"), ("errors", "*/error"), ("skipped", "*/skipped")):
        suite.set(name, str(len(suite.findall(path))))
    return bytes(ElementTree.tostring(suites, encoding="utf-8", xml_declaration=True))


def _has_failed(verdict: str) -> bool:
    return result_texts.word(verdict) == result_texts.FAILED


def _needs_entry(test: JudgedTest) -> bool:
    """Return whether a result needs an entry, given that pytest shows no failure for it.

    A test does if it was interrupted, or if only later lines of the journal speak against it.
    """
    if is_test(test.id):
        return _has_failed(test.verdict)
    return not test.is_accepted or test.id in (ALERTS, COME_BACK, END)  # these three exist only with a finding


def _entry(test: JudgedTest, verdict: Verdict) -> Entry:
    failure = None if test.is_accepted else message(test)
    return Entry(test.id, failure, properties(test, simulated=verdict.simulated))


def _reasons_of_run(verdict: Verdict) -> list[Unproven]:
    return [reason for reason in verdict.not_proven if reason.id == RUN]


def _entry_of_run(verdict: Verdict) -> Entry:
    """Return the failure for the findings that belong to no test or step."""
    reasons = _reasons_of_run(verdict)
    findings = [reason.finding for reason in reasons if reason.finding]
    word = worst((finding.verdict for finding in findings), "not proven")
    text = "; ".join(reason.reason for reason in reasons)
    return _entry(JudgedTest(RUN, verdict=word, reason=text, findings=findings), verdict)


def _add_case(suite: ElementTree.Element, entry: Entry, tag_of_failure: str) -> None:
    """Add the entry under the names that pytest would give it."""
    path, bracket, target = entry.name.partition("[")
    *classes, name = path.split("::")
    class_name = ".".join(part.removesuffix(".py").replace("/", ".") for part in classes) or OURS
    case = ElementTree.SubElement(suite, "testcase", classname=class_name, name=f"{name}{bracket}{target}")
    values = ElementTree.SubElement(case, "properties")
    for key, value in entry.properties:
        ElementTree.SubElement(values, "property", name=key, value=value)
    if entry.failure:
        ElementTree.SubElement(case, tag_of_failure, message=entry.failure)

"""No sentence of the record says more than its evidence, and a third party reads what it doesn't cover."""

import re
from dataclasses import replace

import pytest

from pytest_pveha.acceptance import untested
from pytest_pveha.acceptance.page_one import page_one
from pytest_pveha.acceptance.pdf import pdf
from pytest_pveha.acceptance.record_text import NOT_TESTED, WHO_ALLOWED, document
from pytest_pveha.acceptance.stored_record import Record, ResultRow, Untested, WarningRow
from pytest_pveha.judge.stored_tests import Phase
from pytest_pveha.logbook.kinds import RecordedConsent, Timed
from pytest_pveha.results.report import come_back
from pytest_pveha.run.opening import recorded_consent
from pytest_pveha.terms.finding import Code
from pytest_pveha.terms.verdicts import Outcome
from tests.unit.acceptance.conftest import OTHERS, POWER, RESTORE, Lab
from tests.unit.acceptance.test_completeness import CONSENT, answers
from tests.unit.acceptance.test_files import pages

PROMISE = "A guest's newest backup is recent enough, and is restored within the restore RTO."
OLD = Code("backup_age", "the newest backup of {subject} is old", "Run the job", level="warning")
DAY = 86400


def claim(measure: str, guest: str, seconds: float | None, objective: float | None, verdict: str = "accepted") -> dict:
    bounds = {"value": seconds, "low": seconds, "high": seconds, "censored": False, "unit": "s"}
    return {"measure": measure, "subject": guest, "op": "at_most", "objective": objective, "verdict": verdict, **bounds}


def restore(
    lab: Lab, guest: str, took: float | None = 40, limit: float | None = 900, days: float = 1, **opened
) -> None:
    """Seal a run that has restored the guest from a backup of that age."""
    test = f"suites/{RESTORE}[{guest}]"
    is_old = days > 1
    claims = [
        claim("restore_time", guest, took, limit, "accepted" if took else "not proven"),
        claim("backup_age", guest, days * DAY, 26 * 3600, "warning" if is_old else "accepted"),
    ]
    result = {"id": test, "title": PROMISE, "verdict": "accepted", "reason": "", "claims": claims}
    result |= {"findings": [OLD(guest).to_json()] if is_old else [], "content_checked": True}
    others = [{"id": POWER, "reason": "not here"}, *(other for other in OTHERS if RESTORE not in other["id"])]
    selected = [{"id": test, "title": PROMISE}]
    lab.run(test=test, guest=guest, judged={"tests": [result]}, selected=selected, not_applicable=others, **opened)


def table(record: Record, title: str) -> list:
    return next(list(table.rows) for table in document(record, grouped=True).tables if table.title == title)


@pytest.mark.parametrize(
    ("how", "is_attested"), [({}, True), ({"days": 40}, False), ({"limit": None}, False), ({"took": None}, False)]
)
def test_a_title_is_attested_only_if_each_figure_had_a_limit_and_met_it(lab: Lab, how: dict, is_attested: bool) -> None:
    restore(lab, "vm:101", **how)
    record = lab.combined()
    ((title, _, _),) = table(record, "Tests")
    assert (PROMISE in title, not record.results[0].reservations) == (is_attested, is_attested)


def test_the_restore_names_its_guest_and_the_oldest_backup(lab: Lab) -> None:
    restore(lab, "vm:101", took=40, days=40)
    restore(lab, "vm:102", took=70)
    record = lab.combined()
    (row,) = (row for row in record.classic if row.id == "restore")
    assert (row.claim.subject, row.oldest_backup.subject, row.oldest_backup.high) == ("vm:102", "vm:101", 40 * DAY)
    (classics,) = (table for table in document(record, grouped=True).tables if "six classic" in table.title)
    (figure,) = (cells[3] for cells in classics.rows if cells[0] == row.name)
    assert re.findall(r"vm:\d+|40 days", figure) == ["vm:102", "vm:101", "40 days"]


@pytest.mark.parametrize(("earlier", "is_shown"), [(800, True), (30, False)])
def test_a_renewal_keeps_showing_a_slower_restore(lab: Lab, earlier: float, is_shown: bool) -> None:
    restore(lab, "vm:101", took=earlier)
    restore(lab, "vm:102", pve={"pve1": "9.2.1"})
    (shown,) = document(lab.combined(), grouped=True).summary.results
    assert (shown.claim.high, shown.claim.subject, "13 min 20 s" in shown.note) == (40, "vm:102", is_shown)


def test_each_subject_keeps_its_newest_warning(lab: Lab) -> None:
    for guest in ("vm:101", "vm:102", "vm:101"):
        restore(lab, guest, days=40)
    record = lab.combined()
    assert {row.subject: row.run for row in record.warnings} == {"vm:101": "r3", "vm:102": "r2"}
    assert " 1 warning " in document(record, grouped=True).first.notes[-1]


def test_the_pdf_names_every_subject_of_a_warning(lab: Lab) -> None:
    lab.run()
    guests = [f"vm:{number}" for number in range(200, 450)]
    record = replace(lab.combined(), warnings=[WarningRow("old", f"{guest} is old", guest) for guest in guests])
    printed = pages(pdf(document(record, grouped=True), ""))
    assert (len(printed), set(guests) - set(re.findall(r"vm:\d+", " ".join(printed)))) == (3, set())


def test_passed_steps_share_a_sentence_and_a_stale_one_keeps_its_row(lab: Lab) -> None:
    lab.run()
    steps = [ResultRow(f"evacuation[{node}]", Outcome.ACCEPTED, "") for node in ("pve1", "pve2", "pve3")]
    record = replace(lab.combined(), results=[*steps[:2], replace(steps[2], stale="Updated since.")])
    (stale, result, _), (sentence, _, _) = table(record, "Tests")
    assert (re.findall(r"pve\d", sentence), "pve3" in stale) == (["pve1", "pve2"], True)
    assert result.startswith("not passed yet")


def test_untested_failures_are_listed_with_their_targets(lab: Lab) -> None:
    lab.run()
    second_failure = Untested("suites/combined/test_during_recovery.py::test_a_guest_dies_meanwhile[other-1]", "")
    marks = {second_failure.id.partition("[")[0]: "power-cut/second-failure"}
    assert table(replace(lab.combined(), never_tested=[second_failure], marks=marks), NOT_TESTED) == [
        ["A power cut.", "pve2, pve3"],
        ["A second failure during a recovery.", "the cluster"],
        [
            "The cables of bonds, if there are any.\n"
            "No trial has shown that each member carries all guests' networks alone.",
            "any node",
        ],
        ["The loss of the whole cluster's power, and the start of all nodes and guests after it.", "the cluster"],
    ]


def test_each_run_keeps_who_allowed_it_and_an_earlier_version_is_named_as_such(lab: Lab) -> None:
    window = {"days": ["sat"], "opens": "22:00", "closes": "04:00", "zone": "UTC"}
    lab.blocks["consent"] = CONSENT | {"not_before": "2026-01-01T09:00:00+01:00", "window": window}
    consent = recorded_consent(lab.inventory()).to_json()
    lab.run()
    lab.run(consent=RecordedConsent().to_json())
    lab.run(consent=consent)
    lab.run(consent=consent)
    lab.run(consent=consent | {"granted_by": "Not needed"}, test=None)
    lab.blocks["consent"] = CONSENT | {"granted_by": "Somebody else"}
    record = lab.combined()
    told = [(row.recorded, row.granted_by) for row in record.consents]
    assert told == [(False, None), (True, None), (True, "Operations"), (True, "Operations")]
    newest, _, _ = table(record, WHO_ALLOWED)
    assert newest[:3] == ["Operations", "CHG-1", "2026-01-01 08:00 to 2027-01-01 00:00\nonly sat 22:00-04:00 UTC"]


def test_the_chart_has_the_slowest_guest_although_it_is_unproven(lab: Lab) -> None:
    lab.run(judged=answers(db={"expected": [154, 440], "in_time": "maybe", "result": "warning"}))
    labels = [label.text for label in document(lab.combined(), grouped=True).summary.timeline.picture.labels]
    assert "7 min 20 s" in labels[labels.index("db", labels.index("responds")) + 1]


def test_the_chart_rounds_a_restart_up_as_the_text_does(lab: Lab) -> None:
    """Both say 3 min 8 s for at most 187.1 s since the fault's earliest moment. The middle would be 3 min 6 s."""
    phases = [Phase("fault", 0, -0.2, 0.2), Phase("membership lost", 5, 4, 6), Phase("running", 186.4, 185.9, 186.9)]
    failovers = {"crm-master": Timed(185.7, 187.1).to_json()}
    judged = answers()
    lab.run(judged={**judged, "come_back": {**judged["come_back"], "failovers": failovers}})
    record = lab.combined()
    summary = page_one(replace(record, classic=[replace(row, phases=phases) for row in record.classic]))
    assert "took 3 min 6 s to 3 min 8 s" in come_back.how(record.forecasts[0].failovers)
    assert "restarted: within 3 min 8 s" in [label.text for label in summary.timeline.picture.labels]
    assert "start on other nodes: within 3 min 8 s." in summary.timeline.description


def test_the_table_of_runs_keeps_the_qualifiers_of_each_verdict(lab: Lab) -> None:
    lab.promise("2 min").run()
    lab.promise("10 min").run(partial=True)
    (runs,) = (table for table in document(lab.combined(), grouped=True).tables if table.title == "Runs")
    assert [row[1] for row in runs.rows] == ["Accepted (partial, simulated)", "Rejected"]


@pytest.mark.parametrize(
    ("trials", "is_named"),
    [([], False), (["all"], True), (["all", "pve1"], True), (["all", "pve1", "pve2", "pve3"], False)],
)
def test_a_backup_trial_on_one_node_says_nothing_of_the_others(lab: Lab, trials: list[str], *, is_named: bool) -> None:
    lab.run()
    results = [ResultRow(f"backup_trial[{nodes}]", Outcome.ACCEPTED, "") for nodes in trials]
    rows = untested.rows(replace(lab.combined(), results=results))
    assert any("The backup trial took one node." in failure for failure, _ in rows) == is_named

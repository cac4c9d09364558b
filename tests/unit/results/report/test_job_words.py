"""A job is stable only if nothing needs a person, and every place that a person reads has the same notices."""

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.report import files, junit, last_screen
from pytest_pveha.results.report.job_words import EndedJob, JobStatus, exit_code_of, job_words, notices
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from tests.support.journal_builder import accepted_run, chained

INVENTORY = Path("prod.yml")
VERDICT = judge(chained(accepted_run())).to_json()
WORSE = {"rows": [{"of": "fencing", "state": "worse", "unit": "s", "before": 60, "now": 130}], "changes": ["pve-ha: 2"]}
TOKEN = "the token expires"


@pytest.mark.parametrize(("fails_on", "code"), [([], 0), (["renewal"], 10), (["regression", "renewal"], 9)])
def test_only_a_notice_that_the_job_fails_on_has_an_exit_code(fails_on: list[str], code: int) -> None:
    found = notices(fails_on, [TOKEN], StoredRun.read(VERDICT, {"comparison": WORSE}))
    assert ([notice.kind for notice in found], exit_code_of(found)) == (["regression", "renewal"], code)
    assert [entry.name for entry in junit.entries_of_notices(found)] == fails_on


@pytest.mark.parametrize("run", [None, StoredRun.read(VERDICT, {"comparison": WORSE, "regression": "db is slower"})])
def test_a_regression_has_the_words_of_the_record_whether_or_not_anything_was_due(run: StoredRun | None) -> None:
    (found,) = notices(["regression"], [], run, "" if run else "db is slower")
    assert (found.text, found.exit_code) == ("db is slower", 9)


def test_screen_summary_page_junit_and_mail_have_each_notice() -> None:
    found = notices(["regression", "renewal"], [TOKEN], StoredRun.read(VERDICT, {"comparison": WORSE}))
    environment = {"comparison": WORSE, "notices": [notice.to_json() for notice in found]}
    run = StoredRun.read(VERDICT, environment)
    pages = {name: content.decode() for name, content in files.reports(VERDICT, [], environment).items()}
    screen = last_screen.fitted(last_screen.of_acceptance(run, summarise(run), evidence=[], asks_for_a_run=False))
    said = job_words(EndedJob(INVENTORY, 9, has_run=True, run=run, summary_md=pages["summary.md"], notices=found))
    places = [
        "\n".join(line.text for line in screen.shown),
        pages["summary.md"],
        pages["report.html"],
        str(list(junit.entries_of_notices(found))),
        said.mail,
    ]
    for place in places:
        assert [notice.kind for notice in found if notice.text[1:] not in place] == []
    assert (said.status, "pve-ha: 2" in said.subject) == (JobStatus.UNSTABLE, True)


def test_an_idle_job_is_unstable_until_the_token_is_renewed() -> None:
    idle = EndedJob(INVENTORY, 10, notices=notices(["renewal"], [TOKEN, "the consent expires"]))
    said = job_words(idle)
    assert (said.status, "token expires" in said.subject, "consent" in said.mail) == (JobStatus.UNSTABLE, True, True)
    assert job_words(replace(idle, exit_code=0, notices=())).status is JobStatus.STABLE


@pytest.mark.parametrize("code", [1, 2, 3, 4, 5, 6, 7, 8])
def test_any_other_exit_code_fails_the_job_whatever_the_run_says(code: int) -> None:
    said = job_words(EndedJob(INVENTORY, code, has_run=True, run=StoredRun.read(VERDICT)))
    assert (said.status, "accepted" in said.subject.lower()) == (JobStatus.FAILED, False)
    assert ("pveha heal prod.yml" in said.mail) == (code == 7)


@pytest.mark.parametrize(
    ("code", "trouble", "status"),
    [(6, "", JobStatus.UNSTABLE), (6, "the disk is full", JobStatus.FAILED), (1, "", JobStatus.FAILED)],
)
def test_a_night_that_has_only_run_out_of_time_is_unstable(code: int, trouble: str, status: JobStatus) -> None:
    run = StoredRun.read(VERDICT, {"nights_left": 2})
    assert job_words(EndedJob(INVENTORY, code, has_run=True, run=run, trouble=trouble)).status is status


def test_the_subject_is_one_line_without_control_characters() -> None:
    said = job_words(EndedJob(Path("/etc/prod.yml"), 4, why="The name \x1b[2J is wrong.\n  name: x"))
    assert said.subject == r"HA test of prod.yml: No test ran. The name \x1b[2J is wrong."
    assert said.mail.count("name: x") == 1

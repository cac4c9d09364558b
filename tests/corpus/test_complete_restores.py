"""What verdict and report say about complete restores, by stored journals."""

from typing import Any

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.report import terminal
from pytest_pveha.results.report.stored_run import StoredRun
from tests.corpus.journals import journal
from tests.support.report_samples import report_html
from tests.support.verdict_schema import validate_verdict


def verdict_of(name: str) -> dict[str, Any]:
    verdict = judge(journal(name)).to_json()
    validate_verdict(verdict)
    return verdict


@pytest.mark.slow
def test_each_guest_is_listed_with_its_restore_and_the_estimate_is_marked() -> None:
    verdict = verdict_of("sites/restored-completely-from-files")
    guests = verdict["restores"]["guests"]
    (tier,) = verdict["restores"]["tiers"]
    assert [row["guest"] for row in guests if row["proven"]] == tier["order"] == ["ct:101", "ct:103", "ct:105"]
    assert [row["guest"] for row in guests if not row["proven"]] == ["ct:102", "ct:104", "ct:106"]
    assert tier["seconds"] == pytest.approx(sum(row["seconds"] or 0 for row in guests))
    assert tier["estimate"] == {"guests": 6, "seconds": pytest.approx(2 * tier["seconds"])}  # all are alike
    for text in (report_html(verdict, [], {}), "\n".join(terminal.summary_lines(StoredRun.read(verdict)))):
        assert "3 of 6 guests have a proven restore" in text
        assert "Estimate, not measured: all 6 guests" in text


def test_a_restore_whose_application_fails_is_no_proof() -> None:
    first = verdict_of("defects/restored-database-is-broken")["restores"]["guests"][0]
    assert first == {"guest": "vm:101", "proven": None, "run": None, "seconds": None, "here": "rejected"}

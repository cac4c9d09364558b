"""Verdicts of all versions are read into the same values, and what they lack is never a pass."""

import json
import tarfile
from pathlib import Path

import pytest

from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.results.report import markdown
from pytest_pveha.results.report.html import render
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.results.report.verbose import detail_lines

ARCHIVES = sorted((Path(__file__).parents[3] / "released").glob("*/run.tar.xz"))


def stored_verdict(archive: Path) -> dict:
    with tarfile.open(archive) as files:
        first = next(member for member in files if member.name.endswith("verdict.json"))
        return json.load(files.extractfile(first))


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.parent.name)
def test_the_verdict_of_each_release_keeps_its_results_and_can_be_rendered(archive):
    stored = stored_verdict(archive)
    run = StoredRun.read(stored)
    assert [(test.id, test.verdict) for test in run.verdict.tests] == [
        (test["id"], test["verdict"]) for test in stored["tests"]
    ]
    for test, original in zip(run.verdict.tests, stored["tests"], strict=True):
        assert [claim.to_json() for claim in test.claims] == original["claims"]
    assert stored["run"] in render(run, [])
    assert stored["site"] in markdown.page(summarise(run))
    assert detail_lines(run.verdict)


def test_a_damaged_result_is_no_pass():
    verdict = Verdict.from_json({"verdict": 1, "tests": [{"id": "a", "verdict": None}], "left": "?"})
    assert (verdict.is_accepted, verdict.tests[0].is_accepted, verdict.left.compared) == (False, False, False)
    assert Claim.from_json({"low": "5"}).verdict == "inconclusive"

"""Every stored sample opens whole in today's format, keeps its bytes, and counts for a new record."""

import json
from pathlib import Path

import pytest
from releases import unpack

from pytest_pveha.acceptance.source_runs import read_sources
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.logbook import upgrade
from pytest_pveha.logbook.journal import of_kind, read
from pytest_pveha.logbook.kinds import KINDS, FaultPlan, RunOpen
from pytest_pveha.logbook.stored_files import stored_record, stored_verdict
from pytest_pveha.results.overview.site import QUARTER, DeclaredSite, SiteStatus
from pytest_pveha.run.plan import parse
from tests.support.proof import quick_first

ARCHIVES = sorted(Path(__file__).parent.glob("*/*.tar.xz"), key=lambda path: (path.parent.name != "24db915", path))
SAMPLES = [path for path in ARCHIVES if path.name.endswith(("run.tar.xz", "init.tar.xz"))]
SEALED = [path for path in SAMPLES if path.name in ("run.tar.xz", "update-run.tar.xz")]


def name_of(archive: Path) -> str:
    return f"{archive.parent.name}-{archive.name.removesuffix('.tar.xz')}"


def check_journal(path: Path) -> None:
    lines = read(path, tolerant_tail=True)
    stored = path.read_bytes().splitlines()
    assert [line.encode() for line in lines] == stored[: len(lines)]
    assert upgrade.journal(lines) == lines
    for line in lines:
        model = KINDS[line.kind]
        assert model.missing(line.data) == [], line
        assert model.intact(line.data) is not None, line
    assert all(plan.about for _, plan in of_kind(lines, FaultPlan))
    opened = RunOpen.from_json(lines[0].data)
    assert all(test.finding for test in (*opened.not_selected, *opened.not_applicable, *opened.not_asked))


def check_verdict(path: Path) -> None:
    sealed = json.loads(path.read_bytes())
    verdict = Verdict.intact(stored_verdict(path.parent))
    assert verdict is not None
    assert verdict.verdict == sealed["verdict"]
    assert [test.verdict for test in verdict.tests] == [test["verdict"] for test in sealed["tests"]]


def check_plan(path: Path) -> None:
    plan = parse(path.read_bytes(), path.name)
    assert [test.id for test in plan.tests] == [test["id"] for test in json.loads(path.read_bytes())["tests"]]


def check_record(path: Path) -> None:
    record = stored_record(path.parent)
    assert record["verdict"] == json.loads(path.read_bytes())["verdict"]
    assert ("exceptions" in record) == ("completeness" in record)


def check_overview_row(path: Path) -> None:
    assert SiteStatus.from_json(json.loads(path.read_bytes())).declared.site == path.parent.name


CHECKS = {
    "journal.jsonl": check_journal,
    "verdict.json": check_verdict,
    "plan.json": check_plan,
    "acceptance.json": check_record,
    ".overview.json": check_overview_row,
}


@pytest.mark.parametrize("archive", quick_first(2, SAMPLES), ids=name_of)
def test_a_sample_opens_whole(archive: Path, tmp_path: Path) -> None:
    files = [path for path in unpack(archive, tmp_path).rglob("*") if path.name in CHECKS]
    assert files
    for path in files:
        CHECKS[path.name](path)


@pytest.mark.parametrize("archive", quick_first(1, SEALED), ids=name_of)
def test_each_sealed_run_is_a_source_of_a_new_record(archive: Path, tmp_path: Path) -> None:
    reports = tmp_path / "reports"
    folders: dict[DeclaredSite, list[str]] = {}
    for journal in sorted(unpack(archive, tmp_path / "unpacked").rglob("journal.jsonl")):
        opened = RunOpen.from_json(read(journal)[0].data)
        site = DeclaredSite(opened.site, opened.cluster, opened.simulated, QUARTER)
        folders.setdefault(site, []).append(journal.parent.name)
        (reports / site.site).mkdir(parents=True, exist_ok=True)
        journal.parent.move_into(reports / site.site)
    assert folders
    for site, names in folders.items():
        runs, gaps = read_sources(reports, site, (), every=True)
        assert ([run.folder for run in runs], gaps) == (names, [])
        assert all(run.results for run in runs)

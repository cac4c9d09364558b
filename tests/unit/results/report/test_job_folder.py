"""A job's folder has only what this job has to say, and pages whose links work."""

from pathlib import Path
from xml.etree import ElementTree

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.results.report.job_folder import JobFolder, pages_cited_by
from pytest_pveha.results.report.job_words import JobStatus, JobWords, not_begun

INVENTORY = Path("prod.yml")
STABLE = JobWords(INVENTORY, JobStatus.STABLE, "Nothing was due.")


def files(folder: Path) -> list[str]:
    return sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file())


def create(folder: Path, texts: dict[str, str]) -> None:
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def test_pages_come_with_all_pages_that_they_link_to_and_with_nothing_else(tmp_path: Path) -> None:
    reports = tmp_path / "reports"
    links = ["../run%201/report.html#pve1", "../../../outside.html", "journal.jsonl", "key.html", "https://example.org"]
    texts = {
        "index.html": '<link href="report.css"><a href="hq/record/acceptance.html">',
        "report.css": "",
        "hq/record/acceptance.html": "".join(f'<a href="{link}">' for link in links),
        "hq/record/journal.jsonl": "",
        "hq/run 1/report.html": '<a href="../../index.html">',
        "hq/run 2/report.html": "",
        "../outside.html": "",
    }
    create(reports, texts)
    (reports / "hq/record/key.html").symlink_to(tmp_path / "outside.html")
    JobFolder(tmp_path / "job").copy_pages(reports, [reports / "index.html", reports / "missing.html"])
    copied = ["hq/record/acceptance.html", "hq/run 1/report.html", "index.html", "report.css"]
    assert files(tmp_path / "job") == [f"pages/{name}" for name in copied]


def test_a_record_cites_the_report_of_each_of_its_runs(tmp_path: Path) -> None:
    create(tmp_path, {"acceptance/last/SOURCES": f"{'0' * 64}  ../../20260102T080000Z-0a0b0c0d/MANIFEST\n"})
    assert tmp_path / "20260102T080000Z-0a0b0c0d/report.html" in pages_cited_by(tmp_path / "acceptance/last")


def test_a_new_job_replaces_all_that_the_last_one_has_left(tmp_path: Path) -> None:
    JobFolder(tmp_path).write(STABLE)
    create(tmp_path, {"pages/index.html": ""})
    JobFolder(tmp_path).begin(not_begun(INVENTORY))
    assert files(tmp_path) == ["junit.xml", "mail.txt", "status", "subject.txt"]
    assert (tmp_path / "status").read_text() == "failed\n"
    assert not [name for name in files(tmp_path) if STABLE.headline in (tmp_path / name).read_text()]


@pytest.mark.parametrize("others", [{"pages/mine.html": ""}, {"pages/mine.html": "", "status": "draft"}])
def test_a_folder_with_other_files_stays_as_it_is(tmp_path: Path, others: dict[str, str]) -> None:
    create(tmp_path, others)
    with pytest.raises(UsageError):
        JobFolder(tmp_path).begin(not_begun(INVENTORY))
    assert files(tmp_path) == sorted(others)


@pytest.mark.parametrize("status", JobStatus)
@pytest.mark.parametrize(
    ("of_run", "cases"),
    [(b"<testsuites><testsuite><testcase name='a'/></testsuite></testsuites>", ["a", "job"]), (b"<tests", ["job"])],
)
def test_junit_is_green_only_for_a_stable_job(tmp_path: Path, status: JobStatus, of_run: bytes, cases: list) -> None:
    JobFolder(tmp_path).write(JobWords(INVENTORY, status, "It has ended."), of_run)
    written = ElementTree.parse(tmp_path / "junit.xml")
    assert [case.get("name") for case in written.iter("testcase")] == cases
    assert (written.find(".//failure") is None) == (status is JobStatus.STABLE)

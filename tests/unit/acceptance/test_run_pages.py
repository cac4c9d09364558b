"""``pveha verify`` holds a run's pages against its verdict, so that even its signer can't edit them unnoticed."""

import json
from pathlib import Path

import pytest

from pytest_pveha.acceptance.audit.run_pages import check_pages
from pytest_pveha.base.build import build
from pytest_pveha.logbook.evidence.manifest import write_manifest
from pytest_pveha.logbook.journal import read
from pytest_pveha.results.report.files import DRAWN_BY, sealed_reports
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_files import pveha

pytestmark = pytest.mark.slow

OTHER_BUILD = "commit unknown, code 000000000000"


def rejected_run(lab: Lab, drawn_by: str) -> Path:
    folder = lab.run("no")
    (folder / "environment.json").write_text(json.dumps({DRAWN_BY: drawn_by}))
    for name, content in sealed_reports(folder, read(folder / "journal.jsonl")).items():
        (folder / name).write_bytes(content)
    (folder / "junit.xml").write_text('<property name="pveha.summary" value="Rejected. A test failed." />')
    (folder / "pytest.html").write_text("<p><strong>Rejected. A test failed.</strong><br></p>")
    write_manifest(folder)
    return folder


def failing(folder: Path) -> list[str]:
    return [finding.path for finding in check_pages(folder).findings]


@pytest.mark.parametrize("is_ours", [True, False])
def test_a_page_that_was_edited_to_accepted_fails(lab: Lab, is_ours: bool) -> None:
    folder = rejected_run(lab, build() if is_ours else OTHER_BUILD)
    assert pveha("verify", folder) == 6  # unchanged, and unsigned
    assert any("drawn again, and the same" in line for line in check_pages(folder).lines) is is_ours
    for name in ("report.html", "summary.md", "junit.xml", "pytest.html"):
        original = (folder / name).read_text()
        (folder / name).write_text(original.replace("Rejected", "Accepted"))
        write_manifest(folder)
        assert failing(folder) == [name]
        assert pveha("verify", folder) == 1
        (folder / name).write_text(original)


@pytest.mark.parametrize("name", ["report.html", "report.css", "summary.md"])
def test_any_edit_of_a_page_of_this_version_fails(lab: Lab, name: str) -> None:
    folder = rejected_run(lab, build())
    (folder / name).write_bytes((folder / name).read_bytes() + b"All is well.")
    assert failing(folder) == [name]

"""``pveha report``: the reports again, from the journal, without touching sealed evidence."""

import json
import re
import socket
import zlib
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.judge.verdict import dump, judge
from pytest_pveha.logbook.evidence.seal import seal
from pytest_pveha.logbook.journal import Journal, read
from pytest_pveha.results import history
from pytest_pveha.results.report.pdf import pdf, require
from tests.simulated.cli.commands.cli_kit import Shell


def contents(folder: Path) -> dict[str, bytes]:
    """Each file with its content."""
    return {path.name: path.read_bytes() for path in folder.iterdir()}


@pytest.mark.slow
def test_a_sealed_run_is_not_touched(shell: Shell, run_folder: Path) -> None:
    """The reports go beside it, say so, and are no run of their own."""
    (run_folder / "verdict.json").write_bytes(dump(judge(read(run_folder / "journal.jsonl"))))
    seal(run_folder, None, None)
    before = contents(run_folder)
    done = shell.pveha("report", run_folder)
    assert done.code == 0, done.err
    assert contents(run_folder) == before
    assert shell.pveha("verify", run_folder).code == 6  # unchanged, and unsigned
    beside = run_folder.with_name(f"{run_folder.name}.report")
    assert done.lines == [str(beside / name) for name in ("verdict.json", "report.html", "report.css", "summary.md")]
    assert (beside / "verdict.json").read_bytes() == before["verdict.json"]
    page = (beside / "report.html").read_text(encoding="utf-8")
    assert "Rendered again" in page
    assert f"the evidence is in {run_folder.name}" in page
    found = history.history(run_folder.parents[1], "lab", "lab", simulated=False)
    assert [*found.uncounted, *(run.run for run in found.runs)] == ["r1"]
    inside = shell.pveha("report", run_folder, "--output", run_folder / "again")
    assert inside.code == 4
    assert "must not change" in inside.err


def test_an_interrupted_run_gets_its_reports(shell: Shell, run_folder: Path) -> None:
    """Also if its journal ends in the middle of a line; the journal stays as it is."""
    journal = run_folder / "journal.jsonl"
    cut = journal.read_bytes()[:-30]
    journal.write_bytes(cut)
    done = shell.pveha("report", run_folder, "--controls", "nis2")
    assert done.code == 0, done.err
    assert journal.read_bytes() == cut
    assert json.loads((run_folder / "verdict.json").read_bytes())["verdict"] == "not proven"
    page = (run_folder / "report.html").read_text(encoding="utf-8")
    assert "Annex 4.2.6" in page
    assert "Art. 12(3)" not in page


@pytest.mark.slow
def test_a_run_that_still_writes_is_left_alone(shell: Shell, tmp_path: Path) -> None:
    """Its folder gets nothing, but another one does."""
    folder = tmp_path / "run"
    folder.mkdir()
    with Journal(folder / "journal.jsonl", LiveClock()) as journal:
        journal.write("run.open", {"run": "r2", "site": "lab", "simulated": True})
        done = shell.pveha("report", folder)
        assert done.code == 6
        assert "still writing" in done.err
        assert [path.name for path in folder.iterdir()] == ["journal.jsonl"]
        assert shell.pveha("report", folder, "--output", tmp_path / "so-far").code == 0
    assert sorted(contents(tmp_path / "so-far")) == [
        "SIMULATED", "report.css", "report.html", "summary.md", "verdict.json"
    ]  # fmt: skip
    assert shell.pveha("report", folder).code == 0


@pytest.mark.parametrize(
    ("missing", "remedy"),
    [
        ("ImportError", '".[pdf]"'),
        ("OSError('libpango')", "apt-get install libpango-1.0-0"),
        ("DeprecationWarning('HarfBuzz-Subset')", "libharfbuzz-subset0"),
    ],
)
def test_without_weasyprint_it_says_how_to_get_it(shell: Shell, run_folder: Path, missing: str, remedy: str) -> None:
    """One message, and no file is written."""
    modules = shell.place / "modules"
    modules.mkdir()
    (modules / "weasyprint.py").write_text(f"raise {missing}\n")
    shell.environment["PYTHONPATH"] = f"{modules}:{shell.environment['PYTHONPATH']}"
    with shell.begin("report", run_folder, "--pdf") as process:
        _, errors = process.communicate()
    assert process.returncode == 4
    assert len(errors.splitlines()) == 1
    assert remedy in errors
    assert [path.name for path in run_folder.iterdir()] == ["journal.jsonl"]


@pytest.mark.slow
def test_a_pdf_is_written(shell: Shell, run_folder: Path) -> None:
    """From the same page."""
    try:
        require()
    except UsageError as error:
        pytest.skip(str(error))
    done = shell.pveha("report", run_folder, "--pdf")
    assert done.code == 0, done.err
    assert (run_folder / "report.pdf").read_bytes().startswith(b"%PDF-")


@pytest.mark.slow
def test_a_page_that_weasyprint_cannot_lay_out_is_one_message(monkeypatch: pytest.MonkeyPatch) -> None:
    """It has assertions of its own, which some pages break."""
    try:
        monkeypatch.setattr(require().HTML, "write_pdf", lambda *_, **__: (_ for _ in ()).throw(AssertionError("grid")))
    except UsageError as error:
        pytest.skip(str(error))
    with pytest.raises(EvidenceError, match=r"AssertionError: grid.*from a browser"):
        pdf({"report.html": b"<p>x"})


@pytest.mark.slow
def test_a_pdf_uses_the_reports_alone(tmp_path: Path) -> None:
    """A style sheet beside the page counts; files elsewhere and addresses aren't opened."""
    try:
        require()
    except UsageError as error:
        pytest.skip(str(error))
    foreign = tmp_path / "foreign.css"
    foreign.write_text("@page{size:99pt 99pt}")
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(0.2)
        image = f"<img src='http://127.0.0.1:{server.getsockname()[1]}/x.png'>"
        styles = f"<link rel=stylesheet href=report.css><link rel=stylesheet href='{foreign.as_uri()}'>"
        document = pdf({"report.html": f"{styles}{image}".encode(), "report.css": b"@page{size:400pt 300pt}"})
        with pytest.raises(TimeoutError):
            server.accept()
    packed = re.findall(rb"stream\n(.*?)\nendstream", document, re.DOTALL)
    assert re.search(
        rb"/MediaBox \[0 0 400\.? 300\.?\]", b"".join(zlib.decompressobj().decompress(part) for part in packed)
    )


@pytest.mark.slow
def test_bad_input_is_one_message(shell: Shell, run_folder: Path) -> None:
    """Exit code 4 for what is no run or no folder, 6 for a changed journal."""
    (run_folder / "file").write_text("")
    assert shell.pveha("report", "nowhere").code == 4
    assert shell.pveha("report", run_folder, "--output", run_folder / "file").code == 4
    journal = run_folder / "journal.jsonl"
    journal.write_bytes(journal.read_bytes().replace(b"nothing happened", b"much happened"))
    changed = shell.pveha("report", run_folder)
    assert changed.code == 6
    assert "journal.jsonl:" in changed.err

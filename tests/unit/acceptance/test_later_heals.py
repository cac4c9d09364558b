"""A heal after the seal leaves the folder alone. A run that a released version has extended counts as it was sealed."""

from pathlib import Path

import pytest

from pytest_pveha.acceptance.overview import standing
from pytest_pveha.acceptance.record_text import document
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.base.whole_files import rewrite, write_whole
from pytest_pveha.cli import main
from pytest_pveha.cli.commands import due
from pytest_pveha.logbook.evidence.manifest import check_manifest, digest, read_as_sealed
from pytest_pveha.logbook.journal import Journal, read
from pytest_pveha.logbook.later_heals import heals_of, open_for_healing, read_with_heals
from pytest_pveha.results.history import history
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.run.run_list import ListedRun
from tests.support.signer import vouched_for
from tests.unit.acceptance.conftest import NOW, Lab


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def heal(folder: Path, text: str) -> None:
    with open_for_healing(folder, LiveClock(), by="pveha heal") as journal:
        journal.write("note", {"text": text})


def extend(folder: Path, kind: str = "note", by: str | None = "pveha heal") -> None:
    """Append a line to the journal itself, as released versions did."""
    with Journal.reopen(folder / "journal.jsonl", LiveClock(), by=by) as journal:
        journal.write(kind, {"text": "appended"})


@pytest.mark.parametrize("was_extended", [False, True])
def test_heals_continue_the_chain_outside_the_sealed_folder(lab: Lab, was_extended: bool) -> None:
    folder = lab.run()
    if was_extended:
        extend(folder)
    before = contents(folder)
    heal(folder, "first")
    with heals_of(folder).open("ab") as file:
        file.write(b'{"torn')
    heal(folder, "second")
    assert contents(folder) == before
    lines = read_with_heals(folder)
    assert [line.seq for line in lines] == list(range(len(lines)))
    assert [line.data["text"] for line in lines if line.data.get("text") in ("first", "second")] == ["first", "second"]
    known = history(lab.reports, "lab", "lab", simulated=True)
    assert ([run.folder for run in known.entries], known.uncounted) == ([folder.name], ())


def test_a_closed_journal_is_left_alone_before_its_seal_and_that_of_a_killed_run_is_continued(lab: Lab) -> None:
    closed = lab.run()
    killed = lab.run()
    for folder in (closed, killed):
        (folder / "MANIFEST").unlink()
    *lines, _ = (killed / "journal.jsonl").read_bytes().splitlines(keepends=True)
    (killed / "journal.jsonl").write_bytes(b"".join(lines))
    for folder in (closed, killed):
        heal(folder, "healed")
    assert [read(folder / "journal.jsonl")[-1].kind for folder in (closed, killed)] == ["run.close", "note"]
    assert [heals_of(folder).exists() for folder in (closed, killed)] == [True, False]


def test_the_heals_of_another_run_are_refused(lab: Lab) -> None:
    first = lab.run()
    second = lab.run()
    heal(first, "healed")
    heals_of(first).rename(heals_of(second))
    with pytest.raises(EvidenceError, match="the chain is broken"):
        read_with_heals(second)


def test_an_extended_run_counts_as_far_as_it_was_sealed(lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    folder = lab.run()
    sealed = read(folder / "journal.jsonl")
    listed = [ListedRun("r1", folder.name, "accepted", digest(folder / "journal.jsonl"))]
    before = lab.record(runs=listed)
    extend(folder)
    assert read_as_sealed(folder) == sealed
    assert main(["verify", str(folder), vouched_for(folder)]) == 0
    assert f"the first {len(sealed)} lines of the journal are as sealed" in " ".join(capsys.readouterr().out.split())
    assert main(["judge", str(folder)]) == 0
    record = lab.record(runs=listed)
    assert record["runs"][0]["lines_after_seal"] > before["runs"][0]["lines_after_seal"] == 0
    assert {**record, "runs": None} == {**before, "runs": None}
    assert any("as far as they were sealed" in note for note in document(lab.combined(), grouped=False).summary.notes)
    status = standing(lab.reports, lab.inventory(), NOW)
    assert "as far as they were sealed" in due.lines(status, LiveClock().utc())[-1]


@pytest.mark.parametrize("change", ["by nobody", "a test", "a second end", "half a line", "earlier line", "other file"])
def test_any_other_change_breaks_the_seal_of_an_extended_run(lab: Lab, change: str) -> None:
    folder = lab.run()
    journal = folder / "journal.jsonl"
    extend(folder)
    assert check_manifest(folder) == []
    match change:
        case "by nobody":
            extend(folder, by=None)
        case "a test":
            extend(folder, "test.close")
        case "a second end":
            extend(folder, "run.close")
        case "half a line":
            journal.write_bytes(journal.read_bytes() + b"{")
        case "earlier line":
            journal.write_bytes(journal.read_bytes().replace(b"pve2", b"pve4", 1))
        case "other file":
            (folder / "verdict.json").write_bytes(journal.read_bytes())
    assert [finding.kind for finding in check_manifest(folder)] == ["changed"]


def test_no_command_writes_into_a_sealed_folder(lab: Lab, tmp_path: Path) -> None:
    folder = lab.run()
    other = lab.run()
    (folder / "verdict.json").unlink()
    (tmp_path / "link").symlink_to(other / "verdict.json")
    before = contents(lab.reports)
    assert main(["judge", str(folder)]) == 1
    assert main(["judge", str(other)]) == 0  # it has no report.html
    assert main(["report", str(folder), "--output", str(other / "again")]) == 4
    with pytest.raises(OSError, match="is sealed"):
        write_whole(other / "plan.json.approval", b"")
    with pytest.raises(OSError, match="is sealed"):
        rewrite(tmp_path / "link", b"")
    with pytest.raises(UsageError, match="is inside the sealed folder"):
        RunJournal(other / "reports" / "lab", "r3", LiveClock())
    assert contents(lab.reports) == before

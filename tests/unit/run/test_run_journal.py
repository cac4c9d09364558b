"""A run's journal may end early, but it has no gaps, and a run that was never opened leaves none."""

from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import Unrecorded
from pytest_pveha.logbook.journal import Journal, read
from pytest_pveha.logbook.kinds import RunOpen, Seen
from pytest_pveha.run.run_journal import RunJournal


@pytest.fixture
def journal(tmp_path: Path) -> RunJournal:
    """A journal before the run is open."""
    return RunJournal(tmp_path / "prod", "0a1b2c3d", LiveClock())


def kinds(journal: RunJournal) -> list[tuple[str, str | None]]:
    return [(line.kind, line.test) for line in read(journal.folder / "journal.jsonl")]


def test_the_first_look_is_written_after_the_line_that_opens_the_run(journal: RunJournal) -> None:
    """Until then nothing is in the file."""
    journal.write("note", {"text": "the first look"})
    assert journal.lines == []
    journal.open(RunOpen("0a1b2c3d"))
    journal.test = "test_a"
    journal.write("note", {"text": "in a test"})
    journal.write_for("test_b", "note", {"text": "about another one"})
    assert kinds(journal) == [("run.open", None), ("note", None), ("note", "test_a"), ("note", "test_b")]


def test_after_a_line_that_could_not_be_written_there_is_none(
    journal: RunJournal, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first one raises, later ones are dropped; but no fault may be planned or armed without a record."""
    journal.open(RunOpen("0a1b2c3d"))
    with monkeypatch.context() as full:

        def refuse(self: Journal, kind: str, data: object, test: str | None = None) -> None:
            raise Unrecorded("No space left on device")

        full.setattr(Journal, "write", refuse)
        with pytest.raises(Unrecorded, match="No space left"):
            journal.write("note", {"text": "lost"})
    journal.write("note", {"text": "there would be room again"})
    assert journal.unrecorded == "No space left on device"
    assert kinds(journal) == [("run.open", None)]
    for kind in ("fault.plan", "fault.arm"):
        with pytest.raises(Unrecorded):
            journal.write(kind, {})


def test_a_run_that_was_never_opened_leaves_no_folder(journal: RunJournal, tmp_path: Path) -> None:
    """Nor the site's, if it is empty; other runs in it stay."""
    other = RunJournal(tmp_path / "prod", "11111111", LiveClock())
    journal.withdraw()
    assert [folder.name[-8:] for folder in (tmp_path / "prod").iterdir()] == ["11111111"]
    other.withdraw()
    assert list(tmp_path.iterdir()) == []


def test_a_folder_that_cannot_be_made_is_an_error_with_its_name(tmp_path: Path) -> None:
    """And leaves nothing behind."""
    (tmp_path / "prod").write_text("a file")
    with pytest.raises(Unrecorded, match="cannot make the run folder"):
        RunJournal(tmp_path / "prod", "0a1b2c3d", LiveClock())
    assert (tmp_path / "prod").read_text() == "a file"


def test_a_test_has_its_own_lines_and_those_of_its_event(journal: RunJournal) -> None:
    journal.open(RunOpen("0a1b2c3d"))
    journal.write_for("loss", "note", {"text": "before"})
    journal.write_for("test_b", "note", {"text": "about another one"})
    journal.test = "test_a"
    journal.name_event("loss")
    journal.write_for("loss", "note", {"text": "after"})
    assert [line.seq for line in journal.lines_of("test_a")] == [1, 3, 4]
    assert journal.lines_of("test_c") == []


def test_only_the_file_has_the_readings_of_a_judged_run(journal: RunJournal) -> None:
    journal.open(RunOpen("0a1b2c3d"))
    Seen("quorate", None, "yes", 0, 0, "api").write_to(journal.write)
    journal.write("note", {"text": "no reading"})
    journal.close()
    journal.judged()
    assert [line.kind for line in journal.lines] == ["run.open", "note"]
    assert kinds(journal) == [("run.open", None), ("seen", None), ("note", None)]

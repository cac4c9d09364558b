"""What one night leaves for the next: whose turn it was, and what a killed run had proven."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from pytest_pveha.results.history.entry import _seconds
from tests.support.journal_builder import TEST, Entry, chained, changed
from tests.unit.results.history.test_coverage import a_run, of, sealed

FOLDER = "20260102T080000Z-r1"


def killed(root: Path, entries: Sequence[Entry]) -> Path:
    """The journal of such a run, which ends in the middle of a line of its second test."""
    journal = root / "lab" / FOLDER / "journal.jsonl"
    journal.parent.mkdir(parents=True)
    second = Entry("test.open", {"id": "second", "title": "", "roles": {}, "expected_seconds": 0}, "second")
    lines = chained([*(entry for entry in entries if entry.kind != "run.close"), second])
    journal.write_bytes(b"".join(line.encode() + b"\n" for line in lines) + b'{"data":')
    return journal


def test_the_finished_tests_of_a_killed_run_count(tmp_path: Path) -> None:
    """For the coverage and the order. The run itself is no baseline."""
    killed(tmp_path, a_run())
    for found in (of(tmp_path), of(tmp_path)):  # from the folder, then from the store
        assert [proof.cell.subject for proof in found.proofs] == ["pve1"]
        assert TEST in found.accepted.keys() & found.tried.keys()
        assert (found.entries, found.uncounted) == ((), ())


@pytest.mark.parametrize("is_needed", [False, True])
def test_a_restore_that_was_cut_off_teaches_its_time_if_it_needed_further_copies(is_needed: bool) -> None:
    entries = [
        Entry("event", {"event": "copies", "guest": "vm:101"}, "restore"),
        Entry("fault.plan", {"fault": "guest-restored-1", "params": {"is_needed": is_needed}}, "copies"),
        Entry("test.close", {"outcome": "error"}, "copies"),
        Entry("test.close", {"outcome": "error"}, "restore"),
    ]
    assert _seconds(chained(entries), []) == ({"restore": 3.0} if is_needed else {})


def test_a_failure_is_remembered_until_its_test_is_accepted(tmp_path: Path) -> None:
    sealed(tmp_path, FOLDER, changed(a_run(), "audit", answer="no"))
    for found in (of(tmp_path), of(tmp_path)):  # from the folder, then from the store
        assert {finding.verdict for finding in found.failed[TEST]} == {"rejected"}
    sealed(tmp_path, "20260103T080000Z-r2", a_run())
    assert of(tmp_path).failed == {}


def test_a_killed_run_proves_only_what_its_journal_does(tmp_path: Path) -> None:
    """Neither a rejected test counts, nor a journal that was changed."""
    journal = killed(tmp_path, changed(a_run(), "audit", answer="no"))
    assert of(tmp_path).proofs == ()
    journal.write_bytes(journal.read_bytes().replace(b'"answer":"no"', b'"answer":"yes"'))
    assert of(tmp_path).proofs == ()
    assert [name for name, _ in of(tmp_path).uncounted] == [FOLDER]


@pytest.mark.parametrize(
    ("error", "postponed", "tried"),
    [
        ("NotMet", False, [TEST]),
        ("PreflightRefused", False, [TEST]),
        ("PreflightRefused", True, []),
        ("StopAsked", False, []),
    ],
)
def test_a_test_keeps_its_place_until_it_had_its_turn(
    tmp_path: Path, error: str, postponed: bool, tried: list[str]
) -> None:
    """One that failed or that the interlock refused had it; one for which the time was over did not."""
    run = changed(a_run(), "test.close", outcome="failed", error=error)
    notes = [Entry("note", {"text": "left to a later run", "postponed": True}, TEST)] * postponed
    sealed(tmp_path, FOLDER, [*run[:-3], *notes, *run[-3:]])
    assert list(of(tmp_path).tried) == tried

"""The store of earlier runs saves time, and changes nothing: what a folder doesn't prove, no stored row proves."""

import json
import os
import shutil
import sqlite3
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pytest_pveha.logbook.evidence.manifest import write_manifest
from pytest_pveha.results.history import read_runs, remember, runs
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.folder import read_folder
from pytest_pveha.results.history.store import FORMAT, NAME, HistoryStore
from tests.unit.results.history.test_coverage import a_run, of, sealed

FIRST = "20260102T080000Z-r1"


@pytest.fixture
def opened(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The names of the folders that are read in this test."""
    names: list[str] = []

    def noted(folder: Path) -> HistoryEntry:
        names.append(folder.name)
        return read_folder(folder)

    monkeypatch.setattr(runs, "read_folder", noted)
    return names


def test_a_folder_is_read_once(tmp_path: Path, opened: list[str]) -> None:
    """Later the store has everything that the folder gave."""
    sealed(tmp_path, FIRST, a_run())
    first = of(tmp_path)
    assert first.proofs
    assert of(tmp_path) == first
    assert opened == [FIRST]
    assert (tmp_path / "lab" / NAME).stat().st_mode & 0o077 == 0


def test_a_run_that_was_just_sealed_is_not_read_again(tmp_path: Path, opened: list[str]) -> None:
    """The run stores itself."""
    remember(sealed(tmp_path, FIRST, a_run()))
    opened.clear()
    assert len(of(tmp_path).runs) == 1
    assert opened == []


@pytest.mark.slow
def test_more_than_a_hundred_runs_count(tmp_path: Path) -> None:
    """Readiness runs don't take away a proof, however many there are."""
    site = sealed(tmp_path, FIRST, a_run()).parent
    looks = read_folder(sealed(tmp_path, "20260103T080000Z-r2", a_run()[:3]))
    stored = {}
    for number in range(150):
        folder = site / f"20260104T{number:06d}Z-r"
        shutil.copytree(site / looks.folder, folder)
        stored[folder.name] = runs._stamp(folder), looks
    HistoryStore(site).save(stored)
    found = of(tmp_path)
    assert len(found.runs) == 152
    assert [proof.run for proof in found.proofs] == ["r1"]


def change_a_byte(folder: Path) -> None:
    path = folder / "verdict.json"
    path.write_bytes(path.read_bytes().replace(b"accepted", b"rejected", 1))


def change_and_set_back_the_time(folder: Path) -> None:
    about = (folder / "verdict.json").stat()
    change_a_byte(folder)
    os.utime(folder / "verdict.json", ns=(about.st_atime_ns, about.st_mtime_ns))


@pytest.mark.parametrize(
    "change",
    [
        change_a_byte,
        change_and_set_back_the_time,
        lambda folder: (folder / "MANIFEST").unlink(),
        lambda folder: (folder / "MANIFEST.sig").write_text("no signature"),
        lambda folder: (folder / "environment.json").write_text("{}"),
    ],
)
def test_a_stored_run_whose_folder_changed_does_not_count(tmp_path: Path, change: Callable[[Path], object]) -> None:
    """The folder decides, and the reason is told."""
    folder = sealed(tmp_path, FIRST, a_run())
    assert of(tmp_path).proofs
    change(folder)
    found = of(tmp_path)
    assert (found.runs, found.proofs) == ((), ())
    assert "changed since it was sealed" in found.uncounted[0][1]


@pytest.mark.parametrize("name", ["scan.pdf", ".DS_Store", "Icon\r"])
def test_a_run_still_counts_with_an_added_file(tmp_path: Path, name: str) -> None:
    (sealed(tmp_path, FIRST, a_run()) / name).write_text("added")
    assert of(tmp_path).proofs


def test_a_stored_run_whose_folder_is_gone_does_not_count(tmp_path: Path) -> None:
    """A proof needs its evidence."""
    shutil.rmtree(of_one(tmp_path))
    assert of(tmp_path).proofs == ()


def of_one(root: Path) -> Path:
    """The folder of one stored run."""
    folder = sealed(root, FIRST, a_run())
    assert of(root).proofs
    return folder


def execute(store: Path, *statements: str) -> None:
    database = sqlite3.connect(store)
    with database:
        for statement in statements:
            database.execute(statement)
    database.close()


@pytest.mark.parametrize(
    "damage",
    [
        lambda store: store.unlink(),
        lambda store: store.write_bytes(b""),
        lambda store: store.write_bytes(b"no database" * 1000),
        lambda store: store.write_bytes(store.read_bytes()[:5000]),
        lambda store: store.write_bytes(store.read_bytes()[:4096] + bytes(8192)),
        lambda store: execute(store, "UPDATE runs SET entry = replace(entry, 'pve1', 'pve2')"),
        lambda store: execute(store, "UPDATE runs SET entry = NULL"),
        lambda store: execute(store, "DROP TABLE runs", "CREATE TABLE runs (other TEXT)"),
        lambda store: execute(store, f"PRAGMA user_version = {FORMAT + 1}"),
        lambda store: (store.unlink(), store.mkdir()),
        lambda store: (store.unlink(), store.symlink_to("elsewhere")),
    ],
)
def test_a_store_that_cannot_be_used_is_no_error(tmp_path: Path, damage: Callable[[Path], object]) -> None:
    """The folders are read again, and give the same."""
    of_one(tmp_path)
    before = of(tmp_path)
    damage(tmp_path / "lab" / NAME)
    assert of(tmp_path) == before
    assert of(tmp_path) == before


@pytest.mark.parametrize("damage", [b"no database" * 1000, None])
def test_a_damaged_or_older_store_is_replaced(tmp_path: Path, opened: list[str], damage: bytes | None) -> None:
    """So the folders are read again only once."""
    of_one(tmp_path)
    store = tmp_path / "lab" / NAME
    if damage is None:
        execute(store, f"PRAGMA user_version = {FORMAT - 1}")
    else:
        store.write_bytes(damage)
    opened.clear()
    of(tmp_path)
    of(tmp_path)
    assert opened == [FIRST]


def test_a_store_that_cannot_be_written_is_no_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """As on a read-only disk."""
    sealed(tmp_path, FIRST, a_run())

    def refuse(*args: object) -> int:
        raise PermissionError(13, "Permission denied")

    with monkeypatch.context() as patched:
        patched.setattr(os, "open", refuse)
        assert of(tmp_path).proofs
    assert not (tmp_path / "lab" / NAME).exists()


def test_a_broken_folder_is_read_each_time(tmp_path: Path, opened: list[str]) -> None:
    """Whoever restores it gets its proofs back."""
    folder = sealed(tmp_path, FIRST, a_run())
    kept = (folder / "verdict.json").read_bytes()
    change_a_byte(folder)
    assert of(tmp_path).proofs == ()
    (folder / "verdict.json").write_bytes(kept)
    assert of(tmp_path).proofs
    assert opened == [FIRST, FIRST]


def test_a_verdict_that_was_changed_and_sealed_again_is_not_stored(tmp_path: Path) -> None:
    """The store keeps only what the journal gives."""
    folder = sealed(tmp_path, FIRST, a_run())
    verdict = json.loads((folder / "verdict.json").read_text())
    (folder / "verdict.json").write_text(json.dumps(verdict | {"verdict": "accepted"}))
    write_manifest(folder)
    remember(folder)
    assert not (folder.parent / NAME).exists()


@pytest.mark.slow
def test_runs_can_store_at_the_same_time(tmp_path: Path, opened: list[str]) -> None:
    """No row is lost."""
    folders = [sealed(tmp_path, f"2026010{day}T080000Z-r{day}", a_run()) for day in range(1, 9)]
    with ThreadPoolExecutor(8) as together:
        list(together.map(remember, folders))
    opened.clear()
    assert len(read_runs(tmp_path / "lab").entries) == 8
    assert opened == []


def test_reading_is_told(tmp_path: Path) -> None:
    """The number of folders read so far, and of all that must be read."""
    for day in (1, 2, 3):
        sealed(tmp_path, f"2026010{day}T080000Z-r{day}", a_run())
    told: list[tuple[int, int]] = []
    read_runs(tmp_path / "lab", lambda done, total: told.append((done, total)))
    assert told == [(0, 3), (1, 3), (2, 3)]

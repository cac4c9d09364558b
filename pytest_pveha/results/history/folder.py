"""Reads a run folder, and tells whether it has changed since."""

import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.own_measures import lacking
from pytest_pveha.judge.records import RunFacts
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import dump, judge, judge_facts
from pytest_pveha.logbook.evidence.manifest import (
    MANIFEST,
    SIGNATURE,
    SealFinding,
    check_sealed_files,
    extended_by_heal,
    is_plain_file,
)
from pytest_pveha.logbook.journal import Line, being_written, read
from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.logbook.unsealed import is_in_progress
from pytest_pveha.results.history.entry import HistoryEntry, entry
lazy from pytest_pveha.logbook.evidence.verify import verify_run


class CantJudgeHere(EvidenceError):
    """The run is intact, but it has a site's own measure that isn't installed here."""


def stamp(folder: Path) -> str:
    """Return a checksum of the manifest, its signature, and the name, type, size and times of every file.

    The time of the last status change is part of it, because a program can set back the time of the last change.

    Raises:
        OSError: the folder cannot be read.
    """
    checksum = hashlib.sha256()
    for name in (MANIFEST, SIGNATURE):
        checksum.update((folder / name).read_bytes() if is_plain_file(folder / name) else b"-")
        checksum.update(b"\0")
    for row in sorted(_files(str(folder), "")):
        checksum.update(repr(row).encode())
    return checksum.hexdigest()


def _files(folder: str, prefix: str) -> Iterator[tuple[str, int, int, int, int]]:
    """Yield the relative path, mode, size, mtime and ctime of each file below the folder. Links aren't followed."""
    with os.scandir(folder) as files:
        for file in files:
            about = file.stat(follow_symlinks=False)
            if file.is_dir(follow_symlinks=False):
                yield from _files(file.path, f"{prefix}{file.name}/")
            else:
                yield prefix + file.name, about.st_mode, about.st_size, about.st_mtime_ns, about.st_ctime_ns


def read_folder(folder: Path, read_journal: Callable[[Path], list[Line]] = read) -> HistoryEntry:
    """Return the run's summary, after verifying its seal, its journal's chain and its verdict.

    The verdict is the sealed one: today's rules may ask for lines that the run couldn't write yet.

    Raises:
        EvidenceError: the folder has changed since it was sealed, or cannot be read.
    """
    if not os.path.lexists(folder / MANIFEST) and is_in_progress(folder):
        raise EvidenceError("still running, so it has no seal yet")
    journals: list[tuple[list[Line], RunFacts]] = []
    extended = extended_by_heal(folder)  # set if a heal has appended lines after the seal, which don't count

    def judge_again(run: Path) -> bytes:
        # ``verify_run`` calls this first. Keep the journal for the rest, because reading it takes a while.
        lines = extended.sealed if extended else read_journal(run / "journal.jsonl")
        facts = gather(lines)
        journals.append((lines, facts))
        return dump(judge_facts(facts))

    def missing(run: Path) -> str:
        lines, _ = journals[0]
        return lacking(lines)

    try:
        # first what is quick: a killed run has no manifest, and its journal may be long
        findings: Sequence[SealFinding] = check_sealed_files(folder)
        if not findings:
            findings = verify_run(folder, rejudge=judge_again, lacking=missing, check_files=check_sealed_files).findings
        if [finding.kind for finding in findings] == ["measure"]:
            raise CantJudgeHere(f"can't be judged here: {findings[0].text}")
        if findings:
            raise EvidenceError(f"changed since it was sealed: {findings[0]}")
        verdict = Verdict.from_json(stored_verdict(folder))
    except (OSError, ValueError, RecursionError) as error:
        raise EvidenceError(f"cannot be read ({error})") from None
    lines, facts = journals[0]
    return replace(entry(folder.name, lines, verdict, facts), appended=extended.appended if extended else 0)


def read_killed(folder: Path) -> HistoryEntry | None:
    """Return the summary of a run that was killed before its seal, up to the last test that it finished.

    The journal's chain is verified, and today's rules judge it. None for any other folder.
    """
    journal = folder / "journal.jsonl"
    if any(os.path.lexists(folder / name) for name in (MANIFEST, SIGNATURE)):
        return None
    if not is_plain_file(journal) or being_written(journal):
        return None
    try:
        lines = read(journal, tolerant_tail=True)
    except EvidenceError:
        return None
    return None if any(line.kind == "run.close" for line in lines) else finished_part(folder, lines)


def finished_part(folder: Path, lines: list[Line]) -> HistoryEntry | None:
    """Return the summary of a killed run's journal up to the last test that it finished; None if it finished none."""
    ends = [number for number, line in enumerate(lines, 1) if line.kind == "test.close"]
    if not ends:
        return None
    finished = lines[: ends[-1]]  # `pveha heal` may have added lines days later
    return replace(entry(folder.name, finished, judge(finished)), sealed=False)

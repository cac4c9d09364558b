"""Reads the folders that a record's inputs name, and judges each run again from its journal."""

import gc
import multiprocessing
import os
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor, ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from dataclasses import replace
from itertools import accumulate
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.incidents import read_analyses
from pytest_pveha.acceptance.inputs import RecordInputs
from pytest_pveha.acceptance.source_runs import gap_of_killed, read_run
from pytest_pveha.acceptance.status import Archive
from pytest_pveha.base import extensions
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.base.sealed_folders import JOURNAL
from pytest_pveha.logbook.journal import Line, read, read_unverified, verify
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.folder import finished_part, read_folder
from pytest_pveha.results.history.history import without_former_guests
from pytest_pveha.results.overview.site import DeclaredSite

_WORTH_PROCESSES: Final = 20_000_000
"""The bytes of journals from which further processes save more time than their start takes."""
_MEMORY_PER_BYTE: Final = 10
"""How much memory judging takes, at most, for each byte of a journal."""


def judge_runs(folders: Sequence[Path]) -> dict[str, HistoryEntry | EvidenceError]:
    """Return each folder's name → its summary, or why its seal or its verdict doesn't hold."""
    sizes = {folder: _journal_size(folder) for folder in folders}
    largest_first = sorted(folders, key=sizes.__getitem__, reverse=True)
    names = [folder.name for folder in largest_first]
    if (workers := _workers(list(sizes.values()))) > 1:
        # If a worker is killed for lack of memory, or can't be started, this process does the work alone.
        spawn = multiprocessing.get_context("spawn")
        with suppress(BrokenProcessPool, OSError), ProcessPoolExecutor(workers, spawn, _prepare_worker) as pool:
            return dict(zip(names, _judged_in(pool, largest_first), strict=True))
    return dict(zip(names, map(_judged, largest_first), strict=True))


def _judged_in(pool: Executor, largest_first: Sequence[Path]) -> list[HistoryEntry | EvidenceError]:
    """Judge the runs side by side. One run is often most of the work, so two workers share the largest.

    One of them judges its journal while the other verifies the lines. If either fails, the usual way says why.
    """
    largest, *others = largest_first
    judging = pool.submit(_judged, largest, read_unverified)
    verifying = pool.submit(verify, largest / JOURNAL)
    of_others = list(pool.map(_judged, others))
    has_failed = verifying.exception() or judging.exception()
    return [pool.submit(_judged, largest).result() if has_failed else judging.result(), *of_others]


def _journal_size(folder: Path) -> int:
    journal = folder / JOURNAL
    return journal.stat().st_size if journal.is_file() else 0


def _workers(sizes: Sequence[int]) -> int:
    """Return how many processes to start for journals of these sizes. Together they use at most half of the memory."""
    if sum(sizes) < _WORTH_PROCESSES:
        return 1
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    at_once = accumulate([*sorted(sizes, reverse=True), 0])  # one more process only verifies, and keeps no lines
    return min(os.cpu_count() or 1, sum(size * _MEMORY_PER_BYTE <= memory // 2 for size in at_once))


def _prepare_worker() -> None:
    extensions.usable()  # imports the site's own measures
    gc.disable()  # a journal is millions of objects, and searching them is slow


def _judged(folder: Path, read_journal: Callable[[Path], list[Line]] = read) -> HistoryEntry | EvidenceError:
    try:
        return read_folder(folder, read_journal)
    except EvidenceError as error:
        return error
    finally:
        gc.collect(0)  # while the collector is paused, one run's cycles would stay for all the others


def archive_of(site: Path, inputs: RecordInputs, entries: Mapping[str, HistoryEntry]) -> Archive:
    """Return what the record's writer has read, given the summaries of its sealed runs.

    Raises:
        EvidenceError: a killed run or an incident can't be read, or a run is of another site.
    """
    declared = DeclaredSite.by(inputs.inventory)
    as_read = {run.folder: run for run in inputs.runs}
    runs = []
    killed = {}
    for entry in without_former_guests([*entries.values(), *(_killed(site / name) for name in inputs.killed)], {}):
        if (entry.site, entry.cluster, entry.simulated) != (declared.site, declared.cluster, declared.simulated):
            raise EvidenceError(f"{entry.folder} is a run of another cluster than the record's")
        run = read_run(site, entry)
        if entry.sealed:  # a heal or a signature that came after the record doesn't change it
            then = as_read[entry.folder]
            runs.append(replace(run, is_healed=then.healed, key=run.key if then.signed else None))
        else:
            killed[entry.folder] = gap_of_killed(run, entries.values())
    incidents, unusable = read_analyses([site / name for name in inputs.incidents], declared, runs)
    if unusable:
        raise EvidenceError(f"{unusable[0].name}: {unusable[0].why}")
    return Archive(runs, [killed.get(gap.name, gap) for gap in inputs.gaps], incidents, inputs.unusable_incidents)


def _killed(folder: Path) -> HistoryEntry:
    """Return what a killed run had finished. A heal may have sealed it since, but adds no test."""
    entry = finished_part(folder, read(folder / JOURNAL, tolerant_tail=True))
    if entry is None:
        raise EvidenceError(f"{folder.name} has finished no test")
    return entry

"""``pveha compare``: say what is better or worse in one run than in another, and what changed on the site between."""

import argparse
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.cli.commands.judge import folder_of
from pytest_pveha.cli.output import reading, row, say
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.results.comparison import baseline
lazy from pytest_pveha.results.comparison.comparison import between
lazy from pytest_pveha.results.history import HistoryEntry, read_runs
lazy from pytest_pveha.results.history.folder import read_folder
lazy from pytest_pveha.results.report.comparison_text import row_in_words, since, word
lazy from pytest_pveha.results.report.stored_run import StoredComparison

NOT_WORSE = 0
WORSE = 1


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "compare",
        help="compare two runs, or pin the one to compare with",
        description=(
            "Compares the phases and measures of two runs, and says what changed on the cluster between them. The "
            "accepted runs before OLD show which differences are usual. Exit code 1: something became worse."
        ),
    )
    parser.add_argument("old", metavar="OLD", type=Path, help="a run folder")
    parser.add_argument("new", metavar="NEW", type=Path, nargs="?", help="a later run folder")
    pins = parser.add_mutually_exclusive_group()
    pins.add_argument("--pin", action="store_true", help="compare all later runs of the cluster with OLD")
    pins.add_argument("--unpin", action="store_true", help="compare them with the last accepted run again")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Pin or unpin OLD as the site's baseline if asked to, and compare it with NEW if given. Return the exit code."""
    if options.new is None and not (options.pin or options.unpin):
        raise UsageError("name two run folders: pveha compare OLD NEW")
    extensions.load()  # verdicts may contain measures of theirs
    old = folder_of(options.old).resolve()
    if options.pin or options.unpin:
        _pin(old, pin=options.pin)
    if options.new is None:
        return NOT_WORSE
    return _compare(old, folder_of(options.new).resolve())


def _pin(old: Path, *, pin: bool) -> None:
    """Make that run the baseline of its site; with ``pin=False``, remove the site's pinned baseline."""
    try:
        if pin:
            _entry(old)  # raises if the folder was changed
            baseline.pin(old)
        else:
            baseline.unpin(old.parent)
    except OSError as error:
        raise UsageError(f"{old.parent}: cannot be written: {error.strerror}") from None
    say(f"later runs of {old.parent.name} are compared with {old.name if pin else 'the last accepted one'}")


def _compare(old: Path, new: Path) -> int:
    """Print how the new run differs from the old one. Return the exit code, which is ``WORSE`` for a regression."""
    before = _entry(old)
    after = _entry(new)
    # the site's other runs show which differences are usual
    of_same_site = [
        entry
        for entry in read_runs(old.parent, reading).entries
        if (entry.site, entry.cluster, entry.simulated) == (before.site, before.cluster, before.simulated)
    ]
    comparison = between(new, after, old, before, of_same_site)
    content = StoredComparison.from_json(comparison.to_json())
    for compared in content.rows:
        row(word(compared), row_in_words(compared))
    for change in comparison.changes:
        row("changed", change)
    if (summary := since(content, after.past.verdict)) is not None:
        say(f"{summary.sentence}.")
    return WORSE if comparison.is_regression else NOT_WORSE


def _entry(folder: Path) -> HistoryEntry:
    """Return the run's summary, as the site's history has it. UsageError if its folder was changed."""
    try:
        return read_folder(folder)
    except EvidenceError as error:
        raise UsageError(f"{folder}: {error}") from None

"""``pveha judge``: judge a run again from its journal, and compare the result with the stored verdict."""

import argparse
import sys
from functools import partial
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.base.sealed_folders import is_sealed
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.cli.output import complain, say
from pytest_pveha.terms.pasteable_paths import shell_word
lazy from pytest_pveha.base.extensions import load_usable
lazy from pytest_pveha.judge.own_measures import lacking
lazy from pytest_pveha.judge.stored_verdict import Verdict
lazy from pytest_pveha.judge.verdict import dump, judge
lazy from pytest_pveha.logbook.evidence.manifest import extended_by_heal, read_as_sealed
lazy from pytest_pveha.logbook.journal import read
lazy from pytest_pveha.logbook.rules_version import other_rules, rules_of
lazy from pytest_pveha.results.report.files import environment_of, reports
lazy from pytest_pveha.results.report.stored_run import StoredRun
lazy from pytest_pveha.results.report.terminal import summary_lines
lazy from pytest_pveha.results.report.verbose import detail_lines

SAME = 0
DIFFERENT = 1
CANT_TELL = 6


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "judge",
        help="judge a run again, from its journal alone",
        description="Judges a run again from its journal.jsonl alone and compares with its verdict.json, byte for "
        "byte. Exit code 0: the same; 1: different; 6: the run used a measure of your own that isn't installed here. "
        "If verdict.json or report.html is missing or empty in a folder without a seal, as after a full disk, it is "
        "written. "
        "The verdict itself doesn't change the exit code.",
    )
    parser.add_argument("run_folder", metavar="RUN", type=Path, help="a run folder, as reports/latest, or its journal")
    parser.add_argument(
        "--print",
        action="store_true",
        dest="print_json",
        help="print what verdict.json should be on standard output, and write nothing",
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Judge the journal again and compare with verdict.json, or write that if it is missing. Return the exit code."""
    folder = folder_of(options.run_folder)
    verdict = judged(folder)
    rejudged = dump(verdict)
    path = folder / "verdict.json"
    written = _bytes(path) or None  # an empty file means that the disk was full
    report = partial(complain, prefix="") if options.print_json else say
    # a sentence if another version's rules judged the run; then a difference is no sign of tampering
    earlier_rules = other_rules(rules_of(folder / "journal.jsonl"))
    if options.print_json:
        sys.stdout.buffer.write(rejudged)
    else:
        stored = StoredRun.read(verdict.to_json())
        for line in [*detail_lines(stored.verdict), *summary_lines(stored)]:
            say(line)
    if extended := extended_by_heal(folder):
        report(str(extended))
    if earlier_rules:
        report(f"this run was {earlier_rules}")
    if written != rejudged and (missing_measures := lacking_for(folder)):
        report(f"can't tell whether the journal gives {path}, and nothing was written: {missing_measures}")
        return SAME if earlier_rules and written else CANT_TELL  # under other rules, the sealed verdict counts anyway
    if written is None and options.print_json:
        report(f"{path}: there is none to compare with")
        return SAME
    if written is None:
        return _write_missing(path, verdict, rejudged)
    if written == rejudged:
        if not options.print_json:
            _write_report(folder, verdict)
        report(f"same: the journal gives {path}, byte for byte")
        return SAME
    if earlier_rules:
        report(
            f"{path} follows those rules, and the verdict above this version's. The difference doesn't "
            f"mean that a file was changed: `pveha verify {shell_word(folder)}` checks that"
        )
        return SAME
    report(
        f"different: the journal does not give {path}. One of the two was changed; "
        f"compare with: pveha judge --print {shell_word(options.run_folder)}"
    )
    return DIFFERENT


def _write_missing(path: Path, verdict: Verdict, dumped: bytes) -> int:
    """Write the missing verdict.json and the report, unless the run's folder is sealed. Return the exit code."""
    folder = path.parent
    if is_sealed(folder):
        say(
            f"{path} is missing or empty, and a sealed folder must not change. Restore the file from a copy, or "
            f"write the reports beside the folder with: pveha report {shell_word(folder)}"
        )
        return DIFFERENT
    _write(path, dumped)
    say(f"{path}: there was none; written")
    _write_report(folder, verdict)
    say("the run counts only once it is sealed; after a crash or a full disk, `pveha heal` does that")
    return SAME


def _write_report(folder: Path, verdict: Verdict) -> None:
    """Write the missing reports from the journal. Do nothing if report.html has content, or if the folder is sealed."""
    if _bytes(folder / "report.html") or is_sealed(folder):
        return
    lines = read(folder / "journal.jsonl")
    for name, content in reports(verdict.to_json(), lines, environment_of(folder, lines)).items():
        _write(folder / name, content)
        say(f"{folder / name}: there was none; written")


def folder_of(given: Path) -> Path:
    """Return the run folder for a path to the folder or to its journal.

    Raises:
        UsageError: the path is neither.
    """
    if given.is_dir():
        if not (given / "journal.jsonl").exists():
            raise UsageError(f"{given}: no run folder, there is no journal.jsonl in it; name one, as reports/latest")
        return given
    if not given.exists():
        raise UsageError(f"{given}: does not exist; name a run folder, as reports/latest")
    if given.name != "journal.jsonl":
        raise UsageError(f"{given}: neither a run folder nor its journal.jsonl; name one, as reports/latest")
    return given.parent


def judged(folder: Path) -> Verdict:
    """Judge the folder's journal, with the measures of installed extensions.

    Raises:
        EvidenceError: the journal can't be read, or was changed.
    """
    load_usable(complain)
    try:
        return judge(read_as_sealed(folder))
    except EvidenceError as error:
        raise EvidenceError(
            f"{error}. This journal can't be judged. If the run was killed and is on a cluster's register, "
            "`pveha heal` repairs the journal's end; otherwise restore the folder from a copy"
        ) from None


def lacking_for(folder: Path) -> str:
    """Return which measures of the folder's journal aren't installed here, and what to do; empty if all are."""
    return lacking(read_as_sealed(folder))


def _bytes(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise UsageError(f"{path}: cannot be read ({error.strerror})") from None


def _write(path: Path, content: bytes) -> None:
    try:
        write_whole(path, content, 0o644)
    except OSError as error:
        raise UsageError(
            f"{path}: is missing and cannot be written ({error.strerror}); try: pveha judge --print"
        ) from None

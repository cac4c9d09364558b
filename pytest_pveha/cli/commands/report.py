"""``pveha report``: create the reports of a run again, from its journal."""

import argparse
from pathlib import Path
from typing import Any, Final
lazy import json

from pytest_pveha import __version__
from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.base.sealed_folders import sealed_around
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.cli.commands.judge import folder_of
from pytest_pveha.cli.output import complain, say
lazy from pytest_pveha.acceptance.earlier_records import record_folders, scenarios_in
lazy from pytest_pveha.base.clock import LiveClock
lazy from pytest_pveha.base.extensions import load_usable
lazy from pytest_pveha.judge.own_measures import lacking
lazy from pytest_pveha.judge.stored_verdict import Verdict
lazy from pytest_pveha.judge.verdict import dump, judge
lazy from pytest_pveha.logbook.evidence.manifest import (
    MANIFEST,
    RENDERED,
    SIGNATURE,
    SIMULATED,
    SIMULATED_TEXT,
    read_as_sealed,
)
lazy from pytest_pveha.logbook.journal import being_written
lazy from pytest_pveha.logbook.rules_version import other_rules, rules_of
lazy from pytest_pveha.results.report.files import environment_of, reports
lazy from pytest_pveha.results.report.pdf import pdf, require
lazy from pytest_pveha.terms import words

WRITTEN = 0

FRAMEWORKS: Final = ("dora", "nis2", "iso22301", "iso27001", "soc2", "bsi200-4")
"""The keys of ``results/report/controls.toml``, which is read only when needed."""


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "report",
        help="create a run's reports again, from its journal",
        description="Creates the reports of a run again from its journal, for example after an interrupted run, or for "
        "an audit. A sealed folder isn't changed: the reports go into a folder beside it. Exit code 0: written; 4: the "
        "folder can't be used; 6: the journal can't be read, or a run is still writing it.",
    )
    parser.add_argument("run_folder", metavar="RUN", type=Path, help="a run folder, as reports/latest, or its journal")
    parser.add_argument(
        "--output",
        metavar="DIR",
        type=Path,
        help="write here; default: RUN itself, or RUN.report beside it if RUN is sealed",
    )
    parser.add_argument(
        "--controls",
        choices=FRAMEWORKS,
        help="add the requirements of this law or standard, with the results of the newest record",
    )
    parser.add_argument("--pdf", action="store_true", help="also write report.pdf; needs the extra 'pdf' (WeasyPrint)")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write the reports; return the exit code."""
    if options.pdf:
        require()
    folder = folder_of(options.run_folder).resolve()
    journal = folder / "journal.jsonl"
    sealed = (folder / MANIFEST).exists()
    output = options.output or (folder.with_name(f"{folder.name}{RENDERED}") if sealed else folder)
    if sealed_around(output):
        raise UsageError(f"--output {output}: is in a sealed folder, which must not change; name another folder")
    if output == folder and being_written(journal):
        raise EvidenceError(f"{folder}: a run is still writing here; wait until it has ended, or name --output DIR")
    lines = read_as_sealed(folder, tolerant_tail=True)
    load_usable(complain)
    verdict = judge(lines)
    provenance = _rendered(folder, verdict, str(LiveClock().utc()), sealed=sealed)
    # the run used a site's own measures that aren't installed here
    if missing := lacking(lines):
        provenance += f". The verdict may differ from the run's own, because {missing}"
        complain(f"the verdict may differ from the run's own, because {missing}")
    environment = environment_of(folder, lines) | {"controls": options.controls, "rendered_again": provenance}
    if options.controls:
        environment |= _rows_of_record(folder)
    if not (folder / SIGNATURE).exists():
        environment["signer"] = None
    files = {"verdict.json": dump(verdict), **reports(verdict.to_json(), lines, environment)}
    if verdict.simulated:
        files[SIMULATED] = SIMULATED_TEXT.encode()
    if options.pdf:
        files["report.pdf"] = pdf(files)
    _write(output, files)
    for name in files:
        say(str(output / name))
    return WRITTEN


def _rows_of_record(folder: Path) -> dict[str, Any]:
    """Return the scenarios of the site's newest record for the report. Warn if it has none that rest on this run."""
    records = record_folders(folder.parent)
    rows = scenarios_in(records[-1], folder.name) if records else []
    if not rows:
        complain("the requirements have no results yet: write a record with `pveha acceptance`, and repeat this")
        return {}
    return {"scenarios": rows, "scenarios_from": records[-1].name}


def _rendered(folder: Path, verdict: Verdict, now: str, *, sealed: bool) -> str:
    """Return when and from what the reports were created again, and what differs from the sealed ones."""
    text = f"{words.moment(now)}, from the journal, by pytest-pveha {__version__}"
    if not sealed:
        return text
    text += f". This copy isn't sealed; the evidence is in {folder.name}"
    if other := other_rules(rules_of(folder / "journal.jsonl")):
        text += f". The run was {other}: then “{_sealed_verdict(folder)}”, today “{verdict.verdict}”"
    return text


def _sealed_verdict(folder: Path) -> Any:
    try:
        return json.loads((folder / "verdict.json").read_bytes())["verdict"]
    except OSError, ValueError, KeyError, TypeError, RecursionError:
        return "unreadable"


def _write(output: Path, files: dict[str, bytes]) -> None:
    try:
        output.mkdir(mode=0o700, parents=True, exist_ok=True)
        for name, content in files.items():
            write_whole(output / name, content, 0o600)
    except OSError as error:
        raise UsageError(
            f"{error.filename or output}: cannot be written ({error.strerror}); name another folder with --output DIR"
        ) from None

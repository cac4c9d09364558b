"""``pveha acceptance``: combine a site's runs into one sealed record to sign."""

import argparse
import gc
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_pveha.base.errors import SiteBusy, SiteError
from pytest_pveha.cli.output import complain, prose, reading, say
lazy from pytest_pveha.acceptance.after_a_job import take_mark_of_job
lazy from pytest_pveha.acceptance.folder import PAGE, write_record
lazy from pytest_pveha.acceptance.new_outages import search_journals
lazy from pytest_pveha.acceptance.page_one import BEFORE_YOU_SIGN
lazy from pytest_pveha.acceptance.record_text import FACTS, AcceptanceDocument
lazy from pytest_pveha.acceptance.regressions import REGRESSION
lazy from pytest_pveha.acceptance.requirements import by_name
lazy from pytest_pveha.base.extensions import load_usable
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.results.report import terminal
lazy from pytest_pveha.results.report.terminal import Styled, ending
lazy from pytest_pveha.run.read_present_site import look_between_runs, unseen
lazy from pytest_pveha.terms.verdicts import exit_code

_MOST_ROWS = 10


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "acceptance",
        help="combine a cluster's runs into one record to sign",
        description="Verifies the cluster's sealed runs, and combines the newest result of each test into one sealed "
        "record: a PDF with one page to sign, a page and JSON. Says what a complete acceptance still needs, and prints "
        "the commands that add it. Asks the readiness checks, and reads versions, settings and real outages. "
        "Exit code 0: accepted and complete; 1: rejected; 6: the record is incomplete, a run is under way, "
        "or the cluster can't be read; 7: a test left the cluster changed.",
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument("--reports", metavar="DIR", type=Path, default=Path("reports"), help="where run folders are")
    parser.add_argument(
        "--signing-key", "--pveha-signing-key", metavar="FILE", type=Path, help="signs instead of evidence.signing_key"
    )
    parser.add_argument("--no-connect", action="store_true", help="contact no node")
    parser.add_argument(
        "--accept",
        metavar="NAMES",
        action="extend",
        type=_names,
        default=[],
        help="the tests, nodes and guests that can't be proven here and that the signer accepts, with commas; "
        "later records keep that for up to a year. The name regression accepts the figures that have become worse",
    )
    parser.add_argument(
        "--withdraw", metavar="NAMES", action="extend", type=_names, default=[], help="end an earlier --accept of these"
    )
    parser.set_defaults(run=run)


def _names(text: str) -> list[str]:
    return [name.strip() for name in text.split(",")]


def run(options: argparse.Namespace, *, brief: bool = False) -> int:
    """Write, seal and print the record, or with ``brief`` only its verdict. Return the verdict's exit code."""
    inventory = load(options.inventory)
    load_usable(complain)  # runs may have used a site's own measures
    follows_a_job = take_mark_of_job(options.reports / inventory.name)
    is_a_person = options.accept or options.withdraw or (sys.stdin is not None and sys.stdin.isatty())
    try:
        site_now = unseen(inventory, "--no-connect") if options.no_connect else look_between_runs(inventory)
    except SiteBusy as busy:
        raise SiteBusy(f"no record was written, because {busy}. Try again when it has ended") from None
    if site_now.is_live:
        search_journals(options.reports, inventory, options.signing_key)
    elif not options.no_connect:
        next_step = f"Run `pveha check {options.inventory}`, or add --no-connect for a record from the runs alone"
        raise SiteError(f"no record was written. {site_now.unchecked[0]} {next_step}")
    written = write_record(
        options.reports,
        inventory,
        site_now,
        signing_key=options.signing_key,
        accepted=options.accept,
        withdrawn=options.withdraw,
        tell=reading,
        only_if_changed=follows_a_job and not is_a_person,
    )
    gc.freeze()  # the runs stay to the end, and searching them for garbage at the exit takes long
    status = written.status
    for name in options.accept:
        if name == REGRESSION:
            if status.accepted_figures == (status.earlier.accepted_figures if status.earlier else ()):
                complain(f"--accept {name} has no effect: no figure is worse than before")
        elif by_name(name, status.requirements).is_due:
            complain(f"--accept {name} has no effect: it has failed, or it can still be proven")
    page = written.page
    if brief:
        prose(f"acceptance record: {page.summary.headline}")
    elif not written.is_new:
        prose(f"acceptance record: {page.summary.headline}")
        prose(f"Nothing has changed since the record {written.folder.name}, so this job writes no new one.")
    else:
        for line in lines(page):
            prose(line)
        for text, _, is_command in (Styled(""), *ending(page.summary)):
            (say if is_command else prose)(text)
        for line in written.lines:
            prose(line)
        say(f"read:   {written.folder / PAGE}")
    say(f"print:  {written.pdf}")
    return exit_code(written.status.verdict)


def lines(page: AcceptanceDocument) -> Iterator[str]:
    """Yield the acceptance record for the terminal: its facts, the first rows of its main tables, and its summary."""
    summary = page.summary
    yield f"{summary.subject} (SIMULATED)" if summary.simulated else summary.subject
    yield from (f"  {name:<15}{text}" for name, text in summary.facts.items())
    for table in (table for table in page.tables if not table.background):
        yield from ("", table.title)
        columns = [""] if table.columns == FACTS else [column.lower() for column in list(table.columns)[1:]]
        for first, *cells in table.rows[:_MOST_ROWS]:
            yield f"  {first}"
            yield from _labelled(columns, cells)
        if len(table.rows) > _MOST_ROWS:
            yield f"  and {len(table.rows) - _MOST_ROWS} more"
    yield from ("", BEFORE_YOU_SIGN, *(f"  {note}" for note in summary.notes))
    yield from (line.text for line in terminal.page_one(summary))


def _labelled(columns: Sequence[str], cells: Sequence[str]) -> Iterator[str]:
    """Yield the lines of a row's cells one below the other, with the column's name before each cell's first line."""
    width = max(map(len, columns), default=0)
    for column, cell in zip(columns, cells, strict=True):
        for number, line in enumerate(cell.splitlines()):
            label = column if number == 0 else ""
            yield f"      {label:<{width}}  {line}"

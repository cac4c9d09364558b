"""``pveha acceptance``: combine a site's runs into one sealed record to sign."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from itertools import chain, repeat
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_pveha.cli.output import complain, prose, reading, say
from pytest_pveha.errors import EvidenceError, UsageError
from pytest_pveha.terms.completeness import FAILED, MISSING, Completeness

if TYPE_CHECKING:
    from pytest_pveha.acceptance.document import AcceptanceDocument

_MOST_ROWS = 10


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "acceptance",
        help="combine a site's runs into one record to sign",
        description="Verifies the site's sealed runs, and combines the newest result of each test into one sealed "
        "record: a PDF of at most four pages, a page and JSON. Says what a complete acceptance still needs, and prints "
        "the commands that add it. Reads the cluster's nodes, versions, HA guests and list of runs; page one says if "
        "it couldn't. Exit code 0: accepted, even if not yet complete; 1: rejected; "
        "6: a result is missing, stale or unclear; 7: a test left the site changed.",
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the site's inventory")
    parser.add_argument("--reports", metavar="DIR", type=Path, default=Path("reports"), help="where run folders are")
    parser.add_argument(
        "--signing-key", "--pveha-signing-key", metavar="FILE", type=Path, help="signs instead of evidence.signing_key"
    )
    parser.add_argument("--no-connect", action="store_true", help="contact no node")
    parser.add_argument(
        "--accept",
        metavar="NAMES",
        action="extend",
        type=lambda names: [name.strip() for name in names.split(",")],
        default=[],
        help="the tests, nodes and guests that can't be proven here and that the signer accepts, with commas",
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace, *, brief: bool = False) -> int:
    """Write, seal and print the record, or with ``brief`` only its verdict. Return the verdict's exit code."""
    from pytest_pveha.acceptance.completeness import by_name
    from pytest_pveha.acceptance.document import document
    from pytest_pveha.acceptance.folder import PAGE, PDF, written
    from pytest_pveha.acceptance.record import combine
    from pytest_pveha.clock import LiveClock
    from pytest_pveha.extensions import load_usable
    from pytest_pveha.inventory import load
    from pytest_pveha.judge.verdict import exit_code
    from pytest_pveha.record.evidence.manifest import SIGNATURE
    from pytest_pveha.results.history import history
    from pytest_pveha.results.overview.index import list_site
    from pytest_pveha.results.report.terminal import Styled, ending
    from pytest_pveha.run.found_guests import as_last_seen
    from pytest_pveha.run.present import look, unseen, with_present_guests
    from pytest_pveha.run.result_files import ResultFiles

    inventory = as_written = load(options.inventory)
    load_usable(complain)  # runs may have used a site's own measures
    if inventory.lacks_guests:
        past = history(options.reports, inventory.name, inventory.model.cluster.name, simulated=inventory.simulated)
        inventory = as_last_seen(inventory, past)
    evidence, site = ResultFiles(inventory, options.reports, options.signing_key, ""), options.reports / inventory.name
    try:
        signing = {"key": evidence.fingerprint(), "signer": evidence.signer()}
    except (EvidenceError, OSError) as error:
        raise UsageError(f"no record was written, because it can't be signed: {error}") from None
    present = unseen(inventory, "--no-connect") if options.no_connect else look(inventory)
    current, present = with_present_guests(as_written, present)
    inventory = inventory if current.lacks_guests else current
    try:
        asked = {"accepted": options.accept, "signing_key": options.signing_key}
        record = combine(options.reports, inventory, present, LiveClock().utc(), reading, **asked) | signing
        with written(site, record) as folder:
            sealed = evidence.seal_folder(folder)
            if record["key"] and not (folder / SIGNATURE).is_file():  # page one says that it is signed
                raise UsageError(f"no record was written. {sealed[0]}")
    except OSError as error:
        raise UsageError(f"no record was written: {error.filename or site}: {error.strerror}") from None
    finish = Completeness.from_json(record["completeness"])
    for name in options.accept:
        if by_name(name, finish.requirements).state in (MISSING, FAILED):
            complain(f"--accept {name} has no effect: only what no run can prove is accepted without proof")
    sealed += list_site(options.reports, inventory)  # the page of all sites links to the record
    page = document(record, grouped=True)
    if brief:
        prose(f"acceptance record: {page.summary.headline}")
    else:
        for line in lines(page):
            prose(line)
        for text, _, is_command in (Styled(""), *ending(page.summary)):
            (say if is_command else prose)(text)
        for line in sealed:
            prose(line)
        say(f"read:   {folder / PAGE}")
    say(f"print:  {folder / PDF}")
    return exit_code(record["verdict"])


def lines(page: AcceptanceDocument) -> Iterator[str]:
    """Yield the beginning of each table of exceptions, and then page one."""
    from pytest_pveha.acceptance.document import BEFORE_YOU_SIGN
    from pytest_pveha.results.report import terminal

    summary = page.summary
    yield summary.subject + " (SIMULATED)" * summary.simulated
    yield from (f"  {name:<15}{text}" for name, text in summary.facts.items())
    for table in (table for table in page.tables if not table.background):
        yield from ("", table.title)
        columns = [column.lower() for column in list(table.columns)[1:]]
        width = max(map(len, columns), default=0)
        for first, *cells in table.rows[:_MOST_ROWS]:
            yield f"  {first}"
            for column, cell in zip(columns, cells, strict=True):
                for label, line in zip(chain([column], repeat("")), cell.splitlines(), strict=False):
                    yield f"      {label:<{width}}  {line}"
        if len(table.rows) > _MOST_ROWS:
            yield f"  and {len(table.rows) - _MOST_ROWS} more"
    yield from ("", BEFORE_YOU_SIGN, *(f"  {note}" for note in summary.notes))
    yield from (line.text for line in terminal.page_one(summary))

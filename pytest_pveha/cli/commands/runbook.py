"""``pveha runbook``: write a draft of the site's runbook. It only reads the site."""

import argparse
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.output import say, write_file
lazy from pytest_pveha.acceptance.owners_answer import owners_answer, signed_times
lazy from pytest_pveha.acceptance.status import read_status
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.base.clock import LiveClock
lazy from pytest_pveha.cli.runbook.draft import Signed, draft, is_untouched
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.readiness.organisation import GAP
lazy from pytest_pveha.results.history import history
lazy from pytest_pveha.results.report import stalls
lazy from pytest_pveha.run.found_guests import with_found_guests
lazy from pytest_pveha.run.read_only import visited


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "runbook",
        help="draft what the people on call do after a failure",
        description=(
            "Reads the cluster, and writes a Markdown runbook with its names and measured times, and with marked gaps "
            "for people and decisions. It never overwrites an edited file."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument(
        "--output", metavar="FILE", type=Path, help="default: organisation.runbook, or SITE-runbook.md by the inventory"
    )
    parser.add_argument(
        "--reports", metavar="DIR", type=Path, default=Path("reports"), help="where its runs are; default: reports"
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Read the site, and write the draft of its runbook, unless an edited file is in its place."""
    extensions.load()
    inventory = load(options.inventory)
    team = inventory.model.organisation
    path = options.output or (inventory.file(team.runbook) if team else inventory.base / f"{inventory.name}-runbook.md")
    _refuse_taken(path)
    past = history(options.reports, inventory.name, inventory.model.cluster.name, simulated=inventory.simulated)
    inventory = with_found_guests(inventory)
    status = read_status(options.reports, inventory, None, LiveClock().utc())
    answer = owners_answer(status)
    stall = stalls.in_short([stall for run in status.evidence.fresh_runs for stall in run.verdict.stalls])
    signed = Signed({}, "", stall)
    if answer and answer.within:
        signed = Signed(signed_times(status), answer.limits, stall)
    with visited(inventory, probes=False) as site:
        content = draft(inventory, site, past, signed)
    _refuse_taken(path)  # somebody may have saved it meanwhile
    write_file(path, content)
    say(f"Wrote {path}. Review it, and fill in the {content.count(GAP.encode())} gaps marked {GAP}.")
    say("Then enter it, and who has read it, in the inventory's block `organisation`.")
    return 0


def _refuse_taken(path: Path) -> None:
    """Raise UsageError unless the path is free or holds an unedited draft."""
    try:
        if not path.absolute().parent.is_dir():
            raise UsageError(f"{path.parent}: there is no such folder; make it first")
        if path.exists() and not (path.is_file() and is_untouched(path.read_bytes())):
            raise UsageError(f"{path} was edited, or is no draft, so it stays; name another file with --output")
    except OSError as error:
        raise UsageError(f"{path}: cannot be read: {error.strerror}") from None

"""``pveha update``: update node by node with the user's command, and prove each node before production returns."""

import argparse
import json
import os
import re
import shlex
import sys
from pathlib import Path

from pytest_pveha.base.errors import HealFailed, SiteBusy, UsageError
from pytest_pveha.cli.output import say
from pytest_pveha.terms.purposes import ACCEPTANCE, UPDATE
from pytest_pveha.terms.updates import COMMAND, FENCES, FIRST, NONE, PLACEHOLDER, WAIT
lazy from pytest_pveha.acceptance.earlier_records import record_folders
lazy from pytest_pveha.cli.pytest_command import pytest_command
lazy from pytest_pveha.inventory import InventoryFile, load
lazy from pytest_pveha.logbook.lease import Lease
lazy from pytest_pveha.logbook.open_runs import open_runs
lazy from pytest_pveha.run.selection.remaining_tests import TYPED
lazy from pytest_pveha.run.selection.suite_files import SUITES
lazy from pytest_pveha.run.update.record import can_be_taken_over, last_update
lazy from pytest_pveha.run.update.turns import TESTS
lazy from pytest_pveha.run.user_command import UserCommand
lazy from pytest_pveha.staging.healing.heal_all import heal_site

_EXAMPLE = "pveha update prod.yml -- ansible-playbook -i hosts.ini upgrade.yml --limit {node}"


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "update",
        help="update node by node, and prove each before its guests return",
        usage="pveha update INVENTORY [OPTION ...] -- COMMAND ...",
        description=(
            "Empties each node in turn, runs COMMAND on this machine with {node} and {address} replaced, reboots the "
            "node, proves it with test guests, and brings production back. It stops at the first failure, and never "
            "interrupts COMMAND. If the cluster has an acceptance record, the update renews it, as far as the consent "
            "allows. Exit code 0: the nodes of this run are proven; 1: a test has failed, and production stays away "
            "from its node; 4: wrong inventory or option; 6: not proven, the window has ended before "
            "the last node, or the renewed record is incomplete; 7: a node or a guest is still down."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument("--plan", action="store_true", help="print the order and the price, and change nothing")
    parser.add_argument("--consent", action="store_true", help="print the plan with the consent that it needs")
    parser.add_argument(
        "--standing",
        metavar="WINDOW",
        help='as --consent, for a year and a recurring window like "sat,sun 22:00-04:00 Europe/Berlin"',
    )
    parser.add_argument(
        "--shutdowns", action="store_true", help="with --consent: ask to shut down guests that can't leave their node"
    )
    parser.add_argument("--json", metavar="FILE", help="write the plan to this file, for pveha approve")
    parser.add_argument(
        "--continue", dest="continues", action="store_true", help="skip the nodes that the last update has finished"
    )
    parser.add_argument(
        "--node", dest="nodes", metavar="NODE", action="append", default=[], help="update only this node; repeatable"
    )
    parser.add_argument(
        "--if-due", action="store_true", help="skip nodes that have no pending package and run their newest kernel"
    )
    parser.add_argument(
        "--fence", choices=FENCES, default=FIRST, help=f"which updated nodes HA must also fence; default: {FIRST}"
    )
    parser.add_argument(
        "--wait", metavar="TIME", default=WAIT, help=f"how long to watch production on the first node; default: {WAIT}"
    )
    parser.add_argument("--reports", metavar="DIR", type=Path, default=Path("reports"), help="where run folders go")
    parser.add_argument("--signing-key", metavar="FILE", help="the OpenSSH key that signs the evidence")
    parser.add_argument("-v", "--verbose", action="store_true", help="print every step")
    parser.set_defaults(run=run, command=[])


def run(options: argparse.Namespace) -> int:
    """Become pytest, so that Ctrl-C and other signals reach the run itself."""
    inventory = load(options.inventory)
    if not _only_plans(options):
        _check_command(options.command)
    continued = last_update(options.reports.absolute() / inventory.name) if options.continues else None
    if continued and not _only_plans(options):
        _hand_over(inventory, continued)
    os.environ[COMMAND] = json.dumps(options.command)  # the evidence has pytest's arguments, and these may be secret
    typed = ["pveha", "update", str(options.inventory), *_choices(options, "--"), *_places(options, "--")]
    os.environ[TYPED] = shlex.join(typed)  # for the commands that the run prints
    words = _pytest(options, continued, renews=_renews_record(options, inventory))
    sys.stdout.flush()
    return os.execv(words[0], words)


def _only_plans(options: argparse.Namespace) -> bool:
    return bool(options.plan or _asks_for_consent(options) or options.json or options.shutdowns)


def _asks_for_consent(options: argparse.Namespace) -> bool:
    return bool(options.consent or options.standing)


def _renews_record(options: argparse.Namespace, inventory: InventoryFile) -> bool:
    """Return whether the update makes the acceptance's tests too. A consent for updates alone never grants that."""
    consent = inventory.model.consent
    if consent is not None and consent.purpose == UPDATE and not _asks_for_consent(options):
        return False
    return options.fence != NONE and bool(record_folders(options.reports / inventory.name))


def _check_command(words: list[str]) -> None:
    """Raise UsageError unless the user's command is there, can be started, and names the node to update."""
    if not words:
        raise UsageError(f"the command that updates a node is missing. Type it after --, as in: {_EXAMPLE}")
    UserCommand(words)  # raises if it can't be started
    if not re.search(PLACEHOLDER, " ".join(words)):
        raise UsageError(
            "the command contains neither {node} nor {address}, so it might update nodes that run production. "
            f"Nothing was started. Name the node, as in: {_EXAMPLE}"
        )


def _hand_over(inventory: InventoryFile, continued: Path) -> None:
    """Heal what the stopped update has left, but not its emptied node, which the new run takes over."""
    if (holder := Lease(inventory.key).holder()) is not None:
        raise SiteBusy(f"process {holder} is using this cluster; wait until it has ended")
    if continued.resolve() not in open_runs(inventory.key, os.environ).list() or can_be_taken_over(continued):
        return
    say(f"healing what the update in {continued} has left")
    try:
        heal_site(inventory.path, by="pveha update", tell=lambda line: None, only=continued)
    except HealFailed:  # it also fails if only that node is left
        if not can_be_taken_over(continued):
            raise


def _choices(options: argparse.Namespace, prefix: str) -> list[str]:
    """Return the options that say what the update does, as far as they differ from the defaults."""
    chosen = {
        **{f"node={node}": True for node in options.nodes},
        "if-due": options.if_due,
        f"fence={options.fence}": options.fence != FIRST,
        f"wait={options.wait}": options.wait != WAIT,
    }
    return [f"{prefix}{word}" for word, is_chosen in chosen.items() if is_chosen]


def _places(options: argparse.Namespace, prefix: str) -> list[str]:
    key = [f"{prefix}signing-key={options.signing_key}"] if options.signing_key else []
    return [f"{prefix}reports={options.reports}", *key]


def _pytest(options: argparse.Namespace, continued: Path | None, *, renews: bool) -> list[str]:
    """Return pytest's command line for the update, or for its plan. ``continued`` is the update to go on with."""
    if renews:
        tests = [f"--pveha-preset={ACCEPTANCE}"]
    else:
        tests = [*(str(SUITES / test) for test in TESTS), "--pveha-scope=all"]
    words = [
        *pytest_command((), own_tests=renews),
        "--no-header",
        *tests,
        f"--pveha-inventory={options.inventory.absolute()}",
        f"--pveha-update={continued or ''}",
        *("-m", "destructive", "--pveha-production=spare"),
        *_choices(options, "--pveha-update-"),
        *_places(options, "--pveha-"),
    ]
    flags = {
        "--pveha-plan": _only_plans(options),
        "--pveha-plan-consent": _asks_for_consent(options),
        f"--pveha-plan-standing={options.standing}": options.standing,
        "--pveha-plan-shutdowns": options.shutdowns,
        f"--pveha-plan-json={options.json}": options.json,
        "-qq": _only_plans(options) and not options.verbose,
        "-v": options.verbose,
    }
    return [*words, *(word for word, wanted in flags.items() if wanted)]

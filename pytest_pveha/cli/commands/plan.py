"""``pveha plan``: list what a run would break, by pytest's own selection, without breaking anything."""

import argparse
import os
import shlex
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import NamedTemporaryFile

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.output import prose, say
from pytest_pveha.cli.pytest_command import pytest_command, with_paths
from pytest_pveha.terms.permissions import OPTIONS, guest_ids, pytest_option
from pytest_pveha.terms.production import MODES
from pytest_pveha.terms.purposes import PRESETS, SCOPES
lazy from pytest_pveha.cli.ask_offers import Answers
lazy from pytest_pveha.cli.grant_consent import offer
lazy from pytest_pveha.run.planning.handover import Handover
lazy from pytest_pveha.run.selection.remaining_tests import CONSENT_FILE, TYPED


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "plan",
        help="list what a run would break, without breaking anything",
        description=(
            "Says on one screen what pytest would do with the same arguments in the same folder: what happens to "
            "production, what breaks, for how long, whether it is granted now, and what to do next. No test is run; "
            "the cluster is only read, and a simulated one that is not running is started for the plan and ended "
            "again. Exit code 0: every test is granted; 1: some will or may be refused, or the cluster will be "
            "rejected; 4: the inventory or a test cannot be used; 5: no test is selected; 6: the cluster does not "
            "respond. "
            "Once it has written a consent, the exit code is 0 unless an obstacle or a second signature comes first."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument(
        "tests", metavar="TEST", nargs="*", help="paths or ids as pytest takes them; after --, any argument of pytest"
    )
    parser.add_argument("-m", metavar="MARKS", default="destructive", help="as pytest's -m; default: destructive")
    parser.add_argument("-k", metavar="NAMES", help="as pytest's -k")
    parser.add_argument("-v", "--verbose", action="store_true", help="print all details: each test, trial and move")
    parser.add_argument(
        "--scope", "--pveha-scope", metavar="SCOPE", choices=SCOPES, help="which targets are tested, as in a run"
    )
    parser.add_argument(
        "--preset", "--pveha-preset", metavar="PRESET", choices=PRESETS, help="quick or acceptance, as in a run"
    )
    parser.add_argument("--pveha-restore-all", action="store_true", help="restore every HA guest, as in a run")
    parser.add_argument("--node", "--pveha-node", metavar="NAME", help="only the tests of this node, as in a run")
    parser.add_argument(
        "--production", "--pveha-production", metavar="MODE", choices=MODES, help="spare, once or all, as in a run"
    )
    parser.add_argument(
        "--json", metavar="FILE", help="write the plan to this file, for pveha approve and for programs"
    )
    parser.add_argument(
        "--consent",
        action="store_true",
        help="also print the consent that this plan needs; on a terminal, ask about further permissions, and offer to "
        "write it into the inventory",
    )
    parser.add_argument(
        "--standing",
        metavar="WINDOW",
        help='as --consent, for a year and a recurring window like "sat,sun 22:00-04:00 Europe/Berlin"',
    )
    parser.add_argument(
        "--shutdowns", action="store_true", help="with --consent: ask to shut down guests that can't leave their node"
    )
    for option, text in OPTIONS.items():
        parser.add_argument(
            option, metavar="GUESTS", type=_guests, action="extend", default=[], help=f"as --consent, and {text}"
        )
    parser.add_argument(
        "--site-reset", action="store_true", help="also plan the tests that may reset all nodes, and ask for them"
    )
    parser.add_argument(
        "--no-connect",
        action="store_true",
        help="plan from the inventory alone: roles have no nodes yet, and guests are on their preferred nodes",
    )
    parser.set_defaults(run=run)


def _guests(text: str) -> list[str]:
    try:
        return guest_ids(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _attribute(option: str) -> str:
    return option.removeprefix("--").replace("-", "_")


def _given_guests(options: argparse.Namespace) -> dict[str, list[str]]:
    return {option: getattr(options, _attribute(option)) for option in OPTIONS}


def _asks_for_consent(options: argparse.Namespace) -> bool:
    return bool(options.consent or options.standing or any(_given_guests(options).values()))


def run(options: argparse.Namespace) -> int:
    """Print the plan, and return its exit code.

    With a consent to write on a terminal, first ask the owner for each further permission that the plan could use. Then
    print the plan with these permissions, and offer to write its consent into the inventory.
    """
    if not _asks_for_consent(options) or not _is_at_a_terminal():
        return _plan(options, {})
    answers = Answers(_given_guests(options))
    is_interrupted = False
    shown_repairs: Sequence[str] = ()
    while True:
        code, handover = _plan_and_propose(options)
        if handover is None:
            return code
        if handover.repairs != shown_repairs:  # an answer may have made some of them needless
            for line in (shown_repairs := handover.repairs):
                say(line)
        try:
            if not answers.ask(handover.offers):
                break
        except UsageError:  # Ctrl-D
            is_interrupted = True
            break
        for option, sids in answers.guests.items():
            setattr(options, _attribute(option), sids)
    show(handover)
    if not is_interrupted and _offer(options, handover):
        return 0 if handover.suffices else 1  # whether the run can begin with this consent alone
    if handover.next_step_by_hand:
        prose(f"next: {handover.next_step_by_hand}")
    return code


def _plan_and_propose(options: argparse.Namespace) -> tuple[int, Handover | None]:
    """Return the plan's exit code, and what it hands over. A plan that proposes no consent prints itself instead."""
    with NamedTemporaryFile("r", encoding="utf-8") as proposal:
        code = _plan(options, {CONSENT_FILE: proposal.name})
        handed_over = proposal.read()
    return code, Handover.loads(handed_over) if code in (0, 1) and handed_over else None


def show(handover: Handover) -> None:
    """Print the plan and its consent."""
    for line in handover.plan:
        say(line)


def _plan(options: argparse.Namespace, variables: dict[str, str]) -> int:
    """Let pytest print the plan, with these further environment variables, and return its exit code."""
    sys.stdout.flush()
    environment = {**os.environ, TYPED: planned_run(options), **variables}
    return subprocess.run(command(options), check=False, env=environment).returncode


def _is_at_a_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty() and sys.stdout.isatty()


def _offer(options: argparse.Namespace, handover: Handover) -> bool:
    """Offer to write the proposed consent into the inventory, and return whether it was written."""
    say()
    for warning in filter(None, (handover.short_window, handover.kernel_change)):
        say(f"warning: {warning}")
    if not offer(options.inventory, handover.block, handover.production_of_copy):
        return False
    say(f"next:    {handover.next_step}")
    return True


def planned_run(options: argparse.Namespace) -> str:
    """Return the command that starts the planned run."""
    values = {f"--{name}": getattr(options, name) for name in ("preset", "scope", "node", "production")}
    values |= {"-m": "" if options.m == "destructive" else options.m, "-k": options.k}
    words = []
    for name, value in values.items():
        if value:
            words += [name, value]
    words += ["--pveha-restore-all"] if options.pveha_restore_all else []
    words += ["--if-due"] if options.standing else []  # a standing consent is for a scheduled job
    return shlex.join(["pveha", "run", str(options.inventory), *words, *options.tests])


def command(options: argparse.Namespace) -> list[str]:
    """Return pytest's command line, with the arguments of the planned run."""
    return [*pytest_command(options.tests), *arguments(options)]


def arguments(options: argparse.Namespace) -> list[str]:
    """Return the arguments that make pytest print this plan."""
    words = ["--pveha-plan", f"--pveha-inventory={options.inventory.absolute()}", "-m", options.m]
    words += [f"-k={options.k}"] if options.k else []
    words += [f"--pveha-scope={options.scope}"] if options.scope else []
    words += [f"--pveha-preset={options.preset}"] if options.preset else []
    words += [f"--pveha-node={options.node}"] if options.node else []
    words += [f"--pveha-production={options.production}"] if options.production else []
    words += [f"--pveha-plan-json={options.json}"] if options.json else []
    words += ["--pveha-plan-consent"] if _asks_for_consent(options) else []
    words += [f"{pytest_option(name)}={','.join(sids)}" for name, sids in _given_guests(options).items() if sids]
    words += [f"--pveha-plan-standing={options.standing}"] if options.standing else []
    words += ["--pveha-plan-shutdowns"] if options.shutdowns else []
    words += ["--pveha-plan-site-reset"] if options.site_reset else []
    words += ["--pveha-restore-all"] if options.pveha_restore_all else []
    words += ["--pveha-no-connect"] if options.no_connect else []
    detail = "-v" if options.verbose else "-qq"
    return [detail, "--no-header", *words, *with_paths(options.tests)]

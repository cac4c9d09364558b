"""``pveha demo``: take a simulated cluster through the README's three commands, from any installation."""

from __future__ import annotations

import argparse
import os
import shlex
import signal
import subprocess
from collections.abc import Iterable, Mapping
from importlib import import_module
from pathlib import Path
from tempfile import NamedTemporaryFile

from pytest_pveha.cli.commands import acceptance, plan
from pytest_pveha.cli.output import prose, row, say
from pytest_pveha.errors import UsageError

REPORTS = Path("reports")
INVENTORY = Path("pveha-demo.yml")
_PLAN = f"pveha plan {INVENTORY} --preset acceptance --consent"
_RUN = f"pytest --inventory {INVENTORY} -m destructive"
_CLUSTER, _LARGER_CLUSTER = "sim-demo.yml", "sim-hyperconverged.yml"
_FOR_THE_RECORD = ("pytest_pveha.acceptance.folder", "pytest_pveha.run.present", "pytest_pveha.run.result_files")
"""Modules that take seconds to import, which another CPU does while the tests run."""


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "demo",
        help="try it on a simulated cluster",
        description=(
            "Shows and runs `pveha init`, `pveha plan` and `pytest` on a simulated cluster of three nodes, and ends "
            "with a complete acceptance record, signed with a throw-away key. It takes a minute or two, and touches "
            f"nothing real. It leaves the inventory {INVENTORY} and reports/ in this folder. If that inventory exists, "
            "the demo uses it. The exit code is pytest's."
        ),
    )
    parser.add_argument("--quick", action="store_true", help="only the six classic tests on one node; no inventory")
    parser.add_argument("--night", action="store_true", help="run all suites on a larger site, in a few minutes")
    parser.add_argument("-k", metavar="WORDS", help="only the night's tests with these words in their names; no record")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    is_night = bool(options.night or options.k)
    if options.quick and is_night:
        raise UsageError("--quick chooses its own tests; leave it out if you use --night or -k")
    say("The site is simulated: nothing real is touched, or proven. A THROW-AWAY key")
    say("signs the evidence, so its seal reveals changes, but nobody vouches for it.")
    try:
        REPORTS.mkdir(exist_ok=True)
    except OSError as error:
        raise UsageError(f"{REPORTS}: cannot be created ({error.strerror}); run the demo in another folder") from None
    if options.quick:
        return _selected_tests(_CLUSTER, ["-m", "destructive", "--pveha-preset=quick"], with_record=True)
    if is_night:
        names = ["-k", options.k] if options.k else []
        return _selected_tests(_LARGER_CLUSTER, ["-m", "destructive or readiness", *names], with_record=not options.k)
    return _three_commands()


def _three_commands() -> int:
    from pytest_pveha.cli import demo_inventory
    from pytest_pveha.inventory import load

    if INVENTORY.exists():
        say()
        prose(f"{INVENTORY} exists, so the demo uses it. To begin with `pveha init` again, delete it.")
    else:
        demo_inventory.describe(_shipped(_CLUSTER), INVENTORY, _show)
    inventory = load(INVENTORY)
    if not inventory.simulated:
        raise UsageError(
            f"{INVENTORY}: has no simulator block, so the demo won't test it; run the demo in another folder"
        )
    site = REPORTS / inventory.name
    before = _results(site)
    with demo_inventory.kept_running(inventory):
        if code := _plan_and_consent():
            return code
        _show(_RUN)
        # Where pytest-ansible is installed, the option --inventory is its own.
        code = _pytest(["--quiet", f"--pveha-inventory={INVENTORY}", _reports_option(), "-m", "destructive"], {})
    _name_files({what: file for file, what in _results(site).items() if file not in before})
    return code


def _plan_and_consent() -> int:
    """Print the plan, and write its consent into the inventory. Return the plan's exit code if it proposes none."""
    from pytest_pveha.cli import demo_inventory, grant_consent
    from pytest_pveha.run.planning.consent_block import approved
    from pytest_pveha.run.planning.handover import Handover
    from pytest_pveha.run.selection.rest import CONSENT_FILE, TYPED

    _show(_PLAN)
    options = demo_inventory.options_of(shlex.split(_PLAN)[1:])
    with NamedTemporaryFile("r", encoding="utf-8") as proposal:
        variables = {CONSENT_FILE: proposal.name, TYPED: plan.planned_run(options)}
        code = _pytest([*plan.arguments(options), _reports_option()], variables)
        handed_over = proposal.read()
    if code not in (0, 1) or not handed_over:
        return code
    grant_consent.write(INVENTORY, approved(Handover.loads(handed_over).block, "demo", "DEMO-1"))
    say()
    prose(f"The demo has written this consent into {INVENTORY}. For your cluster, a person does that.")
    return 0


def _results(site: Path) -> dict[Path, str]:
    """Return the reports and records of the site, each with what it is."""
    from pytest_pveha.logbook.evidence.manifest import RECORDS

    reports = [file for file in sorted(site.glob("*/report.html")) if not file.parent.is_symlink()]
    return dict.fromkeys(reports, "report:") | dict.fromkeys(sorted(site.glob(f"{RECORDS}/*/*.pdf")), "record:")


def _name_files(results: Mapping[str, Path]) -> None:
    say()
    prose("You can change the inventory, plant a defect in it or add a test. Then type:")
    say(f"  {_PLAN}")
    say(f"  {_RUN}")
    say()
    say("Open these files:")
    row("inventory:", str(INVENTORY))
    for what, file in results.items():
        row(what, str(file))


def _show(command: str) -> None:
    say()
    say(f"$ {command}")


def _shipped(name: str) -> Path:
    from pytest_pveha.run.selection.suite_files import SUITES

    return SUITES.parent / "inventories" / name


def _reports_option() -> str:
    return f"--pveha-reports={REPORTS.absolute()}"


def _selected_tests(cluster: str, selection: list[str], *, with_record: bool) -> int:
    """Run these tests on a cluster that comes with the package."""
    inventory, key = _shipped(cluster), _key()
    files = [f"--pveha-inventory={inventory}", f"--pveha-signing-key={key}", _reports_option()]
    code = _pytest(["--quiet", *files, *selection], {}, _FOR_THE_RECORD if with_record else ())
    if code == 0 and with_record:
        say()
        asked = argparse.Namespace(inventory=inventory, reports=REPORTS, signing_key=key, no_connect=False, accept=[])
        acceptance.run(asked, brief=True)
    return code


def _key() -> Path:
    """Return the key for those runs, and create it the first time. It stays, because the printed commands name it."""
    from pytest_pveha.logbook.evidence.sshsig import throwaway_key

    key = REPORTS / "demo.signing-key"
    if not key.exists():
        throwaway_key(key, "throw-away key of the demo")
    return key


def _pytest(words: list[str], variables: Mapping[str, str], imports: Iterable[str] = ()) -> int:
    """Run pytest and return its exit code. Signals go to pytest, which heals and seals before it ends.

    The user's own tests are left out, because they are written for a real site. This process imports these modules
    meanwhile.
    """
    from pytest_pveha.cli.pytest_command import pytest_command

    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    command = [*pytest_command(words, own_tests=False), *words]
    with subprocess.Popen(command, env={**os.environ, **variables}) as process:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal sends Ctrl-C to pytest, too
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda sent, _: process.send_signal(sent))
        for module in imports:
            import_module(module)
    for number, handler in handlers.items():
        signal.signal(number, handler)
    return process.returncode if process.returncode >= 0 else 128 - process.returncode

"""``pveha demo``: test a simulated site and write its acceptance record, from any installation."""

from __future__ import annotations

import argparse
import signal
import subprocess
from importlib import import_module
from pathlib import Path

from pytest_pveha.cli.commands import acceptance
from pytest_pveha.cli.output import say
from pytest_pveha.errors import UsageError

REPORTS = Path("reports")
_FOR_THE_RECORD = ("pytest_pveha.acceptance.folder", "pytest_pveha.run.present", "pytest_pveha.run.result_files")
"""Modules that take seconds to import, which another CPU does while the tests run."""


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "demo",
        help="try it on a simulated cluster",
        description=(
            "Runs the six classic tests on a simulated cluster of three nodes, writes the acceptance record, and signs "
            "both with a throw-away key. It takes less than a minute, and touches nothing real. Reports go to reports/ "
            "here. The exit code is pytest's."
        ),
    )
    parser.add_argument("--night", action="store_true", help="run all suites on a larger site, in a few minutes")
    parser.add_argument("-k", metavar="WORDS", help="only the night's tests with these words in their names; no record")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    from pytest_pveha.run.selection.suite_files import SUITES

    name, selection = _site_and_tests(options)
    inventory = SUITES.parent / "inventories" / name
    say("The site is simulated: nothing real is touched, or proven. A THROW-AWAY key")
    say("signs the evidence, so its seal reveals changes, but nobody vouches for it.")
    key = _key()
    files = [f"--pveha-inventory={inventory}", f"--pveha-signing-key={key}", f"--pveha-reports={REPORTS.absolute()}"]
    code = _pytest(["--quiet", *files, *selection])
    if code == 0 and not options.k:
        say()
        asked = argparse.Namespace(inventory=inventory, reports=REPORTS, signing_key=key, no_connect=False, accept=[])
        acceptance.run(asked, brief=True)
    return code


def _key() -> Path:
    """Return the demo's signing key, and create it the first time. It stays, because the printed commands name it."""
    from pytest_pveha.record.evidence.sshsig import throwaway_key

    key = REPORTS / "demo.signing-key"
    if not key.exists():
        try:
            REPORTS.mkdir(exist_ok=True)
        except OSError as error:
            raise UsageError(
                f"{REPORTS}: cannot be created ({error.strerror}); run the demo in another folder"
            ) from None
        throwaway_key(key, "throw-away key of the demo")
    return key


def _site_and_tests(options: argparse.Namespace) -> tuple[str, list[str]]:
    """Return the inventory's file name, and pytest's arguments that select the tests."""
    if options.night or options.k:
        names = ["-k", options.k] if options.k else []
        return "sim-hyperconverged.yml", ["-m", "destructive or readiness", *names]
    return "sim-demo.yml", ["-m", "destructive", "--pveha-preset=quick"]


def _pytest(words: list[str]) -> int:
    """Run pytest and return its exit code. Signals go to pytest, which heals and seals before it ends."""
    from pytest_pveha.cli.pytest_command import pytest_command

    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    with subprocess.Popen([*pytest_command(words, own_tests=False), *words]) as process:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal sends Ctrl-C to pytest, too
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda sent, _: process.send_signal(sent))
        for module in _FOR_THE_RECORD:
            import_module(module)
    for number, handler in handlers.items():
        signal.signal(number, handler)
    return process.returncode if process.returncode >= 0 else 128 - process.returncode

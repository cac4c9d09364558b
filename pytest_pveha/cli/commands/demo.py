"""``pveha demo``: take a simulated cluster through the README's three commands, from any installation."""

import argparse
import os
import shlex
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from tempfile import NamedTemporaryFile

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.commands import acceptance, plan
from pytest_pveha.cli.output import prose, row, say
from pytest_pveha.terms.head_start import HEAD_START
lazy from pytest_pveha.cli import demo_inventory, grant_consent
lazy from pytest_pveha.cli.pytest_command import pytest_command
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.logbook.evidence.manifest import RECORDS
lazy from pytest_pveha.logbook.evidence.sshsig import throwaway_key
lazy from pytest_pveha.run.planning.consent_block import approved
lazy from pytest_pveha.run.planning.handover import Handover
lazy from pytest_pveha.run.selection.remaining_tests import CONSENT_FILE, TYPED
lazy from pytest_pveha.run.selection.suite_files import SUITES

REPORTS = Path("reports")
INVENTORY = Path("pveha-demo.yml")
_PUBLIC_KEY = INVENTORY.with_suffix(".signing-key.pub")
_PLAN = f"pveha plan {INVENTORY} --preset acceptance --consent"
_RUN = f"pytest --inventory {INVENTORY} -m destructive"
_CLUSTER = "sim-demo.yml"
_LARGER_CLUSTER = "sim-hyperconverged.yml"
_FOR_THE_RECORD = (
    "pytest_pveha.acceptance.folder",
    "pytest_pveha.run.read_present_site",
    "pytest_pveha.run.result_files",
)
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
    parser.add_argument("--night", action="store_true", help="run all suites on a larger cluster, in a few minutes")
    parser.add_argument("-k", metavar="WORDS", help="only the night's tests with these words in their names; no record")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run the chosen variant of the demo, and return pytest's exit code."""
    is_night = bool(options.night or options.k)
    if options.quick and is_night:
        raise UsageError("--quick chooses its own tests; leave it out if you use --night or -k")
    say("The cluster is simulated: nothing real is touched, or proven. A THROW-AWAY key")
    say("signs the evidence, so you can detect changes, but nobody vouches for it.")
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
    """Play init, plan and run; return the exit code. Both pytest processes start early, and wait for their turn."""
    options = _plan_options()
    # Where pytest-ansible is installed, the option --inventory is its own.
    tests = ["--quiet", f"--pveha-inventory={INVENTORY}", _reports_option(), "-m", "destructive"]
    with NamedTemporaryFile() as proposal:
        variables = {CONSENT_FILE: proposal.name, TYPED: plan.planned_run(options)}
        with (
            _started_pytest([*plan.arguments(options), _reports_option()], variables) as print_plan,
            _started_pytest(tests, {}) as run_tests,
        ):
            return _play(print_plan, Path(proposal.name), run_tests)


def _plan_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    plan.add(parser.add_subparsers())
    return parser.parse_args(shlex.split(_PLAN)[1:])


def _play(print_plan: Callable[[], int], proposal: Path, run_tests: Callable[[], int]) -> int:
    """Write the inventory, plan, and run the tests; return the exit code. The plan's consent is in ``proposal``."""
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
    earlier_results = _results(site)
    with demo_inventory.kept_running(inventory):
        if code := _plan_and_consent(print_plan, proposal):
            return code
        _show(_RUN)
        code = run_tests()
    _name_files({what: file for file, what in _results(site).items() if file not in earlier_results})
    return code


def _plan_and_consent(print_plan: Callable[[], int], proposal: Path) -> int:
    """Print the plan, write its consent into the inventory, and return 0. If it proposes none, return its exit code."""
    _show(_PLAN)
    code = print_plan()
    handed_over = proposal.read_text(encoding="utf-8")
    if code not in (0, 1) or not handed_over:
        return code
    handover = Handover.loads(handed_over)
    for line in handover.repairs:
        say(line)
    plan.show(handover)
    grant_consent.write(INVENTORY, approved(handover.block, "demo", "DEMO-1"))
    say()
    prose(f"The demo has written this consent into {INVENTORY}. For your cluster, a person does that.")
    return 0


def _results(site: Path) -> dict[Path, str]:
    """Return the reports and records of the site, each with what it is."""
    reports = [file for file in sorted(site.glob("*/report.html")) if not file.parent.is_symlink()]
    return dict.fromkeys(reports, "report:") | dict.fromkeys(sorted(site.glob(f"{RECORDS}/*/*.pdf")), "record:")


def _name_files(results: Mapping[str, Path]) -> None:
    """Print how to go on after the demo, and the files to open. ``results`` has each file by its label."""
    say()
    prose("You can change the inventory, plant a defect in it or add a test. Then type:")
    say(f"  {_PLAN}")
    say(f"  {_RUN}")
    if "record:" in results and _PUBLIC_KEY.exists():
        say("An auditor checks the record with your public key:")
        say(f"  pveha verify {results['record:'].parent} --allowed-signers {_PUBLIC_KEY}")
    say()
    say("Open these files:")
    row("inventory:", str(INVENTORY))
    for what, file in results.items():
        row(what, str(file))


def _show(command: str) -> None:
    say()
    say(f"$ {command}")


def _shipped(name: str) -> Path:
    return SUITES.parent / "inventories" / name


def _reports_option() -> str:
    return f"--pveha-reports={REPORTS.absolute()}"


def _selected_tests(cluster: str, selection: list[str], *, with_record: bool) -> int:
    """Run these tests on a cluster that comes with the package, and return pytest's exit code.

    If they pass, ``with_record`` also writes an acceptance record.
    """
    inventory = _shipped(cluster)
    key = _key()
    files = [f"--pveha-inventory={inventory}", f"--pveha-signing-key={key}", _reports_option()]
    with _started_pytest(["--quiet", *files, *selection], {}, _FOR_THE_RECORD if with_record else ()) as run_tests:
        code = run_tests()
    if code == 0 and with_record:
        say()
        asked = argparse.Namespace(
            inventory=inventory, reports=REPORTS, signing_key=key, no_connect=False, accept=[], withdraw=[]
        )
        acceptance.run(asked, brief=True)
    return code


def _key() -> Path:
    """Return the demo's throw-away signing key, and create it the first time. It stays: printed commands name it."""
    key = REPORTS / "demo.signing-key"
    if not key.exists():
        throwaway_key(key, "throw-away key of the demo")
    return key


@contextmanager
def _started_pytest(
    words: list[str], variables: Mapping[str, str], imports: Iterable[str] = ()
) -> Iterator[Callable[[], int]]:
    """Start pytest, which loads its modules and waits. Yield a function that releases it and returns its exit code.

    The user's own tests are left out, because they are written for a real site. This process imports ``imports`` while
    pytest works.
    """
    command = [*pytest_command(words, own_tests=False), *words]
    read_end, write_end = os.pipe()
    environment = {**os.environ, **variables, HEAD_START: str(read_end)}
    with os.fdopen(read_end, "rb"), os.fdopen(write_end, "wb", buffering=0) as release:
        old_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})  # a waiting pytest mustn't report Ctrl-C
        try:
            process = subprocess.Popen(command, env=environment, pass_fds=[read_end])
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, old_mask)
        has_gone_on = False

        def go_on() -> int:
            nonlocal has_gone_on
            with _signals_to(process):
                has_gone_on = True
                release.write(b".")
                for module in imports:
                    import_module(module)
                code = process.wait()
            return code if code >= 0 else 128 - code  # a signal's number becomes a shell's exit code

        with process:
            try:
                yield go_on
            finally:
                if not has_gone_on:
                    process.kill()


@contextmanager
def _signals_to(process: subprocess.Popen[bytes]) -> Iterator[None]:
    """Leave signals to pytest, which heals and seals before it ends."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal sends Ctrl-C to pytest, too
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda sent, _: process.send_signal(sent))
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)

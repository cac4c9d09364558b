"""``pveha watch``: measure the site during its own update. It injects nothing, and repairs nothing."""

import argparse
import contextlib
from pathlib import Path

from pytest_pveha.base.errors import PvehaError, Unrecorded, UsageError
from pytest_pveha.cli.output import complain, reading
from pytest_pveha.terms.pasteable_paths import shell_word
lazy from pytest_pveha.acceptance.overview import list_site
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.base.clock import LiveClock
lazy from pytest_pveha.inventory import InventoryFile, load, parse_duration
lazy from pytest_pveha.judge.stored_verdict import Verdict
lazy from pytest_pveha.results.history import history
lazy from pytest_pveha.results.report.stored_run import StoredRun
lazy from pytest_pveha.results.report.terminal import summary_lines
lazy from pytest_pveha.run.assignment import Plan
lazy from pytest_pveha.run.notify import notify_verdict
lazy from pytest_pveha.run.planning.codes import check_levels
lazy from pytest_pveha.run.result_files import ResultFiles
lazy from pytest_pveha.run.run import Run
lazy from pytest_pveha.run.update_watch import Watching
lazy from pytest_pveha.run.user_command import UserCommand
lazy from pytest_pveha.scenario.watched_update import TITLE
lazy from pytest_pveha.terms.updates import UPDATE, WATCH
lazy from pytest_pveha.terms.words import short

CANT_TELL = 6
UNRECORDED = 8


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "watch",
        help="measure the cluster during your own update",
        usage="pveha watch [OPTION ...] INVENTORY [-- COMMAND ...]",
        description=(
            "Watches the cluster while COMMAND runs, or until Ctrl-C without one, and then until the cluster is at "
            "rest. It injects no fault, needs no consent and repairs nothing. The sealed report has each guest's "
            "downtime, every reboot and migration, and the comparison with the last update. COMMAND keeps the "
            "terminal, and runs on if the watch fails. If COMMAND fails, its exit code is ours; otherwise "
            "0: accepted; 1: rejected; 6: can't tell; 8: the record is incomplete."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument("--for", dest="time", metavar="TIME", help='without a command: watch for "2 h"')
    parser.add_argument("--reports", metavar="DIR", type=Path, default=Path("reports"), help="where run folders go")
    parser.add_argument(
        "--signing-key",
        "--pveha-signing-key",
        metavar="FILE",
        type=Path,
        help="the OpenSSH key that signs the evidence",
    )
    parser.add_argument("--baseline", metavar="RUN", help="compare with this run, or none; default: the last update")
    parser.set_defaults(run=run, command=[])


def run(options: argparse.Namespace) -> int:
    """Watch the site while the user's command runs, and seal the evidence. Return the command's failure or our code."""
    seconds = _seconds(options)
    if options.signing_key is not None and not options.signing_key.is_file():
        raise UsageError(f"--signing-key {options.signing_key}: no such file; nothing was started")
    inventory = load(options.inventory)
    extensions.load()
    check_levels(inventory)
    command = UserCommand(options.command) if options.command else None
    try:
        opened, evidence = _open(options, inventory, command)
    except PvehaError:
        if command is not None:
            _say(f"{command.program} was not started, because the cluster can't be watched")
        raise
    watching = Watching(opened, command, seconds, _say)
    verdict_word = "not proven"
    with watching.signals():
        try:
            verdict = watching.watch()
            verdict_word, code, lines = verdict.verdict, verdict.exit_code, _seal(opened, evidence, verdict)
        except Unrecorded as error:
            code, lines = UNRECORDED, [f"THE RECORD IS INCOMPLETE: {error}", _judge_later(opened)]
        except Exception as error:  # the user's update and its exit code matter more than our report
            code, lines = CANT_TELL, [f"the report failed: {type(error).__name__}: {error}", _judge_later(opened)]
        finally:
            command_code = None if command is None else command.wait()
        if command is not None and not command.started:
            lines.insert(0, f"{command.program} was not started")
        for line in lines:
            _say(line, prefix="")
        if trouble := notify_verdict(inventory, verdict_word, command_code or code, lines, opened.folder):
            _say(f"warning: the verdict wasn't passed on: {trouble}")
    return command_code or code


def _seconds(options: argparse.Namespace) -> float | None:
    """Return the duration of ``--for`` in seconds; None without that option."""
    if options.time is None:
        return None
    if options.command:
        raise UsageError("--for is for a watch without a command; leave out one of the two")
    try:
        return parse_duration(options.time)
    except ValueError as error:
        raise UsageError(f"--for {options.time}: {error}") from None


def _open(
    options: argparse.Namespace, inventory: InventoryFile, command: UserCommand | None
) -> tuple[Run, ResultFiles]:
    """Open a run that only watches the site, and return it with the writer of its evidence."""
    _say("looking at the cluster")
    reports = options.reports.absolute()
    model = inventory.model
    earlier = history(reports, model.site.name, model.cluster.name, simulated=inventory.simulated, tell=reading)
    typed = f"pveha watch {inventory.path.name}" + (f" -- {command.program} …" if command is not None else "")
    evidence = ResultFiles(inventory, reports, options.signing_key, typed)
    evidence.compare_with(earlier, options.baseline, watched=True)
    selected = [{"id": UPDATE, "title": TITLE}]
    opened = Run(inventory, reports, _Progress().tell)
    opened.open(Plan(WATCH, selected, history=earlier, destructive=False))
    _say(f"cluster {inventory.name}: run {opened.id}, evidence in {opened.folder}")
    return opened, evidence


def _seal(opened: Run, evidence: ResultFiles, verdict: Verdict) -> list[str]:
    """Write and seal the reports. Return the lines for the terminal."""
    environment = evidence.write(opened, verdict, LiveClock().now().iso())
    sealed = [*evidence.seal(opened), *list_site(evidence.root, opened.declared)]
    *lines, last = summary_lines(StoredRun.read(verdict.to_json(), environment))
    return [*lines, f"report:  {opened.folder / 'report.html'}", *sealed, last]


def _judge_later(opened: Run) -> str:
    return f"to write the verdict and the report from what was recorded, type: pveha judge {shell_word(opened.folder)}"


class _Progress:
    """Prints what the run waits for, unless the first answer ends the wait. It never waits while the command runs."""

    def __init__(self) -> None:
        self._waiting_for = self._printed = ""

    def tell(self, waiting_for: str, saw: str) -> None:
        """Print a line of progress, unless it was the last one printed.

        A wait is shown only from its second report on, so that short waits stay silent.
        """
        line = short(": ".join(filter(None, (waiting_for, saw))), 200)
        if waiting_for in ("", self._waiting_for) and line != self._printed:
            _say(line)
            self._printed = line
        self._waiting_for = waiting_for


def _say(text: str, prefix: str = "pveha: ") -> None:
    """Print on standard error, because standard output is the command's. A closed terminal ends nothing."""
    with contextlib.suppress(OSError):
        complain(text, prefix=prefix)

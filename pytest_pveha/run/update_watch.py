"""A run that watches the site's own update: around a command, for a time, or until Ctrl-C."""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

from pytest_pveha.base.errors import Interrupted, StopAsked
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.readiness.releases import warnings_of
from pytest_pveha.run.recorded_outcome import Ending
from pytest_pveha.run.run import Run
from pytest_pveha.run.user_command import UserCommand
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.watched_update import TITLE, Update
from pytest_pveha.terms.durations import limit
from pytest_pveha.terms.updates import UPDATE

_SIGNALS = (signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGHUP)


class Watching:
    """The only test of such a run. Whatever goes wrong in it, the command runs on."""

    def __init__(
        self, run: Run, command: UserCommand | None, seconds: float | None, say: Callable[[str], None]
    ) -> None:
        """Without a command, ``seconds`` is the time to watch; None: until Ctrl-C."""
        self._run = run
        self._command = command
        self._seconds = seconds
        self._say = say
        self._hurried = False
        """Whether SIGTERM or SIGHUP came, so that nobody waits for us."""
        self._interruptible = True
        """Whether a signal may still end a wait; False once the run is being closed."""

    @contextmanager
    def signals(self) -> Iterator[None]:
        """While open, a signal ends only our present wait. The terminal sends Ctrl-C to the command itself."""
        handled = [number for number in _SIGNALS if signal.getsignal(number) is not signal.SIG_IGN]
        before = {number: signal.signal(number, self._signalled) for number in handled}
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)

    def _signalled(self, number: int, frame: FrameType | None) -> None:
        self._hurried = self._hurried or number in (signal.SIGTERM, signal.SIGHUP)
        if self._interruptible:
            self._run.clock.interrupt()

    def watch(self) -> Verdict:
        """Watch the update, and close the run. The command may still run then, if the watch has failed.

        Raises:
            Unrecorded: the journal ends early.
        """
        run = self._run
        error = None
        try:
            run.begin(UPDATE, TITLE, 0.0)
            self._watch()
        except (Exception, Interrupted) as caught:  # even a mistake of ours must end in a record
            error = caught
        self._interruptible = False
        ending = Ending.of(error, "a signal came before the update began")
        if error is not None and self._command is not None and self._command.runs:
            self._say(f"no longer watching, and {self._command.program} runs on: {ending.reason}")
        with run.clock.shielded():
            run.end(UPDATE, ending.outcome, ending.error, ending.reason, ending.findings)
            return run.close("interrupted" if isinstance(error, Interrupted) else "finished", [])

    def _watch(self) -> None:
        """Observe the site during the update and until it is at rest, then repeat the checks unless interrupted."""
        run = self._run
        command = self._command
        objectives = Objectives(run.declared, UPDATE)
        for finding in warnings_of(run.versions):
            self._say(f"warning: {finding.text}")
        update = Update(run.observer, run.id, run.found, objectives, run.declared.levels)
        with update.watched(lambda: run.journal.lines):
            update.begins("" if command is None else command.program)
            self._follow(update)
            update.ended(None if command is None else command.wait())
            self._say(f"watching until the cluster is at rest, at most {limit(objectives.settle)}; Ctrl-C ends that")
            has_settled = self._unless_interrupted(update.settle)
            with run.clock.shielded():
                update.conclude(waited=has_settled)
        if not (has_settled and self._unless_interrupted(update.check_again)):
            update.not_checked()

    def _follow(self, update: Update) -> None:
        """Start the command, and look at the site until the update is over."""
        run = self._run
        command = self._command
        end = None if self._seconds is None else run.clock.deadline(self._seconds)
        if command is not None:
            self._say(f"watching while {command.program} runs")
            command.start()
        else:
            self._say("watching; begin the update now, and press Ctrl-C when it is over")

        def goes_on() -> bool:
            if command is not None:
                return command.runs
            return end is None or not end.expired()

        while goes_on():
            if (why := run.stop_asked()) is not None:
                # without a command, `pveha stop` is a normal way to say that the update is over
                if command is None and not run.unrecorded:
                    break
                raise StopAsked(why)
            try:
                update.look()
            except Interrupted:
                if command is None:
                    break
        with suppress(Interrupted):  # the Ctrl-C that ended the command must not end the next wait, too
            run.clock.sleep(0)

    def _unless_interrupted(self, wait: Callable[[], None]) -> bool:
        """Return whether the wait came to its end."""
        with suppress(Interrupted):
            if not self._hurried:
                wait()
                return True
        return False

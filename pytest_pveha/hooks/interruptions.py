"""What may end a run early: signals, an output that nobody reads any more, and pytest-timeout.

None of them acts at once: that could cut a request in two, and healing needs the same connection. Each ends the present
wait, and the run heals what is broken before it ends.
"""

import contextlib
import os
import signal
import threading
from collections.abc import Generator
from types import FrameType
from typing import Any

import pytest

from pytest_pveha.base.errors import Interrupted, WaitTimeout
from pytest_pveha.hooks.closed_output import NO_ROOM, Outlet
from pytest_pveha.hooks.progress import ERASE_BELOW, Progress
from pytest_pveha.run.current_run import OPEN_RUN
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.suite_test import suite_test


class Interruptions:
    """Ends waits of the open run, and says so on standard error."""

    def __init__(self, config: pytest.Config, progress: Progress) -> None:
        self._config = config
        self._progress = progress
        self.stop = ""
        """Why the run is to end: a signal's name, or that nobody reads its output; empty while it may go on."""
        self.sealing = False
        """Whether the run has ended, and its evidence is being sealed: nothing interrupts that."""
        self._in_test = False
        self._timed_out_after = 0.0
        """pytest-timeout's limit in seconds, once the present test has exceeded it."""
        self._previous_alarm: Any = None
        """The handler of SIGALRM that ours replaces while the alarm is set."""
        self._previous_handlers: dict[int, Any] = {}
        """A signal's number → the handler to restore."""
        self._stderr = os.dup(2)  # pytest does not capture yet
        self._output: Outlet | None = None
        """Our wrapper of standard output, which notices when nobody reads it any more."""

    @property
    def _run(self) -> Run | None:
        return self._config.stash.get(OPEN_RUN, None)

    def catch(self) -> None:
        """Handle SIGINT, SIGTERM, SIGHUP and errors of standard output from now on.

        A SIGHUP that is ignored already, as under nohup, stays ignored.
        """
        reporter = self._config.pluginmanager.get_plugin("terminalreporter")
        writer = getattr(reporter, "_tw", None)
        if writer is not None and hasattr(writer, "_file"):
            writer._file = self._output = Outlet(writer._file, self._output_lost)
        if threading.current_thread() is not threading.main_thread():
            return
        handled = [signal.SIGINT, signal.SIGTERM]
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
            handled.append(signal.SIGHUP)
        for number in handled:
            self._previous_handlers[number] = signal.signal(number, self._signalled)

    def release(self) -> None:
        """Restore the signal handlers."""
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        self._previous_handlers.clear()

    def _signalled(self, number: int, frame: FrameType | None) -> None:
        """Handle a signal: during a test, end its wait; while sealing, only say so; else raise KeyboardInterrupt."""
        name = signal.Signals(number).name
        if self.sealing:
            self._say(f"{name}: the run is already ending. Please wait.")
            return
        self._progress.is_stopping = True
        run = self._run
        if run is None or not self._in_test:
            raise KeyboardInterrupt(name)
        self.stop = self.stop or name
        self._say(f"{name}: the run heals the cluster, and then ends. Please wait.")
        run.clock.interrupt()

    def _output_lost(self, error: OSError) -> None:
        """End the run after healing, because its output is closed. After a full disk, only say so and go on."""
        if error.errno in NO_ROOM:
            self._say(f"standard output cannot be written: {error.strerror}. The run goes on, and its record.")
            return
        if self.sealing or self.stop:
            return
        self.stop = "nobody reads the output any more"
        self._say("Nobody reads the output any more, so the run heals the cluster, and then ends.")
        run = self._run
        if run is not None and self._in_test:
            run.clock.interrupt()

    def _say(self, text: str) -> None:
        # the interrupted code may hold the lock of the stream, and there may be no terminal any more
        with contextlib.suppress(OSError):
            erase = ERASE_BELOW if self._progress.has_live_lines and os.isatty(self._stderr) else ""
            os.write(self._stderr, f"\n{erase}{text}\n".encode())

    # --- pytest-timeout ----------------------------------------------------------------------------------------

    @pytest.hookimpl(optionalhook=True)
    def pytest_timeout_set_timer(self, item: pytest.Item, settings: Any) -> bool | None:
        """Let pytest-timeout's alarm end the present wait of a suite test, and not the test itself."""
        run = self._run
        if run is None or suite_test(item) is None or threading.current_thread() is not threading.main_thread():
            return None
        clock = run.clock

        def ring(number: int, frame: FrameType | None) -> None:
            self._timed_out_after = float(settings.timeout)
            clock.interrupt()

        self._previous_alarm = signal.signal(signal.SIGALRM, ring)
        signal.setitimer(signal.ITIMER_REAL, settings.timeout)
        return True

    @pytest.hookimpl(optionalhook=True)
    def pytest_timeout_cancel_timer(self) -> bool | None:
        """Switch the alarm off."""
        if self._previous_alarm is None:
            return None
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, self._previous_alarm)
        self._previous_alarm = None
        return True

    def or_timeout(self, error: BaseException | None) -> BaseException | None:
        """Return the error, or a WaitTimeout if pytest-timeout caused this interruption."""
        if not isinstance(error, Interrupted) or not self._timed_out_after or self.stop:
            return error
        return WaitTimeout("the test", self._timed_out_after, "it was still on when pytest-timeout rang")

    # --- around each test --------------------------------------------------------------------------------------

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Stop before the test if a stop was requested, and note for the signal handlers that a suite test runs."""
        run = self._run
        self._in_test = run is not None and suite_test(item) is not None
        self._timed_out_after = 0.0
        try:
            if self.stop and not self._only_judges(item):
                raise KeyboardInterrupt(self.stop)
            return (yield)
        finally:
            self._in_test = False
            if run is not None and self._timed_out_after and not self.stop:
                with contextlib.suppress(Interrupted):  # use up a late alarm, or it would end the next test's wait
                    run.clock.sleep(0)

    def _only_judges(self, item: pytest.Item) -> bool:
        """Return whether the test judges an event that is complete. Without its verdict, the fault must be repeated."""
        run = self._run
        test = suite_test(item)
        if run is None or test is None or test.event is None or test.event not in run.events:
            return False
        event = run.events[test.event]
        return event.begun and event.error is None

    @pytest.hookimpl(tryfirst=True)
    def pytest_unconfigure(self) -> None:
        """Discard what a closed output still holds, so that Python raises no error about it at exit."""
        os.close(self._stderr)
        if self._output is not None and self._output.gone:
            capture = self._config.pluginmanager.get_plugin("capturemanager")
            if capture is not None:  # it would restore the closed stream
                capture.stop_global_capturing()
            self._output.discard()

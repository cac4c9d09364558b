"""What the terminal shows while tests run: which test, what the run waits for, the time left, and a status line.

A terminal keeps a line for each finished test, and shows the present one below them. A log gets plain lines: the test,
each change of its faults or of production, and its result. Readiness tests that pass share one line. ``-v`` prints
every step.
"""

import contextlib
import os
import shutil
import sys
import threading
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock, Task
from pytest_pveha.base.errors import printable
from pytest_pveha.hooks import outages
from pytest_pveha.hooks.closed_output import Outlet
from pytest_pveha.hooks.status import RunStatus
from pytest_pveha.hooks.time_left import TimeLeft
from pytest_pveha.judge.one_test import causes_of
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.verdict import judge_one_test
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import GateLine
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.junit import PROPERTY, RESULT
from pytest_pveha.results.report.plan import rejection_lines
from pytest_pveha.results.report.terminal import Styled, colour
from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.run.current_run import OPEN_RUN
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.refusals import RUN_ENDED
from pytest_pveha.terms.updates import STEPS
from pytest_pveha.terms.verdicts import GATE, UNCOUNTED, WORST_FIRST
from pytest_pveha.terms.words import first_sentences, short

REPEAT: Final = 60.0
"""With ``-v``: seconds of the site's time after which an unchanged line is printed again."""
HEARTBEAT: Final = 300.0
"""In a log: seconds after which a line says what a long wait is for."""
_KEPT_FREE: Final = 8
"""Lines of the terminal that outages leave to the last results, or to a question."""
_WORD: Final = len(result_texts.OPEN) + 2
"""The width of the column of results."""
_MEASURE_PACE: Final = 60.0
"""Seconds of site time needed to estimate the time left, because a simulated clock runs faster than ours."""
_GLANCE: Final = 5.0
"""In a log: seconds of the site's time between two counts of production, which may have thousands of guests."""

ERASE_BELOW = "\x1b[J"
_DOWN = "\x1bD"
_UP = "\x1b[A"
_SAVE_CURSOR = "\x1b7"
_RESTORE_CURSOR = "\x1b8"
_NO_WRAP = "\x1b[?7l"
_WRAP = "\x1b[?7h"

_ERASE_LIVE_LINES: Final = f"\r{ERASE_BELOW}"

Row = tuple[str, str]
"""A live line, and pytest's name for its style."""


class _Wait(NamedTuple):
    """What the run has last told, and when: in the site's seconds, and in ours."""

    now: float
    told_at: float
    waiting_for: str
    saw: str


@contextlib.contextmanager
def early_step(text: str) -> Iterator[None]:
    """Show the text on a terminal while the block runs. This works before pytest has its reporter."""
    if not sys.stdout.isatty() or os.environ.get("TERM", "dumb") == "dumb":
        yield
        return
    sys.stdout.write(f"{_NO_WRAP}{text}{_WRAP}")
    sys.stdout.flush()
    try:
        yield
    finally:
        sys.stdout.write(_ERASE_LIVE_LINES)
        sys.stdout.flush()


class Progress:
    """Prints past pytest's capturing. As a plugin it replaces pytest's letters for our tests, except with ``-v``."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._clock = LiveClock()
        self._tests: frozenset[str] = frozenset()
        """The ids of the tests that will run."""
        self._uncounted: set[str] = set()
        """The tests that don't apply to the site. Plan and verdict don't count them either."""
        self._present = ""
        """The present test's id."""
        self._number = 0
        """The N in ``test N of M``."""
        self._ended = False
        self.is_stopping = False
        """Whether the run was told to end early. A signal handler may set it."""
        self._now = 0.0
        """The site's time when the run last told something."""
        self._time_left = TimeLeft()
        self._begun_events: set[str] = set()
        """The events whose time is no longer ahead."""
        self._first_test_at: tuple[float, float] | None = None
        """When the first test began, in the site's time and in ours."""
        self._waiting_for = ""
        self._printed_at = 0.0
        """The wait that was printed last, and when."""
        self._status: RunStatus | None = None
        self._activity = ""
        self._active_since = 0.0
        """What the status line names, and since when, in the site's seconds."""
        self._logged_faults = ""
        self._logged_down = False
        self._counted_at = 0.0
        """What a log has last said of the faults and of production, and when production was last counted for it."""
        self._logged_steps: dict[str, bool] = {}
        self._wait: _Wait | None = None
        """What the live lines show; None unless they are about a test or the run's end."""
        self._drawing = threading.RLock()
        """Held while the live lines or their facts change, because the ticker draws them too."""
        self._ticker: Task | None = None
        self._is_closed = False
        self._size = os.terminal_size((80, 24))
        self._next_count_at = 0.0
        """When a count is shown next."""
        self._title = ""
        self._outages = outages.Outages()
        self.has_live_lines = False
        """Whether the terminal ends with lines that change."""
        self._only_looks = False
        self._held_title = ""
        """A readiness test's first line in a log. It is printed only if another line about that test follows."""
        self._awaits_gate = False
        self._held_notes: list[Styled] = []
        """What is printed before the next line, unless the gate rejects the site first."""
        self._lines_read = 0
        self._rejections: list[Finding] = []
        """What the gate has found against the site so far."""
        self._passed_checks = 0
        self._warned_checks = 0
        self._shown_verdict = ""
        """The present test's verdict, once a terminal shows it."""
        self._headline = ""
        """The present test's cause in short, if that is enough for now: the end of the run has details and remedy."""
        self._last_reason = ""
        """Why the previous test wasn't accepted."""
        self._prompt = ""
        """The question behind which the cursor waits."""

    # --- called by the run -------------------------------------------------------------------------------------

    def expect(self, tests: Sequence[str], seconds: float) -> None:
        """Note the ids of the tests that will run, and how long all of them will take."""
        self._tests = frozenset(tests)
        self._time_left.ahead = seconds

    def await_gate(self, notes: Iterable[str]) -> None:
        """Hold these notes and the passed readiness tests back, so that a rejection by the gate is the first news."""
        self._awaits_gate, self._held_notes = True, [Styled(note) for note in notes]

    def tell_gate(self, lines: Sequence[Line]) -> None:
        """Print what rejects the site, if the journal has new results of the gate. ``lines`` are all lines so far."""
        unread = lines[self._lines_read :]
        self._lines_read = len(lines)
        if not any(line.kind == GateLine.KIND for line in unread):
            return
        self._awaits_gate = False
        gate = judge_one_test(lines, GATE)
        causes = causes_of("rejected", gate.findings) if gate else []
        if new_causes := [cause for cause in causes if cause not in self._rejections]:
            self._rejections += new_causes
            title = self._held_title
            self._held_title = ""
            self._held_notes = []
            for text in rejection_lines(new_causes):
                self.prose(text, "red")
            self._held_title = title
        self._print_held()

    def correct(self, seconds: float, present: float) -> None:
        """Replace the estimate: ``seconds`` for all tests, of which the current one takes ``present``."""
        self._time_left.expected, self._time_left.ahead = present, max(0.0, seconds - present)

    def leave_out(self, test: str) -> None:
        """Stop counting a test, because it doesn't apply to the site."""
        if test == self._present and test not in self._uncounted:
            self._number -= 1
        self._uncounted.add(test)

    def _count_current_test(self) -> None:
        """Include the current test in ``test N of M`` again, if the plan had left it out as not applicable."""
        if self._present in self._uncounted:
            self._uncounted.remove(self._present)
            self._number += 1

    def begin(
        self,
        now: float,
        expected: float,
        title: str,
        *,
        only_looks: bool = False,
        test: str = "",
        event: str | None = None,
    ) -> None:
        """Start a test: count it, and show its title. ``now`` and ``expected`` are site seconds; 0 means unknown.

        Args:
            test: its id.
            only_looks: it is a readiness test. A log shows its title only if it doesn't pass.
            event: the fault that several tests judge, if any. Its time is taken from the time left only once.
        """
        self._only_looks = only_looks
        self._held_title = ""
        if not only_looks:
            self._sum_up_checks()
        if test not in self._uncounted:  # those don't apply to the site
            self._number += 1
        self._present = test
        self._title = title
        self._shown_verdict = self._headline = ""
        self._first_test_at = self._first_test_at or (now, self._real())
        self._now = now
        self._waiting_for = ""
        self._time_left.begin(now, 0.0 if event in self._begun_events else expected, self._owed)
        if event is not None:
            self._begun_events.add(event)
        self._printed_at = now if self.verbose else self._real()
        heading = f"{self._position(now)}: {title}"
        if self.verbose:
            self.line(heading)
        elif self._can_redraw:
            self._show(_Wait(now, self._real(), "", ""))
        elif only_looks or self._awaits_gate:
            self._held_title = heading
        else:
            self.line(heading)

    def result(self, test: JudgedTest) -> None:
        """Print a judged test's result. Passed readiness tests are only counted, to share one line later."""
        if test.verdict == "not applicable":
            self.leave_out(self._present)
        else:
            self._count_current_test()
        if self.verbose or (self._present_is_update and test.verdict == "accepted"):
            return
        verdict = test.verdict
        result = result_texts.of_test(test)
        warned = bool(test.warnings) and verdict != "rejected"
        if test.cause and (verdict == "rejected" or test.cause.code == RUN_ENDED.name):
            self._headline = test.cause.headline
        if verdict == "accepted":
            self._last_reason = ""
        if self._only_looks and verdict == "accepted":
            self._passed_checks += 1
            if warned:
                self._warned_checks += 1
            self._held_title = ""
            return
        self._print_held()
        details = ", ".join(filter(None, [result.figure, "with a warning" if warned else ""]))
        details = ". ".join(filter(None, [details, result.note]))
        word = result_texts.for_a_test(result.word)
        if self._can_redraw:
            text = f"{word:<{_WORD}}{result.name}{f': {details}' if details else ''}"
            self.prose(text, colour(result.word), indent=_WORD)
            self._shown_verdict = verdict
        elif verdict == "accepted":  # in a log, ``_print_reason`` prints the other verdicts
            self.line(f"  {word}: {details}" if details else f"  {word}")

    @property
    def _present_is_update(self) -> bool:
        """Whether the test only updates and reboots a node. The node gets its line after its proof."""
        return f"{STEPS}::" in self._present

    @contextlib.contextmanager
    def ending(self) -> Iterator[None]:
        """Show the run's last steps during the block, which follows the last test. No live lines remain after it."""
        self._ended = True
        self._title = ""
        self._time_left.ahead = 0.0
        self._time_left.begin(self._now, 0.0, self._owed)
        self._sum_up_checks()
        self._print_notes()
        self.tell(self._now, "ending the run", "")
        try:
            yield
        finally:
            self.clear()
            self._is_closed = True

    def _sum_up_checks(self) -> None:
        if not self._passed_checks:
            return
        tests = "1 readiness test" if self._passed_checks == 1 else f"{self._passed_checks} readiness tests"
        warned = f", {self._warned_checks} with a warning" if self._warned_checks else ""
        self._held_notes.append(Styled(f"{result_texts.PASSED:<{_WORD}}{tests}{warned}", "green"))
        self._passed_checks = 0
        self._warned_checks = 0
        if not self._awaits_gate:
            self._print_notes()

    def _print_notes(self) -> None:
        notes = self._held_notes
        self._held_notes = []
        self.show(notes)

    def _print_held(self) -> None:
        title = self._held_title
        self._held_title = ""
        self._print_notes()
        if title:
            self.line(title)

    def follow(self, status: RunStatus) -> None:
        """Show this status from now on."""
        self._status = status

    def tell(self, now: float, waiting_for: str, saw: str) -> None:
        """Show what the run waits for, what it last saw, and its status.

        An empty ``waiting_for`` makes it a message that people must read.
        """
        if not waiting_for:
            self.prose(f"  {saw}")
            return
        self._now = now
        if saw == waiting_for:
            saw = ""
        faults = ""
        if self._status is not None:
            with self._drawing:
                self._status.read()
                faults = self._status.faults
            waiting_for = self._status.labelled(waiting_for)
            saw = self._status.labelled(saw)
        if faults:  # a test with a fault applies to the site, whatever the plan has said
            self._count_current_test()
        if self._can_redraw and not self.verbose:
            if not self._prompt:
                self._show(_Wait(now, self._real(), waiting_for, saw))
            elif faults:  # the question stays the last line, unless guests may be down meanwhile
                self._show(_Wait(now, self._real(), "waiting for your answer", ""))
        elif not self._prompt:
            self._log_status(now, faults)
            (self._print_verbose if self.verbose else self._log)(now, waiting_for, saw)

    @contextlib.contextmanager
    def busy(self, text: str) -> Iterator[None]:
        """Show the text on a terminal while the block runs, outside of any test."""
        if self._can_redraw:
            self._draw(lambda: [(text, "")])
        try:
            yield
        finally:
            self.clear()

    def count(self, what: str, done: int, of: int) -> None:
        """Show how far a step before the first test has come: not in its first second, and in a log only seldom."""
        now = self._real()
        if done == 0:
            self._next_count_at = now + 1
        if now < self._next_count_at:
            return
        text = f"{what}: {done} of {of}"
        if self._can_redraw:
            self._draw(lambda: [(text, "")])
        else:
            self.line(text)
            self._next_count_at = now + HEARTBEAT

    def _show(self, wait: _Wait) -> None:
        """Draw the live lines of a test, and keep drawing them each second."""
        with self._drawing:
            self._wait = wait
            self._draw(lambda: self._rows(wait))
        if self._ticker is None and self._status is not None:
            self._uncaptured(self._start_ticker)

    def _start_ticker(self, reporter: Any) -> None:
        terminal = os.dup(reporter._tw._file.fileno())  # only the main thread may suspend pytest's capturing
        self._ticker = self._clock.spawn("screen", lambda: self._tick(terminal))

    def _tick(self, terminal: int) -> None:
        """Redraw the live lines each second, because the run tells nothing while it sleeps or awaits a reply."""
        with contextlib.suppress(OSError), open(terminal, "w", encoding="utf-8", errors="replace") as stream:
            while not self._is_closed:
                with self._drawing:
                    if self._wait is not None and self._real() - self._wait.told_at >= 1:
                        print(self._styled(self._rows(self._wait)), end="", file=stream, flush=True)
                self._clock.sleep(1)

    def _rows(self, wait: _Wait) -> list[Row]:
        """Return the present test or the run's last steps, the wait, the guests' outages, and the status line."""
        now = wait.now + self._real() - wait.told_at
        status = self._status
        waits = [(f"  {wait.waiting_for}", "")] if wait.waiting_for else []
        if wait.saw:
            waits.append((f"  last seen: {wait.saw}", "light"))
        if status is None:
            return [(f"{self._position(now)}: {self._title}", "bold"), *waits]
        status.read()
        if self._is_ending:
            rows = [(f"{self._position(now)}; these steps remain:", "bold"), *_checklist(status.steps())]
        else:
            rows = [(f"{self._position(now)}: {status.run.stage.steps.doing or self._title}", "bold")]
        rows += waits
        last_rows = self._status_rows(status, now)
        room = self._size.lines - len(rows) - len(last_rows) - _KEPT_FREE
        return [*rows, *outages.rows(self._outages.now(status.run, round(now * SECOND)), room), *last_rows]

    def _status_rows(self, status: RunStatus, now: float) -> list[Row]:
        """Return the status line. If the faults make it too long, they get their own line above it."""
        activity = status.activity
        production = status.production()
        if activity != self._activity:
            self._activity = activity
            self._active_since = now
        age = length(max(0.0, now - self._active_since))
        rest = f", {age} | {production} | {'please wait' if self._is_ending else 'Ctrl-C stops'}"
        room = max(1, self._size.columns - 1 - len(rest))
        rows = [(f"  {activity}", "yellow")] if status.faults and len(activity) > room else []
        return [*rows, (f"{short(activity, room)}{rest}", "red" if production.down else "invert")]

    @property
    def _is_ending(self) -> bool:
        return self._ended or self._was_stopped

    @property
    def _was_stopped(self) -> bool:
        return self.is_stopping or (self._status is not None and self._status.run.was_asked_to_stop)

    @property
    def _owed(self) -> float:
        """The seconds that it would take to bring production home."""
        return self._status.run.stage.return_seconds if self._status is not None else 0.0

    @property
    def _test_ends(self) -> float:
        """When the present test has ended at the earliest, by its waits (site seconds); 0 if they don't tell."""
        ends = self._status.run.observer.expected_ends.values() if self._status is not None else ()
        return max(ends, default=0) / SECOND

    def _print_verbose(self, now: float, waiting_for: str, saw: str) -> None:
        """Print each new step, and once a minute what has not changed."""
        if waiting_for == self._waiting_for and now - self._printed_at < REPEAT:
            return
        self._waiting_for = waiting_for
        self._printed_at = now
        elapsed = now - self._time_left.began
        expected = self._time_left.expected
        of = f" of about {expected / 60:.0f} min" if expected else ""
        self.line(f"  [{elapsed / 60:4.1f} min{of}] {waiting_for}{f': {saw}' if saw else ''}")

    def _log_status(self, now: float, faults: str) -> None:
        """Print the status when a fault or production has changed. After a stop, print the steps, and each one done."""
        status = self._status
        if status is None:
            return
        if self._was_stopped:
            steps = status.steps()
            if not self._logged_steps:
                self.line(f"{self._position(now)}; these steps remain:")
            for text, _ in _checklist(dict(row for row in steps.items() if row not in self._logged_steps.items())):
                self.line(text)
            self._logged_steps = steps
        if faults == self._logged_faults and now - self._counted_at < _GLANCE:
            return
        production = status.production()
        if faults != self._logged_faults or bool(production.down) != self._logged_down:
            self.line(f"  {status.activity} | {production}")
        self._logged_faults, self._logged_down, self._counted_at = faults, bool(production.down), now

    def _log(self, now: float, waiting_for: str, saw: str) -> None:
        """Print the wait every five minutes, with the time left and the status."""
        self._uncaptured(_check_output)  # a log prints seldom, so ask whether its reader is still there
        if self._real() - self._printed_at < HEARTBEAT:
            return
        self._printed_at = self._real()
        self.line(f"  {self._position(now)}: {waiting_for}{f': {saw}' if saw else ''}")
        if (status := self._status) is not None:
            advice = "please wait" if self._is_ending else f"to stop: {self.stop_command(status.run.declared.path)}"
            self.line(f"  {status.activity} | {status.production()} | {advice}")

    def stop_command(self, inventory: Path) -> str:
        return f"pveha stop {shell_word(self.path(inventory))}"

    def _position(self, now: float) -> str:
        """Return the run's position, such as ``test 12 of 46, 31 min left``."""
        if self._was_stopped:
            return "stopping"
        if self._present in self._uncounted and not self._ended:
            return "checking whether this test applies"
        place = f"test {self._number} of {max(self._number, len(self._tests - self._uncounted))}"
        if self._ended:
            place = "after the last test"
        site_start, real_start = self._first_test_at or (now, 0.0)
        if now - site_start < _MEASURE_PACE:
            return place
        site_seconds = self._time_left.seconds(now, 0.0 if self._ended else self._owed, self._test_ends)
        seconds = site_seconds * (self._real() - real_start) / (now - site_start)
        step = 60 if seconds >= 55 else 5  # only a simulated site is that fast
        return f"{place}, about {length(max(1, round(seconds / step)) * step)} left"

    def _real(self) -> float:
        return self._clock.now().mono / SECOND

    # --- output ------------------------------------------------------------------------------------------------

    @property
    def verbose(self) -> bool:
        """Whether every step and the whole summary are wanted."""
        return self._config.get_verbosity() > 0

    @property
    def quiet(self) -> bool:
        return self._config.get_verbosity() < 0

    @property
    def width(self) -> int | None:
        """The terminal's width; None for a log."""
        return shutil.get_terminal_size().columns if self._can_redraw else None

    def line(self, text: str, **markup: bool) -> None:
        """Print one line. Control characters in it, such as those in a guest's name, are spelled out."""
        self._write(lambda reporter: reporter.write_line(printable(text).replace("\n", " "), **markup))

    def prose(self, text: str, *styles: str, indent: int | None = None) -> None:
        """Print one line, which a terminal gets broken between words."""
        text = printable(text).replace("\n", " ")
        markup = {style: True for style in styles if style}

        def write(reporter: Any) -> None:
            rows = wrapped(text, self.width, indent) if self.width else [text]
            for row in rows:
                reporter.write_line(row, **markup)

        self._write(write)

    def show(self, lines: Iterable[Styled]) -> None:
        """Print the lines. A command stays on one line, because people paste it."""
        for text, style, is_command in lines:
            if is_command:
                self.line(text, **{style or "bold": True, "bold": True})
            else:
                self.prose(text, style)

    def open_prompt(self, question: str) -> None:
        """Print the question, and leave the cursor behind it. It is repeated after each line that comes meanwhile."""
        self.close_prompt(entered=False)
        self._print_held()
        self.clear()
        self._prompt = printable(question).replace("\n", " ")
        self._uncaptured(self._print_prompt)

    def _print_prompt(self, reporter: Any) -> None:
        _end_line(reporter)
        _print_raw(reporter, reporter._tw.markup(f"{self._prompt} ", yellow=True, bold=True))

    def close_prompt(self, *, entered: bool) -> None:
        """End the question's line, which stays. ``entered``: whether the person has pressed Enter."""
        if not self._prompt:
            return
        self._prompt = ""
        if not (entered and getattr(self._reporter, "isatty", False)):
            self._uncaptured(lambda reporter: _print_raw(reporter, "\n"))
        self.clear()

    def path(self, path: Path) -> Path:
        """Return the path as short as a terminal's user would type it. A log may be read elsewhere, so it gets all."""
        here = self._config.invocation_params.dir
        if self._can_redraw and path.is_relative_to(here):
            return path.relative_to(here)
        return path

    def section(self, heading: str) -> None:
        """Print a heading."""
        if self._reporter is not None:
            self.clear()
            self._reporter.section(heading)

    def _draw(self, rows: Callable[[], Sequence[Row]]) -> None:
        """Replace the live lines. ``rows`` is called once the terminal's size is known."""

        def replace(reporter: Any) -> None:
            self._size = shutil.get_terminal_size()  # while output is captured, every terminal seems to have 80 × 24
            if not self.has_live_lines:
                _end_line(reporter)
            _print_raw(reporter, self._styled(rows()))

        self._uncaptured(replace)
        self.has_live_lines = True

    def _styled(self, rows: Sequence[Row]) -> str:
        """Return what draws the rows. A terminal that is too low gets the last ones, which end with the status line."""
        lines = []
        for text, style in rows[-max(1, self._size.lines - 1) :]:
            one_row = short(printable(text).replace("\n", " "), self._size.columns - 1)
            lines.append(self._reporter._tw.markup(one_row, **({style: True} if style else {})))
        return _live_lines(lines)

    def clear(self) -> None:
        """Remove the lines that change, so that another can be printed."""
        with self._drawing:
            self._wait = None
        if self.has_live_lines:
            self._uncaptured(lambda reporter: _print_raw(reporter, _ERASE_LIVE_LINES))
            self.has_live_lines = False

    def _write(self, act: Callable[[Any], None]) -> None:
        """Call ``act`` with pytest's reporter to print lasting lines. Repeat a question or the live lines below."""
        question = self._prompt
        wait = self._wait
        self.close_prompt(entered=False)
        self._print_held()
        self.clear()

        def on_new_line(reporter: Any) -> None:
            _end_line(reporter)
            act(reporter)
            reporter.flush()  # a log must name a fault while it is active

        self._uncaptured(on_new_line)
        if question:
            self.open_prompt(question)
        elif wait is not None and self._status is not None:
            self._show(wait)

    def _uncaptured(self, act: Callable[[Any], None]) -> None:
        reporter = self._reporter
        capture = self._config.pluginmanager.get_plugin("capturemanager")
        if reporter is None:
            return
        with contextlib.nullcontext() if capture is None else capture.global_and_fixture_disabled():
            act(reporter)

    @property
    def _can_redraw(self) -> bool:
        """Whether the output is a terminal that can replace a line."""
        return bool(getattr(self._reporter, "isatty", False)) and os.environ.get("TERM", "dumb") != "dumb"

    @property
    def _reporter(self) -> Any:
        return self._config.pluginmanager.get_plugin("terminalreporter")

    # --- pytest's own lines ------------------------------------------------------------------------------------

    def _is_ours(self, test: str) -> bool:
        return test in self._tests and not self.verbose

    def count_only(self, items: Sequence[pytest.Item]) -> None:
        """Make pytest count only these tests. It knows few of our reasons to leave one out; the summary has all."""
        if self._reporter is not None:
            self._reporter._numcollected = len(items)
            self._reporter.stats.pop("deselected", None)

    def tell_interruption(self, sentence: str) -> None:
        """Make pytest print this instead of an exception's name and its count, which may be "no tests ran"."""
        if (reporter := self._reporter) is not None:
            reporter._report_keyboardinterrupt = lambda: reporter.write_sep("!", sentence)
            reporter.summary_stats = lambda: None

    @pytest.hookimpl(wrapper=True)
    def pytest_terminal_summary(self, terminalreporter: Any) -> Generator[None]:
        """Keep other plugins from announcing their files in the run's folder: the ending names its report."""
        run = self._config.stash.get(OPEN_RUN, None)
        write_sep = terminalreporter.write_sep
        if run is None or self.verbose:
            return (yield)

        def write_others(sep: str, title: str | None = None, *more: Any, **markup: Any) -> None:
            if run.folder.name not in (title or ""):
                write_sep(sep, title, *more, **markup)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(terminalreporter, "write_sep", write_others)
            return (yield)

    def pytest_enter_pdb(self) -> None:
        self.clear()

    def pytest_unconfigure(self) -> None:
        """End the ticker."""
        self._is_closed = True
        if self._ticker is not None:
            self._ticker.wake()
            self._ticker.join()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logstart(self, nodeid: str) -> None:
        """Keep pytest from naming the file of a test that has a line of ours."""
        self.clear()
        if self._reporter is not None:
            self._reporter.showfspath = False if self._is_ours(nodeid) else None

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Make room for what pytest prints, and print why a test of ours was not accepted."""
        self.clear()
        if self._is_ours(report.nodeid) and report.failed and _judged(report):
            self._print_reason(report, report.longreprtext, "red")
        elif self._is_ours(report.nodeid) and report.skipped and isinstance(report.longrepr, tuple):
            self._print_reason(report, report.longrepr[2].removeprefix("Skipped: "))

    def _print_reason(self, report: pytest.TestReport, text: str, *styles: str) -> None:
        """Print why a test didn't pass. ``text`` is ``verdict: reason``; what was just printed isn't repeated."""
        verdict, _, reason = text.partition(": ")
        reason = reason and (self._headline or reason)
        if reason and verdict in (*WORST_FIRST, *UNCOUNTED):
            text = "for the same reason" if reason == self._last_reason else reason
            if verdict != self._shown_verdict:
                word = str(dict(report.user_properties).get(RESULT, result_texts.word(verdict)))
                text = f"{result_texts.for_a_test(word)}: {text}"
        self._last_reason = reason
        self.prose(f"  {first_sentences(text, 500)}", *styles)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self, report: pytest.TestReport) -> tuple[str, str, str] | None:
        """Count a judged test by its verdict, without a letter or a failure section: the summary has its cause.

        pytest expects three strings: the category to count under, a letter, and a word for ``-v``.
        """
        if not isinstance(report, pytest.TestReport) or not self._is_ours(report.nodeid) or not _judged(report):
            return None
        if report.failed:
            return str(dict(report.user_properties)[PROPERTY]), "", ""
        is_counted = report.when == "call" or report.skipped  # a passed setup or teardown is no test
        return report.outcome if is_counted else "", "", ""


def _checklist(steps: Mapping[str, bool]) -> list[Row]:
    return [(f"  [x] {text}", "green") if is_done else (f"  [ ] {text}", "") for text, is_done in steps.items()]


def _judged(report: pytest.TestReport) -> bool:
    """Return whether the test ended with a verdict, and not with the traceback of a bug."""
    verdict = dict(report.user_properties).get(PROPERTY)
    return verdict is not None and (not report.failed or report.longreprtext.startswith(f"{verdict}: "))


def _check_output(reporter: Any) -> None:
    """Check for a closed pipe. A log gets so few lines that a failing write would come too late."""
    if isinstance(reporter._tw._file, Outlet):
        reporter._tw._file.check()


def _print_raw(reporter: Any, text: str) -> None:
    """Print past the reporter, which would count the characters and end their line."""
    print(text, end="", file=reporter._tw._file, flush=True)


def _end_line(reporter: Any) -> None:
    """Begin a new line unless the cursor is at the beginning of one."""
    reporter.ensure_newline()
    if reporter._tw.width_of_current_line:
        reporter._tw.line()


def _live_lines(lines: Sequence[str]) -> str:
    """Return what replaces the lines below the cursor. They must be fewer than the terminal has.

    The cursor rests in an empty line above them. So an answer that is being typed there stays, and a terminal that is
    resized leaves no old lines behind.
    """
    scroll = _DOWN * len(lines) + _UP * len(lines)  # first, because a saved position doesn't scroll
    text = "".join(f"\r\n{line}" for line in lines)
    return f"{ERASE_BELOW}{scroll}{_SAVE_CURSOR}{_NO_WRAP}{text}{_WRAP}{_RESTORE_CURSOR}"

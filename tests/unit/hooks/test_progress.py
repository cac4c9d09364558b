"""What the terminal shows while tests run: results with lines that change below them, or a few lines in a log."""

import io
import re
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.hooks.progress import Progress
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import GateCheck, GateLine
from pytest_pveha.results.report.junit import PROPERTY, properties
from pytest_pveha.results.report.plan import rejection_lines
from pytest_pveha.results.report.result_texts import FILES_UNREAD
from pytest_pveha.results.report.verdict_values import read_test
from pytest_pveha.terms.finding import Finding


class Screen:
    """A terminal reporter that keeps what is written, without pytest."""

    def __init__(self, *, isatty: bool) -> None:
        self.isatty = isatty
        self.showfspath: bool | None = None
        self.written = io.StringIO()
        self._tw = SimpleNamespace(
            _file=self.written,
            markup=lambda text, **style: text,
            width_of_current_line=0,
            line=lambda: self.written.write("\n"),
        )

    def ensure_newline(self) -> None:
        """Nothing of pytest's own stands on the line."""

    def flush(self) -> None:
        """Nothing is buffered."""

    def write_line(self, text: str, **markup: bool) -> None:
        """Print a line."""
        self.written.write(f"{text}\n")

    @property
    def lines(self) -> list[str]:
        """What a person sees in the end: a line that was cleared is gone."""
        text = re.sub(r"(?s)\x1b7.*?\x1b8(\r?\x1b\[J)?", lambda m: "" if m[1] else m[0], self.written.getvalue())
        return [line for line in re.sub(r"\r|\x1b([78D]|\[[?0-9]*[A-Za-z])", "", text).split("\n") if line]


def progress(screen: Screen, *, verbosity: int = 0) -> Progress:
    """Progress of two tests that take 20 minutes each."""
    plugins = SimpleNamespace(get_plugin={"terminalreporter": screen}.get)
    config = SimpleNamespace(pluginmanager=plugins, get_verbosity=lambda: verbosity, stash={})
    made = Progress(cast("pytest.Config", config))
    made.expect(["one", "two"], 2400.0)
    return made


def report(outcome: str, verdict: str, longrepr: str | None = None) -> pytest.TestReport:
    """How pytest reports a judged test."""
    return pytest.TestReport(
        "one", ("f", 0, "one"), {}, cast("Any", outcome), longrepr, "call", user_properties=[(PROPERTY, verdict)]
    )


@pytest.fixture(autouse=True)
def xterm(monkeypatch: pytest.MonkeyPatch) -> None:
    """The terminal can replace a line."""
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "100")
    monkeypatch.setenv("LINES", "24")


def test_a_terminal_shows_the_present_test_in_lines_that_change() -> None:
    """The test and what the run waits for replace each other, and never exceed the terminal's width."""
    screen = Screen(isatty=True)
    shown = progress(screen)
    shown.begin(0, 1200, "A node is lost")
    shown.tell(5, "waiting: pve1 is fenced", "pve1 is online")
    assert screen.lines == [
        "test 1 of 2: A node is lost",
        "  waiting: pve1 is fenced",
        "  last seen: pve1 is online",
    ]
    shown.tell(6, "waiting: pve1 is fenced", "x " * 100)
    assert len(screen.lines) == 3
    assert 90 < len(screen.lines[2]) < 100
    shown.line("a question")
    assert screen.lines == ["a question"]


def judged(verdict: str, *claims: tuple[str, float, str]) -> JudgedTest:
    """A test with claims of measure, seconds and verdict."""
    same = {"unit": "s", "op": "at_most", "objective": 240}
    rows = [
        {**same, "measure": name, "verdict": word, **dict.fromkeys(("value", "low", "high"), value)}
        for name, value, word in claims
    ]
    return read_test({"id": "a.py::test_power_loss[other-1]", "verdict": verdict, "claims": rows})


def test_each_finished_test_keeps_a_line_with_its_main_figure() -> None:
    """That is the slowest guest's recovery, or what was missed. A figure that was met doesn't adorn a failure."""
    screen = Screen(isatty=True)
    shown = progress(screen)
    met = ("write_stall", 3, "accepted"), ("recovery_time", 130, "accepted"), ("recovery_time", 157, "accepted")
    for test in (
        judged("accepted", *met),
        judged("rejected", *met, ("downtime", 300, "rejected")),
        judged("dirty", *met),
    ):
        shown.begin(0, 0, "A node is lost")
        shown.result(test)
    assert screen.lines == [
        "passed          power loss: back after 2 min 37 s (objective: at most 4 min)",
        "failed          power loss: down for 5 min (objective: at most 4 min)",
        "failed          power loss",
    ]


def test_a_result_says_what_the_test_did_not_show() -> None:
    screen = Screen(isatty=False)
    progress(screen).result(judged("accepted", ("restore_time", 60, "accepted")))
    assert Caveat.NO_CONTENT.sentence in screen.written.getvalue()


def test_the_restore_of_a_vm_without_an_agent_has_passed_and_says_what_nobody_can_read() -> None:
    screen = Screen(isatty=False)
    test = judged("accepted", ("restore_time", 60, "accepted"))
    progress(screen).result(replace(test, without_agent=True))
    written = " ".join(screen.written.getvalue().split())
    assert ("passed: restored in" in written, FILES_UNREAD in written, "not passed" in written) == (True, True, False)


def test_a_log_has_the_verdict_of_a_test_that_measures_nothing() -> None:
    screen = Screen(isatty=False)
    progress(screen).result(judged("accepted"))
    assert screen.lines[-1] == "  passed"
    progress(screen).result(replace(judged("accepted"), findings=[Finding("softdog", "warning", "rejected", "")]))
    assert screen.lines[-1] == "  passed: with a warning"


def test_a_log_has_a_line_for_a_test_and_one_for_its_result() -> None:
    """Steps of a wait don't fill a log, and no control character gets into it."""
    screen = Screen(isatty=False)
    shown = progress(screen)
    shown.begin(0, 1200, "A node is lost")
    for second in range(200):
        shown.tell(second, f"waiting: {second}", "")
    shown.tell(201, "the cluster is as it was found", "")
    shown.result(judged("accepted", ("downtime", 180, "accepted")))
    assert screen.written.getvalue() == (
        "test 1 of 2: A node is lost\n  passed: down for 3 min (objective: at most 4 min)\n"
    )


def test_verbose_prints_every_step() -> None:
    """With -v each step is a line with the time, on a terminal too."""
    screen = Screen(isatty=True)
    shown = progress(screen, verbosity=1)
    shown.begin(0, 1200, "A node is lost")
    shown.tell(30, "waiting: pve1 is fenced", "pve1 is online")
    assert screen.lines[-1] == "  [ 0.5 min of about 20 min] waiting: pve1 is fenced: pve1 is online"


@pytest.mark.parametrize("isatty", [True, False])
def test_a_message_is_always_printed(*, isatty: bool) -> None:
    """What people must read, such as who can undo a fault, gets a line of its own."""
    screen = Screen(isatty=isatty)
    shown = progress(screen)
    shown.begin(0, 1200, "A node is lost")
    shown.tell(1, "", "no node would undo it\x1b[2J")
    assert screen.lines[-1] == "  no node would undo it\\x1b[2J"


def test_the_time_left_is_told_once_the_pace_is_known() -> None:
    """It is in our time: a simulated site's runs faster."""
    screen = Screen(isatty=False)
    shown = progress(screen)
    shown.begin(0, 1200, "first")
    shown.begin(1200, 1200, "second")
    assert screen.lines[-1] == "test 2 of 2, about 5 s left: second"


def test_refused_tests_of_one_event_take_its_time_from_the_rest_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    screen = Screen(isatty=False)
    shown = progress(screen)
    shown.expect(["a", "b", "c", "restore"], 3000)
    monkeypatch.setattr(shown, "_real", lambda: 0.0)
    for test in ("a", "b", "c"):
        shown.begin(0, 1200, "refused", test=test, event="power_loss[other-1]")
    monkeypatch.setattr(shown, "_real", lambda: 60.0)
    shown.begin(60, 600, "restore", test="restore")
    assert screen.lines[-1] == "test 4 of 4, about 31 min left: restore"


@pytest.mark.parametrize(
    ("first_took", "expected", "ahead", "elapsed", "left"),
    [
        pytest.param(3600, 600, 1200, 300, "26 min", id="as estimated"),
        pytest.param(1200, 600, 1200, 0, "16 min", id="a fast cluster"),
        pytest.param(8400, 600, 1200, 0, "1 h 1 min", id="a slow cluster"),
        pytest.param(10, 600, 1200, 60, "30 min", id="a refused test has no pace"),
        pytest.param(3600, 600, 1200, 900, "21 min", id="an overdue test leaves the others their time"),
        pytest.param(3600, 600, 0, 900, "1 min", id="the end still takes time"),
    ],
)
def test_the_time_left_follows_the_pace_of_the_run(
    monkeypatch: pytest.MonkeyPatch, first_took: int, expected: int, ahead: int, elapsed: int, left: str
) -> None:
    shown = progress(Screen(isatty=False))
    shown.expect(["one", "two"], 3600 + expected + ahead)
    monkeypatch.setattr(shown, "_real", lambda: 0.0)
    shown.begin(0, 3600, "first", test="one")
    shown.begin(first_took, expected, "second", test="two")
    monkeypatch.setattr(shown, "_real", lambda: first_took + elapsed)
    assert shown._position(first_took + elapsed) == f"test 2 of 2, about {left} left"


def test_a_judged_test_counts_by_its_verdict() -> None:
    """pytest prints neither letter nor section for it; a bug keeps its traceback."""
    shown = progress(Screen(isatty=False))
    assert shown.pytest_report_teststatus(report("passed", "accepted")) == ("passed", "", "")
    assert shown.pytest_report_teststatus(report("failed", "rejected", "rejected: too late")) == ("rejected", "", "")
    assert shown.pytest_report_teststatus(report("failed", "inconclusive", "def test_x():\n> 1/0")) is None
    assert progress(Screen(isatty=False), verbosity=1).pytest_report_teststatus(report("passed", "accepted")) is None


def test_a_failure_is_printed_at_once() -> None:
    """Its cause doesn't wait for the end of the run."""
    screen = Screen(isatty=True)
    progress(screen).pytest_runtest_logreport(report("failed", "rejected", "rejected: too late"))
    assert screen.lines == ["  failed: too late"]


@pytest.mark.parametrize(("without_fault", "word"), [(True, "can't tell"), (False, "failed")])
def test_a_log_has_the_reports_word_for_a_dirty_test(without_fault: bool, word: str) -> None:
    screen = Screen(isatty=False)
    dirty = report("failed", "dirty", "dirty: vm:101 is away")
    judged = JudgedTest("one", verdict="dirty", without_fault=without_fault)
    dirty.user_properties += properties(judged, simulated=True)
    progress(screen).pytest_runtest_logreport(dirty)
    assert screen.lines == [f"  {word}: vm:101 is away"]


@pytest.mark.parametrize(("isatty", "prefix"), [(True, "  "), (False, "  not passed yet: ")])
def test_tests_in_a_row_with_one_reason_print_it_once(isatty: bool, prefix: str) -> None:
    screen = Screen(isatty=isatty)
    shown = progress(screen)
    for reason in ("no consent", "no consent", "no BMC", "", "no BMC"):
        verdict = "not proven" if reason else "accepted"
        shown.begin(0.0, 0.0, "A test", test="one")
        shown.result(JudgedTest("one", verdict=verdict))
        if reason:
            shown.pytest_runtest_logreport(report("failed", verdict, f"{verdict}: {reason}"))
    reasons = [line.removeprefix(prefix) for line in screen.lines if line.startswith(prefix)]
    assert reasons == ["no consent", "for the same reason", "no BMC", "no BMC"]


def test_readiness_tests_that_pass_share_a_line() -> None:
    """One that fails keeps its title."""
    screen = Screen(isatty=False)
    shown = progress(screen)
    for title, verdict in (("Votes", "accepted"), ("Clocks", "rejected"), ("Bonds", "accepted")):
        shown.begin(0, 0, title, only_looks=True)
        shown.result(judged(verdict))
    with shown.ending():
        pass
    assert screen.lines == ["test 2 of 2: Clocks", "passed          2 readiness tests"]


def test_only_a_terminal_gets_lines_broken_and_never_inside_a_command() -> None:
    text = f"{'word ' * 18}check: pveha verify reports/latest"
    terminal = Screen(isatty=True)
    log = Screen(isatty=False)
    progress(terminal).prose(text)
    progress(log).prose(text)
    assert terminal.lines == [f"{'word ' * 18}check:", "  pveha verify reports/latest"]
    assert log.lines == [text]


@pytest.mark.parametrize(
    ("foreseen", "verdict", "place"),
    [
        (True, "not applicable", "test 1 of 1"),
        (False, "not applicable", "test 1 of 1"),
        (True, "accepted", "test 2 of 2"),
        (False, "not proven", "test 2 of 2"),
    ],
)
def test_only_tests_that_apply_are_counted(foreseen, verdict, place):
    screen = Screen(isatty=False)
    shown = progress(screen)
    if foreseen:
        shown.leave_out("one")
    shown.begin(0, 0, "first", test="one")
    assert screen.lines[0].startswith("test 1 of 2") != foreseen
    shown.result(judged(verdict))
    shown.begin(1, 0, "second", test="two")
    assert screen.lines[-1] == f"{place}: second"


@pytest.mark.parametrize(("isatty", "verbosity"), [(True, 0), (True, 1), (False, 0)])
def test_a_prompt_stays_the_last_line_while_the_run_waits(isatty: bool, verbosity: int) -> None:
    screen = Screen(isatty=isatty)
    shown = progress(screen, verbosity=verbosity)
    shown.open_prompt("Go on? [y/n]")
    shown.tell(600, "can't tell yet: the operator answers to go-on", "no answer yet")
    assert screen.written.getvalue() == "Go on? [y/n] "
    shown.line("a warning")
    assert screen.written.getvalue() == "Go on? [y/n] \na warning\nGo on? [y/n] "
    shown.close_prompt(entered=False)
    shown.line("the end")
    assert screen.lines[-2:] == ["Go on? [y/n] ", "the end"]


@pytest.mark.parametrize("isatty", [False, True])
@pytest.mark.parametrize("answer", ["yes", "no"])
def test_a_rejection_by_the_gate_replaces_the_first_good_news(*, isatty: bool, answer: str) -> None:
    screen = Screen(isatty=isatty)
    shown = progress(screen)
    shown.await_gate(["not covered"])
    shown.begin(0, 0, "Policy", only_looks=True)
    shown.result(judged("accepted"))
    shown.begin(0, 0, "A node is lost")
    finding = Finding("disks", "fail", "rejected", "its disk is local", remedy="Move it")
    check = GateCheck("disks", answer=answer, findings=[finding] if answer == "no" else [])
    lines = [Line(1, 0, "", 0, "", GateLine.KIND, None, GateLine([check]).to_json())]
    shown.tell_gate(lines)
    shown.tell_gate([*lines, *lines])
    shown.clear()
    news = ["not covered", "passed          1 readiness test"] if answer == "yes" else list(rejection_lines([finding]))
    assert screen.lines == news + ([] if isatty else ["test 2 of 2: A node is lost"])

"""``--cpu-times FILE`` lists the CPU seconds of each test, the dearest first.

A test pays for the processes that it waits for, for its simulated sites, and for the shared fixtures that it sets up.

PYTEST_DONT_REWRITE, because other modules import this plugin first.
"""

import os
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest

_STAT_TIMES = slice(11, 15)
"""utime, stime, cutime and cstime among the fields of /proc/PID/stat that follow the name; see proc_pid_stat(5)."""
_of_others: list[float] = []


def used() -> float:
    """Return the CPU seconds of this process, and of the children that it has waited for."""
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


def add(seconds: float) -> None:
    """Charge the running test for a process that isn't our child."""
    _of_others.append(seconds)


def add_process(pid: int) -> None:
    """Add that process's CPU time to the running test. Our own children are counted already."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    if int(fields[1]) != os.getpid():
        add(sum(map(int, fields[_STAT_TIMES])) / os.sysconf("SC_CLK_TCK"))


class Recorder:
    """Measures where the tests run. The reports carry the result to xdist's controller."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._seconds = Counter[str]()
        self._before = 0.0

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self) -> None:
        self._before = used()
        _of_others.clear()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        report.cpu_seconds = used() - self._before + sum(_of_others)
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid] = getattr(report, "cpu_seconds", 0.0)  # a crashed worker has measured nothing

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
        if hasattr(config, "workerinput"):
            return
        self._path.parent.mkdir(parents=True, exist_ok=True)
        lines = (f"{seconds:.2f}\t{test_id}\n" for test_id, seconds in self._seconds.most_common())
        self._path.write_text("".join(lines), encoding="utf-8")
        terminalreporter.line(f"The tests took {self._seconds.total():.0f} CPU seconds: {self._path}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--cpu-times", metavar="FILE", help="write the CPU seconds of each test to FILE")


def pytest_configure(config: pytest.Config) -> None:
    if path := config.getoption("cpu_times"):
        config.pluginmanager.register(Recorder(Path(path)))

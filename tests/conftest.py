"""What all of the project's own tests share."""

import gc
import os
import signal
from collections.abc import Iterator
from unittest.mock import patch

import pytest
from hypothesis import given, settings, strategies
from hypothesis.internal.conjecture import providers

from pytest_pveha.base import garbage
from tests.support import shortcuts, warm_start

pytest_plugins = ["pytester", "tests.support.ci_options", "tests.support.cpu_times", "tests.support.time_budget"]

warm_start.install()
shortcuts.install()

gc.disable()  # collecting the tests makes no garbage, and looking for it would take a fifth of the time


@pytest.fixture
def cold(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give every process that the test starts a fresh interpreter."""
    for name, value in warm_start.COLD.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def in_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Play each command and its simulated site in one process; see tests/support/in_process."""
    for name, value in warm_start.IN_PROCESS.items():
        monkeypatch.setenv(name, value)


@pytest.fixture(scope="module")
def file_in_process() -> Iterator[None]:
    """The same for a whole file, including the runs that its tests share."""
    with patch.dict(os.environ, warm_start.IN_PROCESS):
        yield


def pytest_collection() -> None:
    """Let Hypothesis register its random generator. It asks the garbage collector, which ignores frozen objects."""
    given(strategies.none())(lambda _: None)()


def pytest_collection_finish() -> None:
    """Exclude the collected tests from garbage collection, because they stay until the end."""
    gc.freeze()
    garbage.collect_rarely()
    gc.enable()


def pytest_unconfigure() -> None:
    """Let the interpreter collect everything at its end, so that it warns of processes that outlive it."""
    gc.unfreeze()


settings.register_profile("the same every time", deadline=None, derandomize=True, database=None)
settings.load_profile("the same every time")
# Hypothesis would parse all our imported modules for constants to try. That takes seconds in each worker, and the
# examples would depend on which other tests were collected. It has no setting for this.
providers.is_local_module_file = lambda path: False

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # a script's background job ignores SIGINT, but our tests send it
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    # nohup: we go on ignoring it, but the processes that our tests send it to must not inherit that
    signal.signal(signal.SIGHUP, lambda number, frame: None)

"""The option ``--pveha-transcript``, and the advice to use it after an unexpected error."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from pytest_pveha.base.errors import PvehaError, UsageError
from pytest_pveha.handles import transcript


class Transcript:
    """Writes the full transcript until pytest ends, if the command line asks for it."""

    def __init__(self, config: pytest.Config) -> None:
        """With ``--pveha-transcript``, append every request and reply to that file until pytest ends."""
        self._saw_unexpected_error = False
        if file := config.getoption("--pveha-transcript"):
            stack = ExitStack()
            config.add_cleanup(stack.close)
            try:
                stack.enter_context(transcript.writing(Path(file), "under pytest"))
            except UsageError as error:
                raise pytest.UsageError(str(error)) from None

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        transcript.note(f"Test {nodeid}")

    def pytest_exception_interact(self, node: object, call: pytest.CallInfo[object]) -> None:
        error = call.excinfo.value if call.excinfo and isinstance(node, pytest.Item) else None
        if isinstance(error, Exception) and not isinstance(error, AssertionError | PvehaError):
            transcript.note_error(error)
            self._saw_unexpected_error = True

    def pytest_internalerror(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        transcript.note_error(excinfo.value)
        self._saw_unexpected_error = True

    def pytest_terminal_summary(self, config: pytest.Config) -> None:
        self._advise(config)

    def pytest_unconfigure(self, config: pytest.Config) -> None:
        self._advise(config)  # pytest prints no summary after an internal error

    def _advise(self, config: pytest.Config) -> None:
        reporter = config.pluginmanager.get_plugin("terminalreporter")
        if self._saw_unexpected_error and reporter is not None:
            self._saw_unexpected_error = False
            reporter.write_line(transcript.advice("--pveha-transcript="))

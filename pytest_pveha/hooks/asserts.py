"""The asserts of a test: those that pass are its claims, and one that fails is its finding.

In a destructive test, an assert that passes before the first fault shows nothing about that fault, and is no claim.
"""

import ast
import inspect
import re
from collections import Counter
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any

import pytest
from _pytest.assertion import rewrite

from pytest_pveha.handles.shown_values import without_secrets
from pytest_pveha.judge import violations
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import AuditLine, FaultInject
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.current_run import OPEN_RUN
from pytest_pveha.run.selection.suite_test import SuiteTest, suite_test
from pytest_pveha.scenario.claims import Claims
from pytest_pveha.terms.words import short

_LONGEST = 2000
"""Characters of an assert's values that are kept. With -vv, and in CI, pytest doesn't shorten them."""
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_OBJECT = re.compile(r"<(?:\w+\.)*(\w+) object at 0x[0-9a-f]+>")
_ADDRESS = re.compile(r" at 0x[0-9a-f]+(?=>)")
_ORIGIN = re.compile(r" \+ +((?:where|and) .*)")
"""A line in which pytest says where a value came from."""
_CALLED = re.compile(r"(?:where|and) +(<[^=]*>|\w+) = (.*\.\w+)")
_NO_VALUE = re.compile(r"\? |Use -v to get|Full diff:")
"""Lines of a diff that make sense only on a screen."""


class Asserts:
    """A plugin that turns a test's passed asserts into claims. Values may be secrets, so only failures show them."""

    def __init__(self) -> None:
        self._module: dict[str, Any] | None = None
        """The globals of the test that is being called."""
        self._counts_now: Callable[[], bool] = lambda: False
        self._passed = Counter[str]()

    @pytest.hookimpl(wrapper=True)
    def pytest_collection(self, session: pytest.Session) -> Generator[None, object, object]:
        """Compile the tests so that they call ``pytest_assertion_pass``.

        pytest would reuse bytecode from a session without that setting, so ours gets another file name.
        """
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(session.config._inicache, "enable_assertion_pass_hook", True)
            patch.setattr(rewrite, "PYC_TAIL", f".pveha{rewrite.PYC_TAIL}")
            return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> Generator[None, object, object]:
        """Count the test's passing asserts, and record them as claims if it runs to its end."""
        run = pyfuncitem.config.stash.get(OPEN_RUN, None)
        test = suite_test(pyfuncitem)
        if run is None or test is None:
            return (yield)
        self._counts_now = lambda: assert_counts(test, run.journal.lines)
        self._module = getattr(inspect.unwrap(pyfuncitem.function), "__globals__", None)
        self._passed = Counter()
        try:
            with _reworded(pyfuncitem):
                result = yield
        finally:
            self._module = None
        for source, times in self._passed.items():
            _claim(run.observer, source, times)
        return result

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None]:
        """Treat a failed assert in a fixture alike, because it goes into the evidence too."""
        with _reworded(item):
            return (yield)

    pytest_runtest_teardown = pytest_runtest_setup

    def pytest_assertion_pass(self, orig: str) -> None:
        """Count an assert of the test's own file. pytest also reports those inside of plugins, such as testinfra."""
        frame = inspect.currentframe()
        while frame is not None and frame.f_code is not rewrite._call_assertion_pass.__code__:
            frame = frame.f_back
        # the caller of pytest's helper is the code with the assert
        is_own = frame is not None and frame.f_back is not None and frame.f_back.f_globals is self._module
        if is_own and self._counts_now():
            self._passed[orig] += 1


def assert_counts(test: SuiteTest, journal: Sequence[Line]) -> bool:
    """Return whether an assert that passes now is a claim. A test's event has happened before the test is called."""
    if test.only_looks or test.event:
        return True
    return has_injected(test, journal)


def has_injected(test: SuiteTest, journal: Sequence[Line]) -> bool:
    """Return whether the test has injected a fault."""
    return any(line.kind == FaultInject.KIND and line.test == test.id for line in reversed(journal))


@contextmanager
def _reworded(item: pytest.Item) -> Iterator[None]:
    try:
        yield
    except AssertionError as error:
        if OPEN_RUN in item.config.stash and suite_test(item) is not None:
            reword(error, item.name)
        raise


def reword(error: AssertionError, test: str) -> None:
    """Replace pytest's explanation, which needs a traceback beside it, by one line: the assert and its values."""
    failed_at = pytest.ExceptionInfo.from_exception(error).traceback[-1]
    explanation = _COLOUR.sub("", str(error))
    explained = re.search(r"^assert ", explanation, re.MULTILINE)
    if explained is None:
        return
    source = "an assert" if failed_at.frame.code.fullsource is None else f"`{str(failed_at.statement).strip()}`"
    message = explanation[: explained.start()].strip() or f"{source} failed"
    headline = " ".join(without_secrets(message).split())
    values = _in_one_line(without_secrets(explanation[explained.end() :]))
    error.args = (f"{test}: {headline} (found: {short(values, _LONGEST)})",)


def _in_one_line(explanation: str) -> str:
    """Return pytest's explanation of a failed assert as one line, without addresses and diff hints.

    pytest explains a bound method in a ``where`` line of its own. That is merged into the line with its call.
    """
    first, *lines = _ADDRESS.sub("", _OBJECT.sub(r"<\1>", explanation)).split("\n")
    parts = [first]
    for line in lines:
        origin = _ORIGIN.match(line)
        method = _CALLED.fullmatch(origin[1]) if origin else None
        if method and f"= {method[1]}(" in parts[-1]:
            parts[-1] = parts[-1].replace(f"= {method[1]}(", f"= {method[2]}(", 1)
        elif origin:
            parts.append(f", {origin[1].replace('and   ', 'and ', 1)}")
        elif line.strip() and not _NO_VALUE.match(line.strip()):
            parts.append(f"; {line.strip()}")
    return "".join(parts)


def _claim(observer: Observer, source: str, times: int) -> None:
    """Journal a passed assert as an audit and as a claim, unless it has only constants, like ``assert True``."""
    name = " ".join(["assert", *source.split()])
    with suppress(SyntaxError):  # pytest garbles a string of several lines
        statement = ast.parse(f"assert {source}").body[0]  # without the comment that may follow
        if not any(isinstance(part, ast.Name) for part in ast.walk(statement)):
            return
        name = ast.unparse(statement)
    AuditLine(name, "yes", "it passed" if times == 1 else f"it passed {times} times").write_to(observer.write)
    Claims(observer).claim(replace(violations([]), subject=name, params={"audits": [name]}), none=True)

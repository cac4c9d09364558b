"""A plugin that collects the tests once, and then runs some of them in a fork for each order.

Importing and collecting cost several times as much as a quick test. A fork has imported the product already, so it
gives the functions of a changed file their new code.
"""

import atexit
import gc
import json
import os
import socket
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from types import CodeType, FunctionType
from typing import NamedTuple

import pytest

CONNECTION = "SAFEGUARDS_CONNECTION"
"""The variable that names the descriptor of the socket on which the orders come."""


class Order(NamedTuple):
    tests: list[str]
    """Each as ``FILE::FUNCTION``."""
    changed_file: str = ""
    """A module that was edited after the collection. Its tests then stop at their first failure."""
    original: str = ""
    """The text that it had."""


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """Fork for each removal that we are sent. Only the forks run tests."""
    functions = _functions_by_file()
    with socket.socket(fileno=int(os.environ.pop(CONNECTION))) as connection, connection.makefile() as lines:
        for line in lines:
            if (fork := os.fork()) == 0:
                _prepare(session, Order(*json.loads(line)), functions)
                return None
            os.waitpid(fork, 0)
            connection.send(b"\n")
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_unconfigure() -> None:
    """End without freeing the objects, which would copy all memory that a fork shares."""
    atexit._run_exitfuncs()
    sys.stdout.flush()
    os._exit(0)


def _prepare(session: pytest.Session, order: Order, functions: dict[str, list[FunctionType]]) -> None:
    session.items = [item for item in session.items if item.nodeid.partition("[")[0] in order.tests]
    if not order.changed_file:
        return
    session.config.option.maxfail = 1
    path = order.changed_file
    old = _named_code(compile(order.original, path, "exec"))
    new = _named_code(compile(Path(path).read_text(encoding="utf-8"), path, "exec"))
    replacements = dict(zip(old, new, strict=True))
    for function in functions[path]:
        function.__code__ = replacements.get(function.__code__, function.__code__)


def _functions_by_file() -> dict[str, list[FunctionType]]:
    found = defaultdict(list)
    gc.unfreeze()  # the collector doesn't list frozen objects
    for thing in gc.get_objects():
        if type(thing) is FunctionType:
            found[thing.__code__.co_filename].append(thing)
    gc.freeze()
    return found


def _named_code(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of a module's classes, functions and methods, without what these functions define inside."""
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            if "<" not in constant.co_qualname:
                yield constant
            yield from _named_code(constant)

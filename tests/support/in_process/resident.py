"""Keep a site that outlives its command, and run the next command beside it.

The command's process really ends. Before that it forks, and the fork waits with the site at ``warm_start.resident``.
"""

import json
import os
import socket
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NoReturn

from _pytest.assertion.rewrite import AssertionRewritingHook

from pytest_pveha.base import linux
from tests.support import cpu_times, warm_start
from tests.support.in_process import branches, commands, descriptors
from tests.support.in_process.host import HOST

FORSAKEN = 900
"""Real seconds after which a site stops waiting. Its test ends it long before, unless that test was killed."""
BRANCH = "branch"
"""In place of a module: set this site and its folder aside, and go on with a copy of both."""


def serve(order: Mapping[str, Any]) -> NoReturn:
    """Carry out the order, and those that follow it while a site runs. The caller has set up the first one."""
    commands.install()
    caller = None
    while True:
        imported = set(sys.modules)
        if order["module"] == BRANCH:
            code = 0
            listener = _fork_trunk_and_branch(Path(order["cwd"]), Path(order["words"][0]))
        else:
            code = commands.run(order["module"], order["words"])
            commands.supervise()
            sys.stdout.flush()
            sys.stderr.flush()
            listener = _fork_successor() if HOST.sites else None
        if listener is None:
            if caller is not None:
                caller.send(b"%d %f" % (code, cpu_times.used()))
            os._exit(code)
        if caller is not None:
            caller.close()
        forget_tests(imported)
        caller, order = _next_order(listener)


def _fork_trunk_and_branch(folder: Path, aside: Path) -> socket.socket | None:
    """Fork two successors. The trunk's socket moves aside with its folder, so it gets no order until that is back."""
    if (listener := _fork_successor()) is not None:
        return listener
    folder.rename(aside)
    branches.continue_in_copy(aside, folder)
    return _fork_successor()


def _fork_successor() -> socket.socket | None:
    """Return the socket for the next order in the successor, and None in this process."""
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    listener.bind(str(warm_start.resident(os.environ)))
    listener.listen()
    ready, announced = os.pipe()
    if os.fork() != 0:
        os.close(announced)
        os.read(ready, 1)
        return None
    os.setsid()
    for site in HOST.sites.values():
        site.announce()
    descriptors.let_go(kept=HOST.sites)  # this closes the pipe, too
    return listener


def forget_tests(imported: set[str]) -> None:
    """Let the next pytest import its tests and plugins anew."""
    for name in set(sys.modules) - imported:
        by_pytest = isinstance(getattr(sys.modules[name], "__loader__", None), AssertionRewritingHook)
        if by_pytest and not name.startswith("pytest_pveha."):
            del sys.modules[name]


def _next_caller(listener: socket.socket) -> socket.socket:
    """Wait for the next command. End this process if none can come any more."""
    if HOST.owner is None:
        ready = descriptors.readable([listener.fileno()], FORSAKEN)
    else:
        with os.fdopen(linux.pidfd_open(HOST.owner)) as owner_ends:
            ready = descriptors.readable([listener.fileno(), owner_ends.fileno()])
    if listener.fileno() not in ready:
        os._exit(1)
    return listener.accept()[0]


def _next_order(listener: socket.socket) -> tuple[socket.socket, dict[str, Any]]:
    caller = _next_caller(listener)
    Path(listener.getsockname()).unlink()
    listener.close()
    text, streams, _, _ = socket.recv_fds(caller, 1 << 20, 3)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    order = json.loads(text)
    warm_start.settle_in(order)
    caller.send(b"%d" % os.getpid())
    return caller, order

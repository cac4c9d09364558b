"""Run a command in this process, as ``python -m`` would in a new one."""

import os
import runpy
import signal
import sys
import traceback
from collections.abc import Sequence
from typing import NoReturn

from greenlet import greenlet

from pytest_pveha.base.passes import awaiting_answers
from pytest_pveha.cli.commands import plan
from tests.support.in_process import descriptors, host
from tests.support.in_process.host import HOST

_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

_commands: list[greenlet] = []
"""Python would unwind a killed command if nothing referred to it."""


class _Exec(BaseException):
    """The command becomes another one."""


def install() -> None:
    """Keep sites, and the commands that use them, in this process."""
    host.install()
    os.execv = _exec
    plan.run = lambda options: _exec(sys.executable, plan.command(options))


def _exec(program: str, words: Sequence[str]) -> NoReturn:
    assert list(words[:2]) == [sys.executable, "-m"], words
    raise _Exec(*words[2:])


def run(module: str, words: Sequence[str]) -> int:
    """Return the command's exit code, or -9 after ``kill``. The site then knows that the command is gone."""
    streams = sys.stdin, sys.stdout, sys.stderr
    handlers = {number: signal.getsignal(number) for number in _SIGNALS}
    with awaiting_answers():  # a killed command leaves its pass open
        _commands.append(greenlet(_as_main))
        code = _commands[-1].switch(module, words)
    sys.stdin, sys.stdout, sys.stderr = streams
    for number, handler in handlers.items():
        signal.signal(number, handler)
    for site in HOST.sites.values():
        site.kernel.bury()
    if code == -signal.SIGKILL:
        descriptors.let_go(kept=HOST.sites)
    return code


def kill() -> NoReturn:
    """End the running command at once, as kill -9 does: none of its code runs any more."""
    _commands[-1].parent.switch(-signal.SIGKILL)
    raise AssertionError("a killed command went on")


def supervise() -> None:
    """Let the supervisor of a run that has ended do its work."""
    for supervisor in list(HOST.supervisors):
        supervisor.heal()


def _as_main(module: str, words: Sequence[str]) -> int:
    # the plugin was imported before pytest could rewrite its asserts; it has none
    quiet = ["-W", "ignore::pytest.PytestAssertRewriteWarning"] if module == "pytest" else []
    sys.argv = [module, *quiet, *words]
    try:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
    except _Exec as other:
        command = other.args
    except SystemExit as ended:
        if isinstance(ended.code, str):
            print(ended.code, file=sys.stderr)
            return 1
        return int(ended.code or 0)
    except BaseException:
        traceback.print_exc()
        return 1
    else:
        return 0
    return _as_main(command[0], command[1:])

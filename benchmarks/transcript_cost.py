"""A pytest plugin that adds up the CPU time inside the transcript's functions, and writes it to the file PVEHA_COST.

Two whole runs differ by more than the transcript costs, so comparing them would only measure noise. The sum includes
a part of this plugin's own work.
"""

import json
import os
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pytest_pveha.handles.change_log import ChangeLog
from pytest_pveha.handles.wire import ipmi_commands, pve_api, ssh
from pytest_pveha.handles.wire.transcript import Call

_ENTRANCES = {
    Call: ("__init__", "__enter__", "__exit__", "answered", "exited"),
    ChangeLog: ("__init__", "write_to", "note_bmc", "close"),
    ssh: ("logged_command",),
    pve_api: ("_described",),
    ipmi_commands: ("described",),
}
_seconds: list[float] = []
_thread = threading.local()


def _timed(function: Callable[..., Any]) -> Callable[..., Any]:
    def timed(*values: Any, **named: Any) -> Any:
        if getattr(_thread, "is_timed", False):
            return function(*values, **named)
        _thread.is_timed = True
        began = time.thread_time()
        try:
            return function(*values, **named)
        finally:
            _seconds.append(time.thread_time() - began)
            _thread.is_timed = False

    return timed


def pytest_configure() -> None:
    for owner, names in _ENTRANCES.items():
        for name in names:
            setattr(owner, name, _timed(getattr(owner, name)))


def pytest_unconfigure() -> None:
    Path(os.environ["PVEHA_COST"]).write_text(json.dumps({"transcript": sum(_seconds), "run": time.process_time()}))

"""Count what a process sends to its site: ``pytest -p benchmarks.counted``, or ``python -m benchmarks.counted``.

It writes a JSON object to the file that ``PVEHA_COUNTED`` names. ``PVEHA_LATENCY`` delays every API request and SSH
command by so many seconds of the site's time.
"""

import json
import os
import re
import sys
import time
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from pytest_pveha.base.clock import SECOND, Deadline
from pytest_pveha.base.passes import awaiting_answers
from pytest_pveha.handles.sim_client.clock import _Participant
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.handles.wire.ssh import Ssh

LATENCY = float(os.environ.get("PVEHA_LATENCY", 0))
COUNTED: Counter[str] = Counter()
MOMENTS: list[int] = []
"""When each request began and ended, by the site's clock."""
FOR_THE_CLOCK: list[float] = []
KINDS = {
    "storage listings": r"^pvesm list ",
    "listings of the backup server": r"^pvesm list pbs",
    "ceph commands": r"\bceph --connect-timeout ",
    "questions for HA groups": r"^GET /cluster/ha/groups",
}
"""Requests that are also counted on their own, each with the pattern of their text."""
_LAST_SENT: dict[tuple[str, str], int] = {}


class _Request(NamedTuple):
    to: str
    text: str
    is_read: bool


def _ssh_command(ssh: Ssh, command: str, _: Deadline, acts: bool, input: bytes | None, **__: bool) -> _Request:
    return _Request(ssh.target.who, command, is_read=not acts and input is None)


def _api_request(
    _: PveApi, connection: Any, method: str, path: str, params: Mapping[str, Any], __: Deadline, **___: bool
) -> _Request:
    return _Request(connection.server.who, f"{method} {path} {dict(params)}", is_read=method == "GET")


def _note(request: _Request, now: int) -> None:
    COUNTED.update(kind for kind, pattern in KINDS.items() if re.search(pattern, request.text))
    if request.is_read and _LAST_SENT.get((request.to, request.text)) == now:
        COUNTED["reads repeated at the same instant"] += 1
    _LAST_SENT[request.to, request.text] = now


def _count(of: type, method: str, kind: str, request: Callable[..., _Request]) -> None:
    sends = getattr(of, method)

    def counted(self: Any, *words: Any, **named: Any) -> Any:
        now = self._clock.now().mono
        COUNTED[kind] += 1
        _note(request(self, *words, **named), now)
        MOMENTS.append(now)
        if LATENCY:
            with awaiting_answers():
                self._clock.sleep(LATENCY)
        try:
            return sends(self, *words, **named)
        finally:
            MOMENTS.append(self._clock.now().mono)

    setattr(of, method, counted)


def _time_apart(method: str) -> None:
    """Add up the CPU time of our messages to the simulator's clock. A real site has no such clock."""
    talks = getattr(_Participant, method)

    def timed(self: Any, **message: Any) -> Any:
        begin = time.thread_time()
        try:
            return talks(self, **message)
        finally:
            FOR_THE_CLOCK.append(time.thread_time() - begin)

    setattr(_Participant, method, timed)


_time_apart("send")
_time_apart("receive")
_count(Ssh, "_send", "SSH commands", _ssh_command)
_count(PveApi, "_exchange", "API requests", _api_request)


def pytest_unconfigure() -> None:
    """Write the counts, the site's time from the first request to the last answer, and this process's CPU time."""
    seconds = {"site": (max(MOMENTS, default=0) - min(MOMENTS, default=0)) / SECOND, "cpu": time.process_time()}
    seconds["cpu for the clock"] = sum(FOR_THE_CLOCK)
    Path(os.environ["PVEHA_COUNTED"]).write_text(json.dumps({**COUNTED, **seconds}))


if __name__ == "__main__":
    from pytest_pveha.cli import main

    code = main(sys.argv[1:])
    pytest_unconfigure()
    sys.exit(code)

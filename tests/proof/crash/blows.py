"""Where a run can be struck, and what strikes it there."""

import signal
import traceback
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from pytest_pveha.base.errors import Unrecorded
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.logbook.journal import Journal, Line
from tests.support.controller_cable import unplug_controller

WITH_SUPERVISOR = ("kill-both", "abandoned")
"""Kills that end the supervisor too. After the second, nobody comes to heal for a long time."""
KILLS = ("kill", *WITH_SUPERVISOR)
SIGNALS = {"sigterm": [signal.SIGTERM], "ctrl-c": [signal.SIGINT, signal.SIGINT], "sigint": [signal.SIGINT]}

AtPoint = Callable[[str, Mapping[str, Any], int], None]
"""Gets the point's name, the data of its journal line with the test, and the site's time."""


class BugInTheTest(Exception):
    """Something that no test expects."""


def at_each_point(reached: AtPoint) -> None:
    """Call the function at each point: ``before fault.heal``, ``after ask/pull`` or ``after change/3``.

    A line that asks a person is named by the last word of its step. A change is a request that creates or removes a
    test guest, or moves production.
    """
    write = Journal.write
    changes = set()

    def write_between_points(journal: Journal, kind: str, data: Mapping[str, Any], test: str | None = None) -> Line:
        name = f"ask/{str(data['step']).rpartition('-')[2]}" if kind == "ask" else kind
        about = {**data, "test": test}
        now = journal._clock.now().mono
        reached(f"before {name}", about, now)
        line = write(journal, kind, data, test)
        reached(f"after {name}", about, now)
        return line

    def counting(send: Callable[..., Any]) -> Callable[..., Any]:
        def send_and_count(client: Any, *arguments: Any, **named: Any) -> Any:
            answer = send(client, *arguments, **named)
            words = " ".join(word for word in arguments if isinstance(word, str))
            request = (getattr(client, "name", ""), words, named.get("node"))
            # a repeated request only asks how far a change has come
            if request not in changes and "/agent/" not in words and _is_for_staging():
                changes.add(request)
                reached(f"after change/{len(changes)}", {}, client._clock.now().mono)
            return answer

        return send_and_count

    Journal.write = write_between_points
    Node._ask, PveApi.post = counting(Node._ask), counting(PveApi.post)


def _is_for_staging() -> bool:
    callers = zip(range(6), traceback.walk_stack(None), strict=False)
    return any(Path(frame.f_code.co_filename).parent.name in ("provision", "moves") for _, (frame, _) in callers)


def interrupt(way: str, baton: Path) -> None:
    """Strike the run in a way that isn't a kill. After ``disk-full``, call this before every further line."""
    for number in SIGNALS.get(way, ()):
        signal.raise_signal(number)
    if way == "disk-full":
        raise Unrecorded("cannot write: No space left on device; a run does nothing that it cannot record")
    if way == "exception":
        raise BugInTheTest
    if way == "unplugged":
        unplug_controller(baton)

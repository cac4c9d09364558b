"""Both clocks of a node, read with one command."""

import re
from typing import NamedTuple

from pytest_pveha.base.clock import Deadline, Instant
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import UPTIME, Node, Uptime, uptime_of
from pytest_pveha.handles.shell import all_of, quote

_OUTPUT = re.compile(r"(?P<calendar>\d{1,12}\.\d{1,9})\n(?P<uptime>.*)", re.DOTALL | re.ASCII)


class NodeClocks(NamedTuple):
    """A node's uptime and calendar (epoch seconds), and the moments of our clock between which they were read."""

    uptime: Uptime
    calendar: float
    asked: Instant
    answered: Instant


def read_clocks(node: Node, deadline: Deadline) -> NodeClocks:
    result = node.ssh.run(all_of(quote("date", "+%s.%N"), quote(*UPTIME)), deadline=deadline, reads=True)
    output = _OUTPUT.fullmatch(result.stdout.decode(errors="replace"))
    if output is None or (uptime := uptime_of(output["uptime"])) is None:
        raise ProtocolError(f"node {node.name}: its clocks are {result.stdout[:80]!r}, expected a time and an uptime")
    return NodeClocks(uptime, float(output["calendar"]), result.asked_at, result.answered_at)

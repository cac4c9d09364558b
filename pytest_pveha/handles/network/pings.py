"""Lets a node ping many addresses with one command, by ``programs/pings.py``."""

import json
from collections.abc import Iterable
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles import programs
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote

SMALL: Final = 84
"""Bytes of a usual ping."""
AT_ONCE: Final = 500
"""Each ping needs a socket, and select(2) takes only 1024."""
_PROGRAM: Final = programs.text("pings.py").encode()


class Ping(NamedTuple):
    address: str
    size: int = SMALL
    """Bytes of the IP packet. The reply is as large."""


def answered(node: Node, pings: Iterable[Ping], deadline: Deadline) -> dict[Ping, str]:
    """Return those pings that get a reply within a second, each with the node's address from which it was sent.

    Raises:
        SiteError: the node can't be asked, or can't ping.
    """
    wanted = sorted(set(pings))
    senders = dict[Ping, str]()
    for first in range(0, len(wanted), AT_ONCE):
        senders |= _ask(node, wanted[first : first + AT_ONCE], deadline)
    return {ping: sender for ping, sender in senders.items() if sender}


def _ask(node: Node, pings: list[Ping], deadline: Deadline) -> dict[Ping, str]:
    line = quote("python3", "-I", "-", "ping", json.dumps(pings))
    result = node.ssh.run(line, deadline=deadline, reads=True, input=_PROGRAM)
    try:
        return dict(zip(pings, map(str, json.loads(result.stdout)), strict=True))
    except ValueError, TypeError:
        said = " ".join((result.stdout + result.stderr).decode(errors="replace").split())[-200:]
        raise ProtocolError(f"node {node.name} can't ping: {said}") from None

"""Requests to move an HA guest, as the CRM logs them. ``ha-manager migrate`` and ``pvesh`` leave no task for them.

The rebalancer's own moves are logged in the same words, after a line that announces them (pve-ha-manager 5.2.8,
Manager.pm: queue_resource_motion).
"""

import json
import re
from contextlib import suppress
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.node import Node

_MOVE: Final = re.compile(r"got crm command: (?:migrate|relocate) (\S+) (\S+)")
_REBALANCING: Final = re.compile(r"auto rebalance - \S+ (\S+) to (\S+)")


class MoveRequest(NamedTuple):
    at: int
    """Epoch seconds by the node's clock."""
    sid: str
    target: str


def move_requests(node: Node, since: float, deadline: Deadline | None = None) -> list[MoveRequest]:
    """Return the requests that the node has accepted as CRM master since then (epoch s). Raises SiteError."""
    words = ("--no-pager", "-q", "-o", "json", "--output-fields=MESSAGE", "-t", "pve-ha-crm")
    requests = []
    rebalanced: tuple[str, ...] = ()
    for line in node.command(deadline, "journalctl", *words, "--since", f"@{int(since)}").split("\n"):
        with suppress(ValueError, TypeError, KeyError):  # a line without these fields proves nothing
            entry = json.loads(line)
            if (move := _MOVE.match(entry["MESSAGE"])) and move.groups() != rebalanced:
                requests.append(MoveRequest(int(entry["__REALTIME_TIMESTAMP"]) // 1_000_000, move[1], move[2]))
            announced = _REBALANCING.match(entry["MESSAGE"])
            rebalanced = announced.groups() if announced else ()
    return requests

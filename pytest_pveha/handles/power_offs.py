"""VMs that powered themselves off, as their node's journal tells.

When a QEMU ends, qmeventd runs ``qm cleanup VMID CLEAN GUEST``, which logs a line. The text is the same after a crash,
but journald stores the writer's command line with it. Both flags are 1 only if the guest asked for the end; a signal
gives ``1 0`` or ``0 0`` (measured with qmeventd of qemu-server 9.2.6 and QEMU 7.2).
"""

from __future__ import annotations

import json
import re
from contextlib import suppress

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.node import Node

_BY_THE_GUEST = re.compile(r".*/qm cleanup (\d+) 1 1")


def power_offs(node: Node, since: float, deadline: Deadline) -> list[tuple[str, int]]:
    """Return the VM's number and the moment of each power-off since then. Moments are epoch seconds of the node.

    Raises:
        SiteError: the node doesn't answer.
    """
    words = ("--no-pager", "-q", "-o", "json", "-t", "qmeventd", "--since", f"@{int(since)}")
    found: dict[tuple[str, int], int] = {}
    for line in node.command(deadline, "journalctl", *words).split("\n"):
        with suppress(ValueError, TypeError, KeyError):  # a line without these fields proves nothing
            entry = json.loads(line)
            if match := _BY_THE_GUEST.fullmatch(entry["_CMDLINE"]):
                found.setdefault((match[1], int(entry["_PID"])), int(entry["__REALTIME_TIMESTAMP"]) // 1_000_000)
    return [(vmid, at) for (vmid, _), at in found.items()]


def powered_off(sid: str, node: Node, since: float, deadline: Deadline) -> bool:
    """Return whether the guest is a VM that is known to have powered itself off on that node since then."""
    with suppress(SiteError):
        return sid.startswith("vm:") and any(sid == f"vm:{vmid}" for vmid, _ in power_offs(node, since, deadline))
    return False

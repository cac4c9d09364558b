"""Guests that powered themselves off, as their node's journal tells.

When a QEMU ends, qmeventd runs ``qm cleanup VMID CLEAN GUEST``, which logs a line. The text is the same after a crash,
but journald stores the writer's command line with it. Both flags are 1 only if the guest asked for the end; a signal
gives ``1 0`` or ``0 0`` (measured with qmeventd of qemu-server 9.2.6 and QEMU 7.2).

A container's unit ends successfully unless its lxc-start is killed. It also does if only its init is killed (measured
with LXC 5.0.2). The kernel logs that if it did so for lack of memory; a person's signal can't be told from a power-off.
"""

import json
import re
from contextlib import suppress

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.node import Node
from pytest_pveha.terms.guest_id import GuestId

_BY_THE_GUEST = re.compile(r".*/qm cleanup (\d+) 1 1")
_UNIT_ENDED = re.compile(r"pve-container@(\d+)\.service: Deactivated successfully\.")
_NO_MEMORY = re.compile(r"oom-kill:.*task_memcg=/lxc/(\d+)\b.*")
"""Linux 6.17, mm/oom_kill.c, dump_oom_victim."""

_AFTER_KILL = 90
"""Seconds after a kill for lack of memory in which a container's end is taken for its result."""


def power_offs(node: Node, since: float, deadline: Deadline | None = None) -> list[tuple[str, int]]:
    """Return (VMID, time) for each guest that powered itself off since then, in epoch seconds of the node's clock.

    For a VM, the arguments of qmeventd's ``qm cleanup`` show that. For a container, its unit ends successfully; that
    doesn't count shortly after an OOM kill in it, which ends the unit in the same way.

    Raises:
        SiteError: the node doesn't answer.
    """
    programs = ("-t", "qmeventd", "-t", "systemd", "-t", "kernel")
    fields = "--output-fields=MESSAGE,_CMDLINE,_PID"
    words = ("--no-pager", "-q", "-o", "json", fields, *programs, "--since", f"@{int(since)}")
    vm_ends: dict[tuple[str, int], int] = {}  # (VMID, process id of the cleanup) → time
    oom_kills: dict[str, int] = {}  # VMID → time of its last OOM kill
    container_ends = []
    for line in node.command(deadline, "journalctl", *words).split("\n"):
        with suppress(ValueError, TypeError, KeyError):  # a line without these fields proves nothing
            entry = json.loads(line)
            at = int(entry["__REALTIME_TIMESTAMP"]) // 1_000_000
            if match := _NO_MEMORY.fullmatch(entry["MESSAGE"]):
                oom_kills[match[1]] = at
            elif match := _UNIT_ENDED.fullmatch(entry["MESSAGE"]):
                if match[1] not in oom_kills or at > oom_kills[match[1]] + _AFTER_KILL:
                    container_ends.append((match[1], at))
            elif match := _BY_THE_GUEST.fullmatch(entry["_CMDLINE"]):
                vm_ends.setdefault((match[1], int(entry["_PID"])), at)  # one cleanup logs several lines
    return [*((vmid, at) for (vmid, _), at in vm_ends.items()), *container_ends]


def powered_off(sid: str, node: Node, since: float, deadline: Deadline) -> bool:
    """Return whether the guest has powered itself off on that node since then. Raises SiteError."""
    return any(vmid == GuestId.of(sid).number for vmid, _ in power_offs(node, since, deadline))

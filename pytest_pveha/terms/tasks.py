"""Proxmox's tasks: what each type may do to a guest, and who may have begun it.

The types are the first arguments of ``fork_worker`` in:

* qemu-server 9.2.6: API2/Qemu.pm
* pve-container 6.1.10: API2/LXC.pm, API2/LXC/Status.pm, API2/LXC/Snapshot.pm
* pve-manager 9.2.11: API2/Nodes.pm, API2/VZDump.pm, API2/Cluster/BulkAction/Guest.pm, API2/Ceph/OSD.pm, API2Tools.pm,
  API2/Ceph.pm, API2/Cluster/Ceph.pm
* pve-storage 9.1.7: API2/Storage/Content.pm, API2/Storage/Status.pm

HA starts, shuts down, stops and migrates guests through the same API, so its tasks look like people's (pve-ha-manager
5.2.0, HA/Resources/PVEVM.pm and PVECT.pm). Our own requests to move a guest or to set its HA state leave no task
(API2/HA/Resources.pm), and neither does the command ``ha-manager``.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Flag, auto
from typing import Final, Literal


class ChangeKind(Flag):
    """What happened to a guest or a setting. Several together mean any of them."""

    NOTHING = 0
    STARTED = auto()
    """A new process of the guest began."""
    ASKED_OFF = auto()
    """The guest was asked to power itself off."""
    DOWN = auto()
    """Its process ended, at least for a while."""
    STOPPED = auto()
    """It stays stopped."""
    PAUSED = auto()
    """It stays paused."""
    SILENT = auto()
    """It didn't respond for a while."""
    MOVED = auto()
    EXISTS = auto()
    """The guest was added or removed."""
    HA_STATE = auto()
    """The state that HA is to keep the guest in was set, or its HA resource was added or removed."""
    CONFIGURED = auto()
    """A setting differs."""

    INTERRUPTED = DOWN | PAUSED | SILENT


@dataclass(frozen=True, slots=True)
class TaskType:
    """What is known about all tasks of one type."""

    does: ChangeKind = ChangeKind.NOTHING
    begun: Literal["by people", "also by HA", "to ask HA", "also by the node"] = "by people"
    """A task ``to ask HA`` only queues a person's request. HA then does the work with tasks of its own."""
    busy: bool = False
    """Whether a fault would harm it, or it would distort a measurement."""
    copies: bool = False
    """Whether it copies a guest's disks or memory, which slows other guests."""
    whole_node: bool = False
    """Whether it works on the guests of its node if it names none."""
    console: bool = False


_STOPS: Final = ChangeKind.ASKED_OFF | ChangeKind.DOWN | ChangeKind.STOPPED
_RESTARTS: Final = ChangeKind.ASKED_OFF | ChangeKind.DOWN | ChangeKind.STARTED

POWER_OFF: Final = "poweroff"
"""No task of the cluster: the guest powered itself off. Journals list that among the tasks."""
ASK_TO_MOVE: Final = "hamigrate"
ASK_TO_STOP: Final = "hastop"
BACKUP: Final = "vzdump"
STARTS: Final = ("qmstart", "vzstart")
HARD_STOPS: Final = ("qmstop", "vzstop")
REMOVALS: Final = ("qmdestroy", "vzdestroy")
START_ALL: Final = "startall"
STOP_ALL: Final = "stopall"
"""Also what a node that shuts down runs (pve-manager, services/pve-guests.service)."""
MIGRATIONS: Final = {"qmigrate": "vm", "vzmigrate": "ct"}
"""The tasks that migrate a guest → its kind."""

TYPES: Final[Mapping[str, TaskType]] = {
    name: kind
    for names, kind in (
        (STARTS, TaskType(ChangeKind.STARTED, "also by HA")),
        (("vzresume",), TaskType(ChangeKind.STARTED)),
        (("qmshutdown", "vzshutdown", *HARD_STOPS), TaskType(_STOPS, "also by HA")),
        (("qmsuspend", "vzsuspend"), TaskType(ChangeKind.DOWN | ChangeKind.STOPPED)),
        (("qmpause",), TaskType(ChangeKind.PAUSED)),
        (("qmreset",), TaskType(ChangeKind.SILENT)),
        (("qmreboot", "vzreboot"), TaskType(_RESTARTS)),
        (tuple(MIGRATIONS), TaskType(_RESTARTS | ChangeKind.MOVED, "also by HA", busy=True, copies=True)),
        (("qmtunnel", "vzmtunnel"), TaskType(busy=True, copies=True)),  # a migration from another cluster
        (("hastart",), TaskType(ChangeKind.HA_STATE, "to ask HA")),
        ((ASK_TO_STOP,), TaskType(ChangeKind.HA_STATE | ChangeKind.DOWN | ChangeKind.STOPPED, "to ask HA")),
        ((ASK_TO_MOVE,), TaskType(ChangeKind.MOVED | ChangeKind.DOWN, "to ask HA")),
        (("qmsnapshot", "vzsnapshot"), TaskType(ChangeKind.SILENT, busy=True)),
        (("qmdelsnapshot", "vzdelsnapshot"), TaskType(busy=True)),
        (("qmrollback", "vzrollback"), TaskType(ChangeKind.DOWN | ChangeKind.CONFIGURED, busy=True)),
        (
            ("qmrestore", "vzrestore"),
            TaskType(ChangeKind.DOWN | ChangeKind.STARTED | ChangeKind.CONFIGURED, busy=True, copies=True),
        ),
        (REMOVALS, TaskType(ChangeKind.DOWN | ChangeKind.EXISTS | ChangeKind.HA_STATE | ChangeKind.CONFIGURED)),
        (("qmcreate", "vzcreate"), TaskType(ChangeKind.EXISTS | ChangeKind.CONFIGURED)),
        (("qmconfig", "qmtemplate", "vztemplate"), TaskType(ChangeKind.CONFIGURED)),
        (("qmclone", "vzclone", "qmmove", "move_volume"), TaskType(ChangeKind.CONFIGURED, busy=True, copies=True)),
        (("resize",), TaskType(ChangeKind.CONFIGURED, busy=True)),
        # in the mode `stop` a backup shuts the guest down and starts it again (pve-container, VZDump/LXC.pm)
        (
            (BACKUP,),
            TaskType(
                ChangeKind.ASKED_OFF | ChangeKind.SILENT | ChangeKind.STARTED, busy=True, copies=True, whole_node=True
            ),
        ),
        (
            (STOP_ALL,),
            TaskType(ChangeKind.ASKED_OFF | ChangeKind.SILENT, "also by the node", busy=True, whole_node=True),
        ),
        # each of these begins one task for each guest
        ((START_ALL, "suspendall", "migrateall"), TaskType(busy=True)),
        (("bulk-start", "bulk-shutdown", "bulk-suspend", "bulk-migrate"), TaskType(busy=True)),
        (("imgcopy", "cephcreateosd", "cephdestroyosd"), TaskType(busy=True)),
        (("srvrestart",), TaskType(busy=True)),  # also the rolling restart of Ceph's daemons
        (("vncproxy", "vncshell", "spiceproxy", "spiceshell"), TaskType(console=True)),
        ((POWER_OFF,), TaskType(ChangeKind.DOWN | ChangeKind.STOPPED)),
    )
    for name in names
}

_REASSIGNED: Final = re.compile(r"(\d+)-\w+>(\d+)-\w+")
"""The id of a task that gives a disk to another guest, such as ``101-scsi1>102-scsi0``."""

AT_ONCE: Final = 1
"""Seconds within which a task fails that is refused, such as for a lock on its guest."""

LONGEST_TRIM: Final = 600.0
"""Seconds for which a task waits for the agent to trim a VM's disks (qemu-server 9.2.6, QMPClient.pm)."""


def task_type(name: str) -> TaskType:
    """Return what is known about that type. One that isn't in the table explains nothing and hinders nothing."""
    return TYPES.get(name) or TaskType()


def starts_or_moves(name: str) -> bool:
    """Return whether HA starts or moves guests with tasks of that type."""
    kind = task_type(name)
    return kind.begun == "also by HA" and ChangeKind.STARTED in kind.does


def may_occupy_agent(name: str) -> bool:
    """Return whether the agent of a working VM may be silent during such a task.

    A console doesn't use the agent. During a start, stop or reset, its silence is a real outage.
    """
    kind = task_type(name)
    return kind.busy or not (kind.console or kind.does & (ChangeKind.INTERRUPTED | ChangeKind.STARTED))


def was_refused(name: str, *, failed: bool, took: int | None) -> bool:
    """Return whether a failed task surely did nothing to its guest: it failed at once, or it only had to ask HA.

    A shutdown that timed out may still take effect, and a start or migration that failed may have had a process.
    """
    at_once = took is not None and took <= AT_ONCE and not starts_or_moves(name)
    return failed and (at_once or task_type(name).begun == "to ask HA")


@dataclass(frozen=True, slots=True)
class PveTask:
    """A task, with moments in ns of one clock."""

    type: str
    id: str
    """Usually a guest's number."""
    node: str
    begin: int
    end: int
    user: str = ""
    failed: bool = False
    refused: bool = False

    def is_about(self, number: str) -> bool:
        """Return whether it names the guest with that number, or may work on any guest of its node."""
        if both := _REASSIGNED.fullmatch(self.id):
            return number in both.groups()
        return self.id == number if self.id else task_type(self.type).whole_node

"""A node's watchdog, and its kernel's reaction to a panic. Only read, never changed."""

import re
from contextlib import suppress

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import Answers, printed, whatever_printed
from pytest_pveha.terms.watchdogs import SOFTDOG

SOFTWARE = SOFTDOG

IDENTITY = "/sys/class/watchdog/watchdog0/identity"
"""The file with the name of the watchdog's driver."""
_SETTINGS = printed("cat", "/etc/default/pve-ha-manager")
_JOURNAL = ("journalctl", "-b", "-o", "cat", "--no-pager", "-u", "watchdog-mux")
_LOG = whatever_printed(*_JOURNAL)
_WANTED = re.compile(r"^[ \t]*WATCHDOG_MODULE=[\"']?(\w+)", re.MULTILINE)
_BY_ITSELF = "softdog"
_OPENED = re.compile(r"Watchdog driver '(?P<identity>[^']+)'")
"""watchdog-mux's message when it opens the device (recorded on PVE 9.1.9)."""
_KERNELS_NAME = whatever_printed("cat", IDENTITY)
READINGS = (_LOG, _KERNELS_NAME, _SETTINGS)
"""What ``named_in`` needs."""


def identity(node: Node, deadline: Deadline | None = None) -> str:
    """Return the name of the driver behind /dev/watchdog, such as ``Software Watchdog``, ``iTCO_wdt`` or ``IPMI``.

    Asks watchdog-mux first, then the kernel, because ipmi_watchdog isn't in /sys/class/watchdog.

    Raises:
        ProtocolError: neither answers; possibly no process has opened the device.
    """
    log = ""
    with suppress(ProtocolError):  # journalctl may fail if the journal is empty
        log = node.command(deadline, *_JOURNAL)
    return _identity(node, log, deadline)


def named_in(answers: Answers) -> str:
    """Return the ``identity`` from the answers to ``READINGS``; empty if they don't tell.

    Once watchdog-mux's message has left the journal, only the settings name ipmi_watchdog.
    """
    if identities := _OPENED.findall(answers.of(_LOG)):
        return str(identities[-1])
    if name := answers.of(_KERNELS_NAME).strip():
        return name
    with suppress(ProtocolError):
        if _WANTED.findall(answers.of(_SETTINGS))[-1:] == ["ipmi_watchdog"]:
            return "IPMI"
    return ""


def named(node: Node) -> str:
    """Return the ``identity`` as a run records it; empty if the node doesn't tell."""
    return named_in(node.ask_all(None, *READINGS))


def running(node: Node, deadline: Deadline | None = None) -> str:
    """Return the ``identity`` by the command of ``running_and_wanted``, which a pass sends once for both."""
    return _identity(node, node.ask_all(deadline, _LOG, _SETTINGS).of(_LOG), deadline)


def running_and_wanted(node: Node, deadline: Deadline | None = None) -> tuple[str, str]:
    """Return the ``identity``, and the driver that watchdog-mux should load if there is no /dev/watchdog yet."""
    answers = node.ask_all(deadline, _LOG, _SETTINGS)
    modules = _WANTED.findall(answers.of(_SETTINGS))
    return _identity(node, answers.of(_LOG), deadline), modules[-1] if modules else _BY_ITSELF


def _identity(node: Node, log: str, deadline: Deadline | None) -> str:
    """Return the driver that watchdog-mux named last in its log, or else the one that the kernel names."""
    if identities := _OPENED.findall(log):
        return str(identities[-1])
    try:
        return node.command(deadline, "cat", IDENTITY).strip()
    except ProtocolError as error:
        raise ProtocolError(
            f"node {node.name}: can't tell which watchdog it has: watchdog-mux hasn't logged it since boot, and "
            f"{IDENTITY} cannot be read; `systemctl status watchdog-mux` there"
        ) from error


def restarts_after_panic(node: Node, deadline: Deadline | None = None) -> int:
    """Return the seconds until the kernel restarts the machine after a panic; 0 means never (sysctl kernel.panic)."""
    seconds = node.command(deadline, "cat", "/proc/sys/kernel/panic").strip()
    try:
        return int(seconds)
    except ValueError as error:
        raise ProtocolError(f"node {node.name}: kernel.panic is {seconds[:60]!r}, expected a number") from error


def lrm_stamp(node: Node, deadline: Deadline) -> str:
    """Return the LRM's whole status file. The LRM writes it in every round, right after feeding its watchdog."""
    return node.command(deadline, "cat", f"/etc/pve/nodes/{node.name}/lrm_status")


def stopped(node: Node, deadline: Deadline) -> frozenset[int]:
    """Return the processes that are stopped, as by SIGSTOP (ps(1), STAT T)."""
    rows = [line.split() for line in node.command(deadline, "ps", "-e", "-o", "pid=,stat=").splitlines()]
    if not rows or any(len(row) != 2 or not row[0].isdigit() for row in rows):
        raise ProtocolError(f"node {node.name}: `ps` lists no processes with their states")
    return frozenset(int(pid) for pid, state in rows if state.startswith("T"))

"""A Linux guest's processes: what its logins have left running, and whether Docker runs.

Source: proc_pid_stat(5) and cgroups(7). We read /proc, because BusyBox's ``ps`` tells no cgroup.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.guests.agent import CannotRun, Inside
from pytest_pveha.handles.guests.guest_setup import LIST_ADDRESSES, LIST_MOUNTS
from pytest_pveha.handles.guests.guest_sockets import OF_A_SESSION, ports_by_cgroup
from pytest_pveha.handles.guests.guest_system import run_program

LONG_RUNNING: Final = 3600
"""Seconds from which on a login's program counts as a service."""

_TICKS: Final = 100
"""Per second, in /proc."""
_SCRIPT: Final = (
    f"ss -tulne -p; {LIST_ADDRESSES}; {LIST_MOUNTS}; "
    "LC_ALL=C grep -sHE '^[0-9]+ [(]|^0::|:name=systemd:' "
    "/proc/self/stat /proc/[0-9]*/stat /proc/[0-9]*/cgroup"
)
"""The start of ``grep`` itself tells the time. A container's /proc/uptime counts from another moment."""
_STAT = re.compile(r"^/proc/(\d+|self)/stat:\d+ \((.*)\) (\S) (\d+) (?:\S+ ){17}(\d+) ", re.MULTILINE)
_CGROUP = re.compile(r"^/proc/(\d+)/cgroup:\d+:[^:]*:(/.+)$", re.MULTILINE)
_ENDED_OR_SUSPENDED: Final = "ZXTt"

# The kernel cuts a name after 15 characters.
_TOOLS = re.compile(
    r"(?:a|ba|da|z|k|mk|c|tc|fi)?sh|nu|pwsh|busybox|login|agetty|sleep|script|mc|ranger|gitstatusd.*"
    r"|tmux.*|screen|SCREEN|zellij|byobu.*|dtach|abduco"
    r"|less|more|most|pager|man|cat|tee|e?grep|tail|multitail|lnav|journalctl|dmesg"
    r"|(?:a|b|h|bpy|if|io|nv|s-)?top|glances|nload|nmon|bmon|(?:vm|io|mp|d)stat|ping|mtr.*|psql|mysql|mariadb|redis-cli"
    r"|ssh|sshd.*|dropbear|mosh-.*|sftp.*|sudo.*|su|doas|runuser|systemctl|\(sd-pam\)"
    r"|(?:ssh|gpg)-agent|pkttyagent|systemd-tty-ask|dirmngr|keyboxd|scdaemon|git-credential.*|dbus-.*"
)
"""Shells, multiplexers, pagers, monitors, clients, logins and agents. What they start may be a service."""
_WITH_HELPERS = re.compile(
    r"n?vim?(?:\..*)?|view|nano|pico|emacs.*|joe|micro|hx|mcedit|editor|code(?:-[0-9a-f]+)?|watch|(?i:crond?)"
)
"""Editors, and programs that repeat a job. What they start is no service either."""
_OF_A_DESKTOP = re.compile(
    r"X|Xorg|Xwayland|X\w*vnc|xrdp-.*|sddm-.*|gdm-.*|lightdm.*|(?:gnome|xfce4|mate|lxqt)-session.*|lxsession"
    r"|cinnamon.*|startplasma.*|sway|Hyprland"
)
"""Its login is full of programs that come with it."""


class _Process(NamedTuple):
    name: str
    state: str
    parent: str
    started: int
    """In ticks."""


class Processes(NamedTuple):
    sockets: str
    """What ``ss`` has printed, and the lists of ``guest_setup``."""
    of_logins: frozenset[tuple[str, frozenset[int]]]
    """The name of each long-running program of a login, with the ports on which that login listens."""
    has_dockerd: bool


def read_processes(inside: Inside, deadline: Deadline) -> Processes:
    """Read the guest's processes, sockets, addresses and mounts with one command.

    Raises:
        CannotRun: it lacks a shell or ``grep``. Somebody may have started a program by hand all the same.
    """
    listing = run_program(inside, deadline, "/bin/sh", "-c", _SCRIPT).out  # it exits with 2 if a process has ended
    processes = {}
    for pid, name, state, parent, started in _STAT.findall(listing):
        processes[pid] = _Process(name, state, parent, int(started))
    if "self" not in processes:
        raise CannotRun(f"{inside.sid} doesn't list its processes")
    ports = ports_by_cgroup(listing)
    of_logins = _of_logins(processes, dict(_CGROUP.findall(listing)))
    return Processes(
        listing,
        frozenset((name, frozenset(ports.get(group, ()))) for name, group in of_logins),
        has_dockerd=any(process.name == "dockerd" for process in processes.values()),
    )


def _of_logins(processes: Mapping[str, _Process], groups: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the name and cgroup of each process that seems to be a service which a login has started."""
    latest_start = processes["self"].started - LONG_RUNNING * _TICKS
    logins = {pid: group for pid, group in groups.items() if pid in processes and OF_A_SESSION.search(group)}
    desktops = {group for pid, group in logins.items() if _OF_A_DESKTOP.fullmatch(processes[pid].name)}
    for pid, group in logins.items():
        process = processes[pid]
        if process.started > latest_start or process.state in _ENDED_OR_SUSPENDED:
            continue
        if group in desktops or _TOOLS.fullmatch(process.name):
            continue
        if not any(map(_WITH_HELPERS.fullmatch, _lineage(processes, pid))):
            yield process.name, group


def _lineage(processes: Mapping[str, _Process], pid: str) -> Iterator[str]:
    """Yield the names of a process and its ancestors."""
    seen = set()
    while pid in processes and pid not in seen:
        seen.add(pid)
        yield processes[pid].name
        pid = processes[pid].parent

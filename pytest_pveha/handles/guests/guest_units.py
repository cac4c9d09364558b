"""A guest's systemd units or Windows services: which run, and what starts each.

Sources: systemctl(1), org.freedesktop.systemd1(5), and the replies in tests/unit/handles/recorded_guests. For Windows,
Microsoft's manual of the class Win32_Service; that part has never run on real software.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from pytest_pveha.clock import Deadline
from pytest_pveha.handles.guests.agent import Inside
from pytest_pveha.handles.guests.guest_sockets import SESSION
from pytest_pveha.handles.guests.guest_system import output_of

RESTLESS: Final = 10
"""Restarts from which on we take it that a service restarts by design, as some workers do."""


class State(Enum):
    RUNNING = auto()
    """A socket, timer or path unit counts too while it is active."""
    DONE = auto()
    """It is active without a process."""
    CHANGING = auto()
    """It starts, stops, or waits for its restart."""
    IDLE = auto()
    FAILED = auto()


class Starts(Enum):
    AT_BOOT = auto()
    BY_HAND = auto()
    """Nothing that we see would start it again."""
    UNSURE = auto()
    """A healthy guest may or may not run it after a boot."""
    ON_DEMAND = auto()
    """It needn't run after a boot, but its ports must be open. Its first client may start it."""
    FOR_A_WHILE = auto()
    """A timer, a request on the bus or a login starts it, and its ports end with it."""


@dataclass(frozen=True, slots=True)
class Unit:
    name: str
    state: State
    starts: Starts = Starts.FOR_A_WHILE
    is_enabled: bool = False
    process: str = ""
    """It differs after each start."""
    restarts: int = 0
    ports: frozenset[int] = frozenset()
    """The TCP ports of a socket unit."""


class WindowsServices(NamedTuple):
    units: dict[str, Unit]
    owners: dict[str, str]
    """Process id → its service, or ``SESSION``."""


_LISTED = re.compile(r"(\S+\.[a-z]+) +\S+ +(\w*active|\w*activating|failed|reloading|refreshing|maintenance) +(\S+)")
_COMPARED: Final = (".service", ".socket", ".timer", ".path")
_WANTED_BY: Final = ("WantedBy", "RequiredBy", "BoundBy", "UpheldBy")
_PROPERTIES: Final = (
    "Id", "UnitFileState", "Transient", "BusName", "TriggeredBy", "Slice", "Listen", "NRestarts",
    "ExecMainStartTimestampMonotonic", *_WANTED_BY,
)  # fmt: skip
_OF_LOGINS = re.compile(r"(?:.*getty|autovt|user)(?:@.*)?\.service|dbus-:.*")
"""Login prompts, users' managers, and what dbus-broker starts on request."""
_STREAM = re.compile(r"^Listen=\S*?:(\d+)(?:%\S+)? \(Stream\)", re.MULTILINE)

_SCRIPT: Final = (
    "Get-WmiObject Win32_Service | ForEach-Object { 'service', $_.Name, $_.State, $_.StartMode, $_.ProcessId, "
    "(Test-Path -LiteralPath ('HKLM:\\SYSTEM\\CurrentControlSet\\Services\\' + $_.Name + '\\TriggerInfo')), "
    "($_.PathName -like ('*' + $env:SystemRoot + '\\*')) -join '|' }; "
    "Get-Process | Where-Object { $_.SessionId } | ForEach-Object { 'session|' + $_.Id }"
)
_OF_A_USER = re.compile(r".+_[0-9a-f]{4,}")
"""Windows gives each session its own instances of some services."""


def systemd_units(inside: Inside, deadline: Deadline, also: Collection[str] = ()) -> dict[str, Unit]:
    """Return the loaded units by name, and those of ``also`` even if the guest lacks them."""
    listing = ("systemctl", "list-units", "--all", "--plain", "--full", "--no-legend", "--no-pager")
    rows = _LISTED.findall(output_of(inside, deadline, *listing))
    states = dict.fromkeys(also, State.IDLE) | {name: _state(name, active, sub) for name, active, sub in rows}
    units = {name: Unit(name, state) for name, state in states.items()}
    active = {name for name, state in states.items() if state in (State.RUNNING, State.DONE)}
    if names := sorted(name for name in active.union(also) if name.endswith(_COMPARED)):
        shown = output_of(inside, deadline, "systemctl", "show", "-p", ",".join(_PROPERTIES), "--", *names)
        for block in shown.split("\n\n"):
            values = dict(line.partition("=")[::2] for line in block.splitlines())
            if (name := values.get("Id", "")) in states:
                units[name] = _described(name, states[name], values, _STREAM.findall(block))
    return units


def _state(name: str, active: str, sub: str) -> State:
    if active in ("active", "reloading", "refreshing"):
        return State.DONE if name.endswith(".service") and sub == "exited" else State.RUNNING
    return {"inactive": State.IDLE, "failed": State.FAILED}.get(active, State.CHANGING)


def _described(name: str, state: State, values: Mapping[str, str], ports: Collection[str]) -> Unit:
    count = values.get("NRestarts", "")
    restarts = int(count) if count.isdecimal() else 0
    is_enabled = any(map(values.get, _WANTED_BY))
    starts = _starts(name, values, is_enabled=is_enabled)
    if starts is Starts.AT_BOOT and restarts >= RESTLESS:
        starts = Starts.UNSURE
    if state is State.DONE:  # many such units run only in the first boot
        was_started_by_hand = starts is Starts.BY_HAND and values.get("UnitFileState") == "disabled"
        starts = Starts.UNSURE if was_started_by_hand else Starts.ON_DEMAND
    process = values.get("ExecMainStartTimestampMonotonic", "")
    return Unit(name, state, starts, is_enabled, process, restarts, frozenset(map(int, ports)))


def _starts(name: str, values: Mapping[str, str], *, is_enabled: bool) -> Starts:
    is_static, triggers = values.get("UnitFileState") == "static", values.get("TriggeredBy", "").split()
    if _OF_LOGINS.fullmatch(name) or values.get("Slice", "").startswith("user"):
        return Starts.FOR_A_WHILE
    if not name.endswith(".service") and (is_static or values.get("Transient") == "yes"):  # another unit's helper
        return Starts.FOR_A_WHILE
    if any(trigger.endswith(".socket") for trigger in triggers):
        return Starts.UNSURE if is_enabled else Starts.ON_DEMAND  # some end when they are idle, such as libvirtd
    if triggers or (values.get("BusName") and (is_static or not is_enabled)):
        return Starts.FOR_A_WHILE
    return Starts.AT_BOOT if is_enabled else Starts.BY_HAND


def windows_services(inside: Inside, deadline: Deadline) -> WindowsServices:
    """Return the services of Windows by name, and whom each process belongs to."""
    units, owners = {}, {}
    for line in output_of(inside, deadline, "powershell", "-NoProfile", "-Command", _SCRIPT).splitlines():
        match line.strip().split("|"):
            case ["session", pid]:
                owners[pid] = SESSION
            case ["service", name, state, mode, pid, has_trigger, is_of_windows]:
                starts = _windows_starts(name, mode, has_trigger == "True", is_of_windows == "True")
                is_running = state == "Running"
                units[name] = Unit(name, State.RUNNING if is_running else State.IDLE, starts, mode == "Auto", pid)
                if is_running and (pid not in owners or starts is not Starts.FOR_A_WHILE):  # some share a process
                    owners[pid] = name
    return WindowsServices(units, owners)


def _windows_starts(name: str, mode: str, has_trigger: bool, is_of_windows: bool) -> Starts:
    """Windows starts and stops many of its own services as it likes, so only their ports must come back."""
    if has_trigger or _OF_A_USER.fullmatch(name):
        return Starts.FOR_A_WHILE
    if is_of_windows:
        return Starts.UNSURE if mode == "Auto" else Starts.ON_DEMAND
    return Starts.AT_BOOT if mode == "Auto" else Starts.UNSURE

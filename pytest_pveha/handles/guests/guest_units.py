"""A guest's systemd units or Windows services: which run, and what starts each.

Sources: systemctl(1), org.freedesktop.systemd1(5), and the replies in tests/unit/handles/recorded_guests. For Windows,
Microsoft's manual of the class Win32_Service; that part has never run on real software.
"""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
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
    """A calendar, a request on the bus or a login starts it, and its ports end with it."""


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
    is_helper: bool = False
    """Whether it is transient, or only runs for another unit, which may be a job."""


class WindowsServices(NamedTuple):
    units: dict[str, Unit]
    owners: dict[str, str]
    """Process id → its service, or ``SESSION``."""


_LISTED = re.compile(r"(\S+\.[a-z]+) +\S+ +(\w*active|\w*activating|failed|reloading|refreshing|maintenance) +(\S+)")
_COMPARED: Final = (".service", ".socket", ".timer", ".path")
_WANTED_BY: Final = ("WantedBy", "RequiredBy", "BoundBy", "UpheldBy")
_PROPERTIES: Final = (
    "Id", "UnitFileState", "Transient", "BusName", "TriggeredBy", "Slice", "Listen", "NRestarts",
    "ExecMainStartTimestampMonotonic", "TimersMonotonic", *_WANTED_BY,
)  # fmt: skip
_OF_LOGINS = re.compile(r"(?:.*getty|autovt|user)(?:@.*)?\.service|dbus-:.*")
"""Login prompts, users' managers, and what dbus-broker starts on request."""
_AFTER_A_BOOT = re.compile(r"^TimersMonotonic=\{ On(?:Boot|Startup|Active)USec=", re.MULTILINE)
"""A timer that delays its service after each boot (systemd.timer(5))."""
_STREAM = re.compile(r"^Listen=\S*?:(\d+)(?:%\S+)? \(Stream\)", re.MULTILINE)

_SCRIPT: Final = (
    "Get-WmiObject Win32_Service | ForEach-Object { 'service', $_.Name, $_.State, $_.StartMode, $_.ProcessId, "
    "(Test-Path -LiteralPath ('HKLM:\\SYSTEM\\CurrentControlSet\\Services\\' + $_.Name + '\\TriggerInfo')), "
    "($_.PathName -like ('*' + $env:SystemRoot + '\\*')) -join '|' }; "
    "Get-Process | Where-Object { $_.SessionId } | ForEach-Object { 'session|' + $_.Id }"
)
_OF_A_USER = re.compile(r".+_[0-9a-f]{4,}")
"""Windows gives each session its own instances of some services. Other vendors' names may end alike."""
_OF_THE_DESKTOP: Final = frozenset({"DoSvc", "CDPSvc"})
"""Windows' own services for peers' updates and nearby devices. They open a port late, and end when they are idle."""


def systemd_units(inside: Inside, deadline: Deadline, also: Collection[str] = ()) -> dict[str, Unit]:
    """Return the loaded units by name, and those of ``also`` even if the guest lacks them."""
    listing = ("systemctl", "list-units", "--all", "--plain", "--full", "--no-legend", "--no-pager")
    rows = _LISTED.findall(output_of(inside, deadline, *listing))
    states = dict.fromkeys(also, State.IDLE) | {name: _state(name, active, sub) for name, active, sub in rows}
    units = {name: Unit(name, state) for name, state in states.items()}
    active = {name for name, state in states.items() if state in (State.RUNNING, State.DONE)}
    if names := sorted(name for name in active.union(also) if name.endswith(_COMPARED)):
        shown = output_of(inside, deadline, "systemctl", "show", "-p", ",".join(_PROPERTIES), "--", *names)
        blocks = {properties_of(block).get("Id", ""): block for block in shown.split("\n\n")}
        units |= _all_described(states, blocks)
    return units


def units_at_once(inside: Inside, deadline: Deadline) -> dict[str, Unit]:
    """Return the loaded services, their triggers and Podman's scopes, with one command instead of two."""
    patterns = [*(f"*{suffix}" for suffix in _COMPARED), "libpod-*.scope"]
    wanted = ",".join((*_PROPERTIES, "ActiveState", "SubState"))
    shown = output_of(inside, deadline, "systemctl", "show", "--all", "-p", wanted, "--", *patterns)
    states = {}
    blocks = {}
    for block in shown.split("\n\n"):
        values = properties_of(block)
        if name := values.get("Id"):
            states[name] = _state(name, values.get("ActiveState", ""), values.get("SubState", ""))
            blocks[name] = block
    return _all_described(states, blocks)


def _all_described(states: Mapping[str, State], blocks: Mapping[str, str]) -> dict[str, Unit]:
    active = {name for name, state in states.items() if state in (State.RUNNING, State.DONE)}
    of_jobs = {name for name, block in blocks.items() if name in active and not _AFTER_A_BOOT.search(block)}
    return {name: _described(name, states[name], blocks[name], of_jobs) for name in blocks.keys() & states.keys()}


def properties_of(block: str) -> dict[str, str]:
    return dict(line.partition("=")[::2] for line in block.splitlines())


def _state(name: str, active: str, sub: str) -> State:
    if active in ("active", "reloading", "refreshing"):
        return State.DONE if name.endswith(".service") and sub == "exited" else State.RUNNING
    return {"inactive": State.IDLE, "failed": State.FAILED}.get(active, State.CHANGING)


def _described(name: str, state: State, block: str, of_jobs: Collection[str]) -> Unit:
    """Return the unit that ``systemctl show`` describes. ``of_jobs`` are the active units other than boot timers."""
    values = properties_of(block)
    count = values.get("NRestarts", "")
    restarts = int(count) if count.isdecimal() else 0
    is_enabled = any(map(values.get, _WANTED_BY))
    starts = _starts(name, values, of_jobs, is_enabled=is_enabled)
    if starts is Starts.AT_BOOT and restarts >= RESTLESS:
        starts = Starts.UNSURE
    if state is State.DONE:  # many such units run only in the first boot
        was_started_by_hand = starts is Starts.BY_HAND and values.get("UnitFileState") == "disabled"
        starts = Starts.UNSURE if was_started_by_hand else Starts.ON_DEMAND
    process = values.get("ExecMainStartTimestampMonotonic", "")
    ports = frozenset(map(int, _STREAM.findall(block)))
    return Unit(name, state, starts, is_enabled, process, restarts, ports, _is_helper(values))


def _is_helper(values: Mapping[str, str]) -> bool:
    if values.get("Transient") == "yes":
        return True
    if values.get("UnitFileState") in ("enabled", "enabled-runtime"):
        return False
    wanted_by = " ".join(values.get(key, "") for key in _WANTED_BY).split()
    return not any(name.endswith(".target") for name in wanted_by)


def _starts(name: str, values: Mapping[str, str], of_jobs: Collection[str], *, is_enabled: bool) -> Starts:
    is_static = values.get("UnitFileState") == "static"
    triggers = values.get("TriggeredBy", "").split()
    if _OF_LOGINS.fullmatch(name) or values.get("Slice", "").startswith("user"):
        return Starts.FOR_A_WHILE
    if not name.endswith(".service") and (is_static or values.get("Transient") == "yes"):  # another unit's helper
        return Starts.FOR_A_WHILE
    if any(trigger.endswith(".socket") for trigger in triggers):
        return Starts.UNSURE if is_enabled else Starts.ON_DEMAND  # some end when they are idle, such as libvirtd
    if triggers and (values.get("UnitFileState") == "enabled" or not set(triggers).issubset(of_jobs)):
        return Starts.UNSURE  # a boot may start it, as a daemon or as a job that ends
    if triggers or (values.get("BusName") and (is_static or not is_enabled)):
        return Starts.FOR_A_WHILE
    return Starts.AT_BOOT if is_enabled else Starts.BY_HAND


def windows_services(inside: Inside, deadline: Deadline) -> WindowsServices:
    """Return the services of Windows by name, and whom each process belongs to."""
    output = output_of(inside, deadline, "powershell", "-NoProfile", "-Command", _SCRIPT)
    rows = [line.strip().split("|") for line in output.splitlines()]
    in_sessions = {row[-1] for row in rows if row[0] == "session"}
    units = {}
    owners = {}
    for row in rows:
        match row:
            case ["service", name, state, mode, pid, trigger, origin]:
                has_trigger = trigger == "True"
                is_of_windows = origin == "True"
                if pid in in_sessions or (is_of_windows and _OF_A_USER.fullmatch(name)):
                    starts = Starts.FOR_A_WHILE
                else:
                    starts = _windows_starts(name, mode, has_trigger=has_trigger, is_of_windows=is_of_windows)
                # Windows opens and closes the UDP ports of its own triggered services as the network changes
                is_enabled = mode == "Auto" and not (has_trigger and is_of_windows)
                is_running = state == "Running"
                units[name] = Unit(name, State.RUNNING if is_running else State.IDLE, starts, is_enabled, pid)
                if is_running and (pid not in owners or starts is not Starts.FOR_A_WHILE):  # some share a process
                    owners[pid] = name
    return WindowsServices(units, dict.fromkeys(in_sessions, SESSION) | owners)


def _windows_starts(name: str, mode: str, *, has_trigger: bool, is_of_windows: bool) -> Starts:
    """Windows starts and stops many of its own services as it likes, so only their ports must come back.

    A boot starts an automatic service with a trigger too, but that may end when it is idle.
    """
    if has_trigger and (mode != "Auto" or name in _OF_THE_DESKTOP):
        return Starts.FOR_A_WHILE
    if has_trigger:
        return Starts.ON_DEMAND if is_of_windows else Starts.UNSURE
    if is_of_windows:
        return Starts.UNSURE if mode == "Auto" else Starts.ON_DEMAND
    return Starts.AT_BOOT if mode == "Auto" else Starts.UNSURE

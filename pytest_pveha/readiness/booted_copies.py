"""Whether the copy of another site's guest has finished its boot. There is no original to compare it with."""

from __future__ import annotations

import re
from dataclasses import dataclass

from pytest_pveha.errors import AuthRefused
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import CannotRun, Inside
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.copies import RestoredCopy
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.inside_copies import BOOTED, GUEST_TIMEOUT, soon
from pytest_pveha.terms.finding import Finding, define

_WINDOWS_PORTS = frozenset({445, 3389, 5985})
"""File sharing, remote desktop and remote management."""
_HARMLESS_UNITS = re.compile(r".*-wait-online(?:@.*)?\.service|sys-kernel-.*\.mount")
"""They fail in healthy copies, which have no uplink, and in containers that may not mount the kernel's file systems."""

RESCUE_MODE = define(
    "standby-boot-failed",
    "{subject} booted into its emergency shell on the standby",
    "Check that its backup has all the disks that it mounts",
)
END_UNSEEN = define(
    "standby-boot-unfinished",
    "the drill didn't see {subject} finish its boot",
    "Give it a `command` in `backup.restore.guests` that shows that it works. If it only boots slowly without an "
    "uplink, raise `backup.restore.boot_within`",
    "warning",
)
UNITS_FAILED = define(
    "standby-units-failed",
    "{units} failed in the copy of {subject}",
    "Repair that at the first site. If the guest works without it, give it a `command` in `backup.restore.guests` that "
    "shows so",
    "warning",
)


@dataclass(frozen=True, slots=True)
class Boot:
    """How a copy's boot ended."""

    checked: str = ""
    """What was seen to be good."""
    finding: Finding | None = None


def await_boot(observer: Observer, copy: RestoredCopy) -> Boot:
    """Wait until the system in a copy that already responds has started its services."""
    sid, inside = copy.of.sid, observer.site.inside(copy.sid, copy.node)
    state = ""

    def ask(_: Observer) -> Answer:
        nonlocal state
        try:
            state = _state(observer, inside)
        except (CannotRun, AuthRefused) as error:
            return never(str(error))
        saw = f"its state is “{state}”"
        if state == "maintenance":
            return never(saw)
        return yes(saw) if state in (*BOOTED, "listening") else no(saw)

    answer = soon(observer, f"the copy of {sid} has booted", ask, copy.patience, every=1.0)
    if state == "maintenance":
        return Boot(finding=RESCUE_MODE(sid))
    if answer.verdict != "yes":
        return Boot(finding=END_UNSEEN(sid, answer.saw))
    if state == "listening":
        return Boot("Windows' services listen")
    failed = guest_system.failed_units(inside, observer.site.clock.deadline(GUEST_TIMEOUT))
    if units := sorted(unit for unit in failed if not _HARMLESS_UNITS.fullmatch(unit)):
        return Boot("boot finished", UNITS_FAILED(sid, units=units))
    return Boot("boot finished, no service failed")


def _state(observer: Observer, inside: Inside) -> str:
    """Return systemd's state. For Windows, return ``starting`` or ``listening``."""
    deadline = observer.site.clock.deadline(GUEST_TIMEOUT)
    if not inside.is_windows():
        return guest_system.system_state(inside, deadline)
    return "listening" if _WINDOWS_PORTS & guest_system.listening_ports(inside, deadline, windows=True) else "starting"

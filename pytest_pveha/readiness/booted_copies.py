"""Waits until the system in a restored copy or a restarted VM has started, which is later than its agent responds."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from pytest_pveha.errors import AuthRefused
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import AgentAway, AgentForbids, CannotRun, Inside
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.answer import Answer, never, no, wrong, yes
from pytest_pveha.observe.copies import NO_AGENT, RestoredCopy
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.inside_copies import GUEST_TIMEOUT, soon
from pytest_pveha.terms import expectations
from pytest_pveha.terms.expectations import NO_PROGRAMS
from pytest_pveha.terms.finding import Finding, define

SYSTEMD_APPEARS: Final = 60.0
"""Seconds after which a copy in which systemd still doesn't respond has another init system."""

RESTART_PATIENCE: Final = 600.0
"""Seconds for which we wait for the end of a restarted VM's boot."""

_STARTED: Final = (*guest_system.BOOTED, "listening")
_RESCUE: Final = "maintenance"
_UNFINISHED: Final = ("initializing", "starting", _RESCUE)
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
UNFINISHED = define(
    "copy-boot-unfinished",
    "the restored copy of {subject} didn't finish its boot",
    "Restore the guest by hand with its links down, and look at its console. If it only boots slowly without a "
    "network, raise `backup.restore.boot_within`",
    "warning",
)


@dataclass(frozen=True, slots=True)
class Boot:
    """How a copy's boot ended in a standby's drill."""

    checked: str = ""
    """What was seen to be good."""
    finding: Finding | None = None


class _BootWatch:
    """Follows the system in a guest that already responds."""

    def __init__(self, observer: Observer, sid: str, node: str) -> None:
        self._observer = observer
        self._systemd_is_due = observer.site.clock.deadline(SYSTEMD_APPEARS)
        self.inside = observer.site.inside(sid, node)
        self.state = ""
        """The system's state as the guest last reported it."""
        self.is_forbidden = False

    def wait(self, who: str, patience: float) -> str:
        """Wait until the boot has ended, or until we give up. Return what was seen last."""
        return soon(self._observer, f"{who} has booted", self._ask, patience, every=1.0).saw

    def record(self, name: str, began: int) -> None:
        """Write into the journal whether the boot has ended since then (mono ns), if the guest has told us."""
        if self.state in (*_STARTED, *_UNFINISHED):
            value = expectations.BOOTED if self.state in _STARTED else expectations.BOOTING
            Seen(name, None, value, began, self._observer.site.clock.now().mono, "api").write_to(self._observer.write)

    def _ask(self, observer: Observer) -> Answer:
        """Store the system's state. Answer yes if it has booted, no while it boots, and "never" to stop waiting."""
        try:
            self.state = _state(observer, self.inside)
        except (CannotRun, AuthRefused) as error:
            self.is_forbidden = isinstance(error, AgentForbids)
            return never(str(error))
        except AgentAway as error:
            if NO_AGENT not in str(error):  # it may still be starting
                raise
            return never(str(error))
        saw = f"its state is “{self.state}”"
        if self.state in _STARTED:
            return yes(saw)
        # no state of systemd has appeared in the time that it needs
        lacks_systemd = self.state not in _UNFINISHED and self._systemd_is_due.expired()
        return never(saw) if lacks_systemd or self.state == _RESCUE else no(saw)


def boot_ends(copy: RestoredCopy) -> Check:
    """Return the check that waits until the copy's system has started, and so times the guest's boot. It only warns."""
    sid = copy.of.sid

    def ask(observer: Observer) -> Answer:
        watch, began = _BootWatch(observer, copy.sid, copy.node), observer.site.clock.now().mono
        saw = watch.wait(f"the copy of {sid}", copy.patience)
        watch.record(expectations.copy_state(sid), began)
        if watch.state in _STARTED:
            return yes(f"the copy of {sid} has booted: {saw}")
        if watch.state in _UNFINISHED:
            return wrong(UNFINISHED(sid, saw))
        if watch.is_forbidden and not (copy.file or copy.command):  # the checks of those report it themselves
            return wrong(NO_PROGRAMS(sid))
        return Answer("not_there", f"we can't see when the system of {sid} has started: {saw}")

    return Check.of(UNFINISHED, "Copy booted", "The copy finishes its boot", ask)


def await_restart(observer: Observer, sid: str, node: str) -> None:
    """Wait until a VM that we have restarted has booted, and record that. Returns at once if we may not ask it."""
    watch, began = _BootWatch(observer, sid, node), observer.site.clock.now().mono
    watch.wait(sid, RESTART_PATIENCE)  # leaves the result in ``watch.state``
    watch.record(expectations.system_state(sid), began)


def await_boot(observer: Observer, copy: RestoredCopy) -> Boot:
    """Wait for a copy's boot on a standby. Return how it ended, with a finding for failed units or an unseen end."""
    sid, watch = copy.of.sid, _BootWatch(observer, copy.sid, copy.node)
    saw = watch.wait(f"the copy of {sid}", copy.patience)
    if watch.is_forbidden:
        return Boot(finding=NO_PROGRAMS(sid))
    if watch.state == _RESCUE:
        return Boot(finding=RESCUE_MODE(sid))
    if watch.state not in _STARTED:
        return Boot(finding=END_UNSEEN(sid, saw))
    if watch.state == "listening":
        return Boot("Windows' services listen")
    failed = guest_system.failed_units(watch.inside, observer.site.clock.deadline(GUEST_TIMEOUT))
    if units := sorted(unit for unit in failed if not _HARMLESS_UNITS.fullmatch(unit)):
        return Boot("boot finished", UNITS_FAILED(sid, units=units))
    return Boot("boot finished, no service failed")


def _state(observer: Observer, inside: Inside) -> str:
    """Return systemd's state. For Windows, return ``starting`` or ``listening``."""
    deadline = observer.site.clock.deadline(GUEST_TIMEOUT)
    if not inside.is_windows():
        return guest_system.system_state(inside, deadline)
    return "listening" if _WINDOWS_PORTS & guest_system.listening_ports(inside, deadline, windows=True) else "starting"

"""Checks of the application in a restored copy: the site's own command, failed units, and listening ports.

A copy has no network, so units and ports may differ from the original's on a healthy site. These checks only warn.
The original is only read; the site's command runs in the copy alone. ``copy.of`` is the original guest.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from pytest_pveha.errors import CantTell, NotMet
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import AgentForbids, CannotRun, Inside
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, wrong, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.copies import RestoredCopy, node_of_original, reaches, settings_of
from pytest_pveha.observe.freezes import despite_freeze
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Ask, Check
from pytest_pveha.terms.expectations import NO_PROGRAMS
from pytest_pveha.terms.finding import Code, define

AGAIN = 5.0
"""Seconds between two tries."""
GUEST_TIMEOUT = 30.0
"""Seconds allowed for one of our own programs in a guest."""
PORTS = 180.0
"""Most seconds to wait for ports. Windows starts its delayed services two minutes after the boot."""

COMMAND_FAILED = define(
    "copy-command-failed",
    "the application in the restored copy of {subject} doesn't work",
    "Restore the guest by hand with its links down, and run the command in it. If the application needs the network "
    "to start, name another command in `backup.restore.guests`",
)
UNITS_FAILED = define(
    "copy-units-failed",
    "the restored copy of {subject} doesn't start all that the original does",
    "Check whether these units need the network, which the copy doesn't have. If they don't, check that the backup "
    "has all their disks",
    "warning",
)
PORTS_CLOSED = define(
    "copy-ports-closed",
    "the restored copy of {subject} doesn't listen on all the original's ports",
    "Check whether their services need the network, which the copy doesn't have. If they don't, check that they start "
    "at boot, and that the backup has their data",
    "warning",
)


def application(copy: RestoredCopy) -> list[Check]:
    """Return the checks inside the running copy that the inventory asks for. Each waits for the copy's boot."""
    checks = []
    if copy.command:
        checks.append(command_check(copy))
    if copy.compared:  # the copy's services are compared with the original's
        checks += [_units(copy), _ports(copy)]
    return checks


def forbidden(sid: str) -> Answer:
    """Return "can't tell" for a check that the inventory asks for, and that the guest's agent doesn't allow."""
    return wrong(replace(NO_PROGRAMS(sid), level="unknown", verdict="inconclusive"))


def command_check(copy: RestoredCopy) -> Check:
    """Return the check that waits until the site's command succeeds in the copy."""
    program = copy.command[0]  # its arguments may hold a password
    is_forbidden = False

    def succeeds(observer: Observer) -> Answer:
        nonlocal is_forbidden
        site = observer.site
        deadline = site.clock.deadline(copy.patience)
        try:
            ran = guest_system.run_program(site.inside(copy.sid, copy.node), deadline, *copy.command, reads=False)
        except AgentForbids as error:
            is_forbidden = True
            return never(str(error))
        if ran.status == 0:
            return yes(f"`{program}` succeeds in {copy.sid}")
        last_line = (ran.err.strip() or ran.out.strip() or "no output").splitlines()[-1]
        return no(f"`{program}` ends with {ran.status} in {copy.sid}: {last_line[:200]}")

    def ask(observer: Observer) -> Answer:
        # run the site's command only in a copy that can't disturb production
        if leaks := reaches(observer, copy, settings_of(observer, copy)):
            return cant_tell(f"`{program}` was not run, because {copy.sid} isn't isolated: {'; '.join(leaks)}")
        title = f"the application works in the copy of {copy.of.sid}"
        answer = soon(observer, title, succeeds, copy.patience)
        return forbidden(copy.of.sid) if is_forbidden else _with_finding(COMMAND_FAILED, copy, answer)

    return Check.of(COMMAND_FAILED, "Application restored", "The site's command succeeds in the copy", ask)


def _units(copy: RestoredCopy) -> Check:
    """Return the check that the copy boots, and that no systemd unit fails there which works in the original."""

    def compare(observer: Observer, original: Inside, restored: Inside) -> Answer:
        deadline = observer.site.clock.deadline
        if original.is_windows():
            raise CannotRun(f"{original.sid} runs Windows, whose services aren't compared")
        if guest_system.system_state(original, deadline(GUEST_TIMEOUT)) in ("offline", "unknown"):
            raise CannotRun(f"systemd doesn't run in {original.sid}")

        def booted(_: Observer) -> Answer:
            state = guest_system.system_state(restored, deadline(GUEST_TIMEOUT))
            saw = f"systemd's state in {copy.sid} is “{state}”"
            return yes(saw) if state in guest_system.BOOTED else Answer("no", saw, final=state == "maintenance")

        boot = soon(observer, f"the copy of {copy.of.sid} has booted", booted, copy.patience)
        if boot.verdict != "yes":  # units that haven't started yet haven't failed either
            return boot
        failed_in_copy = guest_system.failed_units(restored, deadline(GUEST_TIMEOUT))
        failed_in_original = guest_system.failed_units(original, deadline(GUEST_TIMEOUT))
        if failed := sorted(failed_in_copy - failed_in_original):
            return no(f"failed in {copy.sid}: {', '.join(failed)}")
        return yes(f"{copy.sid} has booted, and no unit has failed that works in {copy.of.sid}")

    title = "No unit fails only in the copy"
    return Check.of(UNITS_FAILED, "Restored units", title, _comparing(UNITS_FAILED, copy, compare))


def _ports(copy: RestoredCopy) -> Check:
    """Return the check that the copy soon listens on every fixed TCP port on which the original listens."""

    def compare(observer: Observer, original: Inside, restored: Inside) -> Answer:
        deadline, windows = observer.site.clock.deadline, original.is_windows()
        wanted = guest_system.listening_ports(original, deadline(GUEST_TIMEOUT), windows=windows)
        if not wanted:
            raise CannotRun(f"{original.sid} listens on no fixed TCP port")

        def listens(_: Observer) -> Answer:
            closed = wanted - guest_system.listening_ports(restored, deadline(GUEST_TIMEOUT), windows=windows)
            ports = ", ".join(map(str, sorted(closed or wanted)))
            return no(f"closed in {copy.sid}: TCP {ports}") if closed else yes(f"both listen on TCP {ports}")

        return soon(observer, f"the copy of {copy.of.sid} listens", listens, min(PORTS, copy.patience))

    title = "The copy listens on the original's ports"
    return Check.of(PORTS_CLOSED, "Restored ports", title, _comparing(PORTS_CLOSED, copy, compare))


def _comparing(code: Code, copy: RestoredCopy, compare: Callable[[Observer, Inside, Inside], Answer]) -> Ask:
    """Return a check's question that calls ``compare`` with the original and the copy.

    If the guest can't run the programs for that, the answer is "not_there", which decides nothing.
    """

    def ask(observer: Observer) -> Answer:
        site = observer.site
        original = site.inside(copy.of.sid, node_of_original(observer, copy))
        restored = site.inside(copy.sid, copy.node)
        try:
            answer = despite_freeze(site, original.sid, original.node, lambda: compare(observer, original, restored))
        except CannotRun as error:
            return Answer("not_there", f"not checked: {error}")
        return _with_finding(code, copy, answer)

    return ask


def soon(observer: Observer, name: str, ask: Ask, within: float, every: float = AGAIN) -> Answer:
    """Repeat ``ask`` until it says yes, for ``within`` seconds at most. Return its last answer."""
    try:
        return yes(wait_until(Condition(name, ask), within, observer, every=every).saw)
    except NotMet as error:
        return no(error.last_seen)
    except CantTell as error:
        return cant_tell(error.last_seen)


def _with_finding(code: Code, copy: RestoredCopy, answer: Answer) -> Answer:
    """Return the answer. A plain no becomes a finding of that code about the original guest."""
    return wrong(code(copy.of.sid, answer.saw)) if answer.verdict == "no" else answer

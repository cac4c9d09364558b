"""Checks of the application in a restored copy. The site's command runs in the copy alone, never in ``copy.of``."""

from dataclasses import replace

from pytest_pveha.base.errors import CantTell, NotMet
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import AgentForbids
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, wrong, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.copies import RestoredCopy, reaches, settings_of
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.booted_copies import same_services
from pytest_pveha.readiness.check import Check
from pytest_pveha.terms.expectations import NO_PROGRAMS
from pytest_pveha.terms.finding import define

AGAIN = 5.0
"""Seconds between two tries."""

COMMAND_FAILED = define(
    "copy-command-failed",
    "the application in the restored copy of {subject} doesn't work",
    "Restore the guest by hand with its links down, and run the command in it. If the application needs the network "
    "to start, name another command in `backup.restore.guests`",
)


def application(copy: RestoredCopy) -> list[Check]:
    """Return the checks inside the running copy that the inventory asks for. Each waits for the copy's boot."""
    checks = []
    if copy.command:
        checks.append(command_check(copy))
    if copy.compared:
        checks.append(same_services(copy))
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
        works = Condition(f"the application works in the copy of {copy.of.sid}", succeeds)
        try:
            return yes(wait_until(works, copy.patience, observer, every=AGAIN).saw)
        except NotMet as error:
            return forbidden(copy.of.sid) if is_forbidden else wrong(COMMAND_FAILED(copy.of.sid, error.last_seen))
        except CantTell as error:
            return cant_tell(error.last_seen)

    return Check.of(COMMAND_FAILED, "Application restored", "Your command succeeds in the copy", ask)

"""What a test finds if a condition doesn't come true, and the condition has no words of its own."""

from dataclasses import replace
from typing import Final

from pytest_pveha.terms.finding import Code, Finding, define

WHOLE_QUORUM: Final = "quorum-whole"
"""The code of the condition with which an incident's last phase begins."""

REBOOT_ENDS: Final = "reboot-unfinished"
"""The code of the condition that a node is back from its reboot."""

GUESTS_RESPOND: Final = "guests-not-responding"
FAILBACK: Final = "no-failback"
"""The codes of the conditions that guests respond again, and that they are where their rules prefer."""

COPY_RUNS: Final = "copy-not-running"
COPY_BOOTS: Final = "copy-not-booting"
"""The codes of the two conditions between which a restored copy boots until it responds."""

BOOTING: Final = "booting"
BOOTED: Final = "booted"
"""The values of ``copy_state`` and ``system_state``."""

NO_PROGRAMS: Final = define(
    "agent-runs-no-programs",
    "the guest agent of {subject} may run no programs, so we can't check its copy or see its boot end",
    "In that guest, allow `guest-exec` and `guest-exec-status` in /etc/sysconfig/qemu-ga, and restart "
    "qemu-guest-agent. SELinux must allow programs too: `semanage permissive -a virt_qemu_ga_t`. Then back the guest "
    "up again",
    "warning",
)
"""The command is from virt_qemu_ga_selinux(8) of CentOS 8."""

NOT_MET: Final = define(
    "not-met",
    "“{condition}” did not come true within {within:duration}",
    "Find out what happened instead from the test's timeline and the nodes' journals",
    ends_test=True,
)


def copy_state(sid: str) -> str:
    """Return the name under which journals before 0.7 have the state of the system in that guest's restored copy."""
    return f"copy/{sid}"


def system_state(sid: str) -> str:
    """Return the same for the system in the guest itself, after we have restarted it."""
    return f"system/{sid}"


def not_met(code: Code, condition: str, within: float | None, saw: str, /, **fields: object) -> Finding:
    """Return the finding that the condition was false until the end of the wait."""
    return code(str(fields.pop("subject", "")), saw, **fields, condition=condition, within=within)


def never_met(code: Code, condition: str, within: float, saw: str, /, **fields: object) -> Finding:
    """Return the finding of a wait that ended before its time was up, because the condition can't come true."""
    if code is NOT_MET:
        code = replace(code, headline="“{condition}” can no longer come true")
    return not_met(code, condition, within, saw, **fields)


def not_seen(code: Code, condition: str, within: float | None, saw: str) -> Finding:
    """Return the finding that nothing usable was seen at the end of the wait."""
    headline = f"we can't tell whether “{condition}” came true"
    return code.unknown(headline, "", saw, condition=condition, within=within)

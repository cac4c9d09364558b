"""How a VM fails inside a QEMU that runs on. That is a relapse, or harm to a bystander."""

from typing import Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge.intervals import touches
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.terms.finding import Finding, Premise, define

REBOOTS: Final = 2
"""How often a VM may reboot from inside during one test: some updates take two reboots."""

PAUSED: Final = define(
    "vm-paused",
    "QEMU halted {subject} (state {state}), although nobody asked for that",
    "Check the free space and the paths of the VM's storage, and read its node's journal for that time",
)
KEEPS_REBOOTING: Final = define(
    "vm-keeps-rebooting",
    "{subject} rebooted {count} times from inside",
    "Read its node's journal for that time. If the guest is yours, look for kernel panics or a watchdog in its own log",
    disproves=Premise.GUEST,
)


def unsteady(test: TestFacts, sid: str) -> Finding | None:
    """Return a finding if QEMU halted the VM, or if it rebooted from inside more often than an update would need.

    What was asked for doesn't count. Nor does a halt in a test whose fault was meant to hold guests up (``hung``).
    """
    if not (test.told(f"halts/{sid}") or test.told(f"reboots/{sid}")):
        return None
    requests = history.asked_for(test, sid)
    halts = [seen for seen in test.told(f"halts/{sid}") if not touches(seen.span, requests)]
    if halts and not any(fault.hung for fault in test.faults):
        return PAUSED(sid, state=halts[0].new)
    reboots = [seen for seen in test.told(f"reboots/{sid}") if not touches(seen.span, requests)]
    return KEEPS_REBOOTING(sid, count=len(reboots)) if len(reboots) > REBOOTS else None

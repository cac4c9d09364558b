"""The check that nodes start by themselves when the mains power returns.

No destructive test can show this, because healing switches on every node that is off.
"""

from __future__ import annotations

from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.identity import BMC
from pytest_pveha.readiness.check import Check
from pytest_pveha.terms.finding import define

STAYS_OFF = define(
    "after-outage",
    "{subject} would stay off when the power returns after an outage",
    "Run `ipmitool chassis policy previous` on the node, or set the power restore policy in its BMC (HPE: Auto "
    "Power-On; Dell and Supermicro: AC power recovery in the BIOS setup)",
    "warning",
)
POLICY_UNKNOWN = define(
    "power-restore-unknown",
    "we can't tell whether {nodes} would start when the power returns, because no BMC reports it",
    "Check in each node's BIOS setup that “Restore on AC power loss” is “Power on” or “Last state”",
    "warning",
)


def after_outage(nodes: Nodes) -> Check:
    """Return the check that each node's BMC switches it on again when the mains power returns after an outage."""

    def ask(observer: Observer) -> Answer:
        clock = observer.site.clock
        policies = nodes.each(lambda node: node.bmc.after_outage(clock.deadline(BMC)) if node.bmc else None)
        findings = [STAYS_OFF(name) for name, policy in policies.items() if policy == "off"]
        if unknown := [name for name, policy in policies.items() if policy is None]:
            findings.append(POLICY_UNKNOWN(nodes=unknown))
        return unless(findings, yes("; ".join(f"{name}: {policy}" for name, policy in policies.items())))

    return Check.of(STAYS_OFF, "Power restore policy", "Every node starts by itself when the mains power returns", ask)

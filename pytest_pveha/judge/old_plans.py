"""What the plan lines of earlier versions don't say of their faults: known here by the faults' types.

Today's lines have it themselves, so that the judge knows no fault by name. Nothing is ever added here.
"""

import re
from typing import Final

from pytest_pveha.logbook.kinds import AboutFault, FaultPlan

BITES_WHEN_SEEN: Final = frozenset(
    {
        *("PowerCut", "PowerCutByPeer", "RoomPowerCut", "MainsCut", "FeedCut", "CordPulled", "SwitchPulled"),
        *("KernelCrash", "DaemonKilled", "DaemonsFrozen"),
    }
)
ENDS_FEEDING: Final = frozenset({"PowerCut", "PowerCutByPeer", "MainsCut", "CordPulled", "KernelCrash"})
PROVES: Final = {"cord-pulled": "mains-cut"}
RESTORES: Final = "GuestRestored"
HITS: Final = ("sid", "node", "victim", "storage", "switch", "cut_off", "nodes")
"""The parameters that name what a fault hits; the first that there is counts."""

_NUMBERED: Final = re.compile(r"(.+?)(-trial)?-\d+(-trial)?")


def about(plan: FaultPlan) -> AboutFault:
    """Derive what today's plan line has as ``about``, from an older line's name, type and parameters."""
    match = _NUMBERED.fullmatch(plan.fault)
    name = match[1] if match else plan.fault  # without its number, and without "-trial"
    targets = next((plan.params[key] for key in HITS if plan.params.get(key)), "the site")
    if isinstance(targets, str):
        targets = [targets]
    # the parameters may hold anything, and parsing them drops what is invalid
    parsed = AboutFault.from_json({"of": targets, "restores": plan.params.get("sid")})
    return AboutFault(
        proves=PROVES.get(name, name),
        of=parsed.of,
        bites_when_seen=plan.type in BITES_WHEN_SEEN,
        ends_feeding=plan.type in ENDS_FEEDING,
        restores=parsed.restores if plan.type == RESTORES else None,
    )

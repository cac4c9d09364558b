"""What the plan lines of earlier versions don't say of their faults: known here by the faults' types.

Today's lines have it themselves, so that the judge knows no fault by name. Nothing is ever added here.
"""

from __future__ import annotations

import re
from typing import Final

from pytest_pveha.record.kinds import AboutFault, FaultPlan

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
    """Return what today's plan line would have as ``about``."""
    name, kind, params = plan.fault, plan.type, plan.params
    match = _NUMBERED.fullmatch(name)
    known = match[1] if match else name
    hit = next((params[key] for key in HITS if params.get(key)), "the site")
    # the parameters may hold anything
    said = AboutFault.from_json({"of": [hit] if isinstance(hit, str) else hit, "restores": params.get("sid")})
    return AboutFault(
        proves=PROVES.get(known, known),
        of=said.of,
        bites_when_seen=kind in BITES_WHEN_SEEN,
        ends_feeding=kind in ENDS_FEEDING,
        restores=said.restores if kind == RESTORES else None,
    )

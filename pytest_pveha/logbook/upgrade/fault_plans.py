"""What the plan lines of rules 1 don't say of their faults: known here by the faults' types.

Later lines have it themselves, so that the judge knows no fault by name. Nothing is ever added here.
"""

import re
from typing import Final

from pytest_pveha.logbook.kinds import AboutFault, FaultPlan
from pytest_pveha.logbook.upgrade.steps import Json

_BITES_WHEN_SEEN: Final = frozenset(
    {
        *("PowerCut", "PowerCutByPeer", "RoomPowerCut", "MainsCut", "FeedCut", "CordPulled", "SwitchPulled"),
        *("KernelCrash", "DaemonKilled", "DaemonsFrozen"),
    }
)
_ENDS_FEEDING: Final = frozenset({"PowerCut", "PowerCutByPeer", "MainsCut", "CordPulled", "KernelCrash"})
_PROVES: Final = {"cord-pulled": "mains-cut"}
_RESTORES: Final = "GuestRestored"
_HITS: Final = ("sid", "node", "victim", "storage", "switch", "cut_off", "nodes")
"""The parameters that name what a fault hits; the first that there is counts."""

_NUMBERED: Final = re.compile(r"(.+?)(-trial)?-\d+(-trial)?")


def with_about(data: Json) -> Json:
    """Derive a plan's ``about`` from its name, type and parameters."""
    if "about" in data:
        return data
    plan = FaultPlan.from_json(data)
    match = _NUMBERED.fullmatch(plan.fault)
    name = match[1] if match else plan.fault  # without its number, and without "-trial"
    targets = next((plan.params[key] for key in _HITS if plan.params.get(key)), "the site")
    if isinstance(targets, str):
        targets = [targets]
    # the parameters may hold anything, and parsing them drops what is invalid
    parsed = AboutFault.from_json({"of": targets, "restores": plan.params.get("sid")})
    about = AboutFault(
        proves=_PROVES.get(name, name),
        of=parsed.of,
        bites_when_seen=plan.type in _BITES_WHEN_SEEN,
        ends_feeding=plan.type in _ENDS_FEEDING,
        restores=parsed.restores if plan.type == _RESTORES else None,
    )
    return data | {"about": about.to_json()}

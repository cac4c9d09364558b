"""What each of HA's shutdown policies does with the guests of a node that is shut down.

Source: PVE Administration Guide, "Shutdown Policy"; pve-ha-manager 5.2, LRM.pm.
"""

import shlex
from enum import Enum, auto
from typing import Final, NamedTuple


class Handling(Enum):
    """What happens to an HA guest."""

    MIGRATED = auto()
    """It leaves before the node goes down, and returns afterwards."""
    FROZEN = auto()
    """It is stopped, and waits for its node."""
    RECOVERED = auto()
    """It is stopped, and starts on another node once its own is fenced."""


class ShutdownPolicy(NamedTuple):
    """How a policy handles the two ways of going down."""

    on_reboot: Handling
    on_power_off: Handling


MIGRATE: Final = "migrate"

POLICIES: Final = {
    MIGRATE: ShutdownPolicy(Handling.MIGRATED, Handling.MIGRATED),
    "conditional": ShutdownPolicy(Handling.FROZEN, Handling.RECOVERED),
    "freeze": ShutdownPolicy(Handling.FROZEN, Handling.FROZEN),
    "failover": ShutdownPolicy(Handling.RECOVERED, Handling.RECOVERED),
}


def handlings(policy: str, *, reboot: bool) -> set[Handling]:
    """Return what may happen to an HA guest. Under a policy that we don't know, anything may."""
    if policy not in POLICIES:
        return set(Handling)
    return {POLICIES[policy].on_reboot if reboot else POLICIES[policy].on_power_off}


def command_to_migrate(others: dict[str, str]) -> list[str]:
    """Return the command's words. It replaces the whole option ``ha``, so it repeats the other parts."""
    parts = ",".join(f"{key}={value}" for key, value in {**others, "shutdown_policy": "migrate"}.items())
    return ["pvesh", "set", "/cluster/options", "--ha", parts]


def set_to_migrate(others: dict[str, str]) -> str:
    return f"Run `{shlex.join(command_to_migrate(others))}` on any node"

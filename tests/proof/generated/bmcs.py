"""BMCs that are late, slow, busy or closed to the nodes, and Ctrl-C while such a BMC has cut the power."""

import signal
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from tests.proof.generated.mishaps import STRUCK

MARK = "BMCs: "
"""Begins their part in the description of a case."""


@dataclass(frozen=True)
class Bmcs:
    """How all BMCs of a site behave. Times are seconds."""

    late: int
    slow: float
    busy: int
    closed: bool
    interrupted_after: int | None
    """When the administrator presses Ctrl-C, from the first loss of power."""

    def __str__(self) -> str:
        times = {"late": self.late, "slow": self.slow, "busy": self.busy}
        parts = [f"{seconds} s {name}" for name, seconds in times.items() if seconds]
        if self.closed:
            parts.append("closed to the nodes")
        if self.interrupted_after is not None:
            parts.append(f"Ctrl-C {self.interrupted_after} s into the cut")
        return MARK + ", ".join(parts)

    def added_to(self, inventory: dict[str, Any]) -> dict[str, Any]:
        """Return the inventory with these BMCs. Slow ones speak Redfish, because slow IPMI needs real sockets."""
        given = {entry["node"]: entry for entry in inventory["simulator"]["bmcs"]}
        behaviour = {
            "late_seconds": self.late,
            "answer_seconds": self.slow,
            "busy_seconds": self.busy,
            "reached_by_nodes": not self.closed,
        }
        nodes = dict(inventory["nodes"])
        entries = [given.get(name, {"node": name}) | behaviour for name in nodes]
        if self.slow:
            nodes = {name: node | {"bmc": {"driver": "redfish"}} for name, node in nodes.items()}
        return inventory | {"nodes": nodes, "simulator": inventory["simulator"] | {"bmcs": entries}}


def draw(chance: Random, *, may_interrupt: bool) -> Bmcs:
    kinds = chance.choices(("late", "slow", "busy", "closed"), (4, 2, 2, 1), k=2)
    return Bmcs(
        late=chance.choice((7, 20, 45, 75, 150)) if "late" in kinds else 0,
        slow=chance.choice((0.8, 3.0, 5.5, 8.0)) if "slow" in kinds else 0,
        busy=chance.choice((1, 15, 30)) if "busy" in kinds else 0,
        closed="closed" in kinds,
        interrupted_after=chance.choice((0, 2, 5, 15, 60)) if may_interrupt and chance.random() < 0.6 else None,
    )


def plant(site, seconds: int, folder: Path) -> None:
    """Press Ctrl-C so many seconds after the first loss of power. The site must be in the run's process."""

    def interrupt() -> None:
        if not (folder / STRUCK).exists():
            (folder / STRUCK).touch()
            site.tell_truth("mishap", name="interrupted", passes=True)
            signal.raise_signal(signal.SIGINT)

    site.on("power_lost", lambda node: site.after(seconds, interrupt))

"""A fault of our own: a node whose clock nobody sets."""

from dataclasses import dataclass

from pytest_pveha.api import (
    READ,
    Answer,
    Broken,
    Danger,
    DeadMan,
    Fault,
    Faults,
    Node,
    Observer,
    PreflightRefused,
    Reach,
    Undo,
    in_force,
    no,
    quote,
    verb,
    yes,
)


@dataclass(frozen=True, slots=True)
class TimeLost(Fault):
    """chrony doesn't run on a node."""

    kind = "time-lost"
    family = "process"
    danger = Danger.ARMED
    undo = "on the node: systemctl start chrony"
    takes = 60.0

    node: str
    pid: int

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False)

    def preflight(self, observer: Observer) -> None:
        if not observer.site.nodes[self.node].units.active("chrony"):
            raise PreflightRefused(f"chrony does not run on {self.node}, so nothing was stopped")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return DeadMan.on_every(Undo(self.node, (quote("systemctl", "start", "chrony"),)))

    def inject(self, observer: Observer) -> None:
        observer.site.nodes[self.node].units.stop("chrony", observer.site.clock.deadline(READ))

    def took_effect(self, observer: Observer) -> Answer:
        running = observer.site.nodes[self.node].pids()
        return no(f"chrony still runs on {self.node}") if self.pid in running else yes(f"chrony ended on {self.node}")

    def heal(self, observer: Observer) -> None:
        observer.site.nodes[self.node].units.start("chrony", observer.site.clock.deadline(READ))

    def healed(self, observer: Observer) -> Answer:
        active = observer.site.nodes[self.node].units.active("chrony")
        return yes(f"chrony runs on {self.node}") if active else no(f"chrony does not run on {self.node}")


@verb
def time_lost(faults: Faults, victim: Node, *, at_most: str = "10 min") -> Broken:
    """Nobody sets the node's clock while open."""
    pid = victim.units.main_pid("chrony")
    return in_force(faults, TimeLost(victim.name, pid), [victim.name], at_most)

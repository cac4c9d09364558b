"""The site's objectives, as a suite test names them."""

from dataclasses import dataclass

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.base import Block
from pytest_pveha.judge.registry import HasSid
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.price import LIVE


@dataclass(frozen=True, slots=True)
class Objective:
    """An objective in seconds, for each tier of guests."""

    name: str
    by_tier: dict[str, float]

    def of(self, guest: HasSid) -> float:
        """Return the objective for this guest."""
        return self.by_tier[guest.tier]

    def plus(self, seconds: float) -> Objective:
        """Return the objective with an allowance for what the test itself causes."""
        return Objective(self.name, {tier: type(limit)(limit + seconds) for tier, limit in self.by_tier.items()})


class Default(float):
    """A limit that the inventory doesn't set. The site never promised it, so missing it is a warning."""

    __slots__ = ()


def preferred(block: Block, key: str, factor: float = 1) -> float:
    """Return a limit whose default is only our preference: a ``Default`` unless the inventory sets the key."""
    limit: float = getattr(block, key) * factor
    return limit if key in block.model_fields_set else Default(limit)


class Unset(float):
    """Stands for an objective that the inventory doesn't set, and that has no default. The value is only reported."""

    __slots__ = ()


UNSET = Unset()

PEERING = 30
"""Seconds in which Ceph's placement groups must serve again after OSDs are lost or return."""


class Live(Objective):
    """The objective for a migration: a VM migrates live, a container restarts within its tier's time."""

    __slots__ = ()

    def of(self, guest: HasSid) -> float:
        """Return the objective for this guest."""
        return LIVE if GuestId.of(guest.sid).is_vm else self.by_tier[guest.tier]


class Objectives:
    """The objectives of one scenario."""

    def __init__(self, inventory: InventoryFile, scenario: str) -> None:
        """Read the objectives from the inventory, with this scenario's own values. Times are in seconds by default."""
        block = inventory.model.objectives
        tiers = {name: block.tier(name, scenario) for name in block.tiers}
        self.rto = Objective("rto", {name: tier.rto for name, tier in tiers.items()})
        tiers_with_own_rto = {name for name, tier in block.scenarios.get(scenario, {}).items() if tier.rto is not None}
        self.planned = Objective(
            "rto", {name: rto if name in tiers_with_own_rto else Default(rto) for name, rto in self.rto.by_tier.items()}
        )
        """For planned work. A tier's RTO is a promise only about failures, unless this scenario has its own."""
        self.live = Live("live", self.rto.by_tier)
        """For a migration: a short pause for a VM, and its tier's RTO for a container, which restarts."""
        self.rpo = Objective("rpo", {name: tier.rpo for name, tier in tiers.items()})
        self.write_stall = Objective("write_stall", {name: tier.write_stall for name, tier in tiers.items()})
        self.peering = PEERING
        self.peering_with_election = max(PEERING, min(self.write_stall.by_tier.values(), default=0))
        """For the return of a host. Its mon may start elections, which delay both the peering and Ceph's answers."""
        # ``preferred`` gives a limit that only warns unless the inventory sets it; with UNSET a value is only reported
        self.slowdown = preferred(block, "slowdown")
        self.rebuild_slowdown = preferred(block, "rebuild_slowdown")
        self.unset = UNSET
        self.rebuild_time = block.rebuild_time or UNSET
        self.host_rebuild_time = block.host_rebuild_time or UNSET
        self.rebuild_latency = block.rebuild_latency * 1000 if block.rebuild_latency else UNSET
        """Milliseconds."""
        self.fence_margin = block.fence_margin
        self.fence_path = preferred(block, "fence_path")
        self.rtt = block.rtt * 1000
        self.jitter = preferred(block, "jitter", 1000)
        """Milliseconds, between rooms."""
        self.rtt_tiebreaker = preferred(block, "rtt_tiebreaker", 1000)
        """Milliseconds, to the quorum device's machine."""
        self.packet_loss = preferred(block, "packet_loss")
        """Per cent of the echoes."""
        self.settle = block.settle
        self.restore_rto = block.restore_rto
        """None if the inventory promises no time."""
        max_backup_age = Default(inventory.model.backup.max_age) if inventory.model.backup is not None else 0.0
        self.restore_rpo = Objective(
            "restore_rpo", {name: tier.restore_rpo or max_backup_age for name, tier in tiers.items()}
        )

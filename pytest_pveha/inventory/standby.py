"""The block ``standby``: the guests of another site that this cluster takes over from their backups."""

from collections.abc import Mapping
from typing import Annotated, Final

from pydantic import Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.values import GuestIdText, Label, Slug, StorageId
from pytest_pveha.inventory.workload import Objectives

SCENARIO: Final = "tier_taken_over"
"""The drill's name in ``objectives.scenarios``."""
ALL_TIERS: Final = "all"
"""The drill's target in its id."""


class StandbyGuest(Block):
    """A guest of the first site."""

    name: Label | None = None
    """Its name at the first site. A backup with another name is a warning, because VMIDs get reused."""
    tier: Slug
    """Its tier in `objectives.tiers`. The tier's `rto` and `rpo` apply to the takeover."""
    storage: StorageId | None = None
    """The storage with its backups, if they are in another namespace than those of `backup.storage`."""


class Standby(Block):
    """What this cluster takes over if the first site is lost."""

    first_site: Label = "the first site"
    """The name of the site where the guests normally run. The runbook and the record use it."""
    guests: Annotated[Mapping[GuestIdText, StandbyGuest], Field(min_length=1)]
    """The guests to take over, by their ids at the first site. Their backups arrive on `backup.storage`."""
    order: tuple[GuestIdText, ...] = ()
    """Guests that come first, in this order, such as DNS and the domain controller. The others follow by their tier's
    RTO, then by their option `startup`, then by number."""
    left_out: tuple[GuestIdText, ...] = ()
    """Guests that nobody needs here. Recent backups of any other guest that isn't listed are a warning."""
    by_operator: bool = False
    """An operator goes through the runbook's first steps before each drill, and that time counts for the RTO."""

    @property
    def tiers(self) -> list[str]:
        """The tiers that have guests."""
        return list(dict.fromkeys(guest.tier for guest in self.guests.values()))

    def of_tier(self, tier: str) -> list[str]:
        """Return the ids of that tier's guests."""
        return [sid for sid, guest in self.guests.items() if guest.tier == tier]

    def ranks(self, objectives: Objectives) -> dict[str, tuple[int, float]]:
        """Return a key for each guest that sorts it into the takeover. Among equals, their backups decide."""
        ranks = {}
        for sid, guest in self.guests.items():
            place = self.order.index(sid) if sid in self.order else len(self.order)
            ranks[sid] = place, objectives.tier(guest.tier, SCENARIO).rto
        return ranks

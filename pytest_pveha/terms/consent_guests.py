"""The guests for which a consent's ids and names were given. Proxmox VE gives a freed number to the next new guest."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

NAME: Final = "name:"
DESTROYED: Final = "destroyed"
"""The identity of a guest of which we know only that it was destroyed."""


class KnownGuest(NamedTuple):
    """A guest at one moment. An empty name or identity is unknown."""

    sid: str
    name: str = ""
    identity: str = ""

    def __str__(self) -> str:
        return f"{self.name} ({self.sid})" if self.name else self.sid

    def matches(self, entry: str) -> bool:
        return entry in (self.sid, f"{NAME}{self.name}")

    def is_same_as(self, other: KnownGuest) -> bool:
        """A renamed or restored guest keeps its identity. Without one, number and name must tell."""
        if DESTROYED in (self.identity, other.identity):
            return False
        if self.identity and other.identity:
            return self.identity == other.identity
        return self.sid == other.sid and (self.name == other.name or not (self.name and other.name))


class Stranger(NamedTuple):
    """A guest that has the number or the name in a consent's entry, which was given for another guest."""

    entry: str
    guest: KnownGuest
    owner: KnownGuest

    def __str__(self) -> str:
        return f"{self.why}. {self.remedy}"

    @property
    def why(self) -> str:
        owner = "a guest that has since been destroyed" if self.owner.identity == DESTROYED else self.owner
        return (
            f"The consent's {self.entry} was given for {owner}. "
            f"Today's {self.guest} is another guest, so that entry allows nothing for it"
        )

    @property
    def remedy(self) -> str:
        if self.guest.name and self.guest.name != self.owner.name:
            return f"To allow it, replace {self.entry} by {NAME}{self.guest.name} in the consent"
        return "To allow it, have a new consent approved, which `pveha plan --consent` proposes"


@dataclass(frozen=True, slots=True)
class ConsentGuests:
    """Whom a consent's ids and names stand for. The default knows of no earlier guest."""

    owners: Mapping[str, Sequence[KnownGuest]] = field(default_factory=dict)
    """Entry → the guests that it was given for."""
    corrected: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Entry → the ids that it allows, if those aren't the guests that have its number or name today."""
    strangers: Sequence[Stranger] = ()

    @classmethod
    def of(cls, owners: Mapping[str, Sequence[KnownGuest]], today: Sequence[KnownGuest]) -> ConsentGuests:
        """Compare each entry's owners with today's guests. An entry without an owner is for its present holders."""
        present_owners = {}
        corrected = {}
        strangers = []
        for entry, earlier in owners.items():
            holders = [guest for guest in today if guest.matches(entry)]
            present_owners[entry] = earlier or holders
            rightful = [guest for guest in today if _is_owner(guest, entry, present_owners[entry])]
            if rightful != holders:
                corrected[entry] = [guest.sid for guest in rightful]
            strangers += [Stranger(entry, guest, earlier[0]) for guest in holders if guest not in rightful]
        return cls(present_owners, corrected, strangers)

    def owners_to_json(self) -> dict[str, Any]:
        return {entry: [list(guest) for guest in guests] for entry, guests in self.owners.items()}


def _is_owner(guest: KnownGuest, entry: str, owners: Sequence[KnownGuest]) -> bool:
    """An owner keeps its permission under a new name, or under a new number if the entry is its name."""
    return any(guest.is_same_as(owner) and (guest.matches(entry) or guest.sid == owner.sid) for owner in owners)

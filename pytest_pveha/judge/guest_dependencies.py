"""What a guest needs before its services are back, as its newest restored copy has shown.

Method: contributing/judging.md.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, Timed
from pytest_pveha.terms.guest_id import is_guest


@dataclass(frozen=True, slots=True)
class Needs:
    """A guest's direct needs."""

    guests: Sequence[str] = ()
    """Those that must be back first."""
    gives_up: bool = False
    """Whether its services may stay down if it starts before these."""
    waited: float = 0.0
    resumes: float = 0.0
    """These two are as in ``GroupBoot``."""
    absent_guests: Sequence[str] = ()
    """The guests that its copy asked for, and whose copies weren't there."""
    machines: Sequence[str] = ()
    """The other addresses that its copy asked for in vain."""
    asked: Sequence[str] = ()
    """The guests that it asks for, although its services run without them."""
    is_declared: bool = False
    """Whether the inventory's line names all these addresses, so that a restart may stand for the copy."""

    @classmethod
    def of(cls, boot: Timed | None, outlook: GuestOutlook) -> Needs:
        """Return the needs of a guest, with what the inventory declares about it."""
        group = boot.group if boot and boot.group else GroupBoot()
        absent = [asked for asked in group.unmet if is_guest(asked)]
        machines = [asked for asked in group.unmet if not is_guest(asked)]
        if not machines or not set(machines) <= set(outlook.outside_needs):
            return cls(group.needs, group.gives_up, group.waited, group.resumes, absent, machines, group.also_asked)
        guests = sorted({*group.needs, *absent})
        if outlook.starts_alone:
            return cls(machines=machines, asked=guests, is_declared=True)
        if boot and group.resumes and not absent:  # its copy has waited for them, and then needs a boot at most
            return cls(guests, False, group.waited, group.resumes + boot.high, machines=machines, is_declared=True)
        # its copy never worked, and nobody has seen it wait for a guest
        return cls(guests, gives_up=bool(guests), machines=machines, is_declared=True)


def are_kept_apart(guest: GuestOutlook, sid: str, other: GuestOutlook) -> bool:
    """Return whether HA's rules let a guest never share a node with the other one, whose id is ``sid``."""
    if sid in guest.kept_from:
        return True
    return bool(guest.confined_to and other.confined_to) and set(guest.confined_to).isdisjoint(other.confined_to)

"""A draft of an inventory: what was found on the site, and notes about what is guessed or missing."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any

from pytest_pveha.base.errors import SiteError

Where = tuple[str, ...]
"""The keys that lead to a value. Guests are found by their id: ``("guests", "vm:101", "tier")``."""


@dataclass(frozen=True, slots=True)
class Machine:
    """What a node runs on."""

    hypervisor: str = ""
    """Empty for hardware."""
    uuid: str = ""
    has_bmc: bool = False
    """Whether it has a BMC whose address couldn't be read."""


@dataclass(slots=True)
class Draft:
    """The data of an inventory, with its guests by id."""

    data: dict[str, Any] = field(default_factory=dict)
    guesses: dict[Where, str] = field(default_factory=dict)
    """Guessed values, each with the reason."""
    unconfirmed: list[str] = field(default_factory=list)
    """The nodes whose SSH host keys the user has yet to confirm."""
    notes: dict[Where, list[str]] = field(default_factory=dict)
    """Lines about what is missing, by the block that lacks it."""
    unread: dict[Where, str] = field(default_factory=dict)
    """Blocks that couldn't be read now, each with the reason."""
    without_bmc: dict[str, Machine] = field(default_factory=dict)
    """The nodes on which no BMC was found."""
    addresses: dict[str, str] = field(default_factory=dict)
    """The address that was chosen for each node, before any port forward."""
    bridges_for_vlans: list[str] = field(default_factory=list)
    """On a cluster without HA guests: the bridges on which its guests may get VLAN tags."""
    warnings: list[str] = field(default_factory=list)
    """Sentences for the terminal."""

    def put(self, *where: str, value: Any, guess: str = "") -> None:
        """Set a value, and say why if it is only a guess."""
        *blocks, key = where
        block = self.data
        for name in blocks:
            block = block.setdefault(name, {})
        block[key] = value
        if guess:
            self.guesses[where] = guess

    @property
    def marks(self) -> dict[Where, str]:
        """Return the comment behind each value that has one."""
        return {where: f"guess: {why}" for where, why in self.guesses.items()}

    def get(self, *where: str) -> Any:
        """Return a value; None if it isn't there."""
        return value_at(self.data, where)

    def lack(self, *where: str, line: str) -> None:
        """Note what the block lacks, as a line of YAML."""
        self.note(*where, line=f"missing: {line}")

    def note(self, *where: str, line: str) -> None:
        """Add a comment below the block."""
        self.notes.setdefault(where, []).append(line)

    @contextmanager
    def reading(self, *where: str) -> Iterator[None]:
        """Catch a SiteError, and mark the block as not read."""
        try:
            yield
        except SiteError as error:
            self.unread[where] = str(error)


def value_at(data: Any, where: Where) -> Any:
    """Return the value at that place of nested mappings; None if it isn't there."""
    for key in where:
        if not isinstance(data, Mapping) or key not in data:
            return None
        data = data[key]
    return data


def as_inventory(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return the data as an inventory has it: its guests in a list."""
    guests = data.get("guests")
    if not isinstance(guests, Mapping):
        return deepcopy(dict(data))
    return deepcopy({**data, "guests": [{"id": sid, **guest} for sid, guest in guests.items()]})


def by_id(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return an inventory's data with its guests by id."""
    guests = data.get("guests") or ()
    if isinstance(guests, Mapping):
        return dict(data)
    keyed = {str(guest["id"]): {key: value for key, value in guest.items() if key != "id"} for guest in guests}
    return {**data, **({"guests": keyed} if keyed else {})}

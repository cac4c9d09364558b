"""The plan of a run as a value: its tests, its moves and its price. Its JSON is described in contributing/formats.md.

A field has a default if a stored plan may lack its key.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, fields, is_dataclass
from types import MappingProxyType
from typing import Any, Final

from pytest_pveha.terms.finding import Finding

SCHEMA: Final = 1

_OPTIONAL: Final = MappingProxyType({"optional": True})
"""The metadata of a field whose key is left out while it has its default."""


@dataclass(frozen=True, slots=True)
class Cost:
    """What happens to one guest, or to several together."""

    crashes: int = 0
    restarts: int = 0
    migrations: int = 0
    downtime: int = 0
    """Seconds."""

    @property
    def counts(self) -> tuple[int, int, int]:
        return self.crashes, self.restarts, self.migrations

    def __add__(self, other: Cost) -> Cost:
        return Cost(*(mine + its for mine, its in zip(self._figures, other._figures, strict=True)))

    def __or__(self, other: Cost) -> Cost:
        """Return the worst case if either of the two happens, but not both."""
        return Cost(*map(max, self._figures, other._figures, strict=True))

    @property
    def _figures(self) -> tuple[int, int, int, int]:
        return self.crashes, self.restarts, self.migrations, self.downtime

    @staticmethod
    def worst(costs: Collection[Cost], count: int) -> Cost:
        """Return the most that any ``count`` of these cost together: for each figure, the sum of its largest values."""
        columns = zip(*(cost._figures for cost in costs), strict=True)
        return Cost(*(sum(sorted(column, reverse=True)[:count]) for column in columns))


@dataclass(frozen=True, slots=True, kw_only=True)
class GuestPrice(Cost):
    id: str
    name: str = ""
    ha: bool = True


@dataclass(frozen=True, slots=True)
class Stalls:
    """How often and how long the writes of these guests wait for Ceph."""

    faults: int
    seconds: int
    guests: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Price:
    """What a run costs production at most."""

    guests: tuple[GuestPrice, ...] = ()
    total: Cost = Cost()
    """It may be less than the sum, because not each guest gets its worst."""
    stalls: Stalls | None = field(default=None, metadata=_OPTIONAL)
    without_limit: tuple[str, ...] = field(default=(), metadata=_OPTIONAL)
    """The tests that don't say how many faults they inject."""

    @property
    def downtimes(self) -> dict[str, int]:
        return {guest.id: guest.downtime for guest in self.guests}


@dataclass(frozen=True, slots=True)
class HitGuest:
    """A guest that goes down with a target."""

    id: str
    name: str
    ha: bool
    listed: bool
    permitted: bool
    test_guest: bool = field(default=False, metadata=_OPTIONAL)


@dataclass(frozen=True, slots=True)
class Target:
    name: str
    guests: tuple[HitGuest, ...] | None = field(default=None, metadata=_OPTIONAL)
    """None if only the plan's ``down`` has them."""


@dataclass(frozen=True, slots=True)
class OwnFault:
    """A fault that the site has defined by shell commands."""

    family: str
    resets_node: bool
    inject: str
    undo: str
    healthy: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanEntry:
    """One test of a plan."""

    id: str
    title: str
    role: str | None
    destructive: bool
    blast: str
    breaks: tuple[str, ...]
    families: tuple[str, ...]
    expected_seconds: float
    site_reset: bool
    targets: tuple[Target, ...]
    may: tuple[str, ...] = ()
    combined: bool = False
    spares_guests: bool = False
    second_node: bool = False
    event: str | None = None
    risk: str = ""
    in_a_row: int | None = field(default=None, metadata=_OPTIONAL)
    emptied: bool = field(default=False, metadata=_OPTIONAL)
    shell_faults: Mapping[str, OwnFault] | None = field(default=None, metadata=_OPTIONAL)

    @property
    def target_names(self) -> tuple[str, ...]:
        return tuple(target.name for target in self.targets)

    @property
    def event_id(self) -> str:
        """The id of the event that the test judges, or its own if it shares none."""
        return self.event or self.id

    @property
    def only_restores(self) -> bool:
        return self.families == ("restore",)


@dataclass(frozen=True, slots=True)
class EmptiedNode:
    """How production leaves one node."""

    node: str
    moves: Mapping[str, str]
    """Guest → its target."""
    stops: Mapping[str, str]
    """Guest that restarts or is shut down → why."""
    kept: tuple[str, ...] = field(default=(), metadata=_OPTIONAL)
    crowded: tuple[str, ...] = field(default=(), metadata=_OPTIONAL)
    for_memory: tuple[str, ...] = field(default=(), metadata=_OPTIONAL)
    elsewhere: tuple[str, ...] = field(default=(), metadata=_OPTIONAL)
    """Those of ``for_memory`` that make room on another node."""
    restarts: tuple[str, ...] = field(default=(), metadata=_OPTIONAL)
    downtime: Mapping[str, int] | None = field(default=None, metadata=_OPTIONAL)
    """Of a later run: guest that stops → its seconds."""

    @property
    def shutdowns(self) -> list[str]:
        return sorted(self.stops.keys() - self.moves.keys())


@dataclass(frozen=True, slots=True)
class ComingGuest:
    """A test guest."""

    id: str
    node: str
    storage: str


@dataclass(frozen=True, slots=True)
class AnnouncedTrial:
    id: str
    consent: str
    """The word that ``consent.faults`` must have."""
    lines: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class LeftOutTest:
    id: str
    title: str = ""
    reason: str = ""
    finding: Mapping[str, Any] | None = field(default=None, metadata=_OPTIONAL)
    """The reason, as ``Finding.to_json`` returns it."""

    @property
    def remedy(self) -> str:
        return Finding.from_json(self.finding).remedy if self.finding else ""


@dataclass(frozen=True, slots=True)
class Gap:
    """A classic test, node or guest that the acceptance record lacks."""

    id: str
    name: str
    why: str
    remedy: str


@dataclass(frozen=True, slots=True)
class ConsentPeriod:
    """Two moments in ISO format."""

    not_before: str
    not_after: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RunPlan:
    """What a run would do. It doesn't say whether the consent grants that, which depends on the time."""

    schema: int = SCHEMA
    site: str
    simulated: bool
    inventory: str
    inventory_sha256: str
    cluster: str
    nodes: tuple[str, ...]
    node_digest: str
    connected: bool
    window: ConsentPeriod | None
    recurring: str | None = field(default=None, metadata=_OPTIONAL)
    scope: str
    tests: tuple[PlanEntry, ...]
    down: Mapping[str, tuple[HitGuest, ...]] = field(default_factory=dict)
    """Target → the guests that go down with it."""
    expected_seconds: float = 0
    unplaced: tuple[str, ...] = ()
    not_selected: tuple[LeftOutTest, ...] = ()
    not_applicable: tuple[LeftOutTest, ...] = ()
    waived: tuple[LeftOutTest, ...] = ()
    unprovable: tuple[LeftOutTest, ...] = ()
    not_granted: tuple[LeftOutTest, ...] = ()
    production: str = "all"
    """The JSON has this and the next three only if there are test guests."""
    test_guests: tuple[ComingGuest, ...] = ()
    emptied: tuple[EmptiedNode, ...] = ()
    trials: tuple[AnnouncedTrial, ...] = ()
    update: tuple[str, ...] = field(default=(), metadata=_OPTIONAL)
    later_turns: tuple[EmptiedNode, ...] = field(default=(), metadata=_OPTIONAL)
    price: Price | None = field(default=None, metadata=_OPTIONAL)
    risks: tuple[str, ...] | None = field(default=None, metadata=_OPTIONAL)
    stays_unproven: tuple[Gap, ...] | None = field(default=None, metadata=_OPTIONAL)
    """Only of a whole acceptance."""

    @property
    def destructive_tests(self) -> list[PlanEntry]:
        return [test for test in self.tests if test.destructive]

    @property
    def targets_by_test(self) -> dict[str, tuple[str, ...]]:
        return {test.id: test.target_names for test in self.tests}

    def guests_down(self, test: PlanEntry, target: Target) -> tuple[HitGuest, ...]:
        """Return the guests that go down if the test hits that target. On an emptied node, only test guests do."""
        if target.guests is not None:
            return target.guests
        if test.only_restores:  # a copy is made beside the guest, which goes on
            return ()
        return tuple(guest for guest in self.down.get(target.name, ()) if guest.test_guest or not test.emptied)

    def to_json(self) -> dict[str, Any]:
        stored: dict[str, Any] = _as_json(self)
        if not (self.test_guests or self.trials):
            for key in ("production", "test_guests", "emptied", "trials"):
                del stored[key]
        return stored


def _as_json(value: Any) -> Any:
    """Convert dataclasses and collections to JSON data. An optional field is left out while it has its default."""
    if isinstance(value, tuple | list):
        return [_as_json(member) for member in value]
    if isinstance(value, Mapping):
        return {key: _as_json(member) for key, member in value.items()}
    if not is_dataclass(value):
        return value
    stored = {}
    for declared in fields(value):
        member = getattr(value, declared.name)
        if not (declared.metadata.get("optional") and member == declared.default):
            stored[declared.name] = _as_json(member)
    return stored

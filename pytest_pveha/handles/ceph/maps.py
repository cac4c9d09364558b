"""Ceph's maps as values: the places of OSDs, pools, CRUSH rules, and the OSDs of each placement group.

Shapes: ``ceph … -f json``, recorded on 16.2.15; Ceph's documentation (CRUSH Maps, Pools, Placement Groups).
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from math import prod

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject

NONE = 0x7FFFFFFF
"""Stands for a missing OSD in CRUSH's results (CRUSH_ITEM_NONE)."""
_REPLICATED = 1
_ERASURE = 3
_DEEPEST = 16
"""Deepest nesting of buckets; more means a loop."""


@dataclass(frozen=True, slots=True)
class Osd:
    """An OSD in the OSD map."""

    id: int
    up: bool
    in_: bool
    weight: float
    """The reweight value: 0 is out, 1 is full weight."""
    public: str = ""
    """Its address for clients; empty if it has none now."""
    back: str = ""
    """Its address for the other OSDs."""
    up_from: int = 0
    """The epoch of the map since which it has been up. A new one means that it restarted or returned."""
    noout: bool = False
    """Whether this OSD itself has that flag."""


@dataclass(frozen=True, slots=True)
class Pool:
    """A pool and its guarantees."""

    id: int
    name: str
    size: int
    min_size: int
    rule: int
    pg_num: int
    needed: int = 1
    """Copies, or pieces of an erasure-coded pool, that are needed to read data."""
    erasure: bool = False
    for_rbd: bool = False
    quota_bytes: int = 0
    quota_objects: int = 0
    """0 means no quota."""


@dataclass(frozen=True, slots=True)
class OsdMap:
    """``ceph osd dump``: OSDs, pools, flags and ratios."""

    osds: Mapping[int, Osd]
    pools: Mapping[int, Pool]
    flags: frozenset[str]
    nearfull: float
    backfillfull: float
    full: float
    epoch: int = 0
    """Ceph counts it up with every change of the map; 0 if unknown."""


@dataclass(frozen=True, slots=True)
class CrushPlace:
    """An OSD's place in the CRUSH map."""

    where: Mapping[str, str]
    """The buckets above it by type, such as ``{"host": "pve1", "root": "default"}``."""
    device_class: str
    weight: float
    """The CRUSH weight: usually the size in TiB."""

    @property
    def host(self) -> str:
        """Return the host; empty if there is none above it."""
        return self.where.get("host", "")


@dataclass(frozen=True, slots=True)
class CrushStep:
    """A choice step of a rule: ``count`` buckets of that type (0: as many as copies; negative: so many fewer)."""

    count: int
    type: str


@dataclass(frozen=True, slots=True)
class Take:
    """A part of a rule: the bucket to start from, the device class, and the choices."""

    root: str
    device_class: str
    """Empty for any class."""
    steps: tuple[CrushStep, ...]

    @property
    def failure_domain(self) -> str:
        """Return the widest bucket type that holds at most one copy: the first step after which all choose only one."""
        for at, step in enumerate(self.steps):
            if all(later.count == 1 for later in self.steps[at + 1 :]):
                return step.type
        return self.steps[-1].type

    def copies(self, size: int) -> int:
        """Return how many of ``size`` copies this part places."""
        return min(size, prod(step.count if step.count > 0 else max(0, size + step.count) for step in self.steps))


@dataclass(frozen=True, slots=True)
class CrushRule:
    """A CRUSH rule. A rule with several parts takes several times, as in stretch mode with two copies per room."""

    id: int
    name: str
    takes: tuple[Take, ...]

    @property
    def failure_domain(self) -> str:
        """Return the widest bucket type that holds at most one copy; ``osd`` if the rule's parts may share a bucket."""
        kinds, roots = ({getattr(take, name) for take in self.takes} for name in ("failure_domain", "root"))
        return self.takes[0].failure_domain if len(kinds) == 1 and len(roots) == len(self.takes) else "osd"

    def parts(self, size: int) -> tuple[tuple[Take, int], ...]:
        """Return each part with the number of copies that it places, in order."""
        parts = []
        left = size
        for take in self.takes:
            parts.append((take, min(left, take.copies(size))))
            left -= parts[-1][1]
        return tuple(parts)


@dataclass(frozen=True, slots=True)
class Pg:
    """A placement group: the OSDs that should have it (``up``), and those that serve it (``acting``)."""

    id: str
    state: str
    up: tuple[int, ...]
    acting: tuple[int, ...]

    @property
    def pool(self) -> int:
        return int(self.id.partition(".")[0])


@dataclass(frozen=True, slots=True)
class OsdUsage:
    """An OSD's size and use in bytes."""

    total: int
    used: int


@dataclass(frozen=True, slots=True)
class Mons:
    """The mons, the quorum among them, and its leader."""

    names: tuple[str, ...]
    quorum: tuple[str, ...]
    leader: str
    addresses: Mapping[str, str]


def osd_map_of(body: JsonObject) -> OsdMap:
    """Parse ``ceph osd dump``."""
    profiles = {name: profile for name, profile in body.part("erasure_code_profiles").parts()}
    return OsdMap(
        osds={row.count("osd"): _osd(row) for row in body.rows("osds")},
        pools={row.count("pool"): _pool(row, profiles) for row in body.rows("pools")},
        flags=frozenset(word for word in body.word("flags").split(",") if word),
        nearfull=body.number("nearfull_ratio"),
        backfillfull=body.number("backfillfull_ratio"),
        full=body.number("full_ratio"),
        epoch=body.count("epoch", 0),
    )


def _osd(row: JsonObject) -> Osd:
    public, back = (_address(row, kind) for kind in ("public_addr", "cluster_addr"))
    return Osd(
        id=row.count("osd"),
        up=row.truth("up"),
        in_=row.truth("in"),
        weight=row.number("weight"),
        public=public,
        back=back,
        up_from=row.count("up_from", 0),
        noout="noout" in row.words("state"),
    )


def _address(row: JsonObject, key: str) -> str:
    """Return the IP address of ``10.0.0.1:6805/1965`` or ``[fd00::1]:6805/1965``.

    An OSD that was never up has ``:/0`` or ``-``; for these the result is empty.
    """
    host = row.word(key, "").rpartition("/")[0].rpartition(":")[0].strip("[]")
    try:
        return str(ip_address(host))
    except ValueError:
        return ""


def _pool(row: JsonObject, profiles: Mapping[str, JsonObject]) -> Pool:
    erasure = row.count("type") == _ERASURE
    needed = 1
    if erasure:
        name = row.word("erasure_code_profile", "")
        if name not in profiles:
            raise ProtocolError(f"{row.where}: its erasure code profile {name[:60]!r} is missing")
        needed = profiles[name].count("k")
    elif row.count("type") != _REPLICATED:
        raise ProtocolError(f"{row.where}: pools of type {row.count('type')} are not supported")
    size = row.count("size")
    min_size = row.count("min_size")
    if not 0 < min_size <= size:
        raise ProtocolError(f"{row.where}: min_size {min_size} and size {size} contradict each other")
    return Pool(
        id=row.count("pool"),
        name=row.word("pool_name"),
        size=size,
        min_size=min_size,
        rule=row.count("crush_rule"),
        pg_num=row.count("pg_num"),
        needed=needed,
        erasure=erasure,
        for_rbd="rbd" in row.part("application_metadata").values,
        quota_bytes=row.count("quota_max_bytes", 0),
        quota_objects=row.count("quota_max_objects", 0),
    )


def places_of(body: JsonObject) -> dict[int, CrushPlace]:
    """Parse ``ceph osd tree``: the place of every OSD below a bucket."""
    rows = {row.id("id"): row for row in body.rows("nodes")}
    children = {number: row.ids("children") for number, row in rows.items() if "children" in row.values}
    has_parent = {child for ids in children.values() for child in ids}
    places: dict[int, CrushPlace] = {}

    def walk(number: int, above: Mapping[str, str], depth: int) -> None:
        if number not in rows or depth > _DEEPEST:
            raise ProtocolError(f"{body.where}: bucket or OSD {number} has no parent, or is inside itself")
        row = rows[number]
        if row.word("type") == "osd":
            places[number] = CrushPlace(above, row.word("device_class", ""), row.number("crush_weight"))
            return
        here = {**above, row.word("type"): row.word("name")}
        for child in children.get(number, ()):
            walk(child, here, depth + 1)

    for number in rows:
        if number not in has_parent:
            walk(number, {}, 0)
    return places


def rules_of(rows: Iterable[JsonObject]) -> dict[int, CrushRule]:
    """Parse ``ceph osd crush rule dump``."""
    return {rule.id: rule for rule in map(_rule, rows)}


def _rule(row: JsonObject) -> CrushRule:
    """Parse one CRUSH rule. Each ``take`` step begins a part, and the ``choose`` steps after it belong to that part."""
    parts: list[tuple[str, list[CrushStep]]] = []
    for step in row.rows("steps"):
        operation = step.word("op")
        if operation == "take":
            parts.append((step.word("item_name"), []))
        elif operation.startswith("choose") and parts:
            parts[-1][1].append(CrushStep(_signed(step, "num"), step.word("type")))
    if not parts or not all(root and steps for root, steps in parts):
        raise ProtocolError(f"{row.where}: rule {row.word('rule_name', '?')[:60]!r} takes or chooses nothing")
    takes = []
    for root, steps in parts:
        bucket, _, device_class = root.partition("~")  # Ceph appends a device class to the name, as in default~ssd
        takes.append(Take(bucket, device_class, tuple(steps)))
    return CrushRule(row.count("rule_id"), row.word("rule_name"), tuple(takes))


def _signed(row: JsonObject, key: str) -> int:
    value = row.values.get(key)
    if type(value) is not int or abs(value) > 1000:
        raise ProtocolError(f"{row.where}: {key} is no small whole number")
    return value


def pgs_of(rows: Iterable[JsonObject]) -> tuple[Pg, ...]:
    """Parse ``ceph pg dump pgs_brief``."""
    return tuple(
        Pg(_pg_id(row), row.word("state"), _members(row.ids("up")), _members(row.ids("acting"))) for row in rows
    )


def _pg_id(row: JsonObject) -> str:
    pg_id = row.word("pgid")
    pool, dot, number = pg_id.partition(".")
    if not (dot and pool.isdigit() and number):
        raise ProtocolError(f"{row.where}: {pg_id[:60]!r} names no placement group")
    return pg_id


def _members(ids: Iterable[int]) -> tuple[int, ...]:
    return tuple(osd for osd in ids if 0 <= osd != NONE)


def osd_usage_of(rows: Iterable[JsonObject]) -> dict[int, OsdUsage]:
    """Parse ``ceph osd df``, which gives sizes in KiB."""
    return {
        row.count("id"): OsdUsage(row.count("kb") * 1024, row.count("kb_used") * 1024)
        for row in rows
        if row.word("type", "osd") == "osd"
    }


def stored_of(body: JsonObject) -> dict[int, int]:
    """Parse ``ceph df``: the bytes that each pool's users have stored, without copies."""
    return {row.count("id"): row.part("stats", needed=True).count("stored") for row in body.rows("pools")}


def mons_of(body: JsonObject) -> Mons:
    """Parse ``ceph quorum_status``."""
    rows = body.part("monmap", needed=True).rows("mons")
    addresses = {row.word("name"): _address(row, "public_addr") for row in rows}
    return Mons(tuple(addresses), body.words("quorum_names"), body.word("quorum_leader_name", ""), addresses)

"""Predict from Ceph's maps what the loss of OSDs would cost. Pure.

A placement group with fewer live copies than its pool's ``size`` is undersized and serves on; with fewer than
``min_size`` it serves nothing; with none (of an erasure-coded pool: fewer than k pieces) it cannot be read. It becomes
whole again only where the CRUSH rule has a place for every copy. Source: Ceph's documentation, Placement Group States,
CRUSH Maps, Monitor Config Reference.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_pveha.handles.ceph.maps import CrushPlace, CrushRule, CrushStep, OsdMap, OsdUsage, Pg, Pool, Take
from pytest_pveha.handles.ceph.status import serves
from pytest_pveha.terms.sizes import gib

MIN_IN = 0.75
"""Share of OSDs that are in, below which mons mark no more of them out by themselves (mon_osd_min_in_ratio)."""

NOT_MARKED_OUT = ("rack", "row", "pdu", "pod", "room", "datacenter", "zone", "region")
"""Buckets that are not marked out by themselves when all of one is down (mon_osd_down_out_subtree_limit)."""

ASSUMED_RATE = 20 * 2**20
"""Bytes per second that one OSD receives in a rebuild, until that was measured."""

_KNOWN = frozenset({"active", "clean", "undersized", "degraded", "scrubbing", "deep", "snaptrim", "snaptrim_wait"})
"""Parts of a state in which every acting OSD has a whole copy."""


@dataclass(frozen=True, slots=True)
class CephMap:
    """Ceph's maps, as far as a prediction needs them."""

    osd_map: OsdMap
    places: Mapping[int, CrushPlace]
    rules: Mapping[int, CrushRule]
    pgs: tuple[Pg, ...]
    rooms: Mapping[int, OsdUsage]
    """OSD → its size and its used bytes, by ``osd df``."""
    stored: Mapping[int, int]
    """Pool → bytes that its users have stored."""

    def osds_of(self, kind: str, *names: str) -> frozenset[int]:
        """Return the OSDs below these buckets, such as ``osds_of("host", "pve1")``."""
        return frozenset(osd for osd, place in self.places.items() if place.where.get(kind) in names)

    def domains(self, kind: str) -> dict[str, frozenset[int]]:
        """Return every bucket of that type that has OSDs."""
        domains: dict[str, set[int]] = {}
        for osd, place in self.places.items():
            if kind in place.where:
                domains.setdefault(place.where[kind], set()).add(osd)
        return {name: frozenset(osds) for name, osds in sorted(domains.items())}

    def largest(self, kind: str) -> tuple[str, frozenset[int]] | None:
        """Return the bucket of that type with the most data; None if there is none."""
        domains = self.domains(kind)
        if not domains:
            return None
        fullest = max(domains, key=lambda name: sum(self.rooms[osd].used for osd in domains[name] if osd in self.rooms))
        return fullest, domains[fullest]

    @property
    def gaps(self) -> tuple[str, ...]:
        """Describe what is in one map and missing in another. No prediction is possible from such maps."""
        serving = sorted(osd.id for osd in self.osd_map.osds.values() if osd.up and osd.in_)
        pg_counts = Counter(pg.pool for pg in self.pgs)
        return (
            *(f"osd.{osd} is not in `osd tree`" for osd in serving if osd not in self.places),
            *(f"osd.{osd} is not in `osd df`" for osd in serving if osd not in self.rooms),
            *(f"pool {pool.name} is not in `df`" for pool in self.osd_map.pools.values() if pool.id not in self.stored),
            *(
                f"{pg_counts[pool.id]} of {pool.pg_num} placement groups of pool {pool.name} are told"
                for pool in self.osd_map.pools.values()
                if pg_counts[pool.id] < pool.pg_num
            ),
        )

    @property
    def up(self) -> frozenset[int]:
        """The OSDs that serve."""
        return frozenset(osd.id for osd in self.osd_map.osds.values() if osd.up)


@dataclass(frozen=True, slots=True)
class Prediction:
    """What is left without these OSDs. Placement groups are given by their ids."""

    osds: frozenset[int]
    undersized: tuple[str, ...]
    """Groups that lack copies and serve."""
    inactive: tuple[str, ...]
    """Groups that do not serve until OSDs return or copies were rebuilt elsewhere."""
    unreadable: tuple[str, ...]
    """Groups without a readable copy."""
    unsure: tuple[str, ...]
    """Groups in a state that does not say which OSDs have a whole copy."""
    no_place: tuple[str, ...]
    """Why pools cannot become whole without the lost OSDs, a text for each pool."""
    stays_in: frozenset[int]
    """Lost OSDs that the mons would not mark out by themselves, so that their data is not rebuilt."""
    rebuild_bytes: int
    receivers: int
    """OSDs that can receive rebuilt copies."""
    fill: float
    """How full the fullest failure domain is after the rebuild."""
    fullest: float
    """How full the fullest OSD is after the rebuild."""

    @property
    def serves(self) -> bool | None:
        """Whether every placement group goes on serving; None if that cannot be told."""
        if self.inactive:
            return False
        return None if self.unsure else True

    @property
    def clean_again(self) -> bool:
        """Whether Ceph becomes whole by itself without the lost OSDs."""
        return not (self.no_place or self.stays_in or self.unreadable or self.unsure)

    def seconds(self, rate: float = ASSUMED_RATE) -> float:
        """Return how long the rebuild takes, if each receiving OSD takes in so many bytes per second."""
        return 0.0 if not self.rebuild_bytes else self.rebuild_bytes / (rate * max(1, self.receivers))

    @property
    def in_words(self) -> str:
        """The prediction, for messages."""
        groups = [f"{len(pgs)} {word}" for word, pgs in self._groups if pgs]
        gone = ", ".join(f"osd.{osd}" for osd in sorted(self.osds)) or "nothing"
        outlook = "; ".join(self.no_place) if self.no_place else f"{gib(self.rebuild_bytes)} to rebuild"
        if self.stays_in:
            outlook += f"; mons would not mark {', '.join(f'osd.{osd}' for osd in sorted(self.stays_in))} out"
        return f"without {gone}: {', '.join(groups) or 'no placement group is hit'}; {outlook}"

    @property
    def _groups(self) -> tuple[tuple[str, tuple[str, ...]], ...]:
        return (
            ("unreadable", self.unreadable),
            ("inactive", tuple(pg for pg in self.inactive if pg not in self.unreadable)),
            ("active+undersized", self.undersized),
            ("in an unknown state", self.unsure),
        )


@dataclass(slots=True)
class _Damage:
    """The ids of the placement groups that suffer from a loss, sorted as in ``Prediction``."""

    undersized: list[str] = field(default_factory=list)
    inactive: list[str] = field(default_factory=list)
    unreadable: list[str] = field(default_factory=list)
    unsure: list[str] = field(default_factory=list)
    copies_to_rebuild: dict[int, int] = field(default_factory=dict)
    """By id, for each pool that loses a copy. Copies on OSDs that stay in aren't rebuilt."""


def without(ceph: CephMap, osds: Iterable[int], *, noout: bool = False) -> Prediction:
    """Predict what is left when these OSDs are lost, beside those that are down already.

    Args:
        noout: whether no OSD is marked out, so that nothing is rebuilt.
    """
    lost = frozenset(osds)
    stays_in = lost if noout else _not_marked_out(ceph, lost)
    damage = _damage(ceph, lost, stays_in)
    usable = frozenset(osd for osd in ceph.up - lost if ceph.osd_map.osds[osd].in_)
    why_no_place = []
    rebuilt_pools = []
    for pool in _pools_in(ceph, damage.copies_to_rebuild):
        if why := _why_no_room(ceph, pool, usable):
            why_no_place.append(why)
        elif damage.copies_to_rebuild[pool.id]:
            rebuilt_pools.append(pool)
    rebuild_bytes = sum(damage.copies_to_rebuild[pool.id] * _bytes_per_copy(ceph, pool) for pool in rebuilt_pools)
    receivers = _receivers(ceph, rebuilt_pools, usable, lost)
    # without a rebuild, no other OSD gets fuller
    fill = _fill(ceph, usable) if rebuilt_pools else _average_fill(ceph, lost)
    return Prediction(
        osds=lost,
        undersized=tuple(damage.undersized),
        inactive=tuple(damage.inactive),
        unreadable=tuple(damage.unreadable),
        unsure=tuple(damage.unsure),
        no_place=tuple(why_no_place),
        stays_in=stays_in,
        rebuild_bytes=rebuild_bytes,
        receivers=len(receivers),
        fill=fill,
        fullest=max(fill, _fullest(ceph, lost, receivers, rebuild_bytes)),
    )


def _damage(ceph: CephMap, lost: frozenset[int], stays_in: frozenset[int]) -> _Damage:
    """Classify the placement groups by the copies that they have left without the ``lost`` OSDs.

    Also count the copies to rebuild in each pool. Those on ``stays_in`` don't count: Ceph won't mark these OSDs out.
    """
    damage = _Damage()
    live = ceph.up - lost
    marked_out = lost - stays_in
    for pg in ceph.pgs:
        pool = ceph.osd_map.pools.get(pg.pool)
        live_copies = [osd for osd in pg.acting if osd in live]
        lost_copies = lost.intersection(pg.acting)
        states = set(pg.state.split("+"))
        if lost_copies:
            states.discard("laggy")  # it waits for the lost OSD until Ceph marks that down (seen on 18.2.7)
        # only in the ``_KNOWN`` states does every acting OSD have a whole copy
        if pool is None or not states <= _KNOWN:
            damage.unsure.append(pg.id)
            continue
        if lost_copies:
            damage.copies_to_rebuild[pool.id] = damage.copies_to_rebuild.get(pool.id, 0) + len(lost_copies & marked_out)
        if len(live_copies) < pool.needed:
            damage.unreadable.append(pg.id)
        if len(live_copies) < pool.min_size or not serves(pg.state):
            damage.inactive.append(pg.id)
        elif len(live_copies) < pool.size:
            damage.undersized.append(pg.id)
    return damage


@dataclass(frozen=True, slots=True)
class HostRebuild:
    """What Ceph would have to copy after the loss of a host."""

    name: str
    rebuild_bytes: int
    receivers: int
    by_itself: bool
    """Whether other hosts receive the copies. If not, the receivers are the OSDs of its replacement."""


NO_HOST = HostRebuild("", 0, 0, by_itself=False)


def host_rebuild(ceph: CephMap) -> HostRebuild:
    """Predict how many bytes Ceph copies, and to how many OSDs, after the loss of the host with the most data.

    If Ceph can't become clean without that host, a replacement with as many OSDs receives all that it held.
    """
    if (largest := ceph.largest("host")) is None:
        return NO_HOST
    name, osds = largest
    prediction = without(ceph, osds)
    if prediction.clean_again:
        return HostRebuild(name, prediction.rebuild_bytes, prediction.receivers, by_itself=True)
    pools = ceph.osd_map.pools
    held_bytes = sum(
        len(osds.intersection(pg.acting)) * _bytes_per_copy(ceph, pools[pg.pool]) for pg in ceph.pgs if pg.pool in pools
    )
    return HostRebuild(name, held_bytes, len(osds), by_itself=False)


def _pools_in(ceph: CephMap, by_pool_id: Mapping[int, int]) -> list[Pool]:
    return [pool for pool in ceph.osd_map.pools.values() if pool.id in by_pool_id]


def _bytes_per_copy(ceph: CephMap, pool: Pool) -> int:
    """Return the average bytes of one copy, or piece, of a placement group."""
    return ceph.stored.get(pool.id, 0) // pool.needed // max(1, pool.pg_num)


# --- places -----------------------------------------------------------------------------------------------------------


def _why_no_room(ceph: CephMap, pool: Pool, usable: frozenset[int]) -> str:
    """Say why these OSDs cannot have all copies of the pool; empty if they can."""
    rule = ceph.rules.get(pool.rule)
    if rule is None:
        return f"Ceph doesn't list rule {pool.rule} of pool {pool.name}"
    places = room_for(rule, pool.size, ceph.places, usable)
    if places >= pool.size:
        return ""
    return (
        f"pool {pool.name} stays undersized: with one copy per {rule.failure_domain}, {rule.name} can place only "
        f"{places} of {pool.size}"
    )


def room_for(rule: CrushRule, size: int, places: Mapping[int, CrushPlace], usable: Iterable[int]) -> int:
    """Return how many of ``size`` copies the rule can place on these OSDs."""
    return sum(
        min(copies, _fit(take.steps, [(osd, places[osd]) for osd in _candidates(take, places, usable)], size))
        for take, copies in rule.parts(size)
    )


def _candidates(take: Take, places: Mapping[int, CrushPlace], usable: Iterable[int]) -> list[int]:
    """Return the usable OSDs that this ``take`` step of a CRUSH rule can choose, by root, device class and weight."""
    return [
        osd
        for osd in sorted(usable)
        if osd in places
        and places[osd].weight > 0
        and take.root in places[osd].where.values()
        and take.device_class in ("", places[osd].device_class)
    ]


def _fit(steps: Sequence[CrushStep], below: Sequence[tuple[int, CrushPlace]], wanted: int) -> int:
    """Return how many copies these CRUSH steps can place on the OSDs ``below``, if the pool wants that many."""
    if not steps:
        return 1 if below else 0
    step, *later = steps
    # in CRUSH, 0 means as many as the pool wants, and -N that many fewer
    count = step.count if step.count > 0 else wanted + step.count
    buckets: dict[str, list[tuple[int, CrushPlace]]] = {}
    for osd, place in below:
        name = str(osd) if step.type == "osd" else place.where.get(step.type, "")
        if name:
            buckets.setdefault(name, []).append((osd, place))
    best_first = sorted((_fit(later, group, wanted) for group in buckets.values()), reverse=True)
    return sum(best_first[: max(0, count)])


def _not_marked_out(ceph: CephMap, lost: frozenset[int]) -> frozenset[int]:
    """Return the lost OSDs that the mons leave in: too few others would be in, or a whole rack or more is down."""
    down = lost | (ceph.places.keys() - ceph.up)
    staying_in: set[int] = set()
    for kind in NOT_MARKED_OUT:
        for members in ceph.domains(kind).values():
            if members <= down:  # all OSDs of this domain are down
                staying_in |= members & lost
    osd_count = len(ceph.osd_map.osds)
    in_count = sum(osd.in_ for osd in ceph.osd_map.osds.values())
    for osd in sorted(lost - staying_in):
        if not ceph.osd_map.osds[osd].in_:
            continue
        if in_count < MIN_IN * osd_count:  # the mons check this before each OSD
            staying_in.add(osd)
        else:
            in_count -= 1
    return frozenset(staying_in)


def _receivers(ceph: CephMap, pools: Iterable[Pool], usable: frozenset[int], lost: frozenset[int]) -> frozenset[int]:
    """Return the OSDs that can receive the rebuilt copies of these pools."""
    receivers: set[int] = set()
    for pool in pools:
        for take, copies in ceph.rules[pool.rule].parts(pool.size):
            if _candidates(take, ceph.places, lost):  # otherwise this part of the rule has lost no OSD
                receivers |= _receivers_of_part(ceph, take, copies, usable, lost)
    return frozenset(receivers)


def _receivers_of_part(
    ceph: CephMap, take: Take, copies: int, usable: frozenset[int], lost: frozenset[int]
) -> set[int]:
    """Return the OSDs that can receive rebuilt copies by one ``take`` step of a CRUSH rule, which places ``copies``.

    If every remaining failure domain needs a copy anyway, only the OSDs in the lost OSDs' own domains receive any.
    """
    candidates = set(_candidates(take, ceph.places, usable))
    if take.failure_domain == "osd":
        return candidates
    live_domains = {_domain_of(ceph, osd, take) for osd in candidates}
    hit_domains = {_domain_of(ceph, osd, take) for osd in lost if osd in ceph.places}
    in_hit_domains = {osd for osd in candidates if _domain_of(ceph, osd, take) in hit_domains}
    return in_hit_domains if in_hit_domains and len(live_domains) <= copies else candidates


def _domain_of(ceph: CephMap, osd: int, take: Take) -> str:
    """Return the name of the OSD's failure domain in that step of a CRUSH rule, such as its host."""
    return str(osd) if take.failure_domain == "osd" else ceph.places[osd].where.get(take.failure_domain, "")


# --- bytes ------------------------------------------------------------------------------------------------------------


def _average_fill(ceph: CephMap, lost: frozenset[int]) -> float:
    """Return how full the other OSDs are on average."""
    left = [room.used / room.total for osd, room in ceph.rooms.items() if room.total and osd not in lost]
    return sum(left) / len(left) if left else 0.0


def _fullest(ceph: CephMap, lost: frozenset[int], receivers: frozenset[int], added_bytes: int) -> float:
    """Return the used share (1 = full) of the fullest OSD left if the receivers split ``added_bytes`` by weight."""
    weights = {osd: ceph.places[osd].weight for osd in receivers}
    total_weight = sum(weights.values()) or 1.0
    return max(
        (
            (usage.used + added_bytes * weights.get(osd, 0.0) / total_weight) / usage.total
            for osd, usage in ceph.rooms.items()
            if usage.total and osd not in lost
        ),
        default=0.0,
    )


def _fill(ceph: CephMap, usable: frozenset[int]) -> float:
    """Return the used share (1 = full) of the fullest failure domain once the ``usable`` OSDs hold all copies.

    Each pool's bytes are spread over the domains as its CRUSH rule and the weights would do.
    """
    bytes_by_domain: dict[tuple[str, str], float] = {}  # by the domain's type and name
    osds_by_domain: dict[tuple[str, str], set[int]] = {}
    all_copies_bytes = 0.0
    for pool in ceph.osd_map.pools.values():
        rule = ceph.rules.get(pool.rule)
        if rule is None:
            continue
        copy_bytes = ceph.stored.get(pool.id, 0) / pool.needed  # one replica, or one erasure-coded shard
        all_copies_bytes += copy_bytes * pool.size
        for take, copies in rule.parts(pool.size):
            for name, osds, share in _domains_with_shares(ceph, take, copies, usable):
                domain = take.failure_domain, name
                bytes_by_domain[domain] = bytes_by_domain.get(domain, 0.0) + share * copy_bytes
                osds_by_domain.setdefault(domain, set()).update(osds)

    usages = {osd: usage for osd, usage in ceph.rooms.items() if usage.total}
    used = sum(usage.used for usage in usages.values())
    # OSDs use more than the copies' bytes, such as for metadata
    overhead = max(1.0, used / all_copies_bytes) if all_copies_bytes else 1.0
    fills = []
    for domain, osds in osds_by_domain.items():
        if capacity := sum(usages[osd].total for osd in osds if osd in usages):
            fills.append(bytes_by_domain[domain] * overhead / capacity)
    return max(fills, default=0.0)


def _domains_with_shares(
    ceph: CephMap, take: Take, copies: int, usable: frozenset[int]
) -> list[tuple[str, set[int], float]]:
    """Return each failure domain that this step of a rule can choose: its name, its OSDs, and its chance of a copy."""
    osds_by_name: dict[str, set[int]] = {}
    for osd in _candidates(take, ceph.places, usable):
        osds_by_name.setdefault(_domain_of(ceph, osd, take), set()).add(osd)
    weights = {name: sum(ceph.places[osd].weight for osd in osds) for name, osds in osds_by_name.items()}
    return [(name, osds_by_name[name], share) for name, share in _shares(weights, copies).items()]


def _shares(weights: Mapping[str, float], size: int) -> dict[str, float]:
    """Return the probability that each failure domain holds one of ``size`` copies.

    Copies are shared by weight. A domain holds at most one, so its excess goes to the other domains.
    """
    shares: dict[str, float] = {}
    copies_left = float(size)
    uncapped = {name: weight for name, weight in weights.items() if weight > 0}
    while uncapped:
        total = sum(uncapped.values())
        capped = [name for name, weight in uncapped.items() if copies_left * weight / total >= 1]
        if not capped:
            return shares | {name: copies_left * weight / total for name, weight in uncapped.items()}
        for name in capped:
            shares[name] = 1.0
            del uncapped[name]
        copies_left = max(0.0, size - float(sum(shares.values())))
    return shares

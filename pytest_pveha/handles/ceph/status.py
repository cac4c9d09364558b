"""The content of ``ceph status``, from REST or from the command."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_pveha.handles.json_reply import JsonObject, once

_BESIDE_CLEAN = frozenset({"scrubbing", "deep", "snaptrim", "snaptrim_wait"})
"""Maintenance that a healthy placement group may undergo (Ceph's documentation, Placement Group States)."""
_REBALANCING = frozenset({"remapped", "backfill_wait", "backfilling", "forced_backfill"})
"""States in which data moves to other OSDs. A placement group that lacks a copy is also degraded or undersized."""


def serves(state: str) -> bool:
    """Return whether a placement group in that state serves IO. No OSD has confirmed a ``stale`` state recently."""
    words = state.split("+")
    return "active" in words and "stale" not in words


def whole(state: str) -> bool:
    """Return whether the state is active+clean, scrubbing or not."""
    return set(state.split("+")) - _BESIDE_CLEAN == {"active", "clean"}


@dataclass(frozen=True, slots=True)
class CephStatus:
    """``ceph status``. Judge availability by PG states: health lags by tens of seconds (seen on Pacific)."""

    health: str
    checks: tuple[str, ...]
    quorum: tuple[str, ...]
    mons: int
    osds: int
    osds_up: int
    osds_in: int
    pgs: Mapping[str, int]
    """Number of placement groups by state, such as ``active+clean``."""
    messages: Mapping[str, str] = field(default_factory=dict)
    """Each check's message."""
    expected: int | None = None
    """The total number of placement groups by Ceph's own count; None if unknown."""
    degraded: int = 0
    """Missing copies of objects."""
    misplaced: int = 0
    muted: tuple[str, ...] = ()
    """Muted checks (``ceph health mute``), whether they complain now or not. They don't affect ``health``."""
    recovery_rate: int = 0
    """Bytes rebuilt per second, by Ceph's smoothed count."""
    epoch: int = 0
    """The epoch of the OSD map. A new one means that OSDs, flags or pools changed."""
    errors: frozenset[str] = frozenset()
    """Unmuted checks of the severity HEALTH_ERR. Any of them makes ``health`` HEALTH_ERR."""
    standbys: int | None = None
    """Managers that can replace the active one; None if unknown."""

    @property
    def inactive(self) -> int:
        """Return the number of placement groups that don't serve IO."""
        return sum(count for state, count in self.pgs.items() if not serves(state))

    @property
    def told_all(self) -> bool:
        """Return whether the status covers all placement groups, and at least one."""
        counted = sum(self.pgs.values())
        return counted > 0 and self.expected in (None, counted)

    @property
    def clean(self) -> bool:
        """Return whether every placement group is active+clean; False if there are none, or some are missing.

        The states may be older than the OSD map. ``observe.ceph_facts.ceph_map.whole`` checks that.
        """
        return self.told_all and all(whole(state) for state in self.pgs)

    @property
    def has_all_copies(self) -> bool:
        """Return whether every placement group serves IO with all its copies, which may be moving to other OSDs."""
        harmless = {"active", "clean", *_BESIDE_CLEAN, *_REBALANCING}
        if not self.told_all or self.inactive or self.degraded:
            return False
        return all(harmless.issuperset(state.split("+")) for state in self.pgs)

    @property
    def in_words(self) -> str:
        """Return the states, most frequent first."""
        rows = sorted(self.pgs.items(), key=lambda row: (-row[1], row[0]))
        return ", ".join(f"{count} {state}" for state, count in rows) or "no placement group is listed"


def _muted(health: JsonObject, checks: Mapping[str, JsonObject]) -> tuple[str, ...]:
    """Combine the list of all mutes with each check's own flag."""
    listed = {row.word("code") for row in health.rows("mutes")} if "mutes" in health.values else set()
    return tuple(sorted(listed | {name for name, check in checks.items() if check.truth("muted", False)}))


def _is_error(check: JsonObject) -> bool:
    return check.word("severity", "") == "HEALTH_ERR" and not check.truth("muted", False)


def status_of(body: JsonObject) -> CephStatus:
    """Parse the status. Before Octopus, Ceph nests the osdmap once more.

    Keys at zero may be absent (seen on 16.2.15).
    """
    health, osdmap, monmap = (body.part(name, needed=True) for name in ("health", "osdmap", "monmap"))
    if "osdmap" in osdmap.values:
        osdmap = osdmap.part("osdmap", needed=True)
    pgmap = body.part("pgmap", needed=True)
    states = pgmap.rows("pgs_by_state")
    managers = body.part("mgrmap")
    checks = dict(health.part("checks").parts())
    return CephStatus(
        health=health.word("status"),
        checks=tuple(sorted(checks)),
        quorum=body.words("quorum_names"),
        # PVE gives the full monmap, `ceph status` only a count
        mons=len(monmap.rows("mons")) if "mons" in monmap.values else monmap.count("num_mons"),
        osds=osdmap.count("num_osds"),
        osds_up=osdmap.count("num_up_osds"),
        osds_in=osdmap.count("num_in_osds"),
        pgs=once(((row.word("state_name"), row.count("count")) for row in states), body.where),
        messages={name: check.part("summary").word("message", "") for name, check in sorted(checks.items())},
        expected=pgmap.count("num_pgs") if "num_pgs" in pgmap.values else None,
        degraded=pgmap.count("degraded_objects", 0),
        misplaced=pgmap.count("misplaced_objects", 0),
        muted=_muted(health, checks),
        recovery_rate=pgmap.count("recovering_bytes_per_sec", 0),
        epoch=osdmap.count("epoch"),
        errors=frozenset(name for name, check in checks.items() if _is_error(check)),
        standbys=managers.count("num_standbys") if "num_standbys" in managers.values else None,
    )

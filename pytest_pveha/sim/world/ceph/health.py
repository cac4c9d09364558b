"""Health checks: the mons' complaints about the map, their own state and the manager's last report.

Texts and codes: Ceph's documentation ("Health checks") and its health output as known from Pacific on. The mons
complain about a group that is inactive or undersized after a minute (mon_pg_stuck_threshold), about an idle one at
once. So they may report one inactive group while all are (measured on Pacific).
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.ceph_spec import COMPLAINTS
from pytest_pveha.sim.world.ceph.digest import PgRow
lazy from pytest_pveha.sim.world.ceph.cluster import Ceph

OK = "HEALTH_OK"
WARN = "HEALTH_WARN"
ERR = "HEALTH_ERR"
_STUCK = 60 * SECOND
_SHOWN = 50
"""How many lines of detail on placement groups are shown (mon_health_max_detail)."""


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """One complaint."""

    code: str
    severity: str
    message: str
    count: int
    detail: tuple[str, ...] = ()


class Health:
    """The complaints of one cluster at this moment."""

    def __init__(self, ceph: Ceph) -> None:
        self._ceph = ceph
        self._now = ceph.world.timeline.now

    @cached_property
    def checks(self) -> list[HealthCheck]:
        """All complaints by code, muted or not."""
        kinds: tuple[Callable[[], Iterator[HealthCheck]], ...] = (
            self._mons,
            self._managers,
            self._flags,
            self._osds,
            self._fullness,
            self._groups,
            self._pools,
            self._slow,
            self._stretch,
            self._standing,
        )
        return sorted((check for kind in kinds for check in kind()), key=lambda check: check.code)

    def status(self) -> str:
        """Return the worst status of those that aren't muted."""
        severities = {check.severity for check in self.checks if check.code not in self._ceph.muted}
        return next((word for word in (ERR, WARN) if word in severities), OK)

    # the checks by kind

    def _mons(self) -> Iterator[HealthCheck]:
        mons = self._ceph.mons
        missing = [mon for name, mon in mons.all.items() if name not in mons.quorum]
        if missing:
            text = f"{len(missing)}/{len(mons.all)} mons down, quorum {','.join(mons.quorum)}"
            detail = tuple(
                f"mon.{mon.name} (rank {mon.rank}) addr [v2:{mon.address}:3300/0,v1:{mon.address}:6789/0] is down "
                "(out of quorum)"
                for mon in missing
            )
            yield HealthCheck("MON_DOWN", WARN, text, len(missing), detail)
        if skewed := mons.skewed():
            text = f"clock skew detected on {', '.join(f'mon.{name}' for name in skewed)}"
            detail = tuple(
                f"mon.{name} clock skew {abs(by):.6g}s > max 0.05s (latency 0.0005s)" for name, by in skewed.items()
            )
            yield HealthCheck("MON_CLOCK_SKEW", WARN, text, len(skewed), detail)

    def _managers(self) -> Iterator[HealthCheck]:
        if self._ceph.managers.hosts and not self._ceph.managers.active:
            yield HealthCheck("MGR_DOWN", WARN, "no active mgr", 0)

    def _flags(self) -> Iterator[HealthCheck]:
        ceph = self._ceph
        words = [*(("pauserd", "pausewr") if "pause" in ceph.flags else ()), *sorted(ceph.flags - {"pause"})]
        if words:
            yield HealthCheck("OSDMAP_FLAGS", WARN, f"{','.join(words)} flag(s) set", 1)
        flagged = [osd for osd in ceph.osds.values() if osd.flags]
        if flagged:
            text = f"{len(flagged)} OSDs or CRUSH {{nodes, device-classes}} have {{NOUP,NODOWN,NOIN,NOOUT}} flags set"
            detail = tuple(f"{osd.name} has flags {','.join(sorted(osd.flags))}" for osd in flagged)
            yield HealthCheck("OSD_FLAGS", WARN, text, len(flagged), detail)

    def _osds(self) -> Iterator[HealthCheck]:
        ceph = self._ceph
        down = [osd for osd in ceph.osds.values() if not osd.up and osd.is_in]
        if not down:
            return
        detail = tuple(f"{osd.name} (root=default,host={osd.host}) is down" for osd in down)
        yield HealthCheck("OSD_DOWN", WARN, f"{len(down)} osds down", len(down), detail)
        numbers = {osd.number for osd in down}
        hosts = [host for host, osds in ceph.crush.hosts().items() if set(osds) <= numbers]
        if hosts:
            lost = sum(len(ceph.crush.hosts()[host]) for host in hosts)
            word = "host" if len(hosts) == 1 else "hosts"
            detail = tuple(f"host {host} (root=default) ({len(ceph.crush.hosts()[host])} osds) is down"
                           for host in hosts)  # fmt: skip
            yield HealthCheck("OSD_HOST_DOWN", WARN, f"{len(hosts)} {word} ({lost} osds) down", len(hosts), detail)
        yield from self._rooms(numbers)

    def _rooms(self, down: set[int]) -> Iterator[HealthCheck]:
        ceph = self._ceph
        below: dict[str, set[int]] = {}
        for number, place in ceph.crush.places.items():
            below.setdefault(place.room, set()).add(number)
        lost = {room: osds for room, osds in sorted(below.items()) if osds <= down}
        if len(below) > 1 and lost:
            kind = ceph.room_type
            count = sum(map(len, lost.values()))
            detail = tuple(f"{kind} {room} (root=default) ({len(osds)} osds) is down" for room, osds in lost.items())
            text = f"{len(lost)} {kind}{'s' * (len(lost) != 1)} ({count} osds) down"
            yield HealthCheck(f"OSD_{kind.upper()}_DOWN", WARN, text, len(lost), detail)

    def _fullness(self) -> Iterator[HealthCheck]:
        ceph = self._ceph
        kinds = (
            ("full", "OSD_FULL", ERR),
            ("backfillfull", "OSD_BACKFILLFULL", WARN),
            ("nearfull", "OSD_NEARFULL", WARN),
        )
        counted: set[int] = set()
        worst = ""
        for ratio, code, severity in kinds:
            lines = [
                osd
                for osd in ceph.osds.values()
                if osd.is_in and osd.number not in counted and osd.fullness >= ceph.ratios[ratio]
            ]
            counted |= {osd.number for osd in lines}
            if lines:
                worst = worst or ratio
                text = f"{len(lines)} {ratio} osd(s)" if ratio != "nearfull" else f"{len(lines)} nearfull osd(s)"
                detail = tuple(f"{osd.name} is {'near full' if ratio == 'nearfull' else ratio}" for osd in lines)
                yield HealthCheck(code, severity, text, len(lines), detail)
        if worst:
            code = f"POOL_{worst.upper()}"
            severity = WARN
            detail = tuple(f"pool '{name}' is {worst}" for name in ceph.pools)
            yield HealthCheck(code, severity, f"{len(ceph.pools)} pool(s) {worst}", len(ceph.pools), detail)

    def _groups(self) -> Iterator[HealthCheck]:
        report = self._ceph.digest.told
        rows = report.rows
        inactive = [
            row for row in rows
            if "active" not in row.words and (row.idle or self._now - row.unserved_since >= _STUCK)
        ]  # fmt: skip
        kinds = [
            ("inactive", inactive),
            *((word, [row for row in rows if word in row.words]) for word in ("peering", "down", "stale")),
        ]
        if parts := [f"{len(groups)} pg{'s' * (len(groups) != 1)} {kind}" for kind, groups in kinds if groups]:
            names = {row.name for _, groups in kinds for row in groups}
            bad = [row for row in rows if row.name in names]
            text = f"Reduced data availability: {', '.join(parts)}"
            yield HealthCheck("PG_AVAILABILITY", WARN, text, len(bad), self._details(bad))
        degraded = [row for row in rows if "degraded" in row.words]
        undersized = [row for row in rows if "undersized" in row.words and self._now - row.undersized_since >= _STUCK]
        if report.degraded:
            share = 100 * report.degraded / report.copies
            parts = [f"{report.degraded}/{report.copies} objects degraded ({share:.3f}%)"]
            parts += [
                f"{len(groups)} pg{'s' * (len(groups) != 1)} {kind}"
                for kind, groups in (("degraded", degraded), ("undersized", undersized))
                if groups
            ]
            text = f"Degraded data redundancy: {', '.join(parts)}"
            yield HealthCheck("PG_DEGRADED", WARN, text, len(degraded), self._details(degraded))
        full = [row for row in rows if row.words & {"backfill_toofull", "recovery_toofull"}]
        if full:
            plural = "s" * (len(full) != 1)
            text = f"Low space hindering backfill (add storage if this doesn't resolve itself): {len(full)} pg{plural} "
            yield HealthCheck("PG_BACKFILL_FULL", WARN, f"{text}backfill_toofull", len(full), self._details(full))

    @staticmethod
    def _details(rows: list[PgRow]) -> tuple[str, ...]:
        return tuple(
            f"pg {row.name} is {row.state}, acting [{','.join(map(str, row.acting))}]" for row in rows[:_SHOWN]
        )

    def _pools(self) -> Iterator[HealthCheck]:
        single = [pool.name for pool in self._ceph.pools.values() if pool.size == 1]
        if single:
            detail = tuple(f"pool '{name}' has no replicas configured" for name in single)
            text = f"{len(single)} pool(s) have no replicas configured"
            yield HealthCheck("POOL_NO_REDUNDANCY", WARN, text, len(single), detail)

    def _slow(self) -> Iterator[HealthCheck]:
        ceph = self._ceph
        seconds = ceph.io.slow_seconds()
        if seconds:
            blamed = [osd.name for osd in ceph.osds.values() if osd.up][:2]
            text = f"{8 * max(1, len(blamed))} slow ops, oldest one blocked for {round(seconds)} sec"
            yield HealthCheck("SLOW_OPS", WARN, f"{text}, daemons [{','.join(blamed)}] have slow ops.", len(blamed))
        pinged = [osd for osd in ceph.osds.values() if osd.up and self._now < osd.slow_until]
        if pinged:
            for code, word in (("OSD_SLOW_PING_TIME_BACK", "back"), ("OSD_SLOW_PING_TIME_FRONT", "front")):
                text = f"Slow OSD heartbeats on {word} (longest 26113.904ms)"
                yield HealthCheck(code, WARN, text, len(pinged))

    def _stretch(self) -> Iterator[HealthCheck]:
        if self._ceph.stretch.degraded:
            text = "We are missing stretch mode buckets, only requiring half size for pools to peer."
            yield HealthCheck("DEGRADED_STRETCH_MODE", WARN, text, 1)
        elif self._ceph.stretch.recovering:
            text = (
                "We have recovered stretch mode buckets and are waiting for data to recover before leaving that mode."
            )
            yield HealthCheck("RECOVERING_STRETCH_MODE", WARN, text, 1)

    def _standing(self) -> Iterator[HealthCheck]:
        spec = self._ceph.world.spec.ceph
        for code in spec.complaints if spec is not None else ():
            severity, text = COMPLAINTS[code]
            yield HealthCheck(code, severity, text, 1)

"""How a site's boots, migrations, replication and backups change the time that a test's mark names.

Method: contributing/planning.md, "How long it takes".
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import ceil, inf
from statistics import fmean

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.isolation import Isolation
from pytest_pveha.faults.mains import MainsCut
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.shutdown import CleanPowerOff, CleanReboot
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.cluster.cluster import MAX_WORKERS
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory.standby import ALL_TIERS
from pytest_pveha.observe.site_facts.boots import USUAL, read_boot_time
from pytest_pveha.scenario.footprint import Footprint
from pytest_pveha.staging.moves.planned_moves import at_once
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.shutdown_policies import Handling, handlings

ASSUMED = 1000.0
"""Mbit/s of a migration link that reports no speed, and of a restore."""

PAYLOAD = 0.94 * 1e6 / 8
"""Bytes per second that TCP carries for each Mbit/s of Ethernet: 1,448 of the 1,538 bytes that a frame takes."""

IN_MARKS = 30.0
"""Seconds for the migration of small guests, which the marks include."""

MARKED_RESTORE = 90.0
"""Seconds for the data of a small backup, which the marks include."""

MARKED_BOOT = 130.0
"""Seconds for a node's boot, which the marks include."""

BESIDE_FAILOVER = 210.0
SAVED_BY_RESET = 60.0
"""A node that resets itself boots while its guests fail over. The marks include so many seconds of that boot, and a
faster one saves no more than so many."""

REPLICATIONS = 150.0
"""Seconds in which replication jobs run before a power loss, and turn round twice after it: each waits for a minute."""

BATCH = 35.0
AROUND_MOVES = 30.0
"""Seconds for HA's rounds and the probes with each few guests that move, and for watching before and after all."""

ROUTE = 70.0
"""Seconds in which a test guest migrates to a node and back, and one production guest follows alone."""

RESTARTS = 45.0
"""Seconds in which a few guests stop and boot. Nothing tells beforehand how long their applications take."""

VM_RESTART = 120.0
"""Seconds that it adds if a VM shuts down and boots in place of its live migration."""

TEST_GUESTS = 60.0
SEVERAL_REPLICAS = 120.0
"""Seconds in which test guests are created and later removed, and how many more if they have several replicas."""

_CLEAN = frozenset({CleanReboot.kind, CleanPowerOff.kind})


@dataclass(frozen=True, slots=True)
class Pace:
    """What takes long on a site, in seconds. Without arguments, it is the site that the marks assume."""

    boots: Mapping[str, float] = field(default_factory=dict)
    """Node → its boot."""
    migrations: Mapping[str, float] = field(default_factory=dict)
    """Node → the migration of all its HA guests; guest → its own. Only those that take long."""
    restores: Mapping[str, float] = field(default_factory=dict, kw_only=True)
    """Guest or tier → how much longer its restore takes than the marks assume; negative for a small one."""
    policy: str = "conditional"
    """HA's shutdown policy."""
    replicating: frozenset[str] = frozenset()
    """The nodes whose HA guests are replicated."""
    memory: Mapping[str, int] = field(default_factory=dict)
    """Running VM → its bytes."""
    link: float = inf
    """Bytes per second that all migrations share."""
    limit: float = inf
    """Bytes per second of each migration."""
    workers: int = MAX_WORKERS
    one_at_a_time: bool = field(default=False, kw_only=True)
    """Whether guests leave a node one by one, because migrations share corosync's only NIC."""
    setup: float = 0.0
    """What the run as a whole needs for its test guests and trials."""
    own_replicating: frozenset[str] = frozenset()
    """The nodes whose test guests are replicated."""

    def emptied(self) -> Pace:
        """Return the pace of nodes that have only their test guests."""
        return replace(self, migrations={}, replicating=self.own_replicating)

    def transfer(self, subject: str) -> float:
        """Return the seconds in which the backup of that guest, or those of that tier, are read; 0 if unknown."""
        return self.restores[subject] + MARKED_RESTORE if subject in self.restores else 0.0

    def evacuation(self, moves: Sequence[str], stops: Sequence[str], routes: int = 0) -> float:
        """Return the seconds in which these guests leave and later return. ``routes`` counts their target nodes.

        ``moves`` migrate live, and ``stops`` shut down and boot. Both share the workers, in batches.
        """
        workers = 1 if self.one_at_a_time else self.workers
        rounds = ceil(len(moves) / workers)
        transfer = migration_time([self.memory.get(sid, 0) for sid in moves], self.link, self.limit, workers)
        live = transfer + BATCH * rounds
        stops_in_last_batch = -len(moves) % workers  # the workers that the last batch of migrations leaves free
        later_stops = RESTARTS * ceil(len(stops[stops_in_last_batch:]) / workers)
        all_stops = RESTARTS * ceil(len(stops) / workers)
        one_way = max(live + later_stops, all_stops)
        if moves or stops:
            one_way += AROUND_MOVES
        return 2 * (one_way + ROUTE * routes)

    def added(self, footprint: Footprint, marked: float, among: Sequence[str] = ()) -> float:
        """Return how many seconds longer the test takes here than its marker says (``marked``); may be negative.

        Args:
            among: the nodes that the test may hit; their average counts. If none is known, the slowest node does.
        """
        kinds = set(footprint.kinds)
        if GuestMoved.kind in kinds:
            return 2 * self.migrations.get(footprint.guest, 0.0)  # there and back
        if "standby_drill" in footprint.targets:
            return self.restores.get(ALL_TIERS, 0.0)
        if GuestRestored.kind in kinds:
            tier = footprint.targets.get("whole_tier") or footprint.targets.get("standby_tier", "")
            return self.restores.get(footprint.guest or tier, 0.0)
        by_node = self._added_by_node(_with_one_power_cut(kinds), marked)
        if footprint.node:
            return by_node.get(footprint.node, 0.0)
        if Maintenance.kind in kinds and not footprint.targets:  # it has no victim, and takes all nodes in turn
            return sum(by_node.values())
        if possible := [by_node[node] for node in among if node in by_node]:
            return fmean(possible)
        return max(by_node.values(), default=0.0)

    def _added_by_node(self, kinds: set[str], marked: float) -> dict[str, float]:
        """Return the seconds that each node's boots, migrations and replication add to a test of ``marked`` seconds."""
        with_boot = [kind for kind in kinds if _boots(kind, marked)]
        trips = self._trips(kinds) if with_boot or Maintenance.kind in kinds else 0
        # a test of only a power loss, or of its stand-in, waits for the node's replication jobs
        waits_for_replication = kinds in ({PowerCut.kind}, {MainsCut.kind}, {Isolation.kind})
        added = {}
        for node, boot in self.boots.items():
            for_boots = sum(_for_boot(kind, boot) for kind in with_boot)
            # fast boots save at most half of the marked time
            added[node] = max(for_boots, -marked / 2) + trips * self.migrations.get(node, 0.0)
            if waits_for_replication and node in self.replicating:
                added[node] += REPLICATIONS
        return added

    def _trips(self, kinds: set[str]) -> int:
        """Return how often a node's guests migrate in the test: 2 for away and home, 1 for only home, 0 if frozen."""
        possible = handlings(self.policy, reboot=CleanReboot.kind in kinds)
        if Maintenance.kind in kinds or (kinds & _CLEAN and Handling.MIGRATED in possible):
            return 2
        return 0 if kinds == {CleanReboot.kind} and possible == {Handling.FROZEN} else 1


def _with_one_power_cut(kinds: set[str]) -> set[str]:
    """Return the kinds of fault with only one of the ways to cut a node off. The node's means decide on one."""
    cuts = {kind for kind in kinds if by_kind()[kind].family == "power"}
    if not cuts:
        return kinds
    return (kinds - cuts - {Isolation.kind}) | {min(cuts)}


def _boots(kind: str, marked: float) -> bool:
    """Return whether a node boots after that fault. A test that is shorter than a boot ends it before any reset."""
    fault = by_kind()[kind]
    return fault.family == "power" or kind in _CLEAN or (fault.may_reset and marked > USUAL)


def _for_boot(kind: str, boot: float) -> float:
    """Return the seconds that a boot of that length adds to a test's marked time; negative for a fast boot."""
    if kind in _CLEAN or by_kind()[kind].family == "power":
        return boot - MARKED_BOOT
    return max(boot - BESIDE_FAILOVER, -SAVED_BY_RESET)


def migration_time(sizes: Sequence[int], link: float, limit: float, workers: int) -> float:
    """Return the seconds in which VMs with so many bytes of memory migrate.

    Args:
        link: bytes per second that all migrations share.
        limit: bytes per second of each.
        workers: how many run at a time.
    """
    bytes_per_worker = [0] * workers
    for size in sizes:
        bytes_per_worker[bytes_per_worker.index(min(bytes_per_worker))] += size
    return max(sum(sizes) / link, max(bytes_per_worker) / limit)


def read_pace(site: Site, own: Sequence[OwnGuest] = (), trial_seconds: float = 0.0) -> Pace:
    """Read the site's times for boots, restores and migrations. What can't be read adds no time."""
    with one_pass(site.clock):
        pace = Pace(site.nodes.each(lambda node: read_boot_time(node, site.clock).estimate))
        with suppress(SiteError):
            pace = replace(
                pace, restores=_restores(site) | {guest.sid: _extra_restore_seconds(guest.size) for guest in own}
            )
        with suppress(SiteError):
            if site.cluster.proxmox:
                pace = replace(_with_migrations(pace, site), policy=site.cluster.ha_options()["shutdown_policy"])
                pace = replace(pace, one_at_a_time=bool(own) and at_once(site, site.nodes.names) == 1)
                with_replicated_test_guests = frozenset(guest.node for guest in own if guest.replicas)
                setup = _for_test_guests(own) + trial_seconds
                return replace(
                    pace,
                    replicating=_replicating(site) | with_replicated_test_guests,
                    own_replicating=with_replicated_test_guests,
                    setup=setup,
                )
        return pace


def _for_test_guests(own: Sequence[OwnGuest]) -> float:
    if any(len(guest.replicas) > 1 for guest in own):
        return TEST_GUESTS + SEVERAL_REPLICAS
    return TEST_GUESTS if own else 0.0


def _restores(site: Site) -> dict[str, float]:
    """Return each guest's and tier's seconds of restore beyond the marks, by the size of the first backup found.

    A key is a guest's id, a tier's name, or ``ALL_TIERS`` for a standby's whole drill. A small guest's value is
    negative, and doesn't shorten its tier.
    """
    if site.backups is None or site.backups.block.restore is None:
        return {}
    preferred = site.backups.block.storage
    tier_of_unsized = {guest.sid: guest.tier for guest in site.guests}
    if site.standby is not None:
        tier_of_unsized = {sid: guest.tier for sid, guest in site.standby.guests.items()}
    extra_seconds: dict[str, float] = {}
    preferred_first = sorted(site.storages.defined().values(), key=lambda storage: storage.name != preferred)
    for storage in preferred_first:
        if not (tier_of_unsized and storage.takes_backups):
            continue
        with suppress(SiteError):
            for backup in site.storages.backups_on(storage, site.nodes.names, list(tier_of_unsized)):
                if (tier := tier_of_unsized.pop(backup.sid, None)) is not None:
                    extra_seconds[backup.sid] = _extra_restore_seconds(backup.size)
                    extra_seconds[tier] = extra_seconds.get(tier, 0.0) + max(0.0, extra_seconds[backup.sid])
    if site.standby is not None:
        extra_seconds[ALL_TIERS] = sum(extra_seconds.get(tier, 0.0) for tier in site.standby.tiers)
    return extra_seconds


def _extra_restore_seconds(size: int) -> float:
    return size / (PAYLOAD * ASSUMED) - MARKED_RESTORE


def _replicating(site: Site) -> frozenset[str]:
    vmids = {str(job.vmid) for job in site.replication.jobs().values() if not job.disabled}
    rows = site.cluster.guests().values()
    return frozenset(row.node for row in rows if row.ha_state and GuestId.of(row.sid).number in vmids)


def _with_migrations(pace: Pace, site: Site) -> Pace:
    """Return the pace with the slowest migration link, the cluster's limits, and the migrations that take long.

    Those are keyed by a VM's id for its own migration, and by a node's name for that of all its HA VMs.
    """
    cluster = site.cluster
    vms = [row for row in cluster.guests().values() if row.status == "running" and GuestId.of(row.sid).is_vm]
    network = migration.network(cluster)
    addresses = cluster.addresses()
    speeds = site.nodes.answering(lambda node: migration.link_speed(node, network, addresses.get(node.name, "")))
    link = PAYLOAD * min(filter(None, speeds.values()), default=ASSUMED)
    limit = migration.limit(cluster) or inf
    workers = cluster.max_workers()
    times = {row.sid: migration_time([row.memory], link, limit, workers) for row in vms}
    for node in site.nodes.names:
        sizes = [row.memory for row in vms if row.node == node and row.ha_state]
        times[node] = migration_time(sizes, link, limit, workers)
    slow = {name: seconds for name, seconds in times.items() if seconds > IN_MARKS}
    memory = {row.sid: row.memory for row in vms}
    return replace(pace, migrations=slow, memory=memory, link=link, limit=limit, workers=workers)

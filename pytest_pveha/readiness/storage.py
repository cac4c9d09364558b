"""Checks of storages: nodes that may run an HA guest have its disks, and replicas are as fresh as promised.

Findings about disks and replicas refuse the faults that take their guest down. A guest whose disk is on one node alone
ends in state ``error`` when that node fails, which HA doesn't repair. A failover to an old replica loses all later
writes. A test couldn't heal either. The other checks find problems that faults don't make worse.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass
from functools import cache, partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.cluster import access
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import storages
from pytest_pveha.handles.storage.replication import Status
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, Defined
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.failover.obstacles import missing_disks, ties
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.observe.replication import OVERDUE, worst_lag
from pytest_pveha.observe.storages import PATIENT
from pytest_pveha.readiness.check import NO_RIGHT, by_subject, check, needs_proxmox
from pytest_pveha.readiness.possible_nodes import Places, allowed_nodes, wherever_allowed
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.words import capital

FULL = 0.9
"""Share from which a storage counts as nearly full: thin volumes grow silently, and ZFS needs free space to work."""

KEEPS = HOLDS_GUESTS | {"backup"}
"""Content types of storages that must not be full."""

RETRIED = 20 * 60.0
"""Seconds in which a replication job must succeed after a test. It is tried again 5, 10 and 15 minutes after its first
three failures, but not while its target is away (pve-guest-common 6.0, ReplicationState.pm, job_status)."""

_FOR_TEST_GUESTS = "no production guest is under HA, so only test guests need replicas"

OFFLINE = "offline"
"""The field of a finding of ``disks`` that names the guest's storages that aren't active, each with the nodes."""
REACTIVATE = "Run `pvesm status` on those nodes, and check the storage's server and the network to it"

UNSAFE_CACHE = define(
    "disk-cache-unsafe",
    "{subject} would lose data that it believes saved if its node fails",
    "Choose another cache mode for the disk, such as the default (no cache), then stop and start {subject}",
)
TIED_TO_NODE = define(
    "tied-to-node",
    "{subject} uses a device or a path of its node, which keeps it from migrating, and stays behind after a failover",
    "Make sure that it works without that, or that each node to which HA may move it has its own",
    "warning",
)
REPLICA_LATE = define(
    "replica-late",
    "the replica of {subject} is older than its schedule suggests",
    "Look at `pvesr status` on its node, and at the log of its replication job",
    "warning",
)
"""For a site that has promised no age."""
REPLICA_STALE = define(
    "replica-stale",
    "the replication of {subject} has stopped, so a failover would start it with old data",
    "Run `pvesr status` on its node, fix the job's error, and start it with `pvesr schedule-now JOB`",
    "unsafe",
)
NO_REPLICATION = define(
    "no-replication",
    "the inventory promises replication, but none of its guests has a replication job",
    "Create the jobs with `pvesr create-local-job`, or remove `replication:` from the inventory",
)


@check(
    "disks",
    "HA guests can start on every node that may run them",
    "Move the disk to shared storage, or replicate it to every node that HA's rules allow; eject a local ISO image",
    short="Guest disks",
    headline="{subject} couldn't start on every node to which HA may move it",
    blocks=True,
)
@with_manager
def disks(observer: Observer, manager: Manager) -> Answer:
    """Every disk and medium of an HA guest is replicated, or on a storage that every node has.

    A device or a path of the guest's node only warns here. The check ``needs`` asks whether other nodes have it.

    A medium that PVE recreates at each start only needs a storage of that name on each node.
    """
    return wherever_allowed(observer, partial(_disks, observer, manager))


def _disks(observer: Observer, manager: Manager, may: Places) -> Answer:
    """Return whether each HA guest finds its disks on all nodes that it ``may`` run on."""
    site = observer.site
    homes = manager.homes(site.guests.sids)
    hardware = site.cluster.hardware_of(homes)
    jobs = cache(site.replication.jobs)
    defined = site.storages.defined() if any(map(_on_storages, hardware.values())) else {}

    def replica_nodes(sid: str) -> set[str]:
        own_jobs = [job for job in jobs().values() if sid.endswith(f":{job.vmid}")]
        return {job.target for job in own_jobs if not job.removing and not job.disabled}

    hindrances: list[tuple[str, str]] = []
    remedies: dict[str, dict[str, None]] = {}
    tied: list[Finding] = []
    hidden_storages: dict[tuple[str, str], Finding] = {}
    shared_disks: list[_Shared] = []
    for sid, home in homes.items():
        nodes = allowed_nodes(may, sid, site.nodes.names)
        for node in sorted(nodes):
            for obstacle in missing_disks(hardware[sid], home, node, defined, partial(replica_nodes, sid)):
                hindrances.append((sid, obstacle.why))
                remedies.setdefault(sid, {})[obstacle.remedy] = None
        if nodes - {home}:
            tied += _tied(sid, hardware[sid], home)
        for drive in _on_storages(hardware[sid]):
            storage = defined.get(drive.storage)
            if storage is None:
                hidden_storages[sid, drive.storage] = NO_RIGHT(
                    sid, what=f"storage {drive.storage}", privilege="Datastore.Audit"
                )
                continue
            if why := _wrong_content(sid, drive, storage):
                hindrances.append((sid, why))
            if storage.shared or drive.made_anew:  # a cloud-init drive, say: its storage must be active there too
                shared_disks.append(_Shared(sid, f"{drive.key} is on", drive.volume, storage, nodes))

    active = _active_storages(site, shared_disks)
    hindrances += _missing_volumes(observer, shared_disks, active)
    findings = list(_offline(shared_disks, active))
    for found in by_subject(disks.code, hindrances):
        findings.append(found.advising(capital(", and ".join(remedies.get(found.subject, ()))) or found.remedy))
    findings += [*_unsafe_caches(homes, hardware), *hidden_storages.values(), *tied]
    return unless(findings, yes(f"the disks of {len(site.guests)} HA guests are available wherever they may run"))


def _tied(sid: str, hardware: Hardware, home: str) -> list[Finding]:
    """Return the warning for a guest with devices or paths of its node, with the remedy of each."""
    return by_subject(TIED_TO_NODE, ((sid, str(tie)) for tie in ties(hardware, home)))


def _on_storages(hardware: Hardware) -> list[Drive]:
    """Return the drives that are on a storage of Proxmox VE, except those that their own setting calls shared."""
    return [drive for drive in hardware.drives if drive.storage and not drive.shared]


def _wrong_content(sid: str, drive: Drive, storage: Defined) -> str | None:
    """Return a sentence if the storage no longer allows the drive's content type.

    A running VM continues, but starting it fails (qemu-server, QemuServer.pm, check_volume_storage_type).
    """
    content = _content(drive.volume)
    if GuestId.of(sid).is_vm and storage.content and content not in storage.content:
        return f"{drive.key} is on {storage.name}, whose `content` no longer has {content}"
    return None


def _unsafe_caches(sids: Iterable[str], hardware: Mapping[str, Hardware]) -> list[Finding]:
    unsafe = []
    for sid in sids:
        for drive in hardware[sid].drives:
            if drive.unsafe and not drive.shared:
                unsafe.append((sid, f"{drive.key} has cache=unsafe"))
    return by_subject(UNSAFE_CACHE, unsafe)


@dataclass(frozen=True, slots=True)
class _Shared:
    """A disk or medium on a storage that several nodes share, and the nodes on which HA may need it."""

    sid: str
    what: str
    volume: str
    storage: Defined
    nodes: frozenset[str]


_Active = Mapping[str, Collection[str]]
"""Node → the storages that are active there."""


def _active_storages(site: Site, shared: list[_Shared]) -> _Active:
    """Ask the nodes that may need one of these disks which storages are active there."""
    nodes: set[str] = set()
    for disk in shared:
        nodes.update(filter(disk.storage.on, disk.nodes))
    states = site.nodes.named(nodes).each(lambda node: site.storages.found(node.name, site.clock.deadline(PATIENT)))
    active = {}
    for node, by_storage in states.items():
        active[node] = {name for name, state in by_storage.items() if state.active}
    return active


def _offline(shared: list[_Shared], active: _Active) -> Iterator[Finding]:
    """Yield a finding for each guest with a storage that isn't active on a node where HA may start it."""
    offline: dict[str, dict[str, list[str]]] = {}  # guest → storage → the nodes where it isn't active
    for disk in shared:
        name = disk.storage.name
        if nodes := [node for node in sorted(disk.nodes) if disk.storage.on(node) and name not in active[node]]:
            offline.setdefault(disk.sid, {})[name] = nodes
    for sid, of_guest in offline.items():
        details = "; ".join(f"storage {name} is not active on {', '.join(nodes)}" for name, nodes in of_guest.items())
        yield disks.code(sid, details, **{OFFLINE: of_guest}).advising(REACTIVATE)


def _missing_volumes(observer: Observer, disks: list[_Shared], active: _Active) -> Iterator[tuple[str, str]]:
    """Yield a guest and a sentence for each shared volume that is missing on a node where HA may start the guest.

    HA starts a guest on any node that its rules allow, without checking storages (pve-ha-manager 5.2, Manager.pm).
    """
    site = observer.site

    @cache
    def volumes_on(node: str, storage: str, content: str) -> frozenset[str]:
        return storages.volumes(site.nodes[node], storage, site.clock.deadline(PATIENT), content)

    for disk in disks:
        storage = disk.storage
        if storage.disabled:
            yield disk.sid, f"{disk.what} {storage.name}, which is switched off"
            continue
        # only ISO images can be missing, and volumes of a storage that is merely declared as shared
        content = "iso" if _content(disk.volume) == "iso" else ""
        if not content and not storage.shared_by_word:
            continue
        remark = ", which is called shared" if storage.shared_by_word else ""
        for node in sorted(disk.nodes):
            is_active = storage.on(node) and storage.name in active[node]
            if is_active and disk.volume not in volumes_on(node, storage.name, content):
                yield disk.sid, f"{disk.what} {storage.name}{remark}, and {node} has no {disk.volume} there"


def _content(volume: str) -> str:
    """Return the content type of a VM's volume: the image of a CD, or a disk."""
    return "iso" if volume.partition(":")[2].startswith("iso/") else "images"


def _replicas_recover(observer: Observer) -> Answer:
    """A job whose target was away has failed once. The next test needn't wait for its retry if its replica is fresh."""
    return _replicas(observer, failures=1)


@check(
    "replicas",
    "Replicas are as fresh as promised",
    "Run `pvesr status` on the guest's node, fix the job's error, and start it with `pvesr schedule-now JOB`",
    short="Replica age",
    headline="{subject} has no current replica, so a failover would lose more data than promised",
    blocks=True,
    again=RETRIED,
    ask_again=_replicas_recover,
    strict_at_end=True,
    needs_every_node=True,
)
def replicas(observer: Observer) -> Answer:
    """The check ``disks`` covers whether the replicas are on the right nodes."""
    return _replicas(observer, failures=0)


def _replicas(observer: Observer, failures: int) -> Answer:
    """Judge the replicas of the guests that the inventory promises them for, and of other replicated HA guests.

    A bad replica fails the site only if it is promised; any other one just keeps its guest from faults. A job may have
    failed ``failures`` times in a row.
    """
    site = observer.site
    replicated_vmids = {job.vmid for job in site.replication.jobs().values()} if site.cluster.proxmox else set()
    if site.replica_age is None and not replicated_vmids:  # None: the inventory has no block replication
        return yes("no guest is replicated")
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    promised: frozenset[str] = frozenset()
    if site.replica_age is not None:
        # if the inventory names no guests, its promise holds for all that have a job
        promised = site.replicated or frozenset(
            sid for sid in site.guests.sids if GuestId.of(sid).vmid in replicated_vmids
        )
        if not promised and not _tests_only_test_guests(site):
            return wrong(NO_REPLICATION())
    sids = promised | _replicated_production(site, view.manager, replicated_vmids)
    if not sids:
        return yes("no HA guest is replicated" if site.replica_age is None else _FOR_TEST_GUESTS)

    return _are_current(site, view.manager, sids, promised, failures)


def _are_current(site: Site, manager: Manager, sids: Set[str], promised: Set[str], failures: int) -> Answer:
    """Ask each guest's node for its replication jobs, and judge them by that node's clock.

    Args:
        promised: the guests for which the inventory promises an age.
        failures: how often in a row a job may have failed.
    """
    findings = []
    for sid in sorted(sids):
        guest = manager.services.get(sid) or site.cluster.guests().get(sid)
        if guest is None:
            return cant_tell(f"neither HA nor the API lists {sid}, so its node is unknown")
        node = site.nodes[guest.node]
        now = site.clock.now().utc / SECOND + node.clock_offset().offset
        jobs = [job for job in site.replication.on(node.name).values() if sid.endswith(f":{job.vmid}")]
        acl_path = f"/vms/{GuestId.of(sid).number}"
        if not jobs and "VM.Audit" not in site.cluster.privileges(acl_path):  # its jobs are not listed
            return cant_tell(
                f"our API token may not see the replication of {sid}; {access.grant([(acl_path, 'VM.Audit')])}"
            )
        findings += _replica_findings(sid, jobs, now, site.replica_age if sid in promised else None, failures)
    return unless(findings, yes(f"{counted(len(sids), 'guest has', 'guests have')} current replicas"))


def _replicated_production(site: Site, manager: Manager, replicated_vmids: Collection[int]) -> set[str]:
    """Return the production guests that HA would start on a replica, whether or not the inventory lists them."""
    sids = set()
    for sid, service in manager.services.items():
        if service.state == "started" and service.node in site.nodes.names and GuestId.of(sid).vmid in replicated_vmids:
            sids.add(sid)
    return sids - {guest.sid for guest in site.guests if guest.test_guest}


def _replica_findings(
    sid: str, jobs: list[Status], now: float, promised_age: float | None, failures: int
) -> list[Finding]:
    """Return a failure if the jobs break the promise, or else a refusal of faults if they are broken or overdue.

    ``promised_age`` is None without a promise, and infinite if the promise names no age. A finite one takes the place
    of the jobs' schedules.
    """
    enabled = [job for job in jobs if not job.disabled]
    if promised_age is not None:
        if troubles := list(_troubles(jobs, now, promised_age, failures)):
            return [replicas.code(sid, "; ".join(troubles))]
        if math.isfinite(promised_age):
            return []
    # a job that is switched off counts only if the guest has no other
    troubles = list(_troubles(enabled or jobs, now, math.inf, failures))
    for job in enabled:
        # a job that has succeeded before, and should have run again long ago
        if not job.running and job.last_sync and 0 < job.next_sync < now - OVERDUE:
            troubles.append(f"job {job.id} was due {length(now - job.next_sync)} ago")
    return [REPLICA_STALE(sid, "; ".join(troubles))] if troubles else []


def _tests_only_test_guests(site: Site) -> bool:
    """Return whether the block ``replication`` is only there for test guests, which get their jobs from the run."""
    return site.test_guests is not None and all(guest.test_guest for guest in site.guests)


def _troubles(jobs: list[Status], now: float, max_age: float, max_failures: int) -> Iterator[str]:
    """Yield a sentence for each job that is off, has failed too often, or last succeeded over ``max_age`` s ago."""
    if not jobs:
        yield "it has no replication job on its node"
    for job in jobs:
        if job.disabled:
            yield f"job {job.id} is switched off"
        elif not job.last_sync:
            yield f"job {job.id} has never succeeded"
        elif job.fail_count > max_failures:
            yield f"job {job.id} has failed {job.fail_count} times: {job.error[:100] or 'it does not say why'}"
        elif now - job.last_sync > max_age:
            yield f"job {job.id} last succeeded {now - job.last_sync:.0f} s ago, and the limit is {max_age:g} s"


@check(
    "replica-rpo",
    "Replication runs often enough for each guest's RPO",
    "Replicate more often with `pvesr update JOB --schedule '*/MINUTES'`, or promise a longer `rpo` for the guest's "
    "tier",
    short="Replication schedule",
    headline="{subject} can lose more data than its RPO of {rpo:duration} allows with the replication schedule "
    "“{schedule}”",
)
def replica_rpo(observer: Observer) -> Answer:
    """A node may fail just before a run ends, so the longest interval plus a run's duration must be within the RPO."""
    if observer.site.replica_age is None and not _replicated_with_rpo(observer.site):
        return yes("no replicated guest has an RPO in the inventory")
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    return wherever_allowed(observer, partial(_replica_rpo, observer, view.manager))


def _replicated_with_rpo(site: Site) -> list[str]:
    """Return the guests with a job and an RPO. Without the block ``replication``, the default of 0 is no promise."""
    sids = [sid for sid in site.guests.sids if site.replica_rpo.get(sid)]
    if not sids or not site.cluster.proxmox:
        return []
    numbers = {job.vmid for job in site.replication.jobs().values()}
    return [sid for sid in sids if GuestId.of(sid).vmid in numbers]


def _replica_rpo(observer: Observer, manager: Manager, may: Places) -> Answer:
    """Return whether each guest's replicas, on the nodes that it ``may`` run on, are never older than its RPO."""
    site = observer.site
    promises_replicas = site.replica_age is not None  # the inventory has the block replication
    sids = site.guests.sids if promises_replicas else _replicated_with_rpo(site)
    homes = {sid: manager.services[sid].node for sid in sids if sid in manager.services}
    if not homes and not promises_replicas:
        return yes("no HA guest is replicated")
    jobs_by_node = {node: site.replication.on(node).values() for node in sorted(set(homes.values()))}
    too_seldom = []
    without_job = []
    lags = []
    for sid, home in homes.items():
        jobs = [job for job in jobs_by_node[home] if sid.endswith(f":{job.vmid}") and not job.disabled]
        if jobs:
            lag = worst_lag(site, jobs, may.get(sid, site.nodes.names))
            rpo = site.replica_rpo[sid]
            lags.append(lag.seconds)
            if lag.seconds > rpo:
                too_seldom.append(replica_rpo.code(sid, str(lag), rpo=rpo, schedule=lag.job.schedule))
        elif sid in site.replicated:
            without_job.append(f"{home} lists no replication job of {sid} that is switched on")

    if too_seldom:
        return wrong(*too_seldom)
    if without_job:
        return cant_tell("; ".join(without_job))
    return _within_rpo(site, lags)


def _within_rpo(site: Site, lags: list[float]) -> Answer:
    """Return the answer if no replica breaks its RPO. ``lags`` has each replicated guest's worst lag in seconds."""
    if lags:
        return yes(f"each guest loses at most {max(lags):.0f} s of writes, within its RPO")
    if _tests_only_test_guests(site):
        return yes(_FOR_TEST_GUESTS)
    return cant_tell("no HA guest has a replication job that our token sees")


@check(
    "room",
    "No storage for guests or their backups is nearly full",
    "Delete old snapshots and backups, trim the guests' disks (`discard=on`, `fstrim`), or add disks",
    short="Storage free space",
    headline="a storage is nearly full, and guests or backups stop when it fills up",
    level="warning",
    code="storage-nearly-full",
    about="storages",
    again=60.0,
)
@needs_proxmox
def room(observer: Observer) -> Answer:
    """A guest stops at its next write to a full storage, and replication and backups to it fail. ``local`` is the
    node's root file system, which the node itself needs."""
    site = observer.site
    shares = _used_shares(site)
    if not shares:
        return cant_tell("no storage for guests or their backups reports how full it is")
    full = [f"{where} is {share:.0%} full" for where, share in sorted(shares.items()) if share >= FULL]
    return no("; ".join(full)) if full else yes(f"the fullest of {len(shares)} is {max(shares.values()):.0%} full")


def _used_shares(site: Site) -> dict[str, float]:
    """Return how full each storage for guests or backups is. A local one counts for each node: ``local of pve1``."""
    # a volume group is full when all of it is allocated, which doesn't hurt its guests
    defined = {name: storage for name, storage in site.storages.defined().items() if storage.type != "lvm"}
    states = site.nodes.each(lambda node: site.storages.found(node.name, site.clock.deadline(PATIENT)))
    shares: dict[str, float] = {}
    for node, by_storage in states.items():
        for name, state in by_storage.items():
            if name in defined and state.total and state.content & KEEPS:
                where = name if defined[name].shared else f"{name} of {node}"
                shares[where] = max(state.used / state.total, shares.get(where, 0.0))
    return shares


@check(
    "pools",
    "No ZFS pool lacks a disk",
    "Run `zpool status` on the node, and replace the failed disk with `zpool replace`",
    short="ZFS pool health",
    headline="a ZFS pool of {subject} has lost a disk or is damaged",
    about="storages",
    again=60.0,
)
@needs_proxmox
def pools_whole(observer: Observer) -> Answer:
    """Each node's ZFS pools are ONLINE. A mirror that lost a disk works silently, until the next loss destroys it."""
    site = observer.site
    defined = site.storages.defined().values()
    local = [storage for storage in defined if storage.type == "zfspool"]
    if defined and not local:
        return yes("no storage is on ZFS")
    with_zfs = [node for node in site.nodes.names if any(storage.on(node) for storage in local)]
    count = 0
    damaged = []
    for node, pools in site.nodes.named(with_zfs).each(lambda node: site.storages.pools(node.name)).items():
        count += len(pools)
        damaged += [(node, f"{pool} is {health}") for pool, health in pools.items() if health != "ONLINE"]
    if not count:
        return cant_tell("no ZFS pool is listed, or our token sees no storage (Datastore.Audit)")
    return unless(by_subject(pools_whole.code, damaged), yes(f"{count} ZFS pools, all ONLINE"))


@check(
    "redundant-server",
    "No shared storage depends on a single server",
    "Make the server redundant, then set `storages.NAME.redundant: true` in the inventory",
    short="Storage server redundancy",
    headline="a shared storage has a single server; if it fails, its guests stop and HA can't help",
    level="warning",
    about="storage servers",
)
def redundant(observer: Observer) -> Answer:
    """The inventory declares every served storage as redundant behind its address."""
    alone = sorted(name for name, redundant in observer.site.served.items() if not redundant)
    if alone:
        return no(f"the inventory doesn't declare {', '.join(alone)} as redundant")
    return yes(f"{', '.join(sorted(observer.site.served))}: declared redundant")

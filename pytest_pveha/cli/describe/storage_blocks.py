"""Describe Ceph, shared storages, backups and replication."""

import math
from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import suppress
from itertools import chain

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.handles.backup.backups import Backup
from pytest_pveha.handles.backup.job_schedules import allowed_ages
from pytest_pveha.handles.ceph import Ceph, shell
from pytest_pveha.handles.ceph.api import has_none
from pytest_pveha.handles.cluster import next_id
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.guests.guest_devices import boot_disk
from pytest_pveha.handles.storage.replication import Replication
from pytest_pveha.handles.storage.storages import PBS, SERVED, Defined, Storages
from pytest_pveha.handles.storage.storages_on_nodes import storages_on_nodes
from pytest_pveha.inventory.storage import MAX_AGE
from pytest_pveha.terms.guest_id import GuestId

_ROOMS = ("room", "datacenter", "rack")
"""Buckets of Ceph's CRUSH map that are failure domains above hosts, in the order to look for them."""
COPIES = 100
"""The fewest guest numbers to reserve for restored copies."""


def ceph(source: Source, draft: Draft) -> None:
    """Describe Ceph, if the nodes have it. Its CRUSH map may name the nodes' rooms."""
    rbd_pools = {storage.pool for storage in source.storages.values() if storage.type == "rbd" and storage.pool}
    try:
        Ceph(source.api).status(source.deadline())
    except SiteError as error:
        has_no_ceph = isinstance(error, ProtocolError) and has_none(error)
        if not has_no_ceph:
            draft.unread["ceph",] = str(error)
        return
    draft.put("ceph", value={"pools": sorted(rbd_pools)} if rbd_pools else {})
    with draft.reading("ceph", "failure_domain"):
        rules = source.any_node(lambda node: shell.rules(node, source.deadline()))
        pools = source.any_node(lambda node: shell.osd_map(node, source.deadline())).pools.values()
        domains = {rules[pool.rule].failure_domain for pool in pools if pool.name in rbd_pools and pool.rule in rules}
        if len(domains) == 1 and domains != {"osd"}:
            draft.put("ceph", "failure_domain", value=domains.pop())
        _rooms_from_crush(source, draft)


def _rooms_from_crush(source: Source, draft: Draft) -> None:
    """Give each node the room, datacenter or rack in which Ceph's CRUSH map places its OSDs."""
    for place in source.any_node(lambda node: shell.places(node, source.deadline())).values():
        room = next((place.where[kind] for kind in _ROOMS if kind in place.where), "")
        if room and place.host in source.nodes:
            draft.put("nodes", place.host, "room", value=room, guess="from Ceph's CRUSH map")


def storages(source: Source, draft: Draft) -> None:
    """Describe the NFS, iSCSI and shared LVM storages that hold disks of HA guests. A base stands for its LVM."""
    with draft.reading("storages"):
        served(source, draft, [storage for sid in source.tested() for storage in source.disks_of(sid)])
        _propose_health_commands(source, draft)


def _propose_health_commands(source: Source, draft: Draft) -> None:
    """Add a comment that asks for the command ``healthy`` of each storage in use that may keep its data on the nodes.

    Before a run takes a node down, only that command can tell whether the storage's copies are in sync.
    """
    nodes = Nodes(source.nodes.values())
    addresses = nodes.answering(lambda node: node.own_addresses())
    hosts = set(draft.get("nodes")).union(*addresses.values())
    on_nodes = storages_on_nodes(source.storages.values(), nodes.named(addresses), hosts)
    used = set(chain.from_iterable(map(source.disks_of, source.guests)))
    for name, storage in source.storages.items():
        if storage not in used or name not in on_nodes:
            continue
        if on_nodes[name].is_certain:
            comment = "must end with 0 only if all copies are in sync; no node goes down without it"
        else:
            comment = 'no node goes down without it; ["true"] will do if neither a node nor a guest serves the storage'
        if draft.get("storages") is None:
            draft.put("storages", value={})
        if draft.get("storages", name) is None:  # an empty entry would ask for tests of its server
            draft.lack("storages", line=f"{name}: {{healthy: [PROGRAM, ARGUMENT]}}  # {comment}")
        else:
            draft.lack("storages", name, line=f"healthy: [PROGRAM, ARGUMENT]  # {comment}")


def served(source: Source, draft: Draft, used: Collection[Defined]) -> None:
    """Add the NFS, iSCSI and SAN storages among ``used`` and their bases to the draft, with hints on what to add."""
    bases = {storage.base for storage in used}
    for storage in source.storages.values():
        # an LVM on top of another storage is tested through that base
        tested = storage.type in SERVED or (storage.may_be_on_san and storage.base not in source.storages)
        if tested and not storage.disabled and (storage in used or storage.name in bases):
            draft.put("storages", storage.name, value={})
            line = "redundant: true  # if no single machine, switch or cable can take it away"
            draft.lack("storages", storage.name, line=line)
            line = "failover: {operator: {who: NAME}}  # if it has a second controller, to test that"
            draft.lack("storages", storage.name, line=line)


def backup(source: Source, draft: Draft) -> None:
    """Describe the storage with backups of the most HA guests, and where to restore copies."""
    with draft.reading("backup"):
        if not (useful := _with_backups(source)):
            return
        storage = useful[0]
        certain = storage.type == PBS and len(useful) == 1
        draft.put(
            "backup", "storage", value=storage.name, guess="" if certain else "it has backups of the most HA guests"
        )
        _max_age(source, draft)
        if storage.type == PBS:
            draft.lack("backup", line=_server(Storages(source.api).backups(storage.name).storage(source.deadline())))
        if (onto := _for_copies(source)) is not None:
            restores_onto(source, draft, None if _need_own_storages(source, onto) else onto)


def _need_own_storages(source: Source, onto: Defined) -> bool:
    """Return whether an HA guest boots from another storage than ``onto``, and each one's can take its copy."""
    disks = [boot_disk(source.hardware[sid].config) for sid in source.tested() if sid in source.hardware]
    names = {disk.storage for disk in disks if disk}
    all_allocate = all(name in source.storages and source.storages[name].allocates for name in names)
    return all_allocate and bool(names - {onto.name})


def _max_age(source: Source, draft: Draft) -> None:
    """Write ``max_age`` if the backup jobs allow all HA guests the same age. Otherwise each job sets its own."""
    with draft.reading("backup", "max_age"):
        guests = [source.guests[sid] for sid in source.tested()]
        ages = set(allowed_ages(source.cluster, guests, source.deadline).values())
        if len(ages) == 1:
            hours = math.ceil(ages.pop() / 3600)
            draft.put("backup", "max_age", value=f"{hours} h", guess="the longest pause of a backup job, and a day")


def free_range(source: Source, least: int, count: int, besides: Collection[int] = ()) -> list[int]:
    """Return the first and the last of ``count`` free VMIDs, from ``least`` on and within ``next-id`` if possible."""
    allowed = next_id.policy(source.cluster).numbers
    taken = {GuestId.of(sid).vmid for sid in source.guests} | {*besides}
    allowed_firsts = range(max(least, allowed.start), allowed.stop - count + 1, count)
    # then try lower numbers that next-id allows, and at last any from ``least`` on
    firsts = chain(allowed_firsts, range(allowed.stop - count, allowed.start - 1, -count), range(least, 10**9, count))
    first = next(first for first in firsts if taken.isdisjoint(range(first, first + count)))
    return [first, first + count - 1]


def restores_onto(source: Source, draft: Draft, onto: Defined | None) -> None:
    """Describe restores to that storage, or else to each guest's own."""
    ha_guests = Counter(source.guests[sid].node for sid in source.tested())
    count = max(COPIES, 2 * max(ha_guests.values(), default=0))  # a node's copies, and those that they need
    draft.put("backup", "restore", "ids", value=free_range(source, 9000, count), guess="free numbers")
    if onto is not None:
        draft.put("backup", "restore", "storage", value=onto.name, guess="it takes disks like those of HA guests")
    draft.note("objectives", line="restores are only timed; to promise a limit, add a line such as `restore_rto: 4 h`")


def _with_backups(source: Source) -> list[Defined]:
    """Return the backup servers, and the other storages on which our token sees backups of HA guests.

    They are sorted by how many HA guests have a recent backup there, then any backup. A backup server wins a tie.
    """
    tested = set(source.tested())
    now = source.clock.now().utc / SECOND
    online = [node for node, member in source.cluster.membership(source.deadline()).online.items() if member]
    ranks = {}
    for storage in source.storages.values():
        if not storage.takes_backups:
            continue
        found: list[Backup] = []
        with suppress(SiteError):  # a storage that is offline must not hide the others
            found = Storages(source.api).backups_on(storage, sorted(online), sorted(tested))
        recent = tested & {backup.sid for backup in found if now - backup.taken <= MAX_AGE}
        if (saved := tested & {backup.sid for backup in found}) or storage.type == PBS:
            ranks[storage] = (-len(recent), -len(saved), storage.type != PBS, storage.name)
    return sorted(ranks, key=ranks.__getitem__)


def _server(configured: Mapping[str, str]) -> str:
    """Return the line ``pbs:`` for the inventory, with placeholders for the token, which the cluster doesn't show."""
    keys = ("server", "datastore", "port", "namespace")
    words = ", ".join(f"{key}: {configured[key]}" for key in keys if configured.get(key))
    pin = configured.get("fingerprint") or "SHA-256"
    return f'pbs: {{{words}, fingerprint: "{pin}", token_id: USER@pbs!NAME, token_secret: "env:NAME"}}'


def _for_copies(source: Source) -> Defined | None:
    """Return a storage for new disks: if possible for all kinds of HA guests, and with most of their disks."""
    disks = [storage for sid in source.tested() for storage in source.disks_of(sid)]
    # the content types that it must accept to hold the disks of all HA guests
    needed = {"images" if GuestId.of(sid).is_vm else "rootdir" for sid in source.tested()}
    fitting = [storage for storage in source.storages.values() if disks and storage.allocates]
    if not fitting:
        return None
    return max(fitting, key=lambda storage: (needed <= storage.content, disks.count(storage), storage.type != "dir"))


def replication(source: Source, draft: Draft) -> None:
    """Describe the replication of HA guests by their jobs' schedules."""
    with draft.reading("replication"):
        tested = {GuestId.of(sid).vmid for sid in source.tested()}
        jobs = [job for job in source.jobs.values() if job.vmid in tested]
        if not jobs:
            return
        schedules = Replication(source.api)
        intervals = {job.id: schedules.interval(job.schedule, source.deadline) for job in jobs}
        if ending := [job for job, seconds in intervals.items() if math.isinf(seconds)]:
            raise SiteError(f"the schedule of replication job {ending[0]} has no more runs, or soon won't")
        minutes = round(max(intervals.values()) / 60)
        draft.put("replication", "max_age", value=f"{2 * minutes} min", guess="twice the longest interval of a job")

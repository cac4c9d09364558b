"""Describe Ceph, shared storages, backups and replication."""

from __future__ import annotations

import math
from contextlib import suppress

from pytest_pveha.describe.draft import Draft
from pytest_pveha.describe.source import Source
from pytest_pveha.errors import ProtocolError, SiteError
from pytest_pveha.handles.backups import Backups
from pytest_pveha.handles.ceph import Ceph, shell
from pytest_pveha.handles.ceph.api import has_none
from pytest_pveha.handles.json_reply import JsonObject, some_rows
from pytest_pveha.handles.replication import Replication
from pytest_pveha.handles.storages import HOLDS_GUESTS, SERVED, Defined
from pytest_pveha.inventory.storage import Backup
from pytest_pveha.terms.guest_id import GuestId

_ROOMS = ("room", "datacenter", "rack")
"""Buckets of Ceph's CRUSH map that are failure domains above hosts, in the order to look for them."""
_COPIES = 100
"""Guest numbers to reserve for restored copies."""


def ceph(source: Source, draft: Draft) -> None:
    """Describe Ceph, if the nodes have it. Its CRUSH map may name the nodes' rooms."""
    rbd = {storage.pool for storage in source.storages.values() if storage.type == "rbd" and storage.pool}
    try:
        Ceph(source.api).status(source.deadline())
    except SiteError as error:
        if not (isinstance(error, ProtocolError) and has_none(error)):
            draft.unread["ceph",] = str(error)
        return
    draft.put("ceph", value={"pools": sorted(rbd)} if rbd else {})
    with draft.reading("ceph", "failure_domain"):
        rules = source.any_node(lambda node: shell.rules(node, source.deadline()))
        pools = source.any_node(lambda node: shell.osd_map(node, source.deadline())).pools.values()
        domains = {rules[pool.rule].failure_domain for pool in pools if pool.name in rbd and pool.rule in rules}
        if len(domains) == 1 and domains != {"osd"}:
            draft.put("ceph", "failure_domain", value=domains.pop())
        for place in source.any_node(lambda node: shell.places(node, source.deadline())).values():
            room = next((place.where[kind] for kind in _ROOMS if kind in place.where), "")
            if room and place.host in source.nodes:
                draft.put("nodes", place.host, "room", value=room, guess="from Ceph's CRUSH map")


def storages(source: Source, draft: Draft) -> None:
    """Describe the NFS, iSCSI and shared LVM storages that hold disks of HA guests. A base stands for its LVM."""
    with draft.reading("storages"):
        used = {storage.name: storage for sid in source.tested() for storage in source.disks_of(sid)}
        bases = {storage.base for storage in used.values()}
        for storage in source.storages.values():
            tested = storage.type in SERVED or (storage.may_be_on_san and storage.base not in source.storages)
            if tested and not storage.disabled and (storage.name in used or storage.name in bases):
                draft.put("storages", storage.name, value={})
                line = "redundant: true  # if no single machine, switch or cable can take it away"
                draft.lack("storages", storage.name, line=line)
                line = "failover: {operator: {who: NAME}}  # if it has a second controller, to test that"
                draft.lack("storages", storage.name, line=line)


def backup(source: Source, draft: Draft) -> None:
    """Describe the backups on the first Proxmox Backup Server, else in vzdump files, and where to restore copies."""
    with draft.reading("backup"):
        rows = some_rows(source.api.get("/storage", deadline=source.deadline()).value, "GET /storage")
        server = next((row for row in rows if row.word("type") == "pbs" and not row.truth("disable", False)), None)
        if server is not None:
            draft.put("backup", "storage", value=server.word("storage"))
            draft.lack("backup", line=_server(server))
        elif (files := _with_files(source)) is not None:
            draft.put("backup", "storage", value=files, guess="it has backups of the most HA guests")
        else:
            return
        if (onto := _for_copies(source)) is not None:
            numbers = {GuestId.of(sid).vmid for sid in source.guests}
            first = next(
                first for first in range(9000, 10**9, _COPIES) if numbers.isdisjoint(range(first, first + _COPIES))
            )
            ids = [first, first + _COPIES - 1]
            draft.put("backup", "restore", "ids", value=ids, guess="free numbers")
            draft.put("backup", "restore", "storage", value=onto.name, guess="most disks of HA guests are there")
            line = "checksum_file: /etc/os-release  # a constant file of every guest; a larger one proves more"
            draft.lack("backup", "restore", line=line)
            draft.lack("backup", "restore", line="check_inside: true  # compare units and ports with the original's")
            draft.lack("backup", "restore", line="budget: 2 h  # restore as many guests in each run as fit")
            draft.put("objectives", "restore_rto", value="1 h", guess="what you promise")


def _with_files(source: Source) -> str | None:
    """Return the storage with vzdump files of the most HA guests; None if our token sees none."""
    homes = {sid: source.guests[sid].node for sid in source.tested()}
    saved: dict[str, set[str]] = {}
    for storage in source.storages.values():
        nodes = sorted({node for node in homes.values() if storage.on(node) and "backup" in storage.content})
        backups = Backups(source.api, Backup(storage=storage.name))
        for node in nodes[:1] if storage.shared else nodes:
            with suppress(SiteError):  # a storage that is offline must not hide the others
                for file in backups.every(node, source.deadline()):
                    if file.sid in homes:
                        saved.setdefault(storage.name, set()).add(file.sid)
    return max(sorted(saved), key=lambda name: len(saved[name]), default=None)


def _server(row: JsonObject) -> str:
    """Return the line ``pbs:`` for the inventory, with placeholders for the token, which the cluster doesn't show."""
    known = {"server": row.word("server"), "datastore": row.word("datastore")}
    known |= {key: row.word(key) for key in ("port", "namespace") if row.values.get(key)}
    words = ", ".join(f"{key}: {value}" for key, value in known.items())
    pin = row.word("fingerprint", "") or "SHA-256"
    return f'pbs: {{{words}, fingerprint: "{pin}", token_id: USER@pbs!NAME, token_secret: "env:NAME"}}'


def _for_copies(source: Source) -> Defined | None:
    """Return the storage that most disks of HA guests are on; if possible one that takes all kinds of these guests."""
    disks = [storage for sid in source.tested() for storage in source.disks_of(sid) if storage.content & HOLDS_GUESTS]
    needed = {"images" if GuestId.of(sid).is_vm else "rootdir" for sid in source.tested()}
    return max(disks, key=lambda storage: (needed <= storage.content, disks.count(storage)), default=None)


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

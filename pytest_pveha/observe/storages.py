"""Conditions about storages on a server: a node calls them inactive, or active again, and guests get no errors."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import multipath
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe import limits
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, expectation, of_handles
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.terms.guest_id import GuestId

PATIENT = 60.0
"""Seconds for a node to list its storages: it waits for one silent server after the other (pve-storage, 10 s each)."""

PATHS_RETURN = 180.0
"""Seconds in which a path works again: iscsid's next login, and multipathd's next check of the path."""

_VOLUME = re.compile(r"(?:^|[=,])([A-Za-z][\w.-]*):")
"""Finds the storage of each volume in a guest's setting: a disk, a CD, a saved state or a snippet."""

Active = Mapping[str, list[str] | None]
"""A result of ``at_hand``."""


def at_hand(observer: Observer, nodes: Iterable[str]) -> dict[str, list[str] | None]:
    """Return the storages for guests' disks that each of these nodes calls active; None if it does not say.

    A node may boot without one of them: a mount that needs a key, a thin pool that needs a repair.
    """
    site = observer.site

    def active_on(name: str) -> list[str] | None:
        try:
            statuses = site.storages.found(name, site.clock.deadline(PATIENT))
        except SiteError:
            return None
        return sorted(
            storage for storage, status in statuses.items() if status.active and status.content & HOLDS_GUESTS
        )

    return in_parallel(nodes if site.cluster.proxmox else (), active_on)


def without_unused(site: Site, found: Active, now: Active) -> dict[str, list[str] | None]:
    """Return ``found`` without the storages that have gone off, and that no guest uses. Nobody waits for those.

    ``found`` and ``now`` map each node to its active storages; None if they couldn't be read.
    """
    lost: set[str] = set()
    for node, had in found.items():
        lost |= set(had or ()) - set(now.get(node, had) or ())
    unused = _unused(site, lost) if lost else set()
    return {node: had and [name for name in had if name not in unused] for node, had in found.items()}


def _unused(site: Site, names: set[str]) -> set[str]:
    """Return those of the storages on which no guest or template has a volume; none if the site doesn't tell."""
    unused = set(names)
    try:
        # a storage may be built on another, as LVM on iSCSI, which is then in use too
        bases = {name: storage.base for name, storage in site.storages.defined().items()}
        for sid, row in site.cluster.guests().items():
            for value in site.cluster.hardware(sid, row.node).config.values():
                for name in _VOLUME.findall(value):
                    unused -= {name, bases.get(name)}
            if not unused:
                break
    except SiteError:
        return set()
    return unused


@expectation(
    "storage-loss-unseen",
    "no node reported {storage} as inactive within {within:duration}",
    "Check “systemctl status pvestatd”, and “pvesm status” on the nodes",
)
def noticed(storage: Served, nodes: Nodes) -> Condition:
    """A node calls the storage inactive in its own status, so that an operator sees it.

    With multipath or LVM, it calls all paths down. Its status would hang: that asks LVM, which waits for the LUN
    (pve-storage, Storage.pm, storage_info).
    """
    node = next(iter(nodes))
    paths = [(lun, path) for _, lun, path in storage.paths([node.name])]

    def ask(observer: Observer) -> Answer:
        observer.look()
        if paths and (storage.under_lvm or any(lun.device for lun, _ in paths)):
            disks = {path.device for _, path in paths}
            working = [path for lun in multipath.read(node).luns for path in lun.working]
            if up := [path for path in working if path.device in disks]:
                return no(f"{node.name} calls the path {up[0]} working")
            return yes(f"{node.name} has no working path to {storage.name}")
        status = observer.site.storages.found(node.name, observer.site.clock.deadline(PATIENT)).get(storage.name)
        if status is None:
            return cant_tell(f"{node.name} does not tell of storage {storage.name}")
        if status.active:
            return no(f"{node.name} calls {storage.name} active")
        return yes(f"{node.name} calls {storage.name} inactive")

    return Condition(f"{storage.name} is seen to be inactive", ask, limit=limits.ASKING)


@expectation(
    "storage-not-back",
    "{storage} was not active on every node again within {within:duration}",
    "Run “pvesm status” on the nodes, and look for stale mounts or sessions",
)
def active(storage: Served, nodes: Nodes) -> Condition:
    """Every node calls the storage active in its own status."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        for node in nodes:
            status = observer.site.storages.found(node.name, observer.site.clock.deadline(PATIENT)).get(storage.name)
            if status is None:
                return cant_tell(f"{node.name} does not tell of storage {storage.name}")
            if not status.active:
                return no(f"{node.name} calls {storage.name} inactive")
        return yes(f"every node calls {storage.name} active")

    return Condition(f"{storage.name} is active on every node", ask, limit=limits.ASKING)


@expectation(
    "storage-path-not-back",
    "not all paths to {storage} worked again within {within:duration}",
    "Run “multipath -ll” and “iscsiadm -m session -P 1” on the node, and read “journalctl -u multipathd -u iscsid”",
)
def paths_back(storage: Served) -> Condition:
    """Every path that worked when the test began works again, even if its disk has another name now.

    That includes other LUNs behind the same portals, which the next fault must not find with one path less.
    """

    def ask(observer: Observer) -> Answer:
        observer.look()
        for name, luns in storage.all_luns.items():
            for wwid, port in _working(luns) - _working(multipath.read(observer.site.nodes[name]).luns):
                return no(f"{name} lacks a working path of LUN {wwid}{f' to {port}' if port else ''}")
        count = sum(path.works for _, _, path in storage.paths())
        return yes(f"all {count} paths work" if count else f"{storage.name} has no paths to a SAN")

    return Condition(f"all paths to {storage.name} work", ask, limit=PATHS_RETURN)


def _working(luns: Iterable[multipath.Lun]) -> Counter[tuple[str, str]]:
    return Counter((lun.wwid, path.port) for lun in luns for path in lun.working)


@of_handles
def left_on(guests: Guests, node: Node) -> Condition:
    """Write what HA has done with the guests of a node that has no storage. Any answer is right."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        services = {sid: manager.services[sid] for sid in guests.sids if sid in manager.services}
        if other := [sid for sid, row in services.items() if (row.state, row.node) != ("started", node.name)]:
            return yes("; ".join(f"HA has {sid} {services[sid].state} on {services[sid].node}" for sid in other))
        return yes(
            f"HA did nothing: it calls {', '.join(services)} started on {node.name} while their disks hang. It "
            f"doesn't watch storages, so they would hang until somebody moves them or the storage returns"
        )

    return Condition(f"what HA does with the guests of {node.name} is on record", ask, limit=limits.ASKING)


@of_handles
def errors_read(guests: Guests) -> Condition:
    """Write for each VM how many requests to its disks have failed, as its QEMU counts them."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        counts = []
        for guest in guests:
            service = manager.services.get(guest.sid)
            if service is None or not GuestId.of(guest.sid).is_vm:
                continue
            begin = observer.site.clock.now()
            failed = observer.site.cluster.failed_requests(guest.sid, service.node)
            ended = observer.site.clock.now().mono
            seen = Seen(f"failed_requests/{guest.sid}", None, str(failed), begin.mono, ended, "api, blockstat")
            seen.write_to(observer.write)
            counts.append(f"{guest.sid} {failed}")
        return yes(f"failed requests: {', '.join(counts) or 'no VM is concerned'}")

    return Condition("what QEMU counts of failed requests is on record", ask, limit=limits.ASKING)

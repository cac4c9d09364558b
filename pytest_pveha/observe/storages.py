"""Conditions about storages on a server: a node calls them inactive, or active again, and guests get no errors."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guest import Guests, Nodes
from pytest_pveha.handles.storage_server import Served
from pytest_pveha.handles.storages import HOLDS_GUESTS
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.passes import in_parallel
from pytest_pveha.record.kinds import Seen
from pytest_pveha.terms.guest_id import GuestId

PATIENT = 60.0
"""Seconds for a node to list its storages: it waits for one silent server after the other (pve-storage, 10 s each)."""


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


@expectation(
    "storage-loss-unseen",
    "no node reported {storage} as inactive within {within:duration}",
    "Check “systemctl status pvestatd”, and “pvesm status” on the nodes",
)
def noticed(storage: Served, nodes: Nodes) -> Condition:
    """A node calls the storage inactive in its own status, so that an operator sees it."""
    first = next(iter(nodes))

    def ask(observer: Observer) -> Answer:
        observer.look()
        status = observer.site.storages.found(first.name, observer.site.clock.deadline(PATIENT)).get(storage.name)
        if status is None:
            return cant_tell(f"{first.name} does not tell of storage {storage.name}")
        if status.active:
            return no(f"{first.name} calls {storage.name} active")
        return yes(f"{first.name} calls {storage.name} inactive")

    return Condition(f"{storage.name} is seen to be inactive", ask)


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

    return Condition(f"{storage.name} is active on every node", ask)


def errors_read(guests: Guests) -> Condition:
    """Write for each VM how many requests to its disks have failed, as its QEMU counts them."""

    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if (manager := view.manager) is None:
            return view.unseen()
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

    return Condition("what QEMU counts of failed requests is on record", ask)

"""Guest numbers that own nothing, for restored copies and test guests."""

from collections.abc import Callable, Collection, Iterator
from itertools import chain

from pytest_pveha.handles.cluster import next_id
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.terms.guest_id import GuestId


def vacant(site: Site, numbers: Collection[int], owns_volume: Callable[[int], bool]) -> Iterator[int]:
    """Yield those of the numbers that no guest, HA resource, replication job or volume has.

    Numbers that ``next-id`` refuses as used are left out, and those outside of its range come last. ``owns_volume`` is
    asked only about numbers that are free otherwise.
    """
    sids = [*site.cluster.guests(), *site.cluster.wanted()]
    used = {GuestId.of(sid).vmid for sid in sids} | {job.vmid for job in site.replication.jobs().values()}
    policy = next_id.policy(site.cluster)
    used_before = next_id.used_before(next(iter(site.nodes))) if policy.unique else []
    in_range = (number for number in numbers if number in policy.numbers)
    out_of_range = (number for number in numbers if number not in policy.numbers)
    ordered = chain(in_range, out_of_range)
    fresh = (number for number in ordered if number not in used and not any(number in span for span in used_before))
    return (number for number in fresh if site.copies.free(number) and not owns_volume(number))


def places(site: Site, wanted: Callable[[Defined], object], first: str = "") -> Iterator[tuple[str, str]]:
    """Yield each wanted storage with each node that has it; a shared one only once, if possible with ``first``."""
    nodes = sorted(site.nodes.names, key=lambda name: name != first)
    for storage in filter(wanted, site.storages.defined().values()):
        having = [name for name in nodes if storage.on(name)]
        yield from ((storage.name, name) for name in (having[:1] if storage.shared else having))

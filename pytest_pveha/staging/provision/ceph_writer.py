"""The test guest that shows how writes to Ceph fare elsewhere, if faults may hit only one node."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from pytest_pveha.errors import PreflightRefused
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.ceph_facts.ceph_clients import ceph_storages
from pytest_pveha.staging.provision.layout import OwnGuest, lay_out


def with_writer_elsewhere(site: Site, guests: tuple[OwnGuest, ...], allowed: Iterable[str]) -> tuple[OwnGuest, ...]:
    """Return the layout with one more guest on Ceph if it has them on only one node; unchanged if none fits.

    Args:
        allowed: the nodes on which test guests may run, as they do after a failover.
    """
    on_ceph = ceph_storages(site.storages.defined()) if site.has_ceph else set()
    if len({guest.node for guest in guests if guest.storage in on_ceph}) != 1:
        return guests
    homes = {guest.node for guest in guests}
    for node in (node for node in allowed if node not in homes):
        with suppress(PreflightRefused):
            wider = lay_out(site, [*homes, node])
            for writer in (guest for guest in wider if guest.node == node and guest.storage in on_ceph):
                return (*(guest for guest in wider if guest.node in homes), writer)
    return guests

"""Find the replicated guests of nodes before a fault."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.replicas import JobReport, Replicas
from pytest_pveha.terms.guest_id import GuestId


def replicas_on(site: Site, guests: Guests, nodes: Iterable[Node]) -> Replicas:
    """Return those of the guests that have an enabled replication job on these nodes; maybe none."""
    states = {}
    for node in nodes:
        jobs = site.replication.on(node.name).values()
        clock = node.clock_offset()
        for guest in guests:
            own = tuple(job for job in jobs if f"{job.vmid}" == GuestId.of(guest.sid).number and not job.disabled)
            if own:
                states[guest.sid] = JobReport(node.name, own, clock)
    return Replicas((guest for guest in guests if guest.sid in states), states, site.clock.now())

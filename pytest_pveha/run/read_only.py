"""Reach a site outside of a run, only to read it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pytest_pveha.clock import LiveClock
from pytest_pveha.errors import UsageError
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import attach, start
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.watchers.agents import by_process_without_agent
from pytest_pveha.record.lease import Lease


@contextmanager
def visited(inventory: InventoryFile, *, begin: bool = True, probes: bool = True) -> Iterator[Site]:
    """While open, the site can be read. A simulated site runs meanwhile.

    Args:
        begin: whether to start a simulated site that does not run. If not, that is a UsageError.
        probes: whether to choose the probes of VMs without an agent, which asks about each VM.

    Raises:
        SiteBusy: the site is simulated, and a run is on it.
        UsageError: a file or secret that the inventory names cannot be used.
    """
    if not inventory.simulated:
        site = connect(inventory, LiveClock())
        try:
            yield by_process_without_agent(site) if probes else site
        finally:
            site.close()
        return
    lease = Lease(inventory.key)
    lease.take()
    try:
        running = attach(inventory)
        if running is None and not begin:
            raise UsageError(f"{inventory.path}: this simulated site does not run; nobody is on it")
        embedded = running or start(inventory)
        try:
            clock = embedded.clock()
            site = connect(embedded.inventory, clock)
            try:
                yield by_process_without_agent(site) if probes else site
            finally:
                site.close()
                clock.close()
        finally:
            if running is None:
                embedded.stop()
    finally:
        lease.give_back()

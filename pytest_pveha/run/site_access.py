"""A run's access to its site: the lease on this controller, the connections, and the simulator if there is one."""

import contextlib
import os

from pytest_pveha.base.clock import Clock, LiveClock
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.clock import SiteClock
from pytest_pveha.handles.sim_client.process import Embedded, start_or_attach
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import OpenRuns, open_runs
from pytest_pveha.observe.watchers.agents import by_process_without_agent


class SiteAccess:
    """Enters and leaves a site. ``leave`` also works after an ``enter`` that has failed halfway."""

    def __init__(self, inventory: InventoryFile) -> None:
        self.lease = Lease(inventory.key)
        self.open_runs: OpenRuns = open_runs(inventory.key, os.environ)
        self._simulator: Embedded | None = None
        self._virtual_clock: SiteClock | None = None
        self._site: Site | None = None

    def enter(self, inventory: InventoryFile) -> Site:
        """Return the site's handles. For a simulated site, first start the simulator or attach to it."""
        clock: Clock
        if inventory.simulated:
            self._simulator = start_or_attach(inventory)
            clock = self._virtual_clock = self._simulator.clock()
            inventory = self._simulator.inventory
        else:
            clock = LiveClock()
        self._site = connect(inventory, clock)
        # A second step, so that ``leave`` can close the connections if this one fails.
        self._site = by_process_without_agent(self._site)
        return self._site

    def simulator_failure(self) -> str | None:
        """Return a message if the simulator couldn't play a defect that was planted in it; None on a real site."""
        if self._simulator is None:
            return None
        trouble = self._simulator.trouble
        return f"a planted defect failed: {trouble}" if trouble else None

    def leave(self, *, stop_simulator: bool) -> None:
        """Close the connections, and give the lease back.

        ``stop_simulator`` doesn't apply to a simulator that is paced by real time, or that another run uses.
        """
        if self._site is not None:
            self._site.close()
        if self._simulator is not None:
            if self._virtual_clock is not None:
                with contextlib.suppress(PvehaError):
                    self._virtual_clock.close()
            used_by_another_run = self._virtual_clock is None and self._simulator.found
            if stop_simulator and not self._simulator.paced and not used_by_another_run:
                self._simulator.stop()
        self.lease.give_back()

"""Whether the run is to end early: an operator asked for it, or the consent's window is about to close."""

from pytest_pveha.base.clock import Deadline, LiveClock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.safety.dead_man import STOP, STORE
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.lease import Lease

ASK_NODES = 5.0
"""Seconds between two questions to the nodes."""

GLANCE = 3.0
"""Seconds a node may take to answer. The next node is asked next time."""

WINDOW_END = 300.0
"""Seconds before the consent's window closes at which the run heals what is broken, and ends."""


def time_for_tests(inventory: InventoryFile) -> float | None:
    """Return the seconds that the consent's window still has for tests; None if the site needs or has no consent."""
    consent = inventory.model.consent
    if consent is None or inventory.simulated:
        return None
    now = LiveClock().utc()
    return (consent.open_until(now) - now).total_seconds() - WINDOW_END


class StopRequests:
    """Looks for ``pveha stop``, typed on this machine or on another controller, and at the consent's window."""

    def __init__(self, inventory: InventoryFile, lease: Lease, site: Site, run: str) -> None:
        self._inventory = inventory
        self._lease = lease
        self._site = site
        self._run = run
        self._ask_again: Deadline | None = None
        self._turn = 0

    def reason(self) -> str | None:
        """Return why the run is to end now; None while it may go on."""
        return self.typed() or self._window_ends()

    def typed(self) -> str | None:
        """Return why the run is to end, if somebody has asked for that here or on a node; else None."""
        here = self._lease.stop_asked()
        return self._asked_on_a_node() if here is None else _typed(here)

    def _window_ends(self) -> str | None:
        consent = self._inventory.model.consent
        left = time_for_tests(self._inventory)
        if consent is None or left is None or left >= 0:
            return None
        if consent.window is not None:
            return f"the consent's window ({consent.window}, until {consent.not_after.isoformat()}) closes"
        return f"the consent's window closes at {consent.not_after.isoformat()}"

    def _asked_on_a_node(self) -> str | None:
        """Look for a ``pveha stop`` on one node, in turn, and return its reason. Skip nodes that may be down."""
        site = self._site
        clock = self._site.clock
        names = [name for name in site.nodes.names if name not in site.cluster.shunned]
        if not names or (self._ask_again is not None and not self._ask_again.expired()):
            return None
        self._ask_again = clock.deadline(ASK_NODES)
        self._turn += 1
        node = site.nodes[names[self._turn % len(names)]]
        try:
            if STOP not in node.disk.names(f"{STORE}/{self._run}", clock.deadline(GLANCE)):
                return None
            why = node.disk.read(f"{STORE}/{self._run}/{STOP}", clock.deadline(GLANCE)).strip()
        except SiteError:
            return None
        return _typed(why, f" (asked on {node.name})")


def _typed(why: str, where: str = "") -> str:
    """Say who ended the run, with the reason that they gave."""
    if why in ("", "no reason given", "pveha stop"):
        return f"somebody typed `pveha stop`{where}"
    return f"somebody typed `pveha stop` with the reason “{why}”{where}"

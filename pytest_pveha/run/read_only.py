"""Reach a site outside of a run, only to read it."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass

from pytest_pveha.base.clock import Clock, LiveClock
from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.base.passes import Pass
from pytest_pveha.handles.connect import Clients, clients, site_over
from pytest_pveha.handles.sim_client.process import attach, start
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.observe.ceph_facts.ceph_map import settled
from pytest_pveha.observe.ceph_facts.ceph_memory import CephMemory
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.agents import by_process_without_agent


@dataclass(frozen=True, slots=True)
class _Connection:
    clock: Clock
    clients: Clients
    answers: Pass


class _SharedConnection:
    """Connects at the first visit, and keeps the connection until that stack is closed."""

    def __init__(self, stack: ExitStack, *, shares_answers: bool = False) -> None:
        self._stack = stack
        self.shares_answers = shares_answers
        self._connection: _Connection | None = None
        self._ceph_memory: CephMemory | None = None

    def site(self, inventory: InventoryFile, *, begin: bool) -> tuple[Site, Pass]:
        """Connect unless that is done, and return the inventory's handles with the cache of reads that visits share."""
        if self._connection is None:
            with ExitStack() as stack:
                inventory, clock = _reachable(inventory, stack, begin=begin)
                self._connection = _Connection(clock, clients(inventory, clock), Pass(clock, includes_inner=True))
                self._stack.push(stack.pop_all())
        elif inventory.simulated:  # each visit brings its own inventory, which lacks the simulator's addresses
            if (embedded := attach(inventory)) is None:
                raise SiteError("the simulated cluster has ended")
            inventory = embedded.inventory
        connection = self._connection
        site = site_over(inventory, *connection.clients, connection.clock)
        self._stack.callback(site.close)
        return site, connection.answers

    def wait_for_ceph(self, site: Site) -> None:
        """Watch Ceph until its status counts, but only once. A later wait would make the pass forget all guests."""
        if self._ceph_memory is None:
            observer = unrecorded_observer(site)
            self._ceph_memory = observer.ceph_memory
            with suppress(SiteError):  # the readiness checks say why
                if site.has_ceph:
                    settled(observer)

    def ceph_memory_of(self, site: Site) -> CephMemory | None:
        is_ours = self._connection is not None and self._connection.clients.nodes is site.nodes
        return self._ceph_memory if is_ours else None


_shared_connections: dict[str, _SharedConnection] = {}
"""By the key of their site."""


@contextmanager
def one_reading(inventory: InventoryFile) -> Iterator[None]:
    """While open, all visits of the site share their connections and one pass. This is for plans, never for runs.

    A plan visits the site at each step, with an inventory that knows more guests each time.
    """
    with ExitStack() as stack:
        _shared_connections[inventory.key] = _SharedConnection(stack, shares_answers=True)
        stack.callback(_shared_connections.pop, inventory.key)
        yield


@contextmanager
def one_connection(inventory: InventoryFile) -> Iterator[None]:
    """While open, all visits of the site share their connections. So a simulated site starts only once."""
    with ExitStack() as stack:
        if inventory.key not in _shared_connections:
            _shared_connections[inventory.key] = _SharedConnection(stack)
            stack.callback(_shared_connections.pop, inventory.key)
        yield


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
    with ExitStack() as stack:
        shared = _shared_connections.get(inventory.key) or _SharedConnection(stack)
        site, answers = shared.site(inventory, begin=begin)
        with answers.open() if shared.shares_answers else nullcontext():
            if shared.shares_answers:
                shared.wait_for_ceph(site)
            yield by_process_without_agent(site) if probes else site


def unrecorded_observer(site: Site) -> Observer:
    """Return an observer that writes no journal. In a plan, it knows what earlier visits have seen of Ceph."""
    observer = Observer(site, lambda kind, data: None)
    for shared in _shared_connections.values():
        observer.ceph_memory = shared.ceph_memory_of(site) or observer.ceph_memory
    return observer


def _reachable(inventory: InventoryFile, stack: ExitStack, *, begin: bool) -> tuple[InventoryFile, Clock]:
    """Return the inventory with the site's addresses, and its clock. A simulated site runs until the stack closes."""
    if not inventory.simulated:
        return inventory, LiveClock()
    lease = Lease(inventory.key)
    lease.take()
    stack.callback(lease.give_back)
    embedded = attach(inventory)
    if embedded is None:
        if not begin:
            raise UsageError(f"{inventory.path}: this simulated cluster does not run; nobody is on it")
        embedded = start(inventory)
        stack.callback(embedded.stop)
    clock = embedded.clock()
    stack.callback(clock.close)
    return embedded.inventory, clock

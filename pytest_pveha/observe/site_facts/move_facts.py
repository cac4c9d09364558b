"""Ask the site for the facts from which ``failover.mobility`` decides."""

from collections.abc import Collection, Iterator
from contextlib import suppress

from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.cluster.migration_preconditions import Preconditions
from pytest_pveha.handles.cluster.resources import NodeLoad
from pytest_pveha.handles.guests import cloud_init, guest_process, guest_volumes, machine_types
from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.guests.guest_volumes import ConfiguredVolume
from pytest_pveha.handles.network import underlying_nics
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.failover.model import FailoverState, taken_device
from pytest_pveha.observe.offers import read_not_enabled
from pytest_pveha.observe.site_facts import avoided_bridges
from pytest_pveha.observe.site_facts.bmc_identity import own_marks
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.guest_needs import Needs
from pytest_pveha.observe.site_facts.needed_services import served_by
from pytest_pveha.terms.guest_id import GuestId

_PATIENCE = 10.0
"""Seconds for one read."""


class MoveFacts:
    """One reading of the site, with the methods of ``MobilityFacts``. Each question is asked once, at first use."""

    def __init__(self, site: Site, *, returns_updated: bool = False, targets_updated: bool = False) -> None:
        self.returns_updated = returns_updated
        self.targets_updated = targets_updated
        self._site = site
        self._cluster = ClusterState(site, needs=True)
        self._needs = Needs(site)
        self._once = self._needs.once
        self.read_hardware = self._cluster.read_hardware

    @property
    def state(self) -> FailoverState:
        return self._cluster.state

    @property
    def loads(self) -> dict[str, NodeLoad]:
        return self._cluster.loads

    def read_ahead(self, node: str) -> None:
        """Ask about several of the node's running guests at a time. An error is raised when its answer is needed."""
        sids = [sid for sid, home in self.state.running.items() if home == node]
        self.read_hardware(sids)
        with suppress(SiteError):
            in_parallel(sids, self.preconditions)
            in_parallel([sid for sid in sids if GuestId.of(sid).is_container], self.not_enabled)

    def hardware(self, sid: str) -> Hardware:
        return self._once(self._hardware, sid)

    def _hardware(self, sid: str) -> Hardware:
        if guest_volumes.has_pending(self._file(sid)):
            return self._site.cluster.running_hardware(sid, self._home(sid))
        if (hardware := self._cluster.hardware(sid)) is None:
            raise SiteError(f"the configuration of {sid} couldn't be read")
        return hardware

    def volumes(self, sid: str) -> list[ConfiguredVolume]:
        return self._once(self._volumes, sid)

    def _volumes(self, sid: str) -> list[ConfiguredVolume]:
        return guest_volumes.parse(self._file(sid))

    def pending(self, sid: str) -> tuple[str, ...]:
        settings = cloud_init.unapplied(self._file(sid))
        if guest_volumes.has_pending(self._file(sid)):
            settings += self._once(self._site.cluster.pending, sid, self._home(sid))
        return tuple(sorted(set(settings)))

    def not_enabled(self, sid: str) -> frozenset[str]:
        return self._once(self._not_enabled, sid)

    def _not_enabled(self, sid: str) -> frozenset[str]:
        return read_not_enabled(self._site, sid, self._home(sid))

    def preconditions(self, sid: str) -> Preconditions:
        return self._once(self._site.cluster.preconditions, sid, self._home(sid))

    def machine(self, sid: str) -> str:
        """Return the VM's machine type. If QEMU doesn't report it, assume the one with which it would start now."""
        home = self._home(sid)
        told = self._once(self._site.cluster.running_machine, sid, home)
        return told or self.hardware(sid).machine or machine_types.newest(self.machines(home))

    def held_memory(self, sid: str) -> int:
        return self._once(guest_process.held_memory, self._site.nodes[self._home(sid)], sid)

    def vanished(self, sid: str) -> list[Drive]:
        return self._once(self._vanished, sid)

    def _vanished(self, sid: str) -> list[Drive]:
        return self._needs.vanished(self.hardware(sid), self._home(sid), self._cluster.storages)

    def lacks(self, sid: str, node: str) -> Iterator[str]:
        return self._needs.troubles(self.hardware(sid), self._home(sid), node)

    def missing(self, sid: str, node: str) -> Iterator[str]:
        """Yield what the guest has now, and wouldn't find on that node. Data on its node's own disk doesn't count."""
        yield from self._needs.missing(self.hardware(sid), self._home(sid), node)
        yield from self._needs.lost_shares(self.hardware(sid), self._home(sid), node)
        yield from self._needs.left_devices(self.hardware(sid), self._home(sid), node)
        if why := taken_device(self.state, sid, node):
            yield why

    def features(self, node: str) -> frozenset[str]:
        return self._once(self._site.cluster.processor, node)[1]

    def machines(self, node: str) -> frozenset[str]:
        try:
            return self._once(self._site.cluster.machines, node)
        except ProtocolError:  # a migration to a QEMU that is too old fails without harm
            return frozenset()

    def private_bridges(self, node: str) -> frozenset[str]:
        return self._once(guest_process.unconnected, self._site.nodes[node])

    def has_port(self, node: str, bridge: str) -> bool:
        return self._once(guest_process.links, self._site.nodes[node]).get(bridge, False)

    def addresses(self, node: str, bridge: str) -> frozenset[str]:
        return self._once(underlying_nics.wiring, self._site.nodes[node]).addresses_on(bridge)

    def unseen_bridges(self, sid: str) -> list[str]:
        return self._once(self._unseen_bridges, sid)

    def _unseen_bridges(self, sid: str) -> list[str]:
        return avoided_bridges.without_probe(self._site, sid, self._home(sid), self.hardware(sid))

    def is_runner(self, sid: str) -> bool:
        guest = {sid: self._cluster.guests[sid]}
        marks = self._site.cluster.guest_identities(lambda: self._site.clock.deadline(_PATIENCE), guest)
        return not self._once(own_marks).isdisjoint(marks)

    def needed(self, sids: Collection[str]) -> dict[str, str]:
        return served_by(self._site, {sid: self._home(sid) for sid in sids})

    def _home(self, sid: str) -> str:
        if sid not in self._cluster.guests:
            raise SiteError(f"the cluster doesn't list {sid}")
        return self._cluster.guests[sid].node

    def _file(self, sid: str) -> str:
        home = self._home(sid)
        files = self._once(guest_volumes.files, self._site.nodes[home])
        if sid not in files:
            raise SiteError(f"the configuration file of {sid} isn't on {home}")
        return files[sid]

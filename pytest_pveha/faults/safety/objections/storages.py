"""Whether the storages can spare a node: it is not their only server, and their copies are in sync."""

from collections.abc import Collection, Mapping
from functools import cached_property

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.survey import FaultSurvey
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.node import ADDRESSES
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages_on_nodes import OnNodes, storages_on_nodes
from pytest_pveha.observe.site_facts.node_shares import NodeShares, node_shares
from pytest_pveha.terms.finding import Finding

NOT_HEALTHY = objection(
    "storage-not-healthy",
    "storage {subject} isn't healthy, according to storages.{subject}.healthy",
    "Run that command by hand. If a resync takes longer, raise storages.{subject}.healthy_within",
    ObjectionKind.PASSING,
)
HEALTH_UNKNOWN = objection(
    "storage-health-unknown",
    "we can't tell whether storage {subject} is healthy",
    "Correct storages.{subject}.healthy in the inventory; the program runs on the test machine",
    ObjectionKind.UNKNOWN,
)
NO_COMMAND = objection(
    "storage-health-unasked",
    "storage {subject} keeps guests' disks on the nodes, and we can't see whether its copies are in sync",
    "Set storages.{subject}.healthy in the inventory to a command that ends with 0 only if they are",
    ObjectionKind.UNKNOWN,
)
TYPE_UNKNOWN = objection(
    "storage-type-unknown",
    "we can't tell whether storage {subject} keeps guests' disks on the nodes",
    "If neither a node nor a guest serves it to other nodes, set storages.{subject}.healthy in the inventory to "
    '["true"]. Otherwise set it to a command that ends with 0 only if all copies are in sync',
    ObjectionKind.UNKNOWN,
)
SERVES_GUESTS = objection(
    "node-serves-storage",
    "{subject} is left alone, because it serves {storages} to {guests}, which would hang without it",
    "Move those disks to a storage that outlasts {subject}, and eject those CD images. Until then, choose other nodes "
    "with --node",
    ObjectionKind.RUN,
)


def would_hang(site: Site, shares: NodeShares, node: str, guests: Collection[GuestRow]) -> Objections:
    """Object if any of these guests uses something that the node serves while it runs. Raises SiteError."""
    if node not in shares.nodes:
        return
    homes = {guest.sid: guest.node for guest in guests if guest.status != "stopped" and not guest.template}
    sids = set()
    storages = set()
    for sid, hardware in site.cluster.hardware_of(homes).items():
        for need in shares.needs(hardware, homes[sid]):
            if need.node == node and need.use != "start":
                sids.add(sid)
                storages.add(need.where)
    if sids:
        yield SERVES_GUESTS(node, storages=sorted(storages), guests=sorted(sids))


def asked(site: Site, storage: str) -> Finding | None:
    """Run that storage's command, and return the objection if there is one."""
    try:
        trouble = site.storage_health[storage].trouble(site.clock)
    except SiteError as error:
        return HEALTH_UNKNOWN(storage, str(error))
    return NOT_HEALTHY(storage, trouble) if trouble else None


def may_cost_copies(reach: Reach) -> bool:
    """Return whether the fault takes a node or a storage's server away."""
    return bool(reach.nodes or reach.guests.hung)


class StorageSurvey(FaultSurvey):
    """The storages that nodes serve, and those that have a command for their health."""

    @cached_property
    def shares(self) -> NodeShares:
        return node_shares(self.site, self.online)

    @cached_property
    def storage_health(self) -> Mapping[str, Finding | None]:
        return {storage: asked(self.site, storage) for storage in self.site.storage_health}

    @cached_property
    def unasked_storages(self) -> Mapping[str, OnNodes]:
        """Storages in use that the nodes may serve themselves, and whose health no command of the inventory tells."""
        site = self.site
        if not self.proxmox:
            return {}
        defined = site.storages.defined(self.deadline())
        without_command = [storage for name, storage in defined.items() if name not in site.storage_health]
        addresses = self.readings(ADDRESSES)
        hosts = set(site.nodes.names).union(*addresses.values())
        on_nodes = storages_on_nodes(without_command, site.nodes.named(addresses), hosts)
        if not on_nodes:
            return {}
        used = self._used_storages()
        # a storage with a single server has no copies that could be out of sync
        return {name: why for name, why in on_nodes.items() if name in used and not self.shares.has_one_server(name)}

    def _used_storages(self) -> set[str]:
        """Return the storages with a disk of a running guest. CD images don't count."""
        homes = {
            sid: row.node for sid, row in self.guests.items() if row.status != "stopped" and row.node in self.online
        }
        used: set[str] = set()
        for hardware in self.site.cluster.hardware_of(homes).values():
            used.update(drive.storage for drive in hardware.drives if not drive.medium)
        return used


def served(survey: StorageSurvey, reach: Reach) -> Objections:
    """No plan announces that guests of other nodes hang. Those of the lost nodes count if they leave beforehand."""
    going_down = frozenset() if reach.guests.evacuated else reach.nodes
    surviving = [guest for guest in survey.guests.values() if guest.node in survey.online - going_down]
    for node in sorted(reach.nodes):
        yield from would_hang(survey.site, survey.shares, node, surviving)


def in_sync(survey: StorageSurvey, reach: Reach) -> Objections:
    if may_cost_copies(reach):
        yield from (finding for finding in survey.storage_health.values() if finding is not None)


def can_be_asked(survey: StorageSurvey, reach: Reach) -> Objections:
    """A node may have the last current copy of a disk, and only the storage's own tools know."""
    if reach.nodes:
        for storage, why in survey.unasked_storages.items():
            yield (NO_COMMAND if why.is_certain else TYPE_UNKNOWN)(storage, why.reason)

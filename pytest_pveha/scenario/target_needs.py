"""What a test may need of its target: the words of ``needs(target=…)``. Plan and run choose targets that have it.

Each need asks the live site what the test would ask first, and skips as the test would.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final, Literal

import pytest

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.faults.backup_restore import newest_backup, node_with_newest
from pytest_pveha.handles.backup.closed_network import connected_nics
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.storage.storage_server import Served, served
from pytest_pveha.inventory import Inventory
from pytest_pveha.inventory.power import means_of
from pytest_pveha.inventory.responsibility import COPY_NETWORK
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.backups import backups_with
from pytest_pveha.observe.watchers.agents import lacks_agent
from pytest_pveha.scenario import site_guests, site_nodes
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.site_ring import SiteRing
from pytest_pveha.terms.finding import Code, Finding, carried_by, define
from pytest_pveha.terms.left_out import NOT_APPLICABLE

Kind = Literal["node", "guest", "storage", "cluster"]


class TargetSurvey:
    """The site, as the needs ask it."""

    def __init__(self, inventory: Inventory, observer: Observer) -> None:
        self.inventory = inventory
        self.observer = observer
        self.site = observer.site
        self.nodes = SiteNodes(self.site, self.site.nodes)
        self.guests = SiteGuests(self.site, self.site.guests)

    def guest(self, sid: str) -> Guest:
        """Return the inventory's HA guest with that id."""
        return self.guests[sid]

    def storage(self, name: str) -> Served:
        """Return the shared storage as the nodes have it now."""
        return served(self.site, name, lambda: self.site.clock.deadline(READ))

    def ring(self) -> SiteRing:
        """Return corosync's times."""
        return SiteRing.like(corosync.ring(self.site.cluster, device=self.inventory.quorum_device is not None))


Question = Callable[[TargetSurvey, str], object]


@dataclass(frozen=True, slots=True)
class Need:
    """Something that a test's target must have."""

    name: str
    of: Kind
    ask: Question
    fixtures: tuple[str, ...]
    """A test that uses one of these fixtures needs it without saying so."""
    unproven: Code | None
    """The code of a test that is not proven without it. None if such a test never applies."""

    def lacked_by(self, asked: TargetSurvey, target: str) -> Finding | None:
        """Return why the target lacks this need; None if it has it, or if the site can't be read.

        The need's question skips or refuses as the test would, and we turn that into a finding.
        """
        try:
            self.ask(asked, target)
        except (pytest.skip.Exception, PreflightRefused) as error:
            if carried := carried_by(error):
                return carried[0]
            verdict, _, why = str(error).partition(": ")  # as the judge reads it
            if verdict == NOT_APPLICABLE.verdict or self.unproven is None:
                return replace(NOT_APPLICABLE(why=why), subject=target)
            return self.unproven(target, why=why)
        except SiteError:  # the readiness checks say why
            return None
        return None


NEEDS: Final[dict[str, Need]] = {}
"""Every need by its name."""


def need(name: str, of: Kind, *fixtures: str, unproven: Code | None = None) -> Callable[[Question], Need]:
    """Make a need of the function."""
    return lambda ask: NEEDS.setdefault(name, Need(name, of, ask, fixtures, unproven))


def _unproven(name: str, remedy: str) -> Code:
    return define(name, "{why}", f"{remedy}, or waive the test", "unknown", verdict="not proven")


_NO_HA_GUEST = _unproven("needs-ha-guest", "Put a guest there under HA and list it under `guests` in the inventory")
_NO_REPLICA = _unproven("needs-replica", "Add or enable a replication job for an HA guest of the inventory")
_NO_BOND = _unproven("needs-bond", "Correct the switches under `networks` in the inventory")
_NO_OTHER_NODE = _unproven("needs-other-node", "Remove what keeps the guest from moving to a second node")
_NO_DISK = _unproven("needs-guest-on-storage", "List an HA guest with a disk on that storage in the inventory")

# --- of a node


@need("ha-guests", "node", "residents", unproven=_NO_HA_GUEST)
def ha_guests(asked: TargetSurvey, node: str) -> object:
    """HA guests of the inventory run on the node."""
    return asked.guests.residents_of(asked.nodes[node])


@need("guests-to-migrate", "node", unproven=_NO_HA_GUEST)
def guests_to_migrate(asked: TargetSurvey, node: str) -> object:
    """HA guests of the inventory run on the node, and the test holds them to ``objectives.migrate_before_reboot``."""
    return ha_guests.ask(asked, node)


@need("no-ha-guests", "node", "idle")
def no_ha_guests(asked: TargetSurvey, node: str) -> object:
    """HA runs no guest on the node."""
    return site_nodes.idle(asked.site, asked.nodes.only(asked.nodes[node]))


@need("ha-guests-elsewhere", "node", unproven=_NO_HA_GUEST)
def ha_guests_elsewhere(asked: TargetSurvey, node: str) -> object:
    """HA guests of the inventory run on another node."""
    return asked.guests.off(asked.nodes[node])


@need("replicas", "node", unproven=_NO_REPLICA)
def replicas(asked: TargetSurvey, node: str) -> object:
    """An HA guest on the node has an enabled replication job."""
    if not (guests := asked.guests.placed_on(asked.nodes[node])):
        pytest.skip(f"not proven: no replicated HA guest runs on {node}")
    return asked.guests.replicas_of(guests)


@need("osds", "node")
def osds(asked: TargetSurvey, node: str) -> object:
    """The node has OSDs that are up and in."""
    return SiteCeph(asked.observer).osds_of(asked.nodes[node])


@need("bond", "node", unproven=_NO_BOND)
def bond(asked: TargetSurvey, node: str) -> object:
    """The node has a network bond."""
    return asked.nodes.bond_members(asked.nodes[node])


@need("power-control", "node")
def power_control(asked: TargetSurvey, node: str) -> None:
    """A BMC, a PDU or an operator switches its power."""
    if means_of(asked.nodes[node]) == "none":
        pytest.skip(f"not applicable: the inventory has no bmc, pdu or operator for {node}")


# --- of a guest


@need("other-node", "guest", unproven=_NO_OTHER_NODE)
def other_node(asked: TargetSurvey, sid: str) -> object:
    """HA's rules let the guest stay on another node."""
    return asked.guests.other_node_for(asked.guest(sid))


@need("other-nodes", "guest", unproven=_NO_OTHER_NODE)
def other_nodes(asked: TargetSurvey, sid: str) -> object:
    """The guest can migrate to other nodes, a VM live. The test visits several in turn, and never relocates it."""
    return asked.guests.migration_targets(asked.guest(sid))


@need("vm", "guest")
def vm(asked: TargetSurvey, sid: str) -> object:
    """The guest is a VM, as a live restore needs."""
    return asked.guests.restorable_live(asked.guest(sid))


@need("backup", "guest", "protected", "whole_tier")
def backup(asked: TargetSurvey, sid: str) -> None:
    """The guest must be backed up, and has a backup."""
    site = asked.site
    guest = asked.guest(sid)
    site_guests.protected(guest, site)
    if site.backups is not None and (row := site.cluster.guests().get(sid)) is not None:
        backups = backups_with(site, sid)
        newest_backup(site, backups, sid, node_with_newest(site, backups, sid, row.node))


@need("agent", "guest")
def agent(asked: TargetSurvey, sid: str) -> None:
    """The guest is a container, or a VM whose agent responds. Nothing else reaches a copy whose links are down."""
    if (row := asked.site.cluster.guests().get(sid)) and lacks_agent(asked.site, sid, row.node):
        pytest.skip(f"not applicable: {sid} runs no QEMU guest agent, so nobody could tell whether its copy boots")


@need("sign-of-life", "guest")
def sign_of_life(asked: TargetSurvey, sid: str) -> None:
    """Its restored copy can respond: by an agent or a shell, or with a NIC in a closed network."""
    site = asked.site
    if (row := site.cluster.guests().get(sid)) is None or not lacks_agent(site, sid, row.node):
        return
    if not site.may_connect_copies:
        pytest.skip(f"not applicable: {sid} runs no QEMU guest agent, and the consent doesn't grant {COPY_NETWORK}")
    if not connected_nics(site.copies.settings(sid, row.node) or {}):
        pytest.skip(f"not applicable: {sid} has neither a QEMU guest agent nor a NIC, so its copy couldn't respond")


# --- of a shared storage


@need("disks", "storage", unproven=_NO_DISK)
def disks(asked: TargetSurvey, name: str) -> object:
    """HA guests of the inventory have disks on the storage."""
    return asked.guests.with_disk_on(asked.storage(name))


@need("disks-of-one-node", "storage", unproven=_NO_DISK)
def disks_of_one_node(asked: TargetSurvey, name: str) -> object:
    """HA guests of the inventory have disks on the storage, and the fault hits the node that has most of them."""
    return disks.ask(asked, name)


@need("portals", "storage")
def portals(asked: TargetSurvey, name: str) -> object:
    """The storage is a SAN with several portals."""
    return asked.nodes.links_to(asked.storage(name))


@need("paths-of-one-node", "storage")
def paths_of_one_node(asked: TargetSurvey, name: str) -> object:
    """The node with most of its guests has several paths to it."""
    storage = asked.storage(name)
    return asked.nodes.links_to(storage, asked.nodes.busiest_on(storage))


# --- of the cluster


@need("links-apart", "cluster")
def links_apart(asked: TargetSurvey, _: str) -> None:
    """No node has all of corosync's links on one NIC."""
    asked.nodes.need_links_apart()


@need("harmless-cut", "cluster")
def harmless_cut(asked: TargetSurvey, _: str) -> object:
    """A cut can outlast corosync's token without a reset."""
    return asked.ring().harmless_cut()


@need("harmless-loss-of-quorum", "cluster")
def harmless_loss_of_quorum(asked: TargetSurvey, _: str) -> object:
    """A loss of quorum can be kept so short that it resets no node."""
    return asked.ring().harmless_loss_of_quorum()

"""The whole inventory as a frozen model."""

from collections.abc import Mapping
from typing import Annotated

from pydantic import Field

from pytest_pveha.inventory.alerts import Alerts
from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.cluster import Cluster, QuorumDevice, SiteBlock
from pytest_pveha.inventory.hardware import Feed, Network, Node, Switch
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.inventory.responsibility import Consent, Evidence, Organisation
from pytest_pveha.inventory.simulated import Simulator
from pytest_pveha.inventory.standby import Standby
from pytest_pveha.inventory.storage import Backup, Ceph, Replication, SharedStorage
from pytest_pveha.inventory.values import Label, NetworkName, NodeName, Slug, StorageId
from pytest_pveha.inventory.workload import ChangedLevel, FindGuests, Guest, Objectives, Service, Waiver
from pytest_pveha.terms.production import Mode


class Inventory(Block):
    """One site: its parts, its objectives, and the faults that are allowed on it."""

    site: SiteBlock
    """The site that this file describes."""
    cluster: Cluster
    """The cluster under test and its API."""
    nodes: Annotated[Mapping[NodeName, Node], Field(min_length=1)]
    """The hypervisors, by their names in PVE."""
    networks: Mapping[NetworkName, Network] = Field(default_factory=dict)
    """The networks and their switches: corosync0 to corosync7, ceph_public, ceph_cluster, guest, migration, bmc."""
    switches: Mapping[Label, Switch] = Field(default_factory=dict)
    """The switches in `networks` and `quorum_device`, if an operator may disconnect them."""
    feeds: Mapping[Label, Feed] = Field(default_factory=dict)
    """The nodes' power feeds, if the check of their UPS is in scope."""
    find_guests: FindGuests | None = None
    """Each run tests the guests that HA keeps running then; absent = only those in `guests`."""
    guests: tuple[Guest, ...] = ()
    """The guests that matter. With `find_guests`, only those about which there is more to say, such as a probe."""
    test_guests: OwnGuests | None = None
    """Small guests that a run creates, tests and removes; absent = it creates none."""
    services: Mapping[Slug, Service] = Field(default_factory=dict)
    """What several guests provide at one address; absent = not applicable."""
    objectives: Objectives
    """The promised objectives."""
    production: Mode = "spare"
    """How often the site's own guests may crash. `spare`: never; `once`: each in its node's power loss; `all`: with
    every loss of their node. The consent must name `once` or `all` too. `once` needs `test_guests`. Without those,
    `spare` takes no node down while guests run."""
    ceph: Ceph | None = None
    """Hyper-converged Ceph; absent = no test of its own, but its safeguards apply."""
    backup: Backup | None = None
    """Backups; absent = not applicable."""
    standby: Standby | None = None
    """If present, this inventory is only about taking over another site's guests."""
    storages: Mapping[StorageId, SharedStorage] = Field(default_factory=dict)
    """Shared storages to test or to wait for, by their names in PVE; absent = not applicable."""
    quorum_device: QuorumDevice | None = None
    """External vote; absent = not applicable."""
    replication: Replication | None = None
    """ZFS storage replication; absent = not applicable."""
    alerts: Alerts | None = None
    """Where the monitoring's alerts arrive; absent = alerts aren't checked."""
    organisation: Organisation | None = None
    """Runbook, on-call team, re-validation; absent = not proven."""
    consent: Consent | None = None
    """Permission to break things; a real site without it is only read."""
    evidence: Evidence = Field(default_factory=Evidence)
    """Who signs, runs and accepts the tests."""
    waivers: tuple[Waiver, ...] = ()
    """Tests that may fail for now."""
    levels: Mapping[Label, ChangedLevel] = Field(default_factory=dict)
    """Findings that this site raises or lowers, by their codes. `pveha explain CODE` prints the lines."""
    simulator: Simulator | None = None
    """If present, the site is simulated."""

    @property
    def ha_guests(self) -> tuple[Guest, ...]:
        """The guests that HA must keep running."""
        return tuple(guest for guest in self.guests if guest.ha)

    @property
    def served(self) -> Mapping[str, SharedStorage]:
        """The storages whose servers are tested."""
        return {name: storage for name, storage in self.storages.items() if storage.has_server}

    @property
    def names(self) -> dict[str, str]:
        """The names that the inventory gives to guests, by their ids."""
        if self.standby is not None:
            return {sid: guest.name for sid, guest in self.standby.guests.items() if guest.name}
        return {guest.id: guest.name for guest in self.guests if guest.name}

    def guest(self, guest_id: str) -> Guest | None:
        """Return the guest with that id, if there is one."""
        return next((guest for guest in self.guests if guest.id == guest_id), None)

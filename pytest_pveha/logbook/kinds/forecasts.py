"""Lines that say what would become of the guests if a node were lost."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import ClassVar

from pytest_pveha.logbook.json_models import Omitted, Shape, model
from pytest_pveha.logbook.kinds.base import LineData
from pytest_pveha.logbook.kinds.boots import Timed


@model
class ForecastGuest(Shape):
    """Where HA will recover a guest, and between which seconds after the fault."""

    nodes: Sequence[str] = ()
    """Each possible node; none if HA will find no node."""
    starts: tuple[float, float] | None = None
    responds: tuple[float, float] | None = None
    """None if no earlier run has measured its boot."""


@model
class ForecastLine(LineData):
    """What the next fault will do to the guests of the nodes that it takes away."""

    KIND = "forecast"

    fault: str = ""
    lost: Sequence[str] = ()
    guests: Mapping[str, ForecastGuest] = field(default_factory=dict)


@model
class ProductionLine(LineData):
    """The run has test guests."""

    KIND = "production"

    mode: str = "spare"
    test_guests: Sequence[str] = ()
    forecast: Mapping[str, ForecastGuest] = field(default_factory=dict)
    """With ``spare``: what would become of each of the site's HA guests if its node lost power."""
    granted_restarts: Omitted[Sequence[str] | None] = None
    """The guests that healing may restart. Only a run that spares production and has a consent lists them."""


@model
class RecoveryTimes(Shape):
    """The measured parts of a recovery."""

    MASTER: ClassVar[str] = "crm-master"
    OTHER: ClassVar[str] = "other"
    REBOOT: ClassVar[str] = "reboot"
    POWER_ON: ClassVar[str] = "power-on"

    failovers: Mapping[str, Timed] = field(default_factory=dict)
    """By the role of the lost node."""
    boots: Mapping[str, Timed] = field(default_factory=dict)
    rejoins: Omitted[Mapping[str, Timed] | None] = None
    """After a reboot and after a power-on: until the node with the lowest id was a member again."""


@model
class GuestOutlook(Shape):
    """What the configuration says about a guest whose node is lost."""

    name: str = ""
    ha: bool = False
    restarts: bool = False
    why: str = ""
    """Why it doesn't restart, or may not, as a clause."""
    nodes: Sequence[str] = ()
    waits: float = 0.0
    """The most seconds by which it starts later than a first guest with a quick start task."""
    late_mounts: Omitted[int] = 0
    """How many of its disks wait after a crash before they mount."""
    has_nic: bool = True
    serves: bool = True
    """Whether its RTO is about a port or an application, which may respond later than its agent."""
    rto: float | None = None
    identity: str = ""
    """What tells it from other guests that have had its number; empty if that is unknown."""
    uses: Omitted[Sequence[str]] = ()
    """Its networks and storages, such as ``vmbr0 VLAN 20`` and ``storage nas``; empty if they are unknown."""
    settings: Omitted[Mapping[str, str] | None] = None
    """The virtual hardware of its next start, such as its CPU type."""
    hosts: Omitted[Sequence[str]] = ()
    """The nodes that its HA rules and its replication allow; empty if they are unknown."""
    start_unseen: Omitted[bool] = False
    """Whether no node lists a start task of it, and it has a hook script or a device that its copy lacks."""
    lacks_memory: Omitted[int] = 0
    """The bytes by which the free memory of its recovery node falls short of what the guests that go there use."""
    starts_together: Omitted[int] = 0
    """The most guests that HA may start on one node at once, with this one; 0 if that is unknown."""
    kept_from: Omitted[Sequence[str]] = ()
    """The guests on other nodes from which a negative resource affinity keeps it apart."""
    confined_to: Omitted[Sequence[str]] = ()
    """The only nodes that a strict rule or a restricted group allows it; empty without one."""
    outside_needs: Omitted[Sequence[str]] = ()
    """The addresses of its `needs` in the inventory."""
    starts_alone: Omitted[bool] = False
    """Whether the inventory says that its services start without other guests."""
    has_own_node: Omitted[bool] = False
    """Whether no other guest runs on its node."""
    home: Omitted[str] = ""
    """The node that it runs on."""
    delay: Omitted[float | None] = None
    """The most seconds by which that node's other guests delay its boot; None until the judge knows their loads."""
    lowest_id: Omitted[str | None] = None
    """The node with the lowest id; empty if the guest may not run on it, and None before version 0.9."""
    rejoins_after: Omitted[float] = 0.0
    """The fewest seconds that this node was seen to need from a restart until it was a member; 0 if that is unknown."""
    fails_back_to: Omitted[str] = ""
    """For a container: the node to which HA takes it back by a restart, as soon as that node returns."""
    loses: Omitted[float | None] = None
    """The most seconds of confirmed writes that its failover loses: 0 on shared storage; None if we know no limit."""

    @property
    def networks(self) -> list[str]:
        return [used for used in self.uses if not used.startswith("storage ")]

    @property
    def links(self) -> list[str]:
        """Its bridges and VLANs, without the entries that only add an MTU."""
        return [network for network in self.networks if " with MTU " not in network]


@model
class OutlookLine(LineData):
    """What would become of each running production guest if its node lost power."""

    KIND = "outlook"

    guests: Mapping[str, GuestOutlook] = field(default_factory=dict)
    disks: Sequence[tuple[str, str]] = ()
    """HA guests and test guests, each with a storage that has a disk of it."""
    earlier: RecoveryTimes = field(default_factory=RecoveryTimes)
    guest_memory: Omitted[int | None] = None
    """Only if no guest is under HA: the bytes that HA guests may use, so that any node can fail; 0 if unknown."""
    shortest_rto: Omitted[float | None] = None
    """Only then: that of the inventory's tiers."""
    memory_on_each_node: Omitted[int] = 0
    """Only then: the bytes that guests may use on each node, so that any other one can take them all."""

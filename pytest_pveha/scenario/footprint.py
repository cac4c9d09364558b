"""What a test takes away from the site, what it tries, and what it relies on.

Order, targets, price, consent and cancelling read this one value. ``run/selection/cancellations.py`` cancels tests.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Final

from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.ceph import CephNetworkCut, NooutSet, OsdKilled, OsdLost, OsdNooutSet
from pytest_pveha.faults.crash import MUX, DaemonKilled, KernelCrash
from pytest_pveha.faults.fault import Effect, Fault
from pytest_pveha.faults.network import Partition
from pytest_pveha.faults.process import ServiceRestarted, ServiceStopped
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.faults.storage_paths import StorageFailover, StoragePathLoss
from pytest_pveha.scenario import target_needs
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.roles import side_size
from pytest_pveha.scenario.target_needs import Need
from pytest_pveha.terms.finding import Premise

PARAMETRISED: Final = (
    "victim", "minority", "room", "node", "guest", "link", "feed", "switch", "served", "whole_tier", "standby_tier",
    "standby_drill",
)  # fmt: skip
"""The fixtures that name a target, in the order in which an id lists them."""

_NO_RESET: Final = (target_needs.harmless_cut, target_needs.harmless_loss_of_quorum, target_needs.no_ha_guests)
"""A test with one of these needs ends its cut before a watchdog expires, or cuts off nodes that have none armed."""

_SHUTDOWNS: Final = frozenset({Effect.REBOOT, Effect.POWER_OFF})


class Risk(IntEnum):
    """What a test takes away, from the least to the most."""

    NOTHING = 0
    RESTORE = 1
    GUEST = 2
    PART = 3
    PLANNED = 4
    NODE = 5
    MASTER = 6
    NODES = 7
    SITE = 8
    QUORUM = 9

    def __str__(self) -> str:
        return _WORDS[self]


_WORDS: Final = {
    Risk.NOTHING: "checks",
    Risk.RESTORE: "restores",
    Risk.GUEST: "the loss or migration of one guest",
    Risk.PART: "the loss of a link, a disk or a service",
    Risk.PLANNED: "planned work on a node",
    Risk.NODE: "the loss of one node",
    Risk.MASTER: "the loss of the CRM master",
    Risk.NODES: "the loss of two nodes",
    Risk.SITE: "faults that reach all nodes, or a whole room",
    Risk.QUORUM: "the loss of quorum",
}


class StorageLoss(IntEnum):
    """How much of a shared storage a test takes away, from the least to the most."""

    NOTHING = 0
    ONE_PATH = 1
    ONE_PORTAL = 2
    ONE_CONTROLLER = 3
    ALL_PATHS_OF_ONE_NODE = 4
    ALL_PATHS = 5


@dataclass(frozen=True, slots=True)
class Footprint:
    """The defaults describe a test that only looks."""

    kinds: frozenset[str] = frozenset()
    """Its kinds of fault; none if its marker doesn't say."""
    families: tuple[str, ...] = ()
    site_reset: bool = False
    combined: bool = False
    """Whether a second fault comes while the site recovers from the first."""
    in_a_row: int | None = None
    """How often at most it injects its faults, if its marker says so."""
    targets: Mapping[str, str] = field(default_factory=dict, hash=False)
    """Fixture → the role, node, guest, storage or other target that it names."""
    risk: Risk = Risk.NOTHING
    storage_loss: StorageLoss = StorageLoss.NOTHING
    losses: int = 0
    """How many nodes the site must survive losing at the same time."""
    on_nodes: frozenset[Effect] = frozenset()
    """What it does to the guests of its nodes, on a cluster that works."""
    on_guests: frozenset[Effect] = frozenset()
    """What it does to single guests."""
    tours: bool = False
    """Whether it migrates its guest to each other node, and never relocates it."""
    only_migrates: bool = False
    """Whether its source shows no other fault than migrations. The run holds it to that, and to its guest."""
    loses_a_node: bool = False
    """Whether one of its faults cuts a node's power, or can make a watchdog reset it."""
    hits_a_node: bool = False
    """Whether it can stop, move or freeze a node's guests. A short cut can, if anything goes wrong."""
    spares_guests: bool = False
    """Whether all guests are meant to run on."""
    may_unseat: bool = False
    """Whether the CRM master may change if the test hits it."""
    waits_for_watchdog: bool = False
    """Whether only a watchdog stops a node's guests before HA starts them elsewhere."""
    stalls: int = 0
    """How many of its faults can hold up Ceph without taking a node away."""
    tries: Premise = Premise.NOTHING
    relies_on: Premise = Premise.NOTHING

    @property
    def side(self) -> str:
        """The role of the nodes that it takes away, unless they are a room."""
        return self.targets.get("victim") or self.targets.get("minority", "")

    @property
    def node(self) -> str:
        return self.targets.get("node", "")

    @property
    def guest(self) -> str:
        return self.targets.get("guest", "")

    @property
    def storage(self) -> str:
        return self.targets.get("served", "")

    @property
    def never_relocates(self) -> bool:
        """Whether each VM that it moves migrates live."""
        return self.tours or self.only_migrates

    @property
    def crashes_a_node(self) -> bool:
        """Whether it is meant to take a node down without a clean shutdown."""
        return Effect.CRASH in self.on_nodes

    @property
    def resets_all_nodes(self) -> bool:
        """Whether every node's watchdog may reset it."""
        return self.site_reset and self.crashes_a_node and "power" not in self.families

    @property
    def tries_watchdog(self) -> bool:
        return Premise.WATCHDOG in self.tries

    @property
    def shuts_down(self) -> bool:
        """Whether it reboots a node, or powers it off, cleanly."""
        return bool(self.on_nodes & _SHUTDOWNS)

    @property
    def may_boot(self) -> bool:
        """Whether a node may boot because of it."""
        return self.loses_a_node or self.shuts_down or self.site_reset


def loses_a_node(fault: type[Fault]) -> bool:
    """Return whether the fault cuts a node's power, or can make a watchdog reset it."""
    return fault.family == "power" or fault.may_reset


def footprint_of(
    declared: Declared | None,
    params: Mapping[str, object] | None = None,
    needs: Collection[Need] = (),
    losses: int = 0,
    *,
    stops_vital_unit: bool = False,
    restarts_vital_unit: bool = False,
) -> Footprint:
    """Return what a test takes away, tries and relies on, by its marker, its parameters and its needs.

    Args:
        declared: its marker ``destructive``; None if it only reads.
        losses: how many nodes the site must survive losing at the same time.
        stops_vital_unit: the test stops corosync or pve-cluster. That costs as much as killing the daemon.
        restarts_vital_unit: the test restarts one of them. Like a short cut, that costs nothing if all goes well.
    """
    params = params or {}
    targets = {name: str(params[name]) for name in PARAMETRISED if name in params}
    if declared is None:
        return Footprint(targets=targets)
    kinds = announced_kinds(declared)
    faults = [by_kind()[kind] for kind in kinds]
    if stops_vital_unit and faults:
        faults.append(DaemonKilled)
    may_inject_any = not faults  # a marker that names no faults counts as the crash of a node
    harmful = [fault for fault in faults if _may_harm_guests(fault)]
    guest_faults = [fault for fault in harmful if fault.hits == "sid"]
    node_faults = [fault for fault in harmful if fault.hits != "sid" and fault.effect is not Effect.NONE]
    resets = not any(need in needs for need in _NO_RESET)  # the cut lasts until a watchdog expires
    kills_multiplexer = DaemonKilled in faults and params.get("daemon") == MUX
    watchdog_may_reset = any(fault.may_reset and fault is not KernelCrash for fault in faults)
    any_node_lost = any(map(loses_a_node, faults))
    moves_services = any(
        fault.family == "maintenance" or fault in (ServiceRestarted, ServiceStopped) for fault in faults
    )
    footprint = Footprint(
        kinds=frozenset(kinds),
        families=declared.families,
        site_reset=declared.site_reset,
        combined=declared.combined,
        in_a_row=declared.in_a_row,
        targets=targets,
        storage_loss=_storage_loss(faults, of_one_node=target_needs.disks_of_one_node in needs),
        losses=losses,
        on_nodes=frozenset({Effect.CRASH}) if may_inject_any else _effects(node_faults, resets=resets),
        on_guests=_effects(guest_faults, resets=resets),
        tours=target_needs.other_nodes in needs,
        loses_a_node=any_node_lost,
        hits_a_node=may_inject_any or bool(node_faults) or StorageCut in faults or restarts_vital_unit,
        spares_guests=not may_inject_any and not harmful,
        may_unseat=may_inject_any or any_node_lost or moves_services,
        waits_for_watchdog=watchdog_may_reset and resets and not kills_multiplexer,
        stalls=sum(fault.stalls_ceph for fault in faults),
    )
    return _with_premises(footprint, faults, kills_multiplexer=kills_multiplexer)


def _with_premises(footprint: Footprint, faults: Sequence[type[Fault]], *, kills_multiplexer: bool) -> Footprint:
    """Return the footprint with its risk, with what its faults try, and with what they rely on.

    A test is cancelled if it relies on something that an earlier test has tried and disproved. ``kills_multiplexer``
    means that the test kills watchdog-mux.
    """
    tries = Premise.NOTHING
    relies_on = _relied_on(footprint, faults)
    for fault in faults:
        tries |= _tried_by(fault)
    if kills_multiplexer:  # without a reset, the node keeps its locks and its guests, so none runs twice
        tries |= Premise.WATCHDOG
        relies_on &= ~Premise.WATCHDOG
    return replace(footprint, risk=_risk(footprint), tries=tries, relies_on=relies_on)


def announced_kinds(declared: Declared) -> list[str]:
    """Return the kinds of fault that the plan announces: those in ``breaks``, and the optional ones in ``may``.

    A background load and a hand-over of the CRM master's role only prepare a test, and cost no guest anything.
    """
    kinds = list(declared.breaks)
    if not kinds:  # such a test may inject any fault, so it already counts as the loss of a node
        return kinds
    for kind in declared.may:
        only_prepares = kind == ServiceStopped.kind or by_kind()[kind].is_background
        if not only_prepares and kind not in kinds:
            kinds.append(kind)
    return kinds


def _may_harm_guests(fault: type[Fault]) -> bool:
    if fault.spares_guests:
        return False
    return fault.may_reset or fault.family not in ("restore", "storage")


def _tried_by(fault: type[Fault]) -> Premise:
    """Return the ability of the site that the fault puts to the test. PARTS is that of losing a link or a daemon."""
    if loses_a_node(fault):
        return Premise.FAILOVER
    if fault.effect in _SHUTDOWNS:
        return Premise.REBOOT
    if fault.hits == "storage":
        return Premise.STORAGE
    if fault in (OsdKilled, OsdLost, CephNetworkCut, NooutSet, OsdNooutSet):
        return Premise.CEPH
    if fault.family in ("guest", "maintenance"):
        return Premise.HA
    if fault.family == "restore" or fault.is_background:
        return Premise.NOTHING
    return Premise.PARTS


def _relied_on(footprint: Footprint, faults: Sequence[type[Fault]]) -> Premise:
    """Return the premises that must hold, so that the test does no more harm than its plan announces."""
    relied = Premise.HEALED
    for fault in faults:
        if fault.hits != "sid":  # what has done harm isn't repeated, but each guest has its own test
            relied |= _tried_by(fault)
    if footprint.on_guests or Effect.MOVE in footprint.on_nodes:
        relied |= Premise.GUEST
    if Effect.CRASH in footprint.on_guests:
        relied |= Premise.WRITES
    may_crash = footprint.loses_a_node or footprint.crashes_a_node or footprint.site_reset
    if may_crash or footprint.shuts_down:  # a node takes its guests, OSDs, paths and links with it
        relied |= Premise.GUEST | Premise.HA | Premise.CEPH | Premise.STORAGE | Premise.PARTS
        relied |= Premise.REBOOT | Premise.POWER_CONTROL
    if Effect.POWER_OFF in footprint.on_nodes:
        relied |= Premise.FENCING
    if may_crash:
        relied |= Premise.FENCING | Premise.FAILOVER | Premise.WRITES
    if footprint.site_reset or not faults or any(fault.may_reset for fault in faults):
        relied |= Premise.WATCHDOG
    return relied


def _risk(footprint: Footprint) -> Risk:
    """Return the test's risk. A test that declares no kinds of fault counts as the loss of a node."""
    is_partition = Partition.kind in footprint.kinds
    is_planned_work = "maintenance" in footprint.families
    if footprint.site_reset:
        return Risk.QUORUM if is_partition else Risk.SITE
    # a partition that names no side may reach all nodes, although the cluster is meant to keep its quorum
    if is_partition and not {"victim", "minority", "node"} & footprint.targets.keys():
        return Risk.SITE
    if footprint.combined or (footprint.loses_a_node and is_planned_work):
        return Risk.NODES
    if footprint.loses_a_node or not footprint.kinds:
        if side_size(footprint.side) > 1:
            return Risk.NODES
        return Risk.MASTER if footprint.side == "crm-master" else Risk.NODE
    if is_planned_work:
        return Risk.PLANNED
    if footprint.families == ("restore",):
        return Risk.RESTORE
    return Risk.GUEST if footprint.families == ("guest",) else Risk.PART


def _storage_loss(faults: Sequence[type[Fault]], *, of_one_node: bool) -> StorageLoss:
    """Return how much of a shared storage the worst of these faults takes away, from one node or from all."""
    if StorageCut in faults:
        return StorageLoss.ALL_PATHS_OF_ONE_NODE if of_one_node else StorageLoss.ALL_PATHS
    if StorageFailover in faults:
        return StorageLoss.ONE_CONTROLLER
    if StoragePathLoss in faults:
        return StorageLoss.ONE_PATH if of_one_node else StorageLoss.ONE_PORTAL
    return StorageLoss.NOTHING


def _effects(faults: Sequence[type[Fault]], *, resets: bool) -> frozenset[Effect]:
    effects = {fault.effect for fault in faults}
    if resets and Effect.RESET in effects:
        effects.add(Effect.CRASH)
    return frozenset(effects - {Effect.NONE, Effect.RESET})

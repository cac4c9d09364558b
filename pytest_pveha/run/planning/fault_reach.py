"""What a test's faults will take away, as far as its marks and targets tell before it runs."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import product

from pytest_pveha.faults.ceph import PUBLIC, CephNetworkCut, OsdKilled, OsdLost
from pytest_pveha.faults.fault import Act, CephLoss, GuestLoss, QuorumLoss, Reach
from pytest_pveha.faults.isolation import Isolation
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.network import Partition, QdeviceLoss
from pytest_pveha.faults.process import ServiceRestarted
from pytest_pveha.faults.safety.dry_run import NOTHING
from pytest_pveha.faults.shutdown import CleanPowerOff, CleanReboot
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.roles import side_size

Way = tuple[Reach, ...]
"""What a test takes away, fault by fault, if the run chooses certain targets for it."""

OsdsOn = Callable[[str], Sequence[int]]

_SHUTDOWNS = frozenset({CleanReboot.kind, CleanPowerOff.kind})


def ways(
    test: SuiteTest, targets: Sequence[str], scene: PlanScene, osds_on: OsdsOn, rooms: Iterable[Sequence[str]] = ()
) -> list[Way]:
    """Return each way that the test may go: the losses that its faults cause, for one choice of nodes.

    There are several if the run chooses its nodes later.

    Args:
        targets: what the test hits, or the nodes among which the run will choose.
        rooms: the nodes of each room.
    """
    choices = [targets]  # each item is a list of targets
    if "room" in test.footprint.targets and len(targets) < len(scene.nodes):
        # if another node must become CRM master first, the targets are several rooms, and only one of them is lost
        choices = [room for room in rooms if set(room) <= set(targets)] or choices
    all_ways = []
    for chosen in choices:
        all_ways += _ways_for(test, chosen, scene, osds_on)
    if test.pin.emptied:
        return [_after_evacuation(way) for way in all_ways]
    return all_ways


def _after_evacuation(way: Way) -> Way:
    return tuple(replace(reach, guests=replace(reach.guests, evacuated=True)) for reach in way)


def _ways_for(test: SuiteTest, targets: Sequence[str], scene: PlanScene, osds_on: OsdsOn) -> list[Way]:
    """Return the ways that the test may go on these targets. A way has what each of its faults takes away."""
    footprint = test.footprint
    if footprint.guest and footprint.families == ("guest",):
        return [(_without_node_loss(guests=GuestLoss(down=frozenset({footprint.guest}))),)]
    if footprint.shuts_down or footprint.loses_a_node:
        return _node_losses(test, targets, scene)
    if QdeviceLoss.kind in footprint.kinds:
        return [(_without_node_loss(quorum=QuorumLoss(device=True)),)]
    return [(_partial_loss(node, test, scene, osds_on),) for node in targets] or [(NOTHING,)]


def _node_losses(test: SuiteTest, targets: Sequence[str], scene: PlanScene) -> list[Way]:
    """Return the faults' losses for each node, pair or group that the run may choose to take away.

    Each item of the list is one choice, and is a tuple with the loss by each fault in turn.
    """
    footprint = test.footprint
    is_of_group = "room" in footprint.targets or "feed" in footprint.targets
    if is_of_group or side_size(footprint.targets.get("minority", "")) > 1:
        if len(targets) < len(scene.nodes):  # the group is known, and is lost at once
            return [(_node_loss(test, *targets),)]
        return [(_node_loss(test, node),) for node in targets]
    if footprint.side or footprint.node or footprint.guest:  # the test has one victim, and may take a second node
        if footprint.losses > 1:
            pairs = product(targets, scene.nodes)
            return [(_node_loss(test, first), _node_loss(test, second)) for first, second in pairs if second != first]
        return [(_node_loss(test, node),) for node in targets]
    if footprint.site_reset:
        return [(_node_loss(test, *targets, may_lose_quorum=True),)]
    if Maintenance.kind in footprint.kinds:  # every node in turn
        return [tuple(_node_loss(test, node) for node in targets)]
    return [(_node_loss(test, node, may_lose_quorum=Partition.kind in footprint.kinds),) for node in targets]


def _node_loss(test: SuiteTest, *nodes: str, may_lose_quorum: bool = False) -> Reach:
    """Describe for the interlock what the test's fault does if it takes these nodes away."""
    kinds = test.footprint.kinds
    privileges = []
    # a test that only shuts nodes down cleanly does so through the API, which needs this privilege
    if kinds <= {*_SHUTDOWNS, Maintenance.kind}:
        privileges = [(f"/nodes/{node}", "Sys.PowerMgmt") for node in nodes]
    # beside other kinds, an isolation only stands in for a power cut
    splits_cluster = Partition.kind in kinds or kinds == {Isolation.kind}
    return Reach(
        frozenset(nodes),
        quorum=QuorumLoss(intended=may_lose_quorum, splits=splits_cluster),
        guests=GuestLoss(moved_by_operator=test.by_operator),
        act=Act(privileges=frozenset(privileges)),
    )


def _partial_loss(node: str, test: SuiteTest, scene: PlanScene, osds_on: OsdsOn) -> Reach:
    """Return what a fault takes that leaves the node running: its HA guests, one OSD, or its Ceph network."""
    kinds = test.footprint.kinds
    if Maintenance.kind in kinds:
        return _without_node_loss(guests=GuestLoss(emptied=frozenset({node})))
    if ServiceRestarted.kind in kinds and test.footprint.hits_a_node:  # the node leaves the cluster for seconds
        return Reach(frozenset({node}))
    if kinds & {OsdKilled.kind, OsdLost.kind}:
        return _without_node_loss(ceph=CephLoss(osds=frozenset(osds_on(node)[:1])))
    if CephNetworkCut.kind in kinds:
        cuts_clients = scene.one_ceph_network or test.params.get("network") == PUBLIC
        cut_off = frozenset([node] if cuts_clients else [])
        guests = frozenset(guest.id for guest in scene.guests if guest.node in cut_off)
        return _without_node_loss(
            ceph=CephLoss(osds=frozenset(osds_on(node)), mons=cut_off), guests=GuestLoss(down=guests)
        )
    return NOTHING


def _without_node_loss(
    *, quorum: QuorumLoss = NOTHING.quorum, guests: GuestLoss = NOTHING.guests, ceph: CephLoss = NOTHING.ceph
) -> Reach:
    """Return the reach of a fault that takes no node away."""
    return Reach(frozenset(), costs_membership=False, quorum=quorum, guests=guests, ceph=ceph)


def touched(reach: Reach, scene: PlanScene) -> frozenset[str]:
    """Return the nodes and guests that such a fault takes down, empties or moves."""
    emptied = reach.guests.emptied
    names = {*reach.nodes, *emptied, *reach.guests.down}
    for node in reach.nodes:
        names.update(guest.id for guest in scene.guests_on(node))
    for node in emptied:
        names.update(guest.id for guest in scene.guests_on(node) if guest.ha)
    return frozenset(names)

"""Whether a running guest can go to another node, work there, and come back; and whether it may be stopped. Pure.

What Proxmox refuses is from qemu-server 8.4.10 and 9.2.6 (QemuMigrate.pm: prepare, scan_local_volumes) and from
pve-container 6.1.10 (LXC/Migrate.pm). The rules are listed in contributing/planning.md.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from pytest_pveha.handles.cluster.migration_preconditions import Preconditions
from pytest_pveha.handles.guests import machine_types
from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.guests.guest_volumes import ConfiguredVolume
from pytest_pveha.observe.failover.model import FailoverState, taken_device
from pytest_pveha.observe.failover.obstacles import EJECT, MoveObstacle, left_behind, obstacles
from pytest_pveha.terms.autostart import how_to_start_at_boot
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.identity import one_way

CLIPBOARD_MIGRATES = (10, 1)
"""The first machine version with which a VM that has ``clipboard=vnc`` migrates live."""


class MobilityFacts(Protocol):
    """What the decision asks the site. Each question may raise SiteError."""

    returns_updated: bool
    """Whether a guest's node is updated before the guest returns to it."""
    targets_updated: bool
    """Whether the nodes that are older than a guest's own are updated before it leaves."""

    @property
    def state(self) -> FailoverState:
        """The cluster's guests, rules and storages."""

    def hardware(self, sid: str) -> Hardware:
        """Return the guest's hardware as it runs, without pending changes."""

    def volumes(self, sid: str) -> Sequence[ConfiguredVolume]:
        """Return all volumes that the guest's configuration and its snapshots name."""

    def pending(self, sid: str) -> Sequence[str]:
        """Return the settings that the guest's next start changes."""

    def not_enabled(self, sid: str) -> Collection[str]:
        """Return the services that run in the guest, and that its next boot wouldn't start."""

    def preconditions(self, sid: str) -> Preconditions:
        """Return what Proxmox has against the guest's migration."""

    def machine(self, sid: str) -> str:
        """Return the machine type with which the VM runs."""

    def held_memory(self, sid: str) -> int:
        """Return the bytes that the running VM holds on its node."""

    def vanished(self, sid: str) -> Sequence[Drive]:
        """Return the guest's drives that its own node couldn't open again."""

    def lacks(self, sid: str, node: str) -> Iterator[str]:
        """Yield what the guest needs on that node besides its drives and doesn't find, as clauses."""

    def features(self, node: str) -> frozenset[str]:
        """Return the features of the node's CPU."""

    def machines(self, node: str) -> frozenset[str]:
        """Return the machine types of the node's QEMU; none if it doesn't tell."""

    def private_bridges(self, node: str) -> frozenset[str]:
        """Return the node's bridges that have no port to the outside."""

    def has_port(self, node: str, bridge: str) -> bool:
        """Return whether that bridge of the node is known to lead to the outside."""

    def addresses(self, node: str, bridge: str) -> frozenset[str]:
        """Return the node's own addresses on that bridge."""

    def unseen_bridges(self, sid: str) -> Sequence[str]:
        """Return the guest's bridges that no test guest may try, and on which no probe would show it respond."""

    def is_runner(self, sid: str) -> bool:
        """Return whether the tests run in that guest."""

    def needed(self, sids: Collection[str]) -> Mapping[str, str]:
        """Return those of the guests that the nodes or the runner would miss if all were off, each with its role."""


def against_move(facts: MobilityFacts, sid: str, node: str) -> Iterator[MoveObstacle]:
    """Yield why the guest can't spend some time on that node. Local disks are never copied."""
    state = facts.state
    hardware = facts.hardware(sid)
    home = state.running[sid]
    yield from _rules(state, sid, node)
    yield from obstacles(hardware, home, node, state.storages(), lambda: state.replicas(sid))
    yield from against_migration(facts, sid, node)
    yield from against_start(facts.vanished(sid), facts.lacks(sid, node))


def against_migration(facts: MobilityFacts, sid: str, node: str) -> Iterator[MoveObstacle]:
    """Yield why a migration there and back would be refused or do harm, even if the guest could start there."""
    if GuestId.of(sid).is_vm:
        yield from (
            MoveObstacle(f"it uses the mapped resource {name}") for _, name in sorted(facts.hardware(sid).mapped)
        )
        yield from forbidding_settings(facts, sid)
        yield from _older_qemu(facts, sid, facts.state.running[sid], node)
    yield from against_relocation(facts, sid, node)
    yield from _refused_by_proxmox(facts, sid, node)


def against_relocation(facts: MobilityFacts, sid: str, node: str) -> Iterator[MoveObstacle]:
    """Yield the obstacles to a stay on that node that apply to both a live migration and a restart there."""
    state = facts.state
    hardware = facts.hardware(sid)
    home = state.running[sid]
    if one_way(state.versions(), home, node) and not facts.returns_updated:
        why = f"it can't migrate to {node} and back while the cluster is half upgraded"
        yield MoveObstacle(why, "finish the upgrade")
    # the VM gets features from its node's CPU, as with the type ``host``
    if hardware.inherited:
        yield from unequal_processors(hardware, {name: facts.features(name) for name in (home, node)})
    yield from idle_volumes(facts, sid)
    for volume in facts.volumes(sid):
        storage = state.storages().get(volume.storage)
        if storage is not None and not storage.on(node):
            yield MoveObstacle(f"{volume} is on {storage.name}, which {node} doesn't have")
    for bridge in sorted(hardware.bridges & facts.private_bridges(home)):
        if facts.has_port(node, bridge):
            yield MoveObstacle(f"its bridge {bridge} is isolated on {home}, but leads to the outside on {node}")
    yield from _lost_routing(facts, sid, node)
    if taken := taken_device(state, sid, node):
        yield MoveObstacle(taken)
    for bridge in facts.unseen_bridges(sid):
        yield untried_bridge(bridge)


def untried_bridge(bridge: str) -> MoveObstacle:
    """Return the obstacle of a guest on an avoided bridge. Its provider or switch may block it on other nodes too."""
    why = f"test_guests.avoid_bridges keeps us from trying {bridge}, and we wouldn't see it lose that network"
    return MoveObstacle(why, "give it a probe that reaches it there, or let test guests join that bridge")


def against_stop(facts: MobilityFacts, sid: str) -> Iterator[MoveObstacle]:
    """Yield why the guest must not be stopped, not even for a restart."""
    if facts.is_runner(sid):
        yield MoveObstacle("the tests run in it", "run them from a machine outside the cluster")
    yield from against_boot(facts, sid)
    for lack in against_start(facts.vanished(sid), facts.lacks(sid, facts.state.running[sid])):
        yield MoveObstacle(f"it couldn't start again, because {lack.why}", lack.remedy)


def against_boot(facts: MobilityFacts, sid: str) -> Iterator[MoveObstacle]:
    """Yield why a cold start wouldn't bring the guest back as it runs now."""
    if pending := facts.pending(sid):
        why = f"it would start again with changes that were never tried: {', '.join(pending)}"
        yield MoveObstacle(why, "apply or revert them")
    if units := facts.not_enabled(sid):
        yield would_stay_down(units)


def would_stay_down(units: Collection[str]) -> MoveObstacle:
    """Return the obstacle of a guest in which these services run, which nothing starts at boot."""
    names = sorted(units)
    return MoveObstacle(f"its next boot wouldn't start {', '.join(names)}", how_to_start_at_boot(names))


def neighbours(facts: MobilityFacts, sid: str) -> frozenset[str]:
    """Return the running guests that this guest reaches only while they share a node."""
    running = facts.state.running
    private = facts.hardware(sid).bridges & facts.private_bridges(running[sid])
    if not private:
        return frozenset()
    beside = (other for other, node in running.items() if node == running[sid] and other != sid)
    return frozenset(other for other in beside if facts.hardware(other).bridges & private)


def unequal_processors(hardware: Hardware, features: Mapping[str, frozenset[str]]) -> Iterator[MoveObstacle]:
    """Yield what a VM with its node's CPU would lose between two nodes, given with their CPUs' features.

    Both directions count: programs that start on the better CPU use its features, and crash after the way back.
    """
    first, second = features
    for source, target in ((first, second), (second, first)):
        if lost := sorted(hardware.inherited & features[source] - features[target]):
            why = f"it uses its node's CPU, and {target} lacks features of {source} ({', '.join(lost)})"
            yield MoveObstacle(why, "give it a CPU type that all nodes support")


def forbidding_settings(facts: MobilityFacts, sid: str) -> Iterator[MoveObstacle]:
    """Yield the settings with which a VM starts on any node, but can't migrate live."""
    hardware = facts.hardware(sid)
    for setting in hardware.not_live:
        yield MoveObstacle(f"Proxmox can't migrate a VM with {setting} live", "remove that setting")
    if hardware.vnc_clipboard and machine_types.version(facts.machine(sid)) < CLIPBOARD_MIGRATES:
        yield MoveObstacle("Proxmox can't migrate it live with clipboard=vnc", "choose the default clipboard")


def idle_volumes(facts: MobilityFacts, sid: str) -> Iterator[MoveObstacle]:
    """Yield the local volumes that the guest can do without, but that a migration would copy or refuse.

    A cloud-init drive is so small that it may be copied.
    """
    volumes = [volume for volume in facts.volumes(sid) if not volume.cloud_init]
    return left_behind(volumes, facts.state.storages(), has_replicas=bool(facts.state.replicas(sid)))


def _rules(state: FailoverState, sid: str, node: str) -> Iterator[MoveObstacle]:
    """Yield each way in which HA's rules keep the guest off that node, or may do so."""
    if why := state.ha.untold.get(sid):
        yield MoveObstacle(why)
    if node not in state.ha.candidates.get(sid, {node}):
        yield MoveObstacle(f"a strict HA rule keeps it off {node}", "add another node to the rule")
    if rival := state.ha.closed_to(sid).get(node):
        yield MoveObstacle(f"HA keeps it apart from {rival} on {node}", "disable that rule during the tests")


def _lost_routing(facts: MobilityFacts, sid: str, node: str) -> Iterator[MoveObstacle]:
    """Yield an obstacle for each private bridge on which the guest depends on its node's routes or NAT rules.

    We read neither. So only a guest that its owner lets HA move may leave, for a node with the same addresses there.
    """
    home = facts.state.running[sid]
    private = facts.hardware(sid).bridges & facts.private_bridges(home)
    if not private:
        return
    for bridge in sorted(private.intersection(routed_bridges(facts, sid))):
        if sid not in facts.state.ha.rules.recovered():
            yield MoveObstacle(f"{home} routes or does NAT for it on {bridge}, so it would be unreachable elsewhere")
        elif lacking := sorted(facts.addresses(home, bridge) - facts.addresses(node, bridge)):
            why = f"it reaches {home} at {lacking[0]} on {bridge}, and {node} lacks that address"
            yield MoveObstacle(why, f"give {bridge} that address and the same routing on another node")


def _older_qemu(facts: MobilityFacts, sid: str, home: str, node: str) -> Iterator[MoveObstacle]:
    """Yield an obstacle if the QEMU of ``node`` lacks the machine type that the VM keeps since its boot."""
    if facts.targets_updated:  # older nodes are updated before the guest moves there
        return
    known_there = facts.machines(node)
    missing = facts.machines(home) - known_there
    if known_there and missing and (machine := facts.machine(sid)) in missing:
        why = f"it runs with the machine type {machine}, which the QEMU of {node} doesn't have"
        yield MoveObstacle(why, "install the same QEMU on all nodes")


def _refused_by_proxmox(facts: MobilityFacts, sid: str, node: str) -> Iterator[MoveObstacle]:
    """Yield the obstacles that Proxmox's own check before a migration reports for that node."""
    answer = facts.preconditions(sid)
    if answer.local_resources:
        yield MoveObstacle(f"Proxmox refuses to migrate it with {', '.join(answer.local_resources)}")
    if why := answer.closed.get(node):
        yield MoveObstacle(f"Proxmox refuses to migrate it to {node}: {why}")
    for volume in answer.local_volumes:
        # On a storage that we can see, we have told replicated disks from local ones already.
        if volume.partition(":")[0] not in facts.state.storages():
            yield MoveObstacle(f"Proxmox says that {volume} is local")


def against_start(vanished: Iterable[Drive], lacks: Iterable[str]) -> Iterator[MoveObstacle]:
    """Yield what keeps a guest from starting on a node. A live migration needs it too, for its new QEMU."""
    for drive in vanished:
        remedy = EJECT if drive.medium else "make that disk available again"
        yield MoveObstacle(f"{drive.volume} in {drive.key} is no longer available", remedy)
    yield from map(MoveObstacle, lacks)


def routed_bridges(facts: MobilityFacts, sid: str) -> list[str]:
    """Return the guest's bridges on which its node probably routes for it. We don't read routes or NAT rules.

    Rented servers usually route (Administration Guide: "Routed Configuration", "Masquerading (NAT) with iptables").
    """
    home = facts.state.running[sid]
    hardware = facts.hardware(sid)
    private = facts.private_bridges(home)
    routed = {bridge for bridge, gateway in hardware.gateways if gateway in facts.addresses(home, bridge)}
    for bridge in {nic.link.bridge for nic in hardware.nics} & private:
        has_gateway = any(name == bridge for name, _ in hardware.gateways)
        # a bridge without an uplink is routed if the node has an address there, or no guest can be the gateway
        if facts.addresses(home, bridge) or (has_gateway and not _has_router(facts, sid, bridge)):
            routed.add(bridge)
    return sorted(routed)


def _has_router(facts: MobilityFacts, sid: str, bridge: str) -> bool:
    """Return whether another guest of its node joins that bridge to a second one."""
    running = facts.state.running
    beside = (facts.hardware(other).bridges for other in running if other != sid and running[other] == running[sid])
    return any(bridge in bridges and len(bridges) > 1 for bridges in beside)

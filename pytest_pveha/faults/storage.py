"""Cut all nodes, or one, off from a shared storage."""

from collections.abc import Iterator
from dataclasses import dataclass

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import RuledOut
from pytest_pveha.faults import packet_filter
from pytest_pveha.faults.expected_log_lines import News
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, GuestLoss, Reach, Undo
from pytest_pveha.faults.network import Partition, check_free, everybody, none_left, remove_rules
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.verbs import TRIAL_GRACE, Broken, Faults, dry_run, verb
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, each_of, ignoring_errors, quote
from pytest_pveha.handles.storage import multipath, storages
from pytest_pveha.handles.storage.multipath import Path
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import PACKET_FILTER, SYSTEMD_RUN
from pytest_pveha.terms.refusals import ALREADY_DOWN, refusal

MARGIN = 5.0
"""Seconds that must remain between the nodes' own undo and the first request that fails."""

LOOKED_AT = 4.0
"""Seconds allowed for asking a node whether it reaches a server."""

RPCBIND = 111
"""The port at which Proxmox VE's check of an NFS server begins (pve-storage 9.1, NFSPlugin.pm, check_connection:
showmount or rpcinfo). If that still responded, the node would go on to the mount, and hang there."""

UNDO = f"{Partition.undo}; for a path that `multipath -ll` calls failed: multipathd reinstate path DISK"

Disks = tuple[tuple[str, str], ...]
"""Paths to a SAN: the node, and the path's disk there."""


def paths_now(observer: Observer, disks: Disks) -> Iterator[tuple[str, Path]]:
    """Yield the present state of those of these paths that still exist, each with its node."""
    for name in dict(disks):
        for lun in multipath.read(observer.site.nodes[name]).luns:
            yield from ((name, path) for path in lun.paths if (name, path.device) in disks)


def beyond_consent(consent: Consent, what: str, lasting: float) -> str:
    """Say by how much a cut is longer than ``consent.storage_cut`` allows; empty if it isn't."""
    if lasting <= consent.storage_cut:
        return ""
    return (
        f"consent.storage_cut: is {consent.storage_cut:g} s, and the test cuts {what} off for {lasting:g} s; have "
        f"that granted, or cut it for less long"
    )


class Undone:
    """A cut and its undo: by firewall rules against ``servers``, and by multipathd for the paths in ``failed``."""

    __slots__ = ()

    tag: str
    nodes: tuple[str, ...]
    servers: tuple[tuple[str, int], ...]
    failed: Disks
    disks: Disks
    shared: Disks

    def causes(self) -> News:
        return News(paths=tuple(device for _, device in self.disks + self.shared))

    def cut(self, observer: Observer, *more: packet_filter.TrafficFilter) -> None:
        """Cut the storage off: drop the traffic to the servers' TCP ports, and ``more``.

        ``failed`` has (node, device) for each path that rules can't cut, as with Fibre Channel. multipathd fails those.
        """
        site = observer.site
        traffic = [packet_filter.TrafficFilter((address,), tcp=port) for address, port in self.servers]
        if traffic:
            for name in self.nodes:
                packet_filter.add(site.nodes[name], self.tag, *traffic, *more, deadline=site.clock.deadline(READ))
        for name in dict(self.failed):
            lines = (quote(*multipath.set_path(device, "fail")) for node, device in self.failed if node == name)
            site.nodes[name].act(site.clock.deadline(READ), "sh", "-c", each_of(*lines))

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let every node remove its own rules, and reinstate its paths."""
        rule_removal = packet_filter.undo_script(self.tag) if self.servers else ()
        return DeadMan.on_every(*(Undo(name, (*rule_removal, *self._reinstating(name))) for name in self.nodes))

    def heal(self, observer: Observer) -> None:
        site = observer.site
        remove_rules(observer, self.tag, self.nodes if self.servers else (), ())
        for name in dict(self.failed):
            site.nodes[name].act(site.clock.deadline(READ), "sh", "-c", each_of(*self._reinstating(name)))

    def healed(self, observer: Observer) -> Answer:
        if down := [f"{path} on {node}" for node, path in paths_now(observer, self.failed) if not path.works]:
            return no(f"multipathd hasn't reinstated the path {down[0]}")
        return none_left(observer, self.tag, self.nodes, ()) if self.servers else yes("the paths are reinstated")

    def _reinstating(self, name: str) -> list[ShellLine]:
        devices = (device for node, device in self.failed if node == name)
        return [ignoring_errors(quote(*multipath.set_path(device, "reinstate"))) for device in devices]


@dataclass(frozen=True, slots=True)
class StorageCut(Undone, Fault):
    """Cut every node, or one, off from the server of an NFS storage or from a SAN.

    Blast radius: the writes of guests with disks on it, or behind the same ports, hang. Undo: remove the rules and
    reinstate the paths; a reboot does, too.
    """

    kind = "storage-cut"
    alert_topic = "storage"
    family = "storage"
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN))
    undo = UNDO
    takes = 180.0
    hits = "storage"

    tag: str
    nodes: tuple[str, ...]
    storage: str
    servers: tuple[tuple[str, int], ...]
    """Addresses and ports of the server, as the nodes' kernels have them."""
    guests: tuple[str, ...]
    """Guests with a disk there."""
    lasting: float
    """Seconds for which the test wants the server to be silent."""
    undone_by: float
    """Seconds after which the nodes have undone it, even if we died."""
    gives_up: float | None
    """Seconds after which the first node fails requests; None if none ever does."""
    gives_up_by: str = ""
    """Which node that is, and which setting says so."""
    failed: Disks = ()
    """The paths that rules can't cut, such as those over Fibre Channel. multipathd is told to fail them."""
    disks: Disks = ()
    """All of the storage's paths."""
    shared: Disks = ()
    """The paths of other LUNs to the same portals, which are lost with them."""
    nfs: bool = False

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, guests=GuestLoss(hung=frozenset(self.guests)))

    def beyond(self, consent: Consent) -> str:
        return beyond_consent(consent, self.storage, self.lasting)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the cut ends before I/O fails, each node reaches the server, and all paths work."""
        self._check_patience()
        check_free(observer, self.tag, self.nodes if self.servers else ())
        for name in self.nodes:
            # a node may use only some of a SAN's portals
            if self.servers and not any(
                storages.reaches(observer.site.nodes[name], *portal) for portal in self.servers
            ):
                server, port = self.servers[0]
                raise refusal(
                    ALREADY_DOWN,
                    f"{name} does not reach {server}, port {port}, the server of storage {self.storage}, before "
                    f"anything is broken",
                )
        if dead := [f"{path} on {node}" for node, path in paths_now(observer, self.disks) if not path.works]:
            raise refusal(ALREADY_DOWN, f"the path {dead[0]} is down already; look at `multipath -ll` there")

    def _check_patience(self) -> None:
        """Raise RuledOut if a node would fail guests' requests before the undo timers have ended the cut."""
        if self.gives_up is not None and self.undone_by + MARGIN >= self.gives_up:
            raise RuledOut(
                f"storage {self.storage}: a cut that the nodes undo by themselves after {self.undone_by:g} s + "
                f"{MARGIN:g} s of margin = {self.undone_by + MARGIN:g} s is not below {self.gives_up:g} s, after which "
                f"{self.gives_up_by}: guests would get errors and go read-only; cut it for less long, or have the "
                f"nodes wait longer"
            )

    def inject(self, observer: Observer) -> None:
        """Cut the storage off. For NFS, also drop the servers' rpcbind port, and both ports over UDP."""
        rpc = [packet_filter.TrafficFilter((address,), tcp=RPCBIND) for address, _ in self.servers]
        udp = [
            packet_filter.TrafficFilter((address,), udp=(port, port), incoming=False)
            for address, nfs_port in self.servers
            for port in (nfs_port, RPCBIND)
        ]
        self.cut(observer, *(rpc + udp if self.nfs else ()))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether no node can open a TCP connection to the server, or still uses a path that multipathd was to fail.

        The rules for all of the server's addresses are made together, so one is tried: each try takes two seconds of
        the cut.
        """
        observer.look()
        nodes = observer.site.nodes
        reached = []
        # firewall rules cut the ``servers`` off; ``failed`` are the paths that rules can't cut, such as Fibre Channel
        if self.servers:
            reached += [name for name in self.nodes if storages.reaches(nodes[name], *self.servers[0])]
        reached += [node for node, path in paths_now(observer, self.failed) if path.works]
        if reached:
            return no(f"{', '.join(dict.fromkeys(reached))} still reaches the server of {self.storage}")
        how = "; multipathd failed the paths, which only simulates lost links" if self.failed else ""
        return yes(f"{', '.join(self.nodes)} do not reach the server of {self.storage}{how}")


@verb
@dry_run(StorageCut.kind, of="disks")
def storage_cut(faults: Faults, storage: Served, *, lasting: str = "30 s", node: Node | None = None) -> Broken:
    """Keep every node, or only that one, cut off from that storage for that long.

    Soon after that the nodes undo it themselves, before the first of them fails a request.
    """
    nodes = (node.name,) if node else everybody(faults.run, "a storage").names
    if san_boot := [name for name in nodes if name in storage.boots]:
        raise RuledOut(
            f"{san_boot[0]} has its own system on the SAN of {storage.name}, so it would hang and couldn't undo the cut"
        )
    paths = [(name, path) for name, _, path in storage.paths(nodes)]
    # multipathd must fail the paths that don't pass the node's firewall, such as those over Fibre Channel
    paths_to_fail = tuple((name, path.device) for name, path in paths if not (path.session and path.session.filtered))
    if not (storage.servers or paths_to_fail):
        raise RuledOut(f"storage {storage.name} is on no SAN that can be cut off")
    seconds = parse_duration(lasting)
    # confirming the cut takes some seconds for each node, and a single node gets a reserve of as much again
    at_most = seconds + LOOKED_AT * (2 if node else len(nodes))
    undone_by = at_most + TRIAL_GRACE
    return faults.run.break_with(
        lambda tag: StorageCut(
            tag,
            nodes,
            storage.name,
            storage.servers,
            guests=storage.guests_on(nodes) if node else storage.guests,
            lasting=seconds,
            undone_by=undone_by,
            gives_up=storage.gives_up,
            gives_up_by=storage.gives_up_by,
            failed=paths_to_fail,
            disks=tuple((name, path.device) for name, path in paths),
            shared=storage.shared(nodes, storage.servers),
            nfs=storage.type == storages.NFS,
        ),
        StorageCut.kind,
        (storage.name,),
        at_most,
        dies=False,
        grace=TRIAL_GRACE,
    )

"""Cut all nodes off from the server of a shared storage."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from pytest_pveha.clock import READ
from pytest_pveha.errors import PreflightRefused, SiteError
from pytest_pveha.faults import rules
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, GuestLoss, Reach, Undo
from pytest_pveha.faults.network import Partition, check_free, everybody, none_left, remove_rules
from pytest_pveha.faults.verbs import TRIAL_GRACE, Broken, Faults, verb
from pytest_pveha.handles import corosync, storages
from pytest_pveha.handles.storage_server import Served
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.people import Consent
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer

MARGIN = 5.0
"""Seconds that must remain between the nodes' own undo and the first request that fails."""

LOOKED_AT = 4.0
"""Seconds allowed for asking a node whether it reaches a server."""


@dataclass(frozen=True, slots=True)
class StorageCut(Fault):
    """Cut every node off from the server of an NFS or iSCSI storage.

    Blast radius: the writes of guests with disks on it hang. Undo: remove the rules; a reboot does, too.
    """

    kind = "storage-cut"
    alert_topic = "storage"
    family = "storage"
    danger = Danger.NETWORK
    undo = Partition.undo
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

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, guests=GuestLoss(hung=frozenset(self.guests)))

    def beyond(self, consent: Consent) -> str:
        """Say by how much the cut is longer than ``consent.storage_cut`` allows; empty if it isn't."""
        if self.lasting <= consent.storage_cut:
            return ""
        return (
            f"consent.storage_cut: is {consent.storage_cut:g} s, and the test cuts {self.storage} off for "
            f"{self.lasting:g} s; have that granted, or cut it for less long"
        )

    def preflight(self, observer: Observer) -> None:
        self._check_patience()
        self._check_address(observer)
        check_free(observer, self.tag, self.nodes)
        for name in self.nodes:
            for server, port in self.servers:
                if not storages.reaches(observer.site.nodes[name], server, port):
                    raise PreflightRefused(
                        f"{name} does not reach {server}, port {port}, the server of storage {self.storage}, before "
                        f"anything is broken"
                    )

    def _check_patience(self) -> None:
        if self.gives_up is not None and self.undone_by + MARGIN >= self.gives_up:
            raise PreflightRefused(
                f"storage {self.storage}: a cut that the nodes undo by themselves after {self.undone_by:g} s + "
                f"{MARGIN:g} s of margin = {self.undone_by + MARGIN:g} s is not below {self.gives_up:g} s, after which "
                f"{self.gives_up_by}: guests would get errors and go read-only; cut it for less long, or have the "
                f"nodes wait longer"
            )

    def _check_address(self, observer: Observer) -> None:
        site = observer.site
        for server, _ in self.servers:
            others = [
                f"{name} on a corosync link"
                for name, addresses in site.cluster.ring_addresses().items()
                if server in addresses
            ]
            for node in site.nodes:
                way = node.way()
                own = node.own_addresses()
                others += [f"an address of {node.name}"] * (server in own | {way.at})
                others += [f"where {node.name} sees us come from"] * (server == way.seen_from)
            if server == self._device(observer):
                others.append("the quorum device's machine")
            if others:
                raise PreflightRefused(
                    f"the server of storage {self.storage} is at {server}, which is also {', '.join(others)}: cutting "
                    f"it would take more than the storage"
                )

    def _device(self, observer: Observer) -> str:
        """Return the quorum device's address as a node's daemon has it; empty without a device."""
        first = observer.site.nodes[self.nodes[0]]
        try:
            return corosync.device_host(first)[0]
        except SiteError:
            return ""

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let every node remove its own rules."""
        return DeadMan.on_every(*(Undo(name, rules.undo_script(self.tag)) for name in self.nodes))

    def inject(self, observer: Observer) -> None:
        traffic = rules.Traffic(tuple(sorted({server for server, _ in self.servers})))
        for name in self.nodes:
            rules.add(observer.site.nodes[name], self.tag, traffic, deadline=observer.site.clock.deadline(READ))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether no node can open a TCP connection to the server."""
        observer.look()
        if reached := list(self._reached(observer)):
            return no(f"{', '.join(reached)} still reaches the server of {self.storage}")
        return yes(f"{', '.join(self.nodes)} do not reach the server of {self.storage}")

    def heal(self, observer: Observer) -> None:
        remove_rules(observer, self.tag, self.nodes, ())

    def healed(self, observer: Observer) -> Answer:
        return none_left(observer, self.tag, self.nodes, ())

    def _reached(self, observer: Observer) -> Iterable[str]:
        for name in self.nodes:
            for server, port in self.servers:
                if storages.reaches(observer.site.nodes[name], server, port):
                    yield name


@verb
def storage_cut(faults: Faults, storage: Served, *, lasting: str = "30 s") -> Broken:
    """Keep every node cut off from the server of that storage, for that long.

    Soon after that the nodes undo it themselves, before the first of them fails a request.
    """
    nodes = everybody(faults.run, "a storage").names
    seconds = parse_duration(lasting)
    at_most = seconds + LOOKED_AT * len(nodes) * len(storage.servers)
    undone_by = at_most + TRIAL_GRACE
    return faults.run.break_with(
        lambda tag: StorageCut(
            tag,
            nodes,
            storage.name,
            storage.servers,
            storage.guests,
            seconds,
            undone_by,
            storage.gives_up,
            storage.gives_up_by,
        ),
        StorageCut.kind,
        (storage.name,),
        at_most,
        dies=False,
        grace=TRIAL_GRACE,
    )

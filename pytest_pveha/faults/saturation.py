"""Fill the migration network or the storage networks for some seconds.

Several nodes send zeros to one node over SSH, as they migrate its guests back after a failure. They offer more than its
NIC can take, so packets queue in the switch. Nothing new listens on a node, only the cluster's own keys are accepted,
and TCP shares the link with the guests' storage traffic.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple, NoReturn

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import RuledOut, SiteError, UsageError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.network import SOON, everybody
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.safety.ring_guard import RingGuard
from pytest_pveha.faults.slow_network import STRAINED
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, verb
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.cluster import corosync, migration, ring_stats
from pytest_pveha.handles.cluster.ring_stats import Timeouts
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network import nic_load, used_servers
from pytest_pveha.handles.network.underlying_nics import RingWiring, link_to, source_to, wiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, all_of, detached, each_of, ignoring_errors, quote
from pytest_pveha.handles.shell_reading import whatever_printed
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, ISCSI
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.logbook.kinds import NicLoad
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, ask_any_node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import carrying
from pytest_pveha.terms.left_out import NOT_APPLICABLE
from pytest_pveha.terms.packages import PGREP, PKILL, SYSTEMD_RUN
from pytest_pveha.terms.refusals import NETWORK_NOT_FILLED, refusal

MIGRATION = "migration"
STORAGE = "storage"

FULL = 80.0
"""Per cent of its speed that a NIC must receive, on average from the start of the load to its end."""

FLOWS = 1.0
"""Per cent of its speed from which the load is seen to flow."""

STREAM = 2500.0
"""Mbit/s that one SSH connection is counted on to send."""

STREAMS = (2, 8)
"""The fewest and the most connections of one sender. sshd drops logins beyond ten at a time (MaxStartups)."""

SENDERS = 3
"""The most nodes that send to one address."""

STAGGER = 0.5
"""Seconds between the starts of two senders to one node, so that its sshd has let the first one in."""

Nics = tuple[tuple[str, float], ...]
"""NICs, each with its Mbit/s."""

Counters = dict[str, tuple[int, dict[str, int]]]
"""Node → when it was asked (mono ns), and the bytes that each of its links had received."""


class Stream(NamedTuple):
    """The load from one node to another. The last three fields describe the receiver."""

    sender: str
    receiver: str
    address: str
    known_by_file: bool
    nics: Nics


@dataclass(frozen=True, slots=True)
class Saturation(Fault):
    """Fill one node's switch port in each network, from several other nodes.

    Blast radius: guests' disks and migrations are slower; if corosync shares the network, all nodes may lose quorum.
    Each stream ends by itself before any watchdog could expire. Undo: end the streams.
    """

    kind = "saturation"
    stalls_ceph = True
    is_fleeting = True
    family = "saturation"
    spares_guests = True
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PGREP, PKILL, SYSTEMD_RUN), on_every_node=True)
    undo = "nothing: the load ends by itself within a minute. Sooner, on every node: pkill -f 'ssh .*# TAG$'"
    takes = 60.0
    news = STRAINED
    hits = "nodes"

    tag: str
    nodes: tuple[str, ...]
    network: str
    """``migration`` or ``storage``."""
    streams: tuple[Stream, ...]
    """Healing must not read them, because a plan from the journal has plain tuples here."""
    ids: tuple[tuple[str, int], ...]
    """The corosync id of every node of the cluster."""
    timeouts: tuple[float, float, float]
    """The fields of ``Timeouts``."""
    seconds: float
    """After which each stream ends by itself."""

    @property
    def reach(self) -> Reach:
        """No node is meant to be lost, but the interlock must find that the worst case resets none."""
        return Reach(frozenset(), act=Act(undone_by=self.seconds))

    def beyond(self, consent: Consent) -> str:
        if spared := consent.never_touch.guests:
            return f"consent.never_touch: a full network would slow {spared[0]}, too; take saturation out of faults"
        return ""

    def preflight(self, observer: Observer) -> None:
        """Refuse unless each receiver's speed is known, its senders could fill its NIC, and they can log in there."""
        sender_counts = Counter((stream.receiver, stream.nics) for stream in self.streams)
        for stream in self.streams:
            sender = stream.sender
            peer = stream.receiver
            address = stream.address
            speeds = [speed for _, speed in stream.nics if speed]
            if not speeds:
                raise RuledOut(
                    f"{peer} doesn't report the speed of its NIC with {address}, as with virtio or Open vSwitch, so "
                    f"nobody could tell when the {self.network} network is full"
                )
            _, most_streams = STREAMS
            most_offered = STREAM * most_streams * sender_counts[peer, stream.nics]  # Mbit/s
            slowest = min(speeds)
            if most_offered < slowest * FULL / 100:
                raise RuledOut(
                    f"{peer} has {slowest / 1000:g} Gbit/s in the {self.network} network, and we can count on SSH "
                    f"from the other nodes for only {most_offered / 1000:g}"
                )
            with _refusing(self.network):
                why = migration.refusals(observer.site.nodes[sender], {peer: (address, stream.known_by_file)})[peer]
            if why and self.network == STORAGE:  # Proxmox VE needs no SSH there
                raise RuledOut(
                    f"the storage network is filled over SSH, and {sender} can't log in at {address} ({why})"
                )
            if why:
                _refuse(
                    self.network, f"{sender} can't log in to {peer} at {address} ({why}); allow SSH on that network"
                )

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let every node end its streams, in case they started late."""
        return DeadMan.on_every(*(Undo(name, (self._ending,)) for name in self.nodes))

    @contextmanager
    def watching(self, observer: Observer) -> Iterator[None]:
        """Watch corosync's margin. At the end, record the throughput, and raise PreflightRefused if it was too low."""
        with RingGuard(observer, dict(self.ids), Timeouts(*self.timeouts), stops=True).watching():
            before = self._counters(observer)
            yield
            loads = self._loads(before, self._counters(observer))
        for load in loads:
            load.write_to(observer.write)
        if (least := min(loads, key=lambda load: load.share)).share < FULL:
            _refuse(
                self.network,
                f"{_in_words(least)}, so nothing is proven about a full network; look for a slower link on the way, or "
                f"for CPUs that can't encrypt that fast",
            )

    def inject(self, observer: Observer) -> None:
        """Start SSH connections that send zeros from each sender to its receiver, and that time out by themselves."""
        site = observer.site
        receivers = [stream.receiver for stream in self.streams]

        def start(stream: Stream, delay: float) -> None:
            timeout = ("timeout", str(math.floor(self.seconds - delay)))
            options = "Compression=no", "ControlPath=none"
            login = migration.ssh_to(stream.receiver, stream.address, *options, by_file=stream.known_by_file)
            # the receiver only counts the bytes; the tag is a shell comment by which pkill finds the connection
            connection = detached(quote(*timeout, "nice", *login, *timeout, "wc", "-c", "#", self.tag), "/dev/zero")
            needed_count = math.ceil(max(speed for _, speed in stream.nics) / STREAM)
            fewest, most = STREAMS
            connections = [connection] * min(max(needed_count, fewest), most)
            site.nodes[stream.sender].act(site.clock.deadline(READ), "sh", "-c", all_of(*connections))

        # senders to the same receiver start one after the other, so that its sshd accepts all logins
        delays = [STAGGER * receivers[:number].count(peer) for number, peer in enumerate(receivers)]
        began = site.clock.now().mono
        with ExitStack() as tasks:  # side by side, or the last nodes would send for too short
            for delay, stream in sorted(zip(delays, self.streams, strict=True)):
                # this thread waits, so that no sender starts after an interrupted run has healed
                site.clock.sleep_until(began + round(delay * SECOND))
                task = site.clock.spawn(f"load-{stream.sender}-{stream.address}", partial(start, stream, delay))
                tasks.callback(task.join)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether all senders run, and the receivers' NICs count the load. Whether it filled them shows at the end."""
        before = self._counters(observer)
        observer.site.clock.sleep(1.0)
        observer.look()
        least = min(self._loads(before, self._counters(observer)), key=lambda load: load.share)
        for name in dict.fromkeys(stream.sender for stream in self.streams):
            if not self._sends(observer, name):
                return no(f"{name} doesn't send")
        return yes(_in_words(least)) if least.share >= FLOWS else no(_in_words(least))

    def heal(self, observer: Observer) -> None:
        """Ask every node, even after one that doesn't answer. ``healed`` says what is left."""
        site = observer.site
        ending = each_of(self._ending)
        site.nodes.named(self.nodes).tried(lambda node: node.act(site.clock.deadline(READ), "sh", "-c", ending))

    def healed(self, observer: Observer) -> Answer:
        for name in self.nodes:
            if self._sends(observer, name):
                return no(f"{name} still sends")
        return yes("no node sends any more")

    def _sends(self, observer: Observer, name: str) -> bool:
        running = whatever_printed("pgrep", "-f", self._pattern)
        return bool(observer.site.nodes[name].ask(observer.site.clock.deadline(READ), running).strip())

    @property
    def _pattern(self) -> str:
        return f"ssh .*# {self.tag}$"

    @property
    def _ending(self) -> ShellLine:
        return ignoring_errors(quote("pkill", "-f", self._pattern))

    def _counters(self, observer: Observer) -> Counters:
        """Read the byte counters of all receivers. Each reading's time is the middle of its request."""
        clock = observer.site.clock

        def read(node: Node) -> tuple[int, dict[str, int]]:
            asked = clock.now().mono
            received = nic_load.received(node, clock.deadline(READ))
            return (asked + clock.now().mono) // 2, received

        with one_pass(clock):  # so that all nodes are asked at the same time
            return observer.site.nodes.named(dict.fromkeys(stream.receiver for stream in self.streams)).each(read)

    def _loads(self, first: Counters, second: Counters) -> list[NicLoad]:
        """Return each receiver's busiest NIC in each network, with its Mbit/s between the two readings.

        Only the busiest counts, because a switch may send everything to one member of a bond.
        """
        senders: dict[tuple[str, Nics], list[str]] = {}
        for stream in self.streams:
            senders.setdefault((stream.receiver, stream.nics), []).append(stream.sender)
        loads = []
        for (receiver, nics), names in senders.items():
            # each reading has its time, and the bytes that each NIC had received
            (began, old), (ended, new) = first[receiver], second[receiver]
            seconds = max(1, ended - began) / SECOND
            rates = {nic: max(0, new.get(nic, 0) - old.get(nic, 0)) * 8 / 1e6 / seconds for nic, _ in nics}
            nic_loads = (NicLoad(receiver, nic, speed, round(rates[nic], 1), names) for nic, speed in nics if speed)
            loads.append(max(nic_loads, key=lambda load: load.share))
        return loads


def _in_words(load: NicLoad) -> str:
    senders = ", ".join(load.senders)
    return f"{load.node} received {load.sent:.0f} of {load.speed:.0f} Mbit/s over {load.nic} from {senders}"


@verb
@dry_run(
    Saturation.kind, of="cluster", network=lambda test: "storage" if test.marked("storage_network") else "migration"
)
def saturation(faults: Faults, network: str) -> Broken:
    """Keep the ``migration`` network, or all ``storage`` networks, full.

    The load ends by itself before a watchdog could expire, so hold it no longer than ``ring.harmless_cut()``.
    """
    if network not in (MIGRATION, STORAGE):
        raise UsageError(f"network={network!r}: expected {MIGRATION!r} or {STORAGE!r}")
    run = faults.run
    site = faults.run.site
    nodes = everybody(run, "a full network")
    with _refusing(network), one_pass(site.clock):
        wirings = nodes.each(wiring)
        networks = [_migration(run.observer)] if network == MIGRATION else _storages(run.observer, wirings)
        streams = streams_in(networks, nodes, wirings)
        timeouts = ring_stats.timeouts(next(iter(nodes)), site.clock.deadline(READ))
    if not streams:
        if network == MIGRATION:
            _refuse(network, "no two nodes have an address in it")
        why = "no two nodes reach a storage over an IP network, so there is none to fill"
        raise carrying(RuledOut(why), NOT_APPLICABLE(why=why))
    ids = tuple(site.cluster.node_ids().items())
    seconds = corosync.ring(site.cluster).undone_by
    timeout_fields = timeouts.token, timeouts.ping_interval, timeouts.ping_timeout
    return run.break_with(
        lambda tag: Saturation(tag, nodes.names, network, streams, ids, timeout_fields, seconds),
        Saturation.kind,
        nodes.names,
        # the fault's time limit: it is over shortly before the streams end by themselves
        seconds - SOON,
        dies=False,
        grace=SOON,
    )


def _migration(observer: Observer) -> dict[str, str]:
    """Return each node's address in the migration network."""
    site = observer.site
    if over := migration.network(site.cluster):
        return site.nodes.each(lambda node: migration.address(node, over))
    return site.cluster.addresses()


def _storages(observer: Observer, wired: Mapping[str, RingWiring]) -> list[dict[str, str]]:
    """Return a mapping of node to address for each network of Ceph, and for the way to each server of guests' disks."""
    site = observer.site
    networks = []
    if site.has_ceph:
        osds = ask_any_node(observer, lambda node: shell.osd_map(node, site.clock.deadline(ASK))).osds.values()
        # Ceph's public and cluster network; a node is in it if it has one of the OSDs' addresses
        for osd_addresses in ({osd.public for osd in osds}, {osd.back for osd in osds}):
            networks.append(
                {name: min(addresses) for name in wired if (addresses := osd_addresses & wired[name].addresses.keys())}
            )
    for storage in site.storages.defined().values():
        if storage.server and (storage.content & HOLDS_GUESTS or storage.type == ISCSI):  # LVM may lie on a LUN
            clients = [node for node in site.nodes if storage.on(node.name)]
            networks.append(_addresses_towards(used_servers.host_of(storage.server), clients))
    return networks


def _addresses_towards(host: str, nodes: list[Node]) -> dict[str, str]:
    """Return the address from which each node reaches that host; nothing for a node that finds no usable IP for it."""
    addresses = {}
    for node in nodes:
        if host_ips := used_servers.resolved(node, host):
            addresses[node.name] = source_to(node, host_ips[0])
    return addresses


def streams_in(networks: list[dict[str, str]], nodes: Nodes, wired: Mapping[str, RingWiring]) -> tuple[Stream, ...]:
    """Return streams from the fastest nodes of each network to the slowest, whose port they can fill.

    A network on the same NICs as an earlier one gets none. Equally fast nodes take turns to receive, the last first.

    Args:
        networks: for each network, node → its address there.
        wired: each node's interfaces, to find the NICs below an address.
    """

    def nics_to(name: str, address: str) -> Nics:
        """Return the NICs over which that node reaches the address, each with its Mbit/s."""
        below = nic_load.nics(wired[name], link_to(nodes[name], address))
        return tuple((nic, nic_load.speed(nodes[name], nic)) for nic in sorted(below))

    streams: list[Stream] = []
    loaded_ports: set[tuple[str, Nics]] = set()
    for addresses in networks:
        names = [name for name in nodes.names if name in addresses]
        if len(names) < 2:
            continue
        # any other node of this network shows a node's NICs in it; we take the previous one
        nics_by_node = {name: nics_to(name, addresses[names[index - 1]]) for index, name in enumerate(names)}
        # a node is as fast as its fastest NIC
        speeds = {name: max((speed for _, speed in nics), default=0.0) for name, nics in nics_by_node.items()}
        if not_yet_loaded := [
            name for name in reversed(nics_by_node) if (name, nics_by_node[name]) not in loaded_ports
        ]:
            streams_to = Counter(stream.receiver for stream in streams)
            receiver = min(not_yet_loaded, key=lambda name: (speeds[name], streams_to[name]))
            fastest_first = sorted((name for name in names if name != receiver), key=speeds.__getitem__, reverse=True)
            by_file = migration.known_by_file(nodes[receiver])
            for name in fastest_first[:SENDERS]:
                streams.append(Stream(name, receiver, addresses[receiver], by_file, nics_to(receiver, addresses[name])))
        loaded_ports.update(nics_by_node.items())
    return tuple(streams)


@contextmanager
def _refusing(network: str) -> Iterator[None]:
    try:
        yield
    except SiteError as error:
        _refuse(network, str(error))


def _refuse(network: str, why: str) -> NoReturn:
    raise refusal(NETWORK_NOT_FILLED, f"the {network} network can't be filled: {why}")

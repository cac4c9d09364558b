"""Faults of more than one node: a room without power, a power feed, a room cut off, a switch."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from functools import partial
from ipaddress import ip_address, ip_network

from pytest_pveha.base.clock import READ, Instant
from pytest_pveha.base.errors import PartlyUndone, SiteError
from pytest_pveha.faults import packet_filter
from pytest_pveha.faults.expected_log_lines import BOOTS, FENCED, ISOLATED, LINK_LOST, POWER_LOST, News
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Fault, GuestLoss, QuorumLoss, Reach, Undo
from pytest_pveha.faults.mains import (
    BMC_BOOTS,
    MainsCut,
    dark_bmc,
    has_left,
    note_bmc,
    switch_on,
)
from pytest_pveha.faults.network import (
    Filtered,
    Partition,
    check_addresses,
    check_device,
    check_free,
    check_links,
    everybody,
)
from pytest_pveha.faults.packet_filter import KNET
from pytest_pveha.faults.power import BMC, TWICE, PowerCut, rescuers, send_off, why_not_off
from pytest_pveha.faults.power_commands import Spellings, on_until_back, switch_off, switch_on_at_bmcs, tried
from pytest_pveha.faults.power_state import bmc_of, is_silent, moment_of_loss, running_again, timing_the_loss
from pytest_pveha.faults.prerequisites import Device, Prerequisites, Switched, at_its_bmc, at_its_pdu
from pytest_pveha.faults.verbs import TRIAL_GRACE, TRIAL_LIMIT, Broken, Faults, FaultScenario, dry_run, in_force, verb
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.power import means_of
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, ask_any_node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.observe.slow_devices import ask_beside
from pytest_pveha.terms.packages import PACKET_FILTER, SYSTEMD_RUN
from pytest_pveha.terms.refusals import NO_SPARE_PATH, WRONG_TARGET, refusal

MON_PORTS = (3300, 6789)
"""Where Ceph's mons listen (Ceph's documentation, "Network Configuration Reference")."""


def _devices_of_room(site: Site, victim: Node) -> Switched:
    return _all_switched(site, site.layout.rooms.get(site.layout.room_of(victim.name), ()), prefer_bmc=True)


def _devices_of_feed(site: Site, victim: Node) -> Switched:
    """Return the power device of each node on the victim's only feed. If one has no PDU, we prefer BMCs for all."""
    feeds = site.layout.feeds.get(victim.name, ())
    nodes = site.layout.only_feed(feeds[0]) if len(feeds) == 1 else ()
    return _all_switched(site, nodes, prefer_bmc=any(site.nodes[name].pdu is None for name in nodes))


def _all_switched(site: Site, nodes: Iterable[str], *, prefer_bmc: bool) -> Switched:
    """Return each node's BMC or PDU, at which other nodes' undo timers switch it on; empty if any node has none."""
    devices: dict[str, Device] = {}
    for node in site.nodes.named(nodes):
        device = at_its_bmc(site, node) if prefer_bmc and node.bmc is not None else at_its_pdu(site, node)
        if not device:
            return {}
        devices |= device
    return devices


@dataclass(frozen=True, slots=True)
class RoomPowerCut(Fault):
    """Cut the power of all nodes of a room at the same time: at their BMCs, or else at their PDUs.

    Blast radius: those nodes and their guests. Undo: power on.
    """

    kind = "room-power-cut"
    family = "power"
    danger = Danger.POWER
    prerequisites = Prerequisites(switched=_devices_of_room)
    undo = "power each of the nodes on: at its BMC (ipmitool … chassis power on), or else at its PDU"
    takes = 540.0
    news = POWER_LOST
    hits = "nodes"
    bites_when_seen = True

    nodes: tuple[str, ...]
    by_hand: bool = False
    """Whether operators move the guests, not HA."""
    by_pdu: tuple[str, ...] = ()
    """The nodes that have no BMC."""

    @property
    def means(self) -> str:  # type: ignore[override]
        return "bmc" if not self.by_pdu else "pdu" if not self._by_bmc else "bmc+pdu"

    @property
    def _by_bmc(self) -> tuple[str, ...]:
        return tuple(name for name in self.nodes if name not in self.by_pdu)

    def _cut(self, name: str) -> Fault:
        return MainsCut(name) if name in self.by_pdu else PowerCut(name)

    @property
    def reach(self) -> Reach:
        guests = GuestLoss(moved_by_operator=self.by_hand)
        return Reach(frozenset(self.nodes), site_wide=len(self.nodes) > 1, guests=guests)

    def preflight(self, observer: Observer) -> None:
        for name in self.nodes:
            self._cut(name).preflight(observer)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let two surviving nodes, in other rooms if possible, switch each victim on at its PDU or BMC.

        If a PDU has no ``from_nodes`` in the inventory, no node can do that.
        """
        site = observer.site
        if site.without_dead_men and self._by_bmc:
            return DeadMan.on_every()  # arms no node
        script: list[ShellLine] = []
        at_bmcs: dict[str, Spellings] = {}
        secrets: list[tuple[str, str]] = []
        checks: list[tuple[tuple[str, ...], ...]] = []
        for name in self.by_pdu:
            pdu = site.nodes[name].pdu
            if pdu is None or pdu.from_nodes is None:
                return DeadMan.on_every()
            on, status = pdu.from_nodes.at(f"{kept}.{name}")
            script.append(tried(on))
            secrets.append((name, pdu.from_nodes.secret()))
            checks.append((status,))
        for name in self._by_bmc:
            command = bmc_of(site.nodes[name]).from_a_node(f"{kept}.{name}", site.clock.deadline(BMC))
            at_bmcs[name] = command.on
            secrets.append((name, command.secret))
            if command.status:
                checks.append(command.status)
        return _undo_by_survivors(observer, self.nodes, [*script, *on_until_back(at_bmcs)], secrets, checks)

    def watching(self, observer: Observer) -> AbstractContextManager[None]:
        return timing_the_loss(observer, self.nodes)

    def inject(self, observer: Observer) -> None:
        """Switch all nodes off at the same time, each at its BMC or PDU."""

        def send(name: str) -> None:
            if name in self.by_pdu:
                MainsCut(name).inject(observer)
            else:
                send_off(observer, name)

        self._note_outlets(observer)
        switch_off(observer, self.nodes, send)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether each BMC says off twice, 2 s apart, and each node is silent and no member."""
        site = observer.site
        clock = observer.site.clock
        for _ in range(2):
            self._note_outlets(observer)
            if (still_on := why_not_off(observer, self._by_bmc)) is not None:
                return still_on
            observer.look()
            clock.sleep(TWICE)
        for name in self.nodes:
            if open_ports := responding(clock, site.nodes[name]):
                return no(f"{name} still responds at {', '.join(f'{host}:{port}' for host, port in open_ports)}")
        view = observer.look()
        if view.membership is None:
            return view.unseen()
        if members := [name for name in self.nodes if view.membership.online.get(name)]:
            return no(f"{', '.join(members)} is off and silent, and still a member")
        losses = [moment_of_loss(observer, name) for name in self.nodes]
        bounds = min(low for low, _ in losses), max(high for _, high in losses)
        return yes(f"{', '.join(self.nodes)}: seen off twice, silent on all addresses, left the membership", bounds)

    def awaits_confirmation(self, observer: Observer) -> bool:
        return all(is_silent(observer, name) for name in self.nodes)

    def heal(self, observer: Observer) -> None:
        at_pdus = partial(_in_parallel, observer, self.by_pdu, lambda node: MainsCut(node.name).heal(observer))
        _do_all([at_pdus, partial(switch_on_at_bmcs, observer, self._by_bmc)])

    def healed(self, observer: Observer) -> Answer:
        """Whether each node itself responds after a new boot, or has never gone down."""
        return running_again(observer, self.nodes)

    def _note_outlets(self, observer: Observer) -> None:
        """Record the power state of each node that has a PDU and no BMC. It counts as on while it responds."""
        clock = observer.site.clock

        def ask(name: str) -> tuple[str, Instant, Instant]:
            asked = clock.now()
            on = responding(clock, observer.site.nodes[name])
            # the two moments bound the reading; a silent node was already off when it was asked
            return ("on", asked, clock.now()) if on else ("off", asked, asked)

        for name, state_and_times in (
            ask_beside(observer, self.by_pdu, ask, every=TWICE) if self.by_pdu else {}
        ).items():
            observer.note(f"chassis/{name}", *state_and_times, "tcp")


@verb
def room_power_cut(faults: Faults, room: Nodes, *, by_hand: bool = False, at_most: str = "60 min") -> Broken:
    """Keep all nodes of that room without power.

    Args:
        by_hand: operators move the room's guests, even if HA's rules keep them in the room.
    """
    by_pdu = tuple(node.name for node in room if means_of(node) == "pdu")
    return in_force(faults, RoomPowerCut(room.names, by_hand, by_pdu), room.names, at_most)


@dataclass(frozen=True, slots=True)
class FeedCut(Fault):
    """Switch off the outlets of all nodes that depend on one power feed.

    Blast radius: those nodes and their guests. Undo: switch the outlets on, then each node that stays off at its BMC.
    """

    kind = "feed-cut"
    family = "power"
    means = "pdu"
    danger = Danger.POWER
    prerequisites = Prerequisites(switched=_devices_of_feed)
    undo = "switch the nodes' outlets on at the PDU, then each node itself if it stays off"
    takes = 540.0
    news = News(on_victims=BOOTS, anywhere=("member-lost", *LINK_LOST), about_victims=FENCED, any_nodes=True)
    hits = "nodes"
    bites_when_seen = True

    feed: str
    nodes: tuple[str, ...]
    """The nodes that have no other feed."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(self.nodes), site_wide=len(self.nodes) > 1)

    def preflight(self, observer: Observer) -> None:
        if not self.nodes:
            raise refusal(WRONG_TARGET, f"no node hangs on feed {self.feed} alone: nothing of it can be switched off")
        for name in self.nodes:
            MainsCut(name).preflight(observer)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let two nodes on another feed switch on the outlets, then each node that stays off at its BMC.

        If a PDU has no ``from_nodes`` in the inventory, no node can do that.
        """
        site = observer.site
        outlet_lines: list[ShellLine] = []
        at_bmcs: dict[str, Spellings] = {}
        secrets: list[tuple[str, str]] = []
        checks: list[tuple[tuple[str, ...], ...]] = []
        for name in self.nodes:
            node = site.nodes[name]
            pdu_commands = node.pdu.from_nodes if node.pdu is not None else None
            if pdu_commands is None:
                return DeadMan.on_every()
            on_command, status = pdu_commands.at(f"{kept}.{name}-outlets")
            outlet_lines.append(tried(on_command))
            secrets.append((f"{name}-outlets", pdu_commands.secret()))
            checks.append((status,))
            if node.bmc is not None and not site.without_dead_men:
                command = node.bmc.from_a_node(f"{kept}.{name}", site.clock.deadline(BMC))
                at_bmcs[name] = command.on
                secrets.append((name, command.secret))
        pause = [quote("sleep", f"{BMC_BOOTS:.0f}")] if at_bmcs else []
        return _undo_by_survivors(
            observer, self.nodes, [*outlet_lines, *pause, *on_until_back(at_bmcs)], secrets, checks
        )

    def inject(self, observer: Observer) -> None:
        for name in self.nodes:
            MainsCut(name).inject(observer)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether each node and its BMC are silent, and each node left the membership."""
        view = observer.look()
        nodes = [observer.site.nodes[name] for name in self.nodes]
        for answer in (has_left(observer, node, view) for node in nodes):
            if answer.verdict != "yes":
                return answer
        chassis = self._ask_bmcs(observer)
        for answer in (dark_bmc(node, chassis[node.name]) for node in nodes):
            if answer.verdict != "yes":
                return answer
        # A ``change`` is the earliest and the latest moment at which a node left. All had died by the latest of these;
        # 0 sets no earliest time.
        left_at = [change[1] for name in self.nodes if (change := observer.change(f"membership/{name}")) is not None]
        return yes(f"{', '.join(self.nodes)} have no mains, nor their BMCs", (0, max(left_at)) if left_at else None)

    def heal(self, observer: Observer) -> None:
        _do_all(partial(MainsCut(name).give_mains, observer) for name in self.nodes)
        _do_all(partial(switch_on, observer, observer.site.nodes[name]) for name in self.nodes)

    def healed(self, observer: Observer) -> Answer:
        return running_again(observer, self.nodes)

    def _ask_bmcs(self, observer: Observer) -> dict[str, str]:
        """Return what each BMC says. Asks all at the same time, and watches the site while dead ones time out."""
        return ask_beside(observer, self.nodes, lambda name: note_bmc(observer, observer.site.nodes[name]), every=TWICE)


@verb
def feed_cut(faults: Faults, feed: str, *, at_most: str = "60 min") -> Broken:
    """Keep the nodes that depend on that power feed without mains.

    If one of them has no PDU, cuts the power of all as for a room. BMCs then stay alive.
    """
    site = faults.run.site
    nodes = site.layout.only_feed(feed)
    if any(site.nodes[name].pdu is None for name in nodes):
        return room_power_cut(faults, Nodes(site.nodes[name] for name in nodes), at_most=at_most)
    return in_force(faults, FeedCut(feed, nodes), nodes, at_most)


@dataclass(frozen=True, slots=True)
class RoomCut(Fault):
    """Drop every packet between the nodes of two rooms, on all their addresses.

    Blast radius: one room loses quorum, and its nodes with an active LRM reset themselves. Undo: remove the rules; a
    reboot does, too.
    """

    kind = "room-cut"
    family = "network"
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN), on_every_node=True)
    undo = Partition.undo
    takes = 420.0
    news = replace(ISOLATED, any_nodes=True)
    may_reset = True
    hits = "cut_off"

    tag: str
    cut_off: tuple[str, ...]
    """The room that loses quorum: the smaller one, or the one that doesn't reach the quorum device."""
    rest: tuple[str, ...]
    addresses: tuple[tuple[str, tuple[str, ...]], ...]
    """All addresses of each node."""
    device: str = ""
    """The quorum device's address if it is cut off from the losing room, too."""
    port: int = 0
    mons: tuple[str, ...] = ()
    """Addresses of Ceph's mons outside both rooms if they are cut off from the losing room, too."""
    halves: bool = False
    """Whether the quorum device decides which room loses."""
    brief: float = 0.0
    """See ``Partition.brief``."""

    @property
    def _cut(self) -> Partition:
        """Return the partition that corosync sees."""
        return Partition(self.tag, self.cut_off, self.rest, self.addresses, halves=self.halves, brief=self.brief)

    @property
    def reach(self) -> Reach:
        """The losing room, or both rooms as sides if the quorum device decides between them."""
        everybody = frozenset((*self.cut_off, *self.rest))
        room = frozenset(self.cut_off)
        sides = (room, frozenset(self.rest)) if self.halves else ()
        hit = everybody if self.halves else room
        return Reach(hit, sides=sides, site_wide=True, quorum=QuorumLoss(splits=True), act=Act(undone_by=self.brief))

    def preflight(self, observer: Observer) -> None:
        replace(self._cut, device=self.device).preflight(observer)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return self._cut.dead_man(observer, kept)

    def inject(self, observer: Observer) -> None:
        """Make each node drop all traffic with the other room; the losing room also with ``device`` and ``mons``."""
        for name in (*self.cut_off, *self.rest):
            other_room = set(self.rest if name in self.cut_off else self.cut_off)
            others = tuple(address for node, addresses in self.addresses if node in other_room for address in addresses)
            traffic = [packet_filter.TrafficFilter(others)]
            if name in self.cut_off:
                traffic += [packet_filter.TrafficFilter((self.device,), tcp=self.port)] if self.device else []
                traffic += [packet_filter.TrafficFilter(self.mons, tcp=port) for port in MON_PORTS] if self.mons else []
            packet_filter.add(
                observer.site.nodes[name], self.tag, *traffic, deadline=observer.site.clock.deadline(READ)
            )

    def took_effect(self, observer: Observer) -> Answer:
        return self._cut.took_effect(observer)

    def heal(self, observer: Observer) -> None:
        self._cut.heal(observer)

    def healed(self, observer: Observer) -> Answer:
        return self._cut.healed(observer)


@verb
def room_cut(faults: Faults, room: Nodes, *, blind: bool = False, at_most: str = "20 min") -> Broken:
    """Keep that room and the other nodes cut off from each other, for all protocols.

    Args:
        blind: also cut the room off from the quorum device and from Ceph's mons outside the rooms, so that it loses
            quorum. If a node is the tiebreaker, the room doesn't reach that node anyway.
    """
    site = faults.run.site
    all_nodes = everybody(faults.run, "a room")
    blind = blind and bool(site.layout.device)
    rest = all_nodes - room
    # a room without the device's vote loses, and otherwise the smaller one; between equal ones the device decides
    losing, surviving = (room, rest) if blind or len(room) <= len(rest) else (rest, room)
    halves = not blind and len(losing) == len(surviving)
    addresses = unshared({node.name: node.own_addresses() for node in all_nodes})
    host, port = corosync.device_host(next(iter(all_nodes))) if blind else ("", 0)
    mons = mons_outside(faults.run.observer, addresses) if blind else ()

    def cut(tag: str, brief: float = 0.0) -> RoomCut:
        return RoomCut(tag, losing.names, surviving.names, addresses, host, port, mons, halves=halves, brief=brief)

    victims = all_nodes if halves else losing
    return faults.run.break_with(
        cut,
        RoomCut.kind,
        victims.names,
        parse_duration(at_most),
        trial=lambda tag: cut(tag, TRIAL_LIMIT + TRIAL_GRACE),
    )


def mons_outside(observer: Observer, known: Iterable[tuple[str, Iterable[str]]]) -> tuple[str, ...]:
    """Return the addresses of Ceph's mons that don't run on these nodes."""
    if not observer.site.has_ceph:
        return ()
    inside = {address for _, addresses in known for address in addresses}
    mons = ask_any_node(observer, lambda node: shell.mons(node, observer.site.clock.deadline(ASK)))
    return tuple(sorted({*mons.addresses.values()} - inside - {""}))


def unshared(own: Mapping[str, frozenset[str]]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return each node's addresses that no other node has. A rule on a shared one would cut a node off from itself."""
    held = Counter(address for addresses in own.values() for address in addresses)
    return tuple(
        (name, tuple(sorted(address for address in addresses if held[address] == 1))) for name, addresses in own.items()
    )


@dataclass(frozen=True, slots=True)
class SwitchLoss(Filtered):
    """Drop what passes over one switch alone: between the nodes, and to BMCs and the quorum device behind it.

    Blast radius: nothing if other switches carry the cluster. Undo: remove the rules; a reboot does, too.
    """

    kind = "switch-loss"
    stalls_ceph = True
    alert_topic = "link"
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN), on_every_node=True)
    takes = 180.0
    news = News(anywhere=LINK_LOST, any_nodes=True)
    hits = "switch"

    tag: str
    switch: str
    nodes: tuple[str, ...]
    links: tuple[int, ...]
    """The corosync links that have no other switch."""
    ring: tuple[tuple[str, tuple[str, ...]], ...]
    """Each node's addresses on all corosync links."""
    others: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Each node's addresses on other networks that have no other switch, such as Ceph's."""
    bmcs: tuple[str, ...] = ()
    """The addresses of the BMCs behind it."""
    device: str = ""
    """The quorum device's address if it is behind the switch."""
    port: int = 0

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, site_wide=True, quorum=QuorumLoss(device=bool(self.device)))

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the loss would be visible, and each node keeps a working corosync link over another switch."""
        seen_to_fail(self.switch, self.links, device=bool(self.device))
        check_link_names(observer)
        rings = dict(self.ring)
        for name in self.nodes:
            if len(rings.get(name, ())) <= len(self.links):
                raise refusal(
                    NO_SPARE_PATH,
                    f"{len(self.links)} of {len(rings.get(name, ()))} corosync links of {name} go over {self.switch} "
                    f"alone: without it every node would be by itself, all would lose quorum, and the site would reset "
                    f"itself; give corosync a link over another switch",
                )
            check_addresses(name, rings[name])
        if self.device:
            check_device(self.device)
        check_free(observer, self.tag, self.nodes)
        carried_elsewhere(observer, self.switch, self.nodes, self.links)

    def inject(self, observer: Observer) -> None:
        for name in self.nodes:
            deadline = observer.site.clock.deadline(READ)
            packet_filter.add(observer.site.nodes[name], self.tag, *self._traffic(name), deadline=deadline)

    def _traffic(self, name: str) -> list[packet_filter.TrafficFilter]:
        """Return the traffic that the node must drop as if the switch were off.

        That is all that has no other switch: corosync links, other networks such as Ceph's, BMCs and the quorum device.
        """
        peers = tuple(address for node, addresses in self.ring if node != name for address in addresses)
        traffic = [packet_filter.TrafficFilter(peers, _port(link)) for link in self.links]  # the port selects the link
        if other_networks := tuple(address for node, addresses in self.others if node != name for address in addresses):
            traffic.append(packet_filter.TrafficFilter(other_networks))
        if self.bmcs:
            traffic.append(packet_filter.TrafficFilter(self.bmcs))
        if self.device:
            traffic.append(packet_filter.TrafficFilter((self.device,), tcp=self.port))
        return traffic

    def took_effect(self, observer: Observer) -> Answer:
        """Whether every node calls its links over the switch and the quorum device behind it disconnected."""
        for name in self.nodes:
            node = observer.site.nodes[name]
            links = corosync.links(node) if self.links else {}
            for link in self.links:
                if link not in links:
                    return cant_tell(f"{name} tells of no link {link}")
                if up := [str(peer) for peer, connected in links[link].items() if connected]:
                    return no(f"{name} calls link {link} to node {', '.join(up)} connected")
            if self.device and corosync.device_state(node) == "Connected":
                return no(f"{name} is still connected to the quorum device")
        observer.look()
        lost = [f"link {link}" for link in self.links]
        if self.device:
            lost.append("the quorum device")
        return yes(f"{', '.join(lost)} of {', '.join(self.nodes)} is down, as without {self.switch}")


@verb
@dry_run(SwitchLoss.kind, of="cluster", switch=lambda test: test.params.get("switch"))
def switch_loss(faults: Faults, switch: str, *, at_most: str = "15 min") -> Broken:
    """Keep all traffic blocked that, by the inventory, passes over that switch alone."""
    make = filtered(faults.run, switch)
    nodes = faults.run.site.nodes
    return faults.run.break_with(make, SwitchLoss.kind, nodes.names, parse_duration(at_most), dies=False)


def filtered(run: FaultScenario, switch: str) -> Callable[[str], SwitchLoss]:
    """Work out which traffic uses only that switch, and return a function that makes its ``SwitchLoss`` from a tag."""
    site = run.site
    layout = run.site.layout
    everybody(run, "a switch")  # refuses if a node is already down
    lost_networks = layout.on_switch(switch)
    ring = tuple(sorted(site.cluster.ring_addresses().items()))
    lost_subnets = [ip_network(layout.cidrs[name]) for name in lost_networks if name in layout.cidrs and name != "bmc"]
    ring_addresses = {address for _, addresses in ring for address in addresses}
    non_ring = unshared({node.name: node.own_addresses() - ring_addresses for node in site.nodes})
    other_addresses = tuple(
        (
            name,
            tuple(address for address in addresses if any(ip_address(address) in network for network in lost_subnets)),
        )
        for name, addresses in non_ring
    )
    device = ""
    port = 0
    if layout.device_switch == switch:
        device, port = corosync.device_host(next(iter(site.nodes)))
    bmcs = {node.bmc_address[0] for node in site.nodes if node.bmc_address} if "bmc" in lost_networks else set()
    links = links_of(lost_networks)
    return lambda tag: SwitchLoss(
        tag, switch, site.nodes.names, links, ring, other_addresses, outward_only(bmcs), device, port
    )


def links_of(networks: Iterable[str]) -> tuple[int, ...]:
    """Return the numbers of the corosync links among these networks."""
    return tuple(sorted(int(name.removeprefix("corosync")) for name in networks if name.startswith("corosync")))


def check_link_names(observer: Observer) -> None:
    """Raise PreflightRefused if the inventory numbers the corosync links differently than corosync does.

    A switch's name would then stand for another link than the one that goes over it.
    """
    named = links_of(observer.site.layout.switches)
    for name, present in observer.site.cluster.link_addresses().items():
        check_links(name, named, present)


def outward_only(hosts: Iterable[str]) -> tuple[str, ...]:
    """Return the hosts that are IP addresses other than loopback, so that rules can name them."""
    outward = []
    for host in sorted(hosts):
        with suppress(ValueError):
            if not ip_address(host).is_loopback:
                outward.append(host)
    return tuple(outward)


def seen_to_fail(switch: str, links: Sequence[int], *, device: bool) -> None:
    """Raise PreflightRefused if no part of the cluster depends on that switch.

    Its corosync ``links``, or the quorum ``device`` behind it, are our only proof that the switch is off.
    """
    if not links and not device:
        raise refusal(
            WRONG_TARGET,
            f"nothing of the cluster goes over {switch} alone: neither a corosync link nor the quorum device, "
            f"so it could not be seen to fail",
        )


def carried_elsewhere(observer: Observer, switch: str, nodes: Sequence[str], links: Sequence[int]) -> None:
    """Raise PreflightRefused if a node has no corosync link to all others over another switch."""
    for name in nodes:
        links_of_node = corosync.links(observer.site.nodes[name])
        if not any(number not in links and all(peers.values()) for number, peers in links_of_node.items()):
            raise refusal(
                NO_SPARE_PATH,
                f"no corosync link of {name} but those over {switch} is up to every node: without it the node "
                f"would be cut off",
            )


def _port(link: int) -> tuple[int, int]:
    """Return the UDP port of that corosync link, as a range."""
    return KNET[0] + link, KNET[0] + link


def _undo_by_survivors(
    observer: Observer,
    lost: Sequence[str],
    script: Sequence[ShellLine],
    secrets: Sequence[tuple[str, str]],
    checks: Sequence[tuple[tuple[str, ...], ...]],
) -> DeadMan:
    """Return the undo with which two nodes outside ``lost``, in other rooms if possible, run that script."""
    names = [name for name in rescuers(observer.site, lost[0]) if name not in lost]
    undos = tuple(
        Undo(name, tuple(script), outlives_reboot=True, more=tuple(secrets), checks=tuple(checks)) for name in names
    )
    return DeadMan(undos, min(2, len(undos)))


def _in_parallel(observer: Observer, names: Sequence[str], act: Callable[[Node], None]) -> None:
    """Act on all these nodes at the same time. Raises the first error when all have ended."""
    tasks = [observer.site.clock.spawn(f"room-{name}", partial(act, observer.site.nodes[name])) for name in names]
    _do_all(task.join for task in tasks)


def _do_all(acts: Iterable[Callable[[], None]]) -> None:
    """Do each, even if others fail. Raises the first SiteError at the end; a PartlyUndone before any other."""
    failed: list[SiteError] = []
    for act in acts:
        try:
            act()
        except SiteError as error:
            failed.append(error)
    if failed:
        raise min(failed, key=lambda error: not isinstance(error, PartlyUndone))

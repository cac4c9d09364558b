"""Cut nodes, a corosync link or the quorum device off by packet filter rules on the nodes."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from ipaddress import ip_address
from typing import Any

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.faults import packet_filter
from pytest_pveha.faults.crash import given_up_unless_restarting, on_guard, reset_given_up
from pytest_pveha.faults.expected_log_lines import ISOLATED, LINK_LOST, News
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Effect, Fault, QuorumLoss, Reach, Undo
from pytest_pveha.faults.packet_filter import KNET
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.safety.dead_man import GRACE
from pytest_pveha.faults.safety.own_quorum import without_quorum
from pytest_pveha.faults.verbs import TRIAL_GRACE, TRIAL_LIMIT, Broken, Faults, FaultScenario, dry_run, verb
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.fence_path import NO_SUCH_TOOL
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.inventory import parse_duration
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import PACKET_FILTER, SYSTEMD_RUN
from pytest_pveha.terms.refusals import (
    ADDRESS_UNKNOWN,
    INVENTORY_DIFFERS,
    LEFT_OVER,
    NO_SPARE_PATH,
    SITE_UNREADABLE,
    TEST_INCOMPLETE,
    installing,
    refusal,
)

BOTH = "both"

SOON = 2.0
"""Seconds after the longest duration of a short cut at which the nodes undo it themselves."""


@dataclass(frozen=True, slots=True)
class Partition(Fault):
    """Cut some nodes off from the others on every corosync link, in both directions.

    Blast radius: the minority's nodes lose quorum, and those with an active LRM reset themselves. Undo: remove the
    rules; a reboot does, too.
    """

    kind = "partition"
    family = "network"
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN), on_every_node=True)
    effect = Effect.RESET
    undo = (
        "on every node: nft delete table inet TAG (with _ for -), or iptables -D INPUT -j TAG; "
        "iptables -D OUTPUT -j TAG; iptables -F TAG; iptables -X TAG"
    )
    takes = 480.0
    news = ISOLATED
    may_reset = True
    hits = "cut_off"

    tag: str
    cut_off: tuple[str, ...]
    rest: tuple[str, ...]
    addresses: tuple[tuple[str, tuple[str, ...]], ...]
    """Each node's addresses on the corosync links."""
    about_quorum: bool = False
    """Whether the test is about losing quorum."""
    apart: bool = False
    """Whether the nodes that are cut off don't hear each other either."""
    direction: str = BOTH
    """``in``: the nodes that are cut off hear nothing; ``out``: they are not heard; ``both``."""
    halves: bool = False
    """Whether the quorum device decides which side loses."""
    site: bool = False
    """Whether it lasts until every node that guards guests has reset itself."""
    brief: float = 0.0
    """Seconds after which the nodes undo a cut that is too short for any watchdog; 0 for a longer one. Only corosync's
    links show that a short cut took effect."""
    silent: tuple[str, ...] = ()
    """Nodes that an outer fault took down. They get no rules, and count as the rest if they return."""
    pair: bool = False
    """Whether all other nodes hear both sides, which are a node each. Corosync then leaves one of the two out, and may
    keep the others from agreeing as long as the cut lasts."""
    device: str = ""
    """The quorum device's address if no node may reach it, because its votes would keep some nodes quorate."""
    port: int = 0

    @property
    def reach(self) -> Reach:
        """The nodes that may be reset: usually those that are cut off.

        Both sides count if the quorum device decides which one loses (``halves``), if the cut lasts until the whole
        ``site`` resets, or if it only parts a ``pair`` of nodes. A ``brief`` cut ends before any watchdog expires.
        """
        everybody = frozenset((*self.cut_off, *self.rest))
        if self.halves:
            sides = frozenset(self.cut_off), frozenset(self.rest)
            return Reach(everybody, sides=sides, quorum=QuorumLoss(splits=True), act=Act(undone_by=self.brief))
        # a long cut between two nodes may cost every node its quorum
        if self.pair and not self.brief:
            everybody = frozenset(dict(self.addresses))
        may_be_lost = everybody if self.site or self.pair else frozenset(self.cut_off)
        return Reach(
            may_be_lost, quorum=QuorumLoss(intended=self.about_quorum, splits=True), act=Act(undone_by=self.brief)
        )

    def preflight(self, observer: Observer) -> None:
        addresses = dict(self.addresses)
        for name in (*self.cut_off, *self.rest):
            check_addresses(name, addresses.get(name, ()))
        if self.device:
            check_device(self.device)
        check_free(observer, self.tag, (*self.cut_off, *self.rest))

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let every node remove its own rules. A node that resets loses its rules and its timer together."""
        script = packet_filter.undo_script(self.tag)
        return DeadMan.on_every(*(Undo(name, script) for name in (*self.cut_off, *self.rest)))

    def inject(self, observer: Observer) -> None:
        """Add rules on each node that must not hear the other side. The rules drop corosync's incoming packets."""
        # "in": the cut-off nodes hear nothing; "out": the rest doesn't hear them; the default is both
        deaf_nodes: list[str] = []
        if self.direction != "out":
            deaf_nodes += self.cut_off
        if self.direction != "in":
            deaf_nodes += self.rest
        for name in deaf_nodes:
            traffic = [self._traffic(name)]
            traffic += [packet_filter.TrafficFilter((self.device,), tcp=self.port)] if self.device else []
            packet_filter.add(
                observer.site.nodes[name], self.tag, *traffic, deadline=observer.site.clock.deadline(READ)
            )

    def _traffic(self, name: str) -> packet_filter.TrafficFilter:
        """Return the corosync traffic that this node drops: all from the other side of the cut.

        With ``apart``, the cut-off nodes drop each other too. They also drop the ``silent`` nodes, which an outer fault
        took down, in case those return.
        """
        others = {*self.rest, *self.silent, *(self.cut_off if self.apart else ())}
        unheard = others if name in self.cut_off else set(self.cut_off)
        addresses = tuple(
            address for node, node_addresses in self.addresses if node in unheard - {name} for address in node_addresses
        )
        return packet_filter.TrafficFilter(addresses, KNET)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether each node counts only its own side. For a short cut or a pair, check the links instead.

        In a ``pair``, only two nodes lose each other. With ``apart``, each cut-off node is a side of its own.
        """
        if self.brief or self.pair:
            return self._links_down(observer)
        # These answers time a loss of quorum. So each look asks all that may lose it, and the others only afterwards.
        nodes = observer.site.nodes
        votes = {name: observer.votes(nodes[name]) for name in self._may_lose_quorum}
        for name in (*self.cut_off, *self.rest):
            counted = votes[name] if name in votes else observer.votes(nodes[name])
            side_size = 1 if self.apart and name in self.cut_off else len(self._side(name))
            if counted.nodes > side_size:
                return no(f"{name} still counts {counted.nodes} nodes, and its side has {side_size}")
        if self.halves:  # the quorum device has chosen a side; send API requests only to that one from now on
            observer.site.cluster.shun(
                self.tag, frozenset(name for name, counted in votes.items() if not counted.quorate)
            )
        observer.look()
        return yes(f"{', '.join(self.cut_off)} and {', '.join(self.rest)} no longer count each other")

    def _links_down(self, observer: Observer) -> Answer:
        """Whether each cut-off node has lost all its links to at least as many peers as it is cut off from."""
        for name in self.cut_off:
            links = corosync.links(observer.site.nodes[name])
            lost_peers = {peer for peer in set().union(*links.values()) if not any(up[peer] for up in links.values())}
            # ``silent`` nodes were down before; with ``apart``, the cut-off nodes also lose each other
            expected_lost = len(self.rest) + len(self.silent) + (len(self.cut_off) - 1 if self.apart else 0)
            if len(lost_peers) < expected_lost:
                return no(f"{name} has no link to {len(lost_peers)} nodes, and {expected_lost} are to be cut off it")
        return yes(f"{', '.join(self.cut_off)} has no link to {', '.join(self.rest)}")

    def _side(self, name: str) -> tuple[str, ...]:
        return self.cut_off if name in self.cut_off else self.rest

    def heal(self, observer: Observer) -> None:
        """Remove the rules, and reset each node that runs on although its watchdog-mux has ended."""
        observer.site.cluster.shun(self.tag, frozenset())  # every node's API may be asked again
        with observer.waiting():  # for nodes that have reset themselves, and answer only after their boot
            remove_rules(observer, self.tag, self._staying_up, self._may_reset)
            for name in self._may_lose_quorum:
                reset_given_up(observer, name, self.tag)

    def healed(self, observer: Observer) -> Answer:
        """Whether no rule is left, and no node keeps running that its watchdog failed to reset."""
        answer = none_left(observer, self.tag, self._staying_up, self._may_reset)
        if answer.verdict != "yes":
            return answer
        if not_reset := [name for name in self._may_lose_quorum if given_up_unless_restarting(observer, name)]:
            return no(f"{', '.join(not_reset)} goes on, given up by its watchdog-mux: it must be reset")
        unguarded = [name for name in self._may_lose_quorum if not on_guard(observer, name)]
        return (
            no(f"{', '.join(unguarded)} was reset, and its LRM does not guard its guests again")
            if unguarded
            else answer
        )

    @property
    def _staying_up(self) -> tuple[str, ...]:
        """The nodes that stay up."""
        return () if self.halves or self.site or self.pair else self.rest

    @property
    def _may_reset(self) -> tuple[str, ...]:
        return (*self.rest, *self.cut_off) if self.halves or self.site or self.pair else self.cut_off

    @property
    def _may_lose_quorum(self) -> list[str]:
        """In a long cut between two nodes, that includes the nodes without rules."""
        return sorted(self.reach.nodes)


@verb
def partition(
    faults: Faults, cut_off: Nodes, *, about_quorum: bool = False, direction: str = BOTH, at_most: str = "20 min"
) -> Broken:
    """Keep these nodes cut off from the others on all corosync links.

    Args:
        direction: ``in``: these nodes don't hear the others, but are heard; ``out``: the reverse.
    """
    cut = cut_links(faults.run, cut_off, cut_off, at_most, about_quorum=about_quorum, direction=direction)
    return cut if about_quorum else _as_minority(cut, faults.run.observer, cut_off)


@contextmanager
def _as_minority(cut: Broken, observer: Observer, minority: Nodes) -> Iterator[None]:
    with cut, without_quorum(observer, minority, is_witnessed=True):
        yield


@verb
def even_split(faults: Faults, one: Nodes, *, at_most: str = "20 min") -> Broken:
    """Keep the cluster's halves cut off from each other. The quorum device decides which one stays quorate."""
    return cut_links(faults.run, one, faults.run.site.nodes, at_most, halves=True)


@verb
def blip(faults: Faults, cut_off: Nodes, *, lasting: str) -> None:
    """Cut these nodes off for that long, and heal.

    If we don't heal, the nodes do, before any watchdog expires.
    """
    with _brief_cut(faults.run, cut_off):
        faults.run.hold_broken(lasting)


@verb
def blip_of_quorum(faults: Faults, apart: Nodes, *, lasting: str) -> None:
    """Cut each of these nodes off from all others for that long, so that none is quorate, and heal."""
    with _brief_cut(faults.run, apart, about_quorum=True, apart=True):
        faults.run.hold_broken(lasting)


@verb
def site_without_quorum(faults: Faults, apart: Nodes, *, at_most: str = "20 min") -> Broken:
    """Keep these nodes apart until every node that guards guests resets itself. All guests go down."""
    return cut_links(faults.run, apart, faults.run.site.nodes, at_most, about_quorum=True, apart=True, site=True)


@verb
def pair_cut(faults: Faults, one: Node, other: Node, *, at_most: str = "20 min") -> Broken:
    """Keep two nodes from hearing each other while all others hear both. Every node may reset itself."""
    return _cut_pair(faults.run, one, other, faults.run.site.nodes, at_most)


@verb
def blip_of_pair(faults: Faults, one: Node, other: Node, *, lasting: str) -> None:
    """Keep two nodes from hearing each other for that long, while all others hear both, and heal."""
    undone_by = corosync.ring(faults.run.site.cluster).undone_by
    at_most = f"{undone_by - SOON:.1f} s"
    with _cut_pair(faults.run, one, other, Nodes((one, other)), at_most, grace=SOON, brief=undone_by):
        faults.run.hold_broken(lasting)


def _cut_pair(
    run: FaultScenario, one: Node, other: Node, victims: Nodes, at_most: str, grace: float = GRACE, brief: float = 0.0
) -> Broken:
    """Return the fault that cuts corosync between two nodes, while all other nodes hear both.

    With ``brief``, the nodes undo the cut after that many seconds. A short trial comes before the fault.
    """
    everybody(run, f"{one.name} from {other.name} alone")  # refuses if a node is already down
    addresses = tuple(sorted(run.site.cluster.ring_addresses().items()))

    def cut(tag: str, brief: float = brief) -> Partition:
        return Partition(tag, (one.name,), (other.name,), addresses, about_quorum=True, pair=True, brief=brief)

    return run.break_with(
        cut,
        Partition.kind,
        victims.names,
        parse_duration(at_most),
        dies=not brief,
        grace=grace,
        trial=lambda tag: cut(tag, TRIAL_LIMIT + TRIAL_GRACE),
    )


def _brief_cut(run: FaultScenario, cut_off: Nodes, **how: Any) -> Broken:
    """Return a cut that the nodes undo themselves before any watchdog expires. ``how`` has fields of ``Partition``."""
    ring = corosync.ring(run.site.cluster)
    at_most = f"{ring.undone_by - SOON:.1f} s"
    return cut_links(run, cut_off, cut_off, at_most, grace=SOON, brief=ring.undone_by, **how)


def cut_links(
    run: FaultScenario, cut_off: Nodes, victims: Nodes, at_most: str, grace: float = GRACE, **how: Any
) -> Broken:
    """Return the fault that cuts corosync between ``cut_off`` and the other live nodes, with a short trial first.

    Args:
        victims: the nodes that the consent must include.
        grace: seconds after ``at_most`` at which the nodes undo the cut themselves.
        how: further fields of ``Partition``.
    """
    reached = run.reached
    rest = reached - cut_off
    silent = (run.site.nodes - reached - cut_off).names
    addresses = tuple(sorted(run.site.cluster.ring_addresses().items()))
    if how.get("about_quorum"):
        how |= _deciding_device(run, rest)

    def cut(tag: str, **overrides: float) -> Partition:
        return Partition(tag, cut_off.names, rest.names, addresses, silent=silent, **{**how, **overrides})

    return run.break_with(
        cut,
        Partition.kind,
        victims.names,
        parse_duration(at_most),
        dies=not how.get("brief"),
        grace=grace,
        trial=lambda tag: cut(tag, brief=TRIAL_LIMIT + TRIAL_GRACE),
    )


def _deciding_device(run: FaultScenario, rest: Nodes) -> dict[str, Any]:
    """Return the ``Partition`` fields that cut the quorum device off too, for a test that must lose quorum.

    The result is empty unless the device's votes would keep the rest, or a single node, quorate.
    """
    node = next(iter(run.reached))
    votes = corosync.quorum(node)
    if not votes.device or max(len(rest), 1) + votes.device < votes.quorum:
        return {}
    host, port = corosync.device_host(node)
    return {"device": host, "port": port}


class Filtered(Fault):
    """A fault that leaves each node in the cluster, and consists of rules on each of ``nodes``."""

    __slots__ = ()

    family = "network"
    spares_guests = True
    danger = Danger.NETWORK
    undo = Partition.undo

    tag: str
    nodes: tuple[str, ...]

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let each node remove its own rules."""
        return DeadMan.on_every(*(Undo(name, packet_filter.undo_script(self.tag)) for name in self.nodes))

    def heal(self, observer: Observer) -> None:
        remove_rules(observer, self.tag, self.nodes, ())

    def healed(self, observer: Observer) -> Answer:
        return none_left(observer, self.tag, self.nodes, ())


@dataclass(frozen=True, slots=True)
class LinkLoss(Filtered):
    """Cut one corosync link of some nodes, in both directions.

    Blast radius: nothing if another link carries the cluster. Undo: remove the rules; a reboot does, too.
    """

    kind = "link-loss"
    alert_topic = "link"
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN))
    takes = 160.0
    news = News(anywhere=LINK_LOST)
    hits = "nodes"

    tag: str
    nodes: tuple[str, ...]
    link: int
    addresses: tuple[tuple[str, str], ...]
    """Each node's address on that link."""
    silent: tuple[str, ...] = ()
    """Nodes that an outer fault took down."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False)

    def causes(self) -> News:
        return replace(self.news, link=self.link)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless rules can be made, and each node has another link that is up to all its live peers."""
        for name, address in self.addresses:
            check_addresses(name, (address,))
        check_free(observer, self.tag, self.nodes)
        for name in self.nodes:
            links = corosync.links(observer.site.nodes[name])
            check_links(name, (self.link,), links)
            if not spare(links, (self.link,), len(self.silent)):
                raise refusal(
                    NO_SPARE_PATH,
                    f"node {name} has {len(links)} corosync links, and none but link {self.link} is up to every node: "
                    f"without it the node would be cut off",
                )

    def inject(self, observer: Observer) -> None:
        """Make each node drop the others' packets to this link's UDP port: that of link 0 plus the link's number."""
        for name in self.nodes:
            others = tuple(address for node, address in self.addresses if node != name)
            traffic = packet_filter.TrafficFilter(others, (KNET[0] + self.link, KNET[0] + self.link))
            packet_filter.add(observer.site.nodes[name], self.tag, traffic, deadline=observer.site.clock.deadline(READ))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether each node's corosync calls the link to every other node disconnected."""
        for name in self.nodes:
            links = corosync.links(observer.site.nodes[name])
            if self.link not in links:
                return cant_tell(f"{name} tells of no link {self.link}")
            if up := [str(peer) for peer, connected in links[self.link].items() if connected]:
                return no(f"{name} calls link {self.link} to node {', '.join(up)} connected")
        observer.look()
        return yes(f"link {self.link} of {', '.join(self.nodes)} is down")


@verb
def link_loss(faults: Faults, nodes: Nodes, link: int, *, at_most: str = "10 min") -> Broken:
    """Keep that corosync link of these nodes cut."""
    site = faults.run.site
    rings = site.cluster.link_addresses()
    addresses = tuple((name, ring[link]) for name, ring in sorted(rings.items()) if link in ring)
    silent = site.nodes - faults.run.reached
    reachable = nodes - silent
    return faults.run.break_with(
        lambda tag: LinkLoss(tag, reachable.names, link, addresses, silent.names),
        LinkLoss.kind,
        reachable.names,
        parse_duration(at_most),
        dies=False,
    )


@dataclass(frozen=True, slots=True)
class QdeviceLoss(Filtered):
    """Cut every node off from the quorum device.

    Blast radius: the device's votes. Undo: remove the rules; a reboot does, too.
    """

    kind = "qdevice-loss"
    alert_topic = "quorum"
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN), on_every_node=True)
    takes = 210.0
    hits = "nodes"

    tag: str
    nodes: tuple[str, ...]
    host: str
    port: int

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, quorum=QuorumLoss(device=True))

    def preflight(self, observer: Observer) -> None:
        check_device(self.host)
        check_free(observer, self.tag, self.nodes)

    def inject(self, observer: Observer) -> None:
        traffic = packet_filter.TrafficFilter((self.host,), tcp=self.port)
        for name in self.nodes:
            packet_filter.add(observer.site.nodes[name], self.tag, traffic, deadline=observer.site.clock.deadline(READ))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether every node's corosync-qdevice says that it isn't connected."""
        for name in self.nodes:
            state = corosync.device_state(observer.site.nodes[name])
            if state == "Connected":
                return no(f"{name} is still connected to the quorum device")
        observer.look()
        return yes(f"{', '.join(self.nodes)} are not connected to {self.host}")


@verb
def qdevice_loss(faults: Faults, *, at_most: str = "10 min") -> Broken:
    """Keep every node cut off from the quorum device."""
    reachable = faults.run.reached
    host, port = corosync.device_host(next(iter(reachable)))
    return faults.run.break_with(
        lambda tag: QdeviceLoss(tag, reachable.names, host, port),
        QdeviceLoss.kind,
        reachable.names,
        parse_duration(at_most),
        dies=False,
    )


def everybody(run: FaultScenario, what: str) -> Nodes:
    """Return all nodes, for a cut that needs rules on each. Raises PreflightRefused if an outer fault silenced one."""
    if silent := run.site.nodes - run.reached:
        raise refusal(
            TEST_INCOMPLETE,
            f"{', '.join(silent.names)} is silent by an active fault: {what} can only be cut off by rules on every "
            f"node; end that fault first",
        )
    return run.site.nodes


def check_addresses(name: str, addresses: Iterable[str], network: str = "a corosync link") -> None:
    """Raise PreflightRefused if there is no address, or one that rules can't name."""
    addresses = tuple(addresses)
    if not addresses:
        raise refusal(INVENTORY_DIFFERS, f"node {name} has no address on {network}: its links cannot be cut")
    for address in addresses:
        if not is_address(address):
            raise refusal(
                ADDRESS_UNKNOWN,
                f"corosync calls a link of {name} {address!r}, which doesn't resolve to one IP address: "
                f"rules cannot name it; write addresses into corosync.conf",
            )


def check_links(name: str, named: Iterable[int], present: Collection[int]) -> None:
    """Raise PreflightRefused if the inventory or a test names a corosync link that the node doesn't have."""
    if missing := set(named) - set(present):
        keys = ", ".join(f"corosync{number}" for number in sorted(present))
        raise refusal(
            INVENTORY_DIFFERS,
            f"node {name} has no corosync link {min(missing)}; under `networks`, its links must be called {keys}",
        )


def check_device(host: str) -> None:
    """Raise PreflightRefused if the quorum device's host isn't an IP address, so that rules can't name it."""
    if not is_address(host):
        raise refusal(
            ADDRESS_UNKNOWN,
            f"corosync calls the quorum device's machine {host!r}, which doesn't resolve to one IP address: "
            f"rules cannot name it; write its address into corosync.conf",
        )


def spare(links: Mapping[int, Mapping[int, bool]], lost: Iterable[int], silent: int = 0) -> list[int]:
    """Return the corosync links of one node that aren't ``lost``, and are up to every live peer.

    Args:
        links: link number → peer's id → whether the link to that peer is up.
        silent: number of nodes that are known to be down, and need no link.
    """
    peers = set().union(*links.values())
    reachable = {peer for peer in peers if any(connected.get(peer) for connected in links.values())}
    if len(peers - reachable) > silent:
        return []
    return [
        number
        for number, connected in links.items()
        if number not in lost and all(connected.get(peer) for peer in reachable)
    ]


def check_free(observer: Observer, tag: str, names: Iterable[str]) -> None:
    """Raise PreflightRefused if a node already has firewall rules of that tag, or its rules can't be read."""
    for name in names:
        try:
            if packet_filter.exist(observer.site.nodes[name], tag, observer.site.clock.deadline(READ)):
                raise refusal(LEFT_OVER, f"node {name} has rules called {tag} already; type `pveha heal`")
        except SiteError as error:
            is_missing = isinstance(error, ProtocolError) and error.status == NO_SUCH_TOOL
            code = installing([PACKET_FILTER], [name]) if is_missing else SITE_UNREADABLE
            raise refusal(code, f"node {name} cannot be cut off by rules: {error}") from error


def remove_rules(observer: Observer, tag: str, lasting: Iterable[str], others: Iterable[str]) -> None:
    """Remove the rules of that tag from all nodes that answer.

    Raises SiteError if one of ``lasting`` doesn't answer. The others may be resetting themselves, which removes their
    rules, too; ``none_left`` checks that.
    """
    for name in lasting:
        packet_filter.remove(observer.site.nodes[name], tag, observer.site.clock.deadline(READ))
    for name in others:
        with suppress(SiteError):
            packet_filter.remove(observer.site.nodes[name], tag, observer.site.clock.deadline(READ))


def none_left(observer: Observer, tag: str, lasting: tuple[str, ...], others: Iterable[str]) -> Answer:
    """Whether no node has firewall rules of that tag.

    The nodes in ``lasting`` must respond. A silent node of ``others`` is restarting, which removes its rules.
    """
    silent = []
    for name in (*lasting, *others):
        try:
            if packet_filter.exist(observer.site.nodes[name], tag, observer.site.clock.deadline(READ)):
                return no(f"{name} still has rules called {tag}")
        except SiteError as error:
            if name in lasting:
                return cant_tell(str(error))
            silent.append(name)
    if silent:
        return yes(f"no rules are left; {', '.join(silent)} restarts, which takes its rules with it")
    return yes("no rules are left on either side")


def is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


@dry_run(LinkLoss.kind, of="node", link=lambda test: test.params.get("link"))
def _link_of_one_node(faults: Faults, node: Node, link: str) -> Broken:
    return link_loss(faults, faults.run.site.nodes.only(node), int(link))

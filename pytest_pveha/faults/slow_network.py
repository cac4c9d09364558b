"""Delay, jitter and loss for corosync's packets: on one link, to and from one node, or between rooms."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from itertools import permutations
from typing import NoReturn

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import RuledOut, SiteError, UsageError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults import traffic_shaping
from pytest_pveha.faults.expected_log_lines import ISOLATED, LINK_LOST, News
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Fault, QuorumLoss, Reach, Undo
from pytest_pveha.faults.network import SOON, check_addresses, everybody, spare
from pytest_pveha.faults.packet_filter import KNET
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.safety.dead_man import GRACE
from pytest_pveha.faults.safety.ring_guard import RingGuard
from pytest_pveha.faults.verbs import Broken, Faults, FaultScenario, dry_run, verb
from pytest_pveha.handles.cluster import corosync, ring_stats
from pytest_pveha.handles.cluster.ring_stats import TICK, Stats, Timeouts
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network.underlying_nics import link_to
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import each_of
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import IP, SYSTEMD_RUN, TC
from pytest_pveha.terms.refusals import LEFT_OVER, SITE_UNREADABLE, refusal

TOLERATED_LOSS = 2.0
"""Per cent that a link may lose if another one is up. Without another none is tolerated: by default knet's ping timeout
is two intervals, so one lost ping may take the link down for seconds."""

GENTLE = 0.25
"""The share of the tolerated delay that a test gets if it names none. A fifth of that is jitter."""

LONGEST = 60_000.0
"""Milliseconds. A longer delay is a cut."""

STRAINED = News(anywhere=LINK_LOST, most=100_000, any_nodes=True)
"""Corosync asks again for every packet that is lost or overtaken."""

Way = tuple[str, str, int]
"""A node, the node that it sends to, and the link's number."""


@dataclass(frozen=True, slots=True)
class SlowNetwork(Fault):
    """Delay and drop corosync's packets on some ways. All other traffic passes as usual.

    Blast radius: nothing, within what corosync tolerates. Beyond that, one slow node can hold up the whole ring, so all
    nodes may lose quorum; the nodes then undo it before any watchdog expires. Undo: remove our filters and our device;
    a reboot does, too.
    """

    kind = "slow-network"
    alert_topic = "link"
    is_fleeting = True
    family = "network"
    spares_guests = True
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(IP, SYSTEMD_RUN, TC), on_every_node=True)
    undo = (
        "on every node: tc filter del dev INTERFACE egress pref PRIORITY, for each filter that `tc filter show dev "
        "INTERFACE egress` lists with a device pveha…; then ip link del dev pveha…"
    )
    takes = 60.0
    news = STRAINED
    hits = "nodes"

    tag: str
    nodes: tuple[str, ...]
    ways: tuple[Way, ...]
    hooks: tuple[tuple[str, tuple[traffic_shaping.Hook, ...]], ...]
    """Each sending node, with the places of its filters."""
    ids: tuple[tuple[str, int], ...]
    """The corosync id of every node of the cluster."""
    timeouts: tuple[float, float, float]
    """The fields of ``Timeouts``."""
    delay: float
    """Milliseconds in each direction."""
    jitter: float = 0.0
    """Milliseconds by which the delay varies, up and down."""
    loss: float = 0.0
    """Per cent in each direction."""
    excess: str = ""
    """Why corosync may not tolerate it; empty if it should."""
    brief: float = 0.0
    """With ``excess``: the seconds after which the nodes undo it."""

    @property
    def reach(self) -> Reach:
        if not self.excess:
            return Reach(frozenset(), costs_membership=False)
        quorum = QuorumLoss(intended=True, splits=True)
        return Reach(frozenset(dict(self.ids)), site_wide=True, quorum=quorum, act=Act(undone_by=self.brief))

    def beyond(self, consent: Consent) -> str:
        if self.excess and not consent.site_reset:
            return f"consent.site_reset: is false, and {self.excess}; ask for less, or have site_reset granted"
        return ""

    def causes(self) -> News:
        if not self.excess:
            return self.news
        anywhere = (*ISOLATED.on_victims, *ISOLATED.anywhere, "retransmits", "slow-round")
        return News(anywhere=anywhere, most=STRAINED.most, any_nodes=True)

    def preflight(self, observer: Observer) -> None:
        """Refuse if a sending node lacks the kernel modules for netem, or still has another fault's ifb device."""
        site = observer.site
        for name, _ in self.hooks:
            with _refusing():
                missing = traffic_shaping.missing_modules(site.nodes[name], site.clock.deadline(READ))
                ours = traffic_shaping.devices(site.nodes[name], site.clock.deadline(READ))
            if missing:
                _rule_out(f"the kernel of {name} lacks {', '.join(missing)}")
            if ours:
                raise refusal(LEFT_OVER, f"{name} has the device {ours[0]} of another fault; end that one first")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let every node remove its own filters and device."""
        return DeadMan.on_every(*(Undo(name, traffic_shaping.undo_script(self.tag, at)) for name, at in self.hooks))

    def watching(self, observer: Observer) -> AbstractContextManager[None]:
        return RingGuard(observer, dict(self.ids), Timeouts(*self.timeouts), stops=not self.excess).watching()

    def inject(self, observer: Observer) -> None:
        site = observer.site
        netem = ("delay", f"{self.delay:.3f}ms", f"{self.jitter:.3f}ms", "loss", f"{self.loss:.4f}%")
        for name, at in self.hooks:
            traffic_shaping.add(site.nodes[name], self.tag, at, netem, site.clock.deadline(READ))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether netem gets corosync's packets on each node, and corosync's own pings show the delay on every path.

        A loss without a delay shows only when netem has dropped a packet.
        """
        site = observer.site
        before = self._ask_senders(observer, lambda node: ring_stats.stats(node, site.clock.deadline(READ)))
        site.clock.sleep(2 * (Timeouts(*self.timeouts).ping_interval + TICK) / 1000)  # two of its pings
        after = self._ask_senders(observer, lambda node: ring_stats.stats(node, site.clock.deadline(READ)))
        observer.look()
        counts = {
            name: traffic_shaping.counted(site.nodes[name], self.tag, site.clock.deadline(READ)) for name in after
        }
        if idle := [name for name, counted in counts.items() if not any(counted)]:
            return no(f"no packet of corosync has reached netem on {', '.join(idle)}")
        passed, dropped = (sum(column) for column in zip(*counts.values(), strict=True))  # of all nodes
        if not self.delay and not dropped:
            return no(f"netem has dropped none of {passed} packets")
        delayed = self._pings_delayed(before, after)
        if delayed.verdict != "yes":
            return delayed
        return yes(f"{delayed.saw}; netem has dropped {dropped} of {passed + dropped} packets")

    def _pings_delayed(self, before: Mapping[str, Stats], after: Mapping[str, Stats]) -> Answer:
        """Whether corosync's pings show the delay on every way, between these two readings of each node's counters."""
        ids = dict(self.ids)
        round_trips = []
        for name, peer, link in self.ways:
            old = before[name].links.get((ids[peer], link))
            new = after[name].links.get((ids[peer], link))
            bounds = new.round_trip_since(old) if old and new else None
            if bounds is None:
                if self.excess:  # beyond what corosync tolerates, pings may stay unanswered
                    continue
                return cant_tell(f"corosync on {name} got no answer from {peer} on link {link}")
            least, most = bounds  # milliseconds
            # A round trip is delayed twice, but we require only one delay: corosync's mean is inexact if it counts a
            # ping while we read.
            if most < self.delay - self.jitter:
                return no(f"corosync on {name} measures only {most:.1f} ms to {peer} on link {link}")
            round_trips.append(least)
        if not round_trips:
            return yes("corosync measures no answers to its pings")
        return yes(f"corosync measures round trips of {min(round_trips):.0f} to {max(round_trips):.0f} ms")

    def _ask_senders(self, observer: Observer, ask: Callable[[Node], Stats]) -> dict[str, Stats]:
        with one_pass(observer.site.clock):  # so that all nodes are asked at the same time
            return observer.site.nodes.named(dict(self.hooks)).each(ask)

    def heal(self, observer: Observer) -> None:
        """Ask every node, even after one that doesn't answer. ``healed`` says what is left."""
        site = observer.site
        hooks = dict(self.hooks)

        def undo(node: Node) -> str:
            return node.act(
                site.clock.deadline(READ), "sh", "-c", each_of(*traffic_shaping.undo_script(self.tag, hooks[node.name]))
            )

        site.nodes.named(hooks).tried(undo)

    def healed(self, observer: Observer) -> Answer:
        for name, at in self.hooks:
            if left := traffic_shaping.left(
                observer.site.nodes[name], self.tag, at, observer.site.clock.deadline(READ)
            ):
                return no(f"{name} still has {' and '.join(left)}")
        return yes("no filter and no device of ours is left")


@verb
def slow_link(
    faults: Faults,
    nodes: Nodes,
    link: int | None = None,
    *,
    delay: str | None = None,
    jitter: str | None = None,
    loss: float = 0.0,
    at_most: str = "5 min",
) -> Broken:
    """Keep one corosync link of these nodes slow; by default the link that corosync prefers.

    Args:
        delay: in each direction, such as ``"20 ms"``; by default a quarter of what this site's corosync tolerates.
        jitter: by how much the delay varies, up and down; by default a quarter of a default delay, otherwise none.
        loss: per cent of the packets in each direction.
    """
    cluster = faults.run.site.cluster
    numbers = list(cluster.links())
    if link is not None and link not in numbers:
        raise UsageError(f"corosync has no link {link}; it has {', '.join(map(str, numbers))}")
    chosen = numbers[cluster.preferred_link()] if link is None else link

    def is_slow(way: Way) -> bool:
        sender, receiver, number = way
        return number == chosen and (sender in nodes.names or receiver in nodes.names)

    return _slowed(faults.run, nodes, is_slow, delay, jitter, loss, at_most)


@verb
def slow_node(
    faults: Faults,
    node: Node,
    *,
    delay: str | None = None,
    jitter: str | None = None,
    loss: float = 0.0,
    at_most: str = "5 min",
) -> Broken:
    """Keep all corosync links of that node slow. ``slow_link`` explains the arguments."""
    return slow_room(faults, Nodes([node]), delay=delay, jitter=jitter, loss=loss, at_most=at_most)


@verb
def slow_room(
    faults: Faults,
    room: Nodes,
    *,
    delay: str | None = None,
    jitter: str | None = None,
    loss: float = 0.0,
    at_most: str = "5 min",
) -> Broken:
    """Keep all corosync links between these nodes and the others slow. ``slow_link`` explains the arguments."""

    def is_slow(way: Way) -> bool:
        return (way[0] in room.names) != (way[1] in room.names)  # either the sender or the receiver is in the room

    return _slowed(faults.run, room, is_slow, delay, jitter, loss, at_most)


def _slowed(
    run: FaultScenario,
    victims: Nodes,
    is_slow: Callable[[Way], bool],
    delay: str | None,
    jitter: str | None,
    loss: float,
    at_most: str,
) -> Broken:
    """Return the fault that delays and drops corosync's packets on each (node, peer, link) that ``is_slow`` selects.

    If corosync may not tolerate the values, all nodes count as victims, and the fault ends before any watchdog expires.
    """
    site = run.site
    nodes = everybody(run, "a slow network")
    addresses = site.cluster.link_addresses()
    for name in nodes.names:
        check_addresses(name, addresses.get(name, {}).values())
    ways = tuple(filter(is_slow, _all_ways(nodes, addresses)))
    if not ways:
        raise UsageError("no corosync link would be slowed; name some of the nodes, and not all of them as a room")
    slowed_links = {link for _, _, link in ways}
    ids = site.cluster.node_ids()

    def hooks(node: Node) -> tuple[traffic_shaping.Hook, ...]:
        flows = [(addresses[peer][link], KNET[0] + link) for name, peer, link in ways if name == node.name]
        with_interfaces = [(link_to(node, address), (address, port)) for address, port in flows]
        return traffic_shaping.hooks(node, with_interfaces, site.clock.deadline(READ))

    with _refusing(), one_pass(site.clock):
        timeouts = ring_stats.timeouts(next(iter(nodes)), site.clock.deadline(READ))
        delay_jitter_loss = impairment(timeouts.tolerated(len(ids)), delay, jitter, loss)
        senders = nodes.named(name for name, _, _ in ways)
        hooks_by_node = tuple(senders.each(hooks).items())
        has_spare = bool(loss) and all(spare(links, slowed_links) for links in senders.each(corosync.links).values())
    why_too_much = excess(timeouts.tolerated(len(ids)), *delay_jitter_loss, has_spare=has_spare)
    if why_too_much:
        undone_by = corosync.ring(site.cluster).undone_by
        endangered = nodes
        seconds = min(parse_duration(at_most), undone_by - SOON)
        grace = SOON
    else:
        undone_by = 0.0
        endangered = victims
        seconds = parse_duration(at_most)
        grace = GRACE
    timeout_fields = timeouts.token, timeouts.ping_interval, timeouts.ping_timeout
    return run.break_with(
        lambda tag: SlowNetwork(
            tag,
            victims.names,
            ways,
            hooks_by_node,
            tuple(ids.items()),
            timeout_fields,
            *delay_jitter_loss,
            why_too_much,
            undone_by,
        ),
        SlowNetwork.kind,
        endangered.names,
        seconds,
        dies=False,
        grace=grace,
    )


def _all_ways(nodes: Nodes, addresses: Mapping[str, Mapping[int, str]]) -> Iterator[Way]:
    for name, peer in permutations(nodes.names, 2):
        for link in addresses[peer]:
            yield name, peer, link


def impairment(tolerated: float, delay: str | None, jitter: str | None, loss: float) -> tuple[float, float, float]:
    """Return delay and jitter in ms, and the loss in per cent.

    The default delay and its jitter add up to the share ``GENTLE`` of the ``tolerated`` milliseconds.

    Raises:
        UsageError: a value is impossible.
        RuledOut: a default is wanted, and the site's timeouts leave no room for one.
    """
    if delay is None and GENTLE * tolerated < 1:
        _rule_out("its ping timeout (totem.token, knet_ping_timeout) leaves no room for a delay")
    if delay is None:
        delay_ms = 0.8 * GENTLE * tolerated
        jitter_ms = delay_ms / 4  # the remaining fifth
    else:
        delay_ms = _milliseconds("delay", delay)
        jitter_ms = 0.0
    if jitter is not None:
        jitter_ms = _milliseconds("jitter", jitter)
    if isinstance(loss, bool) or not isinstance(loss, int | float) or not 0 <= loss <= 100:
        raise UsageError(f"loss={loss!r}: expected per cent from 0 to 100, such as loss=0.5")
    if jitter_ms > delay_ms:
        raise UsageError(f"jitter={jitter!r}: is more than the delay of {delay_ms:g} ms; give a delay at least as long")
    if not delay_ms and not loss:
        raise UsageError("neither a delay nor a loss is given, so nothing would be slow")
    return round(delay_ms, 3), round(jitter_ms, 3), float(loss)


def _milliseconds(name: str, text: str) -> float:
    try:
        value = 1000 * parse_duration(text)
    except ValueError as error:
        raise UsageError(f"{name}: {error}") from None
    if value > LONGEST:
        raise UsageError(f"{name}={text!r}: is more than a minute; use faults.partition for a cut")
    return value


def excess(tolerated: float, delay: float, jitter: float, loss: float, *, has_spare: bool) -> str:
    """Say why corosync may not tolerate these values; empty if it should."""
    if delay + jitter > tolerated:
        return f"a delay of up to {delay + jitter:g} ms may cost all nodes their quorum (tolerated: {tolerated:.0f} ms)"
    if loss and not has_spare:
        return "a loss of packets without another working corosync link may cost all nodes their quorum"
    if loss > TOLERATED_LOSS:
        return f"a loss of {loss:g} % may cost all nodes their quorum (tolerated: {TOLERATED_LOSS:g} %)"
    return ""


@contextmanager
def _refusing() -> Iterator[None]:
    try:
        yield
    except SiteError as error:
        raise refusal(SITE_UNREADABLE, f"corosync's network can't be slowed: {error}") from error


def _rule_out(why: str) -> NoReturn:
    raise RuledOut(f"corosync's network can't be slowed: {why}")


@dry_run(SlowNetwork.kind, of="cluster", of_some_nodes=lambda test: bool(test.role) or "node" in test.params)
def _slow_node_or_link(faults: Faults, *, of_some_nodes: bool) -> Broken:
    nodes = faults.run.site.nodes
    return slow_node(faults, next(iter(nodes))) if of_some_nodes else slow_link(faults, nodes)

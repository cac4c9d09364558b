"""Measure the latency between the rooms of a stretched site, from each node's own shell.

All nodes measure at the same time, each one machine after the other, so that each way carries few packets.
"""

import threading
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial

from pytest_pveha.base.clock import Instant
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.layout import DEVICE, RoomConnections
from pytest_pveha.handles.network.link_latency import PING_TIMEOUT, Echoes, LinkLatency, echoes, latencies, links_down
from pytest_pveha.handles.node import Node
from pytest_pveha.logbook.kinds import Echo
from pytest_pveha.observe.observer import Observer

COUNT = 400
"""Echoes on each way. From 368 on, the 99th percentile has an upper bound with 95 % confidence (order statistics)."""

INTERVAL = 0.05
"""Seconds between two echoes."""

_SSH = 20.0
"""Seconds that SSH and a slow ping may take besides."""

LOOK = 1.0
"""Seconds between two messages on the terminal."""


@dataclass(slots=True)
class _PingResult:
    """One way to one address, and its echoes."""

    source: str
    target: str
    host: str
    echoes: Echoes | None = None
    trouble: str = ""


@dataclass(slots=True)
class _Survey:
    """Measures all ways once."""

    observer: Observer
    addresses: Mapping[str, tuple[str, ...]]
    """Machine → the addresses at which it is measured."""
    asked: list[_PingResult] = field(default_factory=list)
    ring: dict[str, dict[int, LinkLatency]] = field(default_factory=dict)
    down: dict[str, set[tuple[int, int]]] = field(default_factory=dict)
    """Node → the links that its corosync says are down."""
    stop: threading.Event = field(default_factory=threading.Event)

    def run(self, ways: Iterable[tuple[str, str]]) -> None:
        """Ping along each (source, target) pair, in one task per source node, and collect the results in ``asked``."""
        clock = self.observer.site.clock
        targets: dict[str, list[str]] = {}
        for source, target in ways:
            targets.setdefault(source, []).append(target)
        # a target without an address gives one result, which says so
        expected_results = sum(
            len(self.addresses.get(target, ())) or 1 for names in targets.values() for target in names
        )
        tasks = []
        for source, names in targets.items():
            node = self.observer.site.nodes[source]
            tasks.append(clock.spawn(f"echo-{source}", partial(self._ask_all, node, names)))
        try:
            while len(self.asked) < expected_results:
                self.observer.tell("measuring the ways between the rooms", f"{len(self.asked)} of {expected_results}")
                clock.sleep(LOOK)
        except BaseException:
            self.stop.set()  # each task ends after its present address
            raise
        finally:
            for task in tasks:
                task.join()
        self.asked.sort(key=lambda way: (way.source, way.target, way.host))

    def _ask_all(self, node: Node, targets: list[str]) -> None:
        """Record the node's corosync figures, and then ping each address of each target from that node."""
        deadline = self.observer.site.clock.deadline
        try:
            self.ring[node.name] = latencies(node)
            self.down[node.name] = links_down(node)
        except SiteError:  # corosync's own figures are then missing
            self.ring[node.name] = {}
        for target in targets:
            hosts = self.addresses.get(target, ())
            if not hosts:
                self.asked.append(_PingResult(node.name, target, "", trouble=f"no address of {target} is known"))
            for host in hosts:
                if self.stop.is_set():
                    return
                asked = _PingResult(node.name, target, host)
                try:
                    within = COUNT * INTERVAL + PING_TIMEOUT + _SSH
                    asked.echoes = echoes(node, host, COUNT, INTERVAL, deadline(within))
                except SiteError as error:
                    asked.trouble = str(error)
                self.asked.append(asked)


def measure(observer: Observer, ways: RoomConnections) -> None:
    """Measure these ways, and write each in an ``echo`` line: to every corosync address of a node, and to the quorum
    device's machine."""
    site = observer.site
    begin = site.clock.now()
    addresses = {**site.cluster.ring_addresses(), DEVICE: (site.layout.device,)}
    ids = site.cluster.node_ids()
    links = site.cluster.links()
    survey = _Survey(observer, addresses)
    survey.run([*ways.between, *ways.to_device])
    for asked in survey.asked:
        corosync_latency = survey.ring.get(asked.source, {}).get(ids.get(asked.target, 0))
        link_numbers = [number for number, ends in links.items() if asked.target in ends]
        # a node's addresses are in the order of its links
        link = dict(zip(addresses.get(asked.target, ()), link_numbers, strict=False)).get(asked.host)
        is_down = (ids.get(asked.target), link) in survey.down.get(asked.source, ())
        _write(observer, asked, corosync_latency, begin, link_down=is_down)


def _write(
    observer: Observer, asked: _PingResult, corosync_latency: LinkLatency | None, begin: Instant, *, link_down: bool
) -> None:
    """Write one address's ping times as an ``echo`` line, with corosync's own latency for that peer."""
    layout = observer.site.layout
    result = asked.echoes
    target_room = layout.device_room if asked.target == DEVICE else layout.room_of(asked.target)
    Echo(
        source=asked.source,
        target=asked.target,
        address=asked.host,
        rooms=[layout.room_of(asked.source), target_room],
        sent=result.sent if result else 0,
        times=list(result.times) if result else [],
        before=(result.asked_at if result else begin).mono,
        after=(result.answered_at if result else begin).mono,
        ring_average=corosync_latency.average if corosync_latency else None,
        ring_longest=corosync_latency.longest if corosync_latency else None,
        link_down=link_down,
        saw=asked.trouble,
    ).write_to(observer.write)

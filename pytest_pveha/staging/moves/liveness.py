"""How we see that a guest works, whether or not the inventory lists it: by whatever responded before its move."""

import shutil
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from pytest_pveha.base.clock import READ, Deadline
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.guests.application import Host
from pytest_pveha.handles.network.link_latency import echoes
from pytest_pveha.handles.network.used_servers import is_mac
from pytest_pveha.observe.busy_agents import AgentBusy, despite_freeze
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.second_try import with_second_try
from pytest_pveha.observe.watchers.agents import AgentProbe
from pytest_pveha.observe.watchers.slow_probes import SlowProbe, slow_probes
from pytest_pveha.terms.guest_id import GuestId

ADDRESSES = 4
"""How many of a guest's addresses are pinged."""

ECHO = 1.5
"""Seconds for the runner's ping."""

BUSY_WRITES = 100
BUSY_SECONDS = 60.0
"""A VM is at work if it makes so many write requests in so many seconds. A frozen one makes none, an idle one few."""

AT_WORK = "it keeps writing to its disks, so it may be installing updates. Let it finish"

LivenessProbe = Callable[[], bool]
"""Returns whether the guest responds now. Raises SiteError if it can't be asked."""


@dataclass(frozen=True, slots=True)
class LivenessProbes:
    """The ways in which one guest responded, each by its name. Without any, only its process can be seen."""

    ways: dict[str, LivenessProbe]
    by_network: bool = False

    def show_life(self, *, by_network: bool) -> bool:
        """Return whether the guest responds as well as before. If it did ``by_network``, its agent isn't enough."""
        if by_network:
            return self.by_network
        return self.by_network or bool(self.ways)

    def missing(self) -> str:
        """Return the name of a way in which the guest doesn't respond now; empty if there is none.

        Raises:
            SiteError: it can't be asked.
        """
        return next((name for name, responds in self.ways.items() if not responds()), "")


class DiskActivity:
    """Tells a silent VM that is still at work from a frozen one. Use a new one for each silence."""

    def __init__(self, observer: Observer, sid: str) -> None:
        self._observer = observer
        self._sid = sid
        self._writes: int | None = None
        self._next_look: Deadline | None = None
        self.is_at_work = False
        """Whether it has written much between the last two looks."""

    def look(self, node: str) -> None:
        """If a reading is due, set ``is_at_work`` by how much the VM has written since the last. Skip containers."""
        site = self._observer.site
        if not GuestId.of(self._sid).is_vm or (self._next_look is not None and not self._next_look.expired()):
            return
        self._next_look = site.clock.deadline(BUSY_SECONDS)
        with self._observer.tolerating(f"we can't tell whether {self._sid} writes to its disks", SiteError):
            if counts := site.cluster.vm_counts(node).get(self._sid):
                self.is_at_work = self._writes is not None and counts.writes - self._writes >= BUSY_WRITES
                self._writes = counts.writes


def learn(observer: Observer, sid: str, node: str, target: str = "") -> LivenessProbes:
    """Return the probes to which the guest responds now: the inventory's, else pings, else its agent, else none."""
    if ways := dict(_probes(observer, sid)) or dict(_pings(observer, sid, node, target)):
        return LivenessProbes(ways, by_network=True)
    agent = partial(_agent_responds, observer, sid, {})
    if GuestId.of(sid).is_vm:
        with suppress(SiteError):  # this only lets a freeze end; the probe decides
            despite_freeze(observer.site, sid, node, observer.site.inside(sid, node).ping)
    for _ in range(2):  # an agent that misses one ping would stay unwatched for the whole run
        if _responds_in_two_tries(observer, agent, f"we don't watch {sid} by its agent"):
            return LivenessProbes({"its agent": agent})
    return LivenessProbes({})


def unseen(observer: Observer, evacuations: Iterable[Evacuation]) -> Iterator[str]:
    """Yield the plan's lines about the guests that will move, and that we can't see or can't reach."""
    routes = {}
    for evacuation in evacuations:
        for sid, target in evacuation.moves.items():
            routes[sid] = evacuation.node, target
    without_probe = []
    by_agent_only = []
    for sid, probes in in_parallel(sorted(routes), lambda sid: learn(observer, sid, *routes[sid])).items():
        if not probes.ways:
            without_probe.append(sid)
        elif not probes.by_network:
            by_agent_only.append(sid)
    if without_probe:
        yield f"we can't see into {', '.join(without_probe)}: no agent or address responds, so we would miss a freeze"
    if by_agent_only:
        yield f"we can't reach {', '.join(by_agent_only)} over the network, so we would miss a lost VLAN"
    if (without_probe or by_agent_only) and not observer.site.simulated and shutil.which("ping") is None:
        yield "this machine lacks ping, which might reach them; install the package iputils-ping"


def _responds_in_two_tries(observer: Observer, responds: LivenessProbe, otherwise: str) -> bool:
    """Return the probe's answer, and repeat a call that fails. After two errors, record ``otherwise`` and say no."""
    return bool(with_second_try(responds, observer.tolerate, otherwise))


def _responds(probe: SlowProbe) -> bool:
    answer, why = probe.ask()
    if isinstance(probe, AgentProbe) and probe.is_busy:
        raise AgentBusy(why)
    if answer == "unknown":
        raise SiteError(why or f"{probe.name} can't be asked")
    return answer == "good"


def _agent_responds(observer: Observer, sid: str, probes: dict[str, AgentProbe]) -> bool:
    """Ask with one probe for each node. A probe goes on asking the node on which the guest last answered."""
    row = observer.site.cluster.guests().get(sid)
    return _responds(probes.setdefault(row.node if row else "", AgentProbe(observer, sid)))


def _probes(observer: Observer, sid: str) -> Iterator[tuple[str, LivenessProbe]]:
    """Yield the inventory's probes that reach the guest over the network."""
    for guest in (*observer.site.guests, *observer.site.without_ha):
        if guest.sid == sid:
            outside = replace(guest, agent=False, process=False, slow_ports=(*guest.probes, *guest.slow_ports))
            for probe in slow_probes(observer, outside):
                responds = partial(_responds, probe)
                if _responds_in_two_tries(observer, responds, f"we don't watch {sid} by its probe {probe.name}"):
                    yield f"its probe {probe.name}", responds


def _pings(observer: Observer, sid: str, node: str, target: str) -> Iterator[tuple[str, LivenessProbe]]:
    """Yield a name and a probe for each of the guest's addresses that answers our ping, or a third node's.

    The guest's own node and its target don't count, because they would reach it without a switch.
    """
    site = observer.site
    third_nodes = site.nodes.named({*site.cluster.online_nodes()} - {node, target}).names

    def from_runner(address: str) -> bool:
        return Host(address).echoes(site.clock, site.clock.deadline(ECHO))

    def from_node(address: str) -> bool:
        return bool(echoes(site.nodes[third_nodes[0]], address, 1, 1.0, site.clock.deadline(READ)).times)

    pings = [] if site.simulated else [from_runner]  # a simulated address may be a real one on the runner's network
    if third_nodes:
        pings.append(from_node)
    known = _addresses(observer, sid)
    for address in known[:ADDRESSES]:
        for ping in pings:
            if _responds_in_two_tries(
                observer, partial(ping, address), f"we may not watch {sid} by its address {address}"
            ):
                yield f"its address {address}", partial(_echoes, observer, sid, address, known, ping)
                break


def _echoes(observer: Observer, sid: str, address: str, known: Collection[str], ping: Callable[[str], bool]) -> bool:
    """Ping the address, or those that DHCP has given the guest instead."""
    if ping(address):
        return True
    now = _addresses(observer, sid)
    return address not in now and any(ping(new) for new in now[:ADDRESSES] if new not in known)


def _addresses(observer: Observer, sid: str) -> list[str]:
    """Return the addresses of the guest's NICs, as configured and as the guest reports them. IPv6 only without IPv4."""
    site = observer.site
    own_addresses = set[str]()

    def read() -> bool:
        if (row := site.cluster.guests().get(sid)) is None:
            return False
        node = row.node
        configured = site.cluster.guest_addresses(sid, node)
        own_addresses.update(address for address in configured if not is_mac(address))
        for (_, mac), addresses in site.cluster.cards(sid, node).items():
            if mac in configured:
                own_addresses.update(str(address.ip) for address in addresses if not address.ip.is_link_local)
        return True

    # without an agent it ends half-way, and the configured addresses are all that we know
    _responds_in_two_tries(observer, read, f"we may not know all addresses of {sid}")
    ipv4 = [address for address in own_addresses if ":" not in address]
    return sorted(ipv4 or own_addresses)

"""Break Ceph: kill or stop an OSD, cut one of its networks, set ``noout``."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address, ip_network
from itertools import product

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults import packet_filter
from pytest_pveha.faults.fault import CephLoss, Danger, DeadMan, Effect, Fault, GuestLoss, Reach, Undo
from pytest_pveha.faults.network import check_addresses, check_free, is_address, none_left, remove_rules
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, in_force, verb
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.daemon import OsdDaemon, osd_unit
from pytest_pveha.handles.ceph.maps import OsdMap
from pytest_pveha.handles.network.link_latency import echoes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.units import giving_back
from pytest_pveha.handles.shell import ShellLine, ignoring_errors, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import parse_duration
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.ceph_facts.ceph_clients import has_one_network
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, ask_any_node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import PACKET_FILTER, SYSTEMD_RUN
from pytest_pveha.terms.refusals import (
    ADDRESS_UNKNOWN,
    ALREADY_DOWN,
    INVENTORY_DIFFERS,
    NETWORK_SHARED,
    SITE_CHANGING,
    SITE_UNREADABLE,
    WRONG_TARGET,
    refusal,
)

STOP = 100.0
"""Seconds an OSD may take to stop: systemd kills it after 90 (DefaultTimeoutStopSec)."""

STEADY = 45.0
"""Seconds that an OSD must be up before it counts as healed: a damaged one dies again while it recovers."""

ECHOES = 3
ECHO_EVERY = 0.2
"""How many pings, how many seconds apart, show whether a node is cut off."""

CLUSTER = "cluster"
PUBLIC = "public"


@dataclass(frozen=True, slots=True)
class _OsdFault(Fault):
    """A fault that takes one OSD away, with its undo."""

    stalls_ceph = True
    alert_topic = "ceph"
    family = "storage"
    danger = Danger.STORAGE
    prerequisites = Prerequisites()
    undo = (
        "on the OSD's node: systemctl unmask --runtime ceph-osd@N; systemctl reset-failed ceph-osd@N; "
        "systemctl start ceph-osd@N; ceph osd in N"
    )

    node: str
    osd: int
    pid: int
    """Its main process before the fault."""
    weight: float = 1.0
    """Its weight (``ceph osd reweight``) before the fault."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, ceph=CephLoss(osds=frozenset({self.osd})))

    def preflight(self, observer: Observer) -> None:
        """Raise PreflightRefused unless the OSD runs as that process, and Ceph calls it up and in."""
        node = observer.site.nodes[self.node]
        unit = osd_unit(self.osd)
        try:
            active = node.units.active(unit)
            running = self.pid in node.pids()
        except SiteError as error:
            raise refusal(SITE_UNREADABLE, f"osd.{self.osd} on {self.node} is not broken: {error}") from error
        if not (active and self.pid and running):
            raise refusal(ALREADY_DOWN, f"{unit} on {self.node} does not run; there is nothing to break")
        _require_up_and_in(observer, self.node, [self.osd])

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let its node start the OSD and mark it in, also after a reboot. Another node marks it in, too."""
        nodes = observer.site.nodes
        # nodes in other rooms come first
        others = sorted(nodes - {nodes[self.node]}, key=lambda node: node.room == nodes[self.node].room)
        on_osds_node = Undo(self.node, _undo(self.osd, self.weight), outlives_reboot=True)
        on_another_node = [
            Undo(node.name, _in_again(self.osd, self.weight), outlives_reboot=True) for node in others[:1]
        ]
        return DeadMan.on_every(on_osds_node, *on_another_node)

    def heal(self, observer: Observer) -> None:
        _heal_osds(observer, self.node, (self.osd,), {self.osd: self.weight})

    def healed(self, observer: Observer) -> Answer:
        return _up_and_in(observer, self.node, {self.osd: self.weight})


@dataclass(frozen=True, slots=True)
class OsdKilled(_OsdFault):
    """Kill an OSD's process, as the kernel does when memory runs out.

    Blast radius: the OSD, until systemd restarts it. Undo: start it, and mark it in with its weight.
    """

    kind = "osd-killed"
    is_fleeting = True
    takes = 180.0

    def inject(self, observer: Observer) -> None:
        node = observer.site.nodes[self.node]
        node.act(observer.site.clock.deadline(READ), "systemctl", "kill", "-s", "KILL", osd_unit(self.osd))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the process is missing in the node's process table."""
        return _process_gone(observer, self.node, self.osd, self.pid)


@verb
def osd_killed(faults: Faults, osd: OsdDaemon, *, at_most: str = "20 min") -> Broken:
    """Kill the OSD's process at the start."""
    return _break_osd(faults, osd, OsdKilled, at_most)


def _break_osd(faults: Faults, osd: OsdDaemon, fault: Callable[[str, int, int, float], Fault], at_most: str) -> Broken:
    """Return the fault for this OSD, made from its node, its id, and its present process and weight."""
    run = faults.run
    pid = run.site.nodes[osd.node].units.main_pid(osd.unit)
    osds = _osd_map(run.observer).osds
    if osd.id not in osds:
        raise refusal(WRONG_TARGET, f"Ceph knows no {osd.name}, so nothing was broken")
    return in_force(faults, fault(osd.node, osd.id, pid, osds[osd.id].weight), [osd.node], at_most, dies=False)


@dataclass(frozen=True, slots=True)
class OsdLost(_OsdFault):
    """Stop an OSD and keep it stopped, as if its disk had died.

    Blast radius: the OSD. After mon_osd_down_out_interval Ceph rebuilds its data elsewhere. Undo: start it, and mark it
    in with its weight. A reboot starts it, but doesn't mark it in.
    """

    kind = "osd-lost"
    takes = 900.0

    out: bool = False
    """Whether we mark it out at once."""

    def inject(self, observer: Observer) -> None:
        observer.site.nodes[self.node].units.take_away(osd_unit(self.osd), observer.site.clock.deadline(STOP))
        if self.out:
            ask_any_node(observer, lambda node: shell.mark_out(node, self.osd, observer.site.clock.deadline(2 * ASK)))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the process is missing in the node's process table, and Ceph calls the OSD down on another node."""
        gone = _process_gone(observer, self.node, self.osd, self.pid)
        if gone.verdict != "yes":
            return gone
        if _osd_map(observer, self.node).osds[self.osd].up:
            return no(f"Ceph still calls osd.{self.osd} up")
        return yes(f"{gone.saw}, and Ceph calls osd.{self.osd} down")


@verb
def osd_lost(faults: Faults, osd: OsdDaemon, *, at_most: str = "90 min", out: bool = False) -> Broken:
    """Keep the OSD stopped. With ``out``, mark it out at once, as the mons would after ten minutes."""
    return _break_osd(faults, osd, partial(OsdLost, out=out), at_most)


@dataclass(frozen=True, slots=True)
class CephNetworkCut(Fault):
    """Cut a node off from the others on Ceph's cluster or public network.

    Blast radius: the node's OSDs, which Ceph calls down after about 25 s; on the public network also its mon and the
    disks of its guests. With one network, which is Proxmox's default, every cut is of the public one. Undo: remove the
    rules, and start OSDs that gave up.
    """

    kind = "ceph-network-cut"
    alert_topic = "ceph"
    family = "network"
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN), on_every_node=True)
    effect = Effect.DISKS_HANG
    undo = (
        "on every node: nft delete table inet TAG (with _ for -), or iptables -D INPUT -j TAG; iptables -D OUTPUT -j "
        "TAG; iptables -F TAG; iptables -X TAG; then systemctl start ceph-osd@N where one does not run"
    )
    takes = 300.0

    tag: str
    node: str
    network: str
    """``cluster`` or ``public``."""
    addresses: tuple[tuple[str, tuple[str, ...]], ...]
    """Each node's addresses on that network."""
    osds: tuple[tuple[int, float], ...]
    """The node's OSDs, each with its weight (``ceph osd reweight``)."""
    mon: bool = False
    """Whether the node has a mon."""
    cidr: str = ""
    """The network in the inventory; empty if it isn't declared."""
    guests: tuple[str, ...] = ()
    """The node's running guests. A cut of the public network cuts off their disks."""
    echoed: bool = False
    """Whether the node answered pings on that network before. Only then does its silence prove the cut."""

    @property
    def reach(self) -> Reach:
        """The node's OSDs are lost. A cut of the public network also takes its mon, and its guests' disks."""
        public = self.network == PUBLIC
        return Reach(
            frozenset(),
            costs_membership=False,
            ceph=CephLoss(
                osds=frozenset(osd for osd, _ in self.osds),
                mons=frozenset({self.node}) if self.mon and public else frozenset(),
            ),
            guests=GuestLoss(down=frozenset(self.guests) if public else frozenset()),
        )

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the node's OSDs are up and in, rules can name all addresses, and only Ceph needs the network.

        Corosync and our own connection to a node must not use it.
        """
        if not self.osds:
            raise refusal(
                WRONG_TARGET, f"no OSD stands on {self.node}: a cut of Ceph's {self.network} network proves nothing"
            )
        for name, addresses in self.addresses:
            check_addresses(name, addresses, f"Ceph's {self.network} network")
            for address in addresses:
                if self.cidr and ip_address(address) not in ip_network(self.cidr, strict=False):
                    raise refusal(
                        INVENTORY_DIFFERS,
                        f"the inventory says that Ceph's {self.network} network is {self.cidr}, and {name} uses "
                        f"{address} there; correct `networks.ceph_{self.network}`",
                    )
        if other_use := _other_use_of_network(observer, self._is_in_network):
            raise refusal(
                NETWORK_SHARED,
                f"Ceph's {self.network} network is not cut: it carries {other_use} too, and that would be lost with it",
            )
        check_free(observer, self.tag, [name for name, _ in self.addresses])
        _require_up_and_in(observer, self.node, [osd for osd, _ in self.osds])

    def _is_in_network(self, address: str) -> bool:
        """Whether the network that is cut contains that address."""
        ip = ip_address(address)
        inside = bool(self.cidr) and ip in ip_network(self.cidr, strict=False)
        return inside or any(ip == ip_address(other) for _, addresses in self.addresses for other in addresses)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let every node remove its own rules, and the victim start its OSDs. A reboot does the same."""
        script = packet_filter.undo_script(self.tag)
        victims_script = (*script, *(line for osd, weight in self.osds for line in _undo(osd, weight)))
        names = [name for name, _ in self.addresses]
        return DeadMan.on_every(*(Undo(name, victims_script if name == self.node else script) for name in names))

    def inject(self, observer: Observer) -> None:
        """Make the victim drop all traffic with the other nodes' addresses, and them all traffic with the victim's."""
        others = tuple(address for name, addresses in self.addresses if name != self.node for address in addresses)
        victim_addresses = dict(self.addresses)[self.node]
        for name, _ in self.addresses:
            traffic = packet_filter.TrafficFilter(others if name == self.node else victim_addresses)
            packet_filter.add(observer.site.nodes[name], self.tag, traffic, deadline=observer.site.clock.deadline(READ))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the node answers no ping there; if it never did, whether Ceph calls one of its OSDs down."""
        observer.look()  # keeps watching the site
        # ``echoed``: the node answered pings before the cut, so its silence is a proof
        if self.echoed:
            return self._ignores_pings(observer)
        down_osds = [osd for osd, _ in self.osds if not _osd_map(observer, self.node).osds[osd].up]
        if not down_osds:
            return no(f"Ceph calls every OSD of {self.node} up")
        return yes(
            f"Ceph calls osd.{', osd.'.join(map(str, down_osds))} of {self.node} down",
            (observer.incident.broken_at, observer.site.clock.now().mono),
        )

    def _ignores_pings(self, observer: Observer) -> Answer:
        """Answer yes if no other node gets a ping reply from the victim on that network, and at least one could try."""
        site = observer.site
        errors = []
        pingers = []
        victim_addresses = dict(self.addresses)[self.node]
        others = [name for name, _ in self.addresses if name != self.node]
        for name, address in product(others, victim_addresses):
            try:
                replies = echoes(site.nodes[name], address, ECHOES, ECHO_EVERY).times
            except SiteError as error:
                errors.append(str(error))
                continue
            if replies:
                return no(f"{name} hears {self.node} at {address}")
            pingers.append(name)
        if not pingers:
            return cant_tell(f"no node could say whether it hears {self.node}: {'; '.join(errors)[:300]}")
        return yes(
            f"{', '.join(pingers)} hear nothing of {self.node} on Ceph's {self.network} network",
            (observer.incident.broken_at, site.clock.now().mono),
        )

    def heal(self, observer: Observer) -> None:
        remove_rules(observer, self.tag, [name for name, _ in self.addresses], ())
        _heal_osds(observer, self.node, [osd for osd, _ in self.osds], dict(self.osds))

    def healed(self, observer: Observer) -> Answer:
        gone = none_left(observer, self.tag, tuple(name for name, _ in self.addresses), ())
        return gone if gone.verdict != "yes" else _up_and_in(observer, self.node, dict(self.osds))


@verb
@dry_run(CephNetworkCut.kind, of="node", network=lambda test: test.params.get("network"))
def ceph_network_cut(faults: Faults, victim: Node, network: str, *, at_most: str = "15 min") -> Broken:
    """Keep the node cut off from the others on Ceph's ``cluster`` or ``public`` network.

    If both have the same addresses, either cut is one of the public network.
    """
    run = faults.run
    site = faults.run.site
    deadline = site.clock.deadline
    osd_map = _osd_map(run.observer)
    if has_one_network(osd_map):
        network = PUBLIC
    osds = osd_map.osds
    places = ask_any_node(run.observer, lambda node: shell.places(node, deadline(ASK)))
    mons = ask_any_node(run.observer, lambda node: shell.mons(node, deadline(ASK)))
    # each node's addresses on that network are those of its daemons; Ceph calls the cluster network "back"
    addresses: dict[str, set[str]] = {name: set() for name in site.nodes.names}
    for osd, place in places.items():
        if place.host in addresses and osd in osds:
            addresses[place.host].add(osds[osd].back if network == CLUSTER else osds[osd].public)
    if network != CLUSTER:  # mons listen only on the public network
        for name, address in mons.addresses.items():
            if name in addresses:
                addresses[name].add(address)
    return run.break_with(
        lambda tag: CephNetworkCut(
            tag,
            victim.name,
            network,
            addresses=tuple(
                (name, tuple(sorted(node_addresses - {""})))
                for name, node_addresses in sorted(addresses.items())
                if node_addresses
            ),
            osds=tuple((osd, osds[osd].weight) for osd in sorted(places) if places[osd].host == victim.name),
            mon=victim.name in mons.names,
            cidr=site.ceph_networks.get(network, ""),
            guests=tuple(sorted(victim.processes(deadline(READ)).ages)),
            echoed=_answers_pings(site, victim, addresses[victim.name] - {""}),
        ),
        CephNetworkCut.kind,
        (victim.name,),
        parse_duration(at_most),
        dies=False,
    )


def _answers_pings(site: Site, victim: Node, addresses: Collection[str]) -> bool:
    """Whether all these addresses of the victim answer pings from the first other node that can send them."""
    for node in site.nodes - {victim}:
        try:
            return bool(addresses) and all(
                [echoes(node, address, ECHOES, ECHO_EVERY).times for address in sorted(addresses)]
            )
        except SiteError:
            continue
    return False


@dataclass(frozen=True, slots=True)
class NooutSet(Fault):
    """Set ``noout``, as before work on a node.

    Blast radius: nothing, but Ceph doesn't rebuild what is lost meanwhile. Undo: unset the flag. Survives reboots.
    """

    kind = "noout"
    is_routine = True
    family = "storage"
    danger = Danger.CEPH_FLAGS
    prerequisites = Prerequisites()
    undo = "on any node: ceph osd unset noout"
    takes = 60.0
    hits = "victim"

    victim: str = ""
    """The node that is to be worked on."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, ceph=CephLoss(flags=frozenset({"noout"})))

    @property
    def follows_heartbeat(self) -> bool:
        """The flag must outlast the node's return, or Ceph would rebuild its OSDs' data."""
        return False

    def preflight(self, observer: Observer) -> None:
        """Refuse if ``noout`` is already set, because our undo would unset somebody else's flag."""
        try:
            flags = _osd_map(observer).flags
        except SiteError as error:
            raise refusal(SITE_UNREADABLE, f"Ceph's flags cannot be told, so none is set: {error}") from error
        if "noout" in flags:
            raise refusal(
                SITE_CHANGING, "noout is set already: whose it is is not known, and it would not be taken away"
            )

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let two other nodes unset ``noout``. Nodes outside the victim's room are tried first."""
        nodes = observer.site.nodes
        room = nodes[self.victim].room if self.victim else ""
        others = sorted((node for node in nodes if node.name != self.victim), key=lambda node: node.room == room)
        script = (quote(*self._unsetting),)
        undos = tuple(Undo(node.name, script, outlives_reboot=True) for node in others)
        return DeadMan(undos, min(2, len(undos)))

    def inject(self, observer: Observer) -> None:
        ask_any_node(observer, lambda node: shell.set_flag(node, "noout", observer.site.clock.deadline(ASK)))

    def took_effect(self, observer: Observer) -> Answer:
        return yes("noout is set") if self._is_set(observer) else no("noout is not set")

    def heal(self, observer: Observer) -> None:
        if self._is_set(observer):
            ask_any_node(observer, lambda node: shell.unset_flag(node, "noout", observer.site.clock.deadline(ASK)))

    def healed(self, observer: Observer) -> Answer:
        return no("noout is still set") if self._is_set(observer) else yes("noout is not set")

    @property
    def _unsetting(self) -> tuple[str, ...]:
        return shell.words("osd", "unset", "noout")

    def _is_set(self, observer: Observer) -> bool:
        return "noout" in _osd_map(observer, *observer.site.nodes.names[:1]).flags


@verb
def noout(faults: Faults, sake: Node, *, at_most: str = "120 min") -> Broken:
    """Keep ``noout`` set, as before work on that node."""
    return in_force(faults, NooutSet(sake.name), [sake.name], at_most, dies=False)


@dataclass(frozen=True, slots=True)
class OsdNooutSet(NooutSet):
    """Set ``noout`` for one node's OSDs, as during its update.

    Blast radius: nothing, and Ceph still rebuilds other OSDs. Undo: remove the flag from these OSDs. Survives reboots.
    """

    kind = "osd-noout"
    family = "maintenance"
    danger = Danger.MAINTENANCE
    undo = "on any node, for each of these OSDs: ceph osd rm-noout N"

    osds: tuple[int, ...] = ()

    @classmethod
    def of(cls, observer: Observer, node: str) -> OsdNooutSet:
        """Return the fault for the node's OSDs, except those on which a colleague has set noout. Raises SiteError."""
        site = observer.site
        osds = set(site.ceph.daemons(site.nodes.names).osds.get(node, ()))
        return cls(node, tuple(sorted(osds - _with_noout(observer, node))))

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False)

    def preflight(self, observer: Observer) -> None:
        if self._is_set(observer):
            raise refusal(SITE_CHANGING, f"somebody has just set noout for an OSD of {self.victim}")

    def inject(self, observer: Observer) -> None:
        setting = shell.words("osd", "add-noout", *map(str, self.osds))
        ask_any_node(observer, lambda node: node.act(observer.site.clock.deadline(ASK), *setting))

    def heal(self, observer: Observer) -> None:
        if self._is_set(observer):
            ask_any_node(observer, lambda node: node.act(observer.site.clock.deadline(ASK), *self._unsetting))

    @property
    def _unsetting(self) -> tuple[str, ...]:
        return shell.words("osd", "rm-noout", *map(str, self.osds))

    def _is_set(self, observer: Observer) -> bool:
        return not _with_noout(observer, self.victim).isdisjoint(self.osds)


def _with_noout(observer: Observer, asked_last: str) -> set[int]:
    return {osd.id for osd in _osd_map(observer, asked_last).osds.values() if osd.noout}


# --- shared ----------------------------------------------------------------------------------------------------------


def _osd_map(observer: Observer, *asked_last: str) -> OsdMap:
    """Return the OSD map from the first node that answers."""
    return ask_any_node(observer, lambda node: shell.osd_map(node, observer.site.clock.deadline(ASK)), asked_last)


def _require_up_and_in(observer: Observer, name: str, osds: Iterable[int]) -> None:
    try:
        states = _osd_map(observer, name).osds
    except SiteError as error:
        raise refusal(SITE_UNREADABLE, f"whether the OSDs of {name} are up cannot be told: {error}") from error
    if bad := [f"osd.{osd}" for osd in osds if osd not in states or not (states[osd].up and states[osd].in_)]:
        raise refusal(ALREADY_DOWN, f"{', '.join(bad)} of {name} is not up and in; repair that first")


def _process_gone(observer: Observer, name: str, osd: int, pid: int) -> Answer:
    if pid in observer.site.nodes[name].pids():
        return no(f"process {pid} of osd.{osd} still runs on {name}")
    return yes(f"process {pid} of osd.{osd} is gone on {name}")


def _heal_osds(observer: Observer, name: str, osds: Iterable[int], weights: dict[int, float]) -> None:
    """Start those of the node's OSDs that don't run, and restore their ``weights``. An OSD that is out has 0."""
    node = observer.site.nodes[name]
    for osd in osds:
        if not node.units.active(osd_unit(osd)):
            node.units.give_back(osd_unit(osd), observer.site.clock.deadline(STOP))
    states = _osd_map(observer).osds
    for osd, weight in weights.items():
        if osd in states and states[osd].weight != weight:
            _take_in(observer, osd, weight)


def _take_in(observer: Observer, osd: int, weight: float) -> None:
    ask_any_node(observer, lambda node: shell.take_in(node, osd, weight, observer.site.clock.deadline(2 * ASK)))


def _up_and_in(observer: Observer, name: str, weights: dict[int, float]) -> Answer:
    """Whether the node's OSDs run, and have been up and in with these weights for ``STEADY`` seconds."""
    observer.look()  # keeps watching the site
    node = observer.site.nodes[name]
    states = _osd_map(observer).osds
    for osd, weight in weights.items():
        if not node.units.active(osd_unit(osd)):
            return no(f"{osd_unit(osd)} on {name} does not run")
        if osd not in states or not states[osd].up:
            return no(f"Ceph calls osd.{osd} down")
        if states[osd].weight != weight:
            return no(f"osd.{osd} weighs {states[osd].weight:g}, and was {weight:g}")
    now = observer.site.clock.now()
    names = f"osd.{', osd.'.join(map(str, weights))} of {name}"
    key = f"osds_back/{name}"
    # the noted value changes whenever an OSD comes up again, so each restart begins the wait anew
    observer.note(key, " ".join(f"{osd} since {states[osd].up_from}" for osd in weights), now, now, "ceph")
    up_since = observer.began(key)
    if up_since is None or now.mono - up_since < STEADY * SECOND:
        return no(f"{names}: up and in, and not for {STEADY:g} s yet")
    return yes(f"{names} runs, and is up and in as before")


def _undo(osd: int, weight: float) -> tuple[ShellLine, ...]:
    """Return the commands by which its node starts the OSD and marks it in."""
    return (*giving_back(osd_unit(osd)), *_in_again(osd, weight))


def _in_again(osd: int, weight: float) -> tuple[ShellLine, ...]:
    commands = [shell.words("osd", "in", str(osd)), *([shell.reweight(osd, weight)] if weight < 1 else [])]
    return tuple(ignoring_errors(quote(*command)) for command in commands)


def _other_use_of_network(observer: Observer, is_in_network: Callable[[str], bool]) -> str:
    """Name what else uses the network to be cut: corosync or our connection to a node; empty if neither does.

    Raises:
        PreflightRefused: a node or the API doesn't say.
    """
    site = observer.site
    try:
        rings = site.cluster.ring_addresses()
        ssh_addresses = {node.name: node.way().at for node in site.nodes}
    except SiteError as error:
        raise refusal(
            SITE_UNREADABLE, f"what else that network carries cannot be told, so it is not cut: {error}"
        ) from error
    for name, addresses in sorted(rings.items()):
        for address in addresses:
            if not is_address(address):
                raise refusal(
                    ADDRESS_UNKNOWN,
                    f"corosync calls a link of {name} {address!r}, so it cannot be told whether it is cut",
                )
            if is_in_network(address):
                return f"corosync ({name} at {address})"
    our_targets = [*ssh_addresses.items(), *((node.name, host) for node in site.nodes for host, _ in node.addresses)]
    for name, address in our_targets:
        if is_address(address) and is_in_network(address):
            return f"our way to {name} ({address})"
    return ""

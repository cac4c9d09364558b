"""The fixture ``guests``: the HA guests of the inventory, and questions about where the site runs them now.

Ask before a fault. Where nothing could be proven, the answer skips the test and says why.
"""

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cached_property

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.cluster.cluster import HaService
from pytest_pveha.handles.cluster.ha_homes import company, keepable
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes, Stranded
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.replicas import JobReport, Replicas
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.observe.failover.mobility import against_migration, against_relocation, neighbours
from pytest_pveha.observe.failover.model import suitable
from pytest_pveha.observe.site_facts.backups import newest_backups
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.handle_arguments import methods_take_handles


@methods_take_handles
class SiteGuests(Guests):
    """Some HA guests, and the site that runs them."""

    _site: Site

    def __new__(cls, site: Site, members: Iterable[Guest]) -> SiteGuests:
        guests = super().__new__(cls, members)
        assert isinstance(guests, SiteGuests)
        guests._site = site
        return guests

    def on(self, nodes: Nodes | Node) -> Stranded:
        """Return the guests that run on these nodes now; skip the test if there are none."""
        nodes = _several(nodes)
        manager = self._site.cluster.manager()
        homes = {sid: name for name in nodes.names for sid in manager.at_work(name)}
        # a guarded LRM holds its lock and a watchdog, so its node resets itself without quorum
        guarded = [name for name in nodes.names if name in manager.lrms and manager.lrms[name].guarded]
        guests = Stranded((guest for guest in self if guest.sid in homes), homes, guarded)
        if not homes:
            pytest.skip(f"not applicable: no HA guest runs on {', '.join(nodes.names)}, so nobody promises its reset")
        if not guests:
            pytest.skip(f"not proven: no HA guest of the inventory runs on {', '.join(nodes.names)}")
        return guests

    def placed_on(self, node: Node) -> Guests:
        """Return the guests that HA has on this node now; maybe none."""
        services = self._services
        return Guests(guest for guest in self if guest.sid in services and services[guest.sid].node == node.name)

    def residents_of(self, node: Node) -> Guests:
        """Return the inventory's HA guests on the node; skip the test if there are none."""
        if guests := self.placed_on(node):
            return guests
        manager = self._site.cluster.manager()
        if manager.having(self.sids) and not manager.at_work(node.name):
            pytest.skip(f"not applicable: {node.name} runs no HA guest, so HA has nothing to recover from it")
        pytest.skip(f"not proven: no HA guest of the inventory runs on {node.name}")

    def off(self, nodes: Nodes | Node, *, at_least: int = 1) -> Guests:
        """Return the guests that run on other nodes now; skip the test if there are fewer than ``at_least``."""
        nodes = _several(nodes)
        services = self._services
        guests = Guests(guest for guest in self if guest.sid in services and services[guest.sid].node not in nodes)
        if len(guests) < at_least:
            pytest.skip(f"not proven: no HA guest of the inventory runs on another node than {', '.join(nodes.names)}")
        return guests

    def home_of(self, guest: Guest) -> Node:
        """Return the node on which this guest runs now; skip the test if HA does not manage it."""
        services = self._services
        if guest.sid not in services:
            pytest.skip(f"not proven: {guest.sid} is no HA service")
        return self._site.nodes[services[guest.sid].node]

    def backup_age(self, guest: Guest) -> float:
        """Return the seconds since the guest's newest backup, on any storage; infinite if it has none."""
        listed = newest_backups(self._site, [guest.sid])
        if guest.sid not in listed.newest:
            if why := listed.hiding([guest.sid]):
                pytest.skip(f"not proven: {why}")
            return math.inf
        now_on_its_node = self._site.clock.now().utc / SECOND + guest.node.clock_offset().offset
        return now_on_its_node - listed.newest[guest.sid].taken

    def other_node_for(self, guest: Guest) -> Node:
        """Return a node to which this guest can move and where HA leaves it, in another room if there is one.

        Skips the test if HA's rules allow no such node or would take other guests along, or if the move would do harm.
        """
        return self._other_nodes(guest, MoveFacts(self._site), live=False)[0]

    def _other_nodes(self, guest: Guest, facts: MoveFacts, *, live: bool) -> list[Node]:
        """Return the nodes to which the guest can move and where HA leaves it, those in another room first.

        With ``live``, a VM must be able to migrate there live. Skips the test if there is no such node.
        """
        home = self.home_of(guest)
        nodes = self._allowed_by_ha(guest, home, facts)
        # guests on a private bridge of that node would lose each other
        if beside := sorted(neighbours(facts, guest.sid)):
            pytest.skip(f"not proven: {guest.sid} reaches {', '.join(beside)} only on their common node")
        objections = against_migration if live else against_relocation
        hindrances = {node.name: next(objections(facts, guest.sid, node.name), None) for node in nodes}
        if all(hindrances.values()):
            pytest.skip(f"not proven: {guest.sid} can't move and come back, because {hindrances[nodes[0].name]}")
        return sorted((node for node in nodes if not hindrances[node.name]), key=lambda node: node.room == home.room)

    def _allowed_by_ha(self, guest: Guest, home: Node, facts: MoveFacts) -> list[Node]:
        """Return the other nodes to which HA moves the guest alone, and leaves it. Skips the test if there is none."""
        rules = self._site.cluster.ha_rules()
        if why := rules.untold().get(guest.sid):  # a rule that we don't understand concerns the guest
            pytest.skip(f"not proven: {why}")
        kept_together: set[str] = set()
        for together, sids in company(rules):  # the resource affinities, positive or negative
            if together and guest.sid in sids:
                kept_together |= sids
        if partners := sorted(kept_together - {guest.sid}):
            pytest.skip(f"not applicable: HA would also move {', '.join(partners)}, which it keeps with {guest.sid}")
        allowed = rules.candidates().get(guest.sid, frozenset(self._site.nodes.names)) - {home.name}
        if not allowed:
            pytest.skip(f"not proven: by its rules {guest.sid} may run on no other node than {home.name}")
        if not (allowed := allowed & suitable(facts.state, guest.sid)):
            pytest.skip(f"not applicable: {guest.sid} is kept apart from a guest on each other node that suits it")
        # HA may allow a node, and still take the guest back from there to one that it prefers
        stays_on = keepable(rules, self._site.nodes.names, guest.sid)
        nodes = [node for node in self._site.nodes if node.name in allowed & stays_on]
        if not nodes:
            best = ", ".join(sorted(stays_on))
            pytest.skip(
                f"not applicable: by its rules {guest.sid} belongs on {best}, and HA takes it back there at once"
            )
        return nodes

    def migration_targets(self, guest: Guest) -> list[Node]:
        """Return the nodes to which this guest can migrate, a VM live; skip the test if there is none."""
        return self._other_nodes(guest, MoveFacts(self._site), live=True)

    def untried_nodes_for(self, guest: Guest) -> Nodes:
        """Return the nodes on which no HA guest shows yet that this guest's networks work.

        A VLAN may be missing on the switch port of any node. Guests on the same network share these nodes between
        them, so that the tests of all guests try each node once. Returns one node that suits it if none is left.
        """
        facts = MoveFacts(self._site)
        possible = self._other_nodes(guest, facts, live=True)
        rules = self._site.cluster.ha_rules()
        networks = self.networks
        running = {
            sid: service.node
            for sid, service in self._services.items()
            if sid in networks and service.state == "started"
        }
        # guest → the nodes to which it can migrate, and on which HA leaves it
        allowed = {sid: keepable(rules, self._site.nodes.names, sid) & suitable(facts.state, sid) for sid in running}
        allowed |= dict.fromkeys(running.keys() & rules.untold().keys(), frozenset[str]())  # we don't know their rules
        allowed[guest.sid] = frozenset(node.name for node in possible)
        names = untried(guest.sid, running, networks, allowed)
        return Nodes(node for node in self._site.nodes if node.name in names) or Nodes(possible[:1])

    @cached_property
    def networks(self) -> dict[str, frozenset[str]]:
        """Service id → the bridges or vnets of the guest's network cards, such as ``vmbr0 VLAN 20``.

        The site is asked once.
        """
        services = self._services
        return {
            sid: self._site.cluster.hardware(sid, services[sid].node).networks for sid in self.sids if sid in services
        }

    def with_disk_on(self, storage: Served, node: Node | None = None) -> Guests:
        """Return the guests that have a disk on this storage, all or those of a node; skip the test without any."""
        if not (storage.servers or storage.luns):
            pytest.skip(f"not applicable: {storage.name} is on neither iSCSI nor Fibre Channel")
        sids = storage.guests if node is None else storage.guests_on([node.name])
        guests = Guests(guest for guest in self if guest.sid in sids)
        if not guests:
            pytest.skip(f"not proven: no HA guest of the inventory lies on {storage.name}")
        return guests

    def replicas_of(self, guests: Guests, *, at_least: int = 1) -> Replicas:
        """Return those of the guests that have an enabled replication job, with what their nodes say of these jobs.

        Skips the test if there are fewer than ``at_least``.
        """
        services = self._services
        homes = {services[guest.sid].node for guest in guests if guest.sid in services}
        replicas = replicas_on(self._site, guests, [node for node in self._site.nodes if node.name in homes])
        if len(replicas) < at_least:
            pytest.skip(
                f"not proven: no HA guest on {', '.join(sorted(homes))} has a replication job that is switched on"
            )
        return replicas

    def restorable_live(self, guest: Guest) -> Guest:
        """Return the guest if it is a VM; skip the test for a container, because Proxmox restores no container live."""
        if not GuestId.of(guest.sid).is_vm:
            pytest.skip(f"not applicable: {guest.sid} is a container, and none is restored live")
        return guest

    @property
    def _services(self) -> dict[str, HaService]:
        return dict(self._site.cluster.manager().services)


def protected(guest: Guest, site: Site) -> Guest:
    """Return the guest if it must be backed up; otherwise skip the test."""
    tiers = site.backups.block.tiers if site.backups is not None else ()
    if tiers and guest.tier not in tiers:
        pytest.skip(f"not applicable: guests of tier {guest.tier} need no backup (backup.tiers)")
    return guest


def _several(nodes: Nodes | Node) -> Nodes:
    return Nodes([nodes]) if isinstance(nodes, Node) else nodes


def untried(
    sid: str, running: Mapping[str, str], networks: Mapping[str, frozenset[str]], may: Mapping[str, frozenset[str]]
) -> frozenset[str]:
    """Return this guest's share of the nodes on which no guest of one of its networks runs.

    Any node's switch port may lack a VLAN. The guests of a network share these nodes, so that each is tried once.

    Args:
        running: each guest's node.
        networks: the bridges of each guest's cards, with their VLANs.
        may: the nodes on which each guest may run and stay.
    """
    targets = set()
    for network in networks.get(sid, ()):
        members = sorted(guest for guest in running if network in networks.get(guest, ()))
        tried = {running[guest] for guest in members}
        possible = frozenset[str]().union(*(may[guest] for guest in members))
        nodes_per_guest = Counter[str]()
        for node in sorted(possible - tried):
            # each node goes to the guest that has the fewest so far
            assigned_guest = min(
                (guest for guest in members if node in may[guest]), key=lambda guest: nodes_per_guest[guest]
            )
            nodes_per_guest[assigned_guest] += 1
            if assigned_guest == sid:
                targets.add(node)
    return frozenset(targets)


def replicas_on(site: Site, guests: Guests, nodes: Iterable[Node]) -> Replicas:
    """Return those of the guests that have an enabled replication job on these nodes; maybe none."""
    report_by_guest = {}
    for node in nodes:
        jobs = site.replication.on(node.name).values()
        clock = node.clock_offset()
        for guest in guests:
            its_jobs = tuple(job for job in jobs if f"{job.vmid}" == GuestId.of(guest.sid).number and not job.disabled)
            if its_jobs:
                report_by_guest[guest.sid] = JobReport(node.name, its_jobs, clock)
    return Replicas((guest for guest in guests if guest.sid in report_by_guest), report_by_guest, site.clock.now())

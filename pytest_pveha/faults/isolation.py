"""Cuts that outlast a node's reset: from everything if it has no power control, or only from the quorum device."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import HarmSeen, NoEffect, SiteError
from pytest_pveha.faults import packet_filter
from pytest_pveha.faults.crash import given_up, on_guard, reset_given_up
from pytest_pveha.faults.expected_log_lines import ISOLATED
from pytest_pveha.faults.fault import Danger, DeadMan, Effect, Fault, QuorumLoss, Reach, Undo
from pytest_pveha.faults.network import check_addresses, check_device, check_free
from pytest_pveha.faults.packet_filter import KNET
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.safety.dead_man import ACT, kept_of
from pytest_pveha.faults.safety.own_quorum import without_quorum
from pytest_pveha.faults.verbs import Broken, Faults, FaultScenario, verb
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import WAY, Node
from pytest_pveha.handles.nodes.units import gone_from_boots, only_while_armed
from pytest_pveha.inventory import parse_duration
from pytest_pveha.observe import life
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.site_facts.boots import boot_time
from pytest_pveha.terms.finding import Premise, carrying, define
from pytest_pveha.terms.packages import PACKET_FILTER
from pytest_pveha.terms.refusals import CUTS_US_OFF, WATCHDOG_UNARMED, refusal

RESET = 100.0
"""Seconds in which a watchdog resets a node without quorum: it takes up to 70, and HA fences the node after 120."""

RETURNS = "1 min"
"""Time to watch after the heal. The node rejoins at once, but tests rely on a boot's time for their measures."""

NOT_RESET = define(
    "isolated-node-not-reset",
    "{subject} was isolated, and its watchdog didn't reset it within {within:duration}, so its guests could run twice",
    "On {subject}, read “journalctl -u watchdog-mux”, and check the watchdog in /etc/default/pve-ha-manager",
    ends_test=True,
    disproves=Premise.WATCHDOG,
)


@dataclass(frozen=True, slots=True)
class Isolation(Fault):
    """Drop every packet between a node and the other nodes, and the quorum device. No power is cut.

    A unit on the node adds the rules again at each boot, but only while the node's dead-man is armed. Only that node is
    changed. We still reach it, and so do its guests' users until its watchdog resets it.

    Blast radius: the node and its guests. Undo: remove the unit and the rules; a reboot does not.
    """

    kind = "isolation"
    family = "network"
    means = "isolation"
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PACKET_FILTER,))
    undo = (
        "on the node: rm /etc/systemd/system/multi-user.target.wants/pveha-*-boot.service; "
        "nft delete table inet TAG (with _ for -), or reboot"
    )
    takes = 480.0
    news = ISOLATED
    may_reset = True
    ends_feeding = True  # the LRM feeds its watchdog only after it has renewed its lock (pve-ha-manager, LRM.pm)

    tag: str
    node: str
    addresses: tuple[str, ...]
    """The other nodes' addresses."""
    ring: tuple[str, ...]
    """Those on corosync's links. If we come from one of them, it is only here, and only corosync is cut there."""
    device: str = ""
    """The quorum device's address. A node that reaches it might get its vote."""
    port: int = 0

    @property
    def reach(self) -> Reach:
        return Reach(frozenset({self.node}), quorum=QuorumLoss(splits=True))

    def preflight(self, observer: Observer) -> None:
        """Refuse if rules can't be made, or if the node runs HA guests and no daemon holds its watchdog open."""
        check_addresses(self.node, self.ring)
        if self.device:
            check_device(self.device)
        check_free(observer, self.tag, (self.node,))
        site = observer.site
        if _is_guarded(observer, self.node) and not site.nodes[self.node].watchdog_has_clients():
            raise refusal(
                WATCHDOG_UNARMED,
                f"no daemon holds the watchdog of {self.node} open, so its guests would run twice if it were isolated; "
                f"`systemctl status watchdog-mux pve-ha-lrm` there",
            )

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return _dead_man(self.node, self.tag)

    def inject(self, observer: Observer) -> None:
        """Drop all traffic with the other nodes and the quorum device's port. On ``ring``, drop corosync's alone."""
        traffic = [packet_filter.TrafficFilter(self.addresses), packet_filter.TrafficFilter(self.ring, KNET)]
        traffic += [packet_filter.TrafficFilter((self.device,), tcp=self.port)] if self.device else []
        _add_rules(observer, self.node, self.tag, *traffic)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the node counts only itself and isn't quorate, and the others miss it."""
        votes = observer.votes(observer.site.nodes[self.node])
        if votes.nodes > 1:
            return no(f"{self.node} still counts {votes.nodes} nodes")
        view = observer.look()
        if view.membership is None:
            return view.unseen()
        if view.membership.online.get(self.node):
            return no(f"{self.node} is still a member")
        return yes(f"{self.node} is isolated, and left the membership; no power was cut")

    def heal(self, observer: Observer) -> None:
        """Remove the unit and the rules, and reset the node if it runs on although its watchdog-mux has ended."""
        _remove_rules(observer, self.node, self.tag)
        reset_given_up(observer, self.node, self.tag)

    def healed(self, observer: Observer) -> Answer:
        """Whether the rules are gone, and the node's watchdog and LRM guard its guests again."""
        gone = _rules_gone(observer, self.node, self.tag)
        if gone.verdict != "yes":
            return gone
        if given_up(observer, self.node):
            return no(f"{self.node} goes on, given up by its watchdog-mux: it must be reset")
        if not on_guard(observer, self.node):
            return no(f"{self.node} was reset, and its LRM does not guard its guests again")
        return gone


@dataclass(frozen=True, slots=True)
class QdeviceCut(Fault):
    """Cut one node off from the quorum device, so that this node is certain to lose a later partition.

    The cut outlasts the node's reset. Otherwise the device might then prefer it, and the other half would reset itself:
    only the option keep_active_partition_tie_breaker prevents that (corosync-qdevice(8)).

    Blast radius: nothing while the nodes hear each other. Undo: remove the unit and the rules; a reboot does not.
    """

    kind = "qdevice-cut"
    family = "network"
    spares_guests = True
    is_background = True
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PACKET_FILTER,))
    effect = Effect.NONE
    undo = Isolation.undo
    takes = 90.0

    tag: str
    node: str
    host: str
    port: int

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, quorum=QuorumLoss(device=True))

    def preflight(self, observer: Observer) -> None:
        check_device(self.host)
        check_free(observer, self.tag, (self.node,))

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return _dead_man(self.node, self.tag)

    def inject(self, observer: Observer) -> None:
        observer.site.cluster.shun(self.tag, frozenset({self.node}))  # the interlock needs the others' view of the vote
        _add_rules(observer, self.node, self.tag, packet_filter.TrafficFilter((self.host,), tcp=self.port))

    def took_effect(self, observer: Observer) -> Answer:
        if corosync.device_state(observer.site.nodes[self.node]) == "Connected":
            return no(f"{self.node} is still connected to the quorum device")
        return yes(f"{self.node} is not connected to {self.host}")

    def heal(self, observer: Observer) -> None:
        observer.site.cluster.shun(self.tag, frozenset())
        _remove_rules(observer, self.node, self.tag)

    def healed(self, observer: Observer) -> Answer:
        return _rules_gone(observer, self.node, self.tag)


@verb
def qdevice_cut(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Keep the node cut off from the quorum device, also across reboots."""
    host, port = corosync.device_host(victim)
    return faults.run.break_with(
        lambda tag: QdeviceCut(tag, victim.name, host, port),
        QdeviceCut.kind,
        (victim.name,),
        parse_duration(at_most),
        dies=False,
    )


def _unit(tag: str) -> str:
    return f"{tag}-boot"


def _dead_man(name: str, tag: str) -> DeadMan:
    """Let the node remove the unit and the rules. Its timer starts anew after a reset."""
    script = (*gone_from_boots(_unit(tag)), *packet_filter.undo_script(tag))
    return DeadMan.on_every(Undo(name, script, outlives_reboot=True))


def _add_rules(observer: Observer, name: str, tag: str, *traffic: packet_filter.TrafficFilter) -> None:
    """Make the node drop that traffic now, and after each boot while its dead-man is armed."""
    node = observer.site.nodes[name]
    deadline = observer.site.clock.deadline
    base_path = kept_of(tag)
    adding = packet_filter.add_script(node, tag, f"{base_path}.rules", *traffic, deadline=deadline(ACT))
    script = "\n".join(("#!/bin/sh", only_while_armed(tag), *adding, ""))
    node.disk.write(f"{base_path}.boot", script, deadline(ACT))
    node.units.at_boots(_unit(tag), f"{base_path}.boot", deadline(ACT))
    node.act(deadline(ACT), "sh", f"{base_path}.boot")


def _remove_rules(observer: Observer, name: str, tag: str) -> None:
    node = observer.site.nodes[name]
    deadline = observer.site.clock.deadline
    node.units.disarm(_unit(tag), deadline(ACT))  # first, because the watchdog may reset the node at any moment
    packet_filter.remove(node, tag, deadline(ACT))


def _rules_gone(observer: Observer, name: str, tag: str) -> Answer:
    """Return whether the node itself says that unit and rules are gone. A silent one may boot with them."""
    node = observer.site.nodes[name]
    if node.units.listed(f"{_unit(tag)}*"):
        return no(f"{name} still has the unit {_unit(tag)}")
    if packet_filter.exist(node, tag, observer.site.clock.deadline(READ)):
        return no(f"{name} still has rules called {tag}")
    return yes(f"{name} has no rules, and gets none at its next boot")


@verb
def isolation(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Keep the node cut off from the cluster, also across reboots.

    If HA guests run there, its watchdog must reset it. The ``with`` then ends only when the node has booted.
    """
    return _isolated(faults.run, victim, parse_duration(at_most))


@contextmanager
def _isolated(run: FaultScenario, victim: Node, at_most: float) -> Iterator[None]:
    """Isolate the node during the block. Raise if it rejoins, gives itself quorum, or isn't reset by its watchdog.

    If the node was reset, wait for its boot before healing. Afterwards, watch the site for ``RETURNS``.
    """
    observer = run.observer
    addresses = _addresses(run, victim)
    device = _device(run, victim)
    guarded = _is_guarded(observer, victim.name)
    boot_id = observer.boot_id(victim)
    life.answers(observer, victim)  # records that it responds before the fault

    def make(tag: str) -> Isolation:
        return Isolation(tag, victim.name, *addresses, *device)

    with run.break_with(make, Isolation.kind, (victim.name,), at_most), without_quorum(observer, Nodes([victim])):
        reset_due = observer.incident.broken_at + round(RESET * SECOND) if guarded else None
        isolation_check = _Outside(observer, victim, boot_id, reset_due)
        observer.add_listener(isolation_check)
        try:
            yield
            if isolation_check.went_down:
                run.expect(life.reset(victim), within=f"{boot_time(observer, victim.name).allowance:.0f} s")
        finally:
            observer.remove_listener(isolation_check)
    run.hold(RETURNS)


@dataclass(eq=False, slots=True)
class _Outside:
    """Checks at each look that an isolated node stays out, and that it is reset before HA takes its guests over."""

    observer: Observer
    victim: Node
    boot_id: str
    """Its boot before the fault."""
    due: int | None
    """By when (mono ns) its watchdog must have reset it; None if that guards nothing."""
    went_down: bool = False

    def __call__(self, view: View) -> None:
        """Check that the node is no member and, once its reset is due, that it is silent or has booted again.

        Raises:
            NoEffect: the node is a member again.
            HarmSeen: its watchdog didn't reset it. Healing it now keeps its guests from running twice.
        """
        observer = self.observer
        name = self.victim.name
        online = view.membership.online if view.membership is not None and view.membership.quorate else {}
        # the answer may come from the isolated node itself, which always counts itself
        if online.get(name) and sum(online.values()) > 1:
            raise NoEffect(
                f"{name} joined the cluster again while it was to be isolated, so nothing is proven; does its "
                f"firewall remove other rules when it boots?"
            )
        # ``due`` is when the reset must have happened; None if the node's watchdog guards nothing
        if self.due is None or self.went_down or observer.site.clock.now().mono < self.due:
            return
        with suppress(SiteError):  # its shell may not be up yet: the next look asks again
            # asked twice, because a packet may be lost
            responds = life.answers(observer, self.victim) or life.answers(observer, self.victim)
            if responds and observer.boot_id(self.victim) == self.boot_id:
                finding = NOT_RESET(name, within=RESET)
                raise carrying(HarmSeen(finding.text), finding)
            self.went_down = True


def _addresses(run: FaultScenario, victim: Node) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return two lists to cut the victim off from: the other nodes' addresses, and their corosync addresses.

    The first lacks addresses that the victim has too, and the one from which it sees our SSH connection come.

    Raises:
        PreflightRefused: we reach the victim through another node, whose Ceph daemons it would then reach too.
    """
    site = run.site
    deadline = site.clock.deadline
    rings = site.cluster.ring_addresses()
    corosync_addresses = {address for name, addresses in rings.items() if name != victim.name for address in addresses}
    others = {address for node in run.reached - {victim} for address in node.own_addresses()}
    others -= victim.own_addresses()
    our_ip = victim.ask(deadline(READ), WAY).seen_from
    if our_ip in others and site.has_ceph:
        raise refusal(
            CUTS_US_OFF,
            f"{victim.name} sees us come from {our_ip}, which is another node, so it can't be isolated from that node; "
            f"run from a machine that reaches it directly",
        )
    return tuple(sorted(others - {our_ip})), tuple(sorted(corosync_addresses))


def _device(run: FaultScenario, victim: Node) -> tuple[str, int]:
    """Return the quorum device's address and port; empty without one."""
    return corosync.device_host(victim) if corosync.quorum(victim).device else ("", 0)


def _is_guarded(observer: Observer, name: str) -> bool:
    """Whether the node's LRM is active, so that its watchdog resets it without quorum."""
    lrm = observer.site.cluster.manager().lrms.get(name)
    return lrm is not None and lrm.guarded

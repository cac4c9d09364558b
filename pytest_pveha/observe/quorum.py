"""Conditions about quorum, asked of each node itself, and about what a node does without it."""

from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import limits
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, not_there, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.life import booted_anew
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.finding import Premise

PROBE = "/etc/pve/priv/pveha-write-probe"
"""A file that is written and removed again, to see whether a node may write. Only root can read files there."""

GLANCE = 3.0
"""Seconds for a question to a node that may reset itself."""

NEVER_RESET = 240.0
"""Seconds after a cut at which a node that still runs has failed, however slowly it boots. HA has long fenced it."""

_WATCHDOG_FIRED = "watchdog expired"
"""watchdog-mux writes this before the hardware resets the node (pve-ha-manager watchdog-mux.c)."""


@expectation(
    "minority-quorate",
    "{nodes} did not lose quorum within {within:duration}",
    "Check the votes with “pvecm status”, and remove two_node or a lowered expected_votes",
)
def lost(nodes: Nodes) -> Condition:
    """Each of these nodes says that it is not quorate."""
    return _all_say(nodes, quorate=False)


@expectation(
    "majority-not-quorate",
    "{nodes} did not have quorum within {within:duration}",
    "Check the votes with “pvecm status”, including those of the quorum device",
)
def kept(nodes: Nodes) -> Condition:
    """Each of these nodes says that it is quorate."""
    return _all_say(nodes, quorate=True)


def _all_say(nodes: Nodes, *, quorate: bool) -> Condition:
    """Return the condition that each node's own corosync reports exactly that state of quorum."""
    word = "quorate" if quorate else "not quorate"

    def ask(observer: Observer) -> Answer:
        observer.look()  # lets the watchers record the cluster's state
        counts = []
        for node in nodes:
            quorum = corosync.quorum(node)
            counts.append(f"{node.name} {quorum.total} of {quorum.expected} votes, {quorum.quorum} needed")
            if quorum.quorate is not quorate:
                return no(
                    f"{node.name} says that it is {'quorate' if quorum.quorate else 'not quorate'} ({counts[-1]})"
                )
        return yes(f"{word}: {'; '.join(counts)}")

    return Condition(
        f"{_names(nodes)}: {word} by their own word", ask, limit=limits.after_membership(3 * ha_timers.ROUND)
    )


@expectation(
    "writable-without-quorum",
    "/etc/pve stayed writable on {nodes} without quorum",
    "Check that pmxcfs does not run in local mode there",
)
def refuses_writes(nodes: Nodes) -> Condition:
    """The cluster file system on each of these nodes refuses writes. The attempt leaves nothing behind."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        if not observer.site.cluster.proxmox:
            return not_there()
        for node in nodes:
            try:
                refusal = corosync.write_refused(node, PROBE)
            except SiteError:
                observer.boot_id(node, GLANCE)  # records the id that booted_anew compares
                if booted_anew(observer, node):
                    continue  # it was reset and has no /etc/pve yet; the test's claims judge that reset
                raise
            if refusal is None:
                return no(f"{node.name} wrote a file below /etc/pve, though it is cut off")
        return yes(f"{_names(nodes)}: {corosync.DENIED}")

    return Condition(f"{_names(nodes)}: nothing can be written below /etc/pve", ask, limit=ha_timers.ROUND)


@expectation(
    "minority-not-reset",
    "the watchdog did not reset {nodes} in time",
    "Check “systemctl status watchdog-mux” and the watchdog module in /etc/default/pve-ha-manager",
    disproves=Premise.WATCHDOG,
)
def reset(nodes: Nodes) -> Condition:
    """Each of these nodes has a new boot id since the incident began: it was reset, and has booted."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        overdue = observer.site.clock.now().mono - observer.incident.broken_at > NEVER_RESET * SECOND
        waiting = []
        for node in nodes:
            if booted_anew(observer, node):
                continue
            try:
                observer.boot_id(node, GLANCE)  # records the id that booted_anew compares
            except SiteError:
                waiting.append(f"{node.name} is silent")
                continue
            if not booted_anew(observer, node):
                waiting.append(f"{node.name} hasn't rebooted")
                if overdue and not corosync.quorum(node).quorate:  # its watchdog should have reset it long ago
                    return never(waiting[-1])
        if waiting:
            return no("; ".join(waiting))
        return yes("; ".join(f"{node.name} has a new boot id{_watchdog_remark(observer, node)}" for node in nodes))

    return Condition(
        f"{_names(nodes)}: reset by the own watchdog",
        ask,
        limit=limits.after_boot(nodes, ha_timers.RESET),
        patient=True,
    )


def _watchdog_remark(observer: Observer, node: Node) -> str:
    """Say that the node's journal has the watchdog's last line, if that survived the reset."""
    try:
        lines = node.journal(observer.incident.since, ("watchdog-mux",))
    except SiteError:
        return ""
    return ", its journal: watchdog expired" if any(_WATCHDOG_FIRED in line.text for line in lines) else ""


@expectation(
    "no-single-winner",
    "not exactly one side of the cut was quorate within {within:duration}",
    "Check the votes with “pvecm status”, and that both sides reach the quorum device",
)
def one_side(one: Nodes, other: Nodes) -> Condition:
    """All nodes of one side are quorate, and none of the other side."""

    def ask(observer: Observer) -> Answer:
        # each: node → whether it is quorate
        first = _quorate(one)
        second = _quorate(other)
        parts = []
        for side in (first, second):
            quorate = sorted(name for name in side if side[name])
            parts.append(f"{', '.join(quorate) or 'nobody'} of {', '.join(side)}")
        saw = f"quorate: {'; '.join(parts)}"
        for winner, loser in ((first, second), (second, first)):
            if all(winner.values()) and not any(loser.values()):
                observer.look()
                return yes(saw)
        return no(saw)

    return Condition(
        f"one side of {_names(one)} and {_names(other)} goes on",
        ask,
        limit=limits.after_membership(3 * ha_timers.ROUND),
    )


def _quorate(nodes: Nodes) -> dict[str, bool]:
    return {node.name: corosync.quorum(node).quorate for node in nodes}


@expectation(
    "loser-writable",
    "/etc/pve stayed writable on the side without quorum",
    "Check that pmxcfs does not run in local mode there",
)
def loser_refuses_writes(one: Nodes, other: Nodes) -> Condition:
    """The side without quorum refuses writes. The condition finds out which side that is."""

    def ask(observer: Observer) -> Answer:
        side = next((side for side in (one, other) if not any(_quorate(side).values())), None)
        if side is None:
            return no(f"{_names(one)} and {_names(other)} are both quorate")
        return refuses_writes(side).ask(observer)

    return Condition(
        f"the side of {_names(one)} and {_names(other)} that lost writes nothing below /etc/pve",
        ask,
        limit=ha_timers.ROUND,
    )


@expectation(
    "loser-not-reset",
    "the watchdogs did not reset the side without quorum within {within:duration}",
    "Check “systemctl status watchdog-mux” and the watchdog module in /etc/default/pve-ha-manager",
    disproves=Premise.WATCHDOG,
)
def loser_reset(one: Nodes, other: Nodes) -> Condition:
    """The side without quorum is reset, as far as its nodes guarded guests. The first question finds out which side."""
    losers: list[Node] = []

    def ask(observer: Observer) -> Answer:
        if not losers:
            view = observer.look()
            if view.manager is None:
                return view.unseen()
            side = next((side for side in (one, other) if not any(_quorate(side).values())), None)
            if side is None:
                return no(f"{_names(one)} and {_names(other)} are both quorate")
            guarding = {name for name, lrm in view.manager.lrms.items() if lrm.guarded}
            losers.extend(node for node in side if node.name in guarding)
        return reset(Nodes(losers)).ask(observer)

    return Condition(
        f"the side of {_names(one)} and {_names(other)} that lost is reset by its watchdogs",
        ask,
        limit=limits.after_boot([*one, *other], ha_timers.RESET),
        patient=True,
    )


@expectation(
    "qdevice-not-back",
    "the quorum device did not vote within {within:duration}",
    "Check “corosync-qdevice-tool -s” on the nodes, and corosync-qnetd on the device",
)
def device_votes(nodes: Nodes) -> Condition:
    """Each of these nodes counts votes of the quorum device."""
    return _device(nodes, votes=True)


@expectation(
    "qdevice-still-counted",
    "the nodes still counted the lost quorum device after {within:duration}",
    "Check the timeouts of the quorum device in corosync.conf",
)
def device_gone(nodes: Nodes) -> Condition:
    """Each of these nodes counts no vote of the quorum device."""
    return _device(nodes, votes=False)


def _device(nodes: Nodes, *, votes: bool) -> Condition:
    """Return the condition that each node counts votes of the quorum device; with ``votes=False``, that none does."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        counts = []
        for node in nodes:
            quorum = corosync.quorum(node)
            if quorum.device is None:
                return no(f"{node.name} lists no quorum device") if votes else cant_tell(f"{node.name} lists none")
            counts.append(
                f"{node.name}: {quorum.total} of {quorum.expected}, {quorum.quorum} needed, device {quorum.device}"
            )
            if bool(quorum.device) is not votes:
                return no(f"{node.name} counts {quorum.device} votes of the quorum device ({counts[-1]})")
        return yes("; ".join(counts))

    return Condition(
        f"{_names(nodes)}: the quorum device {'votes' if votes else 'is gone'}",
        ask,
        limit=limits.after_membership(limits.ASKING),
    )


@expectation(
    "qdevice-loss-unseen",
    "the nodes did not report the loss of the quorum device within {within:duration}",
    "Check “corosync-qdevice-tool -s” on the nodes",
)
def device_missed(nodes: Nodes) -> Condition:
    """Each of these nodes says itself that it is not connected to the quorum device, so that an operator sees it."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        states = {node.name: corosync.device_state(node) for node in nodes}
        if connected := [name for name, state in states.items() if state == "Connected"]:
            return no(f"{', '.join(connected)} says that it is connected")
        return yes("; ".join(f"{name}: {state}" for name, state in states.items()))

    return Condition(
        f"{_names(nodes)} say that the quorum device is missing", ask, limit=limits.after_membership(limits.ASKING)
    )


@expectation(
    "links-not-back",
    "not all corosync links were up again within {within:duration}",
    "Run “corosync-cfgtool -s” on the nodes, and check the cable and switch port of the link that is down",
)
def links_up(nodes: Nodes) -> Condition:
    """Each of these nodes calls all its links connected to all others."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        for node in nodes:
            for link, peers in corosync.links(node).items():
                if not peers or not all(peers.values()):
                    return no(f"{node.name} does not call link {link} connected to everybody")
        return yes("every link is up from every node's view")

    return Condition("all corosync links are up again", ask, limit=limits.after_membership(limits.ASKING))


@expectation(
    "link-not-back",
    "corosync link {link} was not up again within {within:duration}",
    "Run “corosync-cfgtool -s” on the nodes, and check the cable and switch port of the link that is down",
)
def link_up(nodes: Nodes, link: int) -> Condition:
    """Each of these nodes calls that link connected to all others."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        for node in nodes:
            peers = corosync.links(node).get(link, {})
            if not peers or not all(peers.values()):
                return no(f"{node.name} does not call link {link} connected to everybody")
        return yes(f"link {link} is up from every node's view")

    return Condition(f"link {link} is up again", ask, limit=limits.after_membership(limits.ASKING))


def _names(nodes: Nodes) -> str:
    return ", ".join(nodes.names)


def links_down(observer: Observer, nodes: Nodes, to: Nodes | None = None) -> list[str]:
    """Return which corosync links of these nodes are down, in words. With ``to``, only links to those nodes count."""
    site = observer.site
    name_by_id = {number: name for name, number in site.cluster.node_ids().items()}
    down = []
    for node, links in nodes.each(corosync.links).items():
        for link, peers in links.items():
            lost = [name_by_id.get(peer, f"node {peer}") for peer, up in sorted(peers.items()) if not up]
            if lost := [name for name in lost if to is None or name in to.names]:
                down.append(f"link {link} of {node} to {', '.join(lost)}")
    return down


def divided(observer: Observer) -> str:
    """Describe which responding nodes lack quorum, and which of their links to responding nodes are down.

    Empty if all are quorate. We ask each node, because the API shows only the view of the node that serves it.
    """
    site = observer.site
    quorate_by_node: dict[str, bool] = {}
    for node in site.nodes:
        with suppress(SiteError):
            quorate_by_node[node.name] = node.votes(site.clock.deadline(GLANCE)).quorate
    without_quorum = [name for name in quorate_by_node if not quorate_by_node[name]]
    if not without_quorum:
        return ""
    text = f"no quorum on {', '.join(without_quorum)}"
    if with_quorum := [name for name in quorate_by_node if quorate_by_node[name]]:
        text += f", though there is on {', '.join(with_quorum)}"
    with suppress(SiteError):
        answering = Nodes(site.nodes[name] for name in quorate_by_node)
        if down := links_down(observer, Nodes(site.nodes[name] for name in without_quorum), answering):
            text += f" (down: {', '.join(down)})"
    return text

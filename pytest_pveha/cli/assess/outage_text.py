"""An outage in words: what is down, what HA does about it, and how long to wait. Pure."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from pytest_pveha.cli.assess.outage import OutageFacts
from pytest_pveha.run.forecast import timing
from pytest_pveha.run.forecast.words import about
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.lists import listed

_SAID: Final = {
    "restarted": ("{guests} runs on {node} again.", "{guests} run on {node} again."),
    "starting": ("HA is starting {guests} on {node}.",) * 2,
    "waiting": ("{guests} waits until HA has fenced {node}.", "{guests} wait until HA has fenced {node}."),
    "no-node": ("HA has found no node for {guests}, and keeps trying.",) * 2,
    "error": ("HA has given up {guests} on {node}; the start tasks there say why.",) * 2,
    "frozen": ("HA has frozen {guests}, as for a reboot, and does nothing until {node} returns.",) * 2,
    "disarmed": ("{guests} stays down (HA is disarmed).", "{guests} stay down (HA is disarmed)."),
    "not-ha": ("{guests} stays down (not under HA).", "{guests} stay down (not under HA)."),
    "no-quorum": ("{guests} is down on {node}.", "{guests} are down on {node}."),
    "unknown": ("We can't tell whether {guests} of {node} runs.", "We can't tell whether {guests} of {node} run."),
}
"""A guest's state → its sentence for one guest and for several. The only other state is ``running``."""
RUNS: Final = ("running", "restarted")


@dataclass(frozen=True, slots=True)
class GuestNow:
    sid: str
    name: str
    node: str
    ha: bool
    state: str


@dataclass(frozen=True, slots=True)
class Situation:
    """What the people on call need to know."""

    headline: str
    lines: tuple[str, ...]
    quorate: bool
    nodes: dict[str, str]
    """Node → ``online``, ``down``, ``cut off``, ``out of reach`` or ``being fenced``."""
    guests: tuple[GuestNow, ...]
    """All but those that seem to be stopped on purpose."""
    wait: float | None
    """The most seconds until HA begins to start the waiting guests; 0 if it is overdue, None if no guest waits."""

    def nodes_that_are(self, *states: str) -> set[str]:
        return {node for node, state in self.nodes.items() if state in states}


def situation(outage: OutageFacts) -> Situation:
    """Describe an outage: a headline, the state of each node and guest, and paragraphs of advice."""
    nodes = {name: _node_state(outage, name) for name in sorted(outage.view.online)}
    guests = tuple(_guests(outage))
    quorate = outage.view.quorate
    wait = _wait(outage, {guest.node for guest in guests if guest.state == "waiting"})
    paragraphs = (
        () if quorate else _no_quorum(outage),
        *(_node(outage, name, nodes[name]) for name in outage.lost),
        _of_guests(guests),
        _advice_to_wait(outage, guests, wait),
        (*_ceph(outage), "Don't reboot another node."),
        _caution(nodes, guests, quorate=quorate),
        outage.unread,
    )
    clauses = []
    for state in sorted({*nodes.values()} - {"online"}):
        names = [name for name in nodes if nodes[name] == state]
        clauses.append(about(names, "{nodes} is {state}", "{nodes} are {state}", state=state))
    headline = ", ".join(clauses) if quorate else f"no quorum on {listed(outage.members)}"
    return Situation(headline, tuple(filter(None, map(" ".join, paragraphs))), quorate, nodes, guests, wait)


def _node_state(outage: OutageFacts, node: str) -> str:
    if node in outage.members:
        return "being fenced" if node in outage.lost else "online"
    if node in outage.responding:
        return "cut off"
    return "down" if outage.view.quorate else "out of reach"


def _guests(outage: OutageFacts) -> Iterator[GuestNow]:
    """Yield each guest with its node and state, unless it is stopped on purpose. Its id replaces an ambiguous name."""
    services = outage.manager.services
    name_counts = Counter(row.name for row in outage.guests.values())
    for sid, row in outage.guests.items():
        node = services[sid].node if sid in services else row.node
        if state := _guest_state(outage, sid, node, row.status):
            yield GuestNow(
                sid, row.name if row.name and name_counts[row.name] == 1 else sid, node, sid in services, state
            )


def _guest_state(outage: OutageFacts, sid: str, node: str, status: str) -> str:
    """Return a guest's state, or an empty string if it is stopped on purpose. ``status`` is from the cluster's list.

    ``service`` is the guest's entry in HA's status, and ``requested`` is its state in HA's configuration.
    """
    service = outage.manager.services.get(sid)
    requested = outage.wanted.get(sid)
    on_member = node in outage.members
    maybe_reset = on_member and not outage.view.quorate  # then a watchdog's reset may have stopped the guest
    if requested in ("stopped", "disabled") or (not service and status == "stopped" and not maybe_reset):
        return ""
    by_guest_list = "unknown"
    if on_member:
        by_guest_list = {"running": "running", "stopped": "no-quorum"}.get(status, "unknown")
    if not outage.view.quorate:  # HA's status is as old as the loss
        return by_guest_list
    if service is None:
        # a guest that HA doesn't manage stays down if its node is gone
        return by_guest_list if on_member or node in outage.responding or requested == "started" else "not-ha"
    return _ha_guest_state(outage, sid, node, status)


def _ha_guest_state(outage: OutageFacts, sid: str, node: str, status: str) -> str:
    """Return the state of a guest in HA's current status. HA's states: pve-ha-manager 5.2, Manager.pm."""
    service = outage.manager.services[sid]
    if service.state == "error":
        return "error"
    if service.state == "recovery":
        return "no-node"
    if node in outage.lost:
        if outage.manager.disarmed and service.state != "fence":
            return "disarmed"
        return "frozen" if service.state == "freeze" else "waiting"
    # after a reset, HA's flag is still set from before (seen on PVE 9.2)
    if service.state == "started" and (not service.running or status == "stopped"):
        return "starting"
    if status != "running":
        return "unknown"
    return "restarted" if sid in outage.restarted else "running"


def _wait(outage: OutageFacts, nodes: set[str]) -> float | None:
    """Return the most seconds until HA starts the guests that wait on these nodes; 0 if overdue, None without any."""
    if not nodes:
        return None
    lost_at = [
        outage.last_seen(node) or outage.now for node in {*nodes, outage.manager.master}.intersection(outage.lost)
    ]
    # the fence takes longer if a new master may have to take over first
    same_master = outage.elected is not None and max(outage.elected, outage.quorate_since) < min(lost_at)
    # the most seconds from the loss to the fence
    _, fenced = timing.fenced(master=False if same_master else None, noticed=outage.settles)
    # count from the last loss, or from the return of quorum; then add the LRM's longest delay
    remaining = max(*lost_at, outage.quorate_since) + fenced + ha_timers.STARTED[1] - outage.now
    return max(0.0, ha_timers.ROUND * math.ceil(remaining / ha_timers.ROUND))


def _moment(outage: OutageFacts, at: float) -> str:
    then, now = (datetime.fromtimestamp(epoch, UTC) for epoch in (at, outage.now))
    return f"{then:%H:%M:%S} UTC" if then.date() == now.date() else f"{then:%Y-%m-%d %H:%M:%S} UTC"


def _no_quorum(outage: OutageFacts) -> Iterator[str]:
    """Yield the sentences about the lack of quorum, and about the nodes whose watchdogs are about to reset them."""
    yield f"There is no quorum on {listed(outage.members)}, so no guest can be started or recovered there."
    recent = outage.now - ha_timers.RESET - ha_timers.ROUND  # a node that was last seen earlier has been reset
    if resetting := [node for node in outage.guarded if outage.last_seen(node) > recent]:
        singular = "Unless it returns, {nodes} resets itself by {at}, and its guests stop."
        plural = "Unless it returns, {nodes} reset themselves by {at}, and their guests stop."
        yield about(
            resetting, singular, plural, at=_moment(outage, max(map(outage.last_seen, resetting)) + ha_timers.RESET)
        )


def _node(outage: OutageFacts, node: str, state: str) -> Iterator[str]:
    """Yield the sentences about one lost node: since when it is gone, and whether HA has fenced it."""
    if node in outage.members:
        yield f"{node} is back, but HA is still fencing it."
    elif node in outage.left:
        yield f"{node} has been {state} since {_moment(outage, outage.left[node])}."
    else:
        yield f"{node} is {state}."
        if seen := outage.last_seen(node):
            yield f"HA last heard from it at {_moment(outage, seen)}."
    if node in outage.fenced:
        yield f"HA fenced it at {_moment(outage, outage.fenced[node])}."
    if node in outage.manager.maintenance:
        yield "It is in maintenance."
    if state == "cut off":
        yield "It responds, so check corosync and its network."


def _of_guests(guests: Sequence[GuestNow]) -> Iterator[str]:
    """Yield a sentence for the guests of each node and state. It names them all, because each needs attention."""
    for state, (singular, plural) in _SAID.items():
        for node in sorted({guest.node for guest in guests if guest.state == state}):
            names = [guest.name for guest in guests if (guest.state, guest.node) == (state, node)]
            all_names = listed([", ".join(names[:-1]), names[-1]])
            sentence = plural if len(names) > 1 else singular
            yield sentence.format(guests=all_names, node=node)
    if running := [guest.name for guest in guests if guest.state == "running"]:
        yield about(running, "{guests} is running.", "{guests} are running.")


def _advice_to_wait(outage: OutageFacts, guests: Sequence[GuestNow], wait: float | None) -> Iterator[str]:
    if wait:
        yield f"Wait: HA should begin to start guests within {length(wait)}. Don't unlock, disable or move them."
    elif wait is not None:
        yield "HA takes longer than its timers explain. Read `journalctl -u pve-ha-crm` on the remaining nodes."
    elif sizes := [outage.guests[guest.sid].memory for guest in guests if guest.state == "starting"]:
        yield f"Wait: a start may take up to {length(ha_timers.start_or_stop(max(sizes)))}, plus the guest's boot."


def _ceph(outage: OutageFacts) -> Iterator[str]:
    """Yield the sentences about whether Ceph serves its data, and with how many copies."""
    if (status := outage.ceph) is None:
        return
    pg_states = {word for state in status.pgs for word in state.split("+")}
    sizes = {(pool.min_size, pool.size) for name, pool in outage.pools.items() if name != ".mgr"}
    if not status.told_all or pg_states & {"stale", "unknown"}:
        yield "Ceph doesn't know the state of all its data, so guests on it may hang."
    elif status.inactive:
        yield f"Ceph doesn't serve {status.inactive} of {sum(status.pgs.values())} placement groups: guests may hang."
    elif not pg_states & {"undersized", "degraded"}:
        yield "Ceph reports no missing copy, but may need a minute to notice one."
    elif sizes == {(2, 3)}:  # an active group has min_size, so only here the number is certain
        yield "Ceph serves with 2 of 3 copies."
    else:
        yield "Ceph serves with fewer copies than it should have."
    if pg_states & {"recovering", "backfilling"}:
        yield "It is rebuilding."


def _caution(nodes: dict[str, str], guests: Sequence[GuestNow], *, quorate: bool) -> Iterator[str]:
    """Yield warnings against the manual steps that could make a guest run twice."""
    if not quorate:
        yield "Bring back the missing nodes, the quorum device or their network."
        yield "Never type `pvecm expected` unless the missing nodes are certainly off: guests would run twice."
    elif homes := sorted({guest.node for guest in guests if not guest.ha and nodes.get(guest.node) != "online"}):
        any_home = listed(homes, conjunction="or")
        yield f"Start no guest of {any_home} elsewhere by hand unless that node is certainly off."

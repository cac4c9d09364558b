"""HA's maintenance mode for a node that an update changes: HA recovers no guest to it, and doesn't fence it.

The mode outlasts reboots and daemons' restarts. Sources: pve-ha-manager 5.2, Manager.pm, LRM.pm and CRM.pm.
"""

from collections.abc import Callable
from dataclasses import replace

from pytest_pveha.base.clock import Clock, heed_interrupt
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.faults.maintenance import ask_master
from pytest_pveha.faults.process import RESTART
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.changes import Maintained, Unproven
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.finding import define

SHOWS = 3 * ha_timers.ROUND
"""Seconds in which the master reads a request, and the node's LRM follows it."""

WITHIN = 300.0
"""Seconds in which HA must have done it. A new master may have to wait for the old one's lock."""

_MODE = "maintenance"

STILL_IN_SERVICE = define(
    "update-node-in-service",
    "the emptied node couldn't be put into maintenance with its watchdog disarmed, so it wasn't updated",
    "Run “ha-manager status”, and “journalctl -u pve-ha-crm -u pve-ha-lrm” on the node",
    "unsafe",
)


def enter(changes: OpenChanges, node: str) -> None:
    """Put the node into maintenance. Idempotent.

    Raises:
        SiteError: that failed, or HA has a guest at work there, which it would migrate.
    """
    observer = changes.observer
    if active_guests := _at_work(observer.site.cluster.manager(), node):
        raise SiteError(f"HA would migrate {', '.join(active_guests)} away from {node}")
    changes.open(Maintained(node), *_ignored_guests(changes, node, protects=True))
    observer.site.kept_out = node
    # HA ignores the request while it still shows the maintenance that somebody has just ended
    request = _every(SHOWS, observer.site.clock, lambda: ask_master(observer, node, "enable"))

    def has_entered(observer: Observer) -> Answer:
        manager = observer.site.cluster.manager()
        lrm = manager.lrms.get(node)
        if manager.idle or (manager.nodes.get(node) == _MODE and lrm is not None and lrm.mode == _MODE):
            return yes("it is")
        request()
        saw = f"HA calls {node} {manager.nodes.get(node)}"
        return no(saw) if node in observer.site.cluster.online_nodes() else never(saw)

    _await(Condition(f"{node} is in maintenance", has_entered), observer)


def disarm(observer: Observer, node: str) -> None:
    """Wait until no daemon holds the watchdog of a node in maintenance. Raises SiteError.

    A CRM master keeps its watchdog even in maintenance, so we restart its CRM, which hands the role over.
    """
    site = observer.site
    hand_over = _every(
        SHOWS, site.clock, lambda: site.nodes[node].units.restart("pve-ha-crm", site.clock.deadline(RESTART))
    )

    def is_disarmed(observer: Observer) -> Answer:
        manager = site.cluster.manager()
        is_armed = site.nodes[node].watchdog_has_clients()
        if manager.master == node and (is_armed or manager.services):  # without services, no CRM may take over
            hand_over()
            return no("it is still CRM master")
        return no("its HA daemons still use it") if is_armed else yes("it is")

    _await(Condition(f"the watchdog of {node} is disarmed", is_disarmed), observer)


def leave(changes: OpenChanges, node: str) -> None:
    """End the node's maintenance. Idempotent. Raises SiteError."""
    observer = changes.observer
    ask_master(observer, node, "disable")  # also if HA shows none, because our first request may still be queued
    request = _every(SHOWS, observer.site.clock, lambda: ask_master(observer, node, "disable"), at_once=False)

    def has_left(observer: Observer) -> Answer:
        manager = observer.site.cluster.manager()
        lrm = manager.lrms.get(node)
        if node not in manager.maintenance and not (lrm is not None and lrm.stuck):
            return yes("it has")
        request()
        is_online = node in observer.site.cluster.online_nodes()
        return no(f"{node} is still in maintenance") if is_online else never(f"{node} is offline")

    _await(Condition(f"{node} has left maintenance", has_left), observer)
    changes.open(*_ignored_guests(changes, node, protects=False))
    changes.close(Maintained(node))
    observer.site.kept_out = ""


def is_better_kept_out(changes: OpenChanges, node: str) -> bool:
    """Return whether the node is unproven, and HA has another one for the guests if a second node fails."""
    return Unproven(node) in changes and len(changes.observer.site.nodes) > 2


def keep_ignored(changes: OpenChanges) -> None:
    """Keep HA off the guests that can't leave an unproven node, because it is about to go into maintenance again."""
    for node in _to_keep_out(changes):
        changes.open(*_ignored_guests(changes, node, protects=True))


def keep_unproven_out(changes: OpenChanges) -> None:
    """Leave each unproven node in maintenance. A playbook or our own proof may have ended that."""
    observer = changes.observer
    for node in _to_keep_out(changes):
        with changes.undoing(), observer.tolerating(f"HA may recover guests to {node}", SiteError):
            enter(changes, node)


def _to_keep_out(changes: OpenChanges) -> list[str]:
    return [change.node for change in changes.of(Unproven) if is_better_kept_out(changes, change.node)]


def _at_work(manager: Manager, node: str) -> list[str]:
    return [sid for sid in manager.at_work(node) if manager.services[sid].state != "ignored"]


def _ignored_guests(changes: OpenChanges, node: str, *, protects: bool) -> list[Held]:
    """Return the held HA states of the node's guests whose mark ``protects`` must change, with the new mark.

    These guests can't leave the node. In maintenance, HA would try to migrate them for ever.
    """
    holds = [held for held in changes.of(Held) if held.node == node and held.key == "state"]
    return [replace(held, protects=protects) for held in holds if held.protects != protects]


def _every(seconds: float, clock: Clock, act: Callable[[], object], *, at_once: bool = True) -> Callable[[], None]:
    """Return a function that calls ``act`` at most once in ``seconds``. Without ``at_once``, it waits first."""
    due = clock.deadline(0.0 if at_once else seconds)

    def act_if_due() -> None:
        nonlocal due
        if due.expired():
            heed_interrupt(clock)
            due = clock.deadline(seconds)
            act()

    return act_if_due


def _await(condition: Condition, observer: Observer) -> None:
    try:
        wait_until(condition, WITHIN, observer, every=2.0)
    except (NotMet, CantTell) as error:
        raise SiteError(f"“{condition.name}” did not come true: {error.last_seen}") from error

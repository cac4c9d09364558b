"""Whether the HA manager is ready, its watchdogs stay as they are, and no other work is under way."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.survey import Survey
from pytest_pveha.faults.safety.objections.words import listed
from pytest_pveha.handles.cluster import NOBODY, Manager, RunningTask
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.handles.units import bare

CLOCKS = 1.0
"""Seconds that clocks may differ: the ages of locks and stamps are judged by the nodes' own."""

BUSY = frozenset(
    {
        "vzdump", "qmigrate", "vzmigrate", "migrateall", "qmrestore", "vzrestore", "imgcopy", "move_volume", "resize",
        "cephdestroyosd", "cephcreateosd", "qmclone", "vzclone", "qmsnapshot", "qmrollback", "qmdelsnapshot",
        "vzsnapshot", "vzrollback", "vzdelsnapshot", "qmmove", "startall", "stopall", "suspendall",
    }
)  # fmt: skip
"""Types of task that a fault would harm, or that would distort a measurement."""

IDLE_LOCKS = frozenset({"", "suspended"})
"""Locks of guests that no task is working on: a hibernated guest keeps its lock."""

SETTLED = frozenset({"started", "stopped", "ignored", "disabled"})
"""Service states in which the HA manager has nothing to do. A state that we do not know is none of them."""

GIVEN_UP = "error"
"""The state in which HA does nothing more for a service (pve-ha-manager, Manager.pm)."""


class ManagerSurvey(Survey):
    """What the HA manager and the nodes' daemons are doing."""

    @cached_property
    def armed(self) -> bool | None:
        """Whether HA may fence; None where it does not say, or there is none."""
        return self.site.cluster.armed(self.deadline()) if self.proxmox else None

    @cached_property
    def maintenance(self) -> frozenset[str]:
        """The nodes in maintenance."""
        return self._manager.maintenance

    @cached_property
    def unsettled(self) -> Mapping[str, str]:
        """Each HA service that is on its way, or was given up → its state."""
        return {sid: row.state for sid, row in self._manager.services.items() if row.state not in SETTLED}

    @cached_property
    def tasks(self) -> tuple[RunningTask, ...]:
        return self.site.cluster.running_tasks(self.deadline()) if self.proxmox else ()

    @cached_property
    def clocks(self) -> Mapping[str, ClockOffset]:
        return self.ask_each(self.members(), lambda node: node.clock_offset(self.deadline()))

    @cached_property
    def watchdog_clients(self) -> Mapping[str, bool]:
        """Whether a daemon holds the watchdog open, of each node whose watchdog-mux the fault touches."""
        touched = {node for node, unit in self.reach.act.units if bare(unit) == "watchdog-mux"}
        members = [node for node in self.members() if node.name in touched]
        return self.ask_each(members, lambda node: node.watchdog_has_clients(self.deadline()))

    @cached_property
    def _manager(self) -> Manager:
        return self.site.cluster.manager(self.deadline()) if self.proxmox else NOBODY


def armed(survey: ManagerSurvey, reach: Reach) -> str | None:
    if not survey.proxmox:
        return None
    if survey.armed is None:
        return "HA: whether it is armed cannot be told; is there a CRM master? `ha-manager status`"
    if not survey.armed:
        return "HA is disarmed: nothing would be fenced or recovered; type `ha-manager crm-command arm-ha`"
    return None


def maintenance(survey: ManagerSurvey, reach: Reach) -> str | None:
    # a node that is to fall was emptied for that; a node that we emptied is already counted as taking no guest
    standing = survey.maintenance - reach.nodes - reach.guests.emptied
    if not standing:
        return None
    return (
        f"maintenance: {listed(standing)} is in it, so nothing would be recovered there; "
        f"type `ha-manager crm-command node-maintenance disable NODE`"
    )


def watchdog(survey: ManagerSurvey, reach: Reach) -> str | None:
    for node, unit in sorted(reach.act.units):
        if node in reach.act.resets & reach.nodes:
            continue
        if bare(unit) == "watchdog-mux" and survey.watchdog_clients.get(node) is not False:
            held = "is held open by the HA daemons" if node in survey.watchdog_clients else "may be held open"
            return (
                f"watchdog: that of {node} {held} (/run/watchdog-mux.active), so ending watchdog-mux resets the "
                f"machine; it is never done"
            )
    return None


def busy(survey: ManagerSurvey, reach: Reach) -> str | None:
    locked = {sid: guest for sid, guest in survey.guests.items() if guest.lock not in IDLE_LOCKS}
    busy = [f"{task.type} {task.id} on {task.node}".replace("  ", " ") for task in survey.tasks if task.type in BUSY]
    busy += [f"{sid} is locked ({guest.lock})" for sid, guest in locked.items()]
    busy += [f"{sid} is in HA state {word}" for sid, word in survey.unsettled.items() if word != GIVEN_UP]
    if not busy:
        return None
    forgotten = [
        f"`{'qm' if kind == 'vm' else 'pct'} unlock {number}`"
        for kind, _, number in (sid.partition(":") for sid in sorted(locked))
        if not any(task.id in ("", number) for task in survey.tasks)
    ]
    advice = f", or where no task runs and a lock was left behind type {', '.join(forgotten)}" if forgotten else ""
    return f"under way: {', '.join(sorted(busy))}; wait until that has ended{advice}"


def given_up(survey: ManagerSurvey, reach: Reach) -> str | None:
    given_up = sorted(sid for sid, word in survey.unsettled.items() if word == GIVEN_UP)
    if not given_up:
        return None
    return (
        f"HA: it gave up {', '.join(given_up)} (state {GIVEN_UP}) and would do nothing more for it; repair it, then "
        f"`ha-manager set SID --state disabled`, and `--state started`"
    )


def clocks(survey: ManagerSurvey, reach: Reach) -> str | None:
    unread = sorted(survey.online - survey.clocks.keys())
    if unread:
        return f"clocks: that of {', '.join(unread)} could not be read; repair SSH to it"
    if vague := sorted(node for node, clock in survey.clocks.items() if clock.error > CLOCKS):
        worst = max(survey.clocks[node].error for node in vague)
        return f"clocks: that of {', '.join(vague)} is known to ± {worst:.1f} s only; SSH to it is too slow to tell"
    bounds = {"this machine": (0.0, 0.0)} | {
        node: (clock.offset - clock.error, clock.offset + clock.error) for node, clock in survey.clocks.items()
    }
    first = min(bounds, key=lambda name: bounds[name][1])
    last = max(bounds, key=lambda name: bounds[name][0])
    apart = bounds[last][0] - bounds[first][1]  # without the errors of both readings
    if apart <= CLOCKS:
        return None
    return f"clocks: {last} is ahead of {first} by {apart:.1f} s, more than {CLOCKS:g} s; `chronyc tracking` on both"

"""Which guests would go down, whether they may, and whether the other nodes have room for them."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.survey import MEMORY_SHARE, Survey
from pytest_pveha.faults.safety.objections.words import gib, listed
from pytest_pveha.handles import replication
from pytest_pveha.handles.access import HOW
from pytest_pveha.handles.cluster import GuestRow
from pytest_pveha.handles.node import PROCESSES


class GuestSurvey(Survey):
    """Where guests run, and where HA may start them."""

    @cached_property
    def permitted(self) -> frozenset[str] | None:
        """Guests that may go down; None: all."""
        return self.terms.permitted

    @cached_property
    def never_touch(self) -> frozenset[str]:
        """Guests and nodes that no fault may reach."""
        return self.terms.never_touch

    @cached_property
    def running(self) -> Mapping[str, frozenset[str]]:
        """Node → the guests whose process runs there, by its own process table."""
        return {node: frozenset(processes.ages) for node, processes in self.readings(PROCESSES).items()}

    @cached_property
    def moving(self) -> frozenset[str]:
        """Guests that HA starts elsewhere when their node is lost."""
        resources = self.ha_rules.resources
        return frozenset(sid for sid, row in resources.items() if row.get("state", "started") in ("started", "enabled"))

    @cached_property
    def candidates(self) -> Mapping[str, frozenset[str]]:
        """The only nodes on which a service may run, where a rule says so."""
        return self.ha_rules.candidates()

    @cached_property
    def unplaceable(self) -> Mapping[str, str]:
        """The services under an HA rule that we don't understand, each with the reason."""
        return self.ha_rules.untold()

    @cached_property
    def replicas(self) -> Mapping[str, frozenset[str]]:
        """Each replicated guest of a node that would be lost → the nodes that have a snapshot of its replication.

        The jobs only say what they did. A target may have lost its snapshot since, and a guest may have returned from
        it.
        """
        falling = self.reach.nodes.union(*self.reach.sides)
        numbers = {int(sid.partition(":")[2]): sid for sid, guest in self.guests.items() if guest.node in falling}
        if not numbers or not self.proxmox:
            return {}
        replicated = numbers.keys() & {job.vmid for job in self.site.replication.jobs(self.deadline()).values()}
        if not replicated:
            return {}
        snapshots = self.ask_each(
            self.members(), lambda node: {snapshot.vmid for snapshot in replication.snapshots(node, self.deadline())}
        )
        return {
            numbers[vmid]: frozenset(node for node, vmids in snapshots.items() if vmid in vmids) for vmid in replicated
        }


def hit(guests: Mapping[str, GuestRow], reach: Reach) -> list[GuestRow]:
    """Return the guests that would go down: all that are not known to be stopped."""
    return [
        guest
        for sid, guest in sorted(guests.items())
        if not guest.template and guest.status != "stopped" and (guest.node in reach.nodes or sid in reach.guests.down)
    ]


def evacuated(survey: GuestSurvey, reach: Reach) -> list[GuestRow]:
    """Return the guests that HA moves away from nodes that it is to empty. Guests without HA stay there."""
    on_them = [guest for _, guest in sorted(survey.guests.items()) if guest.node in reach.guests.emptied]
    return [
        guest for guest in on_them if guest.sid in survey.moving and not guest.template and guest.status != "stopped"
    ]


def memory(survey: GuestSurvey, reach: Reach) -> str | None:
    """Place the guests that HA moves, the largest first, each on the node with most room. All must find a place."""
    if reach.quorum.intended:
        return None  # without quorum nothing is taken over; each node starts its own again
    emptied = reach.guests.emptied
    room = {node: survey.free_memory.get(node, 0) for node in sorted(survey.online - reach.nodes - emptied)}
    fallen = {guest.sid: guest for guest in hit(survey.guests, reach) if guest.sid in survey.moving}
    moving = fallen | {guest.sid: guest for guest in evacuated(survey, reach)}
    if not reach.guests.moved_by_operator and (untold := moving.keys() & survey.unplaceable.keys()):
        return f"rules: {survey.unplaceable[min(untold)]}"
    for guest in sorted(moving.values(), key=lambda guest: (-guest.memory, guest.sid)):
        allowed = None if reach.guests.moved_by_operator else survey.candidates.get(guest.sid)
        open_to = [node for node in room if allowed is None or node in allowed]
        if not open_to:
            what = "recover it" if guest.sid in fallen else f"empty {guest.node}"
            return (
                f"rules: {guest.sid} of {guest.node} may run on none of the survivors ({listed(room)}), so HA could "
                f"not {what}; `ha-manager rules config` (PVE 8: `ha-manager groupconfig`) shows what keeps it"
            )
        best = max(open_to, key=lambda node: room[node])
        if guest.memory > room[best]:
            left = ", ".join(f"{node} {gib(room[node])}" for node in open_to)
            return (
                f"memory: the HA guests of {listed(reach.nodes | emptied)} need "
                f"{gib(sum(guest.memory for guest in moving.values()))}; "
                f"largest first, {guest.sid} ({gib(guest.memory)}) fits nowhere any more: {left} left "
                f"({MEMORY_SHARE:.0%} of a node's memory less what is used and placed)"
            )
        room[best] -= guest.memory
    return None


def replicas(survey: GuestSurvey, reach: Reach) -> str | None:
    """HA starts a guest where its rules allow it, with or without a replica (pve-ha-manager 5.2, Manager.pm). A guest
    whose configuration is on a node without its disks can only be moved away by an operator."""
    if reach.quorum.intended or reach.guests.moved_by_operator:
        return None
    for guest in hit(survey.guests, reach):
        if guest.node not in reach.nodes or guest.sid not in survey.moving & survey.replicas.keys():
            continue
        if guest.sid in survey.unplaceable:
            continue  # ``memory`` objects to that
        open_to = survey.online - reach.nodes - reach.guests.emptied
        bare = (open_to & survey.candidates.get(guest.sid, open_to)) - survey.replicas[guest.sid]
        if bare:
            return (
                f"replication: HA may start {guest.sid} of {guest.node} on {listed(bare)}, where no replica of it is; "
                f"wait until its job has run (`pvesr status` on {guest.node})"
            )
    return None


def never_touch(survey: GuestSurvey, reach: Reach) -> str | None:
    touched = {guest.sid for guest in (*hit(survey.guests, reach), *evacuated(survey, reach))}
    guests = reach.guests
    names = sorted(survey.never_touch & {*reach.nodes, *guests.emptied, *guests.down, *guests.hung, *touched})
    if not names:
        return None
    return f"never_touch: {', '.join(names)} would be reached, and `consent.never_touch` names it; move it away"


def bystanders(survey: GuestSurvey, reach: Reach) -> str | None:
    if survey.permitted is None:
        return None
    strangers = [guest.sid for guest in hit(survey.guests, reach) if guest.sid not in survey.permitted]
    if not strangers:
        return None
    return (
        f"guests: {', '.join(strangers)} on {listed(reach.nodes)} would go down, and neither `guests:` names "
        f"{'them' if len(strangers) > 1 else 'it'} nor does `consent.bystanders`; move, name or permit them"
    )


def unseen(survey: GuestSurvey, reach: Reach) -> str | None:
    """A guest that the API does not show to our token could go down unnoticed. A role on the guest's own path, or on
    its pool's, replaces the role that the token has on /vms."""
    nodes = survey.online if reach.guests.hung else reach.nodes
    hidden = sorted(
        f"{sid} on {node}" for node in nodes for sid in survey.running.get(node, ()) if sid not in survey.guests
    )
    if not hidden:
        return None
    return (
        f"guests: {', '.join(hidden)} runs there, and the API does not show it to our token, so nobody can tell "
        f"whether it may be touched; it needs VM.Audit on /vms/NUMBER, too; {HOW}"
    )


def hung(survey: GuestSurvey, reach: Reach) -> str | None:
    """A guest that may not go down may not have its writes hang either."""
    if survey.permitted is None:
        return None
    strangers = sorted(reach.guests.hung - survey.permitted)
    if not strangers:
        return None
    return (
        f"guests: the writes of {', '.join(strangers)} would hang, and neither `guests:` names "
        f"{'them' if len(strangers) > 1 else 'it'} nor does `consent.bystanders`; move, name or permit them"
    )


def paused(survey: GuestSurvey, reach: Reach) -> str | None:
    """A guest that is neither running nor stopped would lose its memory, and cannot be healed."""
    odd = [f"{guest.sid} {guest.status}" for guest in hit(survey.guests, reach) if guest.status != "running"]
    if not odd:
        return None
    return f"guests: {', '.join(odd)} on {listed(reach.nodes)}: that cannot be put back; resume, stop or move it"

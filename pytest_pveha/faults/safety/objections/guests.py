"""Which guests would go down, whether they may, and whether the other nodes have room for them."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import Cause, Objections, objection
from pytest_pveha.faults.safety.objections.survey import Survey
from pytest_pveha.faults.safety.objections.words import gib
from pytest_pveha.handles import replication
from pytest_pveha.handles.access import HOW
from pytest_pveha.handles.capacity import MEMORY_SHARE, unplaced
from pytest_pveha.handles.cluster import GuestRow
from pytest_pveha.handles.node import PROCESSES
from pytest_pveha.terms.finding import Finding, literal
from pytest_pveha.terms.guest_id import GuestId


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
    def unfit(self) -> tuple[Finding, ...]:
        """What the gate found about single guests and nodes."""
        return self.terms.unfit

    @cached_property
    def running(self) -> Mapping[str, frozenset[str]]:
        """Node → the guests whose process runs there, by its own process table."""
        return {node: frozenset(processes.ages) for node, processes in self.readings(PROCESSES).items()}

    @cached_property
    def moving(self) -> frozenset[str]:
        """Guests that HA starts elsewhere when their node is lost."""
        return self.ha_rules.recovered()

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
        numbers = {GuestId.of(sid).vmid: sid for sid, guest in self.guests.items() if guest.node in falling}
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


def touched(survey: GuestSurvey, reach: Reach) -> frozenset[str]:
    """Return the nodes and guests that would go down, be emptied or be moved."""
    guests = (guest.sid for guest in (*hit(survey.guests, reach), *evacuated(survey, reach)))
    return frozenset({*reach.nodes, *reach.guests.emptied, *reach.guests.down, *guests})


def unfit(survey: GuestSurvey, reach: Reach) -> Objections:
    """What the gate found about one guest or node refuses the faults that take it down or move it."""
    if survey.unfit:
        names = touched(survey, reach)
        yield from (finding for finding in survey.unfit if finding.subject in names)


RULE_UNKNOWN = objection(
    "ha-rule-not-understood",
    "we can't tell where HA may start {subject}",
    "Read its rule in `ha-manager rules config`, and report it to us if it is valid",
    Cause.UNKNOWN,
)
NO_NODE = objection(
    "no-node-allowed",
    "HA's rules allow {subject} on none of the nodes that are left without {node} ({survivors})",
    "Allow another node; `ha-manager rules config` (PVE 8: `ha-manager groupconfig`) shows the rule",
)
NO_MEMORY = objection(
    "no-memory-left",
    "no node has enough free memory to take over {subject} of {node}",
    "Stop or shrink guests, or add memory",
)


def memory(survey: GuestSurvey, reach: Reach) -> Objections:
    """Place the guests that HA moves, the largest first, each on the node with most room. All must find a place."""
    if reach.quorum.intended:
        return  # without quorum nothing is taken over; each node starts its own again
    room = {
        node: survey.free_memory.get(node, 0) for node in sorted(survey.online - reach.nodes - reach.guests.emptied)
    }
    fallen = [guest for guest in hit(survey.guests, reach) if guest.sid in survey.moving]
    moving = {guest.sid: guest for guest in (*fallen, *evacuated(survey, reach))}
    by_rules = not reach.guests.moved_by_operator
    untold = sorted(moving.keys() & survey.unplaceable.keys()) if by_rules else []
    yield from (RULE_UNKNOWN(sid, survey.unplaceable[sid]) for sid in untold)
    sizes = {sid: guest.memory for sid, guest in moving.items() if sid not in untold}
    for over in unplaced(sizes, room, survey.candidates if by_rules else None):
        home = moving[over.sid].node
        if not over.left:
            yield NO_NODE(over.sid, node=home, survivors=list(room))
            continue
        left = ", ".join(f"{node} {gib(size)}" for node, size in over.left.items())
        figures = f"it needs {gib(over.size)}; left of {MEMORY_SHARE:.0%} of each node's memory: {left}"
        yield NO_MEMORY(over.sid, figures, node=home, needs=over.size, free=max(over.left.values()))


NO_REPLICA = objection(
    "no-replica-there",
    "HA may start {subject} on {targets}, where it has no replica",
    "Wait until its replication job has run (`pvesr status` on {node}), or add a job for that node",
)


def replicas(survey: GuestSurvey, reach: Reach) -> Objections:
    """HA starts a guest where its rules allow it, with or without a replica (pve-ha-manager 5.2, Manager.pm). A guest
    whose configuration is on a node without its disks can only be moved away by an operator."""
    if reach.quorum.intended or reach.guests.moved_by_operator:
        return
    for guest in hit(survey.guests, reach):
        if guest.node not in reach.nodes or guest.sid not in survey.moving & survey.replicas.keys():
            continue
        if guest.sid in survey.unplaceable:
            continue  # ``memory`` objects to that
        open_to = survey.online - reach.nodes - reach.guests.emptied
        if bare := (open_to & survey.candidates.get(guest.sid, open_to)) - survey.replicas[guest.sid]:
            yield NO_REPLICA(guest.sid, node=guest.node, targets=sorted(bare))


PROTECTED = objection(
    "never-touch",
    "the fault would reach {subject}, which consent.never_touch protects",
    "Move protected guests to a node that isn't tested, or waive the test",
    Cause.RUN,
)


def never_touch(survey: GuestSurvey, reach: Reach) -> Objections:
    yield from map(PROTECTED, sorted(survey.never_touch & (touched(survey, reach) | reach.guests.hung)))


_PERMIT = "Add it to `guests:` or to consent.bystanders in the inventory, or move it away"
BYSTANDER = objection(
    "bystander-would-go-down", "{subject} on {node} would go down, and nobody has permitted that", _PERMIT, Cause.RUN
)


def bystanders(survey: GuestSurvey, reach: Reach) -> Objections:
    if survey.permitted is not None:
        strangers = (guest for guest in hit(survey.guests, reach) if guest.sid not in survey.permitted)
        yield from (BYSTANDER(guest.sid, node=guest.node) for guest in strangers)


HIDDEN = objection(
    "guest-hidden-from-token",
    "{subject} runs on {node}, but our API token can't see it, so we can't tell whether it may be touched",
    f"The token needs VM.Audit on that guest; {literal(HOW)}",
    Cause.RUN,
)


def unseen(survey: GuestSurvey, reach: Reach) -> Objections:
    """A guest that the API does not show to our token could go down unnoticed. A role on the guest's own path, or on
    its pool's, replaces the role that the token has on /vms."""
    for node in sorted(survey.online if reach.guests.hung else reach.nodes):
        yield from (HIDDEN(sid, node=node) for sid in sorted(survey.running.get(node, ())) if sid not in survey.guests)


WOULD_HANG = objection(
    "bystander-would-hang", "the writes of {subject} would hang, and nobody has permitted that", _PERMIT, Cause.RUN
)


def hung(survey: GuestSurvey, reach: Reach) -> Objections:
    """A guest that may not go down may not have its writes hang either."""
    if survey.permitted is not None:
        yield from map(WOULD_HANG, sorted(reach.guests.hung - survey.permitted))


PAUSED = objection(
    "paused-guest-at-risk",
    "{subject} on {node} is {status}, and we could not restore that state after the fault",
    "Resume it, stop it, or move it away",
)


def paused(survey: GuestSurvey, reach: Reach) -> Objections:
    """A guest that is neither running nor stopped would lose its memory, and cannot be healed."""
    for guest in hit(survey.guests, reach):
        if guest.status != "running":
            yield PAUSED(guest.sid, node=guest.node, status=guest.status)

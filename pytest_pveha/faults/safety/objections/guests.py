"""Which guests would go down, whether they may, and whether the other nodes have room for them."""

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.survey import FaultSurvey
from pytest_pveha.handles.cluster.access import HOW
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.node import PROCESSES
from pytest_pveha.handles.storage import replication
from pytest_pveha.observe.failover.model import GuestOutcome, LostParts, failover
from pytest_pveha.observe.failover.obstacles import ties
from pytest_pveha.observe.failover.placement import NOWHERE, places
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.terms.finding import Finding, literal
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.left_out import RULED_OUT


class GuestSurvey(FaultSurvey):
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
    def stay_down(self) -> frozenset[str]:
        """Guests that may stay down until their node is back."""
        return self.terms.stay_down

    @cached_property
    def checked(self) -> frozenset[str]:
        """The guests whose disks and devices the gate judges, at the site's levels."""
        return frozenset(self.site.guests.sids)

    @cached_property
    def safe(self) -> Mapping[str, frozenset[str]]:
        """Guest → the only nodes on which the gate found it to work."""
        return self.terms.safe

    @cached_property
    def shutdown_policy(self) -> str:
        return self.site.cluster.ha_options(self.deadline())["shutdown_policy"]

    @cached_property
    def cluster_state(self) -> ClusterState:
        return ClusterState(self.site)

    def outcomes(self, reach: Reach) -> Mapping[str, GuestOutcome]:
        """Return what becomes of the guests of the nodes that are lost or emptied."""
        loss = LostParts(reach.nodes, reach.guests.emptied, reach.guests.moved_by_operator)
        # HA takes nothing over without quorum, or if the guests will have left (``evacuated``) before the fault
        if reach.quorum.intended or reach.guests.evacuated or not self.proxmox or not loss.nodes | loss.emptied:
            return {}
        if loss not in self._outcomes:
            self._outcomes[loss] = self._failover(loss)
        return self._outcomes[loss]

    @cached_property
    def _outcomes(self) -> dict[LostParts, Mapping[str, GuestOutcome]]:
        return {}

    def _failover(self, loss: LostParts) -> Mapping[str, GuestOutcome]:
        cluster = self.cluster_state
        cluster.read_hardware(cluster.ha.recovered_from(loss.nodes))
        return failover(replace(cluster.state, replicas=lambda sid: self.replicas.get(sid, ())), loss)

    def without_failover(self) -> set[str]:
        """Return the HA guests for which the rules may leave no other node if their own node fails."""
        cluster = self.cluster_state
        return {
            sid
            for node in cluster.online
            for sid, place in places(cluster.ha, [node]).items()
            if NOWHERE in place.nodes
        } & self.moving

    @cached_property
    def replicas(self) -> Mapping[str, frozenset[str]]:
        """Each replicated guest of a node that would be lost → the nodes that have a snapshot of its replication.

        The jobs only say what they did. A target may have lost its snapshot since, and a guest may have returned from
        it.
        """
        lost_nodes = self.reach.nodes.union(*self.reach.sides)
        sid_by_vmid = {GuestId.of(sid).vmid: sid for sid, guest in self.guests.items() if guest.node in lost_nodes}
        if not sid_by_vmid or not self.proxmox:
            return {}
        replicated = sid_by_vmid.keys() & {job.vmid for job in self.site.replication.jobs(self.deadline()).values()}
        if not replicated:
            return {}
        snapshots = self.ask_each(
            self.members(), lambda node: {snapshot.vmid for snapshot in replication.snapshots(node, self.deadline())}
        )
        return {
            sid_by_vmid[vmid]: frozenset(node for node, vmids in snapshots.items() if vmid in vmids)
            for vmid in replicated
        }


def hit(guests: Mapping[str, GuestRow], reach: Reach) -> list[GuestRow]:
    """Return the guests that would go down: all that are not known to be stopped."""
    sids = {sid for sid in reach.guests.down if sid in guests}
    if reach.nodes:
        sids.update(sid for sid, guest in guests.items() if guest.node in reach.nodes)
    reached = (guests[sid] for sid in sorted(sids))
    return [guest for guest in reached if not guest.template and guest.status != "stopped"]


def evacuated(survey: GuestSurvey, reach: Reach) -> list[GuestRow]:
    """Return the guests that HA moves away from nodes that it is to empty. Guests without HA stay there."""
    if not reach.guests.emptied:
        return []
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
    ObjectionKind.UNKNOWN,
)
NO_NODE = objection(
    "no-node-allowed",
    "{subject} would stay down until {node} is back, because HA's rules leave it no other node",
    "If that is intended, write `stay_down: [{stay_down}]` into the inventory's block consent. If not, allow another "
    "node (`ha-manager rules config`; PVE 8: `ha-manager groupconfig`)",
    ObjectionKind.RUN,
)
NO_MEMORY = objection(
    "no-memory-left",
    "{subject} of {node} doesn't fit into the memory of the node on which HA would start it",
    "Stop or shrink guests, or add memory",
)
CANNOT_START = objection(
    "guest-cannot-start",
    "HA may move {subject} of {node} to a node on which it can't start",
    "Move its disks to shared storage, or keep it on suitable nodes with a strict HA rule",
)
FREE_A_DEVICE = "Add a device to that mapping, stop its other user, or keep the guest off that node with an HA rule"
CANNOT_RETURN = objection(
    "guest-cannot-return",
    "HA would move {subject} of {node} to another node, and we couldn't migrate it back",
    "Remove that device or path from the guest, or set its HA state to `ignored`",
)


def takeover(survey: GuestSurvey, reach: Reach) -> Objections:
    """Object for each HA guest of the victims that couldn't start on another node, or of which we can't tell.

    The consent (``stay_down``) can accept only a guest that waits for its own node. Any other would end in state
    ``error``, or take the memory of others.
    """
    outcomes = survey.outcomes(reach)
    unknown_rules = survey.ha_rules.untold() if outcomes and not reach.guests.moved_by_operator else {}
    without_node = {sid for sid, outcome in outcomes.items() if outcome.fate == "no-node"}
    for sid, outcome in sorted(outcomes.items()):
        # we don't understand the guest's HA rule, which matters only if HA recovers it at all
        if sid in unknown_rules and outcome.fate != "not-recovered":
            yield RULE_UNKNOWN(sid, unknown_rules[sid])
        # a node that is only emptied (so not in ``reach.nodes``), or whose shutdown migrates its guests, would wait for
        # this guest for ever
        elif sid in without_node and (outcome.home not in reach.nodes or _shutdown_waits_for_guests(survey, reach)):
            yield RULED_OUT(why=f"{outcome.home} can't be emptied, because HA's rules leave {sid} no other node")
        elif sid in without_node and sid not in survey.stay_down:
            suggested = sorted(survey.stay_down | without_node | survey.without_failover())
            yield NO_NODE(sid, node=outcome.home, stay_down=suggested)
        # ``safe`` has the only nodes on which the guest is known to work; a guest without an entry works on all
        elif unsafe := sorted({*outcome.options} - survey.safe.get(sid, {*outcome.options})):
            yield RULED_OUT(why=f"{sid} is only built for one failure, and may not work on {', '.join(unsafe)}")
        elif outcome.fate == "no-memory":
            yield NO_MEMORY(sid, outcome.why, node=outcome.home)
        elif outcome.taken_device:
            yield CANNOT_START(sid, outcome.taken_device, node=outcome.home).advising(FREE_A_DEVICE)
        # readiness checks judge the inventory's guests (``checked``), and the rule ``replicas`` those without a replica
        elif outcome.fate == "cannot-start" and sid not in survey.checked and not _lacking_replica(survey, outcome):
            yield CANNOT_START(sid, outcome.why, node=outcome.home)
        elif outcome.fate == "restarts" and sid not in survey.checked and (tie := _tie(survey, outcome)):
            yield CANNOT_RETURN(sid, tie, node=outcome.home)


def _tie(survey: GuestSurvey, outcome: GuestOutcome) -> str:
    """Return a device or a path of its node with which the guest can't migrate; empty if it has none."""
    hardware = survey.cluster_state.state.hardware(outcome.sid)
    return next((tie.why for tie in ties(hardware, outcome.home)), "") if hardware else ""


def _shutdown_waits_for_guests(survey: GuestSurvey, reach: Reach) -> bool:
    """Return whether the fault is a shutdown that never ends while the node has an HA guest.

    Source: pve-ha-manager 5.2, LRM.pm, shutdown_request and work.
    """
    is_shutdown = any(privilege == "Sys.PowerMgmt" for _, privilege in reach.act.privileges)
    return is_shutdown and survey.shutdown_policy == "migrate"


def left_down(survey: GuestSurvey, reach: Reach) -> frozenset[str]:
    """Return the guests that no other node may take, and that the consent lets stay down. Nobody waits for them."""
    # a cut that the nodes undo before any watchdog expires takes no guest down
    if reach.act.undone_by or not survey.stay_down:
        return frozenset()
    sides = [replace(reach, nodes=nodes) for nodes in reach.sides] or [reach]
    without_node = set[str]()
    for side in sides:  # a split may cost either side
        without_node |= {sid for sid, outcome in survey.outcomes(side).items() if outcome.fate == "no-node"}
    return survey.stay_down & without_node


NO_REPLICA = objection(
    "no-replica-there",
    "HA may start {subject} on {targets}, where it has no replica",
    "Wait until its replication job has run (`pvesr status` on {node}), or add a job for that node",
)


def replicas(survey: GuestSurvey, reach: Reach) -> Objections:
    """Object if HA may start a replicated guest on a node without its replica. Only an operator could move it back."""
    for sid, outcome in sorted(survey.outcomes(reach).items()):
        if (
            outcome.fate == "cannot-start"
            and (targets := _lacking_replica(survey, outcome))
            and sid not in survey.ha_rules.untold()  # ``takeover`` objects to HA rules that we don't understand
        ):
            yield NO_REPLICA(sid, node=outcome.home, targets=targets)


def _lacking_replica(survey: GuestSurvey, outcome: GuestOutcome) -> list[str]:
    """Return the nodes without a replica on which HA may start the guest; none if it isn't replicated."""
    return [node for node in outcome.options if node not in survey.replicas.get(outcome.sid, outcome.options)]


PROTECTED = objection(
    "never-touch",
    "the fault would reach {subject}, which consent.never_touch protects",
    "Move protected guests to a node that isn't tested, or waive the test",
    ObjectionKind.RUN,
)


def never_touch(survey: GuestSurvey, reach: Reach) -> Objections:
    yield from map(PROTECTED, sorted(survey.never_touch & (touched(survey, reach) | reach.guests.hung)))


_PERMIT = "Add it to `guests:` or to consent.bystanders in the inventory, or move it away"
BYSTANDER = objection(
    "bystander-would-go-down",
    "{subject} on {node} would go down, and nobody has permitted that",
    _PERMIT,
    ObjectionKind.RUN,
)


def bystanders(survey: GuestSurvey, reach: Reach) -> Objections:
    if survey.permitted is not None:
        strangers = (guest for guest in hit(survey.guests, reach) if guest.sid not in survey.permitted)
        yield from (BYSTANDER(guest.sid, node=guest.node) for guest in strangers)


HIDDEN = objection(
    "guest-hidden-from-token",
    "{subject} runs on {node}, but our API token can't see it, so we can't tell whether it may be touched",
    f"The token needs VM.Audit on that guest; {literal(HOW)}",
    ObjectionKind.RUN,
)


def unseen(survey: GuestSurvey, reach: Reach) -> Objections:
    """Object to each guest that the fault could reach, and that runs although the API doesn't show it to our token.

    A role on the guest's own path, or on its pool's, replaces the role that the token has on /vms. Hanging writes may
    reach guests on every node.
    """
    for node in sorted(survey.online if reach.guests.hung else reach.nodes):
        yield from (HIDDEN(sid, node=node) for sid in sorted(survey.running.get(node, ())) if sid not in survey.guests)


WOULD_HANG = objection(
    "bystander-would-hang",
    "the writes of {subject} would hang, and nobody has permitted that",
    _PERMIT,
    ObjectionKind.RUN,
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

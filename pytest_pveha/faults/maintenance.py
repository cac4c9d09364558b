"""Put a node into maintenance, as before work on it."""

from dataclasses import dataclass

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Danger, DeadMan, Effect, Fault, GuestLoss, Reach, Undo
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.verbs import Broken, Faults, in_force, verb
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, all_of, piped, quote
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import ALREADY_DOWN, SITE_UNREADABLE, refusal

ASKING = 30.0
"""Seconds for a request to the master: ha-manager waits up to 10 s for HA's lock before it writes the request
(pve-cluster, Cluster.pm, cfs_lock), and a busy node takes seconds to start it."""


LRM = "pve-ha-lrm"

LOOKS = 4
PAUSE = 30
"""How often, and after how many seconds each, a node's dead-man checks whether its LRM is stuck. The CRM takes the
request in its next round, and may have to be elected first."""


@dataclass(frozen=True, slots=True)
class Maintenance(Fault):
    """Let HA empty a node and keep it empty. It still votes.

    Blast radius: the node's HA guests move away. Undo: end maintenance; the guests move home. If the node wasn't empty
    yet, its LRM stays in maintenance until ``heal_site`` restarts it. Survives reboots.
    Source: ha-manager(1), crm-command node-maintenance; there is no API for it.
    """

    kind = "maintenance"
    family = "maintenance"
    danger = Danger.MAINTENANCE
    prerequisites = Prerequisites()
    effect = Effect.MOVE
    undo = (
        "on any node: ha-manager crm-command node-maintenance disable NODE; and where `ha-manager status` still calls "
        "the LRM of NODE maintenance a minute later, there: systemctl restart pve-ha-lrm"
    )
    takes = 300.0

    node: str
    guests: tuple[str, ...] = ()
    """The node's HA containers. They can't move alive, so they are down for a moment."""

    @property
    def reach(self) -> Reach:
        emptied = frozenset({self.node})
        return Reach(
            frozenset(), costs_membership=False, guests=GuestLoss(down=frozenset(self.guests), emptied=emptied)
        )

    def preflight(self, observer: Observer) -> None:
        view = observer.look()
        if view.manager is None:
            raise refusal(SITE_UNREADABLE, f"the HA manager cannot be asked, so nothing was broken: {view.trouble}")
        state = view.manager.nodes.get(self.node)
        if state != "online":
            raise refusal(
                ALREADY_DOWN, f"HA calls {self.node} {state or 'unknown'}; maintenance begins with a node online"
            )

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let two other nodes end maintenance, in different rooms if possible, and the node itself.

        Only the node itself can restart its LRM if that is stuck.
        """
        nodes = observer.site.nodes
        victim_room = nodes[self.node].room
        others = sorted(nodes - {nodes[self.node]}, key=lambda node: node.room == victim_room)
        end_maintenance = _command(self.node, "disable")
        # on the node itself: end maintenance, then ``LOOKS`` times pause and restart the LRM if it is stuck
        script = (end_maintenance, *(quote("sleep", str(PAUSE)), _restart_stuck_lrm(self.node)) * LOOKS)
        undos = (
            Undo(self.node, script, outlives_reboot=True),
            *(Undo(node.name, (end_maintenance,), outlives_reboot=True) for node in others),
        )
        return DeadMan(undos, min(3, len(undos)))

    def inject(self, observer: Observer) -> None:
        ask_master(observer, self.node, "enable")

    def took_effect(self, observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        state = view.manager.nodes.get(self.node)
        return yes(f"HA calls {self.node} {state}") if state == "maintenance" else no(f"HA calls {self.node} {state}")

    def is_under_way(self, observer: Observer) -> bool:
        """Whether a guest has yet to leave the node."""
        placements = [Placement.of(observer.last(f"service/{sid}")) for sid in observer.site.guests.sids]
        return any(node == self.node and state in ("started", "migrate", "relocate") for state, node in placements)

    def heal(self, observer: Observer) -> None:
        # asked even if HA shows no maintenance: the first request may still be queued, and this one comes after it
        ask_master(observer, self.node, "disable")

    def healed(self, observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        if self.node in view.manager.maintenance or view.manager.nodes.get(self.node) == "maintenance":
            return no(f"{self.node} is still in maintenance")
        return yes(f"HA calls {self.node} {view.manager.nodes.get(self.node)}")


def ask_master(observer: Observer, name: str, verb: str) -> None:
    """Ask HA to ``enable`` or ``disable`` that node's maintenance, from the first node that answers."""
    last_error: SiteError | None = None
    for node in observer.site.nodes:
        try:
            node.act(observer.site.clock.deadline(ASKING), "ha-manager", "crm-command", "node-maintenance", verb, name)
        except SiteError as error:
            last_error = error
            continue
        return
    assert last_error is not None
    raise last_error


@verb
def maintenance(faults: Faults, node: Node, *, at_most: str = "45 min") -> Broken:
    """Keep the node in maintenance."""
    containers = tuple(
        sid for sid in faults.run.site.cluster.manager().at_work(node.name) if GuestId.of(sid).is_container
    )
    return in_force(faults, Maintenance(node.name, containers), [node.name], at_most)


def _restart_stuck_lrm(node: str) -> ShellLine:
    """Return the command that restarts this node's LRM if it is stuck in maintenance.

    ``ha-manager status`` says ``maintenance`` for a stuck LRM, and ``maintenance mode`` while maintenance is requested
    (pve-ha-manager 5.2, API2/HA/Status.pm).
    """
    stuck = piped(quote("ha-manager", "status"), quote("grep", "-qF", f"lrm {node} (maintenance,"))
    return all_of(stuck, quote("systemctl", "restart", LRM))


def _command(node: str, verb: str) -> ShellLine:
    return quote("ha-manager", "crm-command", "node-maintenance", verb, node)

"""Stop or restart a daemon in good order."""

from dataclasses import dataclass

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.expected_log_lines import CUT_OFF, FENCED, NODE_LOST, REJOINED, News
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Effect, Fault, Reach, Undo
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.verbs import Broken, Faults, in_force, verb
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.units import bare
from pytest_pveha.handles.shell import quote
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.packages import SYSTEMD_RUN
from pytest_pveha.terms.refusals import ALREADY_DOWN, SITE_UNREADABLE, TEST_INCOMPLETE, refusal

STOP = 90.0
"""Seconds a unit may take to stop: pve-ha-crm's own limit is 65, and an LRM's workers may take longer."""

NEVER = frozenset({"watchdog-mux"})
"""Stopped while it has clients, it resets the machine, and it will not start again (pve-ha-manager watchdog-mux.c)."""


def is_vital(unit: str) -> bool:
    """Return whether a node leaves the cluster without this unit, so that its watchdog may reset it."""
    return bare(unit) in ("corosync", "pve-cluster")


def serves_logins(unit: str) -> bool:
    """Return whether an SSH login may fail without this unit. Root's authorized keys are in /etc/pve."""
    return bare(unit) in ("pve-cluster", "ssh", "sshd", "ssh.socket", "networking", "dbus", "systemd-logind")


@dataclass(frozen=True, slots=True)
class _ServiceFault(Fault):
    """A fault of one systemd unit. Its undo starts the unit."""

    family = "process"
    danger = Danger.ARMED
    prerequisites = Prerequisites(programs=(SYSTEMD_RUN,))
    effect = Effect.NONE
    undo = "on the node: systemctl start UNIT"
    takes = 240.0

    node: str
    unit: str
    pid: int
    """Its main process before the fault."""

    @property
    def follows_heartbeat(self) -> bool:
        return not serves_logins(self.unit)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the unit runs, and is one that may be stopped."""
        if bare(self.unit) in NEVER:
            raise refusal(
                TEST_INCOMPLETE, f"{self.unit} is never stopped: while it has clients that resets the machine"
            )
        node = observer.site.nodes[self.node]
        try:
            active = node.units.active(self.unit)
        except SiteError as error:
            raise refusal(SITE_UNREADABLE, f"{self.unit} on {self.node} cannot be stopped: {error}") from error
        if not active or not self.pid:
            raise refusal(ALREADY_DOWN, f"{self.unit} on {self.node} does not run; nothing to stop")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return DeadMan.on_every(Undo(self.node, (quote("systemctl", "start", self.unit),)))

    def heal(self, observer: Observer) -> None:
        observer.site.nodes[self.node].units.start(self.unit, observer.site.clock.deadline(STOP))

    def healed(self, observer: Observer) -> Answer:
        node = observer.site.nodes[self.node]
        if not node.units.active(self.unit):
            return no(f"{self.unit} on {self.node} is not active")
        return yes(f"{self.unit} on {self.node} is active")


@dataclass(frozen=True, slots=True)
class ServiceStopped(_ServiceFault):
    """Stop a daemon of one node in good order.

    Blast radius: what that daemon does. Without corosync or pve-cluster, a node with HA guests resets itself. Undo:
    start the daemon; a reboot does, too.
    """

    kind = "service-stopped"
    news = News(on_victims=(*CUT_OFF, "daemon-failed"), anywhere=NODE_LOST, about_victims=FENCED)

    @property
    def reach(self) -> Reach:
        takes_node = is_vital(self.unit)
        return Reach(frozenset({self.node}) if takes_node else frozenset(), costs_membership=takes_node)

    def inject(self, observer: Observer) -> None:
        observer.site.nodes[self.node].units.stop(self.unit, observer.site.clock.deadline(STOP))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the process is missing in the node's process table."""
        if self.pid in observer.site.nodes[self.node].pids():
            return no(f"process {self.pid} of {self.unit} still runs on {self.node}")
        return yes(f"process {self.pid} of {self.unit} is gone on {self.node}")


@verb
def service_stopped(faults: Faults, node: Node, unit: str, *, at_most: str = "20 min") -> Broken:
    """Keep that daemon of the node stopped."""
    pid = node.units.main_pid(unit)
    return in_force(faults, ServiceStopped(node.name, unit, pid), [node.name], at_most)


RESTART = 150.0
"""Seconds a unit may take to restart: an LRM waits for its workers before it ends."""


@dataclass(frozen=True, slots=True)
class ServiceRestarted(_ServiceFault):
    """Restart a daemon of one node, as an update of its package does.

    Blast radius: what that daemon does, for seconds. Without corosync or pve-cluster the node may leave the membership.
    Undo: start the daemon; a reboot does, too.
    """

    kind = "service-restarted"
    is_routine = True

    @property
    def reach(self) -> Reach:
        takes_node = is_vital(self.unit)
        units = frozenset({(self.node, self.unit)})
        return Reach(
            frozenset({self.node}) if takes_node else frozenset(), costs_membership=takes_node, act=Act(units=units)
        )

    def causes(self) -> News:
        return REJOINED if is_vital(self.unit) else self.news

    def inject(self, observer: Observer) -> None:
        with observer.waiting():  # a daemon may take minutes to end
            observer.site.nodes[self.node].units.restart(self.unit, observer.site.clock.deadline(RESTART))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the unit has another main process, by the node's process table."""
        node = observer.site.nodes[self.node]
        new_pid = node.units.main_pid(self.unit)
        running = node.pids()
        if self.pid in running:
            return no(f"process {self.pid} of {self.unit} still runs on {self.node}")
        if new_pid not in running:
            return no(f"no process of {self.unit} runs on {self.node}")
        return yes(f"process {new_pid} of {self.unit} runs on {self.node} instead of {self.pid}")


@verb
def service_restarted(faults: Faults, node: Node, unit: str, *, at_most: str = "20 min") -> Broken:
    """Restart that daemon of the node."""
    pid = node.units.main_pid(unit)
    return in_force(faults, ServiceRestarted(node.name, unit, pid), [node.name], at_most)

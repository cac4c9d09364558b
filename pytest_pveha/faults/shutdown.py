"""Reboot a node or power it off in good order, as for work on it. The shutdown policy decides what its guests do.

The API tells the node, which acts two seconds later (POST /nodes/{node}/status, Sys.PowerMgmt). With the policy
``migrate`` the node stays up until it is empty, without a limit (pve-ha-manager 5.2, LRM.pm).
"""

from collections.abc import Hashable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.expected_log_lines import BOOTS, POWER_LOST, News
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Effect, Fault, Reach
from pytest_pveha.faults.ha_requests import request
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.power_commands import is_member
from pytest_pveha.faults.prerequisites import Prerequisites, at_its_bmc
from pytest_pveha.faults.repair_notes import note_repair
from pytest_pveha.faults.verbs import Broken, Faults, in_force, verb
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import system
from pytest_pveha.handles.shell import all_of, quote
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED, migrations
from pytest_pveha.observe.site_facts.bmc_identity import BMC
from pytest_pveha.observe.site_facts.boots import boot_time
from pytest_pveha.terms.refusals import ALREADY_DOWN, SITE_CHANGING, SITE_UNREADABLE, refusal
from pytest_pveha.terms.tasks import MIGRATIONS

_LONGEST_SHUTDOWN_MINUTES = 45
"""How long an undo timer waits for a node that is still moving its guests away."""

IN_SERVICE = frozenset({"online", "maintenance"})
"""HA's states of a node that is up. One that was emptied first is in maintenance before and after."""

LINGERING = 10.0
"""Seconds after which a node has begun a shutdown that it was told."""

_HOLDING = frozenset({"started", "migrate", "relocate"})


POWER_MANAGEMENT = "Sys.PowerMgmt"
"""The privilege to shut a node down."""


@dataclass(frozen=True, slots=True)
class _Shutdown(Fault):
    """A node goes down in good order, and its guests do what the shutdown policy says."""

    family = "maintenance"

    node: str
    boot_id: str
    """The boot before the fault."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset({self.node}), act=Act(privileges=frozenset({(f"/nodes/{self.node}", POWER_MANAGEMENT)})))

    def took_effect(self, observer: Observer) -> Answer:
        return _going_down(observer, self.node, self.boot_id)

    def healing_marks(self, observer: Observer) -> Iterable[Hashable]:
        return migrations(observer)

    def heal_stalled(self, observer: Observer) -> None:
        _stop_blocking_services(observer, self.node)

    def healed(self, observer: Observer) -> Answer:
        return _back(observer, self.node)


@dataclass(frozen=True, slots=True)
class CleanReboot(_Shutdown):
    """Reboot a node in good order, as after an update.

    Blast radius: the node, and its guests as the shutdown policy says. Undo: none, because the node returns by itself.
    """

    kind = "clean-reboot"
    danger = Danger.MAINTENANCE
    prerequisites = Prerequisites(privileges=(POWER_MANAGEMENT,))
    effect = Effect.REBOOT
    undo = (
        "wait until the node is back, or switch it on if it is off; if a guest keeps it from going down: "
        "ha-manager set SID --state stopped"
    )
    takes = 300.0
    news = News(on_victims=(*BOOTS, "container-killed"), anywhere=("token-late", "link-down"))

    def preflight(self, observer: Observer) -> None:
        _ready(observer, self.node)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Arm nothing: the node returns by itself."""
        return DeadMan.on_every()

    def inject(self, observer: Observer) -> None:
        observer.site.cluster.go_down(self.node, "reboot", observer.site.clock.deadline(READ))

    def is_under_way(self, observer: Observer) -> bool:
        """Whether the node has yet to go down."""
        if not _is_member(observer, self.node) or observer.last(f"boot_id/{self.node}") not in (None, self.boot_id):
            return False
        return observer.boot_id(observer.site.nodes[self.node]) == self.boot_id

    def heal(self, observer: Observer) -> None:
        """Do nothing: a shutdown can't be cancelled."""


@verb
def clean_reboot(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Tell the node to reboot in good order. At the end, wait until it is back."""
    boot_id = victim.boot_id()
    return in_force(faults, CleanReboot(victim.name, boot_id), [victim.name], at_most)


@dataclass(frozen=True, slots=True)
class CleanPowerOff(_Shutdown):
    """Power a node off in good order, as before work on its hardware.

    Blast radius: the node, and its guests as the shutdown policy says. Undo: switch it on at its BMC.
    """

    kind = "clean-power-off"
    danger = Danger.POWER
    prerequisites = Prerequisites(privileges=(POWER_MANAGEMENT,), switched=at_its_bmc)
    effect = Effect.POWER_OFF
    undo = "power the node on at its BMC, once it is off: ipmitool … chassis power on"
    takes = 420.0
    news = POWER_LOST

    def preflight(self, observer: Observer) -> None:
        PowerCut(self.node).preflight(observer)  # the BMC must be able to switch it on again
        _ready(observer, self.node)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let two other nodes wait until it has left the cluster, and then switch it on as after a power cut."""
        switching_on = PowerCut(self.node).dead_man(observer, kept)
        waiting = (all_of(is_member(self.node), quote("sleep", "60")),) * _LONGEST_SHUTDOWN_MINUTES
        undos = tuple(replace(undo, script=(*waiting, *undo.script)) for undo in switching_on.undos)
        return replace(switching_on, undos=undos)

    def inject(self, observer: Observer) -> None:
        observer.site.cluster.go_down(self.node, "shutdown", observer.site.clock.deadline(READ))

    def is_under_way(self, observer: Observer) -> bool:
        return _is_member(observer, self.node)

    def heal(self, observer: Observer) -> None:
        # changes nothing while the chassis is still on; the session repeats it until the node is back
        PowerCut(self.node).heal(observer)


@verb
def clean_power_off(faults: Faults, victim: Node, *, at_most: str = "45 min") -> Broken:
    """Tell the node to power off in good order. At the end, switch it on."""
    boot_id = victim.boot_id()
    return in_force(faults, CleanPowerOff(victim.name, boot_id), [victim.name], at_most)


def _ready(observer: Observer, name: str) -> None:
    """Raise PreflightRefused unless HA calls the node online or in maintenance, and it isn't shutting down."""
    view = observer.look()
    if view.manager is None:
        raise refusal(SITE_UNREADABLE, f"the HA manager cannot be asked, so nothing was broken: {view.trouble}")
    state = view.manager.nodes.get(name)
    if state not in IN_SERVICE:
        raise refusal(
            ALREADY_DOWN, f"HA calls {name} {state or 'unknown'}; what its policy does begins with a node online"
        )
    try:
        state_of_systemd = system.state(observer.site.nodes[name])
    except SiteError as error:
        raise refusal(
            SITE_UNREADABLE, f"whether {name} goes down could not be told, so nothing was broken: {error}"
        ) from error
    if state_of_systemd == system.STOPPING:
        raise refusal(SITE_CHANGING, f"{name} is going down already; wait until it is back")


def _is_member(observer: Observer, name: str) -> bool:
    return observer.last(f"membership/{name}") == "online"


def _going_down(observer: Observer, name: str, boot_id: str) -> Answer:
    """Whether the node is going down, by its own systemd, or is down already."""
    view = observer.look()
    if view.membership is not None and view.membership.online.get(name) is False:
        return yes(f"{name} left the membership")
    node = observer.site.nodes[name]
    state = system.state(node)
    if state == system.STOPPING:
        return yes(f"systemd on {name} says {state}")
    if observer.boot_id(node) != boot_id:
        return yes(f"{name} was rebooted")
    return no(f"systemd on {name} says {state}")


def _stop_blocking_services(observer: Observer, name: str) -> None:
    """Ask HA to stop services that keep the node from going down. ``heal_site`` starts them again.

    A shutdown can't be cancelled, and waits for ever for a guest that can't leave. While one long migration runs,
    this does nothing: it may advance unseen, and the node would wait for it anyway.
    """
    view = observer.look()
    if view.manager is None or view.membership is None or not view.membership.online.get(name):
        return
    node = observer.site.nodes[name]
    blocking_services = _blocking_services(view.manager, name)
    if not blocking_services or system.state(node) != system.STOPPING:
        return
    now = observer.site.clock.now().utc / SECOND
    tasks = [task for task in observer.site.cluster.recent_tasks(now) if task.node == name and task.took is None]
    if any(task.type in MIGRATIONS and now - task.began > STALLED for task in tasks):
        return
    for sid in blocking_services:
        request(observer, sid, "stopped")
        note_repair(observer, f"{sid} keeps {name} from going down, so HA is asked to stop it")


def _blocking_services(manager: Manager, name: str) -> list[str]:
    return sorted(sid for sid, row in manager.services.items() if row.node == name and row.state in _HOLDING)


def _back(observer: Observer, name: str) -> Answer:
    """Whether the node is up, and still is after ``LINGERING`` seconds, when a pending shutdown would have begun."""
    for pause in (0.0, LINGERING):
        observer.pause(pause)
        answer = _up(observer, name)
        if answer.verdict != "yes":
            return answer
    return answer


def _up(observer: Observer, name: str) -> Answer:
    """Whether the node is a member and online, and its LRM guards its services."""
    view = observer.look()
    if view.membership is None or view.manager is None:
        return view.unseen()
    if not view.membership.online.get(name):
        return no(f"{name} is no member{_switched_off(observer, name)}")
    if system.state(observer.site.nodes[name]) == system.STOPPING:
        if left := ", ".join(_blocking_services(view.manager, name)):
            return no(f"{name} is still going down, and waits for {left} to migrate or stop")
        return no(f"{name} is still going down")
    state = view.manager.nodes.get(name)
    if state not in IN_SERVICE:
        return no(f"HA calls {name} {state}")
    lrm = view.manager.lrms.get(name)
    if lrm is None or not view.manager.fresh(name):
        return no(f"the LRM of {name} has not written a fresh stamp")
    placed = sorted(sid for sid, row in view.manager.services.items() if (row.state, row.node) == ("started", name))
    if placed and not lrm.guarded:
        return no(f"the LRM of {name} is {lrm.state}, and does not guard {', '.join(placed)} yet")
    return yes(f"{name} is online, LRM {lrm.state}")


def _switched_off(observer: Observer, name: str) -> str:
    """Return a clause for a message if the node's boot is overdue and its BMC says that it is off; else nothing."""
    clock = observer.site.clock
    bmc = observer.site.nodes[name].bmc
    offline_since = observer.began(f"membership/{name}")
    if (
        bmc is not None
        and offline_since is not None
        and clock.now().mono - offline_since > boot_time(observer, name).allowance * SECOND
    ):
        with suppress(SiteError):
            if not bmc.power_state(clock.deadline(BMC)).on:
                return ", and its BMC says that it is switched off"
    return ""

"""The base class of all faults, the description of what a fault takes away, and a fault's plan in the journal."""

from abc import ABC, abstractmethod
from annotationlib import Format, get_annotations
from collections.abc import Collection, Hashable, Iterable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, dataclass, field, replace
from enum import Enum, IntEnum, auto
from typing import Any, ClassVar, Final

from pytest_pveha.base.extensions import is_named, package_of
from pytest_pveha.faults.expected_log_lines import News
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.handles.bmc import PowerOnly
from pytest_pveha.handles.monitoring import Monitoring
from pytest_pveha.handles.shell import ShellLine
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import FAULT_KINDS
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.logbook.kinds import AboutFault, AlertTarget
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.alerts import DEVICE
from pytest_pveha.terms.refusals import TEST_INCOMPLETE, refusal


@dataclass(frozen=True, slots=True)
class Restoring:
    """A copy of guest ``sid`` that is made from a backup."""

    sid: str
    copy: str
    node: str
    storage: str
    volume: str
    size: int
    """Bytes of the guest's disks in the backup."""
    memory: int
    """Bytes of memory that the copy needs."""


@dataclass(frozen=True, slots=True)
class QuorumLoss:
    """What happens to the cluster's votes, besides the loss of nodes."""

    intended: bool = False
    """Whether the test is about losing quorum."""
    device: bool = False
    """Whether the quorum device's votes are lost."""
    splits: bool = False
    """Whether the cluster splits into parts that keep running but can't reach each other."""

    def plus(self, other: QuorumLoss) -> QuorumLoss:
        """Return both losses together."""
        return QuorumLoss(
            intended=self.intended or other.intended,
            device=self.device or other.device,
            splits=self.splits or other.splits,
        )


@dataclass(frozen=True, slots=True)
class GuestLoss:
    """What happens to guests whose node isn't lost."""

    down: frozenset[str] = frozenset()
    """Guests that go down."""
    hung: frozenset[str] = frozenset()
    """Guests that keep running while their writes hang."""
    emptied: frozenset[str] = frozenset()
    """Nodes that HA empties: they stay members and take no guest."""
    moved_by_operator: bool = False
    """Whether operators move the guests of lost nodes. HA's rules don't bind them."""
    evacuated: bool = False
    """Whether the guests that are on the lost nodes now will have left before the fault."""

    def plus(self, other: GuestLoss) -> GuestLoss:
        """Return both losses together."""
        return GuestLoss(
            down=self.down | other.down,
            hung=self.hung | other.hung,
            emptied=self.emptied | other.emptied,
            moved_by_operator=self.moved_by_operator or other.moved_by_operator,
            evacuated=self.evacuated or other.evacuated,
        )


@dataclass(frozen=True, slots=True)
class CephLoss:
    """What Ceph loses, besides the loss of nodes."""

    osds: frozenset[int] = frozenset()
    mons: frozenset[str] = frozenset()
    """Nodes whose mons are lost."""
    flags: frozenset[str] = frozenset()
    """Flags that the fault sets."""
    degraded: bool = False
    """Whether active faults already cost Ceph copies."""

    def plus(self, other: CephLoss) -> CephLoss:
        """Return both losses together."""
        return CephLoss(
            osds=self.osds | other.osds,
            mons=self.mons | other.mons,
            flags=self.flags | other.flags,
            degraded=self.degraded or other.degraded,
        )


@dataclass(frozen=True, slots=True)
class Act:
    """What injecting the fault involves."""

    units: frozenset[tuple[str, str]] = frozenset()
    """Units that are stopped or restarted: (node, unit)."""
    resets: frozenset[str] = frozenset()
    """Nodes that their own watchdogs are meant to reset. Only there may watchdog-mux end while it has clients."""
    privileges: frozenset[tuple[str, str]] = frozenset()
    """What our API token must be allowed to do: (path, privilege)."""
    undone_by: float = 0.0
    """Seconds after which the nodes undo a short cut, before any watchdog expires; 0 for a fault that may last."""


@dataclass(frozen=True, slots=True)
class Reach:
    """What a fault takes away from the site. The safety checks decide whether the site can spare it."""

    nodes: frozenset[str]
    costs_membership: bool = True
    """Whether corosync must form a new membership."""
    sides: tuple[frozenset[str], ...] = ()
    """The sides of a split in which the cluster decides which side loses. ``nodes`` contains all sides."""
    site_wide: bool = False
    """Whether the fault may take down a whole room. The consent must then grant ``site_reset``."""
    quorum: QuorumLoss = QuorumLoss()
    guests: GuestLoss = GuestLoss()
    ceph: CephLoss = CephLoss()
    act: Act = Act()
    restoring: Restoring | None = None
    """A copy of a guest, which needs space and memory."""

    @property
    def lasting_quorum_loss(self) -> bool:
        """Whether nodes are meant to lose quorum until their watchdogs reset them."""
        return self.quorum.intended and not self.act.undone_by

    def beside(self, others: Iterable[Reach]) -> Reach:
        """Return the combined reach of this fault and other active faults.

        The fields ``act``, ``restoring`` and ``site_wide`` keep this fault's values.
        """
        total = self
        for other in others:
            ceph = total.ceph.plus(other.ceph)
            # an active fault that has taken nodes or OSDs has already cost Ceph copies
            if other.nodes or other.ceph.osds:
                ceph = replace(ceph, degraded=True)
            total = replace(
                total,
                nodes=total.nodes | other.nodes,
                costs_membership=total.costs_membership or other.costs_membership,
                sides=_combined_sides(total, other),
                quorum=total.quorum.plus(other.quorum),
                guests=total.guests.plus(other.guests),
                ceph=ceph,
            )
        return total


def _combined_sides(first: Reach, second: Reach) -> tuple[frozenset[str], ...]:
    """Return every set of nodes that two faults may take down together; empty if both have fixed victims."""
    if not first.sides and not second.sides:
        return ()
    combinations = []
    for first_side in first.sides or (first.nodes,):
        for second_side in second.sides or (second.nodes,):
            combinations.append(first_side | second_side)
    return tuple(combinations)


class Danger(IntEnum):
    """The order in which several open faults are healed: the most dangerous first."""

    POWER = 0
    NETWORK = 1
    ARMED = 2
    MAINTENANCE = 3
    CEPH_FLAGS = 4
    GUESTS = 5
    STORAGE = 6
    FILES = 7


class Effect(Enum):
    """What a fault does to the guests of its target, on a cluster that works as it should."""

    NONE = auto()
    CRASH = auto()
    """The guests crash."""
    RESET = auto()
    """The guests crash if the fault lasts until a watchdog resets their node."""
    REBOOT = auto()
    """The node reboots cleanly. HA's shutdown policy decides what happens to HA guests."""
    POWER_OFF = auto()
    """Like ``REBOOT``, but the node stays off for a while."""
    MOVE = auto()
    """HA moves its guests to other nodes."""
    OFFLINE = auto()
    """The guests keep running, but can't be reached."""
    DISKS_HANG = auto()
    """The guests keep running, but their Ceph disks may hang until the fault is healed."""


@dataclass(frozen=True, slots=True)
class Undo:
    """A script with which one node undoes a fault if the test machine dies."""

    node: str
    script: tuple[ShellLine, ...]
    """Shell commands, one a line, that are correct in any state."""
    outlives_reboot: bool = False
    """Whether the fault outlives a reboot, so that the undo must, too."""
    secret: str = field(default="", repr=False)
    """Content of a file beside the script that only root can read."""
    more: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    """Further secrets: (ending of the file, content)."""
    checks: tuple[tuple[tuple[str, ...], ...], ...] = ()
    """Groups of commands that only read. One of each group must succeed, or the node couldn't run the script."""


@dataclass(frozen=True, slots=True)
class DeadMan:
    """The undo scripts of a fault. Before the fault, ``needed`` nodes must have a timer for theirs, tried in order."""

    undos: tuple[Undo, ...]
    needed: int

    @classmethod
    def on_every(cls, *undos: Undo) -> DeadMan:
        """Return a dead-man for which every one of these nodes must start its undo timer before the fault."""
        return cls(undos, len(undos))


FAULTS: Final[dict[str, type[Fault]]] = {}
"""Class name, which is the fault's type in journals → class. Import ``catalogue`` to have all of them."""


class Fault(ABC):
    """A way to break something.

    Each is a frozen dataclass with slots, whose fields suffice to heal it from the journal. A class with a ``kind``
    registers itself. Suites call the function beside it that has the decorator ``verbs.verb``.
    """

    __slots__ = ()

    kind: ClassVar[str]
    """The fault's name in journals, marks and plans, such as ``power-cut``."""

    family: ClassVar[str]
    """The word that ``consent.faults`` must list, such as ``power``."""

    danger: ClassVar[Danger]
    """Decides the order of healing if several faults are active."""

    undo: ClassVar[str]
    """Tells an operator how to heal the fault by hand."""

    prerequisites: ClassVar[Prerequisites] = Prerequisites()
    """The programs and privileges that the fault needs. ``pveha check`` and plans check them beforehand."""

    takes: ClassVar[float] = 600.0
    """Seconds that a test with this fault usually takes. Plans use it if the test's marker has no ``expected``."""

    news: ClassVar[News] = News()
    """The lines that the fault causes in the nodes' logs. They don't count as harm."""

    may_reset: ClassVar[bool] = False
    """Whether the victim's own watchdog may reset it. Its BMC's log may show that, too."""

    stalls_ceph: ClassVar[bool] = False
    """Whether the fault may stall the writes of all guests on Ceph, although no node goes down."""
    spares_guests: ClassVar[bool] = False
    """Whether all guests must keep running. Otherwise a plan lists the target's guests as going down."""

    effect: ClassVar[Effect] = Effect.CRASH
    """What a plan counts for the target's guests. It is ignored with ``spares_guests``, and for storage and restore
    faults that reset no node."""

    hits: ClassVar[str] = "node"
    """The name of the field with the fault's target: ``node``, ``nodes``, ``sid`` (a guest), ``storage`` or ``switch``.
    It is empty if the target is the whole site."""

    proves: ClassVar[str] = ""
    """The kind that this fault stands in for in the results; empty if it counts under its own kind."""

    means: ClassVar[str] = ""
    """What takes the victim's power: ``bmc``, ``pdu`` or ``operator``; or ``isolation``, which stands in for that."""

    bites_when_seen: ClassVar[bool] = False
    """Whether the fault begins only when ``took_effect`` sees it. Other faults begin at ``inject``, even if their
    first sign, such as a new membership after a cut, comes seconds later."""

    ends_feeding: ClassVar[bool] = False
    """Whether the victim no longer feeds its watchdog once the fault took effect."""

    alert_topic: ClassVar[str] = ""
    """The broken part of a node that an alert must name (``terms.alerts.TOPICS``); empty for a whole node."""

    is_routine: ClassVar[bool] = False
    """Whether the fault is planned work, which needs no alert. Maintenance and restore faults always are."""

    is_fleeting: ClassVar[bool] = False
    """Whether the site repairs the fault within seconds, so that a missing alert proves nothing."""

    is_background: ClassVar[bool] = False
    """Whether the fault takes nothing away, and only accompanies the test's main fault, as a load does."""

    def __init_subclass__(cls) -> None:
        """Register a subclass that has a ``kind``. Raise ValueError if its name is taken or an attribute is wrong."""
        if not hasattr(cls, "kind"):
            return
        for name, other in FAULTS.items():
            if (other.__module__, other.__qualname__) == (cls.__module__, cls.__qualname__):
                continue  # a dataclass with slots creates its class a second time
            if name == cls.__name__ or other.kind == cls.kind:
                raise ValueError(f"{cls.__name__} ({cls.kind}): {other.__module__}.{name} has that name already")
        if cls.family not in FAULT_KINDS:
            raise ValueError(f"{cls.__name__}: no consent grants family {cls.family!r}; use {', '.join(FAULT_KINDS)}")
        if cls.hits and not any(cls.hits in get_annotations(base, format=Format.STRING) for base in cls.__mro__):
            raise ValueError(f"{cls.__name__}: hits = {cls.hits!r} names none of its fields")
        FAULTS[cls.__name__] = cls

    @property
    @abstractmethod
    def reach(self) -> Reach:
        """The nodes, guests, votes and OSDs that the fault takes away."""

    @property
    def migrates_vms(self) -> bool:
        """Whether it is planned work during which VMs keep running, until they migrate or are shut down."""
        return self.family == "maintenance" and self.may_move_guests

    @property
    def may_move_guests(self) -> bool:
        """Whether HA may migrate running guests because of this fault. Otherwise healing undoes no migration."""
        return bool(self.reach.nodes or self.reach.guests.emptied) or self.effect is Effect.MOVE

    @property
    def follows_heartbeat(self) -> bool:
        """Whether the nodes undo the fault five minutes after our last sign of life, and not only at its time limit.

        That needs SSH logins on them during the fault. We don't know whether an extension's fault allows those.
        """
        return type(self).__module__.startswith("pytest_pveha.")

    def least_undo_delay(self, observer: Observer) -> float:
        """Return the seconds after the fault in which its undo could do harm, so that the nodes must wait longer."""
        return 0.0

    def may_take_nics(self, nics: Collection[str]) -> bool:
        """Return whether a fault that takes cables may affect a bridge that goes over these NICs."""
        return True

    def takes_address(self, site: Site, address: str) -> bool:
        """Return whether the fault is known to cut that address of a node off, so that we can't probe from it."""
        return False

    def beyond(self, consent: Consent) -> str:
        """Return why the fault exceeds a consent that grants its family and target; empty if it doesn't."""
        return ""

    def summon(self, observer: Observer) -> None:
        """If the fault needs an operator, ask them to get ready. Raise PreflightRefused if they don't."""
        return

    def causes(self) -> News:
        """Return the log lines that this fault causes; by default ``news``."""
        return self.news

    @abstractmethod
    def preflight(self, observer: Observer) -> None:
        """Raise PreflightRefused if the fault isn't possible or safe now. Changes nothing."""

    @abstractmethod
    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Return the scripts with which nodes undo the fault if the test machine dies.

        Args:
            kept: the path of the fault's files on a node, without ending. ``Undo.secret`` is in ``{kept}.secret``.
        """

    def watching(self, observer: Observer) -> AbstractContextManager[None]:
        """Return a context manager for the fault's own watchers. It is open from before ``inject`` until ``heal``."""
        return nullcontext()

    @abstractmethod
    def inject(self, observer: Observer) -> None:
        """Break the target, without waiting for the effect."""

    @abstractmethod
    def took_effect(self, observer: Observer) -> Answer:
        """Check that the target is broken, by another path than ``inject`` used."""

    def is_under_way(self, observer: Observer) -> bool:
        """Return whether the fault has only begun, so that the site still looks as before. Uses the latest poll."""
        return False

    def awaits_confirmation(self, observer: Observer) -> bool:
        """Return whether the victim looks broken, and only a slow device, such as its BMC, has yet to confirm it."""
        return False

    @abstractmethod
    def heal(self, observer: Observer) -> None:
        """Undo the fault. Idempotent, and correct even if ``inject`` never ran."""

    @abstractmethod
    def healed(self, observer: Observer) -> Answer:
        """Check on the site that the fault is undone."""

    def healing_marks(self, observer: Observer) -> Iterable[Hashable]:
        """Return values that change while a slow undo makes progress. We keep waiting as long as new ones appear."""
        return ()

    def heal_stalled(self, observer: Observer) -> None:
        """Force the undo. This is called after ``heal`` once ``healing_marks`` has long shown no progress."""
        return


def params(fault: Fault) -> dict[str, Any]:
    """Return the fields from which ``pveha heal`` creates the fault again."""
    return asdict(fault)  # type: ignore[call-overload, no-any-return]


def planned(fault: Fault, site: Site | None = None) -> dict[str, Any]:
    """Return the fault's data for the journal's plan line, which suffices to heal and to judge it.

    Raises:
        PreflightRefused: ``pveha heal`` wouldn't find the fault's class.
    """
    module = type(fault).__module__
    is_built_in = module.startswith("pytest_pveha.")
    if not is_built_in and not is_named(module):
        raise refusal(
            TEST_INCOMPLETE,
            f"the fault {fault.kind} is defined in {module}, where `pveha heal` would not find it after a crash; "
            f"define it with shell_fault(), or install a package that names this module under the entry point group "
            f"pytest_pveha",
        )
    plan = {
        "type": type(fault).__name__,
        "params": params(fault),
        "undo": {"by_hand": fault.undo},
        "about": about(fault, site),
    }
    package = package_of(module)
    if package:
        plan["package"] = package
    return plan


def about(fault: Fault, site: Site | None = None) -> dict[str, Any]:
    """Describe the fault for the judge, which reads only the journal and doesn't know the faults' classes."""
    reach = fault.reach
    targets = _targets(fault)
    # A fault may reach more nodes than it aims at. Those others count as lost only if they are seen to reset.
    lost_nodes = reach.nodes.intersection(targets) or reach.nodes

    # both sets get guests and nodes: those that go down, and those that only stall
    down = reach.guests.down
    hung = reach.guests.hung
    if reach.act.undone_by:  # a short cut, which the nodes undo by that time, ends before any of them is reset
        hung |= lost_nodes
    else:
        down |= lost_nodes

    means = fault.means
    if means == "bmc" and site and _use_fence_agents(site, lost_nodes):
        means = "fence-agent"

    alert = None
    if site and site.monitoring and not fault.is_background:
        alert = _expected_alert(fault, targets, site.monitoring)

    return AboutFault(
        proves=fault.proves or fault.kind,
        means=means,
        of=targets,
        down=sorted(down),
        hung=sorted(hung),
        bites_when_seen=fault.bites_when_seen,
        ends_feeding=fault.ends_feeding,
        restores=reach.restoring.sid if reach.restoring else None,
        alert=alert,
        background=fault.is_background,
    ).to_json()


def _targets(fault: Fault) -> list[str]:
    """Return the names of the nodes, guest, storage or switch that the fault is aimed at."""
    if not fault.hits:
        return ["the site"]
    target = getattr(fault, fault.hits)
    if isinstance(target, str):
        return [target]
    return list(target)


def _expected_alert(fault: Fault, targets: list[str], monitoring: Monitoring) -> AlertTarget:
    """Return what an alert must name to count for this fault, and whether the site must raise one.

    The inventory decides whether an alert is needed. If it doesn't name the fault, all but planned work needs one.
    """
    subjects = {*targets, *fault.reach.nodes}
    if fault.reach.quorum.device:
        subjects.add(DEVICE)

    # If only a part of a node breaks, an alert must name both the node and that topic.
    partly_broken_nodes: set[str] = set()
    if fault.alert_topic:
        partly_broken_nodes.update(getattr(fault, "nodes", ()))
        if fault.hits == "node":
            partly_broken_nodes.update(targets)

    alerts_in_inventory = None
    for key in (fault.kind, fault.proves, type(fault).__name__):  # the inventory names a shell fault by its type
        if key in monitoring.expect:
            alerts_in_inventory = monitoring.expect[key]
            break
    if alerts_in_inventory is None:
        is_planned_work = fault.is_routine or fault.family in ("maintenance", "restore")
        is_needed = not is_planned_work
    else:
        is_needed = bool(alerts_in_inventory)

    duration = fault.reach.act.undone_by or None  # only a short cut has a known duration
    if fault.is_fleeting:  # the site repairs it within seconds
        duration = 0.0

    return AlertTarget(
        subjects=sorted(subjects - partly_broken_nodes),
        nodes=sorted(partly_broken_nodes),
        topic=fault.alert_topic,
        alerts=alerts_in_inventory or (),
        needed=is_needed,
        lasts=duration,
    )


def _use_fence_agents(site: Site, nodes: Iterable[str]) -> bool:
    """Return whether all these nodes are switched by a fence agent instead of a BMC."""
    return all(isinstance(site.nodes[name].bmc, PowerOnly) for name in nodes)

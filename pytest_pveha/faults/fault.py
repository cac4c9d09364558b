"""What a fault is: data that suffices to inject it, to heal it repeatedly, and to check both."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Hashable, Iterable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, astuple, dataclass, field, replace
from enum import Enum, IntEnum, auto
from functools import reduce
from inspect import get_annotations
from itertools import product
from operator import or_
from typing import Any, ClassVar, Final, TypeVar

from pytest_pveha.extensions import is_named, package_of
from pytest_pveha.faults.news import News
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.handles.bmc import PowerOnly
from pytest_pveha.handles.monitoring import Monitoring
from pytest_pveha.handles.shell import ShellLine
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import FAULT_KINDS
from pytest_pveha.inventory.people import Consent
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.observer import Observer
from pytest_pveha.record.kinds import AboutFault, AlertTarget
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
    """Bytes of its disks in the backup."""
    memory: int
    """Bytes of memory that it needs."""


@dataclass(frozen=True, slots=True)
class QuorumLoss:
    """What happens to the cluster's votes, besides the loss of nodes."""

    intended: bool = False
    """Whether the test is about losing quorum."""
    device: bool = False
    """Whether the quorum device's votes are lost."""
    splits: bool = False
    """Whether both parts go on running, and don't hear each other."""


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


@dataclass(frozen=True, slots=True)
class Act:
    """How the fault is made."""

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
    """What a fault takes away. Each family of objections asks for its part."""

    nodes: frozenset[str]
    costs_membership: bool = True
    """Whether corosync must form a new membership."""
    sides: tuple[frozenset[str], ...] = ()
    """The parts of the cluster if the cluster itself decides which part is lost. ``nodes`` contains all of them."""
    site_wide: bool = False
    """Whether it takes a whole room, or could: consent must include a reset of the site."""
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
        """Return what this fault and those others take away together.

        How the fault is made, what it restores and the consent that it needs stay its own.
        """
        whole = self
        for other in others:
            degraded = CephLoss(degraded=bool(other.nodes or other.ceph.osds))
            whole = replace(
                whole,
                nodes=whole.nodes | other.nodes,
                costs_membership=whole.costs_membership or other.costs_membership,
                sides=_sides(whole, other),
                quorum=_together(whole.quorum, other.quorum),
                guests=_together(whole.guests, other.guests),
                ceph=_together(whole.ceph, other.ceph, degraded),
            )
        return whole


def _sides(first: Reach, second: Reach) -> tuple[frozenset[str], ...]:
    """Return each combination of nodes that both faults may take; nothing if neither leaves it to the cluster."""
    if not first.sides and not second.sides:
        return ()
    pairs = product(first.sides or (first.nodes,), second.sides or (second.nodes,))
    return tuple(one_side | other_side for one_side, other_side in pairs)


Loss = TypeVar("Loss", QuorumLoss, GuestLoss, CephLoss)


def _together(*losses: Loss) -> Loss:
    """Return a loss whose fields are the union of those losses' fields."""
    values = zip(*(astuple(loss) for loss in losses), strict=True)
    return type(losses[0])(*(reduce(or_, parts) for parts in values))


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
    """They stop uncleanly."""
    RESET = auto()
    """They stop uncleanly if the fault lasts until a watchdog resets their node."""
    REBOOT = auto()
    """Their node shuts down and returns at once. HA's shutdown policy decides about HA guests."""
    POWER_OFF = auto()
    """The same for a node that stays off for a while."""
    MOVE = auto()
    """HA moves those that it manages to other nodes."""
    OFFLINE = auto()
    """They run on, and nobody reaches them."""
    DISKS_HANG = auto()
    """They run on, and may lose their way to Ceph until the fault is healed."""


@dataclass(frozen=True, slots=True)
class Undo:
    """What a node does by itself if we died."""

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
    """Undos for nodes. Before the fault, ``needed`` of them must be armed, the first ones if possible."""

    undos: tuple[Undo, ...]
    needed: int

    @classmethod
    def on_every(cls, *undos: Undo) -> DeadMan:
        """Return a dead-man that needs all these undos."""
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
    """Its name in journals, marks and plans, such as ``power-cut``."""

    family: ClassVar[str]
    """What consent must grant for it, such as ``power``."""

    danger: ClassVar[Danger]
    """When it is healed if several faults are open."""

    undo: ClassVar[str]
    """How an operator heals it by hand."""

    prerequisites: ClassVar[Prerequisites] = Prerequisites()
    """What it needs of the nodes and of our token. ``pveha check`` and plans ask that beforehand."""

    takes: ClassVar[float] = 600.0
    """Seconds that a test with it usually takes, for plans if the test doesn't say."""

    news: ClassVar[News] = News()
    """Lines in the nodes' journals that it causes, and that are no harm."""

    may_reset: ClassVar[bool] = False
    """Whether the victim's own watchdog may reset it. Its BMC's log may show that, too."""

    stalls_ceph: ClassVar[bool] = False
    """Whether it may hold up the writes of all guests on Ceph, although it takes no node away."""
    spares_guests: ClassVar[bool] = False
    """Whether all guests are meant to run on, whatever its arguments. Otherwise a plan lists those of its target."""

    effect: ClassVar[Effect] = Effect.CRASH
    """What a plan counts for these guests, unless the fault spares them or its family is storage or restore."""

    hits: ClassVar[str] = "node"
    """The field that names what it hits: ``node``, ``nodes``, a guest (``sid``), a ``storage`` or a ``switch``; empty
    for the whole site."""

    proves: ClassVar[str] = ""
    """The kind of fault that it also proves, by other means; empty for its own."""

    means: ClassVar[str] = ""
    """What takes the victim's power: ``bmc``, ``pdu`` or ``operator``; or ``isolation``, which stands in for that."""

    bites_when_seen: ClassVar[bool] = False
    """Whether it takes effect some time after ``inject``, when ``took_effect`` sees it. Other faults take effect at
    once, even if the sign of it, such as a new membership after a cut, comes seconds later."""

    ends_feeding: ClassVar[bool] = False
    """Whether the victim no longer feeds its watchdog once the fault took effect."""

    alert_topic: ClassVar[str] = ""
    """If it breaks only a part of its nodes, what an alert must name besides a node: one of ``terms.alerts.TOPICS``."""

    is_routine: ClassVar[bool] = False
    """Whether it is planned work, which needs no alert. So are all faults of the families maintenance and restore."""

    is_fleeting: ClassVar[bool] = False
    """Whether the site undoes it within seconds, so that a missing alert proves nothing."""

    is_background: ClassVar[bool] = False
    """Whether it takes nothing away, and only accompanies the fault that a test is about, as a load does."""

    def __init_subclass__(cls) -> None:
        if not hasattr(cls, "kind"):
            return
        for name, other in FAULTS.items():
            # a dataclass with slots creates its class a second time
            same = (other.__module__, other.__qualname__) == (cls.__module__, cls.__qualname__)
            if not same and (name == cls.__name__ or other.kind == cls.kind):
                raise ValueError(f"{cls.__name__} ({cls.kind}): {other.__module__}.{name} has that name already")
        if cls.family not in FAULT_KINDS:
            raise ValueError(f"{cls.__name__}: no consent grants family {cls.family!r}; use {', '.join(FAULT_KINDS)}")
        if cls.hits and not any(cls.hits in get_annotations(base) for base in cls.__mro__):
            raise ValueError(f"{cls.__name__}: hits = {cls.hits!r} names none of its fields")
        FAULTS[cls.__name__] = cls

    @property
    @abstractmethod
    def reach(self) -> Reach:
        """What it takes away. The interlock checks whether the site can spare that."""

    def beyond(self, consent: Consent) -> str:
        """Say why this consent doesn't suffice although it grants the family and the target; empty if it does."""
        return ""

    def summon(self, observer: Observer) -> None:
        """Ask the operator whom the fault needs to be ready. Called first, because that takes a while.

        Raises:
            PreflightRefused: the operator isn't ready.
        """
        return

    def causes(self) -> News:
        """Return the log lines that this fault causes; by default ``news``."""
        return self.news

    @abstractmethod
    def preflight(self, observer: Observer) -> None:
        """Raise PreflightRefused if the fault isn't possible or safe now. Changes nothing."""

    @abstractmethod
    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Return what nodes do by themselves if we died. An undo's ``secret`` is in the file ``kept`` + ``.secret``."""

    def watching(self, observer: Observer) -> AbstractContextManager[None]:
        """Return what measures or guards the fault besides the sentinel, from before ``inject`` until ``heal``."""
        return nullcontext()

    @abstractmethod
    def inject(self, observer: Observer) -> None:
        """Break it, without waiting for the effect."""

    @abstractmethod
    def took_effect(self, observer: Observer) -> Answer:
        """Whether the fault took effect, checked by another path than ``inject`` used."""

    def awaits_confirmation(self, observer: Observer) -> bool:
        """Whether the victim shows the effect, and only a device that may be late hasn't confirmed it yet."""
        return False

    @abstractmethod
    def heal(self, observer: Observer) -> None:
        """Undo the fault. Idempotent, and correct even if ``inject`` never ran."""

    @abstractmethod
    def healed(self, observer: Observer) -> Answer:
        """Whether the fault is undone, as seen on the site."""

    def healing_marks(self, observer: Observer) -> Iterable[Hashable]:
        """Return how far the work has come that the undo waits for. Healing goes on while there are new marks."""
        return ()

    def heal_stalled(self, observer: Observer) -> None:
        """Do what only stalled work justifies. Called after ``heal`` once there has been no new mark for long."""
        return


def params(fault: Fault) -> dict[str, Any]:
    """Return the fault's fields for the plan."""
    return asdict(fault)  # type: ignore[call-overload, no-any-return]


def planned(fault: Fault, site: Site | None = None) -> dict[str, Any]:
    """Return the fault's data for the journal's plan line, which suffices to heal and to judge it.

    Raises:
        PreflightRefused: ``pveha heal`` wouldn't find the fault's class.
    """
    module = type(fault).__module__
    if module.partition(".")[0] != __name__.partition(".")[0] and not is_named(module):
        raise refusal(
            TEST_INCOMPLETE,
            f"the fault {fault.kind} is defined in {module}, where `pveha heal` would not find it if we died; install "
            f"it with a package that names this module under the entry point group pytest_pveha",
        )
    package = package_of(module)
    return {
        "type": type(fault).__name__,
        "params": params(fault),
        "undo": {"by_hand": fault.undo},
        "about": about(fault, site),
        **({"package": package} if package else {}),
    }


def about(fault: Fault, site: Site | None = None) -> dict[str, Any]:
    """Return what the judge needs to know about the fault, because it reads only the journal."""
    hit = getattr(fault, fault.hits) if fault.hits else "the site"
    of, reach = [hit] if isinstance(hit, str) else list(hit), fault.reach
    restoring, background = reach.restoring, fault.is_background
    nodes = reach.nodes.intersection(of) or reach.nodes  # of others that it may take, only a reset shows that it did
    return AboutFault(
        proves=fault.proves or fault.kind,
        means="fence-agent" if fault.means == "bmc" and site and _have_agents(site, nodes) else fault.means,
        of=of,
        down=sorted(reach.guests.down | (frozenset() if reach.act.undone_by else nodes)),
        hung=sorted(reach.guests.hung | (nodes if reach.act.undone_by else frozenset())),
        bites_when_seen=fault.bites_when_seen,
        ends_feeding=fault.ends_feeding,
        restores=None if restoring is None else restoring.sid,
        alert=_alert_target(fault, of, site.monitoring) if site and site.monitoring and not background else None,
        background=background,
    ).to_json()


def _alert_target(fault: Fault, of: Iterable[str], monitoring: Monitoring) -> AlertTarget:
    reach = fault.reach
    hit = {*of, *reach.nodes, *[DEVICE] * reach.quorum.device}
    nodes = {*getattr(fault, "nodes", ()), *(of if fault.hits == "node" else ())} if fault.alert_topic else set()
    named = monitoring.expect.get(fault.kind, monitoring.expect.get(fault.proves))
    routine = fault.is_routine or fault.family in ("maintenance", "restore")
    return AlertTarget(
        subjects=sorted(hit - nodes),
        nodes=sorted(nodes),
        topic=fault.alert_topic,
        alerts=named or (),
        needed=not routine if named is None else bool(named),
        lasts=0.0 if fault.is_fleeting else reach.act.undone_by or None,
    )


def _have_agents(site: Site, nodes: Iterable[str]) -> bool:
    """Return whether a fence agent takes the place of the BMC of each of these nodes."""
    return all(isinstance(site.nodes[name].bmc, PowerOnly) for name in nodes)

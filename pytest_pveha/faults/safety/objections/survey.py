"""What several families of objections ask the site before a fault. Every answer is kept for the others."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property

from pytest_pveha.base.clock import READ, Deadline
from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.handles.cluster.cluster import GuestRow, Membership, Rules, RunningTask
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import ADDRESSES, PROCESSES, VOTES, WAY, Node
from pytest_pveha.handles.shell_reading import Answers, Reading, printed
from pytest_pveha.observe.failover import memory
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.tasks import MIGRATIONS, task_type

CONFIG = printed("cat", "/etc/corosync/corosync.conf")


@dataclass(frozen=True, slots=True)
class Terms:
    """Facts that the inventory and the gate provide."""

    permitted: frozenset[str] | None
    """Guests that may go down; None: all."""
    never_touch: frozenset[str] = frozenset()
    """Guests and nodes that no fault may reach, whatever is permitted."""
    qdevice: str | None = None
    """The quorum device's algorithm; None: there is no device in scope."""
    unfit: tuple[Finding, ...] = ()
    """What the gate found about single guests and nodes. No fault may take these down or move them."""
    stay_down: frozenset[str] = frozenset()
    """Guests that may stay down until their node is back."""
    safe: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """Guest → the only nodes on which the gate found it to work, if a second failure could take it to others."""
    finishing: str = ""
    """The emptied node that has new packages. Work that stays on other nodes must not keep it from its reboot."""
    own_copies: frozenset[str] = frozenset()
    """The numbers of the copies whose restores may go on beside this one."""

    def waits_for(self, task: RunningTask) -> bool:
        """Return whether a fault must wait for that task."""
        is_elsewhere = self.finishing not in ("", task.node) and task.type not in MIGRATIONS
        return task_type(task.type).busy and not is_elsewhere and task.id not in self.own_copies


class FaultSurvey:
    """The site before one fault. Each question is asked when a rule needs it, and once.

    A question to the cluster raises SiteError if it has no answer. What a single node does not answer is missing from
    the mapping, and the rules judge that.
    """

    def __init__(self, observer: Observer, terms: Terms, reach: Reach) -> None:
        self.observer = observer
        self.site = observer.site
        self.terms = terms
        self.reach = reach
        """What is lost by the fault, and by those that are in force already."""

    def deadline(self) -> Deadline:
        """Return the deadline for one question that is asked now."""
        return self.site.clock.deadline(READ)

    @cached_property
    def proxmox(self) -> bool:
        """Whether there is an HA manager, and an API that checks privileges."""
        return self.site.cluster.proxmox

    @cached_property
    def membership(self) -> Membership:
        return self.site.cluster.membership(self.deadline())

    @cached_property
    def online(self) -> frozenset[str]:
        """The nodes that are members."""
        return frozenset(name for name, online in self.membership.online.items() if online)

    @cached_property
    def guests(self) -> Mapping[str, GuestRow]:
        """All guests that the API shows to our token."""
        return self.site.cluster.guests(self.deadline())

    @cached_property
    def ha_rules(self) -> Rules:
        return self.site.cluster.ha_rules(self.deadline()) if self.proxmox else Rules(None, None, {})

    @cached_property
    def free_memory(self) -> Mapping[str, int]:
        """Bytes that each node could still give to guests."""
        return memory.free_memory(self.site.memory(self.deadline())) if self.proxmox else {}

    def members(self) -> list[Node]:
        """Return the nodes that are members."""
        return [node for node in self.site.nodes if node.name in self.online]

    def ask_each[T](self, nodes: Iterable[Node], ask: Callable[[Node], T]) -> dict[str, T]:
        """Return each node's answer, without those that gave none."""
        return Nodes(nodes).answering(ask)

    def ask_first[T](self, nodes: Iterable[Node], ask: Callable[[Node], T]) -> T | None:
        """Return the answer of the first node that gives one."""
        for node in nodes:
            with suppress(SiteError):
                return ask(node)
        return None

    def readings[T](self, reading: Reading[T]) -> dict[str, T]:
        """Return what each member answered to one of the readings that they are asked together over SSH."""
        values = {}
        for node, answers in self._answers.items():
            with suppress(SiteError):
                values[node] = answers.of(reading)
        return values

    @cached_property
    def _answers(self) -> dict[str, Answers]:
        return self.ask_each(
            self.members(), lambda node: node.ask_all(self.deadline(), VOTES, WAY, ADDRESSES, CONFIG, PROCESSES)
        )

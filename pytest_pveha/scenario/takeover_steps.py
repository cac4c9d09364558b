"""The steps by which a standby takes over. The drill takes them, the runbook prints them, and the plan prices them."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_pveha.faults.restore_allowed import not_restorable
from pytest_pveha.faults.safety.objections.backups import NEARFULL, NO_MEMORY, NO_SPACE
from pytest_pveha.faults.safety.objections.own_machine import AGENT_ASKED, AGENT_USED
from pytest_pveha.handles.backup.isolation import configured_memory, kept_volumes
from pytest_pveha.inventory.workload import Objectives
from pytest_pveha.logbook.kinds import TakeoverTurn
from pytest_pveha.observe.failover.memory import free_memory
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.refusals import COPY_NOT_ISOLATED, RESTORE_DENIED, refusal
from pytest_pveha.terms.sizes import gib
from pytest_pveha.terms.startup import start_delay


@dataclass(frozen=True, slots=True)
class TakeoverStep:
    """Restore one guest, start it, and wait until it works."""

    sid: str
    tier: str
    node: str = ""
    """Empty if no node can restore and start it."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """Its configuration in the backup."""
    size: int = 0
    """The most bytes that its disks take."""
    hindrance: Finding | None = None
    """Why no drill can restore it."""
    has_memory: bool = True
    """Whether its node has memory left for it after the steps before."""
    is_together: bool = False
    """Whether the node of the closed network has room for it."""

    @property
    def memory(self) -> int:
        return configured_memory(self.settings)

    @property
    def delay(self) -> int:
        """Seconds from its start for which the next step waits."""
        return start_delay(self.settings.get("startup", ""))


def takeover_steps(takeover: Takeover, objectives: Objectives) -> list[TakeoverStep]:
    """Return a step for each guest in start order, each placed on a node.

    Guests that no drill can restore are last, because nobody knows how long they would keep the others waiting.
    """
    block = takeover.block
    ranks = block.ranks(objectives)
    capacity = _Capacity(takeover)
    possible = []
    hindered = []
    for sid in sorted(takeover.in_start_order(block.guests), key=ranks.__getitem__):
        step = TakeoverStep(sid, block.guests[sid].tier, hindrance=takeover.obstacle(sid))
        if step.hindrance is None:
            step = replace(step, settings=takeover.saved(sid).contents.settings, size=takeover.size(sid))
            step = replace(step, hindrance=_not_allowed(takeover, step) or capacity.too_large(step))
        if step.hindrance is None:
            possible.append(step)
        else:
            hindered.append(step)
    closed_network_node = capacity.best_node(possible)
    steps = [capacity.place(step, closed_network_node) for step in possible]
    # a hindered guest whose backup we could read still gets a node for the runbook, outside the closed network
    return steps + [capacity.place(step, "") if step.settings else step for step in hindered]


def planned_turn(takeover: Takeover, step: TakeoverStep) -> TakeoverTurn:
    """Return what is known of the step's turn before a drill takes it."""
    backups = takeover.saved(step.sid).usable
    size = backups[0].size if backups else 0
    return TakeoverTurn(step.sid, step.node, delay=step.delay, size=size, crowded=not step.has_memory)


def _not_allowed(takeover: Takeover, step: TakeoverStep) -> Finding | None:
    """Return why the guest may not be restored: the copy would keep an original's volume, or our token lacks rights."""
    restore = takeover.terms
    guest = GuestId.of(step.sid)
    if guest.is_vm and (kept := kept_volumes(step.settings, takeover.saved(step.sid).contents.saved)):
        return carried_by(refusal(COPY_NOT_ISOLATED, "; ".join(kept)))[0]
    copy_sid = str(GuestId(guest.kind, str(restore.ids[0])))
    privilege = AGENT_USED if restore.runs_programs(step.sid) else AGENT_ASKED
    nodes = takeover.nodes_for(step.sid)
    if why := not_restorable(takeover.site, step.settings, copy_sid, takeover.onto, privilege, nodes):
        return carried_by(refusal(RESTORE_DENIED, why))[0]
    return None


class _Capacity:
    """The memory and space that the nodes have left, while one guest after the other is taken over."""

    def __init__(self, takeover: Takeover) -> None:
        """Read how much memory each node of the standby has for copies. Nothing is reserved yet."""
        self._takeover = takeover
        self._free = Counter(free_memory(takeover.site.memory()))
        """Node → bytes, as are the three below."""
        self._promised = Counter[str]()
        """Memory that the standby's own guests may still claim."""
        for guest in takeover.site.cluster.guests().values():
            if guest.status == "running":
                self._promised[guest.node] += max(0, guest.memory - guest.used)
        self._reserved_memory = Counter[str]()
        """What the copies that are placed so far will take."""
        self._reserved_space = Counter[str]()

    def too_large(self, step: TakeoverStep) -> Finding | None:
        """Return why the guest fits on no node even alone: too little space, or else memory. None if it fits."""
        if self._fitting_alone(step):
            return None
        node = max(self._takeover.nodes_for(step.sid), key=self._space)
        if step.size >= self._space(node):
            figures = f"it needs {gib(step.size)}, and {gib(self._space(node))} may be used"
            return NO_SPACE(step.sid, figures, storage=self._takeover.onto, limit=NEARFULL)
        return NO_MEMORY(step.sid, f"it needs {gib(step.memory)}, and {gib(self._free[node])} are left", node=node)

    def best_node(self, steps: Sequence[TakeoverStep]) -> str:
        """Return the node for the closed network: it can start the most guests, and has the most memory for them.

        Memory that they don't need doesn't count, or the day's load would move the runbook away from the drill's node.
        """
        startable = Counter[str]()
        for step in steps:
            startable.update(self._fitting_alone(step))
        needed = sum(step.memory for step in steps)
        useful = {node: min(needed, self._free[node] - self._promised[node]) for node in startable}
        return max(sorted(startable), key=lambda node: (startable[node], useful[node]), default="")

    def place(self, step: TakeoverStep, hub: str) -> TakeoverStep:
        """Return the step with its node, and reserve its memory and space there.

        The node is ``hub``, which has the closed network, while that has room. Otherwise it is the emptiest one.
        """
        takeover = self._takeover
        nodes = self._fitting_alone(step) or takeover.nodes_for(step.sid)
        if not takeover.storage(takeover.onto).shared:
            nodes = [node for node in nodes if self._reserved_space[node] + step.size < self._space(node)] or nodes
        # the copies can reach each other only on the hub
        is_together = hub in nodes and step.memory <= self._memory_left(hub) - self._promised[hub]
        node = hub if is_together else max(nodes, key=self._memory_left)
        has_memory = step.memory <= self._memory_left(node)
        self._reserved_memory[node] += step.memory
        self._reserved_space[node] += step.size
        return replace(step, node=node, has_memory=has_memory, is_together=is_together)

    def _fitting_alone(self, step: TakeoverStep) -> list[str]:
        nodes = self._takeover.nodes_for(step.sid)
        return [node for node in nodes if step.memory <= self._free[node] and step.size < self._space(node)]

    def _memory_left(self, node: str) -> int:
        return self._free[node] - self._reserved_memory[node]

    def _space(self, node: str) -> int:
        usage = self._takeover.usage(node)
        return max(0, round(NEARFULL * usage.total) - usage.used) if usage.active else 0

"""The master's view of the nodes: online, in maintenance, unknown or to be fenced; and the fencing itself.

There is no fence action: taking the dead node's agent lock is the acknowledgement. Only this master knows when it last
saw a node online, so a new master waits its own 60 s. Sources: pve-ha-manager 5.2 (NodeStatus.pm); measured on a
PVE 9.1.9 control plane.
"""

from collections.abc import Mapping

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Facts, Node
from pytest_pveha.sim.world.pmxcfs import agent_lock
lazy from pytest_pveha.sim.world.daemon import Say
lazy from pytest_pveha.sim.world.hosting import Hosting

FENCE_DELAY = 60


class NodeWatch:
    """What one master knows of the nodes."""

    def __init__(self, world: Hosting, node: Node, say: Say) -> None:
        self._world = world
        self._node = node
        self._say = say
        self._last_online: dict[str, int] = {}
        self._marked_now: set[str] = set()
        self._taken: set[str] = set()
        """Nodes whose lock this daemon believes to have; it learns of a loss when it wants the lock again."""
        self.members: frozenset[str] = frozenset()
        self.in_a_hurry = False
        """Whether the next round should come soon, because this manager doesn't wait for locks."""

    @property
    def states(self) -> Facts:
        """The nodes' states, as the whole cluster reads them."""
        states: Facts = self._world.pmxcfs.store.manager["node_status"]
        return states

    def look(self, members: frozenset[str], modes: Mapping[str, str]) -> None:
        """Update the nodes' states from the members and LRM modes that the round saw."""
        self.members = members
        self._marked_now = set()
        self.in_a_hurry = False
        now = self._world.timeline.now
        for name in sorted(self._world.nodes):
            state = self.states.setdefault(name, "online")
            leaving = modes.get(name) == "maintenance"
            if name in members:
                self._last_online[name] = now
                if state == "online" and leaving:
                    self.change(name, "maintenance")
                elif state == "unknown" or (state == "maintenance" and not leaving):
                    self.change(name, "online")
            else:
                self._last_online.setdefault(name, now)
                if state == "online" or (state == "maintenance" and not leaving):
                    self.change(name, "unknown")

    def online(self, name: str) -> bool:
        """Return whether services may be placed on the node."""
        return bool(self.states.get(name) == "online")

    def all_online(self) -> list[str]:
        """Return the nodes on which services may be placed."""
        return sorted(name for name, state in self.states.items() if state == "online")

    def gone_long_enough(self, name: str) -> bool:
        """Return whether the node's services may be fenced: it hasn't been seen for 60 s."""
        if name in self.members:
            return False
        # the real manager compares whole seconds
        gone = (self._world.timeline.now - self._last_online[name]) // SECOND
        return self._world.points.ask("may_be_fenced", gone >= FENCE_DELAY, self._world.nodes[name])

    def fence(self, name: str) -> bool:
        """Mark the node to be fenced, and try to take its lock; return whether it is now known to be fenced."""
        if self.states[name] != "fence":
            self.change(name, "fence")
            self._world.truth("fence", {"node": name})
            self._marked_now.add(name)
        if not self._got_lock(name):
            if name in self._taken:
                self._taken.discard(name)
                self._say(f"lost lock '{agent_lock(name)} - can't get cfs lock")
            return False
        if name not in self._taken:
            self._taken.add(name)
            self._say(f"successfully acquired lock '{agent_lock(name)}'")
        self._say(f"fencing: acknowledged - got agent lock for node '{name}'")
        self._world.truth("acknowledged", {"node": name, "by": self._node.name})
        self.change(name, "unknown")
        self._world.points.tell("node_fenced", self._world.nodes[name], self._node)
        return True

    def _got_lock(self, name: str) -> bool:
        lock = agent_lock(name)
        if self._world.points.ask("waits_for_lock", True, self._world.nodes[name]):
            return self._world.pmxcfs.grab(lock, self._node)
        if name in self._marked_now:
            self.in_a_hurry = True
            return False
        self._world.pmxcfs.seize(lock, self._node)
        return True

    def change(self, name: str, state: str) -> None:
        """Set the node's state."""
        old = self.states[name]
        self.states[name] = state
        self._say(f"node '{name}': state changed from '{old}' => '{state}'")
        self._world.truth("node_state", {"node": name, "old": old, "new": state})

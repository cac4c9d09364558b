"""The cluster file system: what the HA daemons share, and the locks that decide who may act.

A lock expires 120 s after its last renewal. One member alone, with the lowest node id, judges its age, and counts anew
when it starts, or returns to a quorate cluster. Taking an expired lock needs two tries: the first only deletes it.
Sources: pve-cluster's pmxcfs, pve-ha-manager's Env/PVE2.pm; measured on PVE 9.1.9 and 9.2 control planes.
"""

from copy import deepcopy

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Lock, Node, Store
lazy from pytest_pveha.sim.world.core import Core

LOCK_LIFETIME = 120
MANAGER_LOCK = "ha_manager_lock"


def agent_lock(node: str) -> str:
    """Return the name of the node's agent lock."""
    return f"ha_agent_{node}_lock"


class Pmxcfs:
    """The cluster file system of one world."""

    def __init__(self, world: Core) -> None:
        self._world = world
        self.store = Store()

    def snapshot(self) -> Store:
        """Return a copy of the readable content."""
        copy = deepcopy(self.store)
        copy.places = self.places()
        return copy

    def read(self, node: Node) -> Store:
        """Return what the node reads: the present with quorum, else what it last saw. Not a copy: don't change it."""
        return node.frozen if node.frozen is not None else self.store

    def places(self, node: Node | None = None) -> dict[int, str]:
        """Return the node with each guest's configuration; as ``node`` reads it, if given."""
        if node is not None and node.frozen is not None:
            return dict(node.frozen.places)
        return {vmid: guest.config_node for vmid, guest in self._world.guests.items()}

    def lock_at(self, node: Node, path: str) -> Lock | None:
        """Return the lock whose folder the node sees at that path."""
        folder, _, name = path.rpartition("/")
        return self.read(node).locks.get(name) if folder == "/etc/pve/priv/lock" else None

    def expires(self, name: str) -> int | None:
        """Return when (ns) the lock expires; None if there is no such lock."""
        lock = self.store.locks.get(name)
        if lock is None:
            return None
        judges = [n for n in self._world.nodes.values() if self._world.quorate(n) and n.cfs_started is not None]
        judge = min(judges, key=lambda n: n.nodeid, default=None)
        seen = lock.changed if judge is None else max(lock.changed, judge.cfs_started or 0)
        return seen + LOCK_LIFETIME * SECOND

    def may_expire(self, name: str, seconds: float) -> bool:
        """Return whether the lock may be free within so many seconds, so that a try is worthwhile."""
        expires = self.expires(name)
        return expires is None or expires <= self._world.timeline.now + seconds * SECOND

    def holds(self, name: str, node: Node) -> bool:
        """Return whether the node, in its present life, holds the lock."""
        lock = self.store.locks.get(name)
        return lock is not None and lock.holder == node.name and lock.life == node.life

    def grab(self, name: str, node: Node) -> bool:
        """Renew or take the lock; return whether the node holds it now. Another node's expired lock is only deleted."""
        world = self._world
        if not world.quorate(node):
            return False
        lock = self.store.locks.get(name)
        if lock is None:
            self.store.locks[name] = Lock(name, node.name, node.life, world.timeline.now)
            world.truth("lock", {"lock": name, "node": node.name, "what": "taken"})
            return True
        if lock.holder == node.name and lock.life == node.life:
            lock.changed = world.timeline.now
            return True
        expires = self.expires(name)
        if expires is not None and world.timeline.now > expires:
            del self.store.locks[name]
            world.truth("lock", {"lock": name, "node": lock.holder, "what": "expired", "renewed": lock.changed})
        return False

    def release(self, name: str, node: Node) -> None:
        """Release the lock if the node holds it."""
        if self.holds(name, node):
            del self.store.locks[name]
            self._world.truth("lock", {"lock": name, "node": node.name, "what": "released"})

    def seize(self, name: str, node: Node) -> None:
        """Take the lock, whoever holds it. No healthy cluster does that."""
        self.store.locks[name] = Lock(name, node.name, node.life, self._world.timeline.now)
        self._world.truth("lock", {"lock": name, "node": node.name, "what": "seized"})

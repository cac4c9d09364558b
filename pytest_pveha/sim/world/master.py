"""One round of the master: the nodes, the services that came and went, the commands, and each service's next state.

Sources: pve-ha-manager 5.2 (Manager.pm); measured on a PVE 9.1.9 control plane.
"""

from pytest_pveha.sim.world import commands, disarm
from pytest_pveha.sim.world.balancer import Balancer
from pytest_pveha.sim.world.group_migration import GroupMigration
from pytest_pveha.sim.world.lifecycle import Lifecycle
from pytest_pveha.sim.world.manager import Manager
from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.daemon import Say
lazy from pytest_pveha.sim.world.hosting import Hosting


class Master(Manager):
    """The manager of the node that is master, from its election to its end."""

    def __init__(self, world: Hosting, node: Node, say: Say) -> None:
        super().__init__(world, node, say)
        self._groups = GroupMigration(self)
        self._lifecycle = Lifecycle(self)
        self._balancer = Balancer(self)

    def round(self, members: frozenset[str]) -> None:
        """One round, by what its node saw when it began."""
        store = self.world.pmxcfs.store
        self.status["master_node"] = self.node.name
        self.modes = {name: lrm["mode"] for name, lrm in store.lrm.items()}
        self.watch.look(members, self.modes)
        if self.node.name not in members:
            self.say("master seems offline")
            return
        self._groups.round()
        if "disarm" not in self.status:
            self.adopt()
        self.weigh()
        self.compile()
        commands.take(self)
        if "disarm" not in self.status:
            self._balancer.round()
        waiting = disarm.proceed(self) if "disarm" in self.status else None
        if waiting is None or waiting:
            self._lifecycle.settle(waiting)
        self.status["timestamp"] = int(self.world.utc(self.node))

"""What a master knows and decides: the nodes, the services, the rules, and where each service belongs.

Sources: pve-ha-manager 5.2 (Manager.pm); measured on a PVE 9.1.9 control plane.
"""

from pytest_pveha.sim.world import versions
from pytest_pveha.sim.world.model import Facts, Node
from pytest_pveha.sim.world.node_watch import NodeWatch
from pytest_pveha.sim.world.placement import BEST, STAY, Load, Size, choose
from pytest_pveha.sim.world.rules import Compiled, compiled, failback, groups_as_rules
lazy from pytest_pveha.sim.world.daemon import Say
lazy from pytest_pveha.sim.world.hosting import Hosting

NODE_CPUS = 8


class Manager:
    """The manager of one master, from its election to its end."""

    def __init__(self, world: Hosting, node: Node, say: Say) -> None:
        self.world = world
        self.node = node
        self.say = say
        self.watch = NodeWatch(world, node, say)
        self.rules = Compiled()
        self.load = Load({}, {})
        self.modes: dict[str, str] = {}
        """Each LRM's mode, as it last wrote it."""
        self._dropped: list[str] = []

    @property
    def status(self) -> Facts:
        """The manager's status file."""
        return self.world.pmxcfs.store.manager

    @property
    def services(self) -> dict[str, Facts]:
        """What the manager knows of each service."""
        services: dict[str, Facts] = self.status["service_status"]
        return services

    # services

    def adopt(self) -> None:
        """Take on new HA resources, and drop those that are gone or ignored."""
        resources = self.world.pmxcfs.store.resources
        for sid in sorted(resources.keys() - self.services.keys()):
            wanted = resources[sid]["state"]
            if wanted != "ignored":
                node = self.world.guest_of(sid).config_node
                self.say(f"adding new service '{sid}' on node '{node}'")
                state = "request_start" if wanted == "started" else "request_stop"
                self.services[sid] = {"state": state, "node": node, "uid": self.world.uid()}
        for sid in sorted(self.services):
            if sid not in resources or resources[sid]["state"] == "ignored":
                reason = "ignored state requested" if sid in resources else "no config"
                self.say(f"removing stale service '{sid}' ({reason})")
                del self.services[sid]

    def wanted(self, sid: str) -> str:
        """Return the requested state of the service."""
        state: str = self.world.pmxcfs.store.resources.get(sid, {"state": "disabled"})["state"]
        return state

    def setting(self, sid: str, key: str, default: int) -> int:
        """Return a number from the service's configuration."""
        return int(self.world.pmxcfs.store.resources.get(sid, {}).get(key, default))

    # placement

    def weigh(self) -> None:
        """Count what each online node carries."""
        world = self.world
        nodes = {name: Size(NODE_CPUS, world.nodes[name].spec.memory_bytes) for name in self.watch.all_online()}
        # our containers have no CPU limit, so each counts with all processors of its node
        sizes = {
            guest.sid: Size(guest.spec.cpus if guest.kind == "vm" else NODE_CPUS, guest.spec.memory_bytes)
            for guest in world.guests.values()
        }
        static = world.pmxcfs.store.options.get("crs", {}).get("ha") == "static"
        self.load = Load(nodes, sizes, static)
        for sid, service in self.services.items():
            self.load.change(sid, service)
        for guest in world.guests.values() if versions.has(world.spec.version, versions.COUNTS_ALL) else ():
            if guest.sid not in self.services and guest.processes:
                self.load.add(guest.sid, guest.config_node)

    def compile(self) -> None:
        """Read the HA rules, and log those that contradict others."""
        store = self.world.pmxcfs.store
        rules = store.rules | groups_as_rules(store.groups, store.resources)
        rules = self.world.points.ask("ha_rules", rules)
        self.rules, dropped = compiled(rules, self.world.nodes)
        for line in dropped:
            if line not in self._dropped:
                self.say(line)
        self._dropped = dropped

    def choose(self, sid: str, wanted: str = STAY) -> str | None:
        """Return the node that the service should be on; None if no online node is fit."""
        store = self.world.pmxcfs.store
        home = failback(sid, store.resources, store.groups) if sid in store.resources else True
        home = self.world.points.ask("failback", home, sid)
        rules = self.world.points.ask("placement_rules", self.rules, self, wanted == BEST)
        node = choose(sid, self.services, rules, self.load, failback=home, wanted=wanted)
        return self.world.points.ask("chosen_node", node, self, wanted == BEST)

    # states

    def change(self, sid: str, state: str, **params: str | int) -> None:
        """Set the service's state; of the old one only the failed nodes and the maintenance node are kept."""
        old = self.services[sid]
        fresh: Facts = {"state": state, "node": old["node"]}
        fresh |= {key: old[key] for key in ("failed_nodes", "maintenance_node") if key in old}
        fresh |= params | {"uid": self.world.uid()}
        self.services[sid] = fresh
        self.load.change(sid, fresh)
        said = ", ".join(f"{key} = {params[key]}" for key in sorted(params))
        extra = f"  ({said})" if said else ""
        self.say(f"service '{sid}': state changed from '{old['state']}' to '{state}'{extra}")
        self.world.truth("service_state", {"sid": sid, "old": old["state"], "new": state, "node": fresh["node"]})

"""The world: all parts of a simulated site, moved only by its timeline.

It has no sockets, threads or wall time, so the same spec plays the same history. Only one thread may call it at a time.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from http import HTTPStatus
from random import Random

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects import Site, plant
from pytest_pveha.sim.spec import MIGRATION_MIB, BmcSpec, GroupSpec, RuleSpec, SiteSpec
from pytest_pveha.sim.timeline import Timeline
from pytest_pveha.sim.world import backup_job
from pytest_pveha.sim.world.bmcs import BmcLogin
from pytest_pveha.sim.world.bonds import Bonds
from pytest_pveha.sim.world.canaries import Canaries
from pytest_pveha.sim.world.ceph import Ceph
from pytest_pveha.sim.world.corosync import Corosync
from pytest_pveha.sim.world.crm import Crm
from pytest_pveha.sim.world.fail2ban import Fail2ban
from pytest_pveha.sim.world.files import NodeFiles
from pytest_pveha.sim.world.frames import Frames
from pytest_pveha.sim.world.guests import GuestActs
from pytest_pveha.sim.world.hosting import Hosting
from pytest_pveha.sim.world.lrm import Lrm
from pytest_pveha.sim.world.model import (
    Facts,
    Guest,
    GuestProcess,
    Lock,
    Node,
    Refused,
    UnitState,
)
from pytest_pveha.sim.world.network import Network
from pytest_pveha.sim.world.paths import Paths
from pytest_pveha.sim.world.pbs import Pbs
from pytest_pveha.sim.world.pmxcfs import MANAGER_LOCK, Pmxcfs, agent_lock
from pytest_pveha.sim.world.power import Feeds, Power
from pytest_pveha.sim.world.replication import Replication
from pytest_pveha.sim.world.requests import Requests
from pytest_pveha.sim.world.restores import Restores
from pytest_pveha.sim.world.rules import NODE, RESOURCE
from pytest_pveha.sim.world.shutdown import Shutdowns
from pytest_pveha.sim.world.storages import Storages
from pytest_pveha.sim.world.switches import Switches
from pytest_pveha.sim.world.systemd import Program, Systemd
from pytest_pveha.sim.world.view import ClusterView
from pytest_pveha.sim.world.witness import Truth, TruthRecorder

Run = Callable[["World", Node, Sequence[str]], Program]
"""Returns the program that a command starts on a node, not yet begun."""


class World(Hosting):
    """A site that has been up for days, from now on.

    ``run`` runs the commands of units; without it they fail.
    """

    witness: TruthRecorder

    def __init__(self, spec: SiteSpec, timeline: Timeline, truth: Truth, run: Run | None = None) -> None:
        super().__init__(spec, timeline)
        self.witness = TruthRecorder(self, truth, self._responds)
        planted = plant(spec.defects, Site(self))
        self.pmxcfs = Pmxcfs(self)
        self.files = {name: NodeFiles(self, self.pmxcfs.store.files, name) for name in self.nodes}
        self.fail2ban = Fail2ban(self)
        self.switches = Switches(self)
        self.bonds = Bonds(self)
        self.network = Network(self, self.switches, self.bonds)
        self.corosync = Corosync(self, self.network)
        self.systemd = Systemd(self, partial(run, self) if run is not None else None)
        self.outlets: dict[str, bool] = {}
        """The state of each node's outlets that the PDU reports, once they were switched."""
        self.pdu_login = ""
        """NAME:PASSWORD of the PDU's web interface, which nodes reach."""
        self.bmcs: dict[tuple[str, int], BmcLogin] = {}
        """The BMC at each host and port; the servers enter them once they have ports."""
        self.paths = Paths(self)
        self.replication = Replication(self)
        self.storages = Storages(self, self.replication)
        self.canaries = Canaries(self, self.storages, Frames(self, self.bonds, self._has_link))
        self.guest_acts = GuestActs(self, self.replication, self.storages, self.canaries, self._has_uplink)
        self.requests = Requests(self)
        self.power = Power(self)
        self.feeds = Feeds(self, self.power)
        self.shutdowns = Shutdowns(self, self.power)
        self.ceph = Ceph(self, spec.ceph) if spec.ceph is not None else None
        self.pbs = Pbs(self)
        self.restores = Restores(self, self.pbs)
        self._begin()
        self.paths.begin()
        if self.ceph is not None:
            self.ceph.begin()
        self.pbs.begin()
        if spec.backup is not None and spec.backup.job_seconds is not None:
            backup_job.schedule(self, spec.backup.job_seconds)
        self.points.tell("started")
        self.witness.begin([defect.described for defect in planted], self.power.units, self.ceph)

    # questions of servers and defects

    def ssh_reachable(self, node: str) -> bool:
        """Return whether SSH on the node answers."""
        return self.nodes[node].running and self.nodes[node].units["sshd"].active and not self.fail2ban.bans(node)

    def api_reachable(self, node: str) -> bool:
        """Return whether the node's pveproxy answers."""
        return self.nodes[node].api_up

    def bmc_reachable(self, node: str, peer: str = "") -> bool:
        """Return whether the node's BMC answers us, or another node (``peer``). It doesn't need the node to run."""
        if node not in self.nodes or not self.switches.carries("bmc"):
            return False
        if peer and not self.bmc_spec(node).reached_by_nodes:
            return False
        up = self.behind_bmc(node, peer).bmc_up
        return self.points.ask("bmc_answers", up, self.nodes[node], self.nodes.get(peer))

    def behind_bmc(self, node: str, peer: str = "") -> Node:
        """Return the node whose BMC really has that node's address, as we or another node (``peer``) see it."""
        return self.points.ask("machine_behind_bmc", self.nodes[node], self.nodes.get(peer))

    def bmc_spec(self, node: str) -> BmcSpec:
        """Return how the node's BMC behaves."""
        return self.points.ask("bmc", self.nodes[node].spec.bmc, self.nodes[node])

    def bmc_refuses(self, node: str) -> bool:
        """Return whether the node's BMC refuses to power off for other nodes, despite their rights."""
        return node in self.nodes and self.points.ask("bmc_refuses_nodes", False, self.nodes[node])

    def guest_answering(self, vmid: int) -> bool:
        """Return whether the guest's application answers through its node's bridge."""
        responds = self._responds(vmid)
        self.witness.has_answered(vmid, responds)
        return responds

    def _responds(self, vmid: int) -> bool:
        guest = self.guests.get(vmid)  # somebody may have destroyed it
        if guest is None or guest.here is None:
            return False
        for name, process in guest.processes.items():
            node = self.nodes[name]
            if (
                process.answering
                and process.link_up
                and self._has_uplink(node)
                and self.points.ask("guest_reachable", True, guest, node)
            ):
                return True
        return False

    def behind_guest_answers(self) -> object | None:
        """Return the data from which ``guest_answering`` follows for all guests. Comparing it is cheap.

        Returns None if a defect has a say, because its answer may depend on anything.
        """
        if self.points.replaces("guest_reachable", "bond_member_carries", "bond_member_passes", "switches_of"):
            return None
        guests = self.guests.values()
        processes = [
            (guest.vmid, node, process.answering, process.link_up)
            for guest in guests
            for node, process in guest.processes.items()
        ]
        return processes, [guest.address for guest in guests], [self._has_uplink(node) for node in self.nodes.values()]

    def _has_uplink(self, node: Node) -> bool:
        return self._has_link(node) and self.bonds.carries(node, "guest")

    def _has_link(self, node: Node) -> bool:
        return node.bridge_up and self.switches.carries("guest")

    def guest_status(self, vmid: int) -> HTTPStatus:
        """Return the HTTP status with which the guest's application answers a GET."""
        return self.points.ask("http_status", HTTPStatus.OK, self.guests[vmid])

    def guest_page(self, vmid: int) -> str:
        """The page that the guest's application shows. Its last line differs with each second."""
        guest = self.guests[vmid]
        page = (
            f"<html><head><title>{guest.name}</title></head>\n<body><h1>This is {guest.name}</h1>"
            f"{' '.join(guest.spec.texts)}\n"
            f"<p>Served at {self.timeline.now // SECOND}</p></body></html>\n"
        )
        return self.points.ask("page", page, guest)

    def guest_late(self, vmid: int) -> int:
        """Return how long the guest's application takes to answer, in ns."""
        if (guest := self.guests.get(vmid)) is None:
            return 0
        return round(self.points.ask("answer_seconds", guest.spec.answer_seconds, guest) * SECOND)

    def quorate(self, node: Node) -> bool:
        """Return whether the node may write to the cluster file system."""
        return node.cfs_joined and self.corosync.has_quorum(node)

    def cluster_view(self, node: Node) -> ClusterView:
        """Return what corosync and pmxcfs on the node say now."""
        return ClusterView(self, node)

    # acts of servers and defects

    def chassis(self, node: str, command: str) -> None:
        """Send the node's BMC "on", "off", "cycle", "reset" or "soft"; the effect comes a little later."""
        self.power.chassis(node, command)

    def mains(self, node: str, on: bool) -> None:
        """Switch the node's outlets, at the PDU or by hand."""
        self.outlets[node] = on
        self.power.mains(self.points.ask("machine_at_outlet", self.nodes[node]).name, on)

    def shutdown(self, node: str, reboot: bool) -> None:
        """Shut the node's system down in good order, by the site's shutdown policy."""
        self.shutdowns.begin(self.nodes[node], reboot)

    def crm_command(self, node: str, command: str) -> None:
        """Queue a command for the master's next round. Raises Refused without quorum.

        Commands: ``migrate SID NODE``, ``relocate SID NODE``, ``stop SID SECONDS``, ``enable-node-maintenance NODE``,
        ``disable-node-maintenance NODE``, ``disarm-ha freeze|ignore``, ``arm-ha``.
        """
        self._may_write(node)
        self.pmxcfs.store.commands.append(command)

    def set_failback(self, node: str, sid: str, to: int | None) -> None:
        """Set whether the service moves back to a better node; None: the default. Raises Refused without quorum."""
        self._may_write(node)
        if sid not in self.pmxcfs.store.resources:
            raise Refused(f"update ha resource failed: no such resource '{sid}'")
        self.pmxcfs.store.resources[sid].pop("failback", None)
        self.pmxcfs.store.resources[sid] |= {} if to is None else {"failback": to}

    def remove_rule(self, node: str, name: str) -> None:
        """Remove the HA rule. Raises Refused without quorum."""
        self._may_write(node)
        self.pmxcfs.store.rules.pop(name, None)

    def add_rule(self, node: str, kind: str, name: str, given: Mapping[str, str | None]) -> None:
        """Add an HA rule, in force from the master's next round on. Raises Refused without quorum."""
        self._may_write(node)
        rules = self.pmxcfs.store.rules
        order = 1 + max((rule["order"] for rule in rules.values()), default=0)
        said = {key: int(value) if key == "strict" else value for key, value in given.items() if value is not None}
        rules[name] = {"rule": name, "type": kind, "order": order, **said}

    def _may_write(self, node: str) -> None:
        if not self.quorate(self.nodes[node]):
            raise Refused("cluster not ready - no quorum?")

    def start_guest(self, vmid: int, user: str = "root@pam") -> str:
        """Ask the guest to start; return the task's UPID. Raises Refused with PVE's words."""
        return self.requests.start(vmid, user)

    def stop_guest(self, vmid: int, user: str = "root@pam") -> str:
        """Ask the guest to stop; return the task's UPID. Raises Refused with PVE's words."""
        return self.requests.stop(vmid, user)

    def migrate_guest(self, vmid: int, target: str, user: str = "root@pam") -> str:
        """Ask the guest to move; return the task's UPID. Raises Refused with PVE's words."""
        return self.requests.migrate(vmid, target, user)

    def kill_guest(self, vmid: int, node: str) -> None:
        """Kill the guest's process on the node, as by ``kill -9``."""
        self.guest_acts.gone(self.guests[vmid], node, "killed")
        self.guests[vmid].taken_for_running = self.points.ask("death_overlooked", False, self.guests[vmid])

    def cut_bridge(self, node: str) -> None:
        """Take the uplink from the node's guest bridge: guests run, but nobody reaches them, and HA sees nothing."""
        self.nodes[node].bridge_up = False
        self.truth("bridge_cut", {"node": node})

    def restore_bridge(self, node: str) -> None:
        """Give the node's guest bridge its uplink back."""
        self.nodes[node].bridge_up = True
        self.truth("bridge_restored", {"node": node})

    def cut_network(self, node: str) -> None:
        """Unplug the node's corosync cable."""
        self.nodes[node].link_up = False
        self.truth("network_cut", {"node": node})
        self.corosync.disturbed()

    def restore_network(self, node: str) -> None:
        """Plug the node's corosync cable in; the rings join two seconds later."""
        self.nodes[node].link_up = True
        self.truth("network_restored", {"node": node})
        self.timeline.after(2.0, self.corosync.merge, "corosync joins")

    # hooks of the lower layers

    def follow_quorum(self, node: Node, had: bool) -> None:
        """Update the node's cluster file system after a new ring; ``had`` says whether the node had quorum before."""
        if not node.cfs_joined:
            return
        has = self.quorate(node)
        if had and not has:
            node.frozen = self.pmxcfs.snapshot()
            self.log(node, "pmxcfs", "[status] notice: node lost quorum")
            self.points.tell("quorum_lost", node)
        if has and not had:
            if node.frozen is not None and node.frozen.locks != self.pmxcfs.store.locks:
                node.cfs_started = self.timeline.now  # it fetches what the others wrote, and ages all locks anew
            node.frozen = None
            self.log(node, "pmxcfs", "[status] notice: node has quorum")
        pids = {n.nodeid: n.units["pve-cluster"].pid for n in self.nodes.values() if n.cfs_joined}
        listed = ", ".join(f"{nodeid}/{pids[nodeid]}" for nodeid in sorted(node.members & pids.keys()))
        for part in ("dcdb", "status"):
            self.log(node, "pmxcfs", f"[{part}] notice: members: {listed}")
        for part in ("dcdb", "status"):
            self.log(node, "pmxcfs", f"[{part}] notice: all data is up to date")

    def network_changed(self) -> None:
        """Let corosync, storages and Ceph find out who reaches whom."""
        self.corosync.follow()
        self.storages.follow()
        self.disturb_ceph()

    def reset(self, node: Node, why: str) -> None:
        """Kill the node at once and boot it again."""
        self.power.reset_now(node, why)

    def disturb_ceph(self) -> None:
        """Let Ceph, if there is one, find out which of its daemons are there and hear each other."""
        if self.ceph is not None:
            self.ceph.disturbed()

    # the beginning

    def _begin(self) -> None:
        rng = self.rng("beginning")
        for node in self.nodes.values():
            self.power.new_boot(node, -rng.randint(2 * 86400, 9 * 86400) * SECOND)
            node.running = node.api_up = node.reporting = node.cfs_joined = True
            node.cfs_started = (node.booted_at or 0) + SECOND
            for name in self.power.units:
                node.units[name] = UnitState(name, True, self.new_pid(node), (node.booted_at or 0) + 10 * SECOND)
        self.corosync.begin()
        master = rng.choice(sorted(self.nodes))
        self._begin_services(master)
        for node in self.nodes.values():
            self._begin_guests(node)
            self._begin_daemons(node, node.name == master, rng)
            self.guest_acts.report(node)
            self.power.statd(node, rng.uniform(0.1, 10.0))
        self.replication.begin()

    def _begin_services(self, master: str) -> None:
        store = self.pmxcfs.store
        services: Facts = {}
        for guest in self.guests.values():
            if guest.spec.ha:
                store.resources[guest.sid] = _configured(guest)
                if (state := guest.spec.state) != "ignored":
                    running = {"running": 1} if state == "started" else {}
                    state = "started" if state == "started" else "stopped"
                    services[guest.sid] = {"node": guest.config_node, **running, "state": state, "uid": self.uid()}
        for order, rule in enumerate(self.spec.rules, 1):
            store.rules[rule.name] = _rule(rule) | {"order": order}
        store.groups = {group.name: _group(group) for group in self.spec.groups}
        if self.spec.shutdown_policy != "conditional":
            store.options["ha"] = {"shutdown_policy": self.spec.shutdown_policy}
        if self.spec.migration_mib < MIGRATION_MIB:
            store.options["bwlimit"] = f"migration={self.spec.migration_mib * 1024:.0f}"
        if self.spec.crs != "basic":
            store.options["crs"] = {"ha": self.spec.crs}
        store.manager = {"node_status": {}, "service_status": services}
        if not store.resources:  # it never had a master
            return
        store.manager |= {
            "master_node": master,
            "node_status": dict.fromkeys(sorted(self.nodes), "online"),
            "timestamp": self.spec.epoch_utc if services else self.spec.epoch_utc - 86400,
        }

    def _begin_guests(self, node: Node) -> None:
        for guest in self.guests.values():
            guest.wanted = guest.spec.state in ("started", "ignored")
            if guest.config_node == node.name and guest.wanted:
                started = (node.booted_at or 0) + 30 * SECOND
                process = GuestProcess(self.new_pid(node), started, answering=True, agent_up=guest.spec.agent)
                process.is_from_before = True
                guest.processes[node.name] = process

    def _begin_daemons(self, node: Node, master: bool, rng: Random) -> None:
        node.watchdog.say_driver()
        locks = self.pmxcfs.store.locks
        services = self.pmxcfs.store.manager["service_status"]
        state = "wait_for_quorum" if not services else "master" if master else "slave"
        node.crm = Crm(self, node, node.units["pve-ha-crm"].pid, state)
        until = rng.uniform(0.0, 10.0)
        node.crm.schedule(until)
        if master and services:
            # its last round was ten seconds before its next one
            locks[MANAGER_LOCK] = Lock(MANAGER_LOCK, node.name, 0, round((until - 10.0) * SECOND))
        mine = [
            self.guest_of(sid)
            for sid, service in services.items()
            if service["node"] == node.name and service["state"] == "started"
        ]
        node.lrm = lrm = Lrm(self, node, node.units["pve-ha-lrm"].pid, "active" if mine else "wait_for_agent_lock")
        until = rng.uniform(0.0, 10.0 if mine else 5.0)
        node.lrm.schedule(until)
        for guest in mine:
            uid = services[guest.sid]["uid"]
            lrm.results[uid] = {"exit_code": 0, "sid": guest.sid, "state": "started"}
        if mine:
            name = agent_lock(node.name)
            locks[name] = Lock(name, node.name, 0, round((until - 10.0) * SECOND))
            node.watchdog.open(node.lrm.pid)
        node.lrm.write_status()


def _configured(guest: Guest) -> Facts:
    """Return the service's configuration, with only the keys that are set."""
    spec = guest.spec
    entry: Facts = {"sid": guest.sid, "state": spec.state, "type": guest.kind}
    for key in ("max_restart", "max_relocate", "failback"):
        if (value := getattr(spec, key)) is not None:
            entry[key] = int(value)
    return entry | {"group": spec.group} if spec.group else entry


def _rule(rule: RuleSpec) -> Facts:
    entry: Facts = {"rule": rule.name, "resources": ",".join(rule.guests)}
    if rule.affinity != "node":
        return entry | {"type": RESOURCE, "affinity": rule.affinity}
    entry |= {"type": NODE, "nodes": ",".join(rule.nodes)} | ({"affinity": "negative"} if rule.avoid else {})
    return entry | {"strict": 1} if rule.strict else entry


def _group(group: GroupSpec) -> Facts:
    entry: Facts = {"group": group.name, "type": "group", "nodes": ",".join(group.nodes)}
    return entry | {key: 1 for key in ("restricted", "nofailback") if getattr(group, key)}

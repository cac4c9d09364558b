"""Power: what the BMC does, how a node dies, and how it boots.

A command takes effect one to three seconds after the BMC accepted it, one command after the other; until then the BMC
reports the old state. After power-on the firmware and kernel run first, then the userland; corosync follows 4 s later,
its ring 2 s after that, the cluster file system and the API after 9 to 10 s, the LRM after 11.5 s (measured: PVE 9.1.9
control plane).
"""

import uuid
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import BmcSpec
from pytest_pveha.sim.world.crm import Crm
from pytest_pveha.sim.world.lrm import Lrm
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.qdevice import QDEVICE
lazy from pytest_pveha.sim.world.hosting import Hosting

UNITS = (
    "systemd-journald",
    "chrony",
    "cron",
    "ksmtuned",
    "lxcfs",
    "postfix",
    "pve-lxc-syscalld",
    "qmeventd",
    "sshd",
    "watchdog-mux",
    "pve-cluster",
    "corosync",
    "proxmox-firewall",
    "pve-firewall",
    "pvefw-logger",
    "pvestatd",
    "pvedaemon",
    "pve-ha-crm",
    "pveproxy",
    "spiceproxy",
    "pve-ha-lrm",
    "pvescheduler",
)
"""The units of a node, in the order in which they start."""
_LATER = {"corosync", "pve-ha-crm", "pvedaemon", "pveproxy", "spiceproxy", "pvestatd", "pve-ha-lrm", "pvescheduler"}
_COMMANDS = {"on": (0.5, 1.5), "off": (1.0, 3.0), "cycle": (1.0, 3.0), "reset": (0.3, 1.0), "soft": (0.2, 0.5)}
_CYCLE_PAUSE = 5.0
_BMC_BOOT = 40.0
_EVERY_BOOT = 0x40


class Power:
    """Switches, kills and boots the nodes of one world."""

    def __init__(self, world: Hosting) -> None:
        self._world = world
        self._rng = world.rng("power")
        self._busy_until: dict[str, int] = {}
        self._was_on: dict[str, bool] = {}
        self._switched: dict[str, list[int]] = {}
        """When each node's chassis went off or on."""
        self._refusing_since: dict[str, int] = {}
        self.units = (*UNITS, *([QDEVICE] if world.spec.qdevice else []))
        """The units of each node."""
        world.systemd.daemons.starters |= {
            "pve-cluster": self._restart_pmxcfs,
            "corosync": self._start_corosync,
            "pve-ha-crm": self._start_crm,
            "pve-ha-lrm": self._start_lrm,
        }

    def reported_on(self, node: Node) -> bool:
        """Return the power state that the node's BMC reports. A late one has missed the last changes."""
        known_until = self._world.timeline.now - round(self._bmc(node).late_seconds * SECOND)
        missed = sum(moment > known_until for moment in self._switched.get(node.name, ()))
        return node.chassis_on if missed % 2 == 0 else not node.chassis_on

    def refuses_as_busy(self, node: Node) -> bool:
        """Return whether the node's BMC refuses the power command that arrives now."""
        now = self._world.timeline.now
        if now - self._refusing_since.setdefault(node.name, now) < self._bmc(node).busy_seconds * SECOND:
            return True
        del self._refusing_since[node.name]
        return False

    def _bmc(self, node: Node) -> BmcSpec:
        return self._world.points.ask("bmc", node.spec.bmc, node)

    def chassis(self, name: str, command: str) -> None:
        """Accept a BMC command, and carry it out after those before it."""
        if command not in _COMMANDS:
            raise ValueError(f"chassis command {command!r}; known: {', '.join(_COMMANDS)}")
        node = self._world.nodes[name]
        self._world.truth("bmc_command", {"node": name, "command": command})
        if not self._world.points.ask("bmc_obeys", True, node, command):
            return
        if command == "on" and self._bmc(node).late_seconds and self.reported_on(node):
            return
        timeline = self._world.timeline
        start = max(timeline.now, self._busy_until.get(name, 0))
        when = start + round(self._rng.uniform(*_COMMANDS[command]) * SECOND)
        self._busy_until[name] = when
        acts = {"on": self._on, "off": self._off, "cycle": self._cycle, "reset": self._reset, "soft": self._soft}
        timeline.at(when, lambda: acts[command](node), f"chassis {command} {name}")

    def mains(self, name: str, on: bool) -> None:
        """Switch the node's outlets: off also cuts its BMC's power, on restores the node's last state."""
        node = self._world.nodes[name]
        if node.mains is on:
            return
        node.mains = on
        self._world.truth("mains", {"node": name, "on": on})
        if not on:
            self._was_on[name] = node.chassis_on
            node.bmc_up = False
            self._off(node)
            return
        self._world.timeline.after(_BMC_BOOT, lambda: self._bmc_boots(node), f"the BMC of {name} boots")
        returns = self._world.points.ask(
            "starts_with_mains", True, node
        )  # the BMC's power restore policy (IPMI 2.0 §28.8)
        if self._was_on.get(name) and returns:
            self._on(node)

    def _bmc_boots(self, node: Node) -> None:
        node.bmc_up = node.mains

    def _on(self, node: Node) -> None:
        if not node.chassis_on and node.mains:
            node.chassis_on = True
            self._switched.setdefault(node.name, []).append(self._world.timeline.now)
            self._world.truth("power_on", {"node": node.name})
            self._world.points.tell("power_on", node)
            self._boot(node, node.spec.boot_seconds)

    def _off(self, node: Node) -> None:
        if node.chassis_on:
            node.chassis_on = False
            self._switched.setdefault(node.name, []).append(self._world.timeline.now)
            self._world.truth("power_off", {"node": node.name})
            self.die(node, "power off")
            self._world.points.tell("power_lost", node)

    def _cycle(self, node: Node) -> None:
        if node.chassis_on:
            self._off(node)
            self._world.timeline.after(_CYCLE_PAUSE, lambda: self._on(node), f"chassis cycle {node.name}: on")
            self._busy_until[node.name] = self._world.timeline.now + round(_CYCLE_PAUSE * SECOND)

    def _reset(self, node: Node) -> None:
        if node.chassis_on:
            self.reset_now(node, "reset")

    def reset_now(self, node: Node, why: str, boot_seconds: float | None = None) -> None:
        """Kill the node at once and boot it again."""
        self.die(node, why)
        self._boot(node, node.spec.boot_seconds if boot_seconds is None else boot_seconds)

    # death

    def panic(self, node: Node, why: str) -> None:
        """Stop the node's kernel; its machine stays on. A hardware watchdog or kernel.panic may restart it.

        A software watchdog is part of the kernel and stops with it. Source: kernel.panic, kernel docs sysctl/kernel;
        softdog.c (a kernel timer).
        """
        hardware = node.spec.watchdog_driver != "softdog" and node.watchdog.fed
        self.die(node, why)
        self._world.points.tell("node_panicked", node)
        if not self._world.points.ask("restarts_after_panic", True, node):
            return
        if node.spec.kernel_panic:
            restart = partial(self.reset_now, node, "kernel.panic")
            self._world.on(node, node.spec.kernel_panic, restart, f"{node.name} restarts after its panic")
        if hardware:
            # the hardware was fed within the last second
            left = self._rng.uniform(9.0, 10.0)
            self._world.on(node, left, partial(self._reset_by_watchdog, node), f"{node.name}: hardware watchdog")

    def _reset_by_watchdog(self, node: Node) -> None:
        self._world.truth("watchdog_reset", {"node": node.name})
        self.reset_now(node, "watchdog")

    def die(self, node: Node, why: str) -> None:
        """Kill everything on the node; the others haven't noticed yet."""
        world = self._world
        node.life += 1
        was_running = node.running
        self._silence(node)
        world.systemd.forget(node)
        world.network.forget(node)
        world.files[node.name].disk.lose_power()
        world.files[node.name].boot()
        for guest in world.guests.values():
            world.guest_acts.gone(guest, node.name, f"node dead: {why}")
        for task in node.tasks:
            if task.endtime is None:
                task.endtime = int(world.utc(node))
                task.exitstatus = "unexpected status"
                world.witness.task_is_cut(task)
        if was_running:
            world.truth("dead", {"node": node.name, "why": why})
        world.storages.follow()
        world.corosync.disturbed()
        world.disturb_ceph()
        if was_running:
            world.points.tell("node_lost", node)

    def _silence(self, node: Node) -> None:
        if node.frozen is None:
            node.frozen = self._world.pmxcfs.snapshot()
        node.running = node.api_up = node.reporting = node.cfs_joined = False
        node.cfs_started = node.booted_at = None
        node.crm = node.lrm = None
        node.watchdog.forget()
        node.halted.clear()
        self._world.corosync.forget(node)
        for unit in node.units.values():
            unit.active, unit.pid, unit.since, unit.failed = False, 0, self._world.timeline.now, False

    def _soft(self, node: Node) -> None:
        """Press the ACPI power button: the system shuts down in good order, then the machine switches off."""
        if not node.chassis_on:
            return
        if not node.running:
            self._off(node)
            return
        self._world.log(node, "systemd-logind", "Power key pressed short.", 1)
        self._world.shutdown(node.name, reboot=False)

    # boot

    def _boot(self, node: Node, seconds: float) -> None:
        self._world.on(node, seconds * self._rng.uniform(0.97, 1.03), lambda: self.userland(node), f"{node.name} boots")

    def userland(self, node: Node) -> None:
        """Start the operating system with SSH; the cluster's daemons follow."""
        world = self._world
        uniform = self._rng.uniform
        self.new_boot(node, world.timeline.now)
        world.log(node, "kernel", f"Linux version {world.kernel_of(node)}", 0)
        for name in self.units:
            if name not in _LATER and name != "pve-cluster" and world.systemd.starts_at_boot(node, name):
                self._world.up(node, name)
        node.running = node.starting = True
        world.bonds.boot(node)
        world.storages.follow()
        world.truth("booted", {"node": node.name, "boot_id": node.boot_id})
        node.watchdog.say_driver()
        world.points.tell("node_booted", node)
        steps = (
            (uniform(0.5, 1.2), "pve-cluster", self._start_pmxcfs),
            (uniform(3.8, 4.2), "corosync", self._start_corosync),
            (uniform(7.8, 8.4), "pve-ha-crm", self._start_crm),
            (uniform(9.5, 10.5), "", self._start_api),
            (uniform(11.3, 11.9), "pve-ha-lrm", self._start_lrm),
            (uniform(12.0, 13.0), "", world.guest_acts.start_all),
        )
        for after, unit, step in steps:
            if world.systemd.starts_at_boot(node, unit):
                world.on(node, after, partial(step, node), f"{node.name} boots")
        world.systemd.boot(node)
        world.disturb_ceph()

    def new_boot(self, node: Node, when: int) -> None:
        """Give the node a new boot id, and small pids again."""
        rng = self._world.rng(f"boot {node.name}")
        if not node.boot_flags[0] & _EVERY_BOOT:
            node.boot_flags = bytes(5)  # the flags were for this boot only
        node.boot_id = str(uuid.UUID(int=rng.getrandbits(128), version=4))
        node.booted_at = when
        if not self._world.points.ask("journal_on_disk", True, node):
            node.journal.clear()
        node.next_pid = rng.randint(600, 800)

    def _start_pmxcfs(self, node: Node) -> None:
        self._world.up(node, "pve-cluster")
        node.cfs_started = self._world.timeline.now
        for text in (
            "[quorum] crit: quorum_initialize failed: CS_ERR_LIBRARY (failed to connect to corosync)",
            "[quorum] crit: can't initialize service",
        ):
            self._world.log(node, "pmxcfs", text)

    def _restart_pmxcfs(self, node: Node) -> None:
        """Restart pmxcfs on a running node; it joins as soon as it has found corosync."""
        self._start_pmxcfs(node)
        if node.corosync_up:
            after = self._rng.uniform(0.5, 2.0)
            self._world.on(node, after, lambda: self._join_pmxcfs(node), f"{node.name}: pmxcfs joins")

    def _start_corosync(self, node: Node) -> None:
        self._world.up(node, "corosync")
        self._world.corosync.start(node)
        # pmxcfs looks for corosync every few seconds; measured 4.95 and 5.00 s
        after = self._rng.uniform(4.8, 5.1)
        self._world.on(node, after, lambda: self._join_pmxcfs(node), f"{node.name}: pmxcfs joins")

    def _join_pmxcfs(self, node: Node) -> None:
        if not node.corosync_up or node.cfs_started is None or node.cfs_joined:
            return
        if node.syncing:
            node.stalled.append(lambda: self._join_pmxcfs(node))
            return
        node.cfs_joined = True
        self._world.truth("joined", {"node": node.name})
        for other in self._world.corosync.reachable(node):
            self._world.follow_quorum(other, had=other is not node and self._world.quorate(other))
        self._world.points.tell("node_joined", node)

    def _start_crm(self, node: Node) -> None:
        self._world.up(node, "pve-ha-crm")
        node.crm = Crm(self._world, node, node.units["pve-ha-crm"].pid)
        self._world.log(node, "pve-ha-crm", "starting server")
        self._world.log(node, "pve-ha-crm", "status change startup => wait_for_quorum")
        node.crm.schedule(5.0)

    def _start_api(self, node: Node) -> None:
        for name in ("pvedaemon", "pveproxy", "spiceproxy", "pvestatd", "pvescheduler"):
            if self._world.systemd.starts_at_boot(node, name):
                self._world.up(node, name)
        node.api_up = node.units["pveproxy"].active
        # the first numbers come 8 to 16 s after the boot
        self.statd(node, self._rng.uniform(0.5, 5.5))
        self._world.replication.boot(node)

    def statd(self, node: Node, seconds: float) -> None:
        """Let the node's pvestatd report its guests to the cluster, after so many seconds and then every ten."""

        def tell() -> None:
            if not node.syncing and self._world.quorate(node) and node.units["pvestatd"].active:
                self._world.guest_acts.report(node)
            waited = self._world.storages.hangs(node)
            if waited:  # pvestatd asks one storage after the other, and waits for silent servers
                self._world.log(node, "pvestatd", f"status update time ({waited + 0.3:.3f} seconds)")
            self.statd(node, 10.0 + waited)

        self._world.on(node, seconds, tell, f"{node.name}: pvestatd")

    def _start_lrm(self, node: Node) -> None:
        self._world.up(node, "pve-ha-lrm")
        node.lrm = Lrm(self._world, node, node.units["pve-ha-lrm"].pid)
        self._world.log(node, "pve-ha-lrm", "starting server")
        self._world.log(node, "pve-ha-lrm", "status change startup => wait_for_agent_lock")
        node.lrm.schedule(0.1)


class Feeds:
    """The power feeds of one world; all have power at first."""

    def __init__(self, world: Hosting, power: Power) -> None:
        self._world = world
        self._power = power
        self._dark: set[str] = set()

    def set(self, name: str, *, on: bool) -> None:
        """Switch a feed: nodes without any other lose their power, or get it back."""
        (self._dark.discard if on else self._dark.add)(name)
        self._world.truth("feed", {"feed": name, "on": on})
        for node in self._world.nodes.values():
            if name in node.spec.feeds:
                self._power.mains(node.name, not self._dark.issuperset(node.spec.feeds))

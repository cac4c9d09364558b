"""Guests: how their processes start, answer, stop and move.

``qm start`` takes 0.2 to 0.35 s until the process runs; a VM of 32 MiB migrates live in 5.7 to 9 s (both measured on a
PVE 9.1.9 control plane). Larger memory adds the time that the migration network needs for it.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world import bridges, identities, migratable
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.crowded_boots import CrowdedBoots
from pytest_pveha.sim.world.guest_needs import GuestNeeds
from pytest_pveha.sim.world.guest_services import EARLY
from pytest_pveha.sim.world.model import SYSTEM_BYTES, Guest, GuestProcess, Node, PveTask, Report, ServiceStarts
from pytest_pveha.sim.world.replication import NO_ZVOL, ZVOL_WAIT
lazy from pytest_pveha.sim.world.canaries import Canaries
lazy from pytest_pveha.sim.world.cluster import Cluster
lazy from pytest_pveha.sim.world.replication import Replication
lazy from pytest_pveha.sim.world.storages import Storages

Ended = Callable[[bool], None]
By = tuple[str, int]
"""Who writes to the journal: identifier and pid."""

_CLEANUP = {"shutdown": "1 1", "stopped": "1 0", "killed": "0 0"}
"""Why a VM ended → what qmeventd tells ``qm cleanup``: whether that was in good order, and whether the guest asked."""
_UNIT_ENDS = {
    **dict.fromkeys(("shutdown", "stopped", "rebooted"), "Deactivated successfully."),
    "killed": "Main process exited, code=killed, status=9/KILL",
}
"""Why a container ended → what systemd says of its unit, whose main process is lxc-start."""
_MIB = 1 << 20
_PAYLOAD = 0.94e6 / 8
"""Bytes a second that TCP carries for each Mbit/s."""
_REPORTS = 10.0
"""Seconds between two lines of a migration's log."""
_SURVIVES = 20.0
"""Seconds until a VM executes an instruction that its new CPU lacks. The figure is arbitrary."""
_LASTING_LOCKS = ("destroyed", "disk", "fstrim")
"""The locks of containers that HA doesn't remove at a recovery (pve-ha-manager 5.2, Manager.pm)."""
_MOST_RESERVE = 1 << 30
_RESERVE_SHARE = 32
"""A copy gives way when less is available than 1 GiB, or than that part of a small node's memory."""
_MOUNT = 45.0
"""Seconds that ext4's multi-mount protection delays a disk that wasn't unmounted (measured on PVE 9.2.11)."""


@dataclass(frozen=True, slots=True)
class _Move:
    """A migration under way."""

    guest: Guest
    node: Node
    target: str
    task: PveTask
    ended: Ended
    by: By
    began: int


class GuestActs:
    """Starts, stops and moves the guests of one world."""

    def __init__(
        self,
        world: Cluster,
        replication: Replication,
        storages: Storages,
        canaries: Canaries,
        has_uplink: Callable[[Node], bool],
    ) -> None:
        self._world = world
        self._replication = replication
        self._storages = storages
        self._canaries = canaries
        self._needs = GuestNeeds(world, has_uplink)
        self._crowd = CrowdedBoots(world)
        self.start_refused: Callable[[Guest], str | None] = lambda guest: None
        """Returns why a guest that is being restored can't start; the restores set it."""
        self._rng = world.rng("guests")
        self._sending: dict[str, list[tuple[PveTask, float]]] = {}
        """Node → its migrations, each with the second at which the NIC has sent its data."""

    def start(self, guest: Guest, node: Node, user: str, ended: Ended, by: By) -> PveTask:
        """Start the guest on the node; call ``ended`` with whether that worked."""
        self._world.witness.request(guest.sid, "started")
        task = self._world.open_task(node, "qmstart" if guest.kind == "vm" else "vzstart", str(guest.vmid), user)
        self._say(node, by, f"<{user}> starting task {task.upid}")
        kind = guest.kind.upper()
        self._say(node, (by[0], task.pid), f"{'start VM' if kind == 'VM' else 'starting CT'} {guest.vmid}: {task.upid}")
        seconds = self._start_seconds(guest) + self._rng.uniform(0.2, 0.35)
        self._world.on(node, seconds, lambda: self._started(guest, node, task, ended, by), f"{guest.sid} starts")
        return task

    def _start_seconds(self, guest: Guest) -> float:
        return self._world.points.ask("start_seconds", guest.spec.start_seconds, guest)

    def _started(self, guest: Guest, node: Node, task: PveTask, ended: Ended, by: By) -> None:
        if not guest.content and guest.config_node == node.name and node.name not in guest.processes:
            self._make_room(node, guest.spec.memory_bytes)
        refusal = self._why_not(guest, node)

        def end() -> None:
            self._end(node, task, refusal or "OK", by)
            ended(refusal is None)

        if refusal is not None and NO_ZVOL in refusal:
            self._world.on(node, ZVOL_WAIT, end, f"{guest.sid} gives up its zvol")
            return
        if refusal is not None:
            end()
            return
        mounting = self._mount_seconds(guest)
        process = self.run(guest, node, mounting)
        if guest.kind == "vm":
            self._say(node, (by[0], task.pid), f"VM {guest.vmid} started with PID {process.pid}.")
        self._make_room(node)
        if mounting:
            self._world.on(node, mounting, end, f"{guest.sid} has mounted its disks")
        else:
            end()

    def _mount_seconds(self, guest: Guest) -> float:
        """Return how long a crashed container waits for its disks. Its lxc-start runs meanwhile."""
        if not guest.left_mounted:
            return 0.0
        images = int(self._storages.of(guest).kind != "zfs" and guest.spec.disk_bytes > 0)
        for key, value in config_of(self._world, guest).items():
            is_image = not value.startswith("/") and "subvol-" not in value
            if key.startswith("mp") and is_image and "ro=1" not in value.split(","):
                images += 1
        return images * _MOUNT

    def _why_not(self, guest: Guest, node: Node) -> str | None:
        if guest.config_node != node.name:
            return f"Configuration file 'nodes/{node.name}/qemu-server/{guest.vmid}.conf' does not exist"
        if not self._world.quorate(node):
            return "cluster not ready - no quorum?"
        if node.name in guest.processes:
            return f"{guest.kind.upper()} {guest.vmid} already running"
        if (held := self.start_refused(guest)) is not None:
            return held
        if guest.lock in _LASTING_LOCKS:
            return migratable.lock_error(guest)
        if guest.content and (unplugged := bridges.refusal(self._world, guest, node)):
            return unplugged
        if guest.start_failures:
            guest.start_failures -= 1
            return "start failed: QEMU exited with code 1"
        if trouble := self._storages.why_not(guest, node):
            return f"start failed: {trouble}"
        if guest.kind == "vm" and not self._has_memory(node, guest):
            return "start failed: QEMU exited with code 1: cannot set up guest memory 'pc.ram': Cannot allocate memory"
        if mapping := self._used_up_mapping(node, guest):
            return f"could not find a free device for '{mapping}'"
        return self._world.points.ask("start_error", "", guest, node) or None

    def _used_up_mapping(self, node: Node, guest: Guest) -> str:
        """Return the VM's setting whose mapped PCI device another VM has (qemu-server 9.2, PCI.pm). Nodes have one."""
        for key, value in guest.spec.settings:
            if not (key.startswith("hostpci") and value.startswith("mapping=")) or "mdev=" in value:
                continue
            for other in self._world.guests.values():
                if node.name in other.processes and any(value == setting for _, setting in other.spec.settings):
                    return key
        return ""

    def _has_memory(self, node: Node, guest: Guest) -> bool:
        """Return whether the node has enough memory for the VM beside what its guests use.

        Linux overcommits, and refuses only an allocation of more than all its memory (mm/overcommit-accounting.rst).
        """
        used = sum(other.spec.uses for other in self._world.guests.values() if node.name in other.processes)
        total: int = self._world.points.ask("node_memory", node.spec.memory_bytes, node)
        return max(used + guest.spec.uses, guest.spec.memory_bytes) <= total

    def run(self, guest: Guest, node: Node, mounting: float = 0.0) -> GuestProcess:
        """Start the guest's process on the node without any check. Its boot begins after ``mounting`` seconds."""
        process = GuestProcess(self._world.new_pid(node), self._world.timeline.now, recovered=guest.recovered)
        guest.processes[node.name] = process
        self._storages.starts(guest, node)
        guest.recovered = guest.left_mounted = False
        self._world.truth("guest_process_start", {"vmid": guest.vmid, "node": node.name, "pid": process.pid})
        bridges.report_plugs(self._world, guest)
        if not self._world.points.ask("guest_boots", True, guest):
            return process
        boot = guest.spec.boot_seconds * self._rng.uniform(0.95, 1.05)
        boot = self._world.points.ask("boot_seconds", boot, guest, process)
        process.boot_seconds = mounting + boot
        self._boot(guest, node, process, boot, mounting)
        self._world.points.tell("guest_started", guest, node, process.boot_seconds)
        return process

    def _boot(self, guest: Guest, node: Node, process: GuestProcess, seconds: float, mounting: float = 0.0) -> None:
        """Schedule a boot that takes so many seconds alone, and begins after ``mounting``."""
        after = self._world.timeline.after
        events = [
            after(mounting + seconds * EARLY, lambda: self._agent(guest, process), f"{guest.sid}: the agent answers"),
            after(mounting + seconds, lambda: self.answer(guest, process), f"{guest.sid}: the application answers"),
        ]
        if self._world.spec.boots_slow_down:
            after(mounting, lambda: self._crowd.join(node.name, guest, process, events), f"{guest.sid} boots")

    def _make_room(self, node: Node, wanted: int = 0) -> None:
        """Let the programs in the closed networks stop their copies, if the node lacks that memory or a reserve."""
        world = self._world
        if not bridges.added(world, node):
            return
        running = [guest for guest in world.guests.values() if node.name in guest.processes]
        total: int = world.points.ask("node_memory", node.spec.memory_bytes, node)
        available = total - SYSTEM_BYTES - sum(guest.spec.uses for guest in running)
        if available >= wanted + min(_MOST_RESERVE, total // _RESERVE_SHARE):
            return
        for guest in running:
            if neighbour := bridges.neighbour_of(world, guest):
                neighbour.gave_way = True
                self.gone(guest, node.name, "stopped", hard=True)

    def _agent(self, guest: Guest, process: GuestProcess) -> None:
        process.agent_up = self._world.points.ask("agent_answers", guest.spec.agent, guest, process)
        if guest.processes:  # a new guest may have the number of one that was destroyed meanwhile
            self._world.witness.look_at(guest)

    def answer(self, guest: Guest, process: GuestProcess) -> None:
        """Let the guest's application answer from now on."""
        process.answering = True
        for name, running in guest.processes.items():
            if running is process:
                self._world.truth("guest_answers", {"vmid": guest.vmid, "node": name})
                self._world.points.tell("guest_answers", guest)
                self._needs.begin(guest, process)
                self._crowd.settle(name)

    def fall_silent(self, guest: Guest, process: GuestProcess) -> None:
        """Let the guest's application stop answering, though its process runs on."""
        process.answering = False
        for name, running in guest.processes.items():
            if running is process:
                self._world.truth("guest_silent", {"vmid": guest.vmid, "node": name})

    def reboot(self, guest: Guest, node: Node) -> None:
        """Reboot the guest as from inside: a VM keeps its QEMU, and systemd starts a container anew, without a task.

        Sources: QEMU, system_reset; pve-container, lxc-pve-poststop-hook and pve-container-stop-wrapper.
        """
        if guest.kind == "ct":
            self.gone(guest, node.name, "rebooted")

            def again() -> None:
                if node.name not in guest.processes:  # else the LRM was faster
                    self.run(guest, node)

            self._world.on(node, 1.0, again, f"{guest.sid} starts anew")
            return
        process = guest.processes[node.name]
        self._world.truth("guest_reboots", {"vmid": guest.vmid, "node": node.name})
        self.fall_silent(guest, process)
        self._canaries.ended(guest, process, clean=True)
        process.agent_up, process.booted_at = False, self._world.timeline.now
        boot = process.boot_seconds = guest.spec.boot_seconds
        process.is_from_before, process.had_network, process.services = False, False, ServiceStarts()
        self._boot(guest, node, process, boot)

    def power_off(self, guest: Guest, node: Node) -> None:
        """Shut the guest down as from inside, without a task: first its application ends, then its process."""
        self._world.witness.request(guest.sid, "stopped")
        process = guest.processes[node.name]
        self.fall_silent(guest, process)
        process.agent_up = False

        def off() -> None:
            if guest.processes.get(node.name) is process:
                self.gone(guest, node.name, "shutdown")

        self._world.on(node, guest.spec.shutdown_seconds, off, f"{guest.sid} powers itself off")

    def stop(self, guest: Guest, node: Node, user: str, ended: Ended, by: By) -> PveTask:
        """Kill the guest's process on the node; then call ``ended``."""
        return self._halt(guest, node, user, ended, by, "stop", self._rng.uniform(0.3, 1.0))

    def shut_down(self, guest: Guest, node: Node, user: str, ended: Ended, by: By, timeout: float) -> PveTask:
        """Ask the guest to power off, and kill it after the timeout (seconds); then call ``ended``."""
        obeys = guest.spec.acpi and guest.answering
        seconds = min(timeout, guest.spec.shutdown_seconds * self._rng.uniform(0.8, 1.2)) if obeys else timeout
        return self._halt(guest, node, user, ended, by, "shutdown", seconds)

    def ask_off(self, guest: Guest, node: Node, user: str, by: By, timeout: float) -> PveTask:
        """Ask the guest to power off. If it ignores that, the task fails (qemu-server 9.2.6, QemuServer.pm)."""
        if guest.spec.acpi and guest.answering:
            return self.shut_down(guest, node, user, lambda good: None, by, timeout)
        task = self._world.open_task(node, "qmshutdown" if guest.kind == "vm" else "vzshutdown", str(guest.vmid), user)
        self._say(node, by, f"<{user}> starting task {task.upid}")
        error = "VM quit/powerdown failed - got timeout"
        self._world.on(node, timeout, lambda: self._end(node, task, error, by), f"{guest.sid} runs on")
        return task

    def _halt(self, guest: Guest, node: Node, user: str, ended: Ended, by: By, how: str, seconds: float) -> PveTask:
        self._world.witness.request(guest.sid, "stopped")
        kind = "qm" if guest.kind == "vm" else "vz"
        task = self._world.open_task(node, kind + how, str(guest.vmid), user)
        self._say(node, by, f"<{user}> starting task {task.upid}")

        def stopped() -> None:
            self.gone(guest, node.name, "stopped", obeyed=how == "shutdown" and guest.spec.acpi, hard=how == "stop")
            self._end(node, task, "OK", by)
            ended(True)

        if node.name not in guest.processes:
            seconds = 0.2
        self._world.on(node, seconds, stopped, f"{guest.sid} stops")
        return task

    def migrate(self, guest: Guest, node: Node, target: str, user: str, ended: Ended, by: By) -> PveTask:
        """Move the guest's process and configuration; call ``ended`` with whether that worked."""
        self._world.witness.request(guest.sid, target)
        task = self._world.open_task(node, "qmigrate" if guest.kind == "vm" else "vzmigrate", str(guest.vmid), user)
        self._say(node, by, f"<{user}> starting task {task.upid}")
        text = f"starting migration of {guest.kind.upper()} {guest.vmid} to node '{target}'"
        task.log.append(f"{text} ({self._world.network.address(self._world.nodes[target])})")
        move = _Move(guest, node, target, task, ended, by, self._world.timeline.now)
        if node.name in guest.processes:
            self._make_room(self._world.nodes[target], guest.spec.uses)
        if refusal := self._why_not_there(guest, node, self._world.nodes[target]):
            task.log.append(refusal)
            self._world.on(node, 1.0, lambda: self._move_failed(move), f"{guest.sid} cannot move")
            return task
        if node.name not in guest.processes:
            seconds = self._rng.uniform(0.3, 0.7) + self._send(move, self._disk_bytes(guest, target))
            self._world.on(node, seconds, lambda: self._arrive(move), f"{guest.sid} moves")
            return task
        sending = self._send(move, self._disk_bytes(guest, target) + guest.spec.memory_bytes)
        seconds = self._world.points.ask("migration_seconds", self._rng.uniform(5.5, 8.5) + sending, guest)
        if any(job.guest is guest and job.target == target for job in self._replication.jobs.values()):
            seconds += guest.freeze(move.began)  # the migration runs that job first (QemuMigrate.pm, phase1)
        if starting := self._start_seconds(guest):  # the target's start task (QemuMigrate.pm, phase2), if it takes time
            there = self._world.nodes[target]
            start = self._world.open_task(there, "qmstart" if guest.kind == "vm" else "vzstart", str(guest.vmid), user)
            self._world.on(there, starting, lambda: self._world.close_task(start, "OK"), f"{guest.sid} starts there")
            seconds += starting
        self._world.on(node, seconds, lambda: self._switch(move), f"{guest.sid} moves")
        self._report(move, 0.0, sending)
        return task

    def _report(self, move: _Move, seconds: float, sending: float) -> None:
        """Log how much the VM has sent (wording: qemu-server 9.2.6, QemuMigrate.pm, which does so each second)."""
        if move.task.endtime is not None:
            return
        if seconds:
            total = move.guest.spec.memory_bytes / _MIB
            speed = total / sending
            amounts = f"{seconds * speed / 1024:.1f} GiB of {total / 1024:.1f} GiB"
            move.task.log.append(f"migration active, transferred {amounts} VM-state, {speed:.1f} MiB/s")
        if (later := seconds + _REPORTS) < sending:
            what = f"{move.guest.sid} sends memory"
            self._world.on(move.node, _REPORTS, lambda: self._report(move, later, sending), what)

    def _send(self, move: _Move, size: int) -> float:
        """Return the seconds until so many bytes are sent. A node's NIC serves its migrations in their order."""
        spec = self._world.spec
        now = self._world.timeline.now / SECOND
        seconds = size / (spec.migration_mib * _MIB)
        if spec.link_mbit is None or not size:
            return seconds
        others = [(task, sent) for task, sent in self._sending.get(move.node.name, ()) if task.endtime is None]
        sent = max([now, *(sent for _, sent in others)]) + size / (spec.link_mbit * _PAYLOAD)
        self._sending[move.node.name] = [*others, (move.task, sent)]
        return max(seconds, sent - now)

    def _disk_bytes(self, guest: Guest, target: str) -> int:
        if self._storages.of(guest).shared or (guest.vmid, target) in self._replication.copies:
            return 0  # with a copy on the target, only later changes are sent
        return guest.spec.disk_bytes

    def _why_not_there(self, guest: Guest, node: Node, there: Node) -> str | None:
        if refusal := self._world.points.ask("migration_error", "", guest, node, there):
            return refusal
        if refusal := next(migratable.refusals(self._world, self._storages, guest, node, there), ""):
            return refusal
        if trouble := self._storages.why_not(guest, node):
            return f"ERROR: Problem found while scanning volumes - {trouble}"
        if guest.kind == "vm" and node.name in guest.processes and not self._has_memory(there, guest):
            return "ERROR: online migrate failure - remote command failed: Cannot allocate memory"
        if guest.kind == "vm" and node.name in guest.processes and not self._world.spec.ssh_forwarding:
            return "ERROR: online migrate failure - aborting"  # its memory goes through a socket that ssh forwards
        # a live migration starts the VM on the target first (qemu-server 9.2.6, QemuMigrate.pm, phase2)
        if node.name in guest.processes and there.name in guest.processes:
            return f"ERROR: online migrate failure - remote command failed: VM {guest.vmid} already running"
        if node.name in guest.processes and (error := self._world.points.ask("start_error", "", guest, there)):
            return f"ERROR: online migrate failure - remote command failed: {error}"
        return None

    def _possible(self, move: _Move) -> bool:
        world = self._world
        node = move.node
        there = self._world.nodes[move.target]
        joined = there.cfs_joined and world.view_members(node) == world.view_members(there)
        return joined and world.quorate(node) and not node.syncing and move.guest.config_node == node.name

    def _switch(self, move: _Move) -> None:
        """Pause the VM here and resume it on the target, which has its memory by now."""
        process = move.guest.processes.get(move.node.name)
        if process is None or not self._possible(move):
            self._move_failed(move)
            return
        downtime = self._rng.uniform(0.03, 0.15)
        was_answering = process.answering
        process.answering = False
        if was_answering:
            self._world.truth("guest_silent", {"vmid": move.guest.vmid, "node": move.node.name})
        move.task.log.append(self._speed(move, downtime))
        self._world.on(
            move.node, downtime, lambda: self._go_on(move, process, was_answering), f"{move.guest.sid} switches over"
        )

    def _speed(self, move: _Move, downtime: float) -> str:
        seconds = (self._world.timeline.now - move.began) / SECOND
        speed = move.guest.spec.memory_bytes / _MIB / seconds
        return f"average migration speed: {speed:.1f} MiB/s - downtime {downtime * 1000:.0f} ms"

    def _go_on(self, move: _Move, process: GuestProcess, was_answering: bool) -> None:
        if move.node.name not in move.guest.processes:
            self._move_failed(move)
            return
        process.answering = was_answering
        if self._possible(move):
            self._arrive(move)
            return
        if was_answering:
            self._world.truth("guest_answers", {"vmid": move.guest.vmid, "node": move.node.name})
        self._move_failed(move)

    def _arrive(self, move: _Move) -> None:
        if not self._possible(move):
            self._move_failed(move)
            return
        guest = move.guest
        node = move.node
        there = self._world.nodes[move.target]
        guest.config_node = guest.disk_node = there.name
        identities.written(self._world, guest)
        self._replication.moved(guest, node.name, there.name)
        route = {"from": node.name, "node": there.name, "versions": [*map(self._world.version_of, (node, there))]}
        route["could_follow"] = self._could_migrate(node, there)
        process = guest.processes.pop(node.name, None)
        if process is None:
            self._world.truth("guest_migrated_offline", {"vmid": guest.vmid, **route})
        else:
            self._storages.left(guest)
            moved = GuestProcess(self._world.new_pid(there), self._world.timeline.now)
            guest.processes[there.name] = moved
            self._hand_over(guest, process, moved)
            moved.booted_on = process.booted_on or node.name
            if migratable.loses_instructions(self._world, guest, node, there):
                self._world.on(there, _SURVIVES, lambda: self.gone(guest, there.name, "killed"), f"{guest.sid} dies")
            self._world.truth("guest_migrated", {"vmid": guest.vmid, **route})
            self._world.points.tell("guest_migrated", guest, node, there)
            if not self._world.points.ask("guest_boots", True, guest):
                self._world.truth("would_not_boot", {"vmid": guest.vmid, "node": there.name})
            if moved.answering:
                self._world.truth("guest_answers", {"vmid": guest.vmid, "node": there.name})
            if trim := self._world.points.ask("trim_seconds", 0.0, guest):  # QemuMigrate.pm, phase3_cleanup
                move.task.log.append("issuing guest fstrim")
                moved.freezing_until = self._world.timeline.now + round(trim * SECOND)
                self._world.on(node, trim, lambda: self._finish(move), f"{guest.sid} has trimmed its disks")
                return
        self._finish(move)

    def _finish(self, move: _Move) -> None:
        seconds = round((self._world.timeline.now - move.began) / SECOND)
        move.task.log.append(f"migration finished successfully (duration {timedelta(seconds=seconds)!s:0>8})")
        self._end(move.node, move.task, "OK", move.by)
        move.ended(True)

    def _move_failed(self, move: _Move) -> None:
        move.task.log.append("aborting phase 2 - cleanup resources")
        self._end(move.node, move.task, "migration aborted", move.by)
        move.ended(False)

    def _could_migrate(self, node: Node, there: Node) -> list[str]:
        """Return the new VMs that work on the node, and whose storage the other node has too."""
        able = []
        for guest in self._world.guests.values():
            works_here = node.name in guest.processes and guest.agent_up
            if guest.created and works_here and there.name in self._storages.of(guest).nodes:
                able.append(guest.sid)
        return able

    def _hand_over(self, guest: Guest, old: GuestProcess, new: GuestProcess) -> None:
        new.answering, new.agent_up = old.answering, old.agent_up
        new.recovered = old.recovered
        new.booted_at = old.booted_at
        new.boot_seconds = old.boot_seconds
        new.is_from_before = old.is_from_before
        new.services = old.services
        new.had_network = old.had_network
        self._canaries.moved(guest, old, new)
        if old.answering:
            return
        timeline = self._world.timeline
        boot = old.boot_seconds
        elapsed = (timeline.now - old.booted_at) / SECOND
        if elapsed >= boot:  # it has fallen silent after its boot, and takes as long to recover
            boot = guest.spec.boot_seconds
            elapsed = 0.0
        timeline.after(max(0.0, boot * EARLY - elapsed), lambda: self._agent(guest, new), "the agent answers")
        timeline.after(boot - elapsed, lambda: self.answer(guest, new), "the application answers")

    def gone(self, guest: Guest, node: str, why: str, *, obeyed: bool = False, hard: bool = False) -> None:
        """Remove the guest's process from the node.

        Args:
            obeyed: it powered itself off because it was asked to.
            hard: a task stopped it without asking it.
        """
        process = guest.processes.pop(node, None)
        if process is None:
            return
        self._canaries.ended(guest, process, clean=why in ("stopped", "shutdown"))
        self._storages.left(guest)
        self._crowd.settle(node)
        logged = not why.startswith("node dead")
        guest.left_mounted = guest.kind == "ct" and not logged
        if guest.kind == "ct" and logged:
            text = f"pve-container@{guest.vmid}.service: {_UNIT_ENDS.get(why, _UNIT_ENDS['killed'])}"
            self._world.log(self._world.nodes[node], "systemd", text, 1)
        if guest.kind == "vm" and logged:
            flags = _CLEANUP.get("shutdown" if obeyed else why, _CLEANUP["killed"])
            command = f"/usr/bin/perl /usr/sbin/qm cleanup {guest.vmid} {flags}"
            text = f"Starting cleanup for {guest.vmid}"
            self._world.log(self._world.nodes[node], "qmeventd", text, process.pid + 1, command=command)
        ended = {"vmid": guest.vmid, "node": node, "pid": process.pid, "why": why, "hard": hard}
        self._world.truth("guest_process_stop", ended)
        if process.answering:
            self._world.truth("guest_silent", {"vmid": guest.vmid, "node": node})

    def start_all(self, node: Node) -> None:
        """Start the guests whose configuration has ``onboot``, one after the other, whether or not they ran before.

        Those that HA manages are left out (pve-manager 9.2, API2/Nodes.pm, get_start_stop_list).
        """
        task = self._world.open_task(node, "startall", "", "root@pam")
        resources = self._world.pmxcfs.store.resources
        waiting = [
            guest
            for guest in self._world.guests.values()
            if guest.config_node == node.name
            and resources.get(guest.sid, {"state": "ignored"})["state"] == "ignored"
            and config_of(self._world, guest).get("onboot") == "1"
        ]
        by = ("pve-guests", task.pid)

        def step(good: bool) -> None:
            if waiting:
                self.start(waiting.pop(0), node, "root@pam", step, by)
            else:
                node.starting = False
                self._end(node, task, "OK", by)

        self._say(node, by, f"<root@pam> starting task {task.upid}")
        step(True)
        self._world.points.tell("guests_started_at_boot", node)

    def report(self, node: Node) -> None:
        """Tell the cluster which guests run on the node, as pvestatd does every ten seconds."""
        node.reporting = True
        self._world.witness.glance()  # a defect's answers may change at any time, without an event
        for guest in self._world.guests.values():
            if guest.config_node == node.name:
                process = guest.processes.get(node.name)
                started = process.started_at if process else None
                seen = Report(node.name, process is not None, self._world.timeline.now, started)
                self._world.pmxcfs.store.reports[guest.vmid] = seen

    def _end(self, node: Node, task: PveTask, status: str, by: By) -> None:
        self._world.close_task(task, status)
        self._say(node, by, f"<{task.user}> end task {task.upid} {status}")

    def _say(self, node: Node, by: By, text: str) -> None:
        self._world.log(node, by[0], text, by[1])

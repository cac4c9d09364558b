"""Restores from the backup server: they create a guest under a free number, from its first stub to its first start.

Behaviour: pve-docs (qm, pct, vzdump), the official REST schema; wording of the tasks' logs as published by users of
PVE 7.4 and 9.1. While a restore runs, the configuration only says that the guest is being created. A failed restore
removes its disks; one whose worker is killed leaves them, and its lock. Drives, rescan and destroy: qemu-server 9.2.6,
QemuServer.pm. Containers: pve-container 6.1.10, API2/LXC.pm, LXC/Create.pm and LXC.pm.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import GuestSpec
from pytest_pveha.sim.world import identities, restore_access
from pytest_pveha.sim.world.configs import CREATE, DISK, NETWORK, STUB, config_of, new_mac, new_uuid, with_new_mac
from pytest_pveha.sim.world.guests import By
from pytest_pveha.sim.world.model import Guest, Node, PveTask, Refused
from pytest_pveha.sim.world.pbs import OWNER, BackupSnapshot, Pbs
lazy from pytest_pveha.sim.world.hosting import Hosting

MIB = 1 << 20
STEPS = 20
"""How many times a restore reports its progress."""
_ROTTEN_AT = 12
_DESTROY = 2.0
OPTIONS = frozenset(
    {
        "vmid",
        "archive",
        "ostemplate",
        "restore",
        "storage",
        "unique",
        "start",
        "live-restore",
        "force",
        "pool",
        "bwlimit",
    }
)
"""Options of the restore itself; all others are configuration, and override the backup's."""


@dataclass(slots=True)
class Restore:
    """One restore under way."""

    guest: Guest
    node: Node
    snapshot: BackupSnapshot
    storage: str
    task: PveTask
    options: Mapping[str, str]
    by: By
    step: int = 0
    began: int = 0
    stopped: bool = False
    volumes: dict[str, str] = field(default_factory=dict)
    """Key of each drive → the volume that was created for it."""


class Restores:
    """Restores and destroys the guests of one world."""

    def __init__(self, world: Hosting, pbs: Pbs) -> None:
        self._world = world
        self._pbs = pbs
        world.guest_acts.start_refused = self.start_refused
        self._running: dict[str, Restore] = {}
        self.volumes: dict[str, tuple[str, int, int]] = {}
        """Disks besides those that the site began with: volume id → (storage, owner's number, bytes)."""
        self.only_on: dict[str, str] = {}
        """Those of them that are on a local storage → their node."""
        self.purged = False
        """Whether a guest was purged, which writes the files of backup jobs anew."""

    # --- restoring ---------------------------------------------------------------------------------------------------

    def begin(self, node: Node, kind: str, vmid: int, archive: str, options: Mapping[str, str], user: str) -> str:
        """Begin a restore to that number; return the task's UPID. Raises Refused with PVE's words."""
        world = self._world
        what = "VM" if kind == "vm" else "CT"
        if not world.quorate(node):
            raise Refused("cluster not ready - no quorum?")
        if vmid in world.guests:
            raise Refused(f"unable to restore {what} {vmid} - {what} {vmid} already exists on node "
                          f"'{world.guests[vmid].config_node}'")  # fmt: skip
        if why := identities.refused_number(world, node, vmid):
            raise Refused(f"unable to restore {what} {vmid} - {why}")
        snapshot = self.snapshot(archive)
        if options.get("live-restore") == "1" and self._pbs.files:
            raise Refused("live-restore is only compatible with backup images from a Proxmox Backup Server")
        spec = GuestSpec(
            vmid, f"{what}{vmid}", node.name, kind, ha=False, onboot=False, memory_bytes=128 * MIB, disk_bytes=0
        )
        storage = options.get("storage") or "local-lvm"
        if storage not in {known.name for known in world.storages}:
            raise Refused(f"storage '{storage}' does not exist")
        guest = Guest(vmid, spec.name, kind, replace(spec, storage=storage), node.name)
        guest.config, guest.disk_node = dict(STUB), node.name
        guest.lock = CREATE
        identities.reserve(world, guest)
        world.truth("restore_begins", {"vmid": vmid, "node": node.name, "archive": archive})
        task = world.open_task(node, "qmrestore" if kind == "vm" else "vzrestore", str(vmid), user)
        by = ("pvedaemon", node.units["pvedaemon"].pid)
        restore = Restore(guest, node, snapshot, storage, task, options, by, began=world.timeline.now)
        self._running[task.upid] = restore
        world.log(node, by[0], f"<{user}> starting task {task.upid}", by[1])
        world.on(node, 1.0, partial(self._open, restore), f"{guest.sid} is restored")
        return task.upid

    def snapshot(self, archive: str) -> BackupSnapshot:
        """Return the snapshot with that volume id. Raises Refused if there is none, or the server is silent."""
        pbs = self._pbs
        storage, _, rest = archive.partition(":")
        if storage not in pbs.storages:
            raise Refused(f"storage '{storage}' does not exist")
        if not pbs.answering:
            raise Refused(f"{storage}: error fetching datastores - 500 Can't connect to the server:8007")
        snapshot = pbs.find(rest)
        if snapshot is None:
            raise Refused(f"volume '{archive}' does not exist")
        return snapshot

    def _open(self, restore: Restore) -> None:
        """Create the disk and open the backup."""
        if restore.stopped:
            return
        snapshot = restore.snapshot
        guest = restore.guest
        pbs = self._pbs
        assert pbs.spec is not None
        is_root = restore.task.user == "root@pam"
        version = self._world.version_of(restore.node)
        if not is_root and (refused := restore_access.refusal(self._world.access, snapshot.config, version)):
            self._fail(restore, refused, begun=False)
            return
        log = restore.task.log
        for key in snapshot.saved:
            restore.volumes[key] = self.allocate(restore.storage, restore.node, guest.vmid, snapshot.size, guest.kind)
        if guest.kind == "ct":
            log += [
                f"recovering backed-up configuration from '{_archive(restore)}'",
                f"restoring '{_archive(restore)}' now..",
            ]
        else:
            log += [
                *(f"new volume ID is '{volume}'" for volume in restore.volumes.values()),
                f"restore proxmox backup image: /usr/bin/pbs-restore --repository {OWNER}@pbs:{pbs.spec.datastore} "
                f"{snapshot.name} drive-scsi0.img.fidx /dev/vm-{guest.vmid}-disk-0 --verbose --format raw --skip-zero",
                f"connecting to repository '{OWNER}@pbs:{pbs.spec.datastore}'",
            ]
        if why := pbs.cannot_open(snapshot):
            self._fail(restore, why)
        else:
            log.append(f"starting to restore snapshot '{snapshot.name}'")
            log.append("download and verify backup index")
            if restore.options.get("live-restore") == "1":
                self._write(restore)
                log.append("starting VM for live-restore")
                self._world.guest_acts.start(guest, restore.node, restore.task.user, _nobody, restore.by)
            self._next(restore)

    def allocate(self, storage: str, node: Node, vmid: int, size: int, kind: str = "vm") -> str:
        """Create a disk for that number under its first free name; return its volume id."""
        names = (f"{storage}:{'vm' if kind == 'vm' else 'subvol'}-{vmid}-disk-{index}" for index in count())
        return self._create(next(name for name in names if name not in self.volumes), node, vmid, size)

    def _create(self, volume: str, node: Node, vmid: int, size: int) -> str:
        storage = volume.partition(":")[0]
        self.volumes[volume] = (storage, vmid, size)
        self.only_on.pop(volume, None)
        self._world.storages.lvm.created(self._world.storages[storage].spec, node, vmid)
        if not self._world.storages[storage].shared:
            self.only_on[volume] = node.name
        return volume

    def seen_by(self, node: Node) -> dict[str, tuple[str, int, int]]:
        """Return those of ``volumes`` that the node has."""
        return {name: disk for name, disk in self.volumes.items() if self.only_on.get(name, node.name) == node.name}

    def _next(self, restore: Restore) -> None:
        spec = self._pbs.spec
        assert spec is not None
        speed = self._world.points.ask("restore_speed", spec.speed_mib * MIB)
        seconds = restore.snapshot.size / speed / STEPS
        self._world.on(restore.node, seconds, partial(self._step, restore), f"{restore.guest.sid} is restored")

    def _step(self, restore: Restore) -> None:
        if restore.stopped:
            return
        world = self._world
        size = restore.snapshot.size
        restore.step += 1
        world.points.tell("restore_goes_on", restore.guest, restore.step / STEPS)
        if not self._pbs.answering:
            self._fail(restore, "restore failed: connection reset by peer")
            return
        if why := world.points.ask("restore_error", "", restore.guest):
            self._fail(restore, f"restore failed: {why}")
            return
        if restore.step == _ROTTEN_AT and restore.snapshot.corrupt:
            self._fail(restore, "restore failed: Data blob has wrong CRC checksum.")
            return
        seconds = (world.timeline.now - restore.began) / SECOND
        percent = 100 * restore.step // STEPS
        done = size * restore.step // STEPS
        if restore.guest.kind == "vm":
            restore.task.log.append(
                f"progress {percent}% (read {done} bytes, zeroes = 20% ({done // 5} bytes), duration {seconds:.0f} sec)"
            )
        if restore.step < STEPS:
            self._next(restore)
            return
        if restore.guest.kind == "vm":
            speed = size / max(seconds, 0.01) / 1e6
            restore.task.log.append(
                f"restore image complete (bytes={size}, duration={seconds:.2f}s, speed={speed:.2f}MB/s)"
            )
        self._finish(restore)

    def _finish(self, restore: Restore) -> None:
        guest = restore.guest
        live = restore.options.get("live-restore") == "1"
        if not live:
            self._write(restore)
        if self._world.points.ask("restore_unlocks", True, guest):
            guest.lock = ""
        self._end(restore, "OK")
        if restore.options.get("start") == "1" and not live:
            self._world.guest_acts.start(guest, restore.node, restore.task.user, _nobody, restore.by)

    def _write(self, restore: Restore) -> None:
        """Write the backup's configuration with the request's options and the new disk."""
        world = self._world
        guest = restore.guest
        snapshot = restore.snapshot
        unique = restore.options.get("unique") == "1"
        config = dict(snapshot.config)
        config.pop("lock", None)
        for key, value in list(config.items()):
            if guest.kind == "vm" and " " in value:  # PVE doesn't recognise the line, and copies it
                continue
            if guest.kind == "vm" and DISK.fullmatch(key) and "backup=0" in value.split(","):
                del config[key]
            elif key.startswith("lxc.") and restore.task.user != "root@pam":
                del config[key]  # pve-container 6.1.10, LXC/Create.pm, sanitize_and_merge_config
            elif key in restore.volumes:
                config[key] = ",".join([restore.volumes[key], *value.split(",")[1:]])
            elif DISK.fullmatch(key) and value.split(",")[0].endswith("-cloudinit"):
                # it gets a new volume, too (qemu-server 9.2.6, QemuServer.pm, restore_update_config_line)
                volume = self._create(f"{restore.storage}:vm-{guest.vmid}-cloudinit", restore.node, guest.vmid, 4 * MIB)
                config[key] = ",".join([volume, *value.split(",")[1:]])
            elif unique and NETWORK.fullmatch(key):
                config[key] = with_new_mac(world, value)
        if "vmgenid" in config:
            config["vmgenid"] = new_uuid(world)
        if unique and "smbios1" in config:
            config["smbios1"] = f"uuid={new_uuid(world)}"
        for key, value in restore.options.items():
            if unique and guest.kind == "ct" and NETWORK.fullmatch(key) and key in config:
                continue  # the backup's NIC wins
            if key not in OPTIONS:
                bare = re.match("[a-z0-9]+(?=,)", value) if NETWORK.fullmatch(key) else None
                config[key] = f"{bare[0]}={new_mac(world)}{value[bare.end() :]}" if bare else value
        if guest.kind == "vm":
            restore.task.log.append("rescan volumes...")
            named = {value.partition(",")[0] for value in config.values()}
            found = [name for name, (_, vmid, _) in self.seen_by(restore.node).items() if vmid == guest.vmid]
            config |= {f"unused{index}": name for index, name in enumerate(sorted(set(found) - named))}
        else:
            restore.task.log.append("merging backed-up and given configuration..")
        guest.config = config
        guest.content = snapshot.content
        guest.name = config.get("name") or config.get("hostname") or guest.name
        system = snapshot.system or guest.spec
        guest.spec = replace(
            guest.spec,
            name=guest.name,
            memory_bytes=int(config.get("memory", "512")) * MIB,
            boot_seconds=system.boot_seconds,
            agent=config.get("agent", "0").startswith("1"),
            guest_exec=system.guest_exec,
            programs=system.programs,
            services=tuple(service for service in system.services if service.starts != "not in the backup"),
            also_asks=system.also_asks,
            dhcp_server=system.dhcp_server,
            first_dynamic_port=system.first_dynamic_port,
            firewall=system.firewall,
            disk_bytes=snapshot.size,
            onboot=config.get("onboot") == "1",
        )

    def _fail(self, restore: Restore, why: str, *, begun: bool = True) -> None:
        """End the restore with an error, and remove the lock. ``begun``: whether it read any of the backup's disks."""
        task = restore.task
        guest = restore.guest
        task.log.append(why)
        if not guest.content:  # else a live restore has written the configuration, and the disks stay with it
            for volume in restore.volumes.values():
                del self.volumes[volume]
                task.log += [f"temporary volume '{volume}' successfully removed"] * (guest.kind == "vm")
        if guest.kind == "vm":
            task.log.append(
                "error before or during data restore, some or all disks were not completely restored. "
                f"VM {guest.vmid} state is NOT cleaned up."
            )
            why = f"command '/usr/bin/pbs-restore … {restore.snapshot.name}' failed: exit code 255" if begun else why
        if restore.options.get("live-restore") == "1":
            self._world.guest_acts.gone(guest, restore.node.name, "its backup is gone")
            why = "live-restore failed" if guest.content else why
        guest.lock = ""
        if guest.config is not None:
            guest.config.pop("lock", None)
        self._end(restore, why if guest.kind == "vm" else f"unable to restore CT {guest.vmid} - {why}")
        if guest.kind == "ct":
            del self._world.guests[guest.vmid]
            self._world.truth("guest_destroyed", {"vmid": guest.vmid, "node": task.node})

    def kill(self, task: PveTask) -> None:
        """Kill the task's worker before it has cleaned up; its lock and its disks stay."""
        restore = self._running.get(task.upid)
        if restore is not None and task.endtime is None:
            self._end(restore, "unexpected status")
        elif task.type == "qmigrate" and task.endtime is None:
            self._world.close_task(task, "migration aborted")
        elif task.type == "vzdump" and task.id and task.endtime is None:
            self._world.close_task(task, "interrupted by signal")

    def _end(self, restore: Restore, status: str) -> None:
        restore.stopped = True
        self._running.pop(restore.task.upid, None)
        self._world.close_task(restore.task, status)
        node = restore.node
        by = restore.by
        self._world.log(node, by[0], f"<{restore.task.user}> end task {restore.task.upid} {status}", by[1])
        self._world.truth("restore_ends", {"vmid": restore.guest.vmid, "status": status})

    def running(self, vmid: int) -> bool:
        """Return whether a restore to that number is running."""
        return any(
            restore.guest.vmid == vmid and restore.node.running
            for restore in self._running.values()
            if restore.task.endtime is None
        )

    def start_refused(self, guest: Guest) -> str | None:
        """Return why a guest that is being restored can't start; None if it can, as in a live restore."""
        restore = next((running for running in self._running.values() if running.guest is guest), None)
        if restore is not None and restore.options.get("live-restore") != "1":
            return f"can't lock file '/var/lock/qemu-server/lock-{guest.vmid}.conf' - got timeout"
        if restore is None and guest.lock == CREATE:
            return f"{_what(guest)} is locked ({CREATE})"
        return None

    # --- taking away -------------------------------------------------------------------------------------------------

    def destroy(
        self, guest: Guest, user: str, *, purge: bool = False, unreferenced: bool = False, skip_lock: bool = False
    ) -> str:
        """Destroy the guest and its disks; return the task's UPID. Raises Refused with PVE's words."""
        world = self._world
        node = self._world.nodes[guest.config_node]
        what = _what(guest)
        if not world.quorate(node):
            raise Refused("cluster not ready - no quorum?")
        config = config_of(world, guest)
        if self.running(guest.vmid):
            raise Refused(f"can't lock file '/var/lock/qemu-server/lock-{guest.vmid}.conf' - got timeout")
        if (lock := config.get("lock")) and not skip_lock:
            raise Refused(f"{what} is locked ({lock})")
        if config.get("protection") == "1":
            raise Refused(f"can't remove {what} {guest.vmid} - protection mode enabled")
        if guest.processes:
            raise Refused(f"{what} {guest.vmid} is running - destroy failed")
        if guest.sid in world.pmxcfs.store.resources and not purge:
            raise Refused(f"unable to remove {what} {guest.vmid} - used in HA resources and purge parameter not set.")
        for job in world.replication.jobs.values():
            if job.guest is guest and not purge:
                raise Refused(
                    f"There is a replication job '{job.id}' for guest '{guest.vmid}' - Please remove that first."
                )
        self.purged |= purge
        task = world.open_task(node, "qmdestroy" if guest.kind == "vm" else "vzdestroy", str(guest.vmid), user)
        world.on(node, _DESTROY, partial(self._destroyed, guest, task, unreferenced), f"{guest.sid} is destroyed")
        return task.upid

    def _destroyed(self, guest: Guest, task: PveTask, unreferenced: bool) -> None:
        world = self._world
        config = config_of(world, guest)
        named = {value.partition(",")[0] for key, value in config.items() if DISK.fullmatch(key)}
        for volume, (_, vmid, _) in self.seen_by(world.nodes[task.node]).items():
            if vmid == guest.vmid and (unreferenced or volume in named):
                del self.volumes[volume]
                task.log.append(f"removing volume {volume}")
        world.storages.lvm.deleted(task.node, guest.vmid)
        world.guests.pop(guest.vmid, None)
        if not guest.created:
            world.retired[guest.vmid] += 1
        world.access.forget(f"/vms/{guest.vmid}")
        world.pmxcfs.store.reports.pop(guest.vmid, None)
        world.pmxcfs.store.resources.pop(guest.sid, None)
        world.close_task(task, "OK")
        world.truth("guest_destroyed", {"vmid": guest.vmid, "node": task.node})

    def unlock(self, guest: Guest) -> None:
        """Remove the guest's lock (``qm unlock``, as root). Raises Refused while it is being restored."""
        if self.running(guest.vmid):
            raise Refused(f"can't lock file '/var/lock/qemu-server/lock-{guest.vmid}.conf' - got timeout")
        guest.lock = ""
        if guest.config is not None:
            guest.config.pop("lock", None)

    @property
    def made(self) -> frozenset[int]:
        """Return the numbers of the guests that the site did not begin with."""
        return frozenset(self._world.guests) - {guest.vmid for guest in self._world.spec.guests}


def _archive(restore: Restore) -> str:
    return restore.options.get("archive") or restore.options.get("ostemplate") or restore.snapshot.name


def _what(guest: Guest) -> str:
    return "VM" if guest.kind == "vm" else "CT"


def _nobody(_good: bool) -> None:
    """Ignore the end of the guest's start."""

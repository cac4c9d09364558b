"""The commands that free a guest from the disks and images that only its node has.

Sources: qemu-server 9.2.6 (CLI/qm.pm; API2/Qemu.pm, move_vm_disk; QemuServer.pm, clone_disk and vmconfig_update_disk),
pve-container 6.1.16 (CLI/pct.pm; API2/LXC.pm, move_volume) and pve-manager 9.2 (CLI/pvesr.pm).
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import cached_property, partial
from itertools import count
from typing import Final

from pytest_pveha.faults.safety.objections.backups import NEARFULL
from pytest_pveha.handles.guests import machine_types
from pytest_pveha.handles.guests.guest_devices import Drive, option
from pytest_pveha.handles.storage.storages import LVM, Defined
from pytest_pveha.observe.failover.obstacles import missing_disks
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.observe.storages import PATIENT
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.property_strings import disk_size
from pytest_pveha.terms.repairs import Repair, command
from pytest_pveha.terms.sizes import gib

_IMAGE: Final = "A CD drive holds an image that other nodes don't have."
_SWITCHES_AIO: Final = (10, 0)
"""The first machine version whose disks get the target's default ``aio`` while they move."""


class DriveRepairs:
    """Chooses the repairs of one look. It doesn't give a storage's free space twice. Raises SiteError."""

    def __init__(self, cluster: ClusterState, facts: MoveFacts) -> None:
        self._cluster = cluster
        self._facts = facts
        self._given: Counter[str] = Counter()

    def of(self, sid: str, nodes: Collection[str]) -> Iterator[Repair]:
        """Yield what lets the running guest find its drives on these other nodes."""
        guest = GuestId.of(sid)
        home = self._cluster.running[sid]
        disks = []
        for drive in self._facts.hardware(sid).drives:
            is_missing = any(self._is_missing(sid, drive, node) for node in nodes)
            if is_missing and not drive.medium:
                disks.append(drive)
            elif drive.medium and not drive.made_anew and (is_missing or drive in self._facts.vanished(sid)):
                eject = command("qm", "set", guest.number, f"--{drive.key}", "none,media=cdrom", on=home)
                yield Repair(_IMAGE, "Eject it.", (eject,))
        if disks:
            yield self._of_disks(sid, disks, nodes)

    def _is_missing(self, sid: str, drive: Drive, node: str) -> bool:
        cluster = self._cluster
        with_that_drive = replace(self._facts.hardware(sid), drives=(drive,))
        replicas = partial(cluster.state.replicas, sid)
        return any(missing_disks(with_that_drive, cluster.running[sid], node, cluster.storages, replicas))

    def _of_disks(self, sid: str, disks: Sequence[Drive], nodes: Collection[str]) -> Repair:
        """Prefer a shared storage, unless the guest is replicated already."""
        storages = [self._cluster.storages[name] for name in sorted({disk.storage for disk in disks})]
        cause = f"Other nodes can't use a disk on {listed([storage.name for storage in storages])}."
        config = self._facts.hardware(sid).config
        size = sum(disk_size(option(config, disk.key, "size")) for disk in disks)
        can_replicate = all(storage.replicable and all(map(storage.on, nodes)) for storage in storages)
        is_replicated = GuestId.of(sid).vmid in (self._cluster.jobs or ())
        target = None if can_replicate and is_replicated else self._shared_storage(sid, size)
        if target is not None:
            return self._move(sid, cause, disks, target)
        if not can_replicate:
            choice = (
                f"No shared storage has {gib(size)} for it. Make room on one, add one, or use ZFS with replication."
            )
            return Repair(cause, choice)
        if left_out := [disk.key for disk in disks if not disk.replicated]:
            return Repair(cause, f"Remove `replicate=0` from {listed(left_out)}, or move that to a shared storage.")
        return self._replication(sid, cause, nodes)

    def _shared_storage(self, sid: str, size: int) -> str | None:
        """Take that space from the storage with most HA guests among those that suit, and return its name."""
        cluster = self._cluster
        content = "images" if GuestId.of(sid).is_vm else "rootdir"
        states = cluster.site.storages.found(cluster.running[sid], cluster.site.clock.deadline(PATIENT))
        for name in sorted(states.keys() & cluster.storages.keys(), key=lambda name: (-self._users[name], name)):
            storage = cluster.storages[name]
            state = states[name]
            is_everywhere = storage.shared and all(map(storage.on, cluster.online))
            has_room = state.active and state.used + self._given[name] + size < NEARFULL * state.total
            if is_everywhere and has_room and storage.allocates and content in storage.content:
                self._given[name] += size
                return name
        return None

    @cached_property
    def _users(self) -> Counter[str]:
        users: Counter[str] = Counter()
        for sid in self._cluster.manager.services:
            users.update(self._cluster.storages_of(sid))
        return users

    def _move(self, sid: str, cause: str, disks: Sequence[Drive], target: str) -> Repair:
        """Without ``--delete``, the old volume would stay with the guest, and keep it from migrating."""
        guest = GuestId.of(sid)
        on_its_node = partial(command, on=self._cluster.running[sid])
        volumes = {disk.volume for disk in disks}
        held = [volume for volume in self._facts.volumes(sid) if volume.id in volumes and not volume.pending]
        if snapshots := sorted({volume.section for volume in held if volume.section}):
            choice = f"Its snapshots can't move with it. Decide whether you can delete {listed(snapshots)}."
            return Repair(cause, f"{choice} Then move it to {target}.")
        tool, *verb = ("qm", "disk", "move") if guest.is_vm else ("pct", "move-volume")
        moves = tuple(on_its_node(tool, *verb, guest.number, disk.key, target, "--delete", "1") for disk in disks)
        why_stop = self._why_stop(sid, disks, target)
        if why_stop is None:
            return Repair(cause, f"Move it to {target}. The VM keeps running.", moves)
        stop = on_its_node(tool, "shutdown", guest.number)
        start = on_its_node(tool, "start", guest.number)
        if sid in self._cluster.manager.services:  # HA only files the request
            wait = ("qm", "wait", guest.number) if guest.is_vm else ("lxc-wait", "-n", guest.number, "-s", "STOPPED")
            stop = f"{command('ha-manager', 'set', sid, '--state', 'stopped')} && {on_its_node(*wait)}"
            start = command("ha-manager", "set", sid, "--state", "started")
        if guest.is_container and self._facts.hardware(sid).config.get("protection", "0") != "0":
            unprotect = on_its_node(tool, "set", guest.number, "--protection", "0")
            protect = on_its_node(tool, "set", guest.number, "--protection", "1")
            moves = (unprotect, *moves, protect)
        remedy = f"Move it to {target}. {why_stop}, so choose a time for that."
        return Repair(cause, remedy, (stop, *moves, start))

    def _why_stop(self, sid: str, disks: Sequence[Drive], target: str) -> str | None:
        """Return why these disks can't move while their guest runs; None if they can."""
        if GuestId.of(sid).is_container:
            return "A container's volume moves only while its guest is stopped"
        if any(disk.key == "tpmstate0" for disk in disks):
            return "A TPM state moves only while its guest is stopped"
        if any(self._is_held_by_io_uring(sid, disk, target) for disk in disks):
            return "A disk with aio=io_uring, the default, moves to that storage only while its guest is stopped"
        return None

    def _is_held_by_io_uring(self, sid: str, disk: Drive, target: str) -> bool:
        """Return whether Proxmox VE refuses the move online (qemu-server 9.2.26, clone_disk_check_io_uring)."""
        config = self._facts.hardware(sid).config
        storages = self._cluster.storages
        cache = option(config, disk.key, "cache")
        is_direct = cache in ("none", "directsync") if cache else storages[disk.storage].type != "btrfs"
        if disk.key == "efidisk0" or _takes_io_uring(storages[target], is_direct=is_direct):
            return False
        if aio := option(config, disk.key, "aio"):
            return aio == "io_uring"
        uses_io_uring = _takes_io_uring(storages[disk.storage], is_direct=is_direct)
        return uses_io_uring and machine_types.version(self._facts.machine(sid)) < _SWITCHES_AIO

    def _replication(self, sid: str, cause: str, nodes: Collection[str]) -> Repair:
        """A job's id is its guest's number and one of its own. A guest can have only one job for each target."""
        guest = GuestId.of(sid)
        on_its_node = partial(command, on=self._cluster.running[sid])
        jobs = {job.target: job for job in self._cluster.site.replication.jobs().values() if job.vmid == guest.vmid}
        taken = {job.id for job in jobs.values()}
        free_ids = (name for number in count() if (name := f"{guest.number}-{number}") not in taken)
        commands = []
        for node in sorted(set(nodes).difference(self._cluster.state.replicas(sid) or ())):
            if node in jobs:
                commands.append(
                    on_its_node("pvesr", "enable" if jobs[node].disabled else "schedule-now", jobs[node].id)
                )
            else:
                commands.append(on_its_node("pvesr", "create-local-job", next(free_ids), node))
        remedy = "Replicate it, and wait for the first run. A failover loses the writes since the last one."
        return Repair(cause, remedy, tuple(commands))


def _takes_io_uring(storage: Defined, *, is_direct: bool) -> bool:
    """Return whether io_uring is the default there (qemu-server, Drive.pm). ``is_direct``: the disk has no cache."""
    return storage.type not in (LVM, "cifs") and (is_direct or not storage.by_kernel)

"""Planted defects of storages and of replication."""

from typing import Any

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node
lazy from pytest_pveha.sim.world.replication import Job
lazy from pytest_pveha.sim.world.storages import Storage

_ISO = "iso/debian-13.1.0-amd64-netinst.iso"
_IN_DRIVE = "media=cdrom,size=783M"

_READY = "suites/readiness/test_readiness.py::test_site_is_ready"


def _first_guest_has(site: Site, name: str, drive: str) -> None:
    """The first HA guest has one more drive or device."""

    def add(drives: dict[str, str], guest: Guest) -> dict[str, str]:
        return drives | {name: drive} if guest in site.ha_guests[:1] else drives

    site.replace("guest_drives", add)


@defect(
    "the first HA guest has a second disk on a local storage, which no other node has",
    "a disk was added in a hurry, and the dialog proposed local-lvm",
    caught_by=f"{_READY}[disks]",
    verdict="rejected",
    finds="disks",
    naming=("vm:101", "scsi1", "local-lvm"),
    site="nfs",
)
def guest_on_local_disk(site: Site) -> None:
    _first_guest_has(site, "scsi1", f"local-lvm:vm-{site.ha_guests[0].vmid}-disk-1,size=32G")


@defect(
    "the first HA guest's CD drive holds an image on a local storage: it cannot start elsewhere",
    "the installation medium was never taken out",
    caught_by=f"{_READY}[disks]",
    verdict="rejected",
    finds="disks",
    naming=("vm:101", "ide2"),
    site="nfs",
)
def guest_with_local_iso(site: Site) -> None:
    image = {"content": "iso", "format": "iso", "size": 821035008, "ctime": site.world.spec.epoch_utc}

    def listed(volumes: list[dict[str, Any]], storage: Storage, node: Node) -> list[dict[str, Any]]:
        there = storage.kind == "dir" and node is site.nodes[0]
        return [*volumes, {**image, "volid": f"{storage.name}:{_ISO}"}] if there else volumes

    _first_guest_has(site, "ide2", f"local:{_ISO},{_IN_DRIVE}")
    site.replace("storage_volumes", listed)


@defect(
    "the first HA guest's CD drive holds an image that was deleted from the shared storage: it cannot start anew",
    "it was installed from there, and somebody tidied up since; the running guest does not notice",
    caught_by=f"{_READY}[disks]",
    verdict="rejected",
    finds="disks",
    naming=("vm:101", "ide2", "pve1"),
    site="nfs",
)
def image_deleted(site: Site) -> None:
    def add(drives: dict[str, str], guest: Guest) -> dict[str, str]:
        storage = site.world.storages.of(guest).name
        return drives | {"ide2": f"{storage}:{_ISO},{_IN_DRIVE}"} if guest in site.ha_guests[:1] else drives

    site.replace("guest_drives", add)


@defect(
    "the first HA guest has a PCI device of its node",
    "a card was passed through for a test, without a mapping for the other nodes",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "pve2", "hostpci0", "0000:3b:00.0"),
    site="nfs",
)
def guest_with_passthrough(site: Site) -> None:
    _first_guest_has(site, "hostpci0", "0000:3b:00.0,pcie=1")


@defect(
    "the storage that guests lie on is not given to the last node, where HA may start them",
    "the node was added later, and `nodes` of the storage was not",
    caught_by=f"{_READY}[disks]",
    verdict="rejected",
    finds="disks",
    naming=("vm:101", "scsi0", "pve3"),
    site="nfs",
)
def storage_not_everywhere(site: Site) -> None:
    def given(nodes: tuple[str, ...], storage: Storage) -> tuple[str, ...]:
        return tuple(node.name for node in site.nodes[:-1]) if storage.served else nodes

    site.replace("storage_nodes", given)


@defect(
    "the last node's thin pool is 97 % full: whoever writes to it stands still before long",
    "disks were promised more than there is, and deleted files are never trimmed",
    caught_by="suites/readiness/test_readiness.py::test_storages_are_sound[room]",
    verdict="accepted",
    finds="storage-nearly-full",
    naming=("pve3",),
    site="all storages",
)
def thin_pool_nearly_full(site: Site) -> None:
    def fill(used: int, storage: Storage, node: Node, total: int) -> int:
        return round(0.97 * total) if storage.kind == "lvm" and node is site.last_node else used

    site.replace("storage_used", fill)


@defect(
    "a node that has booted does not find its local storage for guests any more, and says so only when asked",
    "the thin pool's metadata wants to be repaired after a loss of power, or a volume waits for its passphrase",
    caught_by="tests/proof/mutants/test_left_as_found.py",
    verdict="dirty",
)
def thin_pool_lost_at_boot(site: Site) -> None:
    def lost(active: bool, storage: Storage, node: Node) -> bool:
        return active and not (storage.kind == "lvm" and node.life > 0)

    site.replace("storage_active", lost)


@defect(
    "the first node's ZFS pool has lost a disk of its mirror, and serves on",
    "the mail that told of it went to root@localhost",
    caught_by="suites/readiness/test_readiness.py::test_storages_are_sound[pools]",
    verdict="rejected",
    finds="pools",
    naming=("pve1", "DEGRADED"),
    site="all storages",
)
def mirror_lacks_a_disk(site: Site) -> None:
    site.replace("pool_health", lambda health, node: "DEGRADED" if node is site.nodes[0] else health)


@defect(
    "the first HA guest has a disk in a directory that is called shared, and is another one on each node",
    "somebody ticked `shared` to make a migration start, or one node's /etc/fstab lacks the mount",
    caught_by=f"{_READY}[disks]",
    verdict="rejected",
    finds="disks",
    naming=("vm:101", "scsi1", "pve2", "local:101/vm-101-disk-1.qcow2"),
    site="nfs",
)
def shared_in_name_only(site: Site) -> None:
    guest = site.ha_guests[0]
    disk = f"local:{guest.vmid}/vm-{guest.vmid}-disk-1.qcow2"

    def listed(volumes: list[dict[str, Any]], storage: Storage, node: Node) -> list[dict[str, Any]]:
        if storage.kind != "dir" or node.name not in (guest.disk_node, guest.config_node):
            return volumes
        own = {"content": "images", "format": "qcow2", "size": 32 << 30, "vmid": guest.vmid, "volid": disk}
        return [*volumes, own]

    _first_guest_has(site, "scsi1", f"{disk},size=32G")
    site.replace("called_shared", lambda shared, storage: shared or storage.kind == "dir")
    site.replace("storage_volumes", listed)


@defect(
    "a replication job is configured, and has never run",
    "its schedule never comes, or pvescheduler does not run",
    caught_by=f"{_READY}[replicas]",
    verdict="rejected",
    finds="replicas",
    site="replicas",
)
def replication_never_ran(site: Site) -> None:
    site.replace("replication_runs", lambda runs, job: False)


@defect(
    "a replication job has failed for hours",
    "source and target have no snapshot in common any more",
    caught_by=f"{_READY}[replicas]",
    verdict="rejected",
    finds="replicas",
    naming=("No common base snapshot",),
    site="replicas",
)
def replication_failing(site: Site) -> None:
    def fail(error: str, job: Job) -> str:
        return f"No common base snapshot on volume(s) {site.world.replication.volume(job.guest)}"

    site.replace("replication_error", fail)


@defect(
    "a replica lies on another node than those on which HA may start the guest",
    "the rule was changed and the job was not",
    caught_by=f"{_READY}[disks]",
    verdict="rejected",
    finds="disks",
    naming=("vm:101", "pve2", "scsi0"),
    site="replicas",
)
def replica_on_wrong_node(site: Site) -> None:
    def another(target: str, job: Job) -> str:
        return next((node.name for node in site.nodes if node.name not in (job.source, target)), target)

    site.replace("replication_target", another)


@defect(
    "what lies on the target is six hours older than the job says",
    "the target's pool was rolled back, or restored from a backup",
    caught_by="suites/storage/test_replication_failover.py::test_failover_to_a_replica[other-1]",
    verdict="rejected",
    finds="older_than_told",
    site="replicas",
    long=True,
    also=[
        Catch(
            "suites/stretched/test_dr_procedure.py::test_dr_procedure[other-room]",
            "rejected",
            finds="lost_span",
            naming=("vm:101",),
            site="two rooms by hand",
            long=True,
        ),
    ],
)
def replica_older_than_told(site: Site) -> None:
    site.replace("replica_age", lambda age, job: 6 * 3600)


@defect(
    "what a replication job leaves on its target is destroyed there soon after, and the job says that all is well",
    "a script that removes snapshots and datasets it does not know",
    caught_by="suites/storage/test_replication_failover.py::test_failover_to_a_replica[other-1]",
    verdict="not proven",
    finds="no-replica-there",
    site="replicas",
)
def replicas_tidied_away(site: Site) -> None:
    site.replace("replica_age", lambda age, job: None)


@defect(
    "the first replicated guest has a disk that is left out of its replication, so it cannot start elsewhere",
    "the disk was made for scratch data, with replicate=0, and now the system needs it",
    caught_by=f"{_READY}[disks]",
    verdict="rejected",
    finds="disks",
    naming=("vm:101", "scsi1", "replicate=0"),
    site="replicas",
)
def disk_not_replicated(site: Site) -> None:
    def left_out(left: bool, guest: Guest) -> bool:
        jobs = site.world.replication.jobs.values()
        neighbours = [job.guest for job in jobs if job.guest.spec.node == guest.spec.node]
        return guest in neighbours[:1]

    site.replace("disk_left_out", left_out)


@defect(
    "after a failover the job goes on meaning the node on which the guest now runs, and replicates nothing",
    "somebody's script writes replication.cfg from a template",
    caught_by="suites/storage/test_replication_failover.py::test_failover_to_a_replica[other-1]",
    verdict="rejected",
    finds="replication-not-reversed",
    site="replicas",
    long=True,
)
def job_does_not_turn_round(site: Site) -> None:
    site.replace("replication_turns_round", lambda turns, job: False)


@defect(
    "when the NFS server is back the nodes' mounts are stale: every request fails",
    "it serves a restored file system, with another file system id",
    caught_by="suites/storage/test_shared_storage.py::test_guests_outlast_a_silent_server[vault]",
    verdict="dirty",
    finds="site-dirty",
    naming=("pve1",),
    site="nfs",
)
def nfs_stale_after_return(site: Site) -> None:
    def stale(storage: Storage, node: Node) -> None:
        if storage.kind == "nfs":
            storage.stale.add(node.name)

    site.on("storage_back", stale)


@defect(
    "guests whose disk hangs for 15 s get errors, and go on read-only, though the kernel's session would wait",
    "multipath above it fails without a path (no_path_retry fail)",
    caught_by="suites/storage/test_shared_storage.py::test_guests_outlast_a_silent_server[vault]",
    verdict="rejected",
    finds="failed_requests",
    site="iscsi",
    also=[
        Catch(
            "suites/storage/test_shared_storage.py::test_one_node_without_storage[vault]",
            "rejected",
            finds="failed_requests",
            site="iscsi",
            long=True,
        )
    ],
)
def guests_give_up_on_stall(site: Site) -> None:
    def hang(storage: Storage, node: Node) -> None:
        since = site.world.timeline.now
        site.after(15.0, lambda: site.world.storages.give_up(storage, node, since), on=node)

    site.on("storage_lost", hang)


@defect(
    "guests whose disk hangs are taken for dead and killed, and started again as soon as that can be",
    "a script that watches the guests and 'helps'",
    caught_by="suites/storage/test_shared_storage.py::test_guests_outlast_a_silent_server[vault]",
    verdict="rejected",
    finds="bystander-down",
    site="nfs",
)
def ha_thrashes_in_stall(site: Site) -> None:
    def hang(storage: Storage, node: Node) -> None:
        since = site.world.timeline.now

        def kill() -> None:
            for guest in site.world.storages.hung(storage, node, since):
                site.world.kill_guest(guest.vmid, node.name)

        site.after(15.0, kill, on=node)

    site.on("storage_lost", hang)


@defect(
    "the nodes fail an iSCSI request after 5 s without a path, so a short cut would make guests read-only",
    "somebody copied replacement_timeout = 5 from a guide for multipath",
    caught_by="tests/proof/mutants/test_ruled_out.py",
    verdict="not applicable",
)
def iscsi_path_timeout_short(site: Site) -> None:
    site.replace("path_timeout", lambda seconds, storage: 5.0)


@defect(
    "only the first node has current copies of the disks on DRBD, so all their writes hang while it is down",
    "a resync has stalled, and Proxmox VE still shows the storage as active",
    caught_by="suites/readiness/test_interlock.py::test_interlock_allows_the_loss_of_each_node",
    verdict="not proven",
    finds="storage-health-unasked",
    naming=("mirror",),
    site="drbd",
)
def drbd_last_copy(site: Site) -> None:
    def follow(node: Node, *, is_up: bool) -> None:
        for storage in site.world.storages:
            if storage.kind == "drbd" and node is site.nodes[0]:
                act = storage.resume if is_up else storage.stall
                act("no current copy")

    site.on("node_lost", lambda node: follow(node, is_up=False))
    site.on("node_booted", lambda node: follow(node, is_up=True))

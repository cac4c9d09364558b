"""Planted defects that a fault leaves behind on a site that has recovered: every test of HA itself passes."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node
lazy from pytest_pveha.sim.world.replication import Job
lazy from pytest_pveha.sim.world.storages import Storage

_TEST = "tests/proof/mutants/test_left_as_found.py"
_POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


@defect(
    "a node returns with an old /etc/corosync/corosync.conf, which it uses at its next start",
    "its root disk lost the last writes, or was restored from an image",
    caught_by=_TEST,
    verdict="rejected",
    finds="lost-with-reboot",
)
def old_corosync_conf(site: Site) -> None:
    def older(text: str | None, node: Node, path: str) -> str | None:
        if path != "/etc/corosync/corosync.conf" or text is None or not node.life:
            return text
        return text.replace("config_version: ", "config_version: 0")

    site.replace("file", older)


@defect(
    "a node returns with a full root disk",
    "the kernel saved a crash dump, or a daemon that cannot start fills its log",
    caught_by=_TEST,
    verdict="rejected",
)
def full_disk_after_boot(site: Site) -> None:
    site.replace("free_blocks", lambda free, node: 1000 if node.life else free)


@defect(
    "once a node was lost, Ceph's pools accept writes with one copy left, and go on doing so",
    "somebody's script lowers min_size to keep guests running, and nobody raises it again",
    caught_by=_TEST,
    verdict="rejected",
    finds="pool-weakened",
)
def min_size_stays_at_one(site: Site) -> None:
    def lower(node: Node, master: Node) -> None:
        for pool in site.world.ceph.pools.values() if site.world.ceph else ():
            pool.min_size = 1

    site.on("node_fenced", lower)


@defect(
    "a node that has booted lacks a file system of its /etc/fstab",
    "the disk has `nofail` there and was not found in time, so the boot went on without it",
    caught_by=_TEST,
    verdict="rejected",
    finds="lost-with-reboot",
)
def disk_not_mounted_after_boot(site: Site) -> None:
    def listed(text: str | None, node: Node, path: str) -> str | None:
        if path == "/etc/fstab" and text is not None:
            return f"{text}/dev/sdb1 /srv/dump ext4 nofail 0 2\n"
        if path == "/proc/mounts" and text is not None and not node.life:
            return f"{text}/dev/sdb1 /srv/dump ext4 rw,relatime 0 0\n"
        return text

    site.replace("file", listed)


@defect(
    "a guest that was recovered has half of its memory",
    "a hook script makes guests smaller to fit them on the nodes that are left",
    caught_by=_TEST,
    verdict="accepted",
    finds="unexplained-change",
)
def recovered_with_half_the_memory(site: Site) -> None:
    halved: set[int] = set()
    site.on("guest_recovered", lambda guest, node: halved.add(guest.vmid))

    def smaller(config: dict[str, str], guest: Guest) -> dict[str, str]:
        return config | {"memory": str(int(config["memory"]) // 2)} if guest.vmid in halved else config

    site.replace("guest_config", smaller)


@defect(
    "a node that has booted does not run pvescheduler, so neither backups nor replication start there",
    "the daemon failed once while the cluster was not quorate, and nothing restarts it",
    caught_by=_TEST,
    verdict="rejected",
    finds="lost-with-reboot",
)
def scheduler_stays_down(site: Site) -> None:
    def stop(node: Node) -> None:
        site.after(5, lambda: setattr(node.units["pvescheduler"], "active", False), node)

    site.on("node_joined", stop)


@defect(
    "after a node was lost, the shared storage is switched off in storage.cfg, so that no guest can start on it",
    "a failover script disables what it thinks is broken",
    caught_by=_TEST,
    verdict="dirty",
)
def storage_left_disabled(site: Site) -> None:
    def is_off(storage: Storage) -> bool:
        return storage.shared and any(node.life for node in site.nodes)

    def disabled(text: str | None, node: Node, path: str) -> str | None:
        for storage in filter(is_off, site.world.storages) if path == "/etc/pve/storage.cfg" else ():
            text = text and text.replace(f": {storage.name}\n", f": {storage.name}\n\tdisable\n")
        return text

    site.replace("file", disabled)
    site.replace("storage_active", lambda active, storage, node: active and not is_off(storage))


@defect(
    "after a fence, HA no longer restarts the last guest that it manages",
    "a script sets `max_restart` to 0 to calm the cluster, and nobody sets it back",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="unexplained-change",
    naming=("max_restart",),
    long=True,
)
def restarts_switched_off(site: Site) -> None:
    def switch_off(node: Node, master: Node) -> None:
        site.world.pmxcfs.store.resources[site.ha_guests[-1].sid]["max_restart"] = 0

    site.on("node_fenced", switch_off)


@defect(
    "a node returns with its own name at 127.0.1.1, so that pve-cluster won't start there next time",
    "cloud-init writes /etc/hosts anew late in each boot",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="own-names",
    naming=("127.0.1.1",),
    left="no longer true: Each node resolves its own name .*",
    long=True,
)
def loopback_name_after_boot(site: Site) -> None:
    site.replace(
        "address_in_hosts", lambda address, node, other: "127.0.1.1" if node is other and node.life else address
    )


@defect(
    "a node returns with a hardware clock that is an hour slow",
    "its battery is empty, which shows only when the node has been without power",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="hardware-clock",
    long=True,
)
def hardware_clock_lost_with_the_power(site: Site) -> None:
    site.replace("hardware_clock", lambda ahead, node: ahead - 3600 if node.life else ahead)


@defect(
    "a node's BMC hangs for good once the node has booted",
    "it shares its port with the node, whose driver takes that port for itself",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="bmcs",
    left="no longer true: .*BMC.*",
    long=True,
)
def bmc_hangs_after_a_boot(site: Site) -> None:
    hung: set[str] = set()
    site.on("node_booted", lambda node: hung.add(node.name) if node.life else None)
    site.replace("bmc_answers", lambda answers, node, protocol: answers and node.name not in hung)


@defect(
    "a node returns with a clock that is twenty minutes ahead",
    "its hardware clock is wrong, and no time server answers",
    caught_by=_POWER_LOSS,
    verdict="dirty",
    finds="site-dirty",
    long=True,
)
def clock_ahead_after_boot(site: Site) -> None:
    def jump(node: Node) -> None:
        node.clock_offset += 1200.0

    site.on("node_booted", jump)


@defect(
    "a node returns with a smaller MTU than the others, so that no guest can migrate to it or from it",
    "somebody set the MTU by hand, and never wrote it into /etc/network/interfaces",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="migration",
    left="no longer true: Each node can migrate guests to each other node.*",
    long=True,
)
def small_mtu_after_boot(site: Site) -> None:
    site.replace("large_packets_arrive", lambda arrive, node, other: arrive and not (node.life or other.life))


@defect(
    "a node returns with an older Proxmox VE",
    "it boots from the other half of a mirror that has been out of date for months",
    caught_by=_POWER_LOSS,
    verdict="dirty",
    finds="site-dirty",
    naming=("older software",),
    long=True,
)
def older_version_after_boot(site: Site) -> None:
    site.replace("node_version", lambda version, node: "9.0.3" if node.life else version)


@defect(
    "a node returns with another /etc/network/interfaces",
    "a configuration management writes its outdated template at each boot",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="lost-with-reboot",
    naming=("/etc/network/interfaces",),
    long=True,
)
def network_file_rewritten_at_boot(site: Site) -> None:
    def rewritten(text: str | None, node: Node, path: str) -> str | None:
        return f"{text}\tmtu 1400\n" if path == "/etc/network/interfaces" and node.life else text

    site.replace("file", rewritten)


@defect(
    "after a node's return, the replication of a guest on another node fails",
    "the target's pool filled up with snapshots while a node was away",
    caught_by=_TEST,
    verdict="rejected",
)
def replication_fails_after_return(site: Site) -> None:
    def full(error: str, job: Job) -> str:
        return "out of space" if job.guest.vmid == 103 and any(node.life for node in site.nodes) else error

    site.replace("replication_error", full)


@defect(
    "once a node was lost, the hardware clock of the last node is an hour slow",
    "a script sets it from a time server that was on the lost node",
    caught_by=_TEST,
    verdict="accepted",
)
def hardware_clock_jumps_on_a_bystander(site: Site) -> None:
    lost: list[Node] = []
    site.on("node_lost", lost.append)
    site.replace("hardware_clock", lambda ahead, node: ahead - 3600 if lost and node is site.last_node else ahead)

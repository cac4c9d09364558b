"""Whether an HA guest finds its disks and media on every node that may run it."""

import pytest

from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.storage.replication import Job
from pytest_pveha.handles.storage.storages import Defined, StorageOnNode
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.storage import disks, pools_whole, room
from tests.support.fake_site import fake_node, fake_observer

NODES = ("n1", "n2")
STORAGES = {
    "vault": Defined("vault", "rbd", True, frozenset({"images"})),
    "backups": Defined("backups", "nfs", True, frozenset({"iso", "backup"})),
    "local-lvm": Defined("local-lvm", "lvmthin", False, frozenset({"images"})),
    "local-zfs": Defined("local-zfs", "zfspool", False, frozenset({"images"}), frozenset({"n1"})),
}

LISTED = "Volid                 Format Type Size VMID\nbackups:iso/there.iso iso    iso  1024 \n"
"""``pvesm list`` on every node."""


def asked(config: dict[str, str], *jobs: Job, strict: str = "") -> tuple[str, str]:
    """The answer where vm:101 has that configuration, runs on n1 and may run on any node, or on those of a rule."""
    rule = {"type": "node-affinity", "resources": "vm:101", "nodes": strict, "strict": "1"}
    observer = fake_observer(
        nodes=[fake_node(name, command=LISTED) for name in NODES],
        cluster=dict(ha_rules=Rules({"r": rule} if strict else {}, None, {"vm:101": {}}), hardware=hardware(config)),
        storages=dict(
            defined=STORAGES,
            found=lambda node: {name: StorageOnNode(one.on(node), True, 1, 0) for name, one in STORAGES.items()},
        ),
        replication=dict(jobs={job.id: job for job in jobs}),
    )
    answer = disks.ask(observer)
    assert {finding.subject for finding in answer.findings} <= {"vm:101"}
    return answer.verdict, "; ".join(finding.details for finding in answer.findings)


@pytest.mark.parametrize(
    ("drive", "verdict", "saw"),
    [
        ("vault:vm-101-cloudinit,media=cdrom", "yes", ""),
        ("local-lvm:vm-101-cloudinit,media=cdrom,size=4M", "yes", ""),
        ("local-zfs:vm-101-cloudinit,media=cdrom", "no", "local-zfs, which n2 doesn't have"),
        ("local-lvm:vm-101-disk-1,size=4M", "no", "ide2 is on the local storage local-lvm"),
        ("local-lvm:iso/cloudinit.iso,media=cdrom", "no", "ide2 holds an image on the local storage local-lvm"),
    ],
)
def test_what_is_made_anew_at_each_start_need_not_be_there(drive: str, verdict: str, saw: str) -> None:
    """Cloud-init's drive is, on whichever node has a storage of that name; other media and disks are not."""
    told = asked({"scsi0": "vault:vm-101-disk-0,size=8G", "ide2": drive})
    assert told[0] == verdict, told[1]
    assert saw in told[1]


@pytest.mark.parametrize(
    ("drive", "saw"),
    [
        ("vault:vm-101-disk-1,cache=unsafe", "scsi1 has cache=unsafe"),
        ("backups:101/vm-101-disk-1.qcow2", "scsi1 is on backups, whose `content` no longer has images"),
        ("backups:iso/gone.iso,media=cdrom", "scsi1 is on backups, and n1 has no backups:iso/gone.iso there"),
        ("backups:iso/there.iso,media=cdrom", ""),
    ],
)
def test_what_a_running_guest_does_not_notice(drive: str, saw: str) -> None:
    """What would keep it from starting again, or be lost with its node, is found while it runs."""
    verdict, told = asked({"scsi0": "vault:vm-101-disk-0,size=8G", "scsi1": drive})
    assert (verdict, saw in told) == ("no" if saw else "yes", True), told


def run_check(check: Check, *, pools: dict[str, str], **full: float) -> tuple[str, str]:
    """Check two nodes with these pools. ``full`` is the used share of each storage on n2."""

    def found(node: str) -> dict[str, StorageOnNode]:
        parts = {name: full.get(name.replace("-", "_"), 0.5) if node == "n2" else 0.5 for name in SIZED}
        return {
            name: StorageOnNode(True, True, 1000, round(1000 * part), SIZED[name].content)
            for name, part in parts.items()
        }

    storages = dict(defined=SIZED, found=found) if pools or full else dict(defined={}, found={})
    answer = check.ask(fake_observer(nodes=NODES, storages=dict(storages, pools=pools)))
    return answer.verdict, answer.saw


SIZED = {
    **STORAGES,
    "san": Defined("san", "lvm", True, frozenset({"images"})),
}


@pytest.mark.parametrize(
    ("full", "verdict", "saw"),
    [
        ({"local_lvm": 0.97}, "no", "local-lvm of n2 is 97% full"),
        ({"vault": 0.9}, "no", "vault is 90% full"),
        ({"local_lvm": 0.89}, "yes", "is 89% full"),
        ({"backups": 1.0}, "no", "backups is 100% full"),
        ({"san": 1.0}, "yes", "is 50% full"),  # all of a volume group is given away
        ({}, "cant_tell", "no storage for guests or their backups reports how full it is"),
    ],
)
def test_a_storage_that_is_nearly_full_is_named(full: dict[str, float], verdict: str, saw: str) -> None:
    """Where guests would stand still at their next write; not one whose room is given away as a whole."""
    told = run_check(room, pools={}, **full)
    assert (told[0], saw in told[1]) == (verdict, True), told


@pytest.mark.parametrize(
    ("pools", "verdict", "saw"),
    [
        ({"rpool": "ONLINE"}, "yes", "1 ZFS pools, all ONLINE"),
        ({"rpool": "ONLINE", "tank": "DEGRADED"}, "no", "tank is DEGRADED"),
        ({}, "cant_tell", "no ZFS pool is listed"),
    ],
)
def test_a_pool_that_lacks_a_disk_is_named(pools: dict[str, str], verdict: str, saw: str) -> None:
    """A degraded pool is lost with its next disk. An empty list of pools proves nothing."""
    told = run_check(pools_whole, pools=pools)
    assert (told[0], saw in told[1]) == (verdict, True), told


REPLICATED = {"scsi0": "local-zfs:vm-101-disk-0,size=8G"}


def job(target: str, *, disabled: bool = False) -> Job:
    """vm:101 is replicated to that node."""
    return Job(f"101-{target}", 101, "n1", target, "*/15", disabled, removing=False)


def test_a_replica_lies_wherever_ha_may_start_its_guest() -> None:
    """Whatever the inventory says of replication: without a rule HA starts it on a node that has nothing of it."""
    assert asked(REPLICATED, job("n2"))[0] == "yes"
    assert asked(REPLICATED, job("n3"), strict="n1:2,n3")[0] == "yes"
    bare = "scsi0 has no replica on n2"
    assert asked(REPLICATED, job("n3")) == ("no", bare)
    assert asked(REPLICATED, job("n2", disabled=True)) == (
        "no",
        "scsi0 is on the local storage local-zfs, and has no replica",
    )

"""A guest whose disk is on real Ceph: what its ledger tells of a dead host, and of its own death."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from canaries import disk, initramfs
from ceph_lab import POOL, SETTLES, TOOLS, CephCluster
from clusters import eventually
from lab import needs
from test_canaries import SID, Site
from test_ceph_network import writing

from pytest_pveha.judge.measures import writes

RBD = ("qemu-system-x86_64", "busybox", "cpio", "mke2fs", "apt-get", "/usr/lib/*/qemu/block-rbd.so")
pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs(*TOOLS, *RBD)]

IMAGE = "canary"


@pytest.fixture(scope="module")
def boots(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What the guest boots into."""
    return initramfs(tmp_path_factory.mktemp("boots"))


@pytest.fixture
def site(real_ceph: CephCluster, boots: Path, tmp_path: Path) -> Iterator[Site]:
    """The guest runs, and its ledger is read; QEMU reaches the disk by librbd, from the clients' machine."""
    client = real_ceph.client
    disk(client.path("/srv/disk"))
    client.run("rbd", "import", "/srv/disk", f"{POOL}/{IMAGE}")
    conf, ring = (client.path(f"/etc/ceph/{name}") for name in ("ceph.conf", "ceph.client.admin.keyring"))
    drive = f"file=rbd:{POOL}/{IMAGE}:id=admin:conf={conf}:keyring={ring},format=raw,cache=none"
    with real_ceph.lab.inside("client"):
        site = Site(tmp_path, boots, drive)
        yield site
        site.close()
    eventually(lambda: _removed(real_ceph), within=SETTLES, what="nobody watches the disk any more")


def _removed(ceph: CephCluster) -> bool:
    ceph.client.run("rbd", "rm", "--no-progress", f"{POOL}/{IMAGE}", check=False)
    return IMAGE not in ceph.client.run("rbd", "ls", POOL).split()


def lost(site: Site) -> tuple[float, float | None]:
    """How many acknowledged writes are gone."""
    found = writes.judge_lost_writes(site.facts, SID, {})
    return found.low, found.high


def test_a_host_dies(real_ceph: CephCluster, site: Site) -> None:
    """The guest's writes stand still for as long as another client's do, and go on; none that was durable is lost."""
    site.written(20)
    with writing(real_ceph) as told:
        site.broken(real_ceph.machines["ceph3"].cut_power)
        site.written(20)
    site.over()
    stall = writes.judge_write_stall(site.facts, SID, {})
    print(f"the guest stood still for {stall.low:.1f} to {stall.high} s, the other client for {told['stall']:.1f} s")
    assert lost(site) == (0, 0)
    assert stall.high is not None
    assert told["stall"] > 5
    assert stall.low < told["stall"] + 2 + 2 * site.pace()
    assert stall.high > told["stall"] - 2 - 2 * site.pace()


def test_its_qemu_is_killed(site: Site) -> None:
    """Started again on the same disk, as on another node, it has every write that was seen durable, in a new life."""
    site.written(20)
    site.broken(site.machine.kill)
    site.until(lambda: any(line["event"] == "silent" for line in site.lines))
    site.on()
    site.written(20)
    site.over()
    assert lost(site) == (0, 0)
    twice = writes.judge_double_runs(site.facts, SID, {})
    assert (twice.low, twice.high) == (0, 0)

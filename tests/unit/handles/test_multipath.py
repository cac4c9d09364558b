"""What a node's tools say of its LUNs, and what its timed reads show."""

import json
import math
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.storage import multipath, timed_reads
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.scenario.objectives import Objective
from tests.support.fake_site import fake_node

DISKS = """\
/dev/sda sda  disk 0x5002 sata\x20
/dev/sda3 sda3 sda part 0x5002  /
/dev/sdb sdb  disk 0x6001 iscsi\x20
/dev/sdc sdc  disk 0x6001 iscsi\x20
"""
MAPPED = DISKS + "".join(
    f"/dev/mapper/lun dm-3 {disk} mpath   \n/dev/mapper/lun-part1 dm-4 dm-3 part   \n" for disk in ("sdb", "sdc")
)
SESSIONS = "Target: iqn.x (non-flash)\n" + "".join(
    f"\tCurrent Portal: {portal},1\n\tPersistent Portal: 10.0.0.99:3260,1\n\t\tIface Transport: {transport}\n"
    f"\t\tIface IPaddress: {address}\n\t\tIface Netdev: {card}\n\t\tSID: {number}\n"
    f"\t\tiSCSI Session State: LOGGED_IN\n\t\tRecovery Timeout: 5\n\t\t\tAttached scsi disk {disk}\t\tState: running\n"
    for number, portal, transport, address, card, disk in (
        (1, "10.0.0.8:3260", "tcp", "10.0.0.1", "default", "sdb"),
        (12, "[fd00::7]:3261", "bnx2i", "[default]", "ens2", "sdc"),
    )
)


def maps(queueing: str = "12 chk", features: str = "1 queue_if_no_path", second: str = "ghost") -> str:
    groups = [
        {"dm_st": state, "paths": [{"dev": disk, "dm_st": "active", "chk_st": checked, "host_wwpn": "[undef]"}]}
        for state, disk, checked in (("active", "sdb", "ready"), ("enabled", "sdc", second))
    ]
    row = {"uuid": "36001", "sysfs": "dm-3", "queueing": queueing, "features": features, "path_groups": groups}
    return json.dumps({"maps": [row]}) + "\n"


def read(disks: str = MAPPED, listed: str | None = maps(), volume: str = "/dev/mapper/lun-part1") -> multipath.San:
    """Read a node with these answers. None is a multipathd that doesn't run."""
    answers = (disks, SESSIONS, listed, listed and "\tpolling_interval 2\n", f"  san|u1|{volume}\n  pve|u0|/dev/sda3\n")
    out = "".join("pveha  failed\n" if text is None else f"{text}pveha  answered\n" for text in answers)
    return multipath.read(fake_node(ssh=CommandResult(0, out.encode(), b"", Instant(0, 0), Instant(0, 0))), lvm=True)


def test_a_volume_group_leads_to_its_lun_and_its_paths() -> None:
    """Also through a partition. A standby path works, but isn't in use; an offloaded one bypasses the firewall."""
    san = read()
    (lun,) = san.of_group("san")
    assert (lun.wwid, lun.device, lun.holds_root) == ("36001", "dm-3", False)
    assert [(p.port, p.source, p.works, p.in_use, p.session and p.session.filtered) for p in lun.paths] == [
        ("10.0.0.8:3260", "10.0.0.1", True, True, True),
        ("[fd00::7]:3261", "ens2", True, False, False),
    ]
    assert (san.of_target("iqn.x"), san.of_group("pve")) == ((lun,), ())


@pytest.mark.parametrize("said", ["faulty", "shaky", "undef", "something new"])
def test_a_path_works_only_if_the_checker_says_so(said: str) -> None:
    assert [path.device for path in read(listed=maps(second=said)).luns[0].working] == ["sdb"]


@pytest.mark.parametrize(
    ("queueing", "features", "seconds"),
    [
        ("12 chk", "1 queue_if_no_path", 24),
        ("9 sec", "1 queue_if_no_path", 9),
        ("on", "3 queue_if_no_path pg_init_retries 50", math.inf),
        ("-", "1 queue_if_no_path", math.inf),
        ("-", "0", 0),
        ("12 chk", "0", 0),
        ("off", "0", 0),
    ],
)
def test_how_long_a_map_queues(queueing: str, features: str, seconds: float) -> None:
    assert read(listed=maps(queueing, features)).luns[0].queues == seconds


@pytest.mark.parametrize(
    ("disks", "listed", "volume"),
    [(MAPPED, maps(), "/dev/mapper/lun"), (DISKS, None, "/dev/sdc"), (DISKS, None, "")],
    ids=["map added later", "no multipath", "hidden by pvs"],
)
def test_lvm_on_one_path_has_no_multipath_device(disks: str, listed: str | None, volume: str) -> None:
    """The kernel tells where the volumes are, whatever ``pvs`` says."""
    san = read(f"{disks}/dev/mapper/san-vm--101--disk--0 dm-7 sdc lvm   \n", listed, volume)
    (lun,) = san.of_group("san")
    assert (lun.wwid, lun.device, lun.queues, len(lun.paths)) == ("36001", "", 0, 2)
    assert [one.name for one in san.volumes if one.lun] == ["/dev/sdc"]


def test_lvm_on_drbd_is_on_no_lun() -> None:
    assert read(MAPPED + "/dev/drbd0 drbd0 dm-4 disk   \n", volume="/dev/drbd0").of_group("san") == ()


def test_a_system_on_a_lun_is_seen() -> None:
    assert read(MAPPED + "/dev/mapper/os-root dm-5 dm-4 lvm   /\n").luns[0].holds_root


@pytest.mark.parametrize(
    "answers",
    [{"listed": None}, {"listed": "timeout\n"}, {"listed": maps("soon")}, {"disks": "lsblk: unknown column\n"}],
)
def test_what_is_not_understood_is_no_answer(answers: dict[str, Any]) -> None:
    with pytest.raises(ProtocolError, match="node n1"):
        read(**answers)


def log(number: int, kind: str, until: float, *waits: tuple[float, float, str]) -> list[str]:
    """Return the log of a device that is read from second 100 on, and answers at once but for these waits."""
    lines = [f"{number} {kind} 100.00 100.00 begun"]
    at = 100.0
    while at < until:
        _, ended, outcome = next((wait for wait in waits if wait[0] <= at < wait[1]), (at, at, "good"))
        lines.append(f"{number} {kind} {at:.2f} {ended:.2f} {outcome}")
        at = ended + 0.2
    return lines


@pytest.mark.parametrize(
    ("lines", "low", "high", "failed"),
    [
        (log(0, "disk", 160), 0, 1.2, 0),
        (log(0, "disk", 160, (110, 125, "good")), 14, 16.2, 0),
        (log(0, "disk", 160, (101, 104, "failed"), (110, 112, "failed")), 1, 3.2, 1),
        (log(0, "disk", 160) + log(1, "path", 111, (110, 125, "failed")), 0, 16.2, 0),
        (log(0, "disk", 160, (120, 140, "good")) + log(1, "path", 111, (110, 125, "failed")), 19, 31.2, 0),
        ([*log(0, "disk", 160), "1 disk 100.00 100.00 failed", "1 disk 159.90 159.90 failed"], 0, 1.2, 0),
        (["0 disk 104.90 104.90 begun", "0 disk 104.90 159.90 failed"], 54, 56, 1),
        (log(0, "disk", 150), 0, math.inf, 0),
    ],
    ids=["none", "map", "before the fault", "only a path", "path, then map", "never readable", "first", "not over"],
)
def test_the_bounds_of_a_stall(lines: list[str], low: float, high: float, failed: int) -> None:
    """Only the map's reads raise the lower bound, and fail. The fault came at second 105."""
    stall = timed_reads.longest("n1", lines, 160.0, 1000 * SECOND, 945 * SECOND)
    assert (stall.low, stall.high, stall.failed) == pytest.approx((low, high, failed), abs=0.21)


@pytest.mark.parametrize("lines", [[], ["0 disk 159.90 159.90 begun"], ["Killed"]])
def test_no_reads_are_no_measurement(lines: list[str]) -> None:
    with pytest.raises(ProtocolError):
        timed_reads.longest("n1", lines, 160.0, 1000 * SECOND, 945 * SECOND)


def test_a_cut_of_all_iscsi_paths_may_stall_longer_than_the_objective() -> None:
    """Real writes hung for up to 39 s after the portals were back, which the site can't help."""
    (lun,) = read().luns
    served = Served("san", "lvm", (), (), None, "", luns={"pve1": (lun,)})
    limit = Objective("write_stall", {"gold": 60.0}).plus(served.late)
    assert limit.by_tier == {"gold": 95.0}
    assert replace(served, luns={}).late == replace(lun, device="").late == 0

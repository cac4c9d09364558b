"""Lines as Linux, OpenZFS, multipathd and smartd write them: which are harm, which warn, and which are neither."""

import pytest

from pytest_pveha.handles.node import JournalLine
from pytest_pveha.observe.logs.bad_log_lines import unexpected
from pytest_pveha.readiness.warnings_in_logs import unexplained, warned

HARM = """\
kernel: VERIFY3(0 == zap_add(zfsvfs->z_os, obj, name, 8, 1, &value, tx)) failed (0 == 17)
kernel: PANIC at zfs_dir.c:488:zfs_unlinked_add()
kernel: PANIC: zfs: adding existent segment to range tree (offset=1bc25d7e4000 size=4000)
kernel: WARNING: MMP writes to pool 'tank' have not succeeded in over 20019 ms; suspending pool. Hrtime 9
zed: eid=2 class=statechange pool='tank' vdev=nvme1n1p1 vdev_state=FAULTED
kernel: kernel BUG at fs/ceph/caps.c:3210!
kernel: invalid opcode: 0000 [#1] PREEMPT SMP NOPTI
kernel: divide error: 0000 [#2] PREEMPT SMP PTI
kernel: Oops: 0010 [#1] PREEMPT SMP NOPTI
kernel: rcu: INFO: rcu_preempt self-detected stall on CPU
kernel: I/O error, dev loop4, sector 20480 op 0x1:(WRITE) flags 0x800 phys_seg 1 prio class 0
kernel: I/O error, dev loop4, sector 0 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 0
kernel: I/O error, dev sda, sector 0 op 0x1:(WRITE) flags 0x800 phys_seg 0 prio class 0
kernel: I/O error, dev nbd0, sector 2048 op 0x1:(WRITE) flags 0x0 phys_seg 1 prio class 0
kernel: XFS (dm-3): Metadata I/O Error (0x1) detected at xfs_a+0x1/0x2 (fs/xfs/a.c:296).  Shutting down filesystem.
kernel: igc 0000:0b:00.0 eno1: PCIe link lost, device now detached"""

WARNINGS = """\
multipathd: lun-guests: sdd - tur checker reports path is down
multipathd: mpatha: sdd - rdac checker reports path is down: ctlr is in service mode
multipathd: mpatha: sdd - tur checker timed out
multipathd: mpatha: sdd - path offline
multipathd: mpatha: remaining active paths: 0
kernel: device-mapper: multipath: 252:5: Failing path 8:48.
kernel: block nvme0n1: no usable path - requeuing I/O
smartd: Device: /dev/sdc [SAT], 8 Offline uncorrectable sectors (changed +8)
smartd: Device: /dev/nvme0, NVMe error count increased from 3 to 5 (2 new, 0 ignored, 0 unknown)"""

LOST_LINKS = """\
kernel: igb 0000:04:00.1 eno2: igb: eno2 NIC Link is Down
kernel: mlx5_core 0000:c1:00.1 ens4f1np1: Link down
kernel: mlx4_en: enp1s0: Link Down
kernel: tg3 0000:01:00.0 eno1: Link is down
kernel: bnx2 0000:01:00.0 eno1: NIC Copper Link is Down
kernel: r8169 0000:02:00.0 enp2s0: Link is Down
kernel: [qede_link_update:2608(eno5)]Link is down
kernel: sfc 0000:03:00.0 ens1f0np0: link down
kernel: enic 0000:62:00.0 eno5: Link DOWN
kernel: atlantic 0000:01:00.0 enp1s0: atlantic: link change old 10000 new 0
kernel: r8152 2-3:1.0 enx00005e005322: carrier off
kernel: ax88179_178a 2-1:1.0 enx00005e005322: ax88179 - Link status is: 0
kernel: bond0: (slave eno1): link status definitely down, disabling slave"""

QUIET = """\
kernel: I/O error, dev loop4, sector 0 op 0x1:(WRITE) flags 0x800 phys_seg 0 prio class 0
kernel: I/O error, dev loop0, sector 8192 op 0x9:(WRITE_ZEROES) flags 0x800 phys_seg 0 prio class 2
kernel: I/O error, dev nbd0, sector 0 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 0
kernel: Buffer I/O error on dev nbd0, logical block 0, async page read
kernel: Buffer I/O error on dev sr0, logical block 9, async page read
smartd: Device: /dev/sdc [SAT], No more Currently unreadable (pending) sectors, warning condition reset after 1 email
smartd: Device: /dev/sdc [SAT], No more Offline uncorrectable sectors, warning condition reset after 2 emails
smartd: Device: /dev/nvme0, NVMe error count increased from 3 to 5 (0 new, 2 ignored, 0 unknown)
multipathd: mpatha: sdd - tur checker reports path is up
multipathd: mpatha: sdd - rdac checker reports path is ghost
multipathd: mpatha: remaining active paths: 2
zed: eid=3 class=statechange pool='tank' vdev=sdd1 vdev_state=ONLINE
kernel: ata3: SATA link down (SStatus 0 SControl 300)
kernel: pcieport 0000:00:1c.4: pciehp: Slot(8): Link Down
kernel: mlx5_core 0000:c1:00.1 ens4f1np1: Link up
kernel: atlantic 0000:01:00.0 enp1s0: atlantic: link change old 0 new 10000
kernel: vendor_driver: DEBUG: ready"""


def judged(*rows: str) -> str:
    """Return the worst that these lines are."""
    lines = [JournalLine(100.0 * at, *row.split(": ", 1)) for at, row in enumerate(rows)]
    if unexpected("n1", lines, []):
        return "harm"
    return "warning" if warned(unexplained({"n1": lines})["n1"]) else "quiet"


@pytest.mark.parametrize("row", HARM.split("\n"))
def test_one_line_is_harm(row: str) -> None:
    assert judged(row) == "harm"


@pytest.mark.parametrize("row", WARNINGS.split("\n"))
def test_one_line_is_an_early_warning(row: str) -> None:
    assert judged(row) == "warning"


@pytest.mark.parametrize("row", LOST_LINKS.split("\n"))
def test_a_nic_flaps_when_it_loses_its_link_three_times(row: str) -> None:
    assert judged(row, row) == "quiet"
    assert judged(row, row, row) == "warning"


def test_nics_that_lose_their_link_once_each_do_not_flap() -> None:
    """A switch that reboots causes that, and the driver and the bond each write a line."""
    assert judged(*LOST_LINKS.split("\n")) == "quiet"


@pytest.mark.parametrize("row", QUIET.split("\n"))
def test_harmless_errors_and_all_clears_are_quiet(row: str) -> None:
    assert judged(*[row] * 10) == "quiet"

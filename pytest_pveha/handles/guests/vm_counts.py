"""What the QEMU of a VM counts, in the VM's full status. Source: qemu-server, QemuServer.pm, vmstatus."""

from dataclasses import dataclass

from pytest_pveha.handles.json_reply import JsonObject

_FAILED = ("failed_rd_operations", "failed_wr_operations", "failed_flush_operations")


@dataclass(frozen=True, slots=True)
class Counts:
    """One VM's counts."""

    age: int
    """Seconds since its QEMU started."""
    page_faults: int | None
    """Since the VM's own boot; None without a balloon driver."""
    failed: int | None
    """Failed requests to its disks since its QEMU started; None if QEMU didn't answer."""
    state: str = ""
    """What QEMU does, such as ``running`` or ``paused``."""
    writes: int = 0
    """Write requests to its disks since its QEMU started."""


def counts(status: JsonObject) -> Counts:
    """Parse QEMU's counters in a VM's full status. Without a balloon driver or block statistics, theirs are None."""
    balloon = status.part("ballooninfo")
    return Counts(
        age=status.count("uptime"),
        page_faults=balloon.count("minor_page_faults") if "minor_page_faults" in balloon.values else None,
        failed=failed_requests(status) if "blockstat" in status.values else None,
        state=status.word("qmpstatus", ""),
        writes=sum(disk.count("wr_operations", 0) for _, disk in status.part("blockstat").parts()),
    )


def failed_requests(status: JsonObject) -> int:
    """Return the failed reads, writes and flushes of all disks."""
    return sum(row.count(kind, 0) for _, row in status.part("blockstat").parts() for kind in _FAILED)

"""Planted defects that the logs announce, and nothing else yet: all answers, and the next fault is one too many."""

from dataclasses import replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site

_POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
_ERROR = 3
_WARNING = 4

_READY = "suites/readiness/test_readiness.py::test_site_is_ready"


def _wrote(site: Site, program: str, text: str, priority: int, *hours: float) -> None:
    """That program wrote that to the last node's journal so many hours ago."""

    def remember() -> None:
        journal = site.last_node.journal
        now = site.world.timeline.now
        first = journal[0]
        lines = [
            replace(
                first, t_ns=now - round(ago * 3600 * SECOND), unit=program, ident=program, pid=611, text=text,
                priority=priority,
            )
            for ago in hours
        ]  # fmt: skip
        journal[:] = sorted([*lines, *journal], key=lambda line: line.t_ns)

    site.on("started", remember)


@defect(
    "a disk of the last node says that it is about to fail",
    "smartd writes it to the log every half an hour, and mails it to root, whose mail nobody reads",
    caught_by=f"{_READY}[warnings]",
    verdict="rejected",
    finds="warnings",
    naming=("pve3", "/dev/sda", "FAILED"),
)
def disk_about_to_fail(site: Site) -> None:
    text = "Device: /dev/sda [SAT], FAILED SMART self-check. BACK UP DATA NOW!"
    _wrote(site, "smartd", text, 2, 1.2, 0.7, 0.2)


@defect(
    "the last node's database of the cluster file system is damaged: it runs on, and does not start again",
    "the disk below it lied about what it had written when the power failed",
    caught_by=f"{_READY}[warnings]",
    verdict="rejected",
    finds="warnings",
    naming=("pve3",),
)
def cluster_database_damaged(site: Site) -> None:
    text = "[database] crit: sqlite3_step failed: database disk image is malformed"
    _wrote(site, "pmxcfs", text, 2, 5.0)


@defect(
    "the last node's network card hangs now and then, and recovers within seconds",
    "its driver and the offloading of segments do not get on; backups bring it about",
    caught_by=f"{_READY}[early-warnings]",
    verdict="accepted",
    finds="early-warnings",
    naming=("pve3",),
    long=True,
)
def card_hangs_at_night(site: Site) -> None:
    _wrote(site, "kernel", "e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:", _ERROR, 30.0, 6.0, 5.9)


@defect(
    "the last node's corosync hears its token late every night",
    "backups go over the network that corosync uses",
    caught_by=f"{_READY}[early-warnings]",
    verdict="accepted",
    finds="early-warnings",
    naming=("pve3",),
    long=True,
)
def token_late_at_night(site: Site) -> None:
    text = "  [TOTEM ] Token has not been received in 2737 ms"
    _wrote(site, "corosync", text, _WARNING, 54.0, 30.0, 6.0)


@defect(
    "a program of the last node writes an error that nobody knows, each time with another number",
    "it is the site's own, or newer than this product",
    caught_by="tests/simulated/readiness/test_warnings_in_logs.py",
    verdict="accepted",
)
def unknown_errors(site: Site) -> None:
    for number, ago in enumerate((7.0, 6.0, 5.0)):
        _wrote(site, "fc-agent", f"port 0x{number:04x} lost frame {number * 71}", _ERROR, ago)


@defect(
    "a node that returns logs that its file system is damaged",
    "its disk's cache lost writes with the power",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="log-file-system-damaged",
    naming=("EXT4-fs",),
    long=True,
)
def file_system_damaged_by_power_loss(site: Site) -> None:
    text = "EXT4-fs error (device dm-1): ext4_lookup:1851: inode #131: comm find: deleted inode referenced"
    site.on("node_joined", lambda node: site.log(node, "kernel", text) if node.life else None)

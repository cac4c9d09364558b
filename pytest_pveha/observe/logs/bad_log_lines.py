"""Bad news in the nodes' journals: lines about harm, about how close it came, or that it is to come."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from typing import Final

from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.storage import multipath
from pytest_pveha.observe.answer import Answer, wrong, yes
from pytest_pveha.terms.finding import Finding, Level, define

UNREAD: Final = define(
    "log-incomplete",
    "the journal of {subject} is incomplete, so errors may have gone unnoticed",
    "Keep the journal on disk with room and rate limits for a whole test (`Storage=persistent` in journald.conf)",
    "unknown",
)

_QUOTED = re.compile(r".{0,80}\S{0,20}")
"""How much of a line an answer quotes. It ends with a whole word, unless that is very long."""

CLOCKS = 1.0
"""Seconds by which a line may seem older than its fault: a node's clock is known only to within a round trip."""


_PROGRAMS = (
    r"(?:kvm|qemu-system-\w+|CPU \d+/KVM|corosync(?:-qdevic\w*)?|pmxcfs|watchdog-mux|pve-ha-[cl]rm|pvestatd|"
    r"pvescheduler|pvedaemon|pveproxy|ceph-(?:osd|mon|mgr|mds))(?: \w+)?"
)
"""Programs that run the guests, the cluster and its storage, by the first 15 characters of their names, which is all
that the kernel keeps. QEMU names its threads, Perl's daemons their workers."""
_DROPPED = re.compile(
    r"Suppressed \d+ messages from (?:(?:corosync|pve-cluster|watchdog-mux|pve-ha-[cl]rm)\.service|init\.scope)$"
)
"""What journald writes when it didn't store all lines of a unit that writes bad news (RateLimitBurst; systemd 252,
journald-server.c)."""
_NUMBER = re.compile(r"(?<![\w:'-])(?=[0-9a-f]*\d)[0-9a-f]+\b")
"""A number in a line, such as that of a packet or a process, but not a guest's."""
_UNITS = (
    r"(?:\d+\.scope|(?:corosync|corosync-qdevice|pve-cluster|watchdog-mux|pve-ha-[cl]rm|pvestatd|pvescheduler|pvedaemon|"
    r"pveproxy|ceph-(?:osd|mon|mgr|mds)@\S+)\.service)"
)
"""The units of these programs; a VM's is ``VMID.scope``."""
_NO_DISK = (
    r"(?:sr|fd)\d|nbd\d+, (?:sector 0 op 0x0:|logical block 0, async page read)|"
    r"loop\d+, sector (?:0 op 0x1:\(WRITE\) flags 0x800 phys_seg 0 |\d+ op 0x[39]:)"
)
"""Errors of block devices that lose no data: a drive without its medium, a probe of a disconnected NBD device, and a
loop device that refuses an empty flush, a discard or a request to write zeroes (Linux 6.12, block/blk-mq.c)."""
_REFUSED = re.compile(r"(?:error,|I/O error on) dev(?:ice)? (sd[a-z]+)\d*,")
"""An error of a SCSI disk or one of its partitions."""

_CHECK_LINKS = "Run “corosync-cfgtool -s” on {subject}, and check its corosync links for errors and other traffic"
_READ_HA = "Run “journalctl -u pve-ha-crm -u pve-ha-lrm -u pve-cluster” on {subject} for that time"
_READ_WATCHDOG = "Run “journalctl -u watchdog-mux -u pve-ha-lrm -u corosync” on {subject} to see what held HA up"

ALWAYS = "always"
UNPLANNED = "unplanned"
NEVER = "never"
"""When lines are an early warning. ``UNPLANNED``: unless a node left or joined the cluster then, as in planned work.
``NEVER``: healthy nodes write them, or another check is about them."""


@dataclass(frozen=True, slots=True)
class Headline:
    """A kind of bad news, and the lines that it is recognised by."""

    name: str
    meaning: str
    units: tuple[str, ...]
    """The syslog identifiers of the programs that write it."""
    words: str
    """A regular expression."""
    at_least: int = 1
    """How many lines make it news: a healthy cluster writes a few lines of some kinds."""
    repeated: bool = False
    """Whether only equal lines count towards ``at_least`` in early warnings, because they are about one device."""
    about: str = ""
    """A regular expression whose group is the node that the line is about; empty if lines name none."""
    lasted: str = ""
    """A regular expression whose group is the seconds that something took, if lines have that."""
    early: bool = False
    """Whether it only announces harm, or faults cause it. No destructive test fails for it."""
    warns: str = ALWAYS
    """When such lines between two runs fail the check of early warnings."""
    grave: float = 0.0
    """Seconds after such a line for which a fault would surely do harm; it is written again as long as it is true."""
    finding: str = ""
    """The headline of the finding if a test doesn't explain such lines; see ``Code``. Its subject is the node."""
    remedy: str = ""
    level: Level = "fail"
    """``warning`` unless such a line is certain harm."""

    def matches(self, line: JournalLine) -> bool:
        """Whether the line is of this kind."""
        return line.unit in self.units and re.search(self.words, line.text) is not None

    def enough(self, lines: Iterable[JournalLine]) -> bool:
        """Return whether these lines of this kind are so many that they are a warning."""
        counts = Counter(line.text if self.repeated else "" for line in lines)
        return any(count >= self.at_least for count in counts.values())

    def subject(self, line: JournalLine) -> str | None:
        """Return the node that the line is about, if it names one."""
        match = re.search(self.about, line.text) if self.about else None
        return None if match is None else match[1]

    def seconds(self, line: JournalLine) -> float | None:
        """Return how long something took, if the line says so."""
        match = re.search(self.lasted, line.text) if self.lasted else None
        return None if match is None else float(match[1])


HEADLINES = {
    headline.name: headline
    for headline in (
        Headline(
            "watchdog-expired", "a watchdog fires: the node is about to reset itself", ("watchdog-mux",),
            r"watchdog expired - disable|did not stop watchdog - disable|exit watchdog-mux with active connections",
            warns=NEVER,
            finding="the watchdog of {subject} expired", remedy=_READ_WATCHDOG,
        ),
        Headline(
            "watchdog-near-miss", "a watchdog had nearly fired", ("watchdog-mux",),
            r"watchdog is about to expire|watchdog was updated before expiring", warns=NEVER,
            finding="the watchdog of {subject} nearly reset it", remedy=_READ_WATCHDOG, level="warning",
        ),
        Headline(
            "watchdog-not-fed", "a daemon could not feed its watchdog", ("pve-ha-lrm", "pve-ha-crm"),
            r"watchdog update failed", warns=UNPLANNED,
            finding="HA on {subject} could not update its watchdog",
            remedy="Run “systemctl status watchdog-mux” on {subject}", level="warning",
        ),
        Headline(  # before pve-ha-manager 5.1.2, an LRM also "loses" the lock that it released for a short maintenance
            "lock-lost", "an LRM lost the lock under which it acts", ("pve-ha-lrm",),
            r"lost lock 'ha_(?!.*No such file)|(?<!maintenance )=> lost_agent_lock", warns=UNPLANNED,
            finding="the LRM of {subject} lost its lock", remedy=_READ_HA, level="warning",
        ),
        Headline(
            "manager-lock-lost", "a CRM lost the lock under which it leads", ("pve-ha-crm",),
            r"lost lock 'ha_manager_|=> lost_manager_lock", warns=UNPLANNED,
            finding="the CRM of {subject} lost the master's lock", remedy=_READ_HA, level="warning",
        ),
        Headline(  # seen on PVE 9.2 where a CRM that had fenced a node before fences it again, and its LRM has the lock
            "fence-lock-lost", "a CRM lost a node's lock that it had taken", ("pve-ha-crm",),
            r"lost lock 'ha_agent_", about=r"lost lock 'ha_agent_(.+)_lock", warns=UNPLANNED,
            finding="the CRM of {subject} lost the lock of a node that it had fenced", remedy=_READ_HA, level="warning",
        ),
        Headline(
            "fenced", "a node was fenced, or guests waited for that", ("pve-ha-crm",),
            r"(=>|to) 'fence'|fencing: |node needs to be fenced", about=r"\bnode '([^']+)'", warns=UNPLANNED,
            finding="the CRM of {subject} began to fence a node that should have stayed up",
            remedy="Check the corosync links of the fenced node, and read its journal from before the reset",
        ),
        Headline(
            "service-error", "HA gave a guest up", ("pve-ha-crm", "pve-ha-lrm"),
            r"recovery policy for service \S+ failed|is in an error state|to 'error'",
            finding="HA on {subject} gave up on a guest",
            remedy="Read the guest's failed start tasks in the cluster's task log, and remove their cause",
        ),
        Headline(
            "start-failed", "a guest could not be started where HA had put it", ("pve-ha-lrm",),
            r"unable to start service",
            finding="HA failed to start a guest on {subject}",
            remedy="Read the failed start task in the task log of {subject}", level="warning",
        ),
        Headline(  # pve-ha-manager once wrote "take" (Env/PVE2.pm); from 30 s on
            "slow-round", "a round of HA took too long", ("pve-ha-lrm", "pve-ha-crm"), r"loop t(ake|ook) too long",
            lasted=r"\(([0-9]{1,9}(?:\.[0-9]{1,9})?) seconds\)", warns=UNPLANNED,
            finding="a round of HA on {subject} took too long",
            remedy="Check the load and the system disk of {subject}, and storages that don't respond", level="warning",
        ),
        Headline(
            "quorum-lost", "a node lost quorum", ("pmxcfs", "corosync"),
            r"node lost quorum|within the non-primary component", warns=UNPLANNED,
            finding="{subject} lost quorum", remedy=_CHECK_LINKS,
        ),
        Headline(
            "member-lost", "a member was lost without having said goodbye", ("corosync",),
            r"A processor failed, forming new|Failed to receive the leave message",
            finding="corosync on {subject} lost contact with another node", remedy=_CHECK_LINKS, level="warning",
        ),
        Headline(
            "token-late", "corosync's token was late", ("corosync",), r"Token has not been received in",
            warns=UNPLANNED,
            finding="corosync's token reached {subject} late", remedy=_CHECK_LINKS, level="warning",
        ),
        Headline(
            "link-down", "a corosync link went down", ("corosync",), r"link: host: \d+ link: \d+ is down",
            warns=UNPLANNED,
            finding="a corosync link of {subject} went down", remedy=_CHECK_LINKS, level="warning",
        ),
        Headline(
            "retransmits", "corosync sends again and again: the network loses packets", ("corosync",),
            r"Retransmit List:", at_least=10, warns=UNPLANNED,
            finding="corosync on {subject} had to retransmit many packets", remedy=_CHECK_LINKS, level="warning",
        ),
        Headline(
            "held-up", "corosync was not scheduled for seconds", ("corosync",), r"Process pause detected",
            finding="corosync on {subject} was paused for seconds",
            remedy="Check {subject} for swapping and CPU overload", level="warning",
        ),
        Headline(
            "write-refused", "a node wrote to the cluster file system without quorum", ("pmxcfs",),
            r"received write while not quorate", warns=UNPLANNED,
            finding="{subject} received a write to /etc/pve while it had no quorum",
            remedy=_CHECK_LINKS, level="warning",
        ),
        Headline(  # the node's pmxcfs doesn't start with it (pve-cluster 9.1, pmxcfs/database.c, "DB load failed")
            "database-damaged", "the cluster file system's database is damaged", ("pmxcfs",), r"malformed",
            grave=86400.0,
            finding="the cluster database on {subject} is damaged",
            remedy="Don't reboot {subject} before you have repaired or replaced /var/lib/pve-cluster/config.db",
        ),
        Headline(  # pve-cluster 9.1, pmxcfs/database.c
            "database-unwritten", "the cluster file system could not write its database", ("pmxcfs",),
            r"(?:commit|begin|rollback) transaction failed",
            finding="{subject} could not write its cluster database",
            remedy="Run “df /var/lib/pve-cluster” on {subject}, and check that disk",
        ),
        Headline(  # not what a container or a service did with its own limit, unless that hit one of those programs.
            # "NAME invoked oom-killer" comes first in both cases, and tells neither (Linux 6.17, mm/oom_kill.c)
            "out-of-memory", "the kernel killed a process to have memory", ("kernel", "systemd"),
            r"^Out of memory|^oom-kill:constraint=CONSTRAINT_(?!MEMCG,)|"
            rf"^oom-kill:constraint=CONSTRAINT_MEMCG,.*,task={_PROGRAMS},pid=|"
            rf"^Memory cgroup out of memory: Kill(?:ed)? process \d+ \({_PROGRAMS}\)|"
            rf"^{_UNITS}: (?:A process of this unit has been killed by the OOM killer|Failed with result 'oom-kill')",
            finding="{subject} killed a process for lack of memory",
            remedy="Keep enough memory free on {subject} for the guests that it must take over",
        ),
        Headline(
            "hung", "the kernel saw a task or a processor hang", ("kernel",),
            r"blocked for more than \d+ seconds|soft lockup|hard LOCKUP|rcu.*[ -]detected (expedited )?stall",
            finding="a task or a CPU of {subject} hung",
            remedy="Run “journalctl -k” on {subject}: the call trace shows what it waited for", level="warning",
        ),
        Headline(  # "traps: NAME[PID] general protection fault" is of a program (Linux 6.17, arch/x86/kernel/traps.c).
            # Every oops has its count, "[#1]" (dumpstack.c). ZFS stops a thread for good after "PANIC" (spl-err.c)
            "crashed", "the kernel failed", ("kernel",),
            r"Kernel panic|\bBUG: (?!soft lockup)|^[Kk]ernel BUG at |Oops: |: [0-9a-f]{4} \[#\d+\]|"
            r"^(?!traps: ).*general protection fault|^PANIC(?: at |: )|^VERIFY\w*\(.*\) failed",
            finding="the kernel of {subject} crashed",
            remedy="Read the call trace in the journal of {subject}; update its kernel, and test its memory",
        ),
        Headline(  # the program's own file stands last, where a thread has another name (arch/x86/mm/fault.c)
            "program-crashed", "a program that runs guests, the cluster or its storage crashed", ("kernel",),
            rf"^(?:traps: )?{_PROGRAMS}\[\d+\]:? (?:segfault at|trap |general protection fault)|"
            rf"\[\d+\]:? (?:segfault at|trap |general protection fault).* in {_PROGRAMS}\[",
            finding="a program that guests or the cluster need crashed on {subject}",
            remedy="Update the program that the line names, and test the memory of {subject}",
        ),
        Headline(
            "disk-failed", "a disk failed, or went read-only", ("kernel",),
            rf"I/O error, dev (?!{_NO_DISK})|Remounting filesystem read-only|forced readonly|"
            r"^XFS \(\S+\): .*Shutting down filesystem",
            finding="a disk of {subject} failed or became read-only",
            remedy="Run “smartctl -a” for the disk that the line names, and check its cable or path",
        ),
        Headline(  # pve-container 6, pve-container@.service; systemd 252 and 257, core/unit.c, unit_log_process_exit
            "container-killed", "a container's process was killed", ("systemd",),
            r"^pve-container@\d+\.service: Main process exited, code=(?:killed|dumped)", warns=NEVER,
            finding="a container on {subject} was killed",
            remedy="Read the journal of {subject} just before that line to see what killed it",
        ),
        Headline(
            "daemon-failed", "a daemon of the cluster died", ("systemd",),
            r"^(pve-ha-[cl]rm|pve-cluster|corosync|watchdog-mux)\.service: Failed with result",
            finding="a cluster service on {subject} failed",
            remedy="Run “journalctl -u” on {subject} with the unit that the line names",
        ),
        Headline(  # smartmontools 8.0, smartd.cpp: written at each check, which is every half an hour
            "disk-dying", "a disk says that it is about to fail", ("smartd",),
            r"FAILED SMART self-check|SMART Failure: ", early=True, grave=7200.0,
        ),
        Headline(  # smartmontools 7.4, smartd.cpp: its all-clear has "No more" in place of the number, and an NVMe
            # disk also counts commands that it doesn't support, which aren't "new" errors
            "disk-ageing", "a disk loses sectors, or counts errors", ("smartd",),
            r"\d (?:Currently|Total) unreadable \(pending\) sectors|\d (?:Total o|O)ffline uncorrectable sectors|"
            r"Critical Warning \(0x|rror count increased from (?!\d+ to \d+ \(0 new)|Failed SMART usage Attribute|"
            r"new Self-Test Log error",
            early=True,
        ),
        Headline(  # Linux 6.1, drivers/ata/libata-eh.c, block/blk-core.c, fs/buffer.c
            "disk-retries", "a disk responded late or wrongly, or its cable is bad", ("kernel",),
            r"exception Emask 0x|hard resetting link|"
            rf"(?:(?:critical medium|device offline) error,|Buffer I/O error on) dev(?:ice)? (?!{_NO_DISK})",
            early=True,
        ),
        Headline(  # Linux 6.1, drivers/nvme/host/pci.c; 6.17 has "I/O tag"
            "nvme-reset", "an NVMe disk did not respond", ("kernel",),
            r"^nvme \S+: (?:controller is down; will reset|I/O .*timeout, |Removing after probe failure)",
            finding="an NVMe disk of {subject} didn't respond in time",
            remedy="Run “smartctl -a” for the disk that the line names, and update its firmware", level="warning",
        ),
        Headline(  # Linux 6.1, fs/ext4/super.c, fs/xfs/xfs_error.c
            "file-system-damaged", "a file system is damaged", ("kernel",),
            r"EXT4-fs error \(device |Metadata corruption detected at ",
            finding="a file system of {subject} is damaged",
            remedy="Check and repair the file system that the line names, and disable write caches that lose data",
        ),
        Headline(  # Linux 6.1, drivers/md/raid1.c
            "raid-degraded", "a disk fell out of a RAID", ("kernel",), r"^md/raid\S+ Disk failure on ",
            finding="a disk dropped out of a RAID of {subject}",
            remedy="Run “cat /proc/mdstat” on {subject}, and replace or re-add the disk",
        ),
        Headline(  # Linux 6.1, drivers/md/dm-thin.c; lvm2 2.03.16, dmeventd's plugin for thin pools
            "thin-pool-full", "an LVM thin pool is full, or nearly", ("kernel", "dmeventd", "lvm"),
            r"switching pool to (?:out-of-data-space|read-only|fail)|Thin pool \S+ (?:meta)?data is now ", early=True,
        ),
        Headline(  # OpenZFS 2.4, cmd/zed/zed.d/all-syslog.sh, include/sys/fm/fs/zfs.h, module/zfs/zio.c
            "zfs-errors", "ZFS read something wrong, or not at all", ("zed", "kernel"),
            r"\bclass=(?:checksum|io|data|io_failure|probe_failure|deadman|vdev\.\w+)\b|"
            r"\bclass=statechange .*vdev_state=(?:FAULTED|DEGRADED|UNAVAIL|REMOVED)|"
            r"^WARNING: (?:Pool '.*' has encountered an uncorrectable I/O failure|MMP writes to .*; suspending pool)",
            finding="ZFS on {subject} reported errors",
            remedy="Run “zpool status -v” on {subject}, and replace the disk that has errors",
        ),
        Headline(  # multipath-tools 0.11 and 0.14; Linux 6.12, drivers/md/dm-mpath.c, drivers/nvme/host/multipath.c
            "path-lost", "a path to a storage was lost", ("multipathd", "kernel"),
            r"checker failed path|: mark as failed$|checker (?:reports path is down|timed out)| - path offline$|"
            r": path is now marginal|: remaining active paths: 0|: Entering recovery mode: max_retries|"
            r"^device-mapper: multipath: .*Failing path |: no (?:usable|available) path - ",
            early=True, warns=UNPLANNED,
        ),
        Headline(  # Linux 6.1, net/sunrpc/clnt.c, drivers/scsi/libiscsi.c
            "storage-silent", "a storage's server did not respond", ("kernel",),
            r"^nfs: server \S+ not responding|connection\S+ ping timeout of \d+ secs", early=True, warns=UNPLANNED,
        ),
        Headline(  # Linux 6.12, drivers/net/ethernet (Intel's, mlx5, bnxt), net/sched/sch_generic.c
            "card-hangs", "a NIC hung", ("kernel",),
            r"Detected (?:Hardware|Tx) Unit Hang|NETDEV WATCHDOG: .*transmit queue \d+ timed out|"
            r"tx_timeout recovery level|: TX timeout detected|: PCIe link lost",
            finding="a NIC of {subject} hung",
            remedy="Update the NIC's firmware, or turn off its offloading with “ethtool -K”", level="warning",
        ),
        Headline(  # Linux 6.12, drivers/net: ethernet, phy, usb (r8152, ax88179) and bonding. Some drivers write it
            # once whenever a NIC is started. A PCIe slot has the same words
            "card-flaps", "a NIC lost its link, and not only once", ("kernel",),
            r"NIC (?:\w+ )?Link is [Dd]own|^(?!.*pciehp).*(?:: |\)\])[Ll]ink (?:is )?(?:[Dd]own|DOWN)\.?$|"
            r"link status definitely down|: carrier off$|Link status is: 0$|link change old [1-9]\d* new 0$",
            at_least=3, repeated=True, early=True, warns=UNPLANNED,
        ),
        Headline(  # Linux 6.1, include/linux/printk.h (HW_ERR), arch/x86/kernel/cpu/mce/core.c, drivers/edac/edac_mc.c
            "hardware-errors", "a processor, its memory or its board reported errors", ("kernel",),
            r"\[Hardware Error\]: |EDAC MC\d+: \d+ [CU]E ", early=True,
        ),
        Headline(  # Linux 6.1, drivers/pci/pcie/aer.c
            "pcie-errors", "a PCIe device reported errors", ("kernel",),
            r"PCIe Bus Error: severity=(?!\w+ \(Fatal)", early=True, warns=NEVER,
        ),
        Headline(  # the same file; Linux 6.8 and newer write Uncorrectable
            "pcie-fatal", "a PCIe device had a fatal error", ("kernel",),
            r"PCIe Bus Error: severity=Uncorrect(?:ed|able) \(Fatal\)", early=True,
        ),
        Headline(  # corosync 3.1, exec/main.c
            "corosync-late", "corosync was scheduled late", ("corosync",), r"main process was not scheduled", early=True
        ),
        Headline(  # kronosnet, libknet/threads_pmtud.c
            "mtu-wrong", "large packets of a corosync link didn't arrive", ("corosync",),
            r"possible MTU misconfiguration detected", early=True, warns=UNPLANNED,
        ),
        Headline(  # corosync-qdevice, qdevices/qdevice-net-echo-request-timer.c
            "qdevice-silent", "the quorum device did not respond", ("corosync-qdevice",),
            r"Server didn't send echo reply message on time", early=True, warns=UNPLANNED,
        ),
        Headline(  # pve-cluster 9.1, pmxcfs/dfsm.c; some come with each new membership
            "messages-late", "the cluster file system could not send for seconds", ("pmxcfs",),
            r"cpg_send_message retried \d{2,} times", early=True, warns=UNPLANNED,
        ),
        Headline(  # Ceph 16.2, in the binaries; as ceph-mon 18 wrote it to a journal (ceph-nvmeof, issue 544)
            "ceph-slow", "Ceph's daemons responded late, or did not hear each other", ("ceph-osd", "ceph-mon"),
            r"get_health_metrics reporting \d+ slow ops|heartbeat_check: no reply from", early=True, warns=UNPLANNED,
        ),
        Headline(  # chrony 4.3, in the binary
            "time-lost", "a node had no time server, or a wrong clock", ("chronyd",),
            r"^Can't synchronise: |^System clock wrong by ", early=True, warns=NEVER,
        ),
        Headline(  # systemd 252 and 257, core/transaction.c and core/unit.c
            "unit-dropped", "systemd dropped a unit, or gave up a daemon of the cluster", ("systemd",),
            rf"deleted to break ordering cycle|^{_UNITS}: Start request repeated too quickly", early=True,
        ),
        Headline(  # systemd 257, core/unit.c
            "unit-failed", "a unit of systemd failed", ("systemd",),
            r": Failed with result '|: Start request repeated too quickly", early=True, warns=NEVER,
        ),
    )
}  # fmt: skip
"""Every kind, by its name. Wording: pve-ha-manager 5.2, pve-cluster 9.1, corosync 3.1, Linux 6.17, systemd 257; as far
as possible recorded on PVE 9.1.9."""

_CODES = {
    kind.name: define(f"log-{kind.name}", kind.finding, kind.remedy, kind.level)
    for kind in HEADLINES.values()
    if not kind.early
}


@dataclass(frozen=True, slots=True)
class Expected:
    """News that a test expects: of that kind, in the journals of these nodes (none named: of any)."""

    headline: str
    nodes: frozenset[str] = frozenset()
    about: frozenset[str] = frozenset()
    """The nodes that it may be about (none named: any)."""
    within: float | None = None
    """The longest time (s) that its lines may name; None: any."""
    since: float = -inf
    until: float = inf
    """Between which moments (epoch s of our clock) its lines may be written."""
    most: float = inf
    """How often a node may write the same line, as far as its first number."""
    saying: str = ""
    """A regular expression that its lines must contain."""

    def covers(self, headline: Headline, node: str, line: JournalLine, named: frozenset[str]) -> bool:
        """Return whether this expected error covers a line in the node's journal. The line's time isn't checked.

        Args:
            headline: the kind of error that the line reports.
            named: the nodes that lines of this kind are about in any journal. A line that names none, such as one about
                a guest that waits for a fence, follows from those lines.
        """
        if self.headline != headline.name or (self.nodes and node not in self.nodes):
            return False
        if not re.search(self.saying, line.text):
            return False
        # the line reports a duration that is longer than expected
        if self.within is not None and (headline.seconds(line) or 0.0) > self.within:
            return False
        named_node = headline.subject(line)
        # ``self.about`` are the nodes that the line may name; ``headline.about`` is the pattern that finds the name
        if not self.about or not headline.about:
            return True
        return bool(self.about & (named if named_node is None else {named_node}))

    def is_in_time(self, line: JournalLine) -> bool:
        """Whether the line was written while such lines were expected."""
        return self.since - CLOCKS <= line.at <= self.until


def search_options(kinds: Iterable[Headline]) -> tuple[str, ...]:
    """The options of journalctl that choose lines of these kinds; it finds a writer's lines without reading others."""
    kinds = list(kinds)
    writers = sorted({unit for kind in kinds for unit in kind.units})
    words = "|".join(f"(?:{kind.words})" for kind in kinds)
    return (*(word for unit in writers for word in ("-t", unit)), "--case-sensitive=yes", "-g", words)


def expected(headlines: Iterable[str], nodes: Iterable[str] = (), about: Iterable[str] = ()) -> list[Expected]:
    """Expect these kinds of news in the journals of these nodes, and about those. UsageError for an unknown kind."""
    names = list(headlines)
    if unknown := [name for name in names if name not in HEADLINES]:
        raise UsageError(f"no news is called {', '.join(unknown)}; known are {', '.join(HEADLINES)}")
    return [Expected(name, frozenset(nodes), frozenset(about)) for name in names]


def scan(nodes: Nodes, read: Callable[[Node], list[JournalLine]], declared: Iterable[Expected]) -> Answer:
    """Say yes if these nodes' journals are complete, and have no known error message but the ``declared`` ones.

    Args:
        read: returns a node's lines of the test, with times of our clock. Raises SiteError if they aren't all there.
    """
    declared = list(declared)
    gaps: list[Finding] = []
    journals: dict[str, list[JournalLine]] = {}
    for node in nodes:
        try:
            journals[node.name] = without_standby_paths(node, read(node))
        except SiteError as error:
            gaps.append(UNREAD(node.name, str(error)))
            continue
        for line in journals[node.name]:
            if line.unit == "systemd-journald" and _DROPPED.match(line.text):
                gaps.append(UNREAD(node.name, f"journald dropped lines: {line.text}"))
    line_count = sum(map(len, journals.values()))
    nodes_by_kind = _named(line for journal in journals.values() for line in journal)
    bad = [
        finding for name, journal in journals.items() for finding in unexpected(name, journal, declared, nodes_by_kind)
    ]
    if bad or gaps:
        return wrong(*bad, *gaps)
    return yes(f"no unexpected bad news in {line_count} lines of {len(nodes)} journals")


def without_standby_paths(node: Node, lines: Sequence[JournalLine]) -> list[JournalLine]:
    """Return the lines without the errors of disks that are the node's standby paths to a SAN.

    The kernel, udev and LVM read each disk that they find, and a standby controller refuses that.
    """
    failed_disk_per_line = [
        match[1] if line.unit == "kernel" and (match := _REFUSED.search(line.text)) else "" for line in lines
    ]
    standby = set[str]()
    if any(failed_disk_per_line):
        with suppress(SiteError):  # if the paths can't be read, all errors are kept
            for lun in multipath.read(node).luns:
                standby.update(path.device for path in lun.paths if path.standby)
    return [line for line, disk in zip(lines, failed_disk_per_line, strict=True) if disk not in standby]


def unexpected(
    node: str,
    lines: Iterable[JournalLine],
    declared: Iterable[Expected],
    named: Mapping[str, frozenset[str]] | None = None,
) -> list[Finding]:
    """Return one finding for each kind of error (headline) in the node's lines that ``declared`` doesn't expect.

    Args:
        named: for each kind the nodes that its lines in any journal are about; by default those in these lines.
    """
    declared = list(declared)
    lines = list(lines)
    named = _named(lines) if named is None else named
    findings = []
    for headline in HEADLINES.values():
        if headline.early:  # early warnings fail no test
            continue
        named_nodes = named.get(headline.name, frozenset())
        matching = _unexplained(headline, node, lines, declared, named_nodes)
        if matching and len(matching) >= headline.at_least:
            line, why = matching[0]
            remarks = ", ".join(filter(None, [f"{len(matching)} such lines" if len(matching) > 1 else "", why]))
            finding = _CODES[headline.name](node, quoted(line), lines=len(matching))
            findings.append(finding.noting(remarks) if remarks else finding)
    return findings


def quoted(line: JournalLine) -> str:
    """Return the line's unit and the beginning of its text, with an ellipsis if there is more."""
    text = " ".join(line.text.split())
    rest = _QUOTED.sub("", text, count=1)
    return f"{line.unit}: {text.removesuffix(rest)}…" if rest else f"{line.unit}: {text}"


def _unexplained(
    headline: Headline, node: str, lines: Iterable[JournalLine], declared: list[Expected], named: frozenset[str]
) -> list[tuple[JournalLine, str]]:
    """Return the lines of that kind of error that ``declared`` doesn't expect, each with a remark or an empty text.

    A remark says that only the line's time or count is wrong. ``named`` are the nodes that such lines are about.
    """
    unexplained = []
    repeats: Counter[tuple[Expected, str]] = Counter()
    for line in lines:
        if not headline.matches(line):
            continue
        covering = [expected for expected in declared if expected.covers(headline, node, line, named)]
        in_time = [expected for expected in covering if expected.is_in_time(line)]
        text = _NUMBER.split(line.text, maxsplit=1)[0]  # lines that are equal up to their first number are repeats
        repeats.update((expected, text) for expected in in_time)
        if any(repeats[expected, text] <= expected.most for expected in in_time):
            continue
        why = "more often than the fault explains" if in_time else _mistimed(line, covering)
        unexplained.append((line, why))
    return unexplained


def _mistimed(line: JournalLine, covering: Sequence[Expected]) -> str:
    """Say how the line misses the times of the expectations that cover its text; empty if none does."""
    if not covering:
        return ""
    if all(expected.until < line.at for expected in covering):
        return "still after the recovery"
    return "at a time when no fault explains it"


def _named(lines: Iterable[JournalLine]) -> dict[str, frozenset[str]]:
    """Return, for each kind of error message that can name a node, the nodes that these lines name."""
    lines = list(lines)
    nodes_by_kind = {}
    for headline in HEADLINES.values():
        if headline.about:
            subjects = (headline.subject(line) for line in lines if headline.matches(line))
            nodes_by_kind[headline.name] = frozenset(subject for subject in subjects if subject is not None)
    return nodes_by_kind

"""The log lines that tell of an outage: those of ``observe.logs.bad_log_lines``, and the ordinary ones around them.

Sources: pve-ha-manager 4.0 to 5.2 (watchdog-mux.c, LRM.pm, Manager.pm, NodeStatus.pm), pve-manager (VZDump.pm; 9.2,
API2/Nodes.pm), qemu-server 9 (QemuServer.pm), pve-container 6.1 (LXC.pm), pve-cluster 9.1 (pmxcfs.c), chrony
(reference.c), systemd 252, and journals of Proxmox VE 9.2 with corosync 3.1 and systemd 257.
"""

import re
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from pytest_pveha.handles.nodes.logs import OURS
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES, Headline
from pytest_pveha.observe.logs.journals import AFTER_FAULTS, BEFORE_FAULT
from pytest_pveha.terms import tasks

MARK = "journalctl"
"""The writer that we give to a sign of a later boot whose lines are missing."""
UPTIME = re.compile(r"\s*\[ *[0-9]+\.[0-9]+\] ")
"""What rsyslog and dmesg put before the kernel's text."""

_RING = ("corosync",)
_CRM = ("pve-ha-crm",)
_LRM = ("pve-ha-lrm",)
_MUX = ("watchdog-mux",)
_WORKERS = ("pve-ha-lrm", "pve-guests", "pvedaemon", "pvescheduler", "pvesh", "pvenode", "qm", "pct", "vzdump")
_IDS = r"((?: [0-9]{1,10})+)"
_GUEST = r"((?:vm|ct):[0-9]{1,9})"
_UNIT = r"([0-9]{1,9}\.scope|pve-container@[0-9]{1,9}\.service)"
_STOPS = "|".join(("qmshutdown", "vzshutdown", *tasks.HARD_STOPS))
_BUSY = "|".join(
    name for name, kind in tasks.TYPES.items() if kind.busy and name not in (tasks.START_ALL, tasks.STOP_ALL)
)
_TASK = r"task UPID:[^:]+:(?:[0-9A-F]+:){3}"
_UPS = ("nut-monitor", "upsmon", "apcupsd")
_KERNEL = ("kernel",)
_QEMU = r"(?:kvm|qemu-system-\w+|CPU [0-9]+/KVM)"
_FAULT = r"\[[0-9]+\]:? (?:segfault at|trap |general protection fault)"
_RESET = r"^x86/amd: Previous system reset reason "
_UPLINK = r"^([\w.-]+): port [0-9]+\((?!tap[0-9]|veth|fwpr|fwln|ln_|pr_)([\w.-]+)\) entered "
"""A bridge, and a port that belongs neither to a guest nor to its firewall or to SDN (Linux 6.12, bridge/br_stp.c)."""
_OK = r":\S* (?:OK|WARNINGS)"


def _news(name: str, meaning: str) -> Headline:
    return replace(HEADLINES[name], meaning=meaning)


OF_GUESTS = (
    Headline("starting", "", _WORKERS, rf"^starting service {_GUEST}$|starting {_TASK}((?:qm|vz)start:[0-9]+):"),
    Headline(
        "started",
        "{0} was started",
        _WORKERS,
        rf"^service status {_GUEST} started|^(VM [0-9]+) started with PID|end {_TASK}((?:qm|vz)start:[0-9]+){_OK}",
    ),
    Headline(
        "not-started",
        "{0} failed to start",
        _WORKERS,
        rf"^unable to start service {_GUEST}|end {_TASK}((?:qm|vz)start:[0-9]+):\S* \S|"
        r"^Starting ((?:VM|CT) [0-9]{1,9}) failed: |^startup for (container '[0-9]{1,9})' failed|"
        r"^start failed: command '\S+ -id ([0-9]{1,9}) ",
    ),
    Headline("spawned", "{0} was started", ("systemd",), rf"^Started {_UNIT}"),
    Headline("stopping", "", _WORKERS, rf"^stopping service {_GUEST}|starting {_TASK}((?:{_STOPS}):[0-9]+):"),
    Headline(
        "ended",
        "{0} stopped",
        ("systemd", *_WORKERS),
        rf"^{_UNIT}: (?:Deactivated|Succeeded|Failed with)|^service status {_GUEST} stopped|"
        rf"end {_TASK}((?:{_STOPS}):[0-9]+){_OK}",
    ),
)
"""When guests ran. The group is the guest."""

_FATES = (
    Headline(
        "guest-oom",
        "{0} was killed for lack of memory",
        ("kernel", "systemd"),
        r"^([0-9]{1,9})\.scope: A process of this unit has been killed by the OOM killer|"
        rf"^oom-kill:.*task_memcg=/qemu\.slice/([0-9]{{1,9}})\.scope,task={_QEMU},",
    ),
    Headline("guest-killed", "{0} was killed", ("systemd",), rf"^{_UNIT}: Main process exited, code=(?:killed|dumped)"),
    Headline("restarting", "", _WORKERS, rf"{_TASK}((?:qm|vz)(?:reboot|suspend):[0-9]+):"),
    Headline(
        "given-up",
        "HA gave {0} up",
        (*_CRM, *_LRM),
        rf"^service '{_GUEST}': state changed from 'started' to 'error'|^recovery policy for service {_GUEST} failed|"
        rf"^service {_GUEST} is in an error state",
    ),
    Headline("requested", "", _CRM, rf"^service '{_GUEST}': state changed from 'request_start'"),
    Headline("frozen", "HA froze {0}, and waits for its node", _CRM, rf"^service '{_GUEST}': .* 'started' to 'freeze'"),
    Headline(
        "thawed", "", _CRM, rf"^service '{_GUEST}': state changed from 'freeze'|^removing stale service '{_GUEST}'"
    ),
)
"""What else happened to guests. The group is the guest."""
_NAME_A_GUEST = {kind.name for kind in (*OF_GUESTS, *_FATES)}

_STORAGES = (
    # OpenZFS 2: module/zfs/zio.c (zio_suspend), module/zfs/mmp.c, and the library's error, which pvestatd passes on
    Headline(
        "pool-suspended",
        "a ZFS pool was suspended",
        ("kernel", "zed", "pvestatd", *_WORKERS),
        r"uncorrectable I/O failure and has been suspended|MMP writes to .*; suspending pool|\bclass=io_failure\b|"
        r"pool I/O is currently suspended",
    ),
    # Linux 6.1, drivers/md/dm-thin.c; lvm2 2.03.16, dmeventd's plugin for thin pools
    Headline(
        "thin-pool-stopped",
        "an LVM thin pool took no more writes",
        ("kernel", "dmeventd", "lvm"),
        r"switching pool to (?:out-of-data-space|read-only|fail)|Thin pool \S+ (?:meta)?data is now 100[.,]00%",
    ),
    # multipath-tools, libmultipath/structs_vec.c; Linux, drivers/nvme/host/multipath.c
    Headline(
        "paths-gone",
        "the last path to a storage was lost",
        ("multipathd", "kernel"),
        r": remaining active paths: 0|: Entering recovery mode: max_retries|: no (?:usable|available) path - ",
    ),
    # Linux, drivers/scsi/scsi_transport_iscsi.c and fs/smb/client/connect.c
    Headline(
        "server-gone",
        "a storage's server was given up",
        _KERNEL,
        r"session recovery timed out after \d+ secs|^CIFS\b.* has not responded in \d+ seconds",
    ),
    # Ceph's cluster log, where a monitor writes it to the journal
    Headline(
        "ceph-full", "Ceph was full and took no writes", ("ceph-mon",), r"Health check failed: .*\((?:OSD|POOL)_FULL\)"
    ),
)
STORAGE_STOPS = tuple(kind.name for kind in _STORAGES)
"""After such a line, the guests on that storage hang or get errors. No line says which guests these are."""

_SIGNS = (
    *_STORAGES,
    Headline("start-error", "a VM failed to start", _WORKERS, r"^start failed: "),
    # Linux 6.12, mm/oom_kill.c; QEMU 7.2, in the binary. Proxmox's QEMU sends its errors to the journal
    Headline(
        "vm-oom", "a VM was killed for lack of memory", _KERNEL, rf"ut of memory: Kill\w* process \d+ \({_QEMU}\)"
    ),
    Headline(
        "vm-crashed",
        "a VM's process crashed",
        ("kernel", "QEMU"),
        rf"^(?:traps: )?{_QEMU}{_FAULT}|{_FAULT}.* in {_QEMU}\[|^kvm: .*Assertion .* failed|"
        r"^KVM: entry failed|^KVM internal error|^error: kvm run failed",
    ),
    # NUT 2.8, clients/upsmon.c and upsmon.h; apcupsd 3.14, in the binary
    Headline(
        "ups-shutdown",
        "its UPS ordered a shutdown",
        _UPS,
        r"^Executing automatic power-fail shutdown|: forced shutdown in progress|^Auto logout and shutdown proceeding|"
        r"^Initiating system shutdown!|^Remote shutdown requested",
    ),
    Headline(
        "battery-low",
        "the battery of its UPS was low",
        _UPS,
        r"^UPS \S+ battery is low|^Battery (?:power exhausted|charge below low limit|failure)|limit on batteries",
    ),
    # Linux 6.12: thermal_core.c, therm_throt.c, reboot.c, softdog.c, apei/bert.c, efi/cper.c, mce/core.c
    Headline(
        "overheated",
        "it overheated",
        _KERNEL,
        r"[Cc]ritical temperature reached|^(?:reboot: )?HARDWARE PROTECTION .*Temp",
    ),
    Headline("throttled", "a hot CPU was slowed down", _KERNEL, r"temperature (?:is )?above threshold, cpu clock"),
    Headline("softdog", "its watchdog reset it", _KERNEL, r"^softdog: Initiating (?:system reboot|panic)"),
    Headline("boot-errors", "its firmware kept an error record", _KERNEL, r"^BERT: Error records from previous boot"),
    Headline(
        "hardware-fatal",
        "its hardware reported a fatal error",
        _KERNEL,
        r"\[Hardware Error\]: +(?:event severity: fatal|CPU \d+: Machine Check Exception)",
    ),
    Headline("machine-check", "a CPU reported an error", _KERNEL, r"\[Hardware Error\]: CPU \d+: Machine Check: "),
    Headline("hardware-part", "the error record names a part", _KERNEL, r"\[Hardware Error\]: +section[_ ]type: "),
    # Linux 6.16, arch/x86/kernel/cpu/amd.c, s5_reset_reason_txt
    Headline("reset-by-heat", "heat had switched it off", _KERNEL, rf"{_RESET}.*thermal"),
    Headline("reset-by-error", "a hardware error had reset it", _KERNEL, rf"{_RESET}.*(?:sync flood|parity error)"),
    Headline("reset-by-watchdog", "its watchdog had reset it", _KERNEL, rf"{_RESET}.*watchdog timer expired"),
    Headline("reset-by-key", "its power button was held down", _KERNEL, rf"{_RESET}.*power button"),
    Headline(
        "unclean",
        "its journal hadn't been closed",
        ("systemd-journald",),
        r"/system\.journal corrupted or uncleanly shut down",
    ),
    Headline("call-trace", "the kernel printed a call trace", _KERNEL, r"^Call Trace:|^RIP: 0010:"),
    Headline("no-quorum", "a job found no quorum", _WORKERS, r"error: no quorum!|cluster not ready - no quorum"),
    # pve-storage 9.1: Storage.pm, Storage/Plugin.pm and Storage/ZFSPoolPlugin.pm
    Headline(
        "storage-offline",
        "a storage was offline",
        ("pvestatd",),
        r"^storage '[^']+' is not online|^(?:unable to|could not) activate storage '",
    ),
    # systemd 254 and later, journald-server.c; a busy node writes one now and then
    Headline("memory-pressure", "it was short of memory", ("systemd-journald",), r"^Under memory pressure", at_least=3),
    Headline("vm-silent", "a VM's process didn't respond", ("pvestatd",), r"^VM \d+ qmp command failed .*timeout"),
)
"""Bad news that only this command reads. Such a line doesn't count as one of ``observe.logs.bad_log_lines``."""

_KINDS = (
    *OF_GUESTS,
    *_FATES,
    *_SIGNS,
    Headline("test-began", "", (OURS,), rf"^{BEFORE_FAULT} \(test of ([0-9.]+)\)"),
    Headline("test-ended", "", (OURS,), rf"^{AFTER_FAULTS} \(test of ([0-9.]+)\)"),
    # many boards write these after clean reboots too
    Headline("reset-note", "its firmware noted the reset", _KERNEL, rf"{_RESET}|^BERT: .*Skipped \d+ error records"),
    Headline(
        "on-battery", "its UPS was on battery", _UPS, r"^UPS \S+ on battery|^Power failure\.|^Running on UPS batt"
    ),
    Headline("on-mains", "its UPS had power again", _UPS, r"^UPS \S+ on line power|^Power is back|^Mains returned"),
    Headline("uplink-lost", "bridge {0} lost its link over {1}", _KERNEL, rf"{_UPLINK}disabled state"),
    Headline("uplink-back", "", _KERNEL, rf"{_UPLINK}forwarding state"),
    Headline("rebooted", "it booted again after this time", (MARK,), r"^-- Reboot --$|^-b -[0-9]+$"),
    Headline("kernel", "", ("kernel",), r"^Linux version [0-9]"),
    Headline("journal", "", ("systemd-journald",), r"^Journal started"),
    Headline("stepped", "", ("chronyd",), r"^System clock was stepped by (-?[0-9]{1,10}\.[0-9]+) seconds"),
    Headline("key", "the power key was pressed", ("systemd-logind",), r"^Power key pressed"),
    Headline(
        "going-down",
        "it began to shut down",
        ("systemd-logind", "pve-guests", *_LRM),
        r"^System is (?:rebooting|powering down|halting|shutting down)|^(?:reboot|shutdown) LRM, |"
        rf"starting {_TASK}{tasks.STOP_ALL}:",
    ),
    # a user's own systemd reaches "Shutdown" at each logout
    Headline(
        "gone-down",
        "it finished shutting down",
        ("systemd", "systemd-shutdown"),
        r"^Reached target .*(?:System (?:Reboot|Power Off|Halt)|Reboot via kexec)|^Syncing filesystems and block",
    ),
    Headline(
        "cluster-stopped",
        "",
        ("corosync", "pmxcfs"),
        r"Corosync Cluster Engine exiting normally|notice: teardown filesystem",
    ),
    Headline("dump", "a dump of an earlier kernel was found", ("systemd-pstore",), r"^PStore dmesg-"),
    _news("link-down", "a corosync link went down"),
    Headline(
        "token",
        "corosync's token didn't arrive",
        _RING,
        r"(?:Token has not been received in |token timed out \()([0-9]{1,9}) ?ms",
    ),
    Headline(
        "ring",
        "the members changed",
        _RING,
        rf"A new membership \((\S+)\) was formed\.(?:(?: Members)? joined:{_IDS})?(?:(?: Members)? left:{_IDS})?",
    ),
    Headline("vanished", "a node left without notice", _RING, rf"Failed to receive the leave message\. failed:{_IDS}"),
    Headline("members", "", _RING, rf"\[QUORUM\] Members\[([0-9]+)\]:{_IDS}"),
    _news("quorum-lost", "it lost quorum"),
    Headline("quorate", "it has quorum", ("corosync", "pmxcfs"), r"within the primary component|node has quorum"),
    _news("lock-lost", "its LRM lost its lock"),
    Headline(
        "averted",
        "its watchdog is updated again",
        (*_LRM, *_MUX),
        r"lost_agent_lock => active|watchdog was updated before expiring",
    ),
    _news("watchdog-near-miss", "its watchdog was about to expire"),
    Headline("daemon-ended", "an HA daemon ended with its watchdog armed", _MUX, r"did not stop watchdog - disable"),
    Headline(
        "mux-ended",
        "watchdog-mux ended with the watchdog armed",
        (*_MUX, "systemd"),
        r"^exit watchdog-mux with active|^watchdog-mux\.service: (?:Main process exited, code=[kd]|Failed .*'signal')",
    ),
    _news("watchdog-expired", "its watchdog expired"),
    Headline(
        "daemon-failed",
        "{0} failed",
        ("systemd",),
        r"^(corosync|pve-cluster|pve-ha-[cl]rm)\.service: Failed with result",
    ),
    Headline("master", "it became the HA master", _CRM, r"successfully acquired lock 'ha_manager_lock'"),
    Headline(
        "offline",
        "HA missed {0}",
        _CRM,
        r"^node '([^']+)': state changed from '(?:(?:online|maintenance)' => 'unknown|unknown' => 'fence)'",
    ),
    Headline(
        "online", "", _CRM, r"^node '([^']+)': state changed from '(?:unknown|fence)' => '(?:online|maintenance)'"
    ),
    Headline("fenced", "HA fenced {0}", _CRM, r"^fencing: acknowledged - got agent lock for node '([^']+)'"),
    Headline(
        "was-off",
        "HA began to fence a node",
        _CRM,
        rf"^service '{_GUEST}': state changed from '(?:stopped|request_stop)' to 'fence'",
    ),
    Headline("fencing", "HA began to fence a node", _CRM, r"(?:=>|to) 'fence'"),
    _news("manager-lock-lost", "it lost the HA master's lock"),
    _news("member-lost", "a node left without notice"),
    Headline(
        "recovered",
        "HA moved {0} to {2}",
        _CRM,
        rf"^recover service '{_GUEST}' from fenced node '([^']+)' to node '([^']+)'",
    ),
    Headline(
        "kept", "HA kept {0} on {1}", _CRM, rf"^recover service '{_GUEST}' to previous failed and fenced node '([^']+)'"
    ),
    Headline(
        "no-node",
        "HA found no node for {0}",
        _CRM,
        rf"^recovering service '{_GUEST}' from fenced node '([^']+)' failed",
    ),
    Headline("work", "", _WORKERS, rf"starting {_TASK}({_BUSY}):([^:]*):"),
    Headline("work-done", "", _WORKERS, rf"end {_TASK}({_BUSY}):([^:]*):"),
    # the scheduler logs no end of its task
    Headline("backup", "", _WORKERS, r"^INFO: Starting (Backup) of VM ([0-9]+)"),
    Headline("backup-done", "", _WORKERS, r"^(?:INFO: Finished|ERROR:) (Backup) of VM ([0-9]+)"),
)
_OWN = {kind.name for kind in _KINDS}
_NOISE = (
    "container-killed",
    "token-late",
    "fence-lock-lost",
    "unit-failed",
    "start-failed",
    "write-refused",
)
_NEWS = tuple(kind for name, kind in HEADLINES.items() if name not in (*_OWN, *_NOISE))
TROUBLES = tuple(kind.name for kind in (*_SIGNS, *_NEWS))
"""Bad news that is shown when it precedes an outage."""

KINDS = {kind.name: kind for kind in (*_KINDS, *_NEWS)}
"""A line is of the first kind that it matches. A meaning may have the line's groups as fields."""

_BY_UNIT = {
    unit: [(kind, re.compile(kind.words)) for kind in KINDS.values() if unit in kind.units]
    for unit in {unit for kind in KINDS.values() for unit in kind.units}
}
UNITS = frozenset(_BY_UNIT)


class KnownLine(NamedTuple):
    kind: str
    about: tuple[str, ...]
    """The groups of the kind's pattern."""
    text: str


@lru_cache(maxsize=4096)
def recognise(unit: str, text: str) -> KnownLine | None:
    """Return what a line says, or None if it is of no known kind. Equal lines share one result, to save memory."""
    for kind, pattern in _BY_UNIT[unit]:
        if match := pattern.search(text):
            about = match.groups("")
            if kind.name in _NAME_A_GUEST:
                about = (_sid("".join(about)),)
            return KnownLine(kind.name, about, text)
    return None


_TELLING = {*_RING, *_CRM, *_LRM, *_MUX, *_KERNEL, "pmxcfs"}
"""The programs whose words tell of an outage even without their name."""
_ANYWHERE = {
    kind.name: re.compile(re.sub(r"(?<!\[)\^", "", kind.words))  # without the anchors at a message's start
    for kind in KINDS.values()
    if not _TELLING.isdisjoint(kind.units)
}


@lru_cache(maxsize=4096)
def possible_kinds(line: str) -> tuple[str, ...]:
    """Return the kinds of which a line may be, if it lacks its program's name, and we can't tell where that ended."""
    return tuple(name for name, pattern in _ANYWHERE.items() if pattern.search(line))


def meaning(kind: str, about: tuple[str, ...]) -> str:
    return KINDS[kind].meaning.format(*about)


def _sid(text: str) -> str:
    kind = "ct" if text.startswith(("ct", "CT", "vz", "container", "pve-container")) else "vm"
    return f"{kind}:{re.sub('[^0-9]', '', text)}"

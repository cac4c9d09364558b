"""People paste excerpts. One with a bad line gets no all-clear, and a quiet one raises no alarm."""

import gzip
import json
import re
from collections.abc import Callable, Sequence
from math import inf
from pathlib import Path
from random import Random

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli import main
from pytest_pveha.incident import exported_journals, page, stored_outages, text
from pytest_pveha.incident.exported_journals import read_files
from pytest_pveha.incident.outages import Incident, examine
from tests.simulated.cli.incident.incident_kit import NOW, STAMPS, Row, at, exported, night, part

Paste = Callable[..., Incident]
BAD = (
    "node lost quorum", "non-primary component", "watchdog expired", "is about to expire", "with active connections",
    "A processor failed", "Failed to receive the leave", "from fenced node", "fencing: acknowledged", "to 'fence'",
    "=> 'fence'", "'online' => 'unknown'", "=> lost_agent_lock", "Token has not been received", "loop took too long",
    "link: 0 is down", "reboot LRM",
)  # fmt: skip
QUIET = (("14:47:00", "14:54:20"), ("14:55:05", "14:59:30"), ("15:13:00", "15:20:45"), ("15:42:45", "15:53:20"))
"""Times without a fault. They contain first starts, migrations and maintenance."""
EXCERPTS = 8
CRON = "02:17:01 CRON: session closed"
LATER = "05:17:01 CRON: session closed"
BOOT = "02:40:00 kernel: Linux version 6.17.4-1-pve"
SHUTDOWN = ("02:31:05 systemd-logind: System is powering down.", "02:31:50 systemd: Reached target System Power Off.")
RESET = "02:40:00 kernel: x86/amd: Previous system reset reason [0x00000800]: "
ENDED = "02:31:02 systemd: 7.scope: Deactivated successfully."
HA_STARTS = "02:31:09 pve-ha-lrm: starting service vm:7"
SEGFAULT = "02:31:00 kernel: kvm[9]: segfault at 0 ip 5 sp 7 error 4 in libc.so.6[7+1]"
MARK = "-- Reboot --"
JOURNAL = "02:40:02 systemd-journald: Journal started"
UNCLEAN = "02:40:02 systemd-journald: File /var/log/journal/1/system.journal corrupted or uncleanly shut down"
START_ENDS = "02:31:00 pvedaemon: <root@pam> end task UPID:hv1:01:02:03:qmstart:7:root@pam: {}"
TASK = "02:30:50 pvedaemon: <root@pam> starting task UPID:hv1:01:02:03:{}:7:root@pam:"


@pytest.fixture
def paste(tmp_path: Path) -> Paste:
    def examined(*lines: str) -> Incident:
        path = tmp_path / "hv1.log"
        path.write_text(re.sub(r"(?m)^(\d\d:\S+)", r"Dec 12 \1 hv1", "\n".join(lines)))
        result = examine(read_files([path], NOW), -inf, NOW)
        json.dumps(stored_outages.to_json(result), allow_nan=False)
        assert ("No outage" in "\n".join(text.terminal(result))) is (result.verdict == "ok")
        return result

    return examined


@pytest.mark.parametrize("host", ["", "hv2 "])
@pytest.mark.parametrize(
    "message",
    [
        "node 'hv1': state changed from 'unknown' => 'fence'",
        "service 'vm:210': state changed from 'started' to 'fence'",
        "fencing: acknowledged - got agent lock for node 'hv1'",
        "recover service 'vm:210' from fenced node 'hv1' to node 'hv2'",
        "client watchdog expired - disable watchdog updates",
        "[status] notice: node lost quorum",
        "Out of memory: Killed process 9 (kvm)",
    ],
)
def test_a_bad_line_without_its_program_gets_no_all_clear(host: str, message: str, paste: Paste) -> None:
    result = paste(CRON, f"Dec 12 02:31:00 {host}{message}", LATER)
    assert (result.verdict, list(result.journals.boots)) == ("unknown", ["hv1"])


def test_memory_pressure_before_an_outage_is_quoted(paste: Paste) -> None:
    pressure = "02:31:00 systemd-journald: Under memory pressure, flushing caches."
    assert paste(CRON, pressure, LATER).verdict == "ok"
    assert "short of memory" in "\n".join(text.terminal(paste(CRON, pressure, BOOT)))


@pytest.mark.parametrize("packed", [False, True])
def test_a_file_beyond_the_limit_is_refused(packed: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exported_journals, "LARGEST_GIB", 2**-20)
    lines = b"Dec 12 02:17:01 hv1 CRON[1]: session closed\n" * 100
    (tmp_path / "hv1.log").write_bytes(gzip.compress(lines) if packed else lines)
    with pytest.raises(UsageError, match="GiB"):
        read_files([tmp_path / "hv1.log"], NOW)


def excerpt(rows: Sequence[Row], middle: Row, random: Random) -> str:
    """Return some lines around that one: all of its node, or only those of its program."""
    filtered = random.random() < 0.3
    own = [row for row in rows if row.node == middle.node and (row.unit == middle.unit or not filtered)]
    place = own.index(middle)
    (before, after) = random.choices((0, 1, 3, 10, 40, 200), k=2)
    return "".join(exported(own[max(0, place - before) : place + after + 1], random.choice(["json", *STAMPS])))


@pytest.mark.slow
@pytest.mark.parametrize("words", BAD)
def test_a_real_excerpt_with_a_bad_line_gets_no_all_clear(words: str, paste: Paste) -> None:
    random = Random(words)
    for row in random.choices([row for row in night() if words in row.text], k=EXCERPTS):
        result = paste(excerpt(night(), row, random))
        assert result.outages or result.troubles or result.brief, row
        assert result.verdict != "ok"


@pytest.mark.parametrize(("begin", "end"), QUIET)
def test_a_real_excerpt_of_a_quiet_time_raises_no_alarm(begin: str, end: str, paste: Paste) -> None:
    random = Random(begin)
    rows = part(begin, end)
    for row in random.choices(rows, k=4 * EXCERPTS):
        result = paste(excerpt(rows, row, random))
        assert (result.outages, result.troubles, result.brief) == ([], [], []), row
        assert result.verdict == "ok" or result.journals.missing


@pytest.mark.parametrize(
    ("line", "kind"),
    [
        ("02:31:00 kernel: [81.5] Out of memory: Killed process 14 (corosync)", "out-of-memory"),
        ("`Dec 12 02:31:00 10.0.0.1 kern.crit kernel: Oops: 0000 [#1] SMP", "crashed"),
        ("дек 12 02:31:00 hv1 kernel: Oops: 0000 [#1] SMP", "crashed"),
        ("[Sat Dec 12 02:31:00 2026] Oops: 0000 [#1] SMP", "crashed"),
        ("-- Reboot --", "rebooted"),
        ("-- Reboot --\n01:00:00 CRON: its clock is behind", "rebooted"),
        (f"root@hv1:~# journalctl -b -1 -e\n{CRON}", "rebooted"),
        ("02:31:00 apcupsd: Power failure.", "on-battery"),
        ("02:31:00 pve-ha-crm: service 'vm:7': state changed from 'started' to 'freeze'", "frozen"),
        ("02:31:00 pve-ha-crm: service 'vm:7': state changed from 'request_stop' to 'error'", "service-error"),
        (SHUTDOWN[0], "going-down"),
        (SEGFAULT, "vm-crashed"),
    ],
)
def test_a_text_that_ends_in_trouble_cannot_tell(line: str, kind: str, paste: Paste) -> None:
    result = paste(CRON, line)
    assert (result.verdict, [trouble.first.kind for trouble in result.troubles]) == ("unknown", [kind])
    assert "journalctl --since 2026-12-11 " in text.notes(result)[-1]


def test_the_lrms_word_shows_that_a_guest_is_down(paste: Paste) -> None:
    lines = [f"02:3{minute}:00 pve-ha-lrm: service vm:7 is in an error state and needs manual" for minute in (1, 2)]
    (outage,) = paste(CRON, *lines).outages
    assert [guest.sid for guest in outage.guests] == ["vm:7"]


@pytest.mark.parametrize("line", ["[ 81.5] Out of memory: Killed process 14 (x)", "? hv1 pmxcfs[1]: node lost quorum"])
def test_a_bad_line_counts_without_its_date(line: str, paste: Paste) -> None:
    assert paste(CRON, line).verdict == "unknown"


@pytest.mark.parametrize(
    ("line", "code"), [("kernel: Oops: 0000 [#1] SMP", 6), ("corosync: link: host: 2 link: 1 is down", 0)]
)
def test_only_grave_trouble_leaves_doubt_hours_later(line: str, code: int, paste: Paste, tmp_path: Path) -> None:
    assert line in page.page(paste(f"02:31:00 {line}", LATER))
    assert main(["incident", str(tmp_path / "hv1.log")]) == code
    assert examine(read_files([tmp_path / "hv1.log"], NOW), at("00:00"), NOW).troubles == []


@pytest.mark.parametrize(
    ("death", "lines"),
    [
        ("out-of-memory", ["02:31:00 systemd: 7.scope: Failed with result 'oom-kill'."]),
        (
            "out-of-memory",
            ["02:31:00 kernel: oom-kill:global_oom,task_memcg=/qemu.slice/7.scope,task=kvm,pid=9", ENDED],
        ),
        ("out-of-memory", ["02:31:00 kernel: Out of memory: Killed process 9 (kvm)", ENDED]),
        ("guest-crash", [TASK.format("vzdump"), SEGFAULT, ENDED]),
        ("guest-crash", ["02:31:00 QEMU: kvm: ../block/io.c:1: f: Assertion `x' failed.", ENDED]),
        ("guest-crash", ["02:31:00 systemd: pve-container@7.service: Main process exited, code=killed, status=9/KILL"]),
        ("guest-stopped", [ENDED, HA_STARTS]),
        ("ha-error", ["02:31:00 pve-ha-crm: service 'vm:7': state changed from 'started' to 'error'"]),
    ],
)
def test_a_guest_that_dies_is_one_outage(death: str, lines: list[str], paste: Paste) -> None:
    result = paste(*lines, LATER)
    assert [(outage.death, outage.planned, outage.over) for outage in result.outages] == [(death, False, False)]
    assert result.troubles == []
    assert "<svg" in page.page(result)


def test_a_dead_guest_is_down_until_a_start_succeeds(paste: Paste) -> None:
    result = paste(
        *(SEGFAULT, ENDED, HA_STARTS),
        "02:31:15 pve-ha-lrm: unable to start service vm:7",
        "02:31:20 pve-ha-crm: service 'vm:7': state changed from 'started' to 'error'",
        "02:31:30 pve-ha-lrm: service vm:7 is in an error state and needs manual intervention.",
        "03:31:00 pve-ha-lrm: starting service vm:7",
        "03:31:03 pve-ha-lrm: service status vm:7 started",
    )
    assert ([outage.guests[0].after for outage in result.outages], result.troubles) == ([(3596, 3605)], [])


@pytest.mark.parametrize("task", ["qmshutdown", "qmstop", "qmreboot", "qmrollback", "qmigrate", "qmsuspend"])
def test_a_guest_that_a_task_stops_has_not_died(task: str, paste: Paste) -> None:
    assert paste(TASK.format(task), ENDED, HA_STARTS).verdict == "ok"


def test_a_guest_that_somebody_starts_after_a_reboot_is_not_its_victim(paste: Paste) -> None:
    request = "02:41:00 pve-ha-crm: service 'vm:7': state changed from 'request_start' to 'started'"
    start = ("02:41:05 pve-ha-lrm: starting service vm:7", "02:41:07 pve-ha-lrm: service status vm:7 started")
    assert len(paste(*SHUTDOWN, BOOT, *start).outages[0].guests) == 1
    assert paste(*SHUTDOWN, BOOT, request, *start).outages[0].guests == []


def test_a_recovery_alone_shows_the_lost_node(paste: Paste) -> None:
    (outage,) = paste("02:31:00 pve-ha-crm: recover service 'vm:7' from fenced node 'hv2' to node 'hv1'").outages
    assert [(guest.sid, guest.source, guest.target) for guest in outage.guests] == [("vm:7", "hv2", "hv1")]


@pytest.mark.parametrize(
    ("cause", "lines"),
    [
        ("ups", ["02:31:00 nut-monitor: Executing automatic power-fail shutdown", *SHUTDOWN, BOOT]),
        ("ups", ["02:18:00 upsmon: UPS rack@nas on battery", *SHUTDOWN]),
        ("ups", ["02:31:00 apcupsd: Running on UPS batteries.", BOOT]),
        ("heat", ["02:31:04 kernel: thermal thermal_zone0: acpitz: critical temperature reached", *SHUTDOWN]),
        ("heat", [BOOT, f"{RESET}internal CPU thermal limit was tripped"]),
        ("hardware", [BOOT, f"{RESET}an uncorrected error caused a data fabric sync flood event"]),
        ("hardware", [BOOT, "02:40:00 kernel: [Hardware Error]: event severity: fatal"]),
        ("hardware", [BOOT, "02:40:00 kernel: mce: [Hardware Error]: CPU 3: Machine Check: 0 Bank 5: bea0"]),
        ("hardware-watchdog", [BOOT, f"{RESET}hardware watchdog timer expired"]),
    ],
)
def test_the_line_that_says_why_is_shown(cause: str, lines: list[str], paste: Paste) -> None:
    (outage,) = paste(CRON, *lines).outages
    assert (found := outage.losses[0].cause)
    assert (found.name, outage.planned) == (cause, False)
    assert found.line in [step.line for step in outage.chain]


def test_old_news_leaves_a_shutdown_planned(paste: Paste) -> None:
    power = ("02:20:00 upsmon: UPS rack on battery", "02:20:09 upsmon: UPS rack on line power")
    result = paste(*power, *SHUTDOWN, BOOT, "02:40:00 kernel: [Hardware Error]: event severity: fatal")
    assert ([outage.planned for outage in result.outages], result.doubts) == ([True], [])


def test_what_healthy_nodes_write_at_each_boot_raises_no_alarm(paste: Paste) -> None:
    harmless = (
        "kernel: Command line: BOOT_IMAGE=/vmlinuz panic=10",
        "kernel: ACPI: BERT 0x000000007A5E1000 000030 (v01 DELL)",
        "kernel: BERT: [Hardware Error]: Skipped 1 error records",
        "kernel: MCE: In-kernel MCE decoding enabled.",
        "kernel: EDAC MC0: Giving out device to module skx_edac",
        "kernel: [Firmware Bug]: TSC_DEADLINE disabled due to Errata",
        "kernel: thermal_sys: Registered thermal governor 'step_wise'",
        "kernel: NMI watchdog: Enabled. Permanently consumes one hw-PMU counter.",
        "kernel: softdog: initialized. soft_noboot=0 soft_margin=60 sec soft_panic=0 (nowayout=0)",
        "kernel: ixgbe 0000:01:00.0 eno1: NIC Link is Down",
        "kernel: Call Trace:",
        "nut-monitor: UPS rack@localhost on line power",
        "apcupsd: UPS Self Test switch to battery.",
        "chronyd: System clock wrong by 1.2 seconds",
        "pmxcfs: [quorum] crit: quorum_initialize failed: 2",
        "pvestatd: storage 'nas' is not online",
        "pvescheduler: jobs: cfs-lock 'file-jobs_cfg' error: no quorum!",
    )
    lines = [
        BOOT,
        f"{RESET}software wrote 0x6 to reset control register 0xCF9",
        *(f"02:40:05 {one}" for one in harmless),
    ]
    assert paste(*lines).verdict == "ok"
    assert [outage.losses[0].cause for outage in paste(CRON, *lines).outages] == [None]


def kinds_of(result: Incident) -> list[str]:
    return [loss.kind for outage in result.outages for loss in outage.losses]


@pytest.mark.parametrize("units", ["pmxcfs", "corosync", "pvestatd", "watchdog-mux", "pveproxy pvedaemon", "chronyd"])
def test_a_real_reboot_is_no_crash_in_the_lines_of_some_programs(units: str, paste: Paste) -> None:
    rows = [row for row in part("15:10:40", "15:13:00", "pve1") if row.unit in units.split()]
    expected = "left" if units in ("pmxcfs", "corosync") else "booted-again"
    assert kinds_of(paste("".join(exported(rows, "short-iso")))) == [expected]


@pytest.mark.parametrize(
    ("kind", "lines"),
    [
        ("booted-again", ["02:00:00 pveproxy: proxy detected vanished client", MARK, "02:40:00 kernel: ACPI Error: x"]),
        ("booted-again", ["02:00:00 kernel: vmbr0: port 2 entered disabled state", BOOT, JOURNAL]),
        ("booted-again", ["02:00:00 kernel: Oops: 0000 [#1] SMP", MARK, "09:40:00 kernel: ACPI Error: x"]),
        ("booted-again", ["02:00:00 smartd: x", MARK, "02:40:00 kernel: [Hardware Error]: event severity: fatal"]),
        ("kernel-crash", ["02:00:00 kernel: Kernel panic - not syncing: Fatal exception", BOOT]),
        ("no-trace", ["02:00:00 pveproxy: worker exit", BOOT]),
        ("no-trace", [CRON, MARK, "02:40:00 kernel: microcode: updated early"]),
        ("no-trace", ["02:00:00 kernel: ACPI Error: x", MARK, UNCLEAN]),
    ],
)
def test_only_a_text_that_would_show_a_shutdown_shows_a_crash(kind: str, lines: list[str], paste: Paste) -> None:
    result = paste(*lines)
    assert kinds_of(result) == [kind]
    assert result.outages[0].losses[0].cause is None
    assert ("may have been planned" in text.tally(result)) is (kind == "booted-again")


@pytest.mark.parametrize(
    ("sid", "line"),
    [
        ("vm:7", "pvesh: Starting VM 7 failed: storage 'nas' is not online"),
        ("ct:7", "pvesh: Starting CT 7 failed: startup for container '7' failed"),
        ("ct:7", "pve-guests: startup for container '7' failed"),
        ("vm:7", "pve-guests: start failed: command '/usr/bin/kvm -id 7 -name db' failed: got timeout"),
    ],
)
def test_a_failed_start_at_boot_is_an_outage_after_a_planned_one(sid: str, line: str, paste: Paste) -> None:
    result = paste(*SHUTDOWN, BOOT, f"02:41:00 {line}", f"02:41:01 {line}", LATER)
    planned, failed = result.outages
    assert (planned.planned, failed.planned, failed.death, failed.over) == (True, False, "start-failed", False)
    assert (failed.guests[0].sid, result.troubles) == (sid, [])
    assert "<svg" in page.page(result)


def test_a_guest_that_failed_at_boot_is_down_until_somebody_starts_it(paste: Paste) -> None:
    result = paste(
        *(BOOT, "02:41:00 pve-guests: start failed: QEMU exited with code 1"),
        "02:41:01 pvesh: Starting VM 7 failed: start failed: QEMU exited with code 1",
        "03:41:00 pvedaemon: <root@pam> starting task UPID:hv1:01:02:03:qmstart:7:root@pam:",
        "03:41:02 pvedaemon: VM 7 started with PID 9.",
    )
    (outage,) = result.outages
    assert (outage.over, outage.guests[0].after.low, result.troubles) == (True, 3597, [])


@pytest.mark.parametrize(
    ("verdict", "lines"),
    [
        ("unknown", [START_ENDS.format("hookscript error")]),
        ("unknown", [START_ENDS.format("hookscript error"), "04:00:00 pvedaemon: VM 7 started with PID 9."]),
        ("unknown", ["02:31:00 pvedaemon: start failed: QEMU exited with code 1"]),
        ("warning", [START_ENDS.format("hookscript error"), "02:32:00 pvedaemon: VM 7 started with PID 9."]),
        ("warning", [START_ENDS.format("VM 7 already running")]),
        ("warning", [TASK.format("qmigrate"), START_ENDS.format("start failed: QEMU exited with code 1")]),
    ],
)
def test_a_failed_start_leaves_doubt_unless_the_guest_runs(verdict: str, lines: list[str], paste: Paste) -> None:
    assert paste(*lines, LATER).verdict == verdict


@pytest.mark.parametrize(
    "line",
    [
        "kernel: WARNING: Pool 'tank' has encountered an uncorrectable I/O failure and has been suspended.",
        "zed: eid=9 class=io_failure pool='tank'",
        "pvestatd: zfs error: cannot open 'tank': pool I/O is currently suspended",
        "kernel: device-mapper: thin: 252:4: switching pool to out-of-data-space (queue IO) mode",
        "dmeventd: WARNING: Thin pool pve-data-tpool data is now 100.00% full.",
        "multipathd: mpatha: remaining active paths: 0",
        "kernel: block nvme0n1: no usable path - requeuing I/O",
        "kernel:  session1: session recovery timed out after 120 secs",
        "kernel: CIFS: VFS: \\\\nas has not responded in 180 seconds. Reconnecting...",
        "kernel: nfs: server nas not responding, still trying",
        "ceph-mon: log_channel(cluster) log [ERR] : Health check failed: 1 full osd(s) (OSD_FULL)",
    ],
)
def test_a_storage_that_stopped_gets_no_all_clear(line: str, paste: Paste) -> None:
    result = paste(f"02:31:00 {line}", LATER)
    assert result.verdict == "unknown"
    assert text.tally(result).startswith("Can't tell which guests were down: on hv1, ")


@pytest.mark.parametrize(
    "line",
    [
        "zed: eid=9 class=checksum pool='tank'",
        "dmeventd: WARNING: Thin pool pve-data-tpool data is now 85.00% full.",
        "multipathd: 8:80: mark as failed",
    ],
)
def test_a_storage_that_goes_on_is_a_warning(line: str, paste: Paste) -> None:
    assert paste(f"02:31:00 {line}", LATER).verdict == "warning"


@pytest.mark.parametrize(
    "line",
    [
        "pvestatd: storage 'nas' is not online",
        "pvestatd: could not activate storage 'tank', zfs error: cannot import 'tank': no such pool available",
        "ceph-osd: osd.1 12 get_health_metrics reporting 31 slow ops, oldest is osd_op(x)",
    ],
)
def test_trouble_with_a_storage_is_grave_if_it_lasts(line: str, paste: Paste) -> None:
    def verdict(*times: str) -> str:
        return paste(*(f"{time} {line}" for time in times), LATER).verdict

    assert verdict("00:31:00", "00:31:20", "02:31:00", "02:31:20") == "warning"
    assert verdict("02:31:00", "02:35:00", "02:45:00") == "unknown"


@pytest.mark.parametrize(("minutes", "is_grave"), [((1, 41), False), (range(1, 12), True)])
def test_a_journal_from_the_node_lacks_no_repetitions(minutes: Sequence[int], is_grave: bool, paste: Paste) -> None:
    journals = paste(*(f"02:{minute:02}:00 pvestatd: storage 'nas' is not online" for minute in minutes)).journals
    journals.read_at = NOW
    assert [trouble.grave for trouble in examine(journals, -inf, NOW).troubles] == [is_grave]


def test_lines_that_a_pager_has_cut_get_no_all_clear(paste: Paste) -> None:
    lines = list(exported(part(*QUIET[1], "pve1"), "short"))
    result = paste(re.sub(r"(?m)^(.{79}).+", r"\1>", "".join(lines)))
    assert (result.verdict, "pager" in text.tally(result)) == ("unknown", True)
    assert paste("".join(lines)).journals.cut == 0
    assert paste(*["02:31:00 kernel:  <TASK>"] * 2).journals.cut == 0


@pytest.mark.parametrize("words", ["corosync", "pmxcfs|corosync|watchdog", "pvestatd", "smartd|chronyd"])
def test_a_real_reboot_is_no_crash_after_a_grep_that_keeps_the_kernel(words: str, paste: Paste) -> None:
    rows = part("15:10:40", "15:13:00", "pve1")
    booted = next(place for place, row in enumerate(rows) if row.boot != rows[0].boot)
    rows.insert(booted, rows[booted]._replace(unit="kernel", text="Linux version 6.17.4-1-pve"))
    kept = [line for line in exported(rows, "short-iso") if re.search(f"(?i)^--|kernel|{words}", line)]
    assert kinds_of(paste("".join(kept))) in (["left"], ["booted-again"])


def test_an_error_of_cron_passes_a_filter(paste: Paste) -> None:
    error = "02:17:01 CRON: pam_env(cron:session): Unable to open env file: /etc/default/locale"
    assert kinds_of(paste(error, MARK, "02:40:00 kernel: ACPI Error: x")) == ["booted-again"]


NIC_DOWN = "02:31:00 kernel: ixgbe 0000:01:00.0 eno1: NIC Link is Down"
BOND_DOWN = "02:31:00 kernel: bond0: (slave eno2): link status definitely down, disabling slave"
PORT = "{} kernel: vmbr1: port 1({}) entered {} state"


@pytest.mark.parametrize(
    ("verdict", "nic", "port", "back"),
    [
        ("unknown", NIC_DOWN, "eno1", "04:31:00"),
        ("unknown", BOND_DOWN, "bond0.20", "02:51:00"),
        ("warning", NIC_DOWN, "eno1", "02:31:05"),
        ("ok", NIC_DOWN, "tap101i0", "04:31:00"),
        ("ok", NIC_DOWN, "fwpr101p0", "04:31:00"),
        ("ok", CRON, "eno1", "04:31:00"),
    ],
)
def test_a_bridge_without_its_uplink_gets_no_all_clear(
    verdict: str, nic: str, port: str, back: str, paste: Paste
) -> None:
    lines = (PORT.format("02:31:01", port, "disabled"), PORT.format(back, port, "forwarding"))
    assert paste(nic, *lines, LATER).verdict == verdict

"""What the real night lacks: its power loss of pve1 at 15:38:26, with other lines before and after it."""

from math import inf

import pytest

from pytest_pveha.handles.bmc import SelEntry
from pytest_pveha.handles.wire.bmc import Event
from pytest_pveha.incident.boots import Bounds
from pytest_pveha.incident.live_journals import add_bmc_log
from pytest_pveha.incident.outages import PastOutage
from tests.simulated.cli.incident.incident_kit import Row, at, examined, kinds, part

UPID = "task UPID:pve1:00000910:00003444:6B3138E6"
EXPIRED = "15:38:17 pve1 watchdog-mux client watchdog expired - disable watchdog updates"
"""As Proxmox VE 8 writes it."""


def rows_with(*lines: str, without: str = "\0") -> list[Row]:
    rows = [row for row in part("15:37:45.7", "15:42:40") if without not in row.text]
    for line in lines:
        time, node, unit, text = line.split(" ", 3)
        own = [row for row in rows if row.node == node]
        rows.append(Row(at(time), node, min(own, key=lambda row: abs(row.at - at(time))).boot, unit, text))
    return sorted(rows, key=lambda row: row.at)


def outage(*lines: str, without: str = "\0") -> PastOutage:
    (found,) = examined(rows_with(*lines, without=without)).outages
    return found


@pytest.mark.parametrize(
    ("kind", "lines"),
    [
        ("ha-daemon", ["15:38:17 pve1 watchdog-mux client did not stop watchdog - disable watchdog updates"]),
        ("ha-daemon", ["15:38:17 pve1 systemd watchdog-mux.service: Main process exited, code=killed, status=9/KILL"]),
        ("ha-daemon", [EXPIRED]),
        ("watchdog", ["15:37:50 pve1 corosync [TOTEM ] Retransmit List: 1a 1b", EXPIRED]),
        ("self-fenced", ["15:37:20 pve1 pmxcfs [status] notice: node lost quorum", EXPIRED]),
        ("kernel-crash", ["15:38:26 pve1 kernel Kernel panic - not syncing: Fatal exception"]),
        ("kernel-crash", ["15:38:20 pve1 kernel BUG: kernel NULL pointer dereference, address: 0000000000000008"]),
        ("no-trace", ["15:30:00 pve1 kernel Oops: 0000 [#1] PREEMPT SMP NOPTI"]),
        ("no-trace", ["15:38:20 pve1 kernel watchdog: BUG: soft lockup - CPU#3 stuck for 26s! [kvm:1234]"]),
        ("no-trace", ["15:38:20 pve1 systemd Reached target shutdown.target - Shutdown."]),
        ("no-trace", ["15:38:20 pve1 pve-ha-lrm restart LRM, freeze all services"]),
        ("no-trace", ["15:38:20 pve1 sshd Invalid user Kernel panic"]),
        ("unfinished-shutdown", ["15:38:20 pve1 systemd-logind System is powering down."]),
        ("shutdown", ["15:38:20 pve1 systemd Reached target poweroff.target - System Power Off."]),
    ],
)
def test_only_lines_decide_the_kind(kind: str, lines: list[str]) -> None:
    assert [loss.kind for loss in outage(*lines).losses] == [kind]


def test_a_watchdog_that_resets_nothing_is_no_outage() -> None:
    rows = [Row(0, "a", "1", *EXPIRED.split(" ", 3)[2:]), Row(900, "a", "1", "cron", "runs")]
    result = examined(rows)
    assert (kinds(result), len(result.journals.notes)) == ([], 1)


def test_a_boot_with_a_wrong_clock_is_dated_by_chrony() -> None:
    rows = rows_with("15:42:04 pve1 chronyd System clock was stepped by 7200.000000 seconds")
    early = {row for row in rows if row.node == "pve1" and at("15:42") < row.at < at("15:42:04")}
    (found,) = examined(row._replace(at=row.at - 7200 * (row in early)) for row in rows).outages
    assert found.losses[0].booted == pytest.approx(at("15:42:02.46"), abs=0.1)


def test_a_backup_is_listed_while_it_runs_and_changes_no_kind() -> None:
    found = outage(
        f"12:00:00 pve2 pvescheduler <root@pam> starting {UPID}:vzdump::root@pam:",
        "12:00:01 pve2 pvescheduler INFO: Starting Backup of VM 7 (qemu)",
        "13:00:00 pve2 pvescheduler INFO: Finished Backup of VM 7 (00:59:59)",
        "13:00:01 pve2 pvescheduler INFO: Starting Backup of VM 8 (qemu)",
    )
    assert [step.line.about for step in found.before] == [("Backup", "8")]
    assert found.losses[0].kind == "no-trace"


def test_a_failed_start_is_no_start_and_can_prove_a_missed_rto() -> None:
    guest = outage(
        "15:41:20 pve3 pve-ha-crm recover service 'vm:101' from fenced node 'pve1' to node 'pve3'",
        "15:41:23 pve3 pve-ha-lrm starting service vm:101",
        "15:41:24 pve3 systemd Started 101.scope.",
        "15:41:54 pve3 systemd 101.scope: Deactivated successfully.",
        f"15:41:55 pve3 pve-ha-lrm <root@pam> end {UPID}:qmstart:101:root@pam: start failed: got timeout",
        without="101",
    ).guests[0]
    assert (guest.sid, guest.started, guest.after.high) == ("vm:101", None, inf)
    guest.rto = 200
    assert guest.rto_missed


def test_a_start_at_a_later_boot_belongs_to_that_outage() -> None:
    rows = [Row(0, "a", "1", "cron", "runs"), Row(500, "a", "2", "cron", "runs"), Row(600, "a", "2", "cron", "runs")]
    rows.append(Row(900, "a", "3", "pve-guests", f"<root@pam> starting {UPID}:qmstart:7:root@pam:"))
    rows.append(Row(901, "a", "3", "systemd", "Started 7.scope."))
    assert [[(one.sid, one.ran) for one in found.guests] for found in examined(rows).outages] == [[], [("vm:7", False)]]


def test_a_guest_is_lost_with_the_node_on_which_it_last_ran() -> None:
    moved = ("15:30:00 pve1 systemd Started 7.scope.", "15:31:00 pve2 systemd Started 7.scope.")
    failed = (*moved, "15:32:00 pve2 systemd 7.scope: Deactivated successfully.")
    assert [outage(*lines).guests[0].sid for lines in (moved, failed)] == ["vm:101", "vm:7"]


def test_a_witness_without_quorum_counts_once_its_ha_misses_the_node() -> None:
    rows = rows_with("15:38:33.2 pve3 pmxcfs node lost quorum", "15:40:00 pve3 pmxcfs node has quorum")
    assert kinds(examined(row for row in rows if row.node == "pve3")) == [{"pve1": "unknown", "pve3": "cut-off"}]


def test_a_guest_that_was_off_is_not_listed() -> None:
    found = outage("15:41:19 pve3 pve-ha-crm service 'vm:101': state changed from 'stopped' to 'fence'")
    assert [guest.sid for guest in found.guests] == ["ct:103"]


def test_only_the_lower_bound_misses_an_rto_or_a_forecast() -> None:
    guest = outage().guests[0]
    guest.rto, guest.forecast = 175, Bounds(120, 175)
    assert (guest.rto_missed, guest.forecast_held) == (False, True)
    guest.rto, guest.forecast = 170, Bounds(120, 170)
    assert (guest.rto_missed, guest.forecast_held) == (True, False)


@pytest.mark.parametrize(
    ("time", "event", "kind", "shown"),
    [
        ("15:38:27", "power off", "power-off", True),
        ("15:38:35", "watchdog reset", "watchdog", True),
        ("15:38:27", "other", "no-trace", True),
        ("15:41:00", "power off", "no-trace", True),
        ("14:38:27", "power off", "no-trace", False),
    ],
)
def test_only_a_bmc_entry_of_that_moment_decides(time: str, event: Event, kind: str, shown: bool) -> None:
    (loss,) = outage().losses
    add_bmc_log(loss, [SelEntry("1", at(time), event, "", "the entry"), SelEntry("2", None, "power off", "", "")])
    assert (loss.kind, "the entry" in loss.bmc[0]) == (kind, shown)

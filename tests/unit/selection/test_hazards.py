"""Only a result that makes a later fault unsafe stops that fault."""

from __future__ import annotations

import pytest

from pytest_pveha.hooks import session  # noqa: F401  (these two define the codes)
from pytest_pveha.observe import guests  # noqa: F401
from pytest_pveha.scenario.target_needs import disks
from pytest_pveha.selection.hazards import HARMLESS, NO_SELF_FENCING, OF_ONE_GUEST, WRONG_MACHINE, Result, hazards
from pytest_pveha.selection.suite_test import SuiteTest
from pytest_pveha.terms.finding import CODES, Finding
from tests.unit.selection.test_order import LADDER, STORAGE_LADDER, breaking, on_storage

RESTORE, KILL, _, REBOOT, NODE, MASTER, *_ = LADDER


def found(code: str, subject: str = "", **fields: object) -> Finding:
    return next(one for one in CODES if one.name == code)(subject, **fields)


def stopped(later: SuiteTest, earlier: SuiteTest, *findings: Finding) -> list[str]:
    """The guests on which the later test is stopped; an empty name stands for the whole site."""
    return [why.subject for why in hazards(later, [Result(earlier, findings[0].verdict, findings)])]


def test_every_listed_code_exists() -> None:
    assert {*HARMLESS, *NO_SELF_FENCING, *OF_ONE_GUEST, WRONG_MACHINE} <= {code.name for code in CODES}


@pytest.mark.parametrize("code", ["effect-not-seen", "fault-without-effect", "undone-early", "refused", "skipped"])
def test_a_failure_to_measure_stops_nothing(code: str) -> None:
    assert stopped(MASTER, NODE, found(code)) == []


@pytest.mark.parametrize(
    ("code", "subject", "fields", "stops"),
    [
        ("recovery_time", "vm:101", {"censored": False}, []),
        ("not_moved", "vm:101", {}, []),
        ("worst_lost_span", "vm:101", {}, []),
        ("recovery_time", "vm:101", {"censored": True}, ["vm:101"]),
        ("guest-not-restarted", "", {"guest": "vm:101"}, ["vm:101"]),
        ("lost_writes", "vm:101", {}, ["vm:101"]),
        ("overlaps", "vm:101", {}, [""]),
        ("reboot-unfinished", "", {"node": "pve1"}, [""]),
        ("assertion-failed", "", {}, [""]),
        ("wrong-machine", "", {}, [""]),
    ],
)
def test_a_finding_stops_what_it_makes_unsafe(code: str, subject: str, fields: dict, stops: list[str]) -> None:
    """A slow recovery stops nothing, a guest that stays down the loss of its node, a failing cluster every loss."""
    assert stopped(NODE, REBOOT, found(code, subject, **fields)) == stops


def test_advice_stops_nothing_and_neither_does_a_failure_that_the_site_tolerates() -> None:
    assert stopped(NODE, REBOOT, found("stopped_by_policy", "pve1").at("fail")) == []
    assert stopped(NODE, REBOOT, found("reboot-unfinished").at("warning")) == []


def test_a_failed_failover_stops_riskier_faults_and_its_own_repetition() -> None:
    cut = breaking("cut", "power-cut", event="power_loss[other-1]", victim="other-1")
    same_event = breaking("failback", "power-cut", event=cut.event, victim="other-1")
    crash = breaking("crash", "kernel-crash", victim="other-1")
    later = [KILL, REBOOT, same_event, crash, NODE, MASTER]
    assert [test for test in later if stopped(test, cut, found("not-fenced"))] == [NODE, MASTER]


@pytest.mark.parametrize("code", ["failed_requests", "lost_writes"])
def test_harm_from_a_storage_fault_stops_the_larger_faults_of_that_storage(code: str) -> None:
    _, portal, *larger = STORAGE_LADDER
    later = [*STORAGE_LADDER, on_storage("another storage", "storage-cut", disks, "nas"), KILL]
    assert [test for test in later if stopped(test, portal, found(code, "vm:101")) == [""]] == larger


def test_a_slow_path_or_a_failure_elsewhere_stops_no_storage_fault() -> None:
    path, *_, everything = STORAGE_LADDER
    assert stopped(everything, path, found("storage_stall", "vault")) == []
    assert stopped(everything, KILL, found("assertion-failed")) == []


def test_after_a_reboot_that_did_harm_no_other_node_is_shut_down() -> None:
    shutdowns = [breaking("off", "clean-power-off"), breaking("rolling", "maintenance", "clean-reboot")]
    later = [*shutdowns, breaking("maintenance", "maintenance"), KILL]
    assert [test for test in later if stopped(test, REBOOT, found("reboot-unfinished"))] == shutdowns
    assert [test for test in later if stopped(test, REBOOT, found("not_moved", "vm:101"))] == []


@pytest.mark.parametrize("code", ["node-stays-up", "guest-wrote-twice"])
def test_a_failed_watchdog_stops_every_fault_that_relies_on_it_but_no_power_cut(code: str) -> None:
    watchdog = breaking("watchdog", "daemon-killed", victim="other-1")
    unsafe = [breaking(fault, fault, victim="other-1") for fault in ("daemons-frozen", "partition", "isolation")]
    assert [test for test in (*unsafe, NODE, REBOOT) if stopped(test, watchdog, found(code, "pve2"))] == unsafe


def test_no_failover_relies_on_a_restore() -> None:
    assert stopped(NODE, RESTORE, found("restore-failed", "vm:101")) == []


def test_a_dirty_site_stops_every_fault_but_no_check() -> None:
    assert stopped(KILL, RESTORE, found("site-dirty")) == [""]
    assert stopped(breaking("check"), RESTORE, found("site-dirty")) == []

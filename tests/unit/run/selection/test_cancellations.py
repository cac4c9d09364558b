"""Only a result that makes a later fault unsafe stops that fault."""

import pytest

from pytest_pveha.hooks import session  # noqa: F401  (these two define the codes)
from pytest_pveha.observe import guests  # noqa: F401
from pytest_pveha.run.selection.cancellations import WORDS, EarlierResult, hazards
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.target_needs import disks
from pytest_pveha.terms.finding import CODES, Code, Finding, Premise
from tests.unit.run.selection.stand_ins import stand_in
from tests.unit.run.selection.test_order import LADDER, STORAGE_LADDER, breaking, on_storage, watchdog_test

RESTORE, KILL, OSD, REBOOT, NODE, MASTER, *_ = LADDER


def found(code: str, subject: str = "", **fields: object) -> Finding:
    return next(one for one in CODES if one.name == code)(subject, **fields)


def sharing(guest: str) -> list[str]:
    return ["vm:101", "vm:105"] if guest == "vm:101" else []


def stopped(later: SuiteTest, earlier: SuiteTest, *findings: Finding) -> list[str]:
    """The guests on which the later test is stopped; an empty name stands for the whole site."""
    return [why.subject for why in hazards(later, [EarlierResult(earlier, findings[0].verdict, findings)], sharing)]


def test_every_premise_has_words() -> None:
    assert {*WORDS, Premise.TESTED, Premise.IF_TRIED} == set(Premise)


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


def test_a_node_that_was_never_fenced_stops_every_loss_of_a_node() -> None:
    cut = breaking("cut", "power-cut", event="power_loss[other-1]", victim="other-1")
    same_event = breaking("failback", "power-cut", event=cut.event, victim="other-1")
    crash = breaking("crash", "kernel-crash", victim="other-1")
    later = [KILL, REBOOT, same_event, crash, NODE, MASTER]
    assert [test for test in later if stopped(test, cut, found("not-fenced"))] == [crash, NODE, MASTER]
    (why,) = hazards(crash, [EarlierResult(cut, "rejected", [found("not-fenced", victim="pve2", within=300)])], sharing)
    assert why.headline == "cut was rejected, so no test may rely on HA to fence a lost node"
    assert why.details.startswith("HA did not fence pve2")


@pytest.mark.parametrize("code", ["lost_writes", "forgotten_writes"])
def test_lost_writes_stop_every_crash_of_a_guest_on_that_storage(code: str) -> None:
    lost = found(code, "vm:101")
    assert stopped(MASTER, NODE, lost) == stopped(KILL, NODE, lost) == ["vm:101", "vm:105"]
    assert stopped(REBOOT, NODE, lost) == []


def test_writes_lost_on_an_unknown_storage_stop_every_crash() -> None:
    assert stopped(MASTER, NODE, found("lost_writes", "vm:999")) == [""]


@pytest.mark.parametrize(
    ("code", "subject"),
    [("ceph-not-serving", ""), ("guest-not-responding", "vm:101"), ("unserved", "Ceph"), ("write_stall", "vm:101")],
)
def test_a_rejected_osd_test_stops_both_the_loss_and_the_reboot_of_a_node(code: str, subject: str) -> None:
    link = breaking("link", "link-loss")
    later = [KILL, link, OSD, REBOOT, NODE]
    assert [test for test in later if "" in stopped(test, OSD, found(code, subject))] == [OSD, REBOOT, NODE]


@pytest.mark.parametrize(
    "code",
    ["rebuild_time", "rebuild_slowdown", "write_slowdown", "answer_slowdown", "load_latency", "load_slowdown"],
)
def test_a_slow_rebuild_stops_nothing(code: str) -> None:
    assert stopped(NODE, OSD, found(code, "vm:101")) == []


def test_stalled_writes_count_against_ceph_only_in_a_test_of_ceph() -> None:
    stall = found("write_stall", "vm:101")
    assert stopped(MASTER, NODE, stall) == stopped(NODE, STORAGE_LADDER[0], stall) == []
    assert stopped(MASTER, NODE, found("write_stall", "vm:101", censored=True)) == ["vm:101"]
    assert stopped(MASTER, NODE, found("unserved", "Ceph")) == [""]


def test_a_users_own_code_disproves_what_its_test_has_tried() -> None:
    own = Code("our-own", "it broke", "Repair it")()
    assert (stopped(MASTER, NODE, own), stopped(KILL, NODE, own)) == ([""], [])


def test_a_test_that_names_no_fault_relies_on_everything_and_tries_nothing() -> None:
    unnamed = stand_in(Declared())
    assert unnamed.footprint.relies_on == ~(Premise.TESTED | Premise.IF_TRIED)
    assert stopped(NODE, unnamed, found("assertion-failed")) == []


@pytest.mark.parametrize("code", ["failed_requests", "lost_writes"])
def test_harm_from_a_storage_fault_stops_the_larger_faults_of_that_storage(code: str) -> None:
    _, portal, *larger = STORAGE_LADDER
    later = [*STORAGE_LADDER, on_storage("another storage", "storage-cut", disks, "nas"), KILL]
    assert [test for test in later if stopped(test, portal, found(code, "vm:101")) == [""]] == [portal, *larger]


def test_a_slow_path_or_a_failure_elsewhere_stops_no_storage_fault() -> None:
    path, *_, everything = STORAGE_LADDER
    assert stopped(everything, path, found("storage_stall", "vault")) == []
    assert stopped(everything, KILL, found("assertion-failed")) == []


def test_after_a_reboot_that_did_harm_no_other_node_is_shut_down() -> None:
    shutdowns = [breaking("off", "clean-power-off"), breaking("rolling", "maintenance", "clean-reboot")]
    later = [*shutdowns, breaking("maintenance", "maintenance"), KILL]
    assert [test for test in later if stopped(test, REBOOT, found("reboot-unfinished"))] == shutdowns
    assert [test for test in later if stopped(test, REBOOT, found("not_moved", "vm:101"))] == []


def test_a_failed_watchdog_stops_every_fault_that_relies_on_it_but_no_power_cut() -> None:
    watchdog = watchdog_test()
    unsafe = [breaking(fault, fault, victim="other-1") for fault in ("daemons-frozen", "partition", "isolation")]
    later = (*unsafe, NODE, MASTER, REBOOT, watchdog_test("other-2"))
    assert [test for test in later if stopped(test, watchdog, found("node-stays-up", "pve2"))] == unsafe
    assert [test for test in later if not stopped(test, watchdog, found("guest-wrote-twice", "vm:101"))] == [REBOOT]


def test_a_test_that_an_effect_has_cancelled_names_the_cause_first() -> None:
    cause, effect = found("node-stays-up", "pve2"), found("guest-wrote-twice", "vm:101")
    (why,) = hazards(NODE, [EarlierResult(watchdog_test(), "rejected", [cause, effect])], sharing)
    assert why.details == f"{cause.headline}, and {effect.headline}"


def test_no_failover_relies_on_a_restore() -> None:
    assert stopped(NODE, RESTORE, found("restore-failed", "vm:101")) == []


def test_a_dirty_site_stops_every_fault_but_no_check() -> None:
    assert stopped(KILL, RESTORE, found("site-dirty")) == [""]
    assert stopped(breaking("check"), RESTORE, found("site-dirty")) == []

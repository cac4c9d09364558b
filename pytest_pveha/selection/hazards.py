"""Which results of a run make its later faults unsafe. No other result stops a test."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.shutdown import CleanPowerOff, CleanReboot
from pytest_pveha.selection.order import Risk, StorageLoss, risk, storage_loss
from pytest_pveha.selection.suite_test import SuiteTest
from pytest_pveha.terms.finding import CODES, Finding, define
from pytest_pveha.terms.guest_id import GuestId

HARMLESS: Final = frozenset({
    # it worked, but took longer than the site's objective
    "recovery_time", "recovery_in_turn", "downtime", "service_downtime", "time_after_return", "time_away", "time_home",
    "time_to_leave", "time_to_quorum", "late_recoveries", "late_returns", "write_stall", "storage_stall", "unserved",
    "rebuild_time", "fence_path_time", "silent_health",
    # it works, but more slowly
    "answer_slowdown", "write_slowdown", "rebuild_slowdown", "load_slowdown", "load_latency", "load_throughput",
    "guest-stays-slower", "bystander-responds-slower", "bystander-writes-slower", "nic_load",
    # the guests run, but not where or how the site wants them moved
    "not_moved", "moves", "misplaced", "parted", "no-failback", "guests-not-home", "guests-not-returned",
    "rules-not-obeyed",
    # a replica is as old as its schedule makes it, and the plan announces that loss
    "lost_span", "worst_lost_span", "data_loss",
    # no failover depends on it
    "unconfirmed_steps", "versions-differ-afterwards", "guest-clock-wrong",
})  # fmt: skip
"""Failures after which the site survives the next fault as well as before."""

OF_ONE_GUEST: Final = frozenset({
    "guest-not-responding", "guest-not-restarted", "guest-restarted-again", "guest-down-again", "vm-keeps-rebooting",
    "lost_writes", "forgotten_writes", "older_than_told", "guest-has-other-name", "guest-has-other-certificate",
})  # fmt: skip
"""Failures which show that one guest doesn't survive a restart, and say nothing against the cluster."""

NO_SELF_FENCING: Final = frozenset({
    "node-stays-up", "node-not-reset", "minority-not-reset", "loser-not-reset", "isolated-node-not-reset",
    "half_alive", "overlaps", "double_runs", "runs_on_two_nodes", "guest-runs-twice", "guest-wrote-twice",
    "failed_watchdogs",
})  # fmt: skip
"""After these failures, a node might keep running while HA starts its guests elsewhere."""

WRONG_MACHINE: Final = "wrong-machine"
"""It only makes its test invalid, but the next power cut would hit the wrong machine too."""

_SHUTDOWNS: Final = frozenset({CleanReboot.kind, CleanPowerOff.kind})

UNSAFE_AFTER = define(
    "safer-test-failed",
    "{test} was {verdict}, which makes {risk} unsafe",
    "Correct what that test found, or accept the risk with a waiver for it",
    "unsafe",
)


@dataclass(frozen=True, slots=True)
class Result:
    """An earlier test of the run."""

    test: SuiteTest
    verdict: str
    findings: Sequence[Finding] = ()


def hazards(test: SuiteTest, earlier: Sequence[Result]) -> list[Finding]:
    """Return why earlier results make this test unsafe: the first reason for the site, and for each guest.

    A reason whose subject is a guest stops only the faults that take this guest down.
    """
    found: dict[str, Finding] = {}
    for result in earlier:
        for guest, harm in _against(test, result):
            why = UNSAFE_AFTER(guest, test=result.test.id, verdict=result.verdict, risk=_in_words(test, guest))
            found.setdefault(guest, replace(why, details=harm.headline))
    return list(found.values())


def _in_words(test: SuiteTest, guest: str) -> str:
    """Return what has become unsafe."""
    if guest:
        return "the loss of this guest's node"
    if storage_loss(test) is not StorageLoss.NOTHING:
        return "this fault of the storage"
    return str(risk(test))


def _against(test: SuiteTest, result: Result) -> Iterator[tuple[str, Finding]]:
    """Yield the findings that speak against the test, each with the only guest that it concerns, if any."""
    advice = {code.name for code in CODES if code.level == "warning"}  # a site may have raised these
    for finding in result.findings:
        if finding.verdict == "dirty" and test.declared is not None:
            yield "", finding
        failed = (finding.counts and finding.verdict == "rejected") or finding.code == WRONG_MACHINE
        if not failed or finding.code in advice or _judge_one_event(test, result.test):
            continue
        endless = finding.fields.get("censored") is True
        if finding.code in HARMLESS and not endless:
            continue
        may_run_twice = finding.code in NO_SELF_FENCING and _relies_on_the_watchdog(test)
        if may_run_twice or _takes_more_of_the_storage(test, result.test):
            yield "", finding
        elif _relies_on(test, result.test):
            yield _only_guest(finding), finding


def _judge_one_event(test: SuiteTest, earlier: SuiteTest) -> bool:
    """Return whether both tests judge the same event, so that the later one breaks nothing again."""
    return test.event is not None and test.event == earlier.event


def _relies_on_the_watchdog(test: SuiteTest) -> bool:
    return test.declared is not None and any(by_kind()[kind].may_reset for kind in test.declared.breaks)


def _only_guest(finding: Finding) -> str:
    """Return the only guest that a failure speaks against; empty if it speaks against the site."""
    guest = str(finding.fields.get("guest") or finding.subject)
    is_guest = GuestId.of(guest).is_vm or GuestId.of(guest).is_container
    return guest if is_guest and finding.code in OF_ONE_GUEST | HARMLESS else ""


def _takes_more_of_the_storage(test: SuiteTest, earlier: SuiteTest) -> bool:
    """Return whether both tests hit the same shared storage, and this one takes more of it away."""
    if test.params.get("served") != earlier.params.get("served"):
        return False
    return StorageLoss.NOTHING < storage_loss(earlier) < storage_loss(test)


def _relies_on(test: SuiteTest, earlier: SuiteTest) -> bool:
    """Return whether the test loses a node, and either risks more than the earlier one or repeats its fault.

    A clean shutdown relies only on earlier ones. No failover relies on a check or a restore.
    """
    if test.declared is None or earlier.declared is None:
        return False
    if _SHUTDOWNS.intersection(test.declared.breaks) and _SHUTDOWNS.intersection(earlier.declared.breaks):
        return True
    if risk(test) < Risk.NODE or risk(earlier) <= Risk.RESTORE:
        return False
    return risk(test) > risk(earlier) or not set(test.declared.breaks).isdisjoint(earlier.declared.breaks)

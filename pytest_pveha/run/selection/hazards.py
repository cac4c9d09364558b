"""A test is cancelled if it relies on something that an earlier test has disproved.

``scenario/footprint.py`` says what a test tries and relies on. Each finding's definition says what it disproves.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.results.history import History, plain
from pytest_pveha.run.selection.covering import WATCHDOG
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Footprint, Risk
from pytest_pveha.terms.finding import CODES, Finding, Premise, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.pytest_ids import without_target

WORDS: Final = {
    Premise.HEALED: "the site being healed",
    Premise.POWER_CONTROL: "the power controls to hit the right machine",
    Premise.WATCHDOG: "a watchdog to reset its node",
    Premise.FENCING: "HA to fence a lost node",
    Premise.FAILOVER: "the cluster to survive the loss of a node",
    Premise.REBOOT: "a node to shut down and come back",
    Premise.HA: "HA to restart and move guests",
    Premise.CEPH: "Ceph to survive the loss of an OSD",
    Premise.STORAGE: "{storage} to survive this loss of its paths",
    Premise.PARTS: "the cluster to survive a fault of a network or a service",
    Premise.WRITES: "the storage of {guest} to keep acknowledged writes",
    Premise.GUEST: "{guest} to come back",
}
"""What a test relies on, in words."""

UNSAFE_AFTER = define(
    "safer-test-failed",
    "{test} was {verdict}, so no test may rely on {premise}",
    "Correct what that test found, or accept the risk with a waiver for it",
    "unsafe",
)
RESTORE_FAILED = define(
    "required-restore-failed",
    "the site requires a proven restore before a node is lost (backup.restore.required), and {test} was {verdict}",
    "Correct what that test found",
    "unsafe",
)
RESTORE_UNTRIED = define(
    "required-restore-untried",
    "the site requires a proven restore before a node is lost (backup.restore.required), and no run has proven one",
    "Run the restore tests first, with `-k restored`",
    "unsafe",
)
WATCHDOG_UNPROVEN = define(
    "watchdog-not-proven",
    "{test} was {verdict}, so no test may rely on an untried watchdog to keep HA guests from running twice",
    "Correct what kept that test from being accepted, and continue the run",
    "unsafe",
)

_TRY_AGAIN: Final = "Repair the watchdog, and try it with `--node {node} -k " + WATCHDOG + "`"

Sharing = Callable[[str], Collection[str]]
"""Returns the guests that may have a disk on a storage of that guest, with itself; none if nobody can tell."""


@dataclass(frozen=True, slots=True)
class EarlierResult:
    """An earlier test of the run."""

    test: SuiteTest
    verdict: str
    findings: Sequence[Finding] = ()
    nodes: Sequence[str] = ()
    """Those that played its role; none if it ended before they were chosen."""

    @property
    def is_open(self) -> bool:
        """Whether it was refused, or may have missed what it tried. A rejection for another reason can hide that."""
        if self.verdict == "rejected":
            return any(finding.counts and finding.verdict in ("inconclusive", "invalid") for finding in self.findings)
        return self.verdict in ("inconclusive", "invalid", "not proven")


def hazards(test: SuiteTest, earlier: Sequence[EarlierResult], sharing: Sharing) -> list[Finding]:
    """Return why earlier results cancel this test: the first reason for the site, and for each guest.

    A reason whose subject is a guest stops only the faults that take this guest down.
    """
    found: dict[str, Finding] = {}
    with_findings = [result for result in earlier if result.findings]
    for result in with_findings:
        if test.event is None or test.event != result.test.event:  # otherwise the fault is over already
            for why in _against(test, result, sharing):
                found.setdefault(why.subject, why)
    return list(found.values())


def still_failed(earlier: Sequence[EarlierResult], history: History) -> list[EarlierResult]:
    """Return the last failure of each test that this run has repeated without a result. What it disproved stands."""
    if not history.failed:
        return []
    failures = [(result.test, history.failed.get(plain(result.test.id))) for result in earlier if result.is_open]
    return [EarlierResult(test, _in_an_earlier_run(findings[0]), findings) for test, findings in failures if findings]


def _in_an_earlier_run(finding: Finding) -> str:
    return f"{finding.verdict} in an earlier run"


def to_repeat(tests: Sequence[SuiteTest], history: History, *, requires_restore: bool = False) -> list[SuiteTest]:
    """Return the tests that have disproved, in an earlier run, something that another of these tests relies on."""

    def cancels_another(test: SuiteTest) -> bool:
        findings = history.failed.get(plain(test.id))
        if not findings:
            return False
        if requires_restore and test.footprint.risk is Risk.RESTORE:
            return any(other.footprint.risk >= Risk.NODE for other in tests)
        earlier = [EarlierResult(test, "rejected", findings)]
        return any(hazards(other, earlier, lambda guest: ()) for other in tests if other is not test)

    return list(filter(cancels_another, tests))


def _against(test: SuiteTest, result: EarlierResult, sharing: Sharing) -> Iterator[Finding]:
    before, later = result.test.footprint, test.footprint
    relied = later.relies_on
    if test.pin.emptied:  # production's guests migrate for it, whatever its fault is
        relied |= Premise.GUEST | Premise.HA
    if later.storage_loss and (later.storage != before.storage or later.storage_loss < before.storage_loss):
        relied &= ~Premise.STORAGE  # it is another storage, or less of it
    for finding in result.findings:
        guest = _guest_of(finding)
        for premise in _disproved(finding, before) & relied:
            subjects: Collection[str] = ()
            if guest and premise is Premise.GUEST:
                subjects = [guest]
            elif guest and premise is Premise.WRITES:
                subjects = sharing(guest)
            words = WORDS[premise].format(guest=guest or "a guest", storage=before.storage or "a storage")
            for subject in subjects or [""]:
                yield UNSAFE_AFTER(
                    subject, finding.headline, test=result.test.id, verdict=result.verdict, premise=words
                )


def _disproved(finding: Finding, test: Footprint) -> Premise:
    """Return what the finding disproves, in a test with that footprint."""
    if finding.verdict == "dirty":
        return Premise.HEALED
    code = next((code for code in reversed(CODES) if code.name == finding.code), None)
    is_advice = not finding.counts or (code is not None and code.level == "warning")  # a site may have raised it
    if is_advice or finding.verdict not in ("rejected", "invalid"):
        return Premise.NOTHING
    said = Premise.TESTED if code is None else code.disproves
    if Premise.IF_TRIED in said:
        said &= test.tries
    if finding.verdict == "invalid":  # the test has tried nothing
        return said & ~Premise.TESTED
    if not said and finding.fields.get("censored") is True:  # what never ended was no mere delay
        said = Premise.GUEST if _guest_of(finding) else Premise.TESTED
    if Premise.TESTED in said or (said and not said & (test.relies_on | test.tries)):
        # harm to something that the test didn't even rely on shows that the site doesn't survive its fault
        return said | test.tries
    return said


def _guest_of(finding: Finding) -> str:
    """Return the guest that the finding is about; empty if there is none."""
    name = str(finding.fields.get("guest") or finding.subject)
    return name if GuestId.of(name).is_vm or GuestId.of(name).is_container else ""


def watchdogs_unproven(
    earlier: Sequence[EarlierResult], stops: Sequence[Finding], homes: Mapping[str, str], proven: Collection[str]
) -> list[Finding]:
    """Return a finding for each untried watchdog, if a test can't have the tried one that its plan has counted on.

    The test would otherwise take another node, of whose watchdog the plan hasn't warned.

    Args:
        earlier: the run's tests of watchdogs. The findings of a rejected one say what it has disproved.
        stops: the other reasons against the test.
        homes: production's HA guests → their nodes.
        proven: the nodes whose watchdog an earlier run has tried. That counts unless this run's fault has hit them.
    """
    missed = [result for result in earlier if result.is_open]
    seen = [result for result in earlier if result.verdict in ("accepted", "rejected") and not result.is_open]
    tried = {node for result in seen for node in result.nodes}
    lapsed = {node for result in missed if result.verdict != "not proven" for node in result.nodes}
    untried = set(homes.values()) - tried - (set(proven) - lapsed)
    causes = [(one.test.id, one.verdict) for one in missed if not one.nodes or untried.intersection(one.nodes)]
    causes += [(why.fields["test"], why.fields["verdict"]) for why in stops if homes.get(why.subject) in tried]
    if not causes:
        return []
    test, verdict = causes[0]
    return [WATCHDOG_UNPROVEN(node, test=test, verdict=verdict) for node in sorted(untried)]


def watchdogs_failed(test: SuiteTest, earlier: Sequence[EarlierResult], history: History) -> list[Finding]:
    """Return a finding for each node whose watchdog has failed in an earlier run, and hasn't been seen to work since.

    The hang or cut that found it may be repeated, because the quick preset has no other test of a watchdog.
    """
    failed: dict[str, tuple[str, Finding]] = {}
    for run in history.oldest_first:
        for name, hit in run.targets.items():
            for finding in run.failed.get(plain(name), ()):
                if Premise.WATCHDOG in _disproved(finding, Footprint()):
                    named = {finding.subject, str(finding.fields.get("victim"))}.intersection(hit)
                    failed |= dict.fromkeys(named or hit, (plain(name), finding))
            if plain(name) in run.accepted:
                for node in failed.keys() & hit:
                    if _kills_a_daemon(name) or without_target(name) == without_target(failed[node][0]):
                        del failed[node]
    resets = [one for one in earlier if one.test.footprint.tries_watchdog or one.test.footprint.waits_for_watchdog]
    repaired = {node for result in resets if result.verdict == "accepted" for node in result.nodes}
    found = []
    for node in sorted(failed.keys() - repaired):
        name, finding = failed[node]
        if _kills_a_daemon(name) or without_target(name) != without_target(test.id):
            verdict, words = _in_an_earlier_run(finding), f"the watchdog of {node}"
            why = UNSAFE_AFTER(node, finding.headline, test=name, verdict=verdict, premise=words)
            found.append(why.advising(_TRY_AGAIN.format(node=node)))
    return found


def _kills_a_daemon(test: str) -> bool:
    return without_target(test).endswith(f"::{WATCHDOG}")


def restore_required(inventory: InventoryFile) -> bool:
    """Return whether the site loses no node without a proven restore."""
    backup = inventory.model.backup
    return backup is not None and backup.restore is not None and backup.restore.required


def restore_unproven(test: SuiteTest, earlier: Sequence[EarlierResult], history: History) -> Finding | None:
    """Return why the test may not take a node down on a site that requires a proven restore. None if it may run.

    All restores of this run must be accepted. A run without any needs an earlier one that was, and no failure since.
    """
    if test.footprint.risk < Risk.NODE:
        return None
    tried = [result for result in earlier if result.test.footprint.risk is Risk.RESTORE]
    for result in tried:
        if result.verdict not in ("accepted", "not applicable", "waived"):
            return RESTORE_FAILED(test=result.test.id, verdict=result.verdict)
    if any(result.verdict == "accepted" for result in tried):
        return None
    restores = {proof.test for proof in history.proofs if proof.cell.fault == GuestRestored.kind}
    for run in reversed(history.oldest_first):
        for name, findings in run.failed.items():
            if without_target(name) in restores:
                return RESTORE_FAILED(test=name, verdict=_in_an_earlier_run(findings[0]))
        if any(proof.cell.fault == GuestRestored.kind for proof in run.proofs):
            break
    return None if restores else RESTORE_UNTRIED()

"""A test is cancelled if it relies on something that an earlier test has disproved.

``scenario/footprint.py`` says what a test tries and relies on. Each finding's definition says what it disproves.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.cause_and_effect import cause_of
from pytest_pveha.results.history import History
from pytest_pveha.run.selection.covering import WATCHDOG
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Footprint, Risk
from pytest_pveha.terms.finding import CODES, Finding, Premise, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.pytest_ids import plain, without_target

WORDS: Final = {
    Premise.HEALED: "the cluster being healed",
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
    "backup.restore.required demands a proven restore before a node is lost, and {test} was {verdict}",
    "Correct what that test found",
    "unsafe",
)
RESTORE_UNTRIED = define(
    "required-restore-untried",
    "backup.restore.required demands a proven restore before a node is lost, and no run has proven one",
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

_WHOLE_SITE: Final = ""
"""The subject of a reason that stops every fault of a test."""

Sharing = Callable[[str], Collection[str]]
"""Returns the guests that may have a disk on a storage of that guest, with itself; none if nobody can tell."""


@dataclass(frozen=True, slots=True)
class EarlierResult:
    """An earlier test of the run."""

    test: SuiteTest
    verdict: str
    findings: Sequence[Finding] = ()
    nodes: Sequence[str] = ()
    """The nodes that played the test's role; none if it ended before they were chosen."""

    @property
    def is_open(self) -> bool:
        """Whether the test was refused, or may have missed what it tried. A rejection can hide that."""
        if self.verdict == "rejected":
            return any(finding.counts and finding.verdict in ("inconclusive", "invalid") for finding in self.findings)
        return self.verdict in ("inconclusive", "invalid", "not proven")


class _Failure(NamedTuple):
    """What a test has found in an earlier run."""

    test_id: str
    finding: Finding


def hazards(test: SuiteTest, earlier: Sequence[EarlierResult], sharing: Sharing) -> list[Finding]:
    """Return why earlier results cancel this test: the first reason for the site, and for each guest.

    A reason whose subject is a guest stops only the faults that take this guest down.
    """
    first_by_subject: dict[str, Finding] = {}
    with_findings = [result for result in earlier if result.findings]
    for result in with_findings:
        if test.event is None or test.event != result.test.event:  # a shared event has happened already
            for why in _against(test, result, sharing):
                first_by_subject.setdefault(why.subject, why)
    return list(first_by_subject.values())


def still_failed(earlier: Sequence[EarlierResult], history: History) -> list[EarlierResult]:
    """Return the last failure of each test that this run has repeated without a result. What it disproved stands."""
    if not history.failed:
        return []
    failures = []
    for result in earlier:
        if result.is_open and (findings := history.failed.get(plain(result.test.id))):
            failures.append(EarlierResult(result.test, _in_an_earlier_run(findings[0]), findings))
    return failures


def _in_an_earlier_run(finding: Finding) -> str:
    return f"{finding.verdict} in an earlier run"


def to_repeat(tests: Sequence[SuiteTest], history: History, *, requires_restore: bool = False) -> list[SuiteTest]:
    """Return the tests that have disproved, in an earlier run, something that another of these tests relies on.

    With ``requires_restore``, a failed restore also counts, because it forbids every test that takes a node down.
    """

    def cancels_another(test: SuiteTest) -> bool:
        """Return whether the test has failed in an earlier run, and that failure stops another of the tests."""
        findings = history.failed.get(plain(test.id))
        if not findings:
            return False
        if requires_restore and test.footprint.risk is Risk.RESTORE:
            return any(other.footprint.risk >= Risk.NODE for other in tests)
        earlier = [EarlierResult(test, "rejected", findings)]
        return any(hazards(other, earlier, lambda guest: ()) for other in tests if other is not test)

    return list(filter(cancels_another, tests))


def _against(test: SuiteTest, result: EarlierResult, sharing: Sharing) -> Iterator[Finding]:
    """Yield a reason against the test for each premise that it relies on, and that the result has disproved."""
    earlier = result.test.footprint
    relied_on = _relied_on(test, earlier)
    for finding in result.findings:
        guest = _guest_of(finding)
        for premise in _disproved(finding, earlier) & relied_on:
            cause = cause_of(finding, result.findings)
            seen = f"{cause.headline}, and {finding.headline}" if cause else finding.headline
            words = WORDS[premise].format(guest=guest or "a guest", storage=earlier.storage or "a storage")
            for subject in _endangered_guests(premise, guest, sharing) or [_WHOLE_SITE]:
                yield UNSAFE_AFTER(subject, seen, test=result.test.id, verdict=result.verdict, premise=words)


def _relied_on(test: SuiteTest, earlier: Footprint) -> Premise:
    """Return what the test relies on, such as working fencing, as far as that earlier test can disprove it."""
    own_footprint = test.footprint
    premises = own_footprint.relies_on
    if test.pin.emptied:  # production's guests migrate for it, whatever its fault is
        premises |= Premise.GUEST | Premise.HA
    if own_footprint.storage_loss and (
        own_footprint.storage != earlier.storage or own_footprint.storage_loss < earlier.storage_loss
    ):
        premises &= ~Premise.STORAGE  # it is another storage, or less of it
    return premises


def _endangered_guests(premise: Premise, guest: str | None, sharing: Sharing) -> Collection[str]:
    """Return the guests for which a finding about ``guest`` disproves the premise; none if it does for all."""
    if guest is None:
        return ()
    if premise is Premise.GUEST:
        return [guest]
    if premise is Premise.WRITES:
        return sharing(guest)
    return ()


def _disproved(finding: Finding, footprint: Footprint) -> Premise:
    """Return the premises, such as that HA fences a node, that the finding disproves in a test with that footprint."""
    if finding.verdict == "dirty":
        return Premise.HEALED
    # a code's definition says what it disproves; one that we don't know disproves all that its test has tried
    code = next((code for code in reversed(CODES) if code.name == finding.code), None)
    is_advice = not finding.counts or (code is not None and code.level == "warning")  # a site may have raised it
    if is_advice or finding.verdict not in ("rejected", "invalid"):
        return Premise.NOTHING
    # TESTED stands for all that the test tries, and IF_TRIED limits the premises to those
    premises = Premise.TESTED if code is None else code.disproves
    if Premise.IF_TRIED in premises:
        premises &= footprint.tries
    if finding.verdict == "invalid":  # the test has tried nothing
        return premises & ~Premise.TESTED
    if not premises and finding.fields.get("censored") is True:  # the outage never ended
        premises = Premise.GUEST if _guest_of(finding) else Premise.TESTED
    # harm to something that the test didn't even rely on shows that the site doesn't survive its fault
    is_side_effect = bool(premises) and not premises & (footprint.relies_on | footprint.tries)
    if Premise.TESTED in premises or is_side_effect:
        return premises | footprint.tries
    return premises


def _guest_of(finding: Finding) -> str | None:
    """Return the guest that the finding is about; None if there is none."""
    name = str(finding.fields.get("guest") or finding.subject)
    guest = GuestId.of(name)
    return name if guest.is_vm or guest.is_container else None


def watchdogs_unproven(
    earlier: Sequence[EarlierResult], stops: Sequence[Finding], homes: Mapping[str, str], proven: Collection[str]
) -> list[Finding]:
    """Return a finding for each untried watchdog, if a test can't have the tried one that its plan has counted on.

    That happens if a watchdog's test had no clear result, or if ``stops`` protect a guest of the tried node. The test
    would then take another node, of whose watchdog the plan hasn't warned.

    Args:
        earlier: the run's tests of watchdogs. The findings of a rejected one say what it has disproved.
        stops: the other reasons against the test.
        homes: production's HA guests → their nodes.
        proven: the nodes whose watchdog an earlier run has tried. That counts unless this run's fault has hit them.
    """
    tried: set[str] = set()
    still_proven = set(proven)
    for result in earlier:
        # ``is_open``: the test was refused, or may have missed what it tried
        if result.is_open:
            if result.verdict != "not proven":  # its fault may have hit these nodes
                still_proven.difference_update(result.nodes)
        elif result.verdict in ("accepted", "rejected"):
            tried.update(result.nodes)
    untried = set(homes.values()) - tried - still_proven

    def caused_by(test_id: object, verdict: object) -> list[Finding]:
        return [WATCHDOG_UNPROVEN(node, test=test_id, verdict=verdict) for node in sorted(untried)]

    for result in earlier:
        if result.is_open and (not result.nodes or untried.intersection(result.nodes)):
            return caused_by(result.test.id, result.verdict)
    for why in stops:
        if homes.get(why.subject) in tried:
            return caused_by(why.fields["test"], why.fields["verdict"])
    return []


def watchdogs_failed(test: SuiteTest, earlier: Sequence[EarlierResult], history: History) -> list[Finding]:
    """Return a finding for each node whose watchdog has failed in an earlier run, and hasn't been seen to work since.

    The hang or cut that found the failure may itself run again, because the quick preset has no other such test.
    """
    failures = _failed_watchdogs(history)
    repaired: set[str] = set()
    for result in earlier:
        footprint = result.test.footprint
        if (footprint.tries_watchdog or footprint.waits_for_watchdog) and result.verdict == "accepted":
            repaired.update(result.nodes)
    findings = []
    for node in sorted(failures.keys() - repaired):
        failed_test, finding = failures[node]
        if _is_watchdog_test(failed_test) or without_target(failed_test) != without_target(test.id):
            verdict = _in_an_earlier_run(finding)
            words = f"the watchdog of {node}"
            why = UNSAFE_AFTER(node, finding.headline, test=failed_test, verdict=verdict, premise=words)
            findings.append(why.advising(_TRY_AGAIN.format(node=node)))
    return findings


def _failed_watchdogs(history: History) -> dict[str, _Failure]:
    """Return each node's last watchdog failure, unless the same test or the watchdog's own was accepted there since."""
    failures: dict[str, _Failure] = {}
    for run in history.oldest_first:
        for test_id, targets in run.targets.items():
            for finding in run.failed.get(plain(test_id), ()):
                if Premise.WATCHDOG in _disproved(finding, Footprint()):
                    # if the finding names none of the test's nodes, it counts for all of them
                    named = {finding.subject, str(finding.fields.get("victim"))}.intersection(targets)
                    failures |= dict.fromkeys(named or targets, _Failure(plain(test_id), finding))
            if plain(test_id) not in run.accepted:
                continue
            for node in failures.keys() & targets:
                is_same_test = without_target(test_id) == without_target(failures[node].test_id)
                if _is_watchdog_test(test_id) or is_same_test:
                    del failures[node]
    return failures


def _is_watchdog_test(test: str) -> bool:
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
    return _unproven_by_earlier_runs(history)


def _unproven_by_earlier_runs(history: History) -> Finding | None:
    """Return why earlier runs prove no restore: none has tried one, or one has failed since the last proof."""
    restore_tests = {proof.test for proof in history.proofs if proof.cell.fault == GuestRestored.kind}
    # look back only as far as the newest run that has proven a restore
    for run in reversed(history.oldest_first):
        for name, findings in run.failed.items():
            if without_target(name) in restore_tests:
                return RESTORE_FAILED(test=name, verdict=_in_an_earlier_run(findings[0]))
        if any(proof.cell.fault == GuestRestored.kind for proof in run.proofs):
            break
    return None if restore_tests else RESTORE_UNTRIED()

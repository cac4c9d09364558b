"""Order a run's tests so that small faults come before large ones; see docs/reference/plan.md."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple, Protocol

from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.crash import MUX, DaemonKilled
from pytest_pveha.faults.network import Partition
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.faults.storage_paths import StorageFailover, StoragePathLoss
from pytest_pveha.history import History, plain
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.target_needs import disks_of_one_node
from pytest_pveha.selection.suite_test import SuiteTest
from pytest_pveha.terms.finding import Finding, define


class Risk(IntEnum):
    """What a test takes away, from the least to the most."""

    NOTHING = 0
    RESTORE = 1
    GUEST = 2
    PART = 3
    PLANNED = 4
    NODE = 5
    MASTER = 6
    NODES = 7
    SITE = 8
    QUORUM = 9

    def __str__(self) -> str:
        return _WORDS[self]


_WORDS = {
    Risk.NOTHING: "checks",
    Risk.RESTORE: "restores",
    Risk.GUEST: "the loss or migration of one guest",
    Risk.PART: "the loss of a link, a disk or a service",
    Risk.PLANNED: "planned work on a node",
    Risk.NODE: "the loss of one node",
    Risk.MASTER: "the loss of the CRM master",
    Risk.NODES: "the loss of two nodes",
    Risk.SITE: "faults that reach all nodes, or a whole room",
    Risk.QUORUM: "the loss of quorum",
}


class Breaks(Protocol):
    """A test, as far as its risk depends on it."""

    @property
    def declared(self) -> Declared | None: ...
    @property
    def params(self) -> Mapping[str, object]: ...


def risk(test: Breaks) -> Risk:
    """Return what the test takes away."""
    declared = test.declared
    if declared is None:
        return Risk.NOTHING
    cuts = Partition.kind in declared.breaks
    if declared.site_reset:
        return Risk.QUORUM if cuts else Risk.SITE
    if cuts and not {"victim", "minority", "node"} & test.params.keys():
        return Risk.SITE
    known = by_kind()
    faults = [known[kind] for kind in declared.breaks]
    lost = [fault for fault in faults if fault.family == "power" or fault.may_reset]
    planned = [fault for fault in faults if fault.family == "maintenance"]
    if declared.combined or (lost and planned):
        return Risk.NODES
    if lost or not faults:
        side = str(test.params.get("victim") or test.params.get("minority") or "")
        if "+" in side or side.startswith("others-"):
            return Risk.NODES
        return Risk.MASTER if side.startswith("crm-master") else Risk.NODE
    if planned:
        return Risk.PLANNED
    families = {fault.family for fault in faults}
    if families == {"restore"}:
        return Risk.RESTORE
    return Risk.GUEST if families == {"guest"} else Risk.PART


class StorageLoss(IntEnum):
    """How much of a shared storage a test takes away, from the least to the most.

    A path that doesn't come back must show while other paths still work, and not after all of them were cut.
    """

    NOTHING = 0
    ONE_PATH = 1
    ONE_PORTAL = 2
    ONE_CONTROLLER = 3
    ALL_PATHS_OF_ONE_NODE = 4
    ALL_PATHS = 5


def storage_loss(test: SuiteTest) -> StorageLoss:
    """Return how much of a shared storage the test takes away."""
    if test.declared is None:
        return StorageLoss.NOTHING
    if StorageCut.kind in test.declared.breaks:
        return StorageLoss.ALL_PATHS_OF_ONE_NODE if disks_of_one_node in test.needs else StorageLoss.ALL_PATHS
    if StorageFailover.kind in test.declared.breaks:
        return StorageLoss.ONE_CONTROLLER
    if StoragePathLoss.kind in test.declared.breaks:
        return StorageLoss.ONE_PATH if disks_of_one_node in test.needs else StorageLoss.ONE_PORTAL
    return StorageLoss.NOTHING


def _tries_the_watchdog(test: SuiteTest) -> bool:
    """Return whether the test kills watchdog-mux. If no reset follows, its guests stay and none runs twice."""
    return test.declared is not None and DaemonKilled.kind in test.declared.breaks and test.params.get("daemon") == MUX


class _Turn(NamedTuple):
    """When a test runs. The lowest is first."""

    risk: Risk
    storage_loss: StorageLoss
    follows_the_watchdog_test: bool
    last_accepted: str
    place: int


def in_order(tests: Iterable[SuiteTest], accepted: Mapping[str, str]) -> list[SuiteTest]:
    """Return the tests in the order in which they run. Those that judge the same event follow each other.

    Args:
        accepted: test → when an earlier run accepted it last (UTC).
    """
    given = list(tests)
    oldest: dict[str, str] = {}
    first: dict[str, int] = {}
    risks: dict[str, Risk] = {}
    for place, test in enumerate(given):
        event = test.event or test.id
        when = accepted.get(plain(test.id), "")
        oldest[event] = min(when, oldest.get(event, when))
        first.setdefault(event, place)
        risks[event] = max(risk(test), risks.get(event, Risk.NOTHING))

    def turn(test: SuiteTest) -> _Turn:
        event = test.event or test.id
        return _Turn(
            risk=risks[event],
            storage_loss=storage_loss(test),
            follows_the_watchdog_test=not _tries_the_watchdog(test),
            last_accepted=oldest[event],
            place=first[event],
        )

    return sorted(given, key=turn)


def nights(
    tests: Iterable[SuiteTest], accepted: Mapping[str, str], takes: Callable[[SuiteTest], float], within: float
) -> list[list[SuiteTest]]:
    """Distribute the tests over nights: first what was never proven, or the longest ago.

    Args:
        accepted: as for ``in_order``.
        takes: returns the seconds that a test takes, with its event.
        within: the seconds of one night. A test that takes longer has a night of its own.
    """
    events: dict[str, list[SuiteTest]] = {}
    for test in in_order(tests, accepted):
        events.setdefault(test.event or test.id, []).append(test)
    oldest_first = sorted(
        events.values(), key=lambda judging: min(accepted.get(plain(test.id), "") for test in judging)
    )
    plans: list[list[SuiteTest]] = []
    left = 0.0
    for judging in oldest_first:
        needed = takes(judging[0])
        if not plans or needed > left:
            plans.append([])
            left = within
        plans[-1] += judging
        left -= needed
    return [in_order(night, accepted) for night in plans]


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


def restore_unproven(test: SuiteTest, verdicts: Sequence[tuple[SuiteTest, str]], history: History) -> Finding | None:
    """Return why the test may not take a node down on a site that requires a proven restore. None if it may run.

    All restores of this run must be accepted. A run without any needs an earlier one that was.

    Args:
        verdicts: the run's earlier tests with their verdicts.
    """
    if risk(test) < Risk.NODE:
        return None
    tried = [(earlier, verdict) for earlier, verdict in verdicts if risk(earlier) is Risk.RESTORE]
    for earlier, verdict in tried:
        if verdict not in ("accepted", "not applicable", "waived"):
            return RESTORE_FAILED(test=earlier.id, verdict=verdict)
    if "accepted" in (verdict for _, verdict in tried):
        return None
    if any(proof.cell.fault == GuestRestored.kind for proof in history.proofs):
        return None
    return RESTORE_UNTRIED()

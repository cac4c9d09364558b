"""What an accepted test didn't prove, though its name suggests it. Such a result is never drawn green."""

from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Final

from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.come_back import NOTHING_UNDER_HA
from pytest_pveha.terms.verdicts import COME_BACK, Outcome

IN_PART: Final = Outcome.IN_PART.value
"""It is stored in verdicts and records. ``results/report/result_texts.py`` has the words that people read."""


class Caveat(StrEnum):
    """Something that an accepted test left out."""

    STOPPED = "stopped"
    NO_MIGRATION = "no-migration"
    NO_POWER_CUT = "no-power-cut"
    NO_CONTENT = "no-content"
    NO_FAILBACK = "no-failback"
    NO_RECOVERY = "no-recovery"
    MAYBE_LATE = "maybe-late"
    NO_REBUILD = "no-rebuild"
    NO_WRITES = "no-writes"
    PARTLY_WAIVED = "partly-waived"

    @property
    def sentence(self) -> str:
        return _SENTENCES[self]


_SENTENCES: Final = {
    Caveat.STOPPED: "Guests were stopped for the reboot, not migrated.",
    Caveat.NO_MIGRATION: "Not every guest was seen to migrate before the reboot.",
    Caveat.NO_POWER_CUT: "The node was isolated; no power was cut.",
    Caveat.NO_CONTENT: "No check of the restored content is on record.",
    Caveat.NO_FAILBACK: "No guest moved back.",
    Caveat.NO_RECOVERY: "No guest's recovery was measured.",
    Caveat.MAYBE_LATE: "Production guests may miss their RTO.",
    Caveat.NO_REBUILD: "No rebuild was seen to start.",
    Caveat.NO_WRITES: "No guest's writes to Ceph were measured.",
    Caveat.PARTLY_WAIVED: "One of its tests is waived.",
}

_OF_CONTENT: Final = frozenset({"same-content", "copy-command-failed"})
"""The checks that read a restored copy's data: a file's checksum, and the site's own command."""


def content_checked(test: TestFacts) -> bool:
    """Return whether the test restored at least one guest, and checked the data of each restored copy.

    The claims come in order: first a copy's checks, then its ``restore_time``.
    """
    has_restored = is_checked = False
    for claim in test.claims:
        if not _OF_CONTENT.isdisjoint(strings(claim.params.get("audits"))):
            is_checked = True
        if claim.measure == "restore_time":
            if not is_checked:
                return False
            has_restored = True
            is_checked = False  # the next copy needs a check of its own
    return has_restored


def is_without_agent(test: TestFacts) -> bool:
    """Return whether the test restored guests, and all are VMs without a guest agent."""
    restores = [fault for fault in test.faults if fault.restores]
    return bool(restores) and all(fault.params.get("has_agent") is False for fault in restores)


def content_checks(test: TestFacts) -> tuple[str, ...]:
    """Return what the test saw in the data of its restored copies."""
    return tuple(audit.saw for audit in test.audits if audit.audit in _OF_CONTENT and audit.answer == "yes")


def in_words(caveats: Iterable[Caveat]) -> str:
    return " ".join(caveat.sentence for caveat in caveats)


def caveats_of(test: JudgedTest) -> tuple[Caveat, ...]:
    """Return what an accepted test didn't prove. Any other test has no caveats."""
    if not test.is_accepted:
        return ()
    # the forecast of the guests' recovery has passed with a warning; a lack of HA guests takes nothing from a test
    if test.id == COME_BACK and test.findings:
        return () if test.findings[0].code == NOTHING_UNDER_HA.name else (Caveat.MAYBE_LATE,)
    if test.claims_of("restore_time") and not test.content_checked:
        return (Caveat.NO_CONTENT,)
    moves = test.claims_of("stopped_by_policy", "not_moved")  # these count guests that didn't migrate
    maybe_stopped = [claim for claim in moves if claim.high != 0]
    if maybe_stopped:
        was_surely_stopped = any(claim.low for claim in maybe_stopped)
        return (Caveat.STOPPED if was_surely_stopped else Caveat.NO_MIGRATION,)
    return tuple(_unseen_parts(test))


def _unseen_parts(test: JudgedTest) -> Iterator[Caveat]:
    """Yield each part that the test promises but didn't see: recovery, writes, failback, power cut."""
    if _is_unproven(test, "recovery_time"):
        yield Caveat.NO_RECOVERY
    # only tests of Ceph claim ``unserved``
    if test.claims_of("unserved") and _is_unproven(test, "write_stall"):
        yield Caveat.NO_WRITES
    if test.scenario == scenarios.FAILBACK and not any(claim.low for claim in test.claims_of("moves")):
        yield Caveat.NO_FAILBACK
    if test.scenario == scenarios.POWER_LOSS and "isolation" in test.means:
        yield Caveat.NO_POWER_CUT


def _is_unproven(test: JudgedTest, measure: str) -> bool:
    """Return whether the test claims the measure, and none of these claims is proven."""
    return {claim.verdict for claim in test.claims_of(measure)} == {"not proven"}

"""What an accepted test didn't prove, though its name suggests it. Such a result is never drawn green."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.terms.come_back import NOTHING_UNDER_HA
from pytest_pveha.terms.pytest_ids import function_of
from pytest_pveha.terms.verdicts import COME_BACK

IN_PART: Final = "shown in part"
NOT_SHOWN: Final = "not shown"
"""These two are stored in verdicts and records. ``results/report/results.py`` has the words that people read."""

STOPPED: Final = "Guests were stopped for the reboot, not migrated."
NO_MIGRATION: Final = "Not every guest was seen to migrate before the reboot."
NO_POWER_CUT: Final = "The node was isolated; no power was cut."
NO_CONTENT: Final = "No check of the restored content is on record."
NO_FAILBACK: Final = "No guest moved back."
NO_RECOVERY: Final = "No guest's recovery was measured."
NO_HA: Final = "No production guest is under HA."
MAYBE_LATE: Final = "Production guests may miss their RTO."
NO_REBUILD: Final = "No rebuild was seen to start."
NO_WRITES: Final = "No guest's writes to Ceph were measured."
PARTLY_WAIVED: Final = "One of its tests is waived."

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


def content_checks(test: TestFacts) -> tuple[str, ...]:
    """Return what the test saw in the data of its restored copies."""
    return tuple(audit.saw for audit in test.audits if audit.audit in _OF_CONTENT and audit.answer == "yes")


def caveat(test: Mapping[str, Any]) -> str:
    """Return what an accepted test of verdict.json didn't prove, in sentences; empty if nothing, or if not accepted."""
    if test["verdict"] != "accepted":
        return ""
    # the forecast of the guests' recovery has passed with a warning
    if test["id"] == COME_BACK and test["findings"]:
        return NO_HA if test["findings"][0]["code"] == NOTHING_UNDER_HA.name else MAYBE_LATE
    if _claims(test, "restore_time") and not test.get("content_checked"):
        return NO_CONTENT
    moves = _claims(test, "stopped_by_policy", "not_moved")  # these count guests that didn't migrate
    maybe_stopped = [claim for claim in moves if claim["high"] != 0]
    if maybe_stopped:
        was_surely_stopped = any(claim["low"] for claim in maybe_stopped)
        return STOPPED if was_surely_stopped else NO_MIGRATION
    return " ".join(_unseen_parts(test))


def _unseen_parts(test: Mapping[str, Any]) -> Iterator[str]:
    """Yield a sentence for each part that the test promises but didn't see: recovery, writes, failback, power cut."""
    name = function_of(test["id"])
    if _is_unproven(test, "recovery_time"):
        yield NO_RECOVERY
    # only tests of Ceph claim ``unserved``
    if _claims(test, "unserved") and _is_unproven(test, "write_stall"):
        yield NO_WRITES
    if name == "test_failback" and not any(claim["low"] for claim in _claims(test, "moves")):
        yield NO_FAILBACK
    if name == "test_power_loss_of_one_node" and "isolation" in test.get("means", ()):
        yield NO_POWER_CUT


def _claims(test: Mapping[str, Any], *measures: str) -> list[Mapping[str, Any]]:
    return [claim for claim in test["claims"] if claim["measure"] in measures]


def _is_unproven(test: Mapping[str, Any], measure: str) -> bool:
    """Return whether the test claims the measure, and none of these claims is proven."""
    return {claim["verdict"] for claim in _claims(test, measure)} == {"not proven"}

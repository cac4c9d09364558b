"""What an accepted test didn't prove, though its name suggests it. Such a result is never drawn green."""

from __future__ import annotations

from collections.abc import Mapping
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
    """Return whether the test restored guests, and checked the data of each. A copy's checks precede its time."""
    copies, checked = [], False
    for claim in test.claims:
        checked = checked or not _OF_CONTENT.isdisjoint(strings(claim.params.get("audits")))
        if claim.measure == "restore_time":
            copies.append(checked)
            checked = False
    return bool(copies) and all(copies)


def content_checks(test: TestFacts) -> tuple[str, ...]:
    """Return what the test saw in the data of its restored copies."""
    return tuple(audit.saw for audit in test.audits if audit.audit in _OF_CONTENT and audit.answer == "yes")


def caveat(test: Mapping[str, Any]) -> str:
    """Return the caveat of a test in a verdict.json of any version; empty if it has none, or isn't accepted."""
    if test["verdict"] != "accepted":
        return ""
    if test["id"] == COME_BACK and test["findings"]:
        return NO_HA if test["findings"][0]["code"] == NOTHING_UNDER_HA.name else MAYBE_LATE
    name = function_of(test["id"])

    def claims(*measures: str) -> list[Mapping[str, Any]]:
        return [claim for claim in test["claims"] if claim["measure"] in measures]

    if claims("restore_time") and not test.get("content_checked"):
        return NO_CONTENT
    if stayed := [claim for claim in claims("stopped_by_policy", "not_moved") if claim["high"] != 0]:
        return STOPPED if any(claim["low"] for claim in stayed) else NO_MIGRATION
    applies = {
        NO_RECOVERY: {claim["verdict"] for claim in claims("recovery_time")} == {"not proven"},
        NO_WRITES: bool(claims("unserved")) and {claim["verdict"] for claim in claims("write_stall")} == {"not proven"},
        NO_FAILBACK: name == "test_failback" and not any(claim["low"] for claim in claims("moves")),
        NO_POWER_CUT: name == "test_power_loss_of_one_node" and "isolation" in test.get("means", ()),
    }
    return " ".join(filter(applies.get, applies))

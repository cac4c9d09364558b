"""Upgrades acceptance.json."""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from pytest_pveha.logbook.upgrade.steps import Json, Step, apply
from pytest_pveha.terms.completeness import Completeness, State

_BY_A_RESTORE: Final = "Only a restore can time its boot without stopping it. "
_REASONS: Final = {
    "Nothing can switch a node's power, so": "no-power-control",
    "HA stops guests for a reboot instead of migrating them": "policy-stops-guests",
    "Ceph has no place to rebuild a lost OSD.": "no-place-to-rebuild",
    "No HA guest can be restored.": "nothing-to-restore",
    "It missed its objective, and the inventory makes that only a warning.": "objective-missed",
    "Its main figure wasn't measured.": "no-figure",
    "The consent protects it from all tests.": "node-protected",
    "The inventory gives it no RTO.": "no-rto",
    "Its recovery may take ": "may-miss-rto",
    "It was still booting when we stopped waiting": "boot-unfinished",
    "It was restarted, but we couldn't see when it was ready.": "boot-unseen",
    f"{_BY_A_RESTORE}It runs no QEMU guest agent": "no-agent",
    f"{_BY_A_RESTORE}The inventory allows no restore.": "restore-not-allowed",
}
"""Records before rules 11 have no codes. These beginnings of their sentences each stand for exactly one reason."""


def _with_exceptions(stored: Json) -> Json:
    """List what a person has accepted without proof. They gave each exception on the day of the record."""
    if "exceptions" in stored:
        return stored
    try:
        day = datetime.fromisoformat(stored["at"]).date().isoformat()
        requirements = Completeness.from_json(stored["completeness"]).requirements
    except LookupError, TypeError, ValueError, AttributeError:  # damaged, or too old to have requirements
        return stored
    exceptions = []
    for row in requirements:
        for beginning, reason in _REASONS.items():
            if row.state is State.EXCEPTED and row.why.startswith(beginning):
                requirement = {"kind": row.kind.value, "id": row.id, "name": row.name, "identity": ""}
                exceptions.append(requirement | {"reason": reason, "given": day})
    return stored | {"exceptions": exceptions}


_STEPS: Final[Sequence[Step]] = (_with_exceptions,)


def record(stored: Json) -> Json:
    """Return the content of acceptance.json in today's format."""
    return apply(_STEPS, stored)

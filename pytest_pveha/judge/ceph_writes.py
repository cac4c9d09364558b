"""A test of Ceph shows that guests go on writing only if a canary wrote to Ceph: its own status doesn't tell."""

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import scene
from pytest_pveha.judge.claims import EVERYBODY, NOT_WATCHED, ClaimVerdict
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.terms.finding import Finding, define

UNMEASURED: Final = define(
    "ceph-writes-not-measured",
    "no guest on another node was seen writing to Ceph, so we can't tell whether writes went on",
    "Allow a test guest on a second node: it needs a free id in `test_guests`, an address if the others have one, and "
    "a node that isn't in `consent.never_touch`",
    "unknown",
    verdict="not proven",
)


def _is_unmeasured(test: TestFacts) -> bool:
    """Return whether the test is about Ceph and claims write stalls, but of no guest with a disk on Ceph."""
    writers = scene.claimed(test, "write_stall")
    is_about_ceph = bool(scene.claimed(test, "unserved"))
    on_ceph = [sid for sid in writers if sid != EVERYBODY and test.scene.canary(sid).ceph is not False]
    return is_about_ceph and bool(writers) and not on_ceph


def as_proof(test: TestFacts, claim: ClaimVerdict) -> ClaimVerdict:
    """Return the claim; as not proven if only writes to other storages would vouch for Ceph."""
    if claim.measure != "write_stall" or claim.verdict != "accepted" or not _is_unmeasured(test):
        return claim
    why = NOT_WATCHED(claim.subject, measure=claim.measure, why=f"{claim.subject} has no disk on Ceph")
    return replace(claim, measured=None, verdict="not proven", findings=(why,), statement="")


def findings(test: TestFacts, test_guests: Collection[str]) -> list[Finding]:
    """Return a finding if the run's test guests should have measured writes. A site without any gets a caveat."""
    could_measure = any(sid in test_guests for sid in scene.canaries_on_ceph(test))
    return [UNMEASURED()] if could_measure and _is_unmeasured(test) else []

"""Marks results that a reader might take for an application's recovery, although something else was measured."""

import re
from collections.abc import Collection
from dataclasses import replace
from typing import Final

from pytest_pveha.judge.claims import ClaimVerdict
from pytest_pveha.judge.outages import OUTAGE_MEASURES, observed
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.placement import Placement

NOTE: Final = "This was measured on a test guest, not on your application."
MOVED_AWAY: Final = (
    "This proves no recovery: to spare production, the run moved {guests} off the node before the fault."
)
ELSEWHERE: Final = "This proves no recovery: {guests} didn't run on the node that failed."
NO_APPLICATION: Final = "No application was timed, only the process, agent or ping of {guests}."
ONLY_A_PORT: Final = "No application's reply was timed, only an open port of {guests}."
HIT_ITS_NODE: Final = (
    "With `production: spare`, no production guest crashes. To measure its recovery, aim the fault at the guest's "
    "`home`, and run with `--production all`"
)

_BY_OBSERVED: Final = {"process": NO_APPLICATION, "port": ONLY_A_PORT}
_BUILT_IN: Final = re.compile(r"(^|/)suites/\w+/\w+\.py::")
_QUOTE_OR_GUEST: Final = re.compile(r"`[^`]*`|“[^”]*”|(?<![^\s(])(?:(?:test )?guest )?(?P<sid>(?:vm|ct):\d+)\b")


def labelled(text: str, test_guests: Collection[str]) -> str:
    """Return the text with "test guest" before each test guest's id. Quoted commands and log lines don't change."""

    def label(match: re.Match[str]) -> str:
        if match["sid"] in test_guests:
            return f"test guest {match['sid']}"
        return match[0]

    return _QUOTE_OR_GUEST.sub(label, text)


def is_own(test_id: str) -> bool:
    """Return whether the id is that of a site's own test, and not of a built-in test or a step."""
    return "::" in test_id and not _BUILT_IN.search(test_id)


def needs_note(test: TestFacts, test_guests: Collection[str]) -> bool:
    """Return whether a site's own test has claimed a measure for test guests only.

    Its docstring may promise something about an application. The built-in tests make promises about the cluster.
    """
    if not is_own(test.id):
        return False
    of_test_guests = {claim.measure for claim in test.claims if claim.subject in test_guests}
    of_production = {claim.measure for claim in test.claims if claim.subject not in test_guests}
    return bool(of_test_guests - of_production)


def notes_on_production(test: TestFacts, claims: Collection[ClaimVerdict], test_guests: Collection[str]) -> list[str]:
    """Return notes on what a site's own test didn't prove of production guests, although their claims are accepted.

    Either no fault hit the guest, or no probe timed its application.
    """
    if not is_own(test.id):
        return []
    guests_by_note: dict[str, set[str]] = {}
    for claim in claims:
        sid = claim.subject
        if claim.verdict != "accepted" or sid in test_guests or not sid.startswith(("vm:", "ct:")):
            continue
        if note := _why_not_hit(test, sid):
            guests_by_note.setdefault(note, set()).add(sid)
        if claim.measure in OUTAGE_MEASURES and (note := _BY_OBSERVED.get(observed(test, sid), "")):
            guests_by_note.setdefault(note, set()).add(sid)
    return [note.format(guests=listed(sorted(sids), 3)) for note, sids in guests_by_note.items()]


def explained(test: TestFacts, claim: ClaimVerdict, test_guests: Collection[str]) -> ClaimVerdict:
    """Return the claim. If a site's own test timed no recovery because no fault hit the guest, reword its findings."""
    is_recovery = claim.measure in OUTAGE_MEASURES and claim.measure != "downtime"
    is_unmeasured = claim.verdict == "inconclusive" and claim.measured is None
    if not is_recovery or not is_unmeasured or not is_own(test.id) or claim.subject in test_guests:
        return claim
    note = _why_not_hit(test, claim.subject)
    if not note:
        return claim
    details = "the run had moved it away to spare production" if note == MOVED_AWAY else "it ran on another node"
    findings = [replace(finding, details=details, remedy=HIT_ITS_NODE) for finding in claim.findings]
    return replace(claim, findings=tuple(findings))


def _why_not_hit(test: TestFacts, sid: str) -> str:
    """Return the note for a guest that was out of the faults' way; empty if a fault may have hit it.

    ``ELSEWHERE`` says that it didn't run on the node that failed, so it needs a fault that was aimed at a node.
    """
    hit: set[str] = set()  # the nodes and guests that a fault was aimed at, took down or held up
    for fault in test.faults:
        hit.update(fault.of, fault.down, fault.hung)
    guest = test.scene.guests.get(sid)
    node = Placement.of(guest.was).node if guest else ""
    if sid in hit or node in hit:
        return ""
    if any(fault.evacuated.get(sid) in hit for fault in test.faults):  # the run had moved it off a node that was hit
        return MOVED_AWAY
    a_node_failed = any(fault.node in (*fault.of, *fault.down) and not fault.restores for fault in test.faults)
    return ELSEWHERE if node and a_node_failed else ""

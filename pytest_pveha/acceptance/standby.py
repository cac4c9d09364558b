"""What the acceptance of a standby needs: each of the first site's guests was taken over within its RTO and RPO."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from pytest_pveha.acceptance.attestation import closing, cluster_of
from pytest_pveha.acceptance.evidence import Evidence
from pytest_pveha.acceptance.model import QUICK, Proof, Requirement, Status
from pytest_pveha.acceptance.rows import Record, stamp
from pytest_pveha.acceptance.sources import Result
from pytest_pveha.acceptance.stored import Claim, Outcome
from pytest_pveha.inventory.standby import SCENARIO
from pytest_pveha.results.report import results, words
from pytest_pveha.terms import figures
from pytest_pveha.terms.completeness import Kind, State

UNPROVEN: Final = (
    "No drill proves DNS, routing, VLANs or the way back, because the copies had no network. They ran one at a time, "
    "each tier was timed alone, and only a guest with a command in the inventory was checked inside."
)
TITLE: Final = "Guests that the standby takes over"
COLUMNS: Final = {"Guest": 22, "Result": 15, "Age of its backup (RPO)": 22, "Back after (RTO)": 22, "Date and run": 19}

_PARTLY_SHOWN: Final = ("standby-boot-unseen", "standby-disk-left-out", "standby-guest-tied", "standby-other-name")
"""The warnings about a guest of which a drill can show only a part."""


def drill(tier: str) -> str:
    """Return the id of that tier's drill."""
    return f"suites/backup/test_standby.py::test_{SCENARIO}[{tier}]"


def guests(site: Evidence) -> Iterator[Requirement]:
    """Yield each guest that the standby must take over."""
    standby = site.inventory.model.standby
    for sid, guest in standby.guests.items() if standby else ():
        yield _guest(site, sid, guest.name or sid, guest.tier)


def _newest(site: Evidence, tier: str) -> Result | None:
    """Return the newest result of the tier's drill that counts."""
    own = [result for result in site.tests.counted if result.id == drill(tier)]
    return max(own, key=lambda result: result.run.folder, default=None)


def _claim(result: Result | None, measure: str, sid: str) -> Claim | None:
    claims = result.claims if result else ()
    return next((claim for claim in claims if (claim.measure, claim.subject) == (measure, sid)), None)


def _guest(site: Evidence, sid: str, name: str, tier: str) -> Requirement:
    guest, result = Requirement(Kind.GUEST, sid, name), _newest(site, tier)
    if result is not None and result.outcome.is_failure:
        return guest.failed(f"The drill of tier {tier} failed.", QUICK)
    if obstacle := site.obstacle(drill(tier).__eq__):
        return guest.ruled_out(obstacle, retry=QUICK)
    time, age = _claim(result, "takeover_time", sid), _claim(result, "backup_age", sid)
    if result is None or not result.is_accepted or time is None or age is None:
        return guest.missing("No accepted drill has taken it over.", QUICK)
    if stale := site.stale.get(result):
        return guest.missing(f"Its last drill no longer counts. {stale}", QUICK)
    if {time.outcome, age.outcome} != {Outcome.ACCEPTED}:
        why = "It missed an objective, and the inventory makes that only a warning."
        return guest.unprovable(why, "Remove the cause, or agree on another limit in `objectives`.", retry=QUICK)
    for finding in result.findings:
        if finding.subject == sid and finding.code in _PARTLY_SHOWN:
            return guest.ruled_out(finding, retry=QUICK)
    return replace(guest.proven(result.run), proofs=(Proof.of(site, result, time),), retry=QUICK)


def attestation(status: Status) -> str:
    """Return the sentences above the signatures."""
    standby, cluster = status.evidence.inventory.model.standby, cluster_of(status.evidence)
    assert standby is not None
    if status.having(State.FAILED):
        return f"I attest that {cluster} is not accepted as the standby for {standby.first_site}."
    guests = f"{len(status.having(State.PROVEN))} of {words.count(len(standby.guests), 'guest')}"
    shown = f"It has restored {guests} of {standby.first_site} within the RTO and RPO."
    if not status.is_complete:
        return f"I attest that the acceptance of {cluster} is not complete. {shown}"
    first = f"I attest that {cluster} is accepted as the standby for {standby.first_site}."
    return words.joined(first, shown, "DNS, routing and the way back are not proven.", *closing(status))


def as_json(site: Evidence) -> dict[str, Any]:
    """Return the object ``standby`` of acceptance.json."""
    standby = site.inventory.model.standby
    assert standby is not None
    listed = []
    for sid, guest in standby.guests.items():
        result = _newest(site, guest.tier)
        claims = {"rpo": _claim(result, "backup_age", sid), "rto": _claim(result, "takeover_time", sid)}
        stored = {key: claim.stored if claim else None for key, claim in claims.items()}
        listed.append({"guest": sid, "tier": guest.tier, **stored, **stamp(result.run if result else None)})
    return {"first_site": standby.first_site, "guests": listed, "unproven": UNPROVEN}


def rows(record: Record) -> Iterator[list[str]]:
    """Yield the cells for ``COLUMNS``; nothing if the record isn't a standby's."""
    states = {guest.id: guest.state for guest in record.completeness.of(Kind.GUEST)}
    for row in (record.standby or {}).get("guests", ()):
        when = f"{row['at'][:10]} {row['run']}" if row["run"] else ""
        guest = f"{row['guest']}\ntier {row['tier']}"
        yield [guest, results.word(states[row["guest"]]), _figure(row["rpo"]), _figure(row["rto"]), when]


def _figure(claim: Mapping[str, Any] | None) -> str:
    if claim is None or claim["low"] is None:
        return "not measured"
    return f"{figures.figure(claim)}\n{figures.objective(claim)}"


def headline(record: Record) -> str:
    """Return the first sentence of a standby's record in which nothing has failed."""
    assert record.standby is not None
    proven, every = record.completeness.count(Kind.GUEST)
    site = record.standby["first_site"]
    return f"The standby has taken over {proven} of {words.count(every, 'guest')} of {site} in time."

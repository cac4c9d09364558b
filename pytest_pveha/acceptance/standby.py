"""What the acceptance of a standby needs: each of the first site's guests was taken over within its RTO and RPO."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from functools import partial
from typing import Any, Final

from pytest_pveha.acceptance.needs import QUICK, NeededProof, explained, obstacle
from pytest_pveha.acceptance.next_runs import called, in_a_row
from pytest_pveha.acceptance.results import FAILED as FAILURES
from pytest_pveha.acceptance.results import ResultInRun
from pytest_pveha.acceptance.situation import SiteRuns
from pytest_pveha.inventory.standby import SCENARIO
from pytest_pveha.results.report import results, words
from pytest_pveha.terms import figures
from pytest_pveha.terms.completeness import (
    EXCEPTED,
    FAILED,
    GUEST,
    MISSING,
    PROVEN,
    UNPROVABLE,
    AcceptanceCriterion,
    Completeness,
)
from pytest_pveha.terms.finding import Finding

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


def guests(site: SiteRuns) -> Iterator[NeededProof]:
    """Yield each guest that the standby must take over."""
    standby = site.inventory.model.standby
    for sid, guest in standby.guests.items() if standby else ():
        yield _guest(site, sid, guest.name or sid, guest.tier)


def _newest(site: SiteRuns, tier: str) -> ResultInRun | None:
    """Return the newest result of the tier's drill that counts."""
    own = [result for result in site.tests.counted if result.id == drill(tier)]
    return max(own, key=lambda result: result.run.path.name, default=None)


def _claim(result: ResultInRun | None, measure: str, sid: str) -> Mapping[str, Any] | None:
    claims = result.test["claims"] if result else ()
    return next((claim for claim in claims if (claim["measure"], claim["subject"]) == (measure, sid)), None)


def _guest(site: SiteRuns, sid: str, name: str, tier: str) -> NeededProof:
    required, result = partial(AcceptanceCriterion, GUEST, sid, name), _newest(site, tier)
    if result is not None and result.verdict in FAILURES:
        return NeededProof(required(FAILED, f"The drill of tier {tier} failed."), QUICK)
    if why := obstacle(site.fresh_runs, lambda test: test == drill(tier)):
        return NeededProof(required(UNPROVABLE, explained(why)))
    claims = [_claim(result, measure, sid) for measure in ("takeover_time", "backup_age")]
    if result is None or result.verdict != "accepted" or not all(claims):
        return NeededProof(required(MISSING, "No accepted drill has taken it over."), QUICK)
    if stale := site.stale.get(result):
        return NeededProof(required(MISSING, f"Its last drill no longer counts. {stale}"), QUICK)
    if any(claim and claim["verdict"] != "accepted" for claim in claims):
        return NeededProof(required(UNPROVABLE, "It missed an objective, and the inventory makes that only a warning."))
    for finding in map(Finding.from_json, result.test["findings"]):
        if finding.subject == sid and finding.code in _PARTLY_SHOWN:
            return NeededProof(required(UNPROVABLE, explained(finding)))
    return NeededProof(required(PROVEN), since=result.run)


def attestation(site: SiteRuns, needs: Sequence[NeededProof], until: date | None) -> str:
    """Return the sentence above the signatures."""
    model, requirements = site.inventory.model, [need.requirement for need in needs]
    assert model.standby is not None
    cluster = f"the {'simulated ' * site.inventory.simulated}cluster {model.cluster.name}"
    if any(one.state == FAILED for one in requirements):
        return f"I attest that {cluster} is not accepted as the standby for {model.standby.first_site}."
    proven = sum(one.kind == GUEST and one.state == PROVEN for one in requirements)
    shown = (
        f"{cluster} has restored {proven} of {words.count(len(model.standby.guests), 'guest')} of "
        f"{model.standby.first_site} within the RTO and RPO"
    )
    if not all(one.is_settled for one in requirements):
        return f"I attest that this acceptance is not complete: so far {shown}."
    excepted = [called(one) for one in requirements if one.state == EXCEPTED]
    without_proof = f"; I accept {in_a_row(excepted)} without proof" if excepted else ""
    end = f"until {until.isoformat()}, but no longer than " if until else ""
    return (
        f"I attest that {shown}{without_proof}; DNS, routing and the way back are not proven; this holds {end}until a "
        "node is updated, added or removed."
    )


def as_json(site: SiteRuns) -> dict[str, Any]:
    """Return the object ``standby`` of acceptance.json."""
    standby = site.inventory.model.standby
    assert standby is not None
    listed = []
    for sid, guest in standby.guests.items():
        result = _newest(site, guest.tier)
        claims = {"rpo": _claim(result, "backup_age", sid), "rto": _claim(result, "takeover_time", sid)}
        stamp: Mapping[str, Any] = result.run.stamp() if result else {"run": None, "at": None}
        listed.append({"guest": sid, "tier": guest.tier, **claims, **stamp})
    return {"first_site": standby.first_site, "guests": listed, "unproven": UNPROVEN}


def rows(record: Mapping[str, Any]) -> Iterator[list[str]]:
    """Yield the cells for ``COLUMNS``; nothing if the record isn't a standby's."""
    states = {one.id: one.state for one in Completeness.from_json(record["completeness"]).of(GUEST)}
    for row in (record.get("standby") or {}).get("guests", ()):
        when = f"{row['at'][:10]} {row['run']}" if row["run"] else ""
        guest = f"{row['guest']}\ntier {row['tier']}"
        yield [guest, results.word(states[row["guest"]]), _figure(row["rpo"]), _figure(row["rto"]), when]


def _figure(claim: Mapping[str, Any] | None) -> str:
    if claim is None or claim["low"] is None:
        return "not measured"
    return f"{figures.figure(claim)}\n{figures.objective(claim)}"


def headline(record: Mapping[str, Any], progress: Completeness) -> str:
    """Return the first sentence of a standby's record in which nothing has failed."""
    proven, every = progress.count(GUEST)
    site = record["standby"]["first_site"]
    return f"The standby has taken over {proven} of {words.count(every, 'guest')} of {site} in time."

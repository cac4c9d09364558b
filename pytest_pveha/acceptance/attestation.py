"""The sentence above the signatures: scope, method, versions, and until when it holds."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import date, timedelta

from pytest_pveha.acceptance.needs import NeededProof
from pytest_pveha.acceptance.next_runs import called, in_a_row
from pytest_pveha.acceptance.situation import SiteRuns
from pytest_pveha.results.history.software import PROXMOX
from pytest_pveha.terms.completeness import EXCEPTED, FAILED, GUEST, NODE, PROVEN, TEST, AcceptanceCriterion


def last_day(site: SiteRuns, needs: Sequence[NeededProof]) -> date | None:
    """Return the last whole day before the oldest proof or a waiver expires; None if neither does."""
    model, today = site.inventory.model, site.now.astimezone().date()
    days = [waiver.expires for waiver in model.waivers if today <= waiver.expires]
    if model.organisation is not None:
        lasts = timedelta(seconds=model.organisation.revalidate_every) - timedelta(days=1)
        days += [(need.since.began + lasts).astimezone().date() for need in needs if need.since is not None]
    return min(days, default=None)


def attestation(site: SiteRuns, needs: Sequence[NeededProof], until: date | None) -> str:
    requirements = [need.requirement for need in needs]
    cluster = f"the {'simulated ' * site.inventory.simulated}cluster {site.inventory.model.cluster.name}"
    if failed := [called(one) for one in requirements if one.state == FAILED and one.kind != NODE]:
        tested = f"{cluster}, {_versions(site)},"
        return f"I attest that {tested} is not accepted, because {in_a_row(failed)} failed."
    proven = f"{cluster}, {_versions(site)}, {in_a_row(list(_scope(requirements)))}, {_method(site, needs)}"
    if not all(one.is_settled for one in requirements):
        return f"I attest that this acceptance is not complete: so far {proven}."
    excepted = [called(one) for one in requirements if one.state == EXCEPTED]
    without_proof = f"; I accept {in_a_row(excepted)} without proof" if excepted else ""
    end = f"until {until.isoformat()}, but no longer than " if until else ""
    return f"I attest that {proven}{without_proof}; this holds {end}until a node is updated, added or removed."


def _scope(requirements: Sequence[AcceptanceCriterion]) -> Iterator[str]:
    def share(kind: str, one: str, several: str) -> str:
        states = [requirement.state for requirement in requirements if requirement.kind == kind]
        if len(states) == 1:
            return f"the one {one}" if states == [PROVEN] else f"no {one}"
        if states and states.count(PROVEN) == len(states):
            return f"both {several}" if len(states) == 2 else f"all {len(states)} {several}"
        return f"{states.count(PROVEN)} of {len(states)} {several}"

    yield f"has passed {share(TEST, 'applicable classic test', 'applicable classic tests')}"
    lost = [one for one in requirements if one.kind == NODE and one.state == PROVEN]
    yield f"has survived the loss of {share(NODE, 'node', 'nodes')}{' in turn' * (len(lost) > 1)}"
    if any(requirement.kind == GUEST for requirement in requirements):
        yield f"would bring back {share(GUEST, 'HA guest', 'HA guests')} within the RTO"


def _method(site: SiteRuns, needs: Sequence[NeededProof]) -> str:
    on_test_guests = any(result.on_test_guests for result in site.fresh)
    method = "as measured with test guests" if on_test_guests else "as measured with its own guests"
    if any(need.requirement.kind == GUEST and need.requirement.state == PROVEN for need in needs):
        method += " and forecast from each HA guest's boot time"
    if limited := [called(need.requirement) for need in needs if need.limit]:
        method += f" (for {in_a_row(limited)} only until the guest agent responds)"
    return method


def _versions(site: SiteRuns) -> str:
    software = site.staleness.software
    named = [f"{part} {software[part]}" for part in (PROXMOX, "kernel") if part in software]
    versions = f"with {' and '.join(named)}" if named else "with unknown versions"
    if site.present.unchecked:
        return f"as it was on {site.runs[-1].began.astimezone().date().isoformat()} {versions}"
    return versions

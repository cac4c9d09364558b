"""The owner's answer by all runs of a site, for the record and the page of all sites."""

from dataclasses import replace

from pytest_pveha.acceptance.attestation import criteria
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.logbook.kinds import GuestOutlook, Timed
from pytest_pveha.results.report.causes import GuestNames, names_on_cluster
from pytest_pveha.results.report.owners_question import Answer, KnownSite, answer
from pytest_pveha.results.report.verdict_values import read_test
from pytest_pveha.results.report.without_ha_guests import HandOver
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.found_guests import WITHOUT_HA
from pytest_pveha.terms.verdicts import Outcome


def owners_answer(status: Status) -> Answer | None:
    """Return what all runs mean for the site's owner. A standby has no such answer, and neither has a dirty site."""
    site = status.evidence
    if site.inventory.model.standby is not None or Outcome.of(status.verdict) is Outcome.DIRTY:
        return None
    forecasts = present_forecasts(status)
    names = {**names_on_cluster(forecasts), **site.inventory.model.names}
    test_guests = set[str]().union(*(run.test_guests for run in site.runs))
    return answer(
        KnownSite(
            needs=criteria(status),
            forecasts=forecasts,
            rtos=site.rtos,
            failovers=_slowest_failovers(site),
            failed_tests=[read_test(result.test.to_json()) for result in site.fresh if result.outcome.is_failure],
            names=GuestNames(names, test_guests),
            on_test_guests=any(result.on_test_guests for result in site.fresh),
            hand_over=_hand_over(site),
            rpos=site.rpos,
        )
    )


def present_forecasts(status: Status) -> list[GuestRecovery]:
    """Return the forecasts that still hold, and one for each further guest that runs without HA today."""
    site = status.evidence
    under_ha = {guest.id for guest in status.of(Kind.GUEST)}
    forecasts = {}
    for sid, known in site.answers.items():
        if known.forecast.outlook.ha == (sid in under_ha):
            forecasts[sid] = known.forecast
    for sid, guest in (site.inventory.found or {}).items():
        if guest.state == WITHOUT_HA and sid not in under_ha:
            forecasts.setdefault(sid, GuestRecovery(sid, GuestOutlook(name=guest.name)))
    return list(forecasts.values())


def signed_times(status: Status) -> dict[str, int]:
    """Return each proven guest's id with the seconds within which the record says that it is back."""
    seconds = {}
    for guest in status.of(Kind.GUEST):
        if guest.state is State.PROVEN and guest.id in status.evidence.answers:
            seconds[guest.id] = status.evidence.answers[guest.id].forecast.latest
    return seconds


def _hand_over(site: Evidence) -> HandOver:
    """Return what the runs that still count have found, with today's RTO."""
    found = HandOver.of(run.verdict.come_back for run in site.fresh_runs)
    return replace(found, rto=min(site.inventory.model.objectives.failover_rtos.values()))


def _slowest_failovers(site: Evidence) -> dict[str, Timed]:
    """Return by the lost node's role the slowest failover: of the newest forecasts, or of any run that still counts."""
    newest = next((run.verdict.come_back for run in reversed(site.runs) if run.forecasts), None)
    slowest = dict(newest.failovers) if newest else {}
    counted = dict.fromkeys(result.run for result in site.passes)
    for run in counted:
        for role, timed in run.entry.times.failovers.items():
            if role not in slowest or timed.high > slowest[role].high:
                slowest[role] = timed
    return slowest

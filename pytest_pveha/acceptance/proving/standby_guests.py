"""A standby's guest is proven if the newest drill met the objectives of its tier, and that drill still counts."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from pytest_pveha.acceptance.model import Proof, Requirement
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.acceptance.takeovers import GuestInDrill, guest_in_drill, present_limit, why_time_is_stale
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.inventory.standby import ALL_TIERS, SCENARIO
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.completeness import Kind
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pytest_ids import target_of
from pytest_pveha.terms.words import as_sentence


def standby_guests(site: Evidence) -> Iterator[Requirement]:
    """Yield each guest that the standby must take over."""
    standby = site.inventory.model.standby
    if standby is None:
        return
    for sid, guest in standby.guests.items():
        yield _guest(site, sid, guest.name or sid, guest.tier)


def _is_drill(site: Evidence, test: str) -> bool:
    return site.scenario_of(test) == scenarios.STANDBY_DRILL and target_of(test) == ALL_TIERS


def newest_drill(site: Evidence) -> Result | None:
    """Return the newest result of the drill that counts."""
    drills = [result for result in site.tests.counted if _is_drill(site, result.id)]
    return max(drills, key=lambda result: result.run.folder, default=None)


def _guest(site: Evidence, sid: str, name: str, tier: str) -> Requirement:
    """Return the guest's requirement, by the newest drill and by what the readiness checks say now.

    A ``limit`` would recur in each drill, and a ``mishap`` may not.
    """
    guest = Requirement(Kind.GUEST, sid, name)
    result = newest_drill(site)
    in_drill = guest_in_drill(result, sid, tier) if result else GuestInDrill()
    if in_drill.failure:
        return guest.lacking(gaps.REJECTED(as_sentence(in_drill.failure.text), as_sentence(in_drill.failure.remedy)))
    if obstacle := site.obstacle(partial(_is_drill, site)):
        return guest.lacking(gaps.RULED_OUT.because_of(obstacle))
    for check in site.checks:
        if limit := present_limit(site.inventory.levels.of(check.findings), sid):
            return guest.lacking(gaps.RULED_OUT.because_of(limit))
    if result is None or in_drill.turn is None:
        return guest.lacking(gaps.NO_DRILL())
    if stale := site.why_stale(result) or _why_steps_differ(site, result, in_drill, tier):
        return guest.lacking(gaps.DRILL_STALE(stale.text))
    if in_drill.is_proven:
        return replace(guest.proven(result.run), proofs=(Proof.of(site, result, in_drill.rto),))
    if in_drill.limit and not in_drill.mishap:
        return guest.lacking(gaps.RULED_OUT.because_of(in_drill.limit))
    if in_drill.mishap:  # the next drill may not have it
        return guest.lacking(gaps.UNCLEAR(as_sentence(in_drill.mishap.text)))
    return guest.lacking(gaps.NOT_MEASURED())


def _why_steps_differ(site: Evidence, drill: Result, in_drill: GuestInDrill, tier: str) -> Finding | None:
    """Return why a proven guest's time may not hold for the runbook as it was read after the drill; else None."""
    if not in_drill.is_proven or not site.present.is_newer_than(drill.run.folder):
        return None
    assert in_drill.turn is not None
    assert in_drill.rto is not None
    margin = site.inventory.model.objectives.tier(tier, SCENARIO).rto - in_drill.rto.at_worst
    return why_time_is_stale(in_drill.turn.guest, drill.takeovers, site.present.takeovers, margin)

"""Finds the trials of earlier runs that still count, so that the next run needn't repeat them."""

from contextlib import suppress

from pytest_pveha.acceptance.proving_runs import BACKUP_TRIAL
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.logbook.later_heals import read_with_heals
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.terms.pytest_ids import without_target


def passed_trials(site: Evidence) -> dict[str, list[Trial]]:
    """Return the results of each trial that counts, by its id. Without a complete look at the site, none does."""
    guests = site.present.guests
    if guests is None or not site.present.is_live or site.present.unchecked:
        return {}
    are_needs_shown = all(_has_shown_its_needs(site, sid, guest) for sid, guest in guests.items())
    steps_by_run: dict[SourceRun, list[str]] = {}
    for step in site.fresh:
        if _counts(site, step) and (are_needs_shown or step.id == BACKUP_TRIAL):
            steps_by_run.setdefault(step.run, []).append(step.id)

    results: dict[str, list[Trial]] = {}
    for run, steps in steps_by_run.items():
        with suppress(EvidenceError):  # then the trial is repeated
            for line, result in of_kind(read_with_heals(run.path), Trial):
                if line.test in steps:
                    results.setdefault(line.test, []).append(result)
    return results


def _counts(site: Evidence, step: Result) -> bool:
    """Return whether the step is a trial of all nodes that passed on today's software, and won't expire soon."""
    if not step.is_step or not step.id.endswith("_trial[all]") or site.expires_soon(step.run):
        return False
    attempts = [result for result in site.fresh if without_target(result.id) == without_target(step.id)]
    is_updated = bool(site.versions.updates_since(step.run.versions))
    return all(attempt.is_accepted for attempt in attempts) and not is_updated


def _has_shown_its_needs(site: Evidence, sid: str, guest: HaGuest) -> bool:
    """Return whether earlier runs saw today's hardware, networks and storages of the guest on its recovery nodes."""
    answer = site.answers.get(sid)
    if answer is None or guest.outlook is None or site.is_another_guest(sid, answer.run):
        return False
    forecast = answer.forecast
    if forecast.unseen or site.untried(forecast) or site.changed_hardware(sid, forecast.outlook.settings):
        return False
    is_fresh = not site.stale_runs[answer.since] and not site.expires_soon(answer.since)
    return is_fresh and set(guest.outlook.nodes) <= set(forecast.outlook.nodes)

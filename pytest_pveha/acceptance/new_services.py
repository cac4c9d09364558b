"""Compares a guest's services of today with those that it had when its boot was timed."""

from typing import Final

from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.logbook.kinds import Services, Timed
from pytest_pveha.terms.autostart import containers_of, new_among, units_among

_LISTS_CONTAINERS: Final = 13
"""The first rules whose runs record a guest's containers by name."""


def new_services(site: Evidence, sid: str) -> list[str]:
    """Return the enabled services that the guest has gained since its boot was timed; none if a side is unknown."""
    guest = (site.present.guests or {}).get(sid)
    answer = site.answers.get(sid)
    signed = answer.forecast.boot if answer else None
    if guest is None or signed is None or not _listed(signed):
        return []
    run = _listed_in(site, sid)
    if run is None:
        return []
    today = guest.enabled if (run.opened.rules or 0) >= _LISTS_CONTAINERS else units_among(guest.enabled)
    # the signed boot keeps the services of an earlier restart, and takes only the time from a later copy
    newest = run.entry.times.boots[sid]
    known = _listed(newest)
    if signed.shows_services and newest.services:  # no other gap would name what that copy has lacked
        known = {*newest.services.running, *newest.services.not_awaited}
    return new_among(today, known | _listed(signed))


def has_new_service_since(site: Evidence, sid: str, run: SourceRun) -> bool:
    """Return whether the guest didn't have one of its new services in that run, so that another run may time it."""
    gained = new_services(site, sid)
    if not gained:
        return False
    if then := _listed(run.entry.times.boots.get(sid)):
        return bool(new_among(gained, then))
    listed_in = _listed_in(site, sid)
    return listed_in is not None and run.folder < listed_in.folder


def _listed_in(site: Evidence, sid: str) -> SourceRun | None:
    return next((run for run in reversed(site.runs) if _listed(run.entry.times.boots.get(sid))), None)


def _listed(boot: Timed | None) -> set[str]:
    """Return what the guest had at that boot, even if its backup didn't; nothing if its units weren't read."""
    seen = (boot.services if boot else None) or Services()
    names = {*seen.running, *seen.stopped, *seen.newer, *seen.unseen, *seen.not_awaited}
    was_read = units_among(names) or containers_of("Docker", names)  # Docker is asked without systemd too
    return names.union(seen.failed_units) if was_read else set()

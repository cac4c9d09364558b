"""Remember where people have left guests before a fault moves or starts them. Afterwards no task would show that."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_pveha.clock import SECOND
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.attribution import as_before_faults, as_people_left_it, keep_place, started_again
from pytest_pveha.observe.state.snapshot import Snapshot, outline
from pytest_pveha.observe.state.started_at_boot import left_running, started_by_people
from pytest_pveha.record.kinds import Note
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import What

QUEUED = 3 * ha_timers.ROUND
"""Seconds for which HA may not have begun a migration that somebody has requested."""


def remember_peoples_changes(observer: Observer, found: Snapshot, guests: Mapping[str, GuestRow]) -> None:
    """Record the guests that people have moved, stopped or started, so that healing restores them as they are now.

    Args:
        guests: the cluster's guests as they were just read. If none has changed, the site isn't asked.

    Raises:
        SiteError: the site can't be seen.
    """
    present = observer.site.clock.now().utc / SECOND
    before = as_before_faults(observer, found)
    places = {sid: str(Placement(row.status, row.node)) for sid, row in guests.items() if sid in before.guests}
    unchanged = before.guests.items() & places.items()
    for at_rest in unchanged:
        observer.undisturbed_until[at_rest] = max(present - QUEUED, observer.undisturbed_until.get(at_rest, 0.0))
    if len(unchanged) == len(places):
        return
    if placed := _placed_anew(observer, found, before):
        rows = ", ".join(f"{sid} is {place}" for sid, place in placed.items())
        text = f"other people have changed guests, and healing keeps that: {rows}"
        Note(text, placed=placed, placed_at=present).write_to(observer.write)
        for sid, place in placed.items():
            keep_place(observer, sid, place, present)


def _placed_anew(observer: Observer, found: Snapshot, before: Snapshot) -> dict[str, str]:
    """Return the ``status@node`` of each guest that people have moved, stopped or started.

    HA keeps a guest where its new rule wants it, and no guest is paused after a reboot, so neither is among them.
    """
    now = outline(observer)
    left = as_people_left_it(observer, found, now).site
    sids = set(started_again(found, before, now))
    if sids:
        sids -= set(left_running(observer, before, now))
    sids.update(started_by_people(observer, before, now))
    for change, cause in observer.explained.items():
        sid = change.subject
        is_present = (change.before, change.after) == (before.guests.get(sid), now.guests.get(sid))
        if cause.task is None or not is_present or left.guests.get(sid) != change.after or sid in observer.requested:
            continue
        has_arrived = change.what == What.MOVED and _runs_where_ha_wants(now, sid)
        if has_arrived or change.what == What.STOPPED:
            sids.add(sid)
    return {sid: now.guests[sid] for sid in sorted(sids & now.guests.keys())}


def _runs_where_ha_wants(now: Snapshot, sid: str) -> bool:
    return Placement.of(now.guests.get(sid)) == Placement("running", Placement.of(now.services.get(sid)).node)

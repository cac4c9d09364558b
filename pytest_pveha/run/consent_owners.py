"""Find the guests for which the consent's ids and names were given, by earlier runs, proposals and the nodes' tasks."""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from itertools import takewhile, zip_longest
from pathlib import Path
from typing import Any, Final

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.inventory.selected_guests import is_single_guest, single_guests
from pytest_pveha.logbook.journal import Line, of_kind, parse
from pytest_pveha.logbook.kinds import OutlookLine, ProductionLine, RunOpen
from pytest_pveha.results.history import history
from pytest_pveha.run.consent_notes import ConsentNote, add_note, marks, read_notes, sources
from pytest_pveha.run.read_only import visited
from pytest_pveha.terms.consent_guests import DESTROYED, ConsentGuests, KnownGuest
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import REMOVALS

_Owners = dict[str, list[KnownGuest]]

_RESTORES: Final = ("qmrestore", "vzrestore")
_CREATIONS: Final = ("qmcreate", "vzcreate", *_RESTORES)
_OPENING_LINES: Final = 20
"""A journal has its outlook within so many lines."""
_LOOK_BACK: Final = 10
"""How many runs before a consent are asked about a guest, which may have been off during the last one."""


@dataclass(frozen=True)
class EarlierRun:
    """What a run with faults saw and was granted."""

    ended: datetime
    journal: Path

    @cached_property
    def _lines(self) -> list[Line]:
        with self.journal.open("rb") as file:
            opening = b"".join(file.readline() for _ in range(_OPENING_LINES))
        return parse(self.journal, opening, tolerant_tail=True)

    def holders(self, entry: str) -> list[KnownGuest]:
        """Return the running guests that had the entry's number or name."""
        guests = []
        for _, outlook in of_kind(self._lines, OutlookLine):
            guests += [KnownGuest(sid, guest.name, guest.identity) for sid, guest in outlook.guests.items()]
        return [guest for guest in guests if guest.matches(entry)]

    def owners(self, consent: Consent) -> _Owners | None:
        """Return the owners of its consent's entries; None if that was another consent, or it has recorded none."""
        _, opening = next(of_kind(self._lines, RunOpen))
        recorded = opening.consent_guests
        if recorded is None or recorded.get("not_before") != consent.not_before.timestamp():
            return None
        owners = {}
        for entry, guests in recorded["owners"].items():
            owners[entry] = [KnownGuest(*guest) for guest in guests] or self.holders(entry)
        return owners

    @property
    def granted_stops(self) -> Collection[str] | None:
        """The guests that it was allowed to stop; None if it doesn't say."""
        return next((line.granted_restarts for _, line in of_kind(self._lines, ProductionLine)), None)


def recorded_guests(inventory: InventoryFile) -> dict[str, Any] | None:
    """Return the consent's ids and names for the journal, so that the next run knows whom they stand for."""
    consent = inventory.written.consent
    if consent is None or not (entries := single_guests(consent)):
        return None
    owners = {entry: list[str]() for entry in entries} | inventory.consent_guests.owners_to_json()
    return {"not_before": consent.not_before.timestamp(), "owners": owners}


def with_consent_guests(inventory: InventoryFile, reports: Path) -> InventoryFile:
    """Return the inventory with a consent that allows only the guests that it was given for. Raises SiteError."""
    consent = inventory.written.consent
    if consent is None or not single_guests(consent):
        return inventory
    earlier = history(reports, inventory.name, inventory.model.cluster.name, simulated=inventory.simulated)
    runs = []
    for run in earlier.oldest_first:
        if run.identities:
            ended = datetime.fromisoformat(run.past.at)
            runs.append(EarlierRun(ended, reports / inventory.name / run.folder / "journal.jsonl"))
    notes = read_notes(inventory, reports)
    # only these inventories have their site read before the tests are known
    reads_guests = inventory.model.test_guests is not None or inventory.found is not None
    if not (runs or notes or reads_guests):
        return inventory
    with visited(inventory, probes=False) as site, one_pass(site.clock):
        return inventory.with_consent_guests(consent_guests(consent, runs, site, notes))


def note_proposal(inventory: InventoryFile, reports: Path, entries: Iterable[str], not_before: datetime) -> None:
    """Remember whom the ids and names among a proposed consent's entries stand for today, if the site tells."""
    unowned: _Owners = {entry: [] for entry in entries if is_single_guest(entry)}
    if not unowned:
        return
    with suppress(SiteError), visited(inventory, probes=False) as site:
        note = ConsentNote(
            cluster=inventory.model.cluster.name,
            simulated=inventory.simulated,
            at=LiveClock().utc().timestamp(),
            not_before=not_before.timestamp(),
            owners=ConsentGuests.of(unowned, _todays_guests(site, unowned)).owners,
            present=marks(inventory.written.consent),
        )
        add_note(inventory, reports, note)


def consent_guests(
    consent: Consent, runs: Sequence[EarlierRun], site: Site, notes: Sequence[ConsentNote] = ()
) -> ConsentGuests:
    """Return whom the consent's ids and names stand for on the site. ``runs`` and ``notes`` are oldest first."""
    entries = single_guests(consent)
    proposed = _proposed_owners(consent, notes, runs)
    under_consent = [run for run in runs if run.ended >= consent.not_before]
    # the last run may have had a consent of its own, as a single crash has
    recordings = (run.owners(consent) for run in reversed(under_consent or runs[-1:]))
    if (recorded := next((owners for owners in recordings if owners is not None), None)) is not None:
        # an entry that neither the last run nor a proposal had was written for today's guest
        owners = {entry: recorded.get(entry) or proposed.get(entry, []) for entry in entries}
        unseen = [entry for entry in entries if entry in recorded]
    elif under_consent:
        owners = {entry: proposed.get(entry) or _first_owners(consent, entry, under_consent) for entry in entries}
        unseen = [entry for entry in entries if not _first_holders(entry, under_consent)]
    else:
        owners = _last_owners(consent, runs[-_LOOK_BACK:], site) | proposed
        unseen = entries
    today = _todays_guests(site, owners)
    without_owner = [guest.sid for guest in today if guest.sid in unseen and not owners[guest.sid]]
    for sid in _reused(site, without_owner, since=consent.not_before):
        owners[sid] = [KnownGuest(sid, identity=DESTROYED)]
    return ConsentGuests.of(owners, today)


def _proposed_owners(consent: Consent, notes: Sequence[ConsentNote], runs: Sequence[EarlierRun]) -> _Owners:
    """Return the guests for which the entries were proposed.

    A consent with another begin may have been written by hand, for a new guest that a run has seen since.
    """
    owners = {}
    for entry, note in sources(consent, notes).items():
        later_runs = [run for run in runs[-_LOOK_BACK:] if run.ended.timestamp() > note.at]
        seen_since = _first_holders(entry, reversed(later_runs))
        is_outdated = bool(ConsentGuests.of({entry: note.owners[entry]}, seen_since).strangers)
        if note.has_begin_of(consent) or not is_outdated:
            owners[entry] = list(note.owners[entry])
    return owners


def _last_owners(consent: Consent, runs: Sequence[EarlierRun], site: Site) -> _Owners:
    """Return each entry's last holders in these runs before the consent, unless another came before it began."""
    owners = {entry: _first_holders(entry, reversed(runs)) for entry in single_guests(consent)}
    if not runs:
        return owners
    for stranger in ConsentGuests.of(owners, _todays_guests(site, owners)).strangers:
        arrival = _arrival(site, stranger.guest.sid, since=runs[0].ended)
        if arrival is not None and arrival <= consent.not_before.timestamp():  # so the consent was given for it
            owners[stranger.entry] = []
    return owners


def _reused(site: Site, sids: Sequence[str], since: datetime) -> list[str]:
    """Return the ids whose guest was destroyed since then and not restored, as far as the nodes' tasks tell."""
    if not sids:
        return []
    tasks = []
    for node in site.cluster.online_nodes():
        with suppress(SiteError):  # the readiness checks report a node that doesn't respond
            tasks += [task for task in site.cluster.node_tasks(node, since.timestamp()) if not task.error]
    tasks.sort(key=lambda task: (task.began, task.type not in REMOVALS))
    reused = []
    for sid in sids:
        number = GuestId.of(sid).number
        types = [task.type for task in tasks if task.id == number]
        if any(first in REMOVALS and then not in _RESTORES for first, then in zip_longest(types, types[1:])):
            reused.append(sid)
    return reused


def _first_owners(consent: Consent, entry: str, runs: Sequence[EarlierRun]) -> list[KnownGuest]:
    """Return the entry's first holders in runs that have recorded no owners. A stop may have been allowed later."""
    with_known_stops = [run for run in runs if run.granted_stops is not None]
    if not with_known_stops or entry not in (*consent.clean_stops, *consent.stops_for_memory, *consent.restart_once):
        return _first_holders(entry, runs)
    for run in with_known_stops:
        if owners := [guest for guest in run.holders(entry) if guest.sid in (run.granted_stops or ())]:
            return owners
    return []


def _first_holders(entry: str, runs: Iterable[EarlierRun]) -> list[KnownGuest]:
    return next((holders for run in runs if (holders := run.holders(entry))), [])


def _todays_guests(site: Site, owners: _Owners) -> list[KnownGuest]:
    """Return the guests that have an entry's number or name, or the number of an owner."""
    rows = site.cluster.guests()
    online = site.cluster.online_nodes()
    former_ids = {owner.sid for guests in owners.values() for owner in guests}
    guests = [KnownGuest(sid, row.name) for sid, row in sorted(rows.items()) if not row.template]
    guests = [guest for guest in guests if guest.sid in former_ids or any(map(guest.matches, owners))]
    readable = {guest.sid: rows[guest.sid].node for guest in guests if rows[guest.sid].node in online}
    identities = {sid: hardware.system.identity for sid, hardware in site.cluster.hardware_of(readable).items()}
    return [guest._replace(identity=identities.get(guest.sid, "")) for guest in guests]


def _arrival(site: Site, sid: str, since: datetime) -> int | None:
    """Return when today's guest got its number (epoch s), by the nodes' tasks; None if they don't tell."""
    tasks = []
    for node in site.cluster.online_nodes():
        tasks += [task for task in site.cluster.guest_tasks(sid, node, since.timestamp()) if not task.error]
    tasks.sort(key=lambda task: task.began, reverse=True)
    for task in tasks:
        if task.type in _CREATIONS:
            return task.began
        if task.type in REMOVALS:
            break
    # a clone's task has its original's number, so the guest's first task of its own stands for it
    its_own = list(takewhile(lambda task: task.type not in REMOVALS, tasks))
    first = its_own[-1:] or tasks[:1]
    return first[0].began if first else None

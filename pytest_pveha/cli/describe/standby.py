"""Propose a standby's inventory if a storage has backups of guests that live elsewhere."""

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.guest_blocks import GOLD
from pytest_pveha.cli.describe.interview import Person
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.storage_blocks import COPIES, free_range
from pytest_pveha.handles.backup.backups import Backup
from pytest_pveha.handles.backup.restored_guests import RestoredGuests
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, PBS, Defined, Storages
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.guest_id import GuestId

WEEK = 7 * 86400
_ABOUT_HA = ("guests", "storages", "replication", "backup", "objectives")
"""The blocks of a draft that are about the cluster's own guests."""


@dataclass(frozen=True, slots=True)
class _Found:
    """A guest that lives elsewhere."""

    newest: Backup
    name: str
    is_template: bool = False


def propose_standby(source: Source, draft: Draft, person: Person | None) -> bool:
    """Turn the draft into that of a standby, which restores another site's backups, and return whether it is one.

    That needs backups of guests that this cluster lacks, and the user's yes. A new cluster may also see the backups of
    the one that it replaces, so without a person to ask only a single node counts as a standby.
    """
    by_storage = _foreign_backups(source, draft)  # storage → guest → its newest backup there
    if not by_storage:
        return False
    guests = counted(len({sid for on_storage in by_storage.values() for sid in on_storage}), "guest")
    observation = f"Storage {' and '.join(by_storage)} has backups of {guests} that this cluster doesn't have."
    if person is None and len(draft.get("nodes")) > 1:
        draft.note("standby", line=f"{observation} If it is their standby, run `pveha init` with questions.")
        return False
    if person is not None and not person.confirm(f"{observation} Is this inventory for taking them over as a standby?"):
        return False
    _drop_ha(draft)
    ignored_storages = _strays(source, by_storage)
    ignored_storages += _other_copies(
        {name: on_storage for name, on_storage in by_storage.items() if name not in ignored_storages}, person
    )
    by_sid: dict[str, _Found] = {}
    for storage, on_storage in by_storage.items():
        if storage not in ignored_storages:
            by_sid |= on_storage
    by_vmid = {sid: by_sid[sid] for sid in sorted(by_sid, key=lambda sid: GuestId.of(sid).vmid)}
    _put_standby(source, draft, by_vmid, ignored_storages)
    if person is not None and (name := person.ask("What do you call the site on which they run?")):
        draft.put("standby", "first_site", value=name)
    return True


def _foreign_backups(source: Source, draft: Draft) -> dict[str, dict[str, _Found]]:
    """Return storage → guest → backup for the storages with backups of another cluster's guests, not only templates."""
    nodes = list(draft.get("nodes"))
    stored = dict[str, dict[str, _Found]]()
    for storage in source.storages.values():
        if not storage.takes_backups:
            continue
        with suppress(SiteError):  # a storage that is offline must not hide the others
            # the list is newest first, so reversing it keeps each guest's newest backup
            newest = {backup.sid: backup for backup in reversed(Storages(source.api).backups_on(storage, nodes, ()))}
            foreign = [backup for backup in newest.values() if _is_of_unknown_guest(source, backup)]
            if not _is_fed_from_elsewhere(source, storage, foreign):  # they may be of this cluster's retired guests
                continue
            node = next(filter(storage.on, nodes))
            found = {sid: guest for sid, backup in newest.items() if (guest := _guest(source, backup, node))}
            if not all(guest.is_template for guest in found.values()):
                stored[storage.name] = found
    return stored


def _strays(source: Source, stored: dict[str, dict[str, _Found]]) -> list[str]:
    """Return the storages whose vzdump files are only leftovers beside the backups on a backup server.

    That is so if a server has one of their guests too, and at least twice as many guests. ``stored`` has each storage's
    backups by guest.
    """
    servers = [name for name in stored if source.storages[name].type == PBS]

    def is_stray(files: dict[str, _Found]) -> bool:
        return any(files.keys() & stored[name].keys() and 2 * len(files) <= len(stored[name]) for name in servers)

    return [name for name, there in stored.items() if name not in servers and is_stray(there)]


def _other_copies(stored: dict[str, dict[str, _Found]], person: Person | None) -> list[str]:
    """Of storages with backups of the same guests, return all but the standby's own, which the user may name.

    One may be the first site's server, which has new backups even if the sync is dead. So by default, the one whose
    newest backup is oldest counts as the standby's.
    """
    copies = Counter(sid for there in stored.values() for sid in there)
    rivals = [name for name, there in stored.items() if any(copies[sid] > 1 for sid in there)]
    if not rivals:
        return []
    own = min(rivals, key=lambda name: max(guest.newest.taken for guest in stored[name].values()))
    question = f"{' and '.join(rivals)} have backups of the same guests. Which storage outlives the first site?"
    if person is not None and (answer := person.ask(question, own)) in rivals:
        own = answer
    return [name for name in rivals if name != own]


def _is_of_unknown_guest(source: Source, backup: Backup) -> bool:
    return backup.sid not in source.cluster.guests(source.deadline())


def _is_fed_from_elsewhere(source: Source, storage: Defined, unknown: list[Backup]) -> bool:
    """Return whether these backups of unknown guests are more than what the cluster's retired guests have left."""
    if not unknown:
        return False
    if any(source.clock.now().utc / SECOND - backup.taken < WEEK for backup in unknown):
        return True
    return storage.type == PBS and all(job.storage != storage.name for job in source.cluster.backup_jobs(idle=True))


def _guest(source: Source, backup: Backup, node: str) -> _Found | None:
    """Return the backup's guest; None if it is, or may be, the cluster's own guest with that number."""
    try:
        contents = Storages(source.api).backups(backup.storage).contents(backup, node, source.deadline())
    except SiteError:  # the checks will say why, such as a missing key
        return _Found(backup, "") if _is_of_unknown_guest(source, backup) else None
    if row := source.cluster.guests(source.deadline()).get(backup.sid):
        local_settings = RestoredGuests(source.api).settings(backup.sid, row.node, source.deadline())
        if not contents.is_of_another_site(local_settings or {}):
            return None
    return _Found(backup, contents.name, contents.is_template)


def _drop_ha(draft: Draft) -> None:
    """Remove what only the tests of HA need."""
    for block in _ABOUT_HA:
        draft.data.pop(block, None)
    for node in draft.get("nodes").values():
        node.pop("bmc", None)
    for marks in (draft.guesses, draft.notes, draft.unread):
        for where in [where for where in marks if where[0] in _ABOUT_HA or "bmc" in where]:
            del marks[where]


def _still_backed_up(guests: dict[str, _Found]) -> dict[str, _Found]:
    """Return the guests, without templates, whose newest backup is less than a week older than the newest of all."""
    startable = {sid: guest for sid, guest in guests.items() if not guest.is_template}
    latest = max(guest.newest.taken for guest in startable.values())
    return {sid: guest for sid, guest in startable.items() if latest - guest.newest.taken < WEEK}


def _put_standby(source: Source, draft: Draft, guests: dict[str, _Found], ignored_storages: list[str]) -> None:
    """Put the standby's objectives, storages and guests into the draft. Templates and retired guests are left out."""
    if "standby" not in (name := draft.get("site", "name")):  # the runs of its HA tests have a folder of their own
        draft.put("site", "name", value=f"{name}-standby")
    promise = {"rto": "4 h", "rpo": "48 h"}
    draft.put("objectives", "tiers", GOLD, value=promise, guess="what you promise if the first site is lost")
    current = _still_backed_up(guests)
    storages = [guest.newest.storage for guest in current.values()]
    usual = max(storages, key=storages.count)
    doubt = f", but {' or '.join(ignored_storages)} may be that copy" if ignored_storages else ""
    draft.put("backup", "storage", value=usual, guess=f"it must be a copy that outlives the first site{doubt}")
    vmids_for_copies = free_range(source, 9000, max(COPIES, len(current)), [GuestId.of(sid).vmid for sid in guests])
    draft.put("backup", "restore", "ids", value=vmids_for_copies, guess="free numbers")
    draft.put("backup", "restore", "storage", value=_largest(source, draft), guess="it has the most free space")
    draft.note("backup", "restore", line='to check an application, add guests: {"vm:101": {command: [PROGRAM]}}')
    for sid, guest in current.items():
        keys = {
            "name": guest.name,
            "tier": GOLD,
            "storage": guest.newest.storage if guest.newest.storage != usual else "",
        }
        draft.put("standby", "guests", sid, value={key: value for key, value in keys.items() if value})
    draft.note("standby", line='to take DNS or a domain controller over first, add order: ["vm:101"]')
    draft.guesses["standby", "guests"] = "give each guest its tier, or move it to `left_out`"
    if retired := [sid for sid in guests if sid not in current]:
        draft.put("standby", "left_out", value=retired, guess="they are templates, or their backups have stopped")


def _largest(source: Source, draft: Draft) -> str:
    """Return the storage with the most free space, preferring those that take both VMs and containers."""
    free: dict[str, int] = {}
    with draft.reading("backup", "restore", "storage"):
        states = Storages(source.api).found(next(iter(draft.get("nodes"))), source.deadline())
        free = {name: state.total - state.used for name, state in states.items()}
    fitting = [storage for storage in source.storages.values() if storage.allocates]
    best = max(
        fitting, key=lambda candidate: (candidate.content >= HOLDS_GUESTS, free.get(candidate.name, 0)), default=None
    )
    return best.name if best else "local-lvm"

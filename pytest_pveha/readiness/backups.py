"""Checks of the backups. ``-m readiness`` runs them; they don't block other tests."""

from __future__ import annotations

from ipaddress import ip_address

from pytest_pveha.clock import READ, SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.backup.backups import NOT_OWNER, WRONG_KEY, Backups
from pytest_pveha.handles.backup.pbs import AUDIT, may_restore
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.backups import Listed, listed_on, newest_backups
from pytest_pveha.readiness.check import Check, by_subject, check
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import Finding, define

HOUR = 3600.0
_RESOLVED = 10.0
NOT_VERIFIED = "Proxmox VE doesn't verify vzdump files, so only a restore shows that one can be read"

NO_BACKUP = define(
    "no-backup",
    "{subject} has no backup",
    "Add it to a backup job (Datacenter, Backup), and run that job once",
    "warning",
)
FOREIGN = define(
    "backup-of-another-guest",
    "the newest backup with the number of {subject} is another guest's",
    "If two clusters share the storage, give each its own namespace or folder: they prune each other's backups. If the "
    "number was used before, back up {subject} now",
    "warning",
)
DAMAGED = define(
    "backup-damaged",
    "the newest backup of {subject} failed its verification",
    "Make a new backup of {subject} now, and check the disks of the backup server",
)
UNVERIFIED = define(
    "backup-verified",
    "the backup that was restored had never been verified",
    "Add a verify job to the datastore on the backup server, or switch on “Verify New Snapshots” there",
    "warning",
)
UNVERIFIABLE = define(
    "backups-unverifiable",
    "the backups are vzdump files, and only a restore shows that one can be read",
    "Let the tests restore them regularly (`backup.restore` in the inventory), or use Proxmox Backup Server with a "
    "verify job",
    "warning",
)
PLACE_UNKNOWN = define(
    "backup-place-unknown",
    "we can't tell whether the backups would outlive the cluster",
    "Make sure that they are stored or copied outside of the cluster. For a backup server, then set "
    "`backup.pbs.confirmed_outside` in the inventory",
    "warning",
)


def protected(observer: Observer) -> list[Guest]:
    """Return the guests of the inventory that must be backed up."""
    tiers = observer.site.backups.block.tiers if observer.site.backups is not None else ()
    return [guest for guest in observer.site.guests if not tiers or guest.tier in tiers]


@check(
    "backups-recent",
    "Every protected guest has a recent backup",
    "Look for failed or missing runs of the guest's backup job (Datacenter, Backup), then run the job",
    short="Recent backups",
    headline="the newest backup of {subject} is {hours:.1f} h old, and the limit is {limit:duration}",
    level="warning",
    about="backups",
)
def _recent(observer: Observer) -> Answer:
    seen = _of_protected(observer)
    newest, now, limit = seen.newest, observer.site.clock.now().utc / SECOND, _own(observer).block.max_age
    old = [
        _recent.code(guest.sid, hours=round(age / HOUR, 1), limit=limit)
        for guest in protected(observer)
        if guest.sid in newest and (age := now - newest[guest.sid].taken) > limit
    ]
    absent, hidden = seen.missing(guest.sid for guest in protected(observer))
    old = [
        _recent.code.unknown(
            f"we can't tell whether {one.subject} has a recent backup", one.subject, f"{one.text}; {why}"
        )
        if (why := seen.hiding([one.subject]))
        else one
        for one in old
    ]
    good = yes(f"{counted(len(protected(observer)), 'guest')}, none older than {limit / HOUR:g} h")
    foreign = [FOREIGN(sid, backup.volume) for sid, backup in sorted(seen.foreign.items())]
    doubt = hidden or min(seen.unsure.values(), default="")
    return unless([*map(NO_BACKUP, absent), *old, *foreign], cant_tell(doubt) if doubt else good)


@check(
    "backups-whole",
    "The backups of protected guests include every disk",
    "Set `backup=1` on the disk (a container's mount points are left out by default)",
    short="Complete backups",
    headline="the backups of {subject} leave out a disk",
    level="warning",
    about="backups",
)
def _whole(observer: Observer) -> Answer:
    """A backup without a disk is listed, verified and restored like any other, but the restored guest lacks the
    disk."""
    site = observer.site
    rows = site.cluster.guests()
    left_out = []
    for guest in protected(observer):
        if guest.sid not in rows:
            return cant_tell(f"{guest.sid} is not shown by the API")
        drives = site.cluster.hardware(guest.sid, rows[guest.sid].node).drives
        left_out += [
            (guest.sid, f"{drive.key} ({drive.volume})") for drive in drives if not (drive.backed_up or drive.medium)
        ]
    good = yes(f"every disk of {counted(len(protected(observer)), 'guest')} is included in the backups")
    return unless(by_subject(_whole.code, left_out), good)


@check(
    "backups-verified",
    "Every protected guest's newest backup was verified",
    "Schedule a verify job on the backup server after the backup job, or switch on “Verify New Snapshots” for the "
    "datastore",
    short="Verified backups",
    headline="the newest backup of {subject} hasn't been verified",
    level="warning",
    about="backups",
)
def _verified(observer: Observer) -> Answer:
    seen = _of_protected(observer)
    mine = [seen.newest[guest.sid] for guest in protected(observer) if guest.sid in seen.newest]
    found = [found for backup in mine if not backup.is_file for found in _verification(backup.sid, backup.verification)]
    if found:
        return wrong(*found)
    if hidden := _hidden(observer, seen):
        return cant_tell(hidden)
    if not protected(observer):
        return yes("no guest must be backed up")
    if not mine:
        return Answer("not_there", "there is no backup of a protected guest")
    if all(backup.is_file for backup in mine):
        return wrong(UNVERIFIABLE())
    return yes(f"the newest backups of {counted(len(mine), 'guest')} were verified")


def _verification(sid: str, state: str | None) -> list[Finding]:
    """Return what is wrong with a guest whose newest backup has this verification state."""
    if state == "ok":
        return []
    return [DAMAGED(sid) if state == "failed" else _verified.code(sid, f"its state is {state}" if state else "")]


@check(
    "restore-key",
    "The key of encrypted backups is there",
    "Put the key back into /etc/pve/priv/storage/STORAGE.enc, and keep a copy outside of the cluster",
    short="Backup key",
    headline="the backups are encrypted, and a node lacks the key to restore them",
    about="backups",
)
def _key(observer: Observer) -> Answer:
    site, seen = observer.site, _of_protected(observer)
    if not (encrypted := sorted({backup.storage for backup in seen.newest.values() if backup.key})):
        if hidden := _hidden(observer, seen):
            return cant_tell(hidden)
        return yes("no backup is encrypted, so none needs a key")
    without = [
        f"{node.name} for {storage}"
        for storage in encrypted
        for node in site.nodes
        if not site.storages.backups(storage).key_on(node)
    ]
    if without:
        return no(f"there is no key on {', '.join(without)}")
    if other := sorted(seen.newest[sid].volume for sid, why in seen.unsure.items() if WRONG_KEY in why):
        return no(f"the cluster has another key than that of {', '.join(other)}")
    return yes("every node has the key; only the key's owner knows whether a copy exists elsewhere")


@check(
    "ha-guests-backed-up",
    "No HA guest is without a backup",
    "Add the guest to a backup job (Datacenter, Backup)",
    short="HA guests backed up",
    headline="{subject} is important enough for HA, but has no backup",
    level="warning",
    about="backups",
)
def covered(observer: Observer) -> Answer:
    """Every guest that HA manages, in the inventory or not, has a backup. This needs no block ``backup``."""
    if not (managed := sorted(observer.site.cluster.wanted())):
        return yes("no guest is under HA")
    seen = newest_backups(observer.site, managed)
    absent, hidden = seen.missing(managed)
    doubt = hidden or min(seen.unsure.values(), default="")
    good = yes(f"{len(managed)} HA guests, each backed up")
    return unless(
        (covered.code(sid, "no storage of the cluster has one") for sid in absent),
        cant_tell(doubt) if doubt else good,
    )


@check(
    "backup-server-outside",
    "The backup server isn't a guest of the cluster that it protects",
    "Move the backup server to a machine of its own, or sync its datastore to a second server outside of the cluster",
    short="Backup server location",
    headline="the backup server is a guest of the cluster that it protects, so both may be lost together",
    level="warning",
    about="backups",
)
def outside(observer: Observer) -> Answer:
    """Identify the backup server by the MAC address that the nodes see for it on the network."""
    site, deadline = observer.site, observer.site.clock.deadline
    assert site.backups is not None
    storage = site.backups.storage()
    if not (server := storage.get("server", "")):
        where = f"storage {site.backups.block.storage} (type {storage.get('type', 'unknown')})"
        return wrong(PLACE_UNKNOWN("", f"{where} names no server"))
    guests = site.cluster.guests()
    named = sorted(sid for sid, row in guests.items() if row.name and row.name == server.partition(".")[0])
    online = site.cluster.membership().online
    # a removed node may have left its guests' files behind (/etc/pve/nodes), and no node answers for them
    asked = {sid: row for sid, row in guests.items() if online.get(row.node)}
    macs = site.cluster.guest_identities(lambda: deadline(READ), asked)
    seen: set[str] = set()
    for node in site.nodes:
        seen |= _neighbour(observer, node.name, server)
    inside = sorted({macs[mac] for mac in seen if mac in macs} | set(named))
    if inside:
        return no(f"{server} is {', '.join(inside)}")
    if seen:
        return yes(f"the backup server ({server}) isn't a guest of this cluster")
    pbs = site.backups.block.pbs
    if pbs is not None and pbs.confirmed_outside:
        return yes(f"confirmed by {pbs.confirmed_outside}")
    return wrong(PLACE_UNKNOWN("", f"no node has {server} as a neighbour, so we can't identify it"))


def _neighbour(observer: Observer, node: str, server: str) -> set[str]:
    """Return the MAC addresses that the node's network has for the server (ip-neighbour(8))."""
    try:
        ip_address(server)
    except ValueError:
        return set()
    try:
        output = observer.site.nodes[node].command(
            observer.site.clock.deadline(_RESOLVED), "ip", "neigh", "show", "to", server
        )
    except SiteError:
        return set()
    words = output.split()
    return {words[at + 1].lower() for at, word in enumerate(words[:-1]) if word == "lladdr"}


def _of_protected(observer: Observer) -> Listed:
    return newest_backups(observer.site, (guest.sid for guest in protected(observer)))


def _own(observer: Observer) -> Backups:
    if observer.site.backups is None:
        raise SiteError("the inventory has no block backup")
    return observer.site.backups


def _hidden(observer: Observer, seen: Listed) -> str:
    """Return why some protected guests may have backups that aren't listed; empty if none can."""
    return seen.missing(guest.sid for guest in protected(observer))[1]


@check(
    "backup-server-agrees",
    "The backup server has the backups that PVE lists, verified and with the right owner",
    "Compare `pvesm list STORAGE` with the datastore's content; correct a wrong owner with `proxmox-backup-client "
    "change-owner`",
    short="Backup server's view",
    headline="the cluster couldn't restore the newest backup of {subject} from the backup server",
    about="backup server",
)
def server_agrees(observer: Observer) -> Answer:
    """The server itself has the newest backups that PVE lists, verified, and owned by the cluster's user."""
    site = observer.site
    if site.pbs is None:
        return cant_tell("the inventory doesn't say how to reach the backup server; add backup.pbs")
    if AUDIT not in site.pbs.rights():
        return cant_tell(f"our token has no {AUDIT} there, so the server lists only the token's own backups")
    backups = _own(observer)
    seen = listed_on(site, backups, [guest.sid for guest in protected(observer)])
    owner = backups.storage().get("username", "")
    there = {(copy.sid, copy.taken): copy for copy in site.pbs.snapshots()}
    absent, hidden = _of_protected(observer).missing(guest.sid for guest in protected(observer))
    found = [NO_BACKUP(sid) for sid in absent]
    for guest in protected(observer):
        if (mine := seen.newest.get(guest.sid)) is None:
            continue
        snapshot = there.get((mine.sid, mine.taken))
        if snapshot is None:
            found.append(server_agrees.code(mine.sid, f"{mine.volume} is not in datastore {site.pbs.datastore}"))
            continue
        found += _verification(mine.sid, snapshot.verification)
        # a user with Datastore.Read opens the backups of every owner
        if owner and not may_restore(owner, snapshot.owner) and NOT_OWNER in seen.unsure.get(mine.sid, ""):
            found.append(server_agrees.code(mine.sid, f"it belongs to {snapshot.owner}, and the cluster uses {owner}"))
    if hidden:
        found.append(server_agrees.code.unknown(hidden))
    return unless(found, yes(f"the newest backups of {counted(len(protected(observer)), 'guest')}"))


def verified(guest: Guest) -> Check:
    """Return the check that this guest's newest backup was verified."""

    def ask(observer: Observer) -> Answer:
        seen = newest_backups(observer.site, [guest.sid])
        if guest.sid not in (newest := seen.newest):
            hidden = seen.hiding([guest.sid])
            return cant_tell(hidden) if hidden else wrong(NO_BACKUP(guest.sid))
        if newest[guest.sid].is_file:
            return Answer("not_there", NOT_VERIFIED)
        volume, state = newest[guest.sid].volume, newest[guest.sid].verification
        if state == "ok":
            return yes(f"{volume}: ok")
        if state != "failed" and guest.content_file:
            return Answer("not_there", "the run has just made this backup, and compares its content itself")
        return wrong((DAMAGED if state == "failed" else UNVERIFIED)(guest.sid, volume))

    return Check.of(UNVERIFIED, "Backup verified", "The newest backup was verified", ask)


# Copies of the first release's suites import these names.
BACKUP_CHECKS = (_recent, _whole, _verified, _key, covered, outside)
SERVER_CHECK = server_agrees

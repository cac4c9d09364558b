"""Checks of the backups. ``-m readiness`` runs them; they don't block other tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from itertools import chain

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.backups import Backup, Backups, unseen
from pytest_pveha.handles.guest import Guest
from pytest_pveha.handles.pbs import AUDIT, may_restore
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.readiness.check import Check, check

HOUR = 3600.0
_RESOLVED = 10.0
NOT_VERIFIED = "Proxmox VE doesn't verify vzdump files, so only a restore shows that one can be read"


def protected(observer: Observer) -> list[Guest]:
    """Return the guests of the inventory that must be backed up."""
    tiers = observer.site.backups.block.tiers if observer.site.backups is not None else ()
    return [guest for guest in observer.site.guests if not tiers or guest.tier in tiers]


@check("backups-recent", "Every protected guest has a recent backup", "look at the backup jobs' tasks", about="backups")
def _recent(observer: Observer) -> Answer:
    backups, newest = _newest(observer)
    now = observer.site.clock.now().utc / 1e9
    old, missing = [], []
    for guest in protected(observer):
        if guest.sid not in newest:
            missing.append(guest.sid)
        elif (hours := (now - newest[guest.sid].taken) / HOUR) > backups.block.max_age / HOUR:
            old.append(f"{guest.sid} {hours:.1f} h")
    hidden = backups.hidden(missing, observer.site.clock.deadline(READ))
    absent = [sid for sid in missing if sid not in hidden]
    if old or absent:
        return no("; ".join([*(f"no backup of {sid}" for sid in absent), *old]))
    if hidden:
        return cant_tell(unseen(hidden))
    return yes(f"{len(protected(observer))} guests, none older than {backups.block.max_age / HOUR:g} h")


@check(
    "backups-whole",
    "The backups of protected guests include every disk",
    "set `backup=1` on it (a container's mount points are excluded by default)",
    about="backups",
)
def _whole(observer: Observer) -> Answer:
    """A backup without a disk is listed, verified and restored like any other, but the restored guest lacks the
    disk."""
    site, deadline = observer.site, observer.site.clock.deadline
    rows = site.cluster.guests(deadline(READ))
    left_out = []
    for guest in protected(observer):
        if guest.sid not in rows:
            return cant_tell(f"{guest.sid} is not shown by the API")
        drives = site.cluster.hardware(guest.sid, rows[guest.sid].node, deadline(READ)).drives
        left_out += [
            f"{guest.sid} {drive.key} ({drive.volume})" for drive in drives if not (drive.backed_up or drive.medium)
        ]
    if left_out:
        return no(f"left out of every backup: {', '.join(left_out)}")
    return yes(f"every disk of {len(protected(observer))} guests is included in their backups")


@check("backups-verified", "Every protected guest's newest backup was verified", "make a verify job", about="backups")
def _verified(observer: Observer) -> Answer:
    backups, newest = _newest(observer)
    mine = [newest[guest.sid] for guest in protected(observer) if guest.sid in newest]
    wrong = [
        f"the newest backup of {backup.sid} "
        + (f"{backup.verification} its verification" if backup.verification else "was never verified")
        for backup in mine
        if backup.verification != "ok" and not backup.is_file
    ]
    if wrong:
        return no("; ".join(wrong))
    if hidden := _hidden(observer, backups, newest):
        return cant_tell(hidden)
    if not mine:
        return cant_tell("there is no backup of a protected guest")
    if all(backup.is_file for backup in mine):
        return Answer("not_there", NOT_VERIFIED)
    return yes(f"the newest backups of {len(mine)} guests were verified")


@check("restore-key", "The key of encrypted backups is there", "keep it off the cluster, too", about="backups")
def _key(observer: Observer) -> Answer:
    backups, newest = _newest(observer)
    if not any(backup.key for backup in newest.values()):
        if hidden := _hidden(observer, backups, newest):
            return cant_tell(hidden)
        return yes("no backup is encrypted, so none needs a key")
    without = [
        node.name for node in observer.site.nodes if not backups.key_on(node, observer.site.clock.deadline(READ))
    ]
    if without:
        return no(f"backups are encrypted, and there is no key on {', '.join(without)}")
    return yes("every node has the key; only the key's owner knows whether a copy exists elsewhere")


@check("ha-guests-backed-up", "No HA guest is without a backup", "add it to a backup job", about="backups")
def _covered(observer: Observer) -> Answer:
    """Every guest that HA manages, in the inventory or not, has a backup."""
    backups, newest = _newest(observer)
    managed = observer.site.cluster.ha_rules(observer.site.clock.deadline(READ)).resources
    bare = sorted(set(managed) - newest.keys())
    hidden = backups.hidden(bare, observer.site.clock.deadline(READ))
    if absent := [sid for sid in bare if sid not in hidden]:
        return no(f"no backup at all of {', '.join(absent)}")
    return cant_tell(unseen(hidden)) if hidden else yes(f"{len(managed)} HA guests, each backed up")


@check(
    "backup-server-outside",
    "The backup server isn't a guest of the cluster that it protects",
    "move it out",
    about="backups",
)
def outside(observer: Observer) -> Answer:
    """Identify the backup server by the MAC address that the nodes see for it on the network."""
    site, deadline = observer.site, observer.site.clock.deadline
    assert site.backups is not None
    storage = site.backups.storage(deadline(READ))
    if not (server := storage.get("server", "")):
        where = f"storage {site.backups.block.storage} (type {storage.get('type', 'unknown')})"
        return Answer("not_there", f"{where} names no server, so its files may not outlive the cluster")
    guests = site.cluster.guests(deadline(READ))
    named = sorted(sid for sid, row in guests.items() if row.name and row.name == server.partition(".")[0])
    online = site.cluster.membership(deadline(READ)).online
    # a removed node may have left its guests' files behind (/etc/pve/nodes), and no node answers for them
    asked = {sid: row for sid, row in guests.items() if online.get(row.node)}
    macs = site.cluster.guest_identities(lambda: deadline(READ), asked)
    seen: set[str] = set()
    for node in site.nodes:
        seen |= _neighbour(observer, node.name, server)
    inside = sorted({macs[mac] for mac in seen if mac in macs} | set(named))
    if inside:
        return no(
            f"the backup server ({server}) is {', '.join(inside)}, a guest of this cluster, so both are lost together"
        )
    if seen:
        return yes(f"the backup server ({server}) isn't a guest of this cluster")
    pbs = site.backups.block.pbs
    if pbs is not None and pbs.confirmed_outside:
        return yes(f"confirmed by {pbs.confirmed_outside}")
    return cant_tell(
        f"no node has {server} as a neighbour, so we can't identify it; find out, then set backup.pbs.confirmed_outside"
    )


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


def _newest(observer: Observer) -> tuple[Backups, dict[str, Backup]]:
    """Return each guest's newest backup."""
    backups = observer.site.backups
    if backups is None:
        raise SiteError("the inventory has no block backup")
    newest: dict[str, Backup] = {}
    for backup in _every(observer, backups):
        newest.setdefault(backup.sid, backup)
    return backups, newest


def _hidden(observer: Observer, backups: Backups, newest: Mapping[str, Backup]) -> str:
    """Return why our token can't see the backups of some protected guests; empty if it sees all."""
    missing = [guest.sid for guest in protected(observer) if guest.sid not in newest]
    hidden = backups.hidden(missing, observer.site.clock.deadline(READ))
    return unseen(hidden) if hidden else ""


def _every(observer: Observer, backups: Backups) -> Iterable[Backup]:
    """Return the list of the first node that answers; if each node has its own backups, those of all, newest first."""
    site = observer.site
    if not backups.shared(site.clock.deadline(READ)):
        storage = site.storages.defined(site.clock.deadline(READ))[backups.block.storage]
        lists = [backups.every(node, site.clock.deadline(READ)) for node in site.nodes.names if storage.on(node)]
        return sorted(chain(*lists), key=lambda backup: -backup.taken)
    trouble: SiteError | None = None
    for node in observer.site.nodes.names:
        try:
            return backups.every(node, observer.site.clock.deadline(READ))
        except SiteError as error:
            trouble = error
    raise trouble or SiteError("there is no node")


@check(
    "backup-server-agrees",
    "The backup server has the backups that PVE lists, verified and with the right owner",
    "compare both",
    about="backup server",
)
def server_agrees(observer: Observer) -> Answer:
    """The server itself has the newest backups that PVE lists, verified, and owned by the cluster's user."""
    site = observer.site
    if site.pbs is None:
        return cant_tell("the inventory doesn't say how to reach the backup server; add backup.pbs")
    if AUDIT not in site.pbs.rights(site.clock.deadline(READ)):
        return cant_tell(f"our token has no {AUDIT} there, so the server lists only the token's own backups")
    backups, newest = _newest(observer)
    owner = backups.storage(site.clock.deadline(READ)).get("username", "")
    there = {(copy.sid, copy.taken): copy for copy in site.pbs.snapshots(site.clock.deadline(READ))}
    missing = [guest.sid for guest in protected(observer) if guest.sid not in newest]
    hidden = backups.hidden(missing, site.clock.deadline(READ))
    wrong = [f"no backup of {sid}" for sid in missing if sid not in hidden]
    for guest in protected(observer):
        if (mine := newest.get(guest.sid)) is None:
            continue
        snapshot = there.get((mine.sid, mine.taken))
        if snapshot is None:
            wrong.append(f"{mine.volume} is not in datastore {site.pbs.datastore}")
            continue
        if snapshot.verification != "ok":
            wrong.append(f"{mine.sid}: {snapshot.verification or 'never verified'}")
        if owner and not may_restore(owner, snapshot.owner):
            wrong.append(f"{mine.sid} belongs to {snapshot.owner}, and the cluster uses {owner}")
    if wrong:
        return no("; ".join(wrong))
    return cant_tell(unseen(hidden)) if hidden else yes(f"the newest backups of {len(protected(observer))} guests")


def verified(guest: Guest) -> Check:
    """Return the check that this guest's newest backup was verified."""

    def ask(observer: Observer) -> Answer:
        backups, newest = _newest(observer)
        if guest.sid not in newest:
            hidden = backups.hidden([guest.sid], observer.site.clock.deadline(READ))
            return cant_tell(unseen(hidden)) if hidden else no(f"there is no backup of {guest.sid}")
        if newest[guest.sid].is_file:
            return Answer("not_there", NOT_VERIFIED)
        word = newest[guest.sid].verification
        state = f"{newest[guest.sid].volume}: {word or 'never verified'}"
        return yes(state) if word == "ok" else no(state)

    return Check("backup-verified", "The newest backup was verified", "make a verify job", ask)


# Copies of the first release's suites import these names.
BACKUP_CHECKS = (_recent, _whole, _verified, _key, _covered, outside)
SERVER_CHECK = server_agrees

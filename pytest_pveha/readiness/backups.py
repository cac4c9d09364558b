"""Checks of the backups. ``-m readiness`` runs them; they don't block other tests.

A *protected* guest is one that the inventory wants backed up.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from itertools import pairwise

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.backup.backups import NOT_OWNER, WRONG_KEY, Backups
from pytest_pveha.handles.backup.isolation import disks_left_out
from pytest_pveha.handles.backup.job_schedules import JOB_LASTS, allowed_ages, jobs_of
from pytest_pveha.handles.backup.pbs import AUDIT, may_restore
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.guests.guest_devices import Drive
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.backups import Listed, listed_on, newest_backups
from pytest_pveha.readiness.check import Check, check
from pytest_pveha.terms.backup_gaps import WEEK
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.lists import listed as in_a_list

HOUR = 3600.0
UNSCHEDULED = WEEK + JOB_LASTS
"""Seconds after which a backup is overdue if neither the inventory nor a job tells how often it is made."""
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
JOB_STAYS_BEHIND = define(
    "backup-job-stays-behind",
    "no backup job would back up {guests} after a failover to {nodes}",
    "Set the job's node to “All” (Datacenter, Backup). A job skips the guests on other nodes, and still ends well",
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
    """Each guest that must be backed up has a backup that is younger than the inventory's limit, or else its job's.

    If a storage may hide backups from us, a missing or old one is only "can't tell". ``foreign`` backups have a guest's
    VMID but belong to another guest, and ``unsure`` says why we can't tell that of others.
    """
    listed = _newest_of_protected(observer)
    sids = _protected_sids(observer)
    now = observer.site.clock.now().utc / SECOND
    max_age = _backups_of_site(observer).block.max_age
    absent, why_hidden = listed.missing(sids)
    findings = [NO_BACKUP(sid) for sid in absent]
    ages = {sid: now - listed.newest[sid].taken for sid in sids if sid in listed.newest}
    old = [sid for sid, age in ages.items() if age > max_age]
    limits = _known_limits(observer, old)
    for sid in old:
        limit = limits.get(sid, max_age)
        if ages[sid] <= limit:
            continue
        is_overdue = ages[sid] > limits.get(sid, UNSCHEDULED)
        finding = _recent.code(sid, hours=round(ages[sid] / HOUR, 1), limit=limit, is_overdue=is_overdue)
        if why := listed.hiding([sid]):
            headline = f"we can't tell whether {sid} has a recent backup"
            finding = _recent.code.unknown(headline, sid, f"{finding.text}; {why}", is_overdue=is_overdue)
        findings.append(finding)
    findings += [FOREIGN(sid, backup.volume) for sid, backup in sorted(listed.foreign.items())]
    if unseen := [sid for sid in sids if sid not in ages and sid not in absent]:
        headline = f"we can't tell whether there is a backup of {in_a_list(unseen)}"
        findings.append(_recent.code.unknown(headline, "", why_hidden, unseen=unseen))
    if findings:
        return wrong(*findings)
    if doubt := min(listed.unsure.values(), default=""):
        return cant_tell(doubt)
    return yes(f"{counted(len(sids), 'guest')}, none older than {max([max_age, *limits.values()]) / HOUR:g} h")


def _known_limits(observer: Observer, sids: Sequence[str]) -> dict[str, float]:
    """Return guest → the seconds that its backup may be old, if the inventory or a job's schedule tells that."""
    site = observer.site
    block = _backups_of_site(observer).block
    if not sids or "max_age" in block.model_fields_set:
        return dict.fromkeys(sids, block.max_age)
    with suppress(SiteError):
        guests = [row for sid, row in site.cluster.guests().items() if sid in sids]
        return allowed_ages(site.cluster, guests, lambda: site.clock.deadline(READ))
    return {}


@check(
    "backups-whole",
    "The backups of protected guests include every disk",
    "Set `backup=1` on the disk (a container's mount points are left out by default), and back the guest up again",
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
    listed = Listed()
    with suppress(SiteError):  # the check of their age tells that
        listed = _newest_of_protected(observer)
    findings = []
    for guest in protected(observer):
        if guest.sid not in rows:
            return cant_tell(f"{guest.sid} is not shown by the API")
        unsaved = _not_in_newest_backup(listed, guest.sid)
        drives = site.cluster.hardware(guest.sid, rows[guest.sid].node).drives
        left_out = [drive for drive in drives if not drive.medium and (drive.key in unsaved or not drive.backed_up)]
        if left_out:
            details = "; ".join(f"{drive.key} ({drive.volume})" for drive in left_out)
            own_disks = [drive.key for drive in left_out if not _is_path_of_node(drive)]
            findings.append(_whole.code(guest.sid, details, disks=own_disks))
    good = yes(f"every disk of {counted(len(protected(observer)), 'guest')} is included in the backups")
    return unless(findings, good)


def _not_in_newest_backup(listed: Listed, sid: str) -> list[str]:
    """Return the keys of the disks that the guest's newest backup has left out; none if that wasn't opened."""
    contents = listed.contents.get(listed.newest[sid].volume) if sid in listed.newest else None
    return disks_left_out(contents.settings) if contents else []


def _is_path_of_node(drive: Drive) -> bool:
    """Return whether it is a container's bind or device mount. No setting makes vzdump save that."""
    return drive.key.startswith("mp") and not drive.storage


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
    """The backup server has verified each guest's newest backup. A site with only vzdump files gets a warning."""
    listed = _newest_of_protected(observer)
    sids = _protected_sids(observer)
    newest = [listed.newest[sid] for sid in sids if sid in listed.newest]
    on_backup_server = [backup for backup in newest if not backup.is_file]
    findings = []
    for backup in on_backup_server:
        findings += _verification(backup.sid, backup.verification)
    if findings:
        return wrong(*findings)
    if hidden := _why_hidden(observer, listed):
        return cant_tell(hidden)
    if not sids:
        return yes("no guest must be backed up")
    if not newest:
        return Answer("not_there", "there is no backup of a protected guest")
    if not on_backup_server:
        return wrong(UNVERIFIABLE())
    return yes(f"the newest backups of {counted(len(newest), 'guest')} were verified")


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
    """Every node has the key of each storage with encrypted backups, and that key fits the newest backups."""
    site = observer.site
    listed = _newest_of_protected(observer)
    # ``backup.key`` is set if the backup is encrypted
    encrypted_storages = {backup.storage for backup in listed.newest.values() if backup.key}
    if not encrypted_storages:
        hidden = _why_hidden(observer, listed)
        return cant_tell(hidden) if hidden else yes("no backup is encrypted, so none needs a key")

    without_key = []
    for storage in sorted(encrypted_storages):
        for node in site.nodes:
            if not site.storages.backups(storage).key_on(node):
                without_key.append(f"{node.name} for {storage}")
    if without_key:
        return no(f"there is no key on {', '.join(without_key)}")
    with_other_key = [listed.newest[sid].volume for sid, why in listed.unsure.items() if WRONG_KEY in why]
    if with_other_key:
        return no(f"the cluster has another key than that of {', '.join(sorted(with_other_key))}")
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
    """Every guest that HA manages, in the inventory or not, has a backup, and keeps its job after a failover.

    This needs no block ``backup``.
    """
    managed = sorted(observer.site.cluster.wanted())
    if not managed:
        return yes("no guest is under HA")
    listed = newest_backups(observer.site, managed)
    absent, why_hidden = listed.missing(managed)
    findings = [covered.code(sid, "no storage of the cluster has one") for sid in absent]
    with observer.tolerating("we don't know whether backup jobs follow their guests", SiteError):
        findings += _jobs_that_stay_behind(observer, managed)
    if findings:
        return wrong(*findings)
    if doubt := why_hidden or min(listed.unsure.values(), default=""):
        return cant_tell(doubt)
    return yes(f"{len(managed)} HA guests, each backed up")


def _jobs_that_stay_behind(observer: Observer, managed: Sequence[str]) -> Iterator[Finding]:
    """Yield warnings of the guests whose jobs are all bound to nodes, if HA may start them on another one."""
    site = observer.site
    jobs = site.cluster.backup_jobs()
    if not any(job.node for job in jobs):
        return
    rows = site.cluster.guests()
    allowed = site.cluster.ha_rules().candidates()
    # the list of guests hides a pool that our token may not see
    has_pool_job = any(job.pool and not job.node for job in jobs)
    may_hide_pools = has_pool_job and not any(row.pool for row in rows.values())
    guests_by_nodes: dict[tuple[str, ...], list[str]] = {}
    for sid in managed:
        served = {job.node for job in jobs_of(rows[sid], jobs)} if sid in rows else set()
        if not served or "" in served or may_hide_pools:
            continue
        if unserved := set(allowed.get(sid, site.nodes.names)) - served - {rows[sid].node}:
            guests_by_nodes.setdefault(tuple(sorted(unserved)), []).append(sid)
    for nodes, sids in guests_by_nodes.items():
        yield JOB_STAYS_BEHIND.shown_as({"guests": in_a_list(sids)}, "", "", {"guests": sids, "nodes": list(nodes)})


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
    """The backup server is no guest of this cluster, or else its backups would be lost with the cluster.

    We identify it by its name, and by the MAC address that the nodes see for it. If they see none, as behind a router,
    only the inventory's ``confirmed_outside`` can tell.
    """
    site = observer.site
    assert site.backups is not None
    storage = site.backups.storage()
    server = storage.get("server", "")
    if not server:
        where = f"storage {site.backups.block.storage} (type {storage.get('type', 'unknown')})"
        return wrong(PLACE_UNKNOWN("", f"{where} names no server"))

    guests = site.cluster.guests()
    guest_by_mac = _guests_by_mac(observer, guests)
    server_macs: set[str] = set()
    for node in site.nodes:
        server_macs |= _macs_of(observer, node.name, server)
    host_name = server.partition(".")[0]
    inside = {sid for sid, row in guests.items() if row.name and row.name == host_name}
    inside |= {guest_by_mac[mac] for mac in server_macs if mac in guest_by_mac}
    if inside:
        return no(f"{server} is {', '.join(sorted(inside))}")
    if server_macs:
        return yes(f"the backup server ({server}) isn't a guest of this cluster")
    pbs = site.backups.block.pbs
    if pbs is not None and pbs.confirmed_outside:
        return yes(f"confirmed by {pbs.confirmed_outside}")
    return wrong(PLACE_UNKNOWN("", f"no node has {server} as a neighbour, so we can't identify it"))


def _guests_by_mac(observer: Observer, guests: Mapping[str, GuestRow]) -> Mapping[str, str]:
    """Return MAC address → the guest that has it, for the guests on online nodes."""
    site = observer.site
    online = site.cluster.membership().online
    # a removed node may have left its guests' files behind (/etc/pve/nodes), and no node answers for them
    reachable = {sid: row for sid, row in guests.items() if online.get(row.node)}
    return site.cluster.guest_identities(lambda: site.clock.deadline(READ), reachable)


def _macs_of(observer: Observer, node: str, server: str) -> set[str]:
    """Return the server's MAC addresses in the node's neighbour table; none if it is no IP address, or on an error."""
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
    return {value.lower() for key, value in pairwise(output.split()) if key == "lladdr"}


def _protected_sids(observer: Observer) -> list[str]:
    return [guest.sid for guest in protected(observer)]


def _newest_of_protected(observer: Observer) -> Listed:
    return newest_backups(observer.site, _protected_sids(observer))


def _backups_of_site(observer: Observer) -> Backups:
    if observer.site.backups is None:
        raise SiteError("the inventory has no block backup")
    return observer.site.backups


def _why_hidden(observer: Observer, listed: Listed) -> str:
    """Return why some protected guests may have backups that aren't listed; empty if none can."""
    _, why = listed.missing(_protected_sids(observer))
    return why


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
    backups = _backups_of_site(observer)
    sids = _protected_sids(observer)
    # PVE's view; ``snapshots`` has the backup server's own
    listed = listed_on(site, backups, sids)
    our_user = backups.storage().get("username", "")
    snapshots = {(snapshot.sid, snapshot.taken): snapshot for snapshot in site.pbs.snapshots()}
    absent, why_hidden = _newest_of_protected(observer).missing(sids)

    findings = [NO_BACKUP(sid) for sid in absent]
    newest = [listed.newest[sid] for sid in sids if sid in listed.newest]
    for backup in newest:
        sid = backup.sid
        snapshot = snapshots.get((sid, backup.taken))
        if snapshot is None:
            findings.append(server_agrees.code(sid, f"{backup.volume} is not in datastore {site.pbs.datastore}"))
            continue
        findings += _verification(sid, snapshot.verification)
        # a user with Datastore.Read opens the backups of every owner, so only a refusal counts
        was_refused = NOT_OWNER in listed.unsure.get(sid, "")
        if was_refused and our_user and not may_restore(our_user, snapshot.owner):
            findings.append(server_agrees.code(sid, f"it belongs to {snapshot.owner}, and the cluster uses {our_user}"))
    if why_hidden:
        findings.append(server_agrees.code.unknown(why_hidden))
    return unless(findings, yes(f"the newest backups of {counted(len(sids), 'guest')}"))


def verified(guest: Guest) -> Check:
    """Return the check that this guest's newest backup was verified."""

    def ask(observer: Observer) -> Answer:
        listed = newest_backups(observer.site, [guest.sid])
        backup = listed.newest.get(guest.sid)
        if backup is None:
            hidden = listed.hiding([guest.sid])
            return cant_tell(hidden) if hidden else wrong(NO_BACKUP(guest.sid))
        if backup.is_file:
            return Answer("not_there", NOT_VERIFIED)
        if backup.verification == "ok":
            return yes(f"{backup.volume}: ok")
        if backup.verification == "failed":
            return wrong(DAMAGED(guest.sid, backup.volume))
        if guest.content_file:  # only a test guest has one
            return Answer("not_there", "the run has just made this backup, and compares its content itself")
        return wrong(UNVERIFIED(guest.sid, backup.volume))

    return Check.of(UNVERIFIED, "Backup verified", "The newest backup was verified", ask)

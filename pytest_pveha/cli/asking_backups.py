"""The part of ``pveha check`` about backups: the server, its configuration, and whether its backups can be restored.

Yields one line per finding. They only block tests that restore backups.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from pytest_pveha.errors import AuthRefused, ProtocolError
from pytest_pveha.handles.backups import Backups
from pytest_pveha.handles.guest import Guest
from pytest_pveha.handles.pbs import AUDIT, Pbs, PbsSnapshot, may_restore
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.planning.answer import PreflightAnswer, answer_to
from pytest_pveha.readiness.backups import protected
from pytest_pveha.terms.guest_id import GuestId

FULL = 0.9
"""Share of a datastore from which backups may soon fail: garbage collection itself needs space."""

MAY_DESTROY = ("Datastore.Modify", "Datastore.Prune")
HOUR = 3600.0
GIB = 2**30


def ask_backups(observer: Observer) -> Iterator[PreflightAnswer]:
    """Yield an answer for each endpoint of the backups, and one for each tier or for each finding about it."""
    backups, pbs = observer.site.backups, observer.site.pbs
    if backups is None or pbs is None:  # warnings() in check.py reports what can't be checked then
        return
    there = _asked(f"Backup server {pbs.address}", partial(_version, observer, pbs))
    yield there
    if there.verdict != "yes":
        return
    yield _asked(f"Datastore {pbs.datastore}", partial(_usage, observer, pbs))
    rights = _asked(f"Our token on datastore {pbs.datastore}", partial(_rights, observer, pbs))
    yield rights
    yield _asked(f"Storage {backups.block.storage} of the cluster", partial(_same, observer, backups, pbs))
    if rights.verdict != "no":  # otherwise the server only lists our token's own backups
        yield from _tiers(observer, backups, pbs)


def _asked(what: str, ask: Callable[[], Answer]) -> PreflightAnswer:
    return answer_to(what, ask, blocks=False)


def _version(observer: Observer, pbs: Pbs) -> Answer:
    version = pbs.version()
    return yes(f"Proxmox Backup Server {version}, with the certificate that the inventory pins")


def _usage(observer: Observer, pbs: Pbs) -> Answer:
    try:
        total, used = pbs.usage()
    except ProtocolError as error:
        if error.status in (400, 404):
            return no(f"{error}. Type `proxmox-backup-manager datastore list` there, and correct backup.pbs.datastore")
        raise
    except AuthRefused as error:
        return no(
            f"{error} The server's answer is the same if the datastore doesn't exist: type `proxmox-backup-manager "
            f"datastore list` there, and correct backup.pbs.datastore if it isn't listed"
        )
    if total == 0:
        return cant_tell(f"our token may not see its usage: {AUDIT} is needed on /datastore/{pbs.datastore}")
    usage = f"{used / GIB:.0f} of {total / GIB:.0f} GiB used"
    if used > FULL * total:
        return no(f"{usage}: it is nearly full, and the next backups may fail; prune, collect garbage, or add disks")
    return yes(usage)


def _rights(observer: Observer, pbs: Pbs) -> Answer:
    held = pbs.rights()
    if AUDIT not in held:
        names = ", ".join(sorted(held)) or "nothing"
        return no(
            f"it has {names} there, and {AUDIT} is needed to see others' backups; type there: proxmox-backup-manager "
            f"acl update /datastore/{pbs.datastore} DatastoreAudit --auth-id TOKEN, with backup.pbs.token_id for "
            f"TOKEN, and the same for its user: a token has only what both have"
        )
    if more := sorted(held.intersection(MAY_DESTROY)):
        return yes(f"{AUDIT}; and {', '.join(more)}, which nothing here needs: the role DatastoreAudit is enough")
    return yes(AUDIT)


def _same(observer: Observer, backups: Backups, pbs: Pbs) -> Answer:
    """Check that the cluster writes its backups where the inventory expects them."""
    configured = backups.storage()
    if configured.get("type") != "pbs":
        return no(f"it is of type {configured.get('type', 'unknown')}, not pbs; correct backup.storage")
    declared = {"datastore": pbs.datastore, "namespace": pbs.namespace}
    other = [
        f"{key} {configured.get(key) or 'none'} in the cluster, {value or 'none'} in the inventory"
        for key, value in declared.items()
        if configured.get(key, "") != value
    ]
    theirs, ours = (_plain(text) for text in (configured.get("fingerprint", ""), pbs.fingerprint))
    if theirs and ours and theirs != ours:
        other.append("the fingerprints differ, so one of them is old (`proxmox-backup-manager cert info` there)")
    if other:
        return no(f"{'; '.join(other)}. Correct backup.pbs, or the storage with pvesm set")
    where = f"datastore {pbs.datastore}" + (f", namespace {pbs.namespace}" if pbs.namespace else "")
    server, user = configured.get("server", "an unknown server"), configured.get("username", "an unknown user")
    return yes(f"backs up to {where} of {server}, as {user}")


def _plain(fingerprint: str) -> str:
    return fingerprint.replace(":", "").lower()


def _tiers(observer: Observer, backups: Backups, pbs: Pbs) -> Iterator[PreflightAnswer]:
    kept: list[PbsSnapshot] = []
    owner = ""

    def look() -> Answer:
        nonlocal owner
        kept.extend(pbs.snapshots())
        owner = backups.storage().get("username", "")
        return yes(f"{len(kept)} backups, of {len({snapshot.sid for snapshot in kept})} guests")

    listed = _asked("Backups on the server", look)
    yield listed
    if listed.verdict != "yes":
        return
    newest: dict[str, PbsSnapshot] = {}
    for snapshot in kept:
        newest.setdefault(snapshot.sid, snapshot)
    now = observer.site.clock.now().utc / 1e9
    tiers: dict[str, list[Guest]] = {}
    for guest in protected(observer):
        tiers.setdefault(guest.tier, []).append(guest)
    for tier, guests in tiers.items():
        what = f"Newest backups of tier {tier}"
        findings = [
            finding
            for guest in guests
            for finding in _wrong(guest.sid, newest.get(guest.sid), now, backups.block.max_age, owner)
        ]
        yield from (PreflightAnswer("no", what, finding, blocks=False) for finding in findings)
        if not findings:
            ages = ", ".join(f"{guest.sid} {(now - newest[guest.sid].taken) / HOUR:.1f} h" for guest in guests)
            yield PreflightAnswer("yes", what, f"{ages}; verified", blocks=False)


def _wrong(sid: str, snapshot: PbsSnapshot | None, now: float, max_age: float, owner: str) -> Iterator[str]:
    """Yield each problem of the guest's newest backup, with its solution."""
    if snapshot is None:
        number = GuestId.of(sid).number
        yield f"{sid} has no backup; add it to a backup job, or start one now: vzdump {number} --storage STORAGE"
        return
    if (age := now - snapshot.taken) > max_age:
        yield (
            f"{sid}: {age / HOUR:.1f} h old, at most {max_age / HOUR:g} h (backup.max_age); "
            f"look at the backup job's last task, and whether the job is enabled"
        )
    if snapshot.verification == "failed":
        yield (
            f"{sid}: its verification failed, so it may be unusable; look at the verify task there, check the "
            f"server's disks, and back {sid} up anew"
        )
    elif snapshot.verification != "ok":
        yield f"{sid}: never verified; make a verify job there, or verify it now in the server's web interface"
    if owner and not may_restore(owner, snapshot.owner):
        yield (
            f"{sid}: it belongs to {snapshot.owner}, and the cluster uses {owner}, so it can't be restored; "
            f"change the owner there: Datastore, Content, Change owner"
        )


__all__ = ["ask_backups"]

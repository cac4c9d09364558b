"""The part of ``pveha check`` about backups: the server, its configuration, and whether its backups can be restored.

Yields one line per finding. They only block tests that restore backups.
"""

from collections.abc import Iterator
from functools import partial

from pytest_pveha.base.errors import AuthRefused, ProtocolError
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.backup.pbs import AUDIT, Pbs
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.planning.answer import PreflightAnswer, answer_to

FULL = 0.9
"""Share of a datastore from which backups may soon fail: garbage collection itself needs space."""

MAY_DESTROY = ("Datastore.Modify", "Datastore.Prune")
GIB = 2**30


def ask_backups(observer: Observer) -> Iterator[PreflightAnswer]:
    """Yield an answer for each endpoint of the backups. The readiness checks look at the backups themselves."""
    backups = observer.site.backups
    pbs = observer.site.pbs
    if backups is None or pbs is None:  # warnings() in check.py reports what can't be checked then
        return
    server = answer_to(
        f"Backup server {pbs.address}",
        lambda: yes(f"Proxmox Backup Server {pbs.version()}, with the certificate that the inventory pins"),
        blocks=False,
    )
    yield server
    if server.verdict != "yes":
        return
    yield answer_to(f"Datastore {pbs.datastore}", partial(_usage, pbs), blocks=False)
    yield answer_to(f"Our token on datastore {pbs.datastore}", partial(_rights, pbs), blocks=False)
    yield answer_to(
        f"Storage {backups.block.storage} of the cluster", partial(_storage_matches, backups, pbs), blocks=False
    )


def _usage(pbs: Pbs) -> Answer:
    """Say whether the datastore exists, and is less than ``FULL``."""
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


def _rights(pbs: Pbs) -> Answer:
    """Say whether our token may see all backups on the datastore, and mention rights that could destroy them."""
    held = pbs.rights()
    if AUDIT not in held:
        names = ", ".join(sorted(held)) or "nothing"
        return no(
            f"it has {names} there, and {AUDIT} is needed to see others' backups; type there: proxmox-backup-manager "
            f"acl update /datastore/{pbs.datastore} DatastoreAudit --auth-id TOKEN, with backup.pbs.token_id for "
            f"TOKEN, and the same for its user: a token has only what both have"
        )
    if needless := sorted(held.intersection(MAY_DESTROY)):
        return yes(f"{AUDIT}; and {', '.join(needless)}, which nothing here needs: the role DatastoreAudit is enough")
    return yes(AUDIT)


def _storage_matches(backups: Backups, pbs: Pbs) -> Answer:
    """Check that the cluster writes its backups where the inventory expects them."""
    configured = backups.storage()
    if configured.get("type") != "pbs":
        return no(f"it is of type {configured.get('type', 'unknown')}, not pbs; correct backup.storage")
    declared = {"datastore": pbs.datastore, "namespace": pbs.namespace}
    mismatches = [
        f"{key} {configured.get(key) or 'none'} in the cluster, {value or 'none'} in the inventory"
        for key, value in declared.items()
        if configured.get(key, "") != value
    ]
    in_cluster, in_inventory = (_plain(text) for text in (configured.get("fingerprint", ""), pbs.fingerprint))
    if in_cluster and in_inventory and in_cluster != in_inventory:
        mismatches.append("the fingerprints differ, so one of them is old (`proxmox-backup-manager cert info` there)")
    if mismatches:
        return no(f"{'; '.join(mismatches)}. Correct backup.pbs, or the storage with pvesm set")
    where = f"datastore {pbs.datastore}" + (f", namespace {pbs.namespace}" if pbs.namespace else "")
    server = configured.get("server", "an unknown server")
    user = configured.get("username", "an unknown user")
    return yes(f"backs up to {where} of {server}, as {user}")


def _plain(fingerprint: str) -> str:
    return fingerprint.replace(":", "").lower()

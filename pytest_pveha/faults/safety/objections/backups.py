"""Whether a backup can be restored, and whether there is room for the copy."""

from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.survey import FaultSurvey
from pytest_pveha.terms.sizes import gib

NEARFULL = 0.85
"""Share of a storage above which Ceph calls it nearly full (mon_osd_nearfull_ratio). Other storages get no more."""


@dataclass(frozen=True, slots=True)
class RestoreSource:
    """A backup that is to be restored, and the storage that it is restored to. None: that cannot be told."""

    verification: str | None
    """``ok``, ``failed``, or empty if it was never verified; None: the backup is not there any more."""
    key_there: bool | None
    """Whether the cluster has the backup's key; True for a backup that is not encrypted."""
    total: int | None
    used: int | None
    """Bytes of the storage; None: it is not active on that node."""


class RestoreSurvey(FaultSurvey):
    """The backup that is to be restored."""

    @cached_property
    def source(self) -> RestoreSource | None:
        """The state of the backup, its key and the target storage; None if the fault restores nothing."""
        restoring = self.reach.restoring
        if restoring is None:
            return None
        site = self.site
        if site.backups is None:
            return RestoreSource(None, None, None, None)
        usage = site.backups.room(restoring.storage, restoring.node, self.deadline())
        storage = site.storages.backups(restoring.volume.partition(":")[0])
        backups = storage.of(restoring.sid, restoring.node)
        backup = next((backup for backup in backups if backup.volume == restoring.volume), None)
        has_key: bool | None = True
        if backup is not None and backup.key:
            has_key = None
            with suppress(SiteError):
                has_key = storage.key_on(site.nodes[restoring.node], self.deadline())
        return RestoreSource(
            verification=backup.verification if backup is not None else None,
            key_there=has_key,
            total=usage.total if usage.active else None,
            used=usage.used if usage.active else None,
        )


FILL_UNKNOWN = objection(
    "restore-space-unknown",
    "we can't tell how full storage {storage} is on {subject}",
    "Check with `pvesm status` on {subject} that the storage is active",
    ObjectionKind.UNKNOWN,
)
NO_SPACE = objection(
    "restore-no-space",
    "restoring {subject} would fill storage {storage} to {limit:.0%} or more",
    "Make room there. If the guest's disks are mostly empty and the storage is thin, give the guest a `data_size` in "
    "backup.restore.guests. Another storage in backup.restore.storage proves the restore, but no boot after a failover",
)


def space(survey: RestoreSurvey, reach: Reach) -> Objections:
    """Object if the copy would make its storage nearly full, where storages begin to refuse writes."""
    if (copy := reach.restoring) is None:
        return
    source = survey.source
    if source is None or not source.total or source.used is None:
        yield FILL_UNKNOWN(copy.node, storage=copy.storage)
    elif source.used + copy.size >= NEARFULL * source.total:
        figures = f"{gib(source.used)} of {gib(source.total)} are used, and the copy needs {gib(copy.size)}"
        yield NO_SPACE(copy.sid, figures, storage=copy.storage, limit=NEARFULL, needs=copy.size)


NO_MEMORY = objection(
    "restore-no-memory",
    "{node} lacks the memory for a restored copy of {subject}",
    "Free memory there, or name another node in backup.restore",
)

NO_ROOM_FOR_A_COPY = frozenset({NO_SPACE.name, NO_MEMORY.name})


def copy_memory(survey: RestoreSurvey, reach: Reach) -> Objections:
    if (copy := reach.restoring) is not None and copy.memory > (left := survey.free_memory.get(copy.node, 0)):
        figures = f"the copy needs {gib(copy.memory)}, and {gib(left)} are left"
        yield NO_MEMORY(copy.sid, figures, node=copy.node, needs=copy.memory)


GONE = objection(
    "restore-backup-gone",
    "the backup {volume} of {subject} is no longer there",
    "Repeat the test when no prune job is running",
    ObjectionKind.PASSING,
)
BROKEN = objection(
    "restore-backup-broken", "the backup {volume} of {subject} failed its verification", "Back up {subject} again"
)
KEY_UNKNOWN = objection(
    "restore-key-unknown",
    "we can't tell whether {subject} has the key of the encrypted backup {volume}",
    "Repair SSH to {subject}",
    ObjectionKind.UNKNOWN,
)
NO_KEY = objection(
    "restore-no-key",
    "{subject} has no key for the encrypted backup {volume}",
    "Put your copy of the key back into /etc/pve/priv/storage",
)


def restorable(survey: RestoreSurvey, reach: Reach) -> Objections:
    """Object if the backup is gone, has failed its verification, or lacks its encryption key."""
    if (restoring := reach.restoring) is None:
        return
    source = survey.source
    if source is None or source.verification is None:
        yield GONE(restoring.sid, volume=restoring.volume)
    elif source.verification == "failed":
        yield BROKEN(restoring.sid, volume=restoring.volume)
    elif source.key_there is None:
        yield KEY_UNKNOWN(restoring.node, volume=restoring.volume)
    elif not source.key_there:
        yield NO_KEY(restoring.node, volume=restoring.volume)

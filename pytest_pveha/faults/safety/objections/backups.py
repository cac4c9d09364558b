"""Whether a backup can be restored, and whether there is room for the copy."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from pytest_pveha.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.survey import Survey
from pytest_pveha.faults.safety.objections.words import gib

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


class RestoreSurvey(Survey):
    """The backup that is to be restored."""

    @cached_property
    def source(self) -> RestoreSource | None:
        """The backup; None where nothing is to be restored."""
        copy = self.reach.restoring
        if copy is None:
            return None
        site = self.site
        if site.backups is None:
            return RestoreSource(None, None, None, None)
        room = site.backups.room(copy.storage, copy.node, self.deadline())
        backups = site.backups.of(copy.sid, copy.node, self.deadline())
        backup = next((backup for backup in backups if backup.volume == copy.volume), None)
        key: bool | None = True
        if backup is not None and backup.key:
            key = None
            with suppress(SiteError):
                key = site.backups.key_on(site.nodes[copy.node], self.deadline())
        return RestoreSource(
            backup.verification if backup is not None else None,
            key,
            room.total if room.active else None,
            room.used if room.active else None,
        )


def space(survey: RestoreSurvey, reach: Reach) -> str | None:
    """The storage must not become nearly full: beyond that storages begin to refuse writes."""
    if (copy := reach.restoring) is None:
        return None
    source = survey.source
    if source is None or not source.total or source.used is None:
        return f"space: how full storage {copy.storage} is cannot be told on {copy.node}; is it active there?"
    if source.used + copy.size < NEARFULL * source.total:
        return None
    return (
        f"space: {gib(source.used)} used + {gib(copy.size)} to restore is not below {NEARFULL:.0%} of the "
        f"{gib(source.total)} of storage {copy.storage} (nearfull); name another in backup.restore.storage"
    )


def copy_memory(survey: RestoreSurvey, reach: Reach) -> str | None:
    if (copy := reach.restoring) is None:
        return None
    left = survey.free_memory.get(copy.node, 0)
    if copy.memory <= left:
        return None
    return f"memory: the copy needs {gib(copy.memory)}, and {copy.node} has {gib(left)} left; name another node"


def restorable(survey: RestoreSurvey, reach: Reach) -> str | None:
    if (copy := reach.restoring) is None:
        return None
    source = survey.source
    if source is None or source.verification is None:
        return f"backup: {copy.volume} is not to be seen any more"
    if source.verification == "failed":
        return f"backup: {copy.volume} was verified and is broken, so nothing is proven by restoring it; back up again"
    if source.key_there is None:
        return f"key: whether the cluster has the key of {copy.volume} cannot be told; repair SSH to {copy.node}"
    if not source.key_there:
        return (
            f"key: {copy.volume} is encrypted, and {copy.node} has no key (/etc/pve/priv/storage): without it no "
            f"backup can be read; bring the one that was kept elsewhere"
        )
    return None

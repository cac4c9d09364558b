"""A site's configuration as a snapshot has it, and how two of them differ."""

from collections.abc import Mapping
from enum import StrEnum

from pytest_pveha.terms.digests import difference
from pytest_pveha.terms.ha_defaults import same_resource
from pytest_pveha.terms.requests import GUESTS, NODE, NODE_FILES, OPTIONS, POOL, RESOURCES
from pytest_pveha.terms.tasks import ChangeKind
from pytest_pveha.terms.who_changed import Change

Configured = Mapping[str, Mapping[str, str]]
"""Part → its items and their states. A part is ``node pve1``, ``pool rbd``, ``vm:101``, ``HA resources`` or a
file such as ``storage.cfg``."""

ENABLED = "enabled"
RUNS = "enabled and running"
MOUNTED = "mounted"
READ_ONLY = "mounted read-only"
USUAL = "usual"
SAME = "the cluster's"
OTHER = "not the cluster's"
"""States of a node's items. ``SAME`` and ``OTHER`` are about its own corosync.conf."""
UNKNOWN = "unknown"
"""The value of a setting that could not be read."""
RATIOS = "Ceph's full ratios"
CRUSH_RULE = "crush_rule"
FILES = "files"
"""The part that says that the cluster's files were read."""


class Topic(StrEnum):
    """A kind of setting that a proof can depend on. The value is its name for people."""

    SHUTDOWN_POLICY = "HA's shutdown policy"
    SCHEDULER = "HA's scheduler"
    MIGRATION = "the datacenter option migration"
    FENCING = "the datacenter option fencing"
    WORKERS = "the datacenter option max_workers"
    COROSYNC = "corosync.conf"
    WATCHDOG = "the watchdog of"
    NETWORK = "/etc/network/interfaces on"
    CEPH = "ceph.conf"
    CEPH_POOL = "the redundancy of Ceph's pool"
    STORAGE = "the definition of storage"


def is_of_file(change: Change) -> bool:
    """Return whether it is a change in a file, of which only digests are known."""
    return not change.subject.startswith((NODE, POOL)) or change.item in NODE_FILES


def is_loss(change: Change) -> bool:
    """Return whether a node or a Ceph pool is worse off for the change, whoever made it.

    False for a change in a file, because we know only its digests.
    """
    before = change.before
    after = change.after
    if is_of_file(change):
        return False
    # a disk or mount has got a risky option; if it is gone instead, the snapshot's list of active storages shows that
    if change.subject.startswith(NODE) and change.item.endswith(OPTIONS):
        return before == USUAL and after is not None
    # any change of a node's existing item is a loss, unless corosync.conf is now the cluster's, or a unit has started
    if change.subject.startswith(NODE):
        return before is not None and after != SAME and (before, after) != (ENABLED, RUNS)
    if before is None or after is None:
        return after is None
    # on a pool, another CRUSH rule or a lower size or min_size is a loss
    return change.item == CRUSH_RULE or int(after) < int(before)


def in_words(change: Change) -> str:
    """Return what has changed, with the values that may be shown."""
    part = change.subject
    item = change.item
    before = change.before
    after = change.after
    if before in (ENABLED, RUNS) and is_loss(change):
        return f"{part}: {item} is no longer {'enabled' if after is None else 'running'}"
    if not is_of_file(change) or part == RATIOS:
        return f"{part}: {item}: {before or 'none'} → {after or 'none'}"
    how = "differs"
    if before is None:
        how = "is new"
    elif after is None:
        how = "is gone"
    values = difference(before, after)
    return f"{part}: {item or 'the file'} {how}" + (f" ({values})" if values else "")


def changes(found: Configured, now: Configured) -> list[Change]:
    """Return the items that differ. Parts that weren't read both times aren't compared (see ``unread``).

    A part is a node, a pool, a guest or a file. New guests and HA resources are left to ``snapshot.by_others``.
    """
    parts = found.keys() & now.keys()
    differing = []
    if FILES in parts:
        # the files were read both times, so a file that only one side has is new or gone
        non_file_prefixes = (NODE, POOL, RESOURCES, RATIOS, *GUESTS)
        parts |= {part for part in found.keys() ^ now.keys() if not part.startswith(non_file_prefixes)}
        for part in sorted(found.keys() - now.keys()):
            if part.startswith(GUESTS):
                differing.append(Change(ChangeKind.CONFIGURED, part, "", "there", None))
    # the pools could be read, so a missing one is gone
    if any(part.startswith(POOL) for part in now):
        parts |= {part for part in found if part.startswith(POOL)}
    for part in sorted(parts):
        differing += _changed_items(part, found.get(part, {}), now.get(part, {}))
    return differing


def _changed_items(part: str, before: Mapping[str, str], after: Mapping[str, str]) -> list[Change]:
    """Return the items of one part that differ, except new HA resources and a node's new files."""
    changed = []
    for item in sorted({*before, *after}):
        old = before.get(item)
        new = after.get(item)
        if item not in before and (part == RESOURCES or item in NODE_FILES):
            continue
        if old != new and not (part == RESOURCES and same_resource(old, new)):
            changed.append(Change(ChangeKind.CONFIGURED, part, item, old, new))
    return changed

"""What is configured, before and after a fault: on the nodes, in the cluster's files, of Ceph's pools.

A fault changes no configuration. Where something differs, the nodes' access logs and the cluster's tasks say whether
other people changed it: that is reported, and does the run no harm.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles import configuration
from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.configuration import DISK, ENABLED, NODE_FILES, OPTIONS, RUNS, SAME, USUAL
from pytest_pveha.handles.digests import difference, showing
from pytest_pveha.observe.ceph_map import ASK, told_by
from pytest_pveha.observe.observer import READ, Observer

Configured = Mapping[str, Mapping[str, str]]
"""Part → its items and their states. A part is ``node pve1``, ``pool rbd``, ``vm:101``, ``HA resources`` or a
file such as ``storage.cfg``."""

NODE, POOL, RESOURCES = "node ", "pool ", "HA resources"
_GUESTS = ("vm:", "ct:")
_RATIOS = "Ceph's full ratios"
_RULE = "crush_rule"
_FILES = "files"
"""The part that says that the cluster's files were read."""

READING = 20.0
"""Seconds for one node's state, with the cluster's files."""

SLACK = 5.0
"""Seconds by which a node's clock may be behind ours."""

_MIGRATIONS = frozenset({"qmigrate", "vzmigrate"})
_TASKS = re.compile(
    r"qm(?:config|move)|(?:qm|vz)(?:clone|create|destroy|restore|rollback|template)|resize|move_volume|imgcopy"
)
"""Tasks that change the configuration of the guest that they name."""

_SET_ALONG = {"boot": rf"{DISK.pattern}|cdrom|(?:net|hostpci|usb)\d+", "bootdisk": "boot", "machine": "ostype"}
"""Setting → those with which Proxmox VE may change it: the boot order loses a device that is removed, and gains a new
CD drive (qemu-server 9.2.6, API2/Qemu.pm, update_vm_api)."""

_GUEST_PATH = r"/nodes/[^/]+/(?:qemu|lxc)(?:/{vmid}(?:/(?!status/|agent/|vncproxy|termproxy|spiceproxy|migrate).*|)|)"
"""API paths that change or remove a guest. Without a number a guest is created or restored."""
_GUEST_FIREWALL = r"/nodes/[^/]+/(?:qemu|lxc)(?:/{vmid}/firewall/.*|/{vmid}|/[0-9]+/clone|)"
"""API paths that change a guest's firewall. Its file also goes with the guest, and comes with a clone or a restore."""
_RESOURCE_PATH = r"/cluster/ha/resources/(?:\w+(?::|%3[Aa])|){vmid}|/nodes/[^/]+/(?:qemu|lxc)/{vmid}(?:/status/.*|)"
_RESOURCE_TASKS = frozenset({"hastart", "hastop", "qmdestroy", "vzdestroy"})
"""API paths and tasks that change or remove a guest's HA resource. Starting or stopping the guest sets its state."""
_PATHS = {
    "storage.cfg": r"/storage.*|/nodes/[^/]+/(?:disks|ceph)/.*",
    "datacenter.cfg": r"/cluster/options",
    "corosync.conf": r"/cluster/config.*",
    "jobs.cfg": r"/cluster/(?:backup|jobs).*",
    "vzdump.cron": r"/cluster/backup.*",
    "replication.cfg": r"/cluster/replication.*|/nodes/[^/]+/(?:qemu|lxc)/(?![0-9]+/(?:agent|status)/).*",
    "ceph.conf": r"/nodes/[^/]+/ceph/.*",
    "firewall/cluster.fw": r"/cluster/firewall/.*",
}
"""File → the API paths that write it. Any other file counts as written by whatever names its folder or itself."""
_POOLS = r"/nodes/[^/]+/ceph/(?:pools?|fs)(?:/.*|)"


@dataclass(frozen=True, slots=True)
class Change:
    """An item that differs. None: there is none."""

    part: str
    item: str
    before: str | None
    after: str | None

    @property
    def is_of_file(self) -> bool:
        """Whether it is a change in a file, of which only digests are known."""
        return not self.part.startswith((NODE, POOL)) or self.item in NODE_FILES

    @property
    def is_loss(self) -> bool:
        """Whether the site is worse for it, whoever made it. False for files: what their values mean isn't known."""
        if self.is_of_file:
            return False
        if self.part.startswith(NODE) and self.item.endswith(OPTIONS):  # the snapshot says which storages are active
            return self.before == USUAL and self.after is not None
        if self.part.startswith(NODE):
            return self.before is not None and self.after != SAME and (self.before, self.after) != (ENABLED, RUNS)
        if self.before is None or self.after is None:
            return self.after is None
        return self.item == _RULE or int(self.after) < int(self.before)

    @property
    def in_words(self) -> str:
        """What has changed, with the values that may be shown."""
        if self.before in (ENABLED, RUNS) and self.is_loss:
            return f"{self.part}: {self.item} is no longer {'enabled' if self.after is None else 'running'}"
        if not self.is_of_file or self.part == _RATIOS:
            return f"{self.part}: {self.item}: {self.before or 'none'} → {self.after or 'none'}"
        how = "is new" if self.before is None else "is gone" if self.after is None else "differs"
        values = difference(self.before, self.after)
        return f"{self.part}: {self.item or 'the file'} {how}" + (f" ({values})" if values else "")


def read(observer: Observer, names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Read what is configured, by one request to each of these nodes, and a few about HA and Ceph's pools.

    What can't be read is missing.
    """
    site, wanted = observer.site, frozenset(names)
    found: dict[str, dict[str, str]] = {}
    for node in site.nodes:
        if node.name not in wanted:
            continue
        needed = site.cluster.proxmox and _FILES not in found
        state, files = configuration.read(
            node, site.clock.deadline(READING), proxmox=site.cluster.proxmox, files=needed
        )
        if state is not None:
            found[f"{NODE}{node.name}"] = state
        if files is not None:
            found |= files | {_FILES: {}}
    if site.cluster.proxmox:
        with suppress(SiteError):
            resources = site.cluster.ha_rules(site.clock.deadline(READ)).resources
            found[RESOURCES] = {sid: _resource(row) for sid, row in resources.items()}
    if site.has_ceph:
        with suppress(SiteError):
            osd_map = told_by(observer, lambda node: shell.osd_map(node, site.clock.deadline(ASK)))
            found[_RATIOS] = {name: str(getattr(osd_map, name)) for name in ("nearfull", "backfillfull", "full")}
            for pool in osd_map.pools.values():
                values = {"size": pool.size, "min_size": pool.min_size, _RULE: pool.rule}
                found[f"{POOL}{pool.name}"] = {key: str(value) for key, value in values.items()}
    return found


def _resource(row: Mapping[str, str]) -> str:
    settings = sorted({"state": "started", **row}.items())
    return showing(str(settings), (f"{key} {value}" for key, value in settings))


def changes(found: Configured, now: Configured) -> list[Change]:
    """Return the items that differ. Parts that weren't read both times aren't compared (see ``unread``).

    New guests and HA resources are left to ``snapshot.by_others``.
    """
    parts = found.keys() & now.keys()
    gone = []
    if _FILES in parts:
        no_files = (NODE, POOL, RESOURCES, _RATIOS, *_GUESTS)
        parts |= {part for part in found.keys() ^ now.keys() if not part.startswith(no_files)}
        gone = [
            Change(part, "", "there", None) for part in sorted(found.keys() - now.keys()) if part.startswith(_GUESTS)
        ]
    if any(part.startswith(POOL) for part in now):
        parts |= {part for part in found if part.startswith(POOL)}
    return gone + [
        Change(part, item, before.get(item), after.get(item))
        for part in sorted(parts)
        for before, after in [(found.get(part, {}), now.get(part, {}))]
        for item in sorted({*before, *after})
        if before.get(item) != after.get(item) and (item in before or (part != RESOURCES and item not in NODE_FILES))
    ]


def for_next_test(found: Configured, now: Configured) -> dict[str, dict[str, str]]:
    """Return what the next test must leave as it was: as it is now, but with everything that was lost.

    So a change that nobody explained spoils the test in which it was seen, and no later one.
    """
    merged = {part: dict(items) for part, items in {**now, **found}.items()}
    for change in changes(found, now):
        if change.after is not None and not change.is_loss:
            merged[change.part][change.item] = change.after
        elif change.part.startswith(_GUESTS) and not change.item:
            del merged[change.part]
        elif not change.is_loss:
            del merged[change.part][change.item]
    return merged


def unread(found: Configured, now: Configured) -> list[str]:
    """Return what was read before and can't be read now."""
    lost = [part for part in found if part.startswith((NODE, RESOURCES)) and part not in now]
    pools = any(part.startswith(POOL) for part in found) and not any(part.startswith(POOL) for part in now)
    return [*lost, *(["the cluster's files"] if _FILES in found and _FILES not in now else []), *["pools"] * pools]


def writes(observer: Observer, since: float) -> tuple[list[configuration.ChangeRequest], list[str]]:
    """Return the requests that changed something since then (epoch s), and the logs that couldn't be read."""
    site, unread = observer.site, []
    found: list[configuration.ChangeRequest] = []
    for node in site.nodes:
        try:
            found += configuration.writes(node, since - SLACK, site.clock.deadline(READING))
        except SiteError:
            unread.append(f"the access log of {node.name}")
    return configuration.itemised(found), unread


def by_whom(observer: Observer, since: float, differing: Iterable[Change]) -> tuple[dict[Change, str], list[str]]:
    """Return who made these changes, as far as an access log or a task says so; and what couldn't be read for that.

    Asks only if there are changes. What was explained once is remembered, because the cluster soon forgets its tasks.

    Args:
        since: when the configuration was read first (epoch s of our clock).
    """
    differing, site = list(differing), observer.site
    if not differing or not site.cluster.proxmox:
        return {}, []
    requests, unread = writes(observer, since)
    try:
        recent = site.cluster.recent_tasks(since - SLACK, site.clock.deadline(READ))
    except SiteError:
        recent, unread = (), [*unread, "the cluster's tasks"]
    tasks = [(task.type, task.id, task.user) for task in recent]
    known = observer.changed_by_people
    known |= {change: who for change in differing if (who := next(_makers(change, requests, tasks), None))}
    return {change: known[change] for change in differing if change in known}, unread


def _makers(
    change: Change, writes: Iterable[configuration.ChangeRequest], tasks: Iterable[tuple[str, str, str]]
) -> Iterator[str]:
    kind, colon, vmid = change.part.partition(":")
    migrations = []
    if colon and kind in ("vm", "ct"):
        pattern = _GUEST_PATH.format(vmid=vmid)
        own = [(name, f"{user}, task {name}") for name, about, user in tasks if about == vmid]
        yield from (who for name, who in own if _TASKS.fullmatch(name))
        migrations = [who for name, who in own if name in _MIGRATIONS and DISK.fullmatch(change.item)]
    elif change.part == RESOURCES:
        vmid = change.item.partition(":")[2]
        pattern = _RESOURCE_PATH.format(vmid=vmid)
        yield from (f"{user}, task {name}" for name, about, user in tasks if about == vmid and name in _RESOURCE_TASKS)
    elif change.part.startswith(POOL):
        pattern = _POOLS
    elif change.part.startswith(NODE):
        if not (below := NODE_FILES.get(change.item)):
            return
        pattern = rf"/nodes/(?:{re.escape(change.part.removeprefix(NODE))}|localhost)/{below}(?:/.*|)"
    elif firewall := re.fullmatch(r"nodes/([^/]+)/host\.fw|firewall/([0-9]+)\.fw", change.part):
        node, vmid = firewall.groups()
        pattern = rf"/nodes/{node}/firewall/.*" if node else _GUEST_FIREWALL.format(vmid=vmid)
        yield from (f"{user}, task {name}" for name, about, user in tasks if about == vmid and _TASKS.fullmatch(name))
    else:
        folder, _, name = change.part.rpartition("/")
        words = [re.escape(word) for word in (folder.rpartition("/")[2], name.partition(".")[0]) if word]
        pattern = _PATHS.get(change.part, rf".*/(?:{'|'.join(words)})(?:/.*|)")
    yield from (write.who for write in writes if re.fullmatch(pattern, write.path) and _about(write, change.item))
    yield from migrations  # last, because most of them change no disk


def _about(write: configuration.ChangeRequest, item: str) -> bool:
    """Whether the request may have changed that setting. A disk that is taken away becomes another's: ``unused0``."""
    item = item.removesuffix(OPTIONS)
    along = f"{DISK.pattern}|cdrom" if DISK.fullmatch(item) else _SET_ALONG.get(item, "")
    return not write.items or item in write.items or any(re.fullmatch(along, name) for name in write.items)


@dataclass(frozen=True, slots=True)
class ConfigurationChanges:
    """What differs from how the site was found, in words."""

    lost: tuple[str, ...] = ()
    """Worse than before, and nobody is known to have done it."""
    unexplained: tuple[str, ...] = ()
    """Different, and nobody is known to have done it."""
    theirs: tuple[str, ...] = ()
    """What other people did, with their names; and what is new or better."""
    unread: tuple[str, ...] = ()
    """Logs that might have explained more."""


def compare(observer: Observer, found: Configured, since: float, now: Configured) -> ConfigurationChanges:
    """Compare what is configured with how it was found at that time (epoch s of our clock)."""
    differing = changes(found, now)
    makers, unread = by_whom(observer, since, differing)
    rest = [change for change in differing if change not in makers]
    lost = [change for change in rest if change.is_loss]
    open_questions = [change for change in rest if change.is_of_file]
    theirs = [f"{change.in_words} ({who})" for change, who in makers.items()]
    better = [change.in_words for change in rest if change not in lost and change not in open_questions]
    return ConfigurationChanges(
        tuple(change.in_words for change in lost),
        tuple(change.in_words for change in open_questions),
        (*theirs, *better),
        tuple(unread),
    )


def present(observer: Observer) -> float:
    """Return the present moment (epoch s of our clock)."""
    return observer.site.clock.now().utc / SECOND

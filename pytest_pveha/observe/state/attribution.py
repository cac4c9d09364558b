"""What other people moved, stopped or set while a run was on the site. It stays as these people left it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from functools import cache, partial

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.power_offs import powered_off
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.observe.state import configuration, settings
from pytest_pveha.observe.state.snapshot import Snapshot

_MOVES = frozenset({"hamigrate"})
"""Tasks that ask HA to move a guest. HA's own moves have none, nor have ours (pve-ha-manager, API2/HA/Resources.pm)."""
_STOPS = frozenset({"qmshutdown", "qmstop", "qmsuspend", "vzshutdown", "vzstop"})
_PAUSES = "qmpause"
_STOPS_ALL = "stopall"
"""A node that shuts down stops its guests by the same tasks (pve-manager, API2/Nodes.pm)."""
_SET_BY_API = {
    "datacenter option ": r"/cluster/options",
    "HA rule ": r"/cluster/ha/rules{name}",
    "HA group ": r"/cluster/ha/groups{name}",
    "Ceph flags": r"/cluster/ceph/flags(?:/.*|)",
}
"""The beginning of a setting's name → the API paths that change it. A request that creates one has no name."""


def as_people_left_it(observer: Observer, found: Snapshot, now: Snapshot) -> Snapshot:
    """Return the state to heal to. Guests that people moved, stopped or paused stay as they are.

    So do guests whose HA rule or group they changed.
    What was seen once is remembered, because the cluster soon forgets its tasks.
    """
    site, theirs = observer.site, observer.left_by_people
    if not site.cluster.proxmox:
        return found
    try:
        tasks = {(task.type, task.id) for task in site.cluster.recent_tasks(observer.opened, site.clock.deadline(READ))}
    except SiteError:
        tasks = set()
    stops = set() if any(kind == _STOPS_ALL for kind, _ in tasks) else _STOPS
    ruled = cache(partial(_ruled_anew, observer, found))
    for sid, was in found.guests.items():
        is_, vmid = now.guests.get(sid, was), sid.partition(":")[2]
        managed = found.services.get(sid, "ignored").partition("@")[0] != "ignored"
        by = _MOVES if managed else stops
        at_rest = now.services.get(sid, "").startswith("started@") if managed else is_.startswith("stopped@")
        if is_.startswith("paused@") and (_PAUSES, vmid) in tasks:
            theirs[sid] = is_
        elif is_ != was and at_rest and theirs.get(sid) != is_:
            own = not managed and stops and sid not in site.guests.sids
            asked = any((kind, vmid) in tasks for kind in by) or (managed and sid in ruled())
            if asked or (own and _powered_off(observer, sid, is_)):
                theirs[sid] = is_
    left = {sid: is_ for sid, is_ in theirs.items() if now.guests.get(sid) == is_}
    services = {sid: now.services[sid] for sid in left if sid in now.services}
    return replace(found, guests=found.guests | left, services=found.services | services)


def _ruled_anew(observer: Observer, found: Snapshot) -> set[str]:
    """Return the HA services whose rules or group people have changed. HA would take them back if we moved them."""
    if found.settings.get(settings.RULES, settings.UNKNOWN) == settings.UNKNOWN:
        return set()
    try:
        now = settings.with_present_rules(observer, found.settings)
    except SiteError:
        return set()
    return settings.placed_otherwise(found.settings, settings_as_left(observer, found, now), now)


def _powered_off(observer: Observer, sid: str, place: str) -> bool:
    """Return whether the guest powered itself off on that node during the run."""
    site, name = observer.site, place.partition("@")[2]
    return name in site.nodes.names and powered_off(sid, site.nodes[name], observer.opened, site.clock.deadline(READ))


def moved(found: Mapping[str, str], meant: Mapping[str, str]) -> list[str]:
    """Return which guests people left elsewhere or stopped, in words."""
    return [f"{sid}: {was} → {meant[sid]}" for sid, was in sorted(found.items()) if meant[sid] != was]


def settings_as_left(observer: Observer, found: Snapshot, now: Mapping[str, str]) -> dict[str, str]:
    """Return the settings as they must be again: as found, but for those that people changed through the API.

    We change none of these through the API ourselves. What was explained once is remembered.
    """
    paths = {
        key: path.format(name=f"(?:/{re.escape(key.removeprefix(start))}){'' if key in found.settings else '?'}")
        for key in {*found.settings, *now}
        for start, path in _SET_BY_API.items()
        if key.startswith(start) and found.settings.get(key) != now.get(key) and now.get(key) != settings.UNKNOWN
    }
    known = observer.changed_by_people
    if found.configured_at and any((key, now.get(key)) not in known for key in paths):
        writes, _ = configuration.writes(observer, found.configured_at)
        for write in writes:
            known |= {(key, now.get(key)): write.who for key, path in paths.items() if re.fullmatch(path, write.path)}
    theirs = {key for key in paths if (key, now.get(key)) in known}
    return {key: text for key, text in found.settings.items() if key not in theirs} | {
        key: now[key] for key in theirs if key in now
    }

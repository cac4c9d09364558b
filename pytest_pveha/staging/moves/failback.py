"""Decide whether HA may bring guests back to an emptied node by itself, now and if the runner is lost."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from pytest_pveha.base.errors import SiteError
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.staging.moves.changes import Moved
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.staging.moves.open_changes import OpenChanges


def barred_from_home(changes: OpenChanges, home: str) -> dict[str, str]:
    """Return the moved guests that must stay away because their home may have older software, with the reasons."""
    observer = changes.observer
    away = _away_from(changes, home)
    reasons: dict[str, str] = {}
    for node in sorted({*away.values()}):
        try:
            now = migration_versions.read_patiently(observer, node, home)
            reasons[node] = migration_versions.objection(node, home, now, observer.found_software)
        except SiteError as error:
            reasons[node] = str(error)
    return {sid: reasons[node] for sid, node in away.items() if reasons[node]}


def with_versions(observer: Observer, settings: Sequence[Held], home: str, others: Iterable[str]) -> list[Held]:
    """Return the settings, with the terms on which a node's undo timer may switch failback on again. Raises SiteError.

    If ``home`` has older software than one of the ``others``, where its guests are, no timer may (``protects``).
    Otherwise a timer may, as long as the nodes have their present ``versions``.
    """
    software = migration_versions.read_patiently(observer, home, *others)
    is_older = any(migration_versions.objection(node, home, software, observer.found_software) for node in software)
    versions = " ".join(f"{node}={packages[migration_versions.MANAGER]}" for node, packages in software.items())
    return [replace(held, protects=is_older, versions=versions) if held.moves_guests else held for held in settings]


def keep_ha_away(changes: OpenChanges, node: str, *, protects: bool) -> None:
    """Mark the node's failback settings as protecting, so that no timer restores them and HA moves no guest there.

    Without ``protects``, remove that mark, but only if the node's software is as new as that of its guests' nodes.
    """
    held = [setting for setting in changes.of(Held) if setting.node == node and setting.moves_guests]
    if protects:
        changes.open(*(replace(setting, protects=True) for setting in held if not setting.protects))
        return
    # a setting with ``until_alike`` stays until all nodes have the same versions
    protecting = [setting for setting in held if setting.protects and not setting.until_alike]
    if not protecting:
        return
    with changes.observer.tolerating(f"failback to {node} stays off", SiteError):
        rechecked = with_versions(changes.observer, protecting, node, _away_from(changes, node).values())
        changes.open(*(setting for setting in rechecked if not setting.protects))


def _away_from(changes: OpenChanges, home: str) -> dict[str, str]:
    """Return the node of each guest that we have moved away from there. If the cluster is silent, it is our target."""
    places = {move.sid: move.target for move in changes.of(Moved) if move.home == home}
    if places:
        with changes.observer.tolerating("we take our guests to be where we left them", SiteError):
            rows = changes.observer.site.cluster.guests()
            places = {sid: rows[sid].node for sid in places if sid in rows}
    return {sid: node for sid, node in places.items() if node != home}

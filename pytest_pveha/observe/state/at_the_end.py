"""How a run leaves the site, compared with how it found it."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration, settings, snapshot
from pytest_pveha.observe.state.attribution import as_before_faults, as_people_left_it, settings_as_left
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.observe.state.started_at_boot import left_running, still_runs
from pytest_pveha.observe.storages import without_unused
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.requests import RESOURCE
from pytest_pveha.terms.tasks import ChangeKind

UNUSED_STORAGE_OFF = define(
    "unused-storage-off",
    "a storage that no guest uses went off during the run",
    "Unless somebody has switched it off on purpose, run `pvesm status` on those nodes, and check the storage",
    "warning",
)


@dataclass(frozen=True, slots=True)
class WhatDiffers:
    """What isn't as found, in words."""

    unhealed: list[str]
    """What healing waits for: nodes, guests, settings, and the storages that guests use."""
    lost: Mapping[str, Finding]
    """What nodes and pools have lost, each with its finding. Healing doesn't repair that."""
    unused_storages: list[str]
    """The storages that have gone off, and that no guest uses."""
    by_others: list[str]
    """What other people changed."""
    unexplained: list[str]
    """What else has changed, and what could not be compared."""

    @property
    def differences(self) -> list[str]:
        """What the run should have restored, or has cost the site."""
        return [*self.unhealed, *self.lost]


def compare(
    observer: Observer, found: Snapshot, left: Snapshot, ours: Collection[str] = (), hit: Collection[str] | None = None
) -> WhatDiffers:
    """Compare the site as the run ``found`` it and as it has ``left`` it, and sort the differences by their cause.

    Both snapshots must include the settings. It asks the site who made the changes.

    Args:
        ours: the guests that the run has changed and not restored. It lists those itself, so they are left out.
        hit: the nodes whose losses are put down to their reboot; by default all that have rebooted.
    """
    found = _without(found, ours)
    left = _without(left, ours)
    # ``expected`` is what healing should have reached: the site as found, with people's changes
    expected = as_people_left_it(observer, found, left).site
    expected = replace(expected, settings=settings_as_left(observer, found, left.settings))
    expected = replace(expected, storages=without_unused(observer.site, found.storages, left.storages))
    rebooted = {node for node, boot_id in left.boot_ids.items() if found.boot_ids.get(node) != boot_id}
    if hit is not None:
        rebooted.intersection_update(hit)
    config_changes = configuration.compare(
        observer, found.configuration, found.configured_at, left.configuration, rebooted
    )
    started_by_boot = {sid: left.guests[sid] for sid in left_running(observer, as_before_faults(observer, found), left)}
    # people's changes come from two sources that may overlap: kinds that only people make, and moves traced to them
    evidently_by_people = without_trace(replace(found, guests=found.guests | started_by_boot), left, observer.requested)
    moved_by_people = [f"guest {row}" for row in moved(found, expected)]
    unhealed = snapshot.differences(expected, left, observer.requested)
    return WhatDiffers(
        unhealed=[*unhealed, *map(still_runs, started_by_boot)],
        lost=config_changes.lost,
        unused_storages=[row for row in snapshot.lost_storages(found.storages, left.storages) if row not in unhealed],
        by_others=[
            *evidently_by_people,
            *(row for row in moved_by_people if row not in evidently_by_people),
            *settings.changed(found.settings, expected.settings),
            *config_changes.theirs,
        ],
        unexplained=[*surroundings(found, left), *config_changes.unexplained],
    )


def _without(site: Snapshot, sids: Collection[str]) -> Snapshot:
    """Return the snapshot without these guests, their HA services and their HA settings."""

    def others(rows: dict[str, str]) -> dict[str, str]:
        return {key: text for key, text in rows.items() if key.removeprefix(RESOURCE) not in sids}

    wanted = site.wanted and others(site.wanted)
    return replace(
        site, guests=others(site.guests), services=others(site.services), wanted=wanted, settings=others(site.settings)
    )


def moved(found: Snapshot, meant: Snapshot) -> list[str]:
    """Return which guests people left elsewhere, stopped or paused."""
    places = ((sid, was, meant.guests[sid]) for sid, was in sorted(found.guests.items()))
    return [f"{sid}: {was} → {is_}" for sid, was, is_ in places if was != is_]


def without_trace(found: Snapshot, now: Snapshot, requested: Collection[str] = ()) -> list[str]:
    """Describe the changes that only people make, so that they need no task as proof. Each is listed once."""
    changes = snapshot.by_others(found, now, requested)
    if found.settings and now.settings:
        changes = [change for change in changes if change.what != ChangeKind.HA_STATE]  # the settings show those
        changes += settings.by_others(found.settings, now.settings, requested)
    prefixes = {ChangeKind.HA_STATE: RESOURCE, ChangeKind.CONFIGURED: ""}
    named = [replace(change, subject=prefixes.get(change.what, "guest ") + change.subject) for change in changes]
    return [settings.in_words(change) for change in named]


def surroundings(found: Snapshot, now: Snapshot) -> list[str]:
    """Describe the changes of the nodes' firewall tables and boot overrides, and which of those we couldn't read."""
    if not found.surroundings or not now.surroundings:
        return []
    unread = sorted(key for key, value in found.surroundings.items() if value == settings.UNKNOWN)
    unknown = [f"not compared, since it could not be read at first: {', '.join(unread)}"] if unread else []
    return [*settings.changed(found.surroundings, now.surroundings), *unknown]

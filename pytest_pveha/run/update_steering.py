"""The moments at which ``pveha update`` takes part in a run, and what the run takes over from a stopped update."""

from dataclasses import replace

from pytest_pveha.observe.state.at_the_end import WhatDiffers
from pytest_pveha.observe.state.settings import IN_MAINTENANCE, NOTHING
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.run.assignment import TakenOver
from pytest_pveha.staging.moves.changes import Maintained, Moved
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.terms.configuration import UNKNOWN
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.requests import GROUP, OPTION, RESOURCE, RESOURCES


class Steering:
    """Does nothing, as in every run that isn't an update."""

    def before_test(self, takes: float) -> None:
        """A destructive test of so many seconds is next. Nothing has been asked or changed for it yet."""

    def when_ready(self) -> None:
        """The gate has let the first destructive test begin."""

    def when_staged(self) -> None:
        """The test guests exist and their trials have run. Production hasn't moved for the present test yet."""

    def when_cleared(self) -> None:
        """The run has undone what it could, and has asked the moved guests for the last time."""

    def when_compared(self, left: Snapshot, comparison: WhatDiffers) -> None:
        """The run has compared the site for the last time."""

    def to_compare(self, found: Snapshot) -> Snapshot:
        """Return the state with which the run's end is compared."""
        return found


def without_scheduling(site: Snapshot) -> Snapshot:
    """Return the site without the option ``crs``, so that our own change of it isn't put down to somebody else."""
    return replace(site, settings={**site.settings, f"{OPTION}crs": UNKNOWN})


def without_changes(today: Snapshot, left: TakenOver) -> Snapshot:
    """Return today's snapshot as it will be once the changes that a stopped update has left are undone.

    Its node leaves maintenance, moved guests go home, and HA resources get their settings back. Whatever colleagues
    have changed meanwhile stays.
    """
    nodes = dict(today.nodes)
    guests = dict(today.guests)
    services = dict(today.services)
    wanted = dict(today.wanted or {})
    settings = dict(today.settings)
    configuration = {part: dict(items) for part, items in today.configuration.items()}
    for change in left.changes:
        if isinstance(change, Maintained):
            nodes[change.node] = "online"
            settings[IN_MAINTENANCE] = NOTHING
        elif isinstance(change, Moved):
            for places in (guests, services):
                if change.sid in places:
                    places[change.sid] = str(Placement.of(places[change.sid])._replace(node=change.home))
        elif isinstance(change, Held):
            # the undo will change these settings, so they aren't compared
            for held in (change, *change.heirs):
                settings[_name_in_snapshot(held)] = UNKNOWN
                configuration.get(RESOURCES, {}).pop(held.sid, None)
            state_is_still_ours = change.key == "state" and wanted.get(change.sid) == change.during
            if state_is_still_ours and change.sid in left.found.services:
                wanted[change.sid] = change.before or "started"
                services[change.sid] = left.found.services[change.sid]
    return replace(
        today,
        nodes=nodes,
        guests=guests,
        services=services,
        wanted=None if today.wanted is None else wanted,
        settings=settings,
        configuration=configuration,
    )


def _name_in_snapshot(setting: Held) -> str:
    if setting.sid:
        return f"{RESOURCE}{setting.sid}"
    return f"{OPTION}{setting.key}" if setting.key == "crs" else f"{GROUP}{setting.path.rpartition('/')[2]}"

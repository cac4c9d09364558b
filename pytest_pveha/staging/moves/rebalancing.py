"""HA's automatic rebalancing rests while an update has left the nodes with different versions.

It knows nothing about versions, so it would migrate guests to older nodes (pve-ha-manager 5.2, Manager.pm,
load_balance). The versions may differ for days. Then the setting doesn't stay among the open changes, which would bar
every other run: it is recorded as accepted, and the next node's turn opens it again.
"""

from collections.abc import Iterable
from dataclasses import replace

from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ChangeLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.staging.moves.changes import name_of
from pytest_pveha.staging.moves.held_settings import Held, rebalancing_off, scheduling
from pytest_pveha.staging.moves.open_changes import OpenChanges

STAYS_OFF = (
    "HA's automatic rebalancing stays off until all nodes have the same versions, and the update of the last node "
    "switches it on again. If you finish by hand, switch it on under Datacenter, Options, Cluster Resource Scheduling"
)

_CHANGE = name_of(rebalancing_off("", ""))


def last_state(lines: Iterable[Line]) -> str:
    """Return the state in which this journal leaves the setting; empty if the run has had nothing to do with it."""
    states = [line.state for _, line in of_kind(lines, ChangeLine) if line.change == _CHANGE]
    return states[-1] if states else ""


def is_left_off(lines: Iterable[Line]) -> bool:
    """Return whether this journal's run has left it to a later turn to switch the rebalancing on."""
    return last_state(lines) == ChangeLine.ACCEPTED


def versions_differ(observer: Observer) -> bool:
    """Return whether a node has older software than another. Raises SiteError."""
    software = migration_versions.read_patiently(observer, *observer.site.nodes.names)
    return len({tuple(migration_versions.age(packages)) for packages in software.values()}) > 1


def inherit(observer: Observer) -> None:
    """Record that an earlier run has left it off, unless somebody has finished that update since. Raises SiteError."""
    if versions_differ(observer):
        ChangeLine(_CHANGE, ChangeLine.ACCEPTED).write_to(observer.write)


def keep_off(changes: OpenChanges, node: str, lines: Iterable[Line]) -> None:
    """Before the node's update, mark our rebalancing setting so that it stays off until all versions are equal."""
    held = [setting for setting in changes.of(Held) if name_of(setting) == _CHANGE]
    if not held and is_left_off(lines):  # an earlier node's turn has switched it off
        held = [rebalancing_off(scheduling(changes.observer.site), node)]
    changes.open(*(replace(setting, protects=True, until_alike=True) for setting in held))

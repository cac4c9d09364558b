"""What a heal must know from the run's journal, so that it undoes the run's work and nobody else's."""

from collections.abc import Sequence
from datetime import datetime

from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ChangeLine, FaultPlan, NodeUpdate, Note, ProductionLine, RunOpen, SnapshotLine
from pytest_pveha.logbook.open_runs import lost_offers, open_changes, open_faults, open_offers
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.migration_versions import software_at_opening
from pytest_pveha.observe.state.attribution import keep_places
from pytest_pveha.observe.state.before_a_fault import QUEUED
from pytest_pveha.observe.state.healed_run import HealedRun


def recall(observer: Observer, lines: Sequence[Line]) -> None:
    """Tell the observer what the run found and when, and what other people have done to guests."""
    observer.healed_run = _times(lines)
    observer.open_offers = open_offers(lines)
    observer.lost_offers = lost_offers(lines)
    if not any(of_kind(lines, NodeUpdate)):  # after an update, the versions at the opening excuse no migration
        for _, opening in of_kind(lines, RunOpen):
            observer.found_software = software_at_opening(opening)
    for _, production in of_kind(lines, ProductionLine):
        observer.granted_restarts = production.granted_restarts
    for _, plan in of_kind(lines, FaultPlan):
        if plan.type == GuestMoved.__name__:
            observer.moved_by_faults.add((str(plan.params.get("sid")), str(plan.params.get("target"))))
    for _, note in of_kind(lines, Note):
        keep_places(observer, note)
    for _, change in of_kind(lines, ChangeLine):
        if change.state == ChangeLine.THEIRS:
            observer.left_to_others.add(change.guest)
    observer.left_to_others.update(_left_as_found(lines))


def _times(lines: Sequence[Line]) -> HealedRun | None:
    """Return when the run saw the site, began its last test's faults, and asked HA about each guest.

    Returns None if it never saw the site. A journal that was rebuilt from the nodes' copies names no tests, and its
    lines have the time of the heal.
    """
    snapshots = [(line, snapshot) for line, snapshot in of_kind(lines, SnapshotLine) if snapshot.as_ == "found"]
    if not snapshots:
        return None
    line, found = snapshots[-1]
    found_at = found.site.get("configured_at") or _moment(line)
    lines_of_tests = [line for line in lines if line.test]
    fault_lines = [line for line, _ in of_kind(lines_of_tests, FaultPlan)]
    # HA may still have had a migration queued that somebody requested just before the first fault
    began = min((_moment(line) - QUEUED for line in fault_lines if line.test == fault_lines[-1].test), default=found_at)
    last_request_at: dict[str, float] = {}
    for line, note in of_kind(lines_of_tests, Note):
        for sid in note.requested or ():
            last_request_at[sid] = _moment(line)
    return HealedRun(found_at, max(found_at, began), last_request_at)


def _moment(line: Line) -> float:
    return datetime.fromisoformat(line.utc).timestamp()


def _left_as_found(lines: Sequence[Line]) -> set[str]:
    """Return the guests that were as found when the run ended with all its faults healed.

    Whatever has happened to them since is the work of others, even if the cluster has long forgotten its tasks.
    """
    final_snapshots = [
        index for index, line in enumerate(lines) if line.kind == SnapshotLine.KIND and line.data["as"] == "left"
    ]
    if not final_snapshots:
        return set()
    of_the_run = lines[: final_snapshots[-1] + 1]  # later lines are those of heals
    if open_faults(of_the_run):
        return set()
    guests_by_snapshot = {
        snapshot.as_: snapshot.site.get("guests", {}) for _, snapshot in of_kind(of_the_run, SnapshotLine)
    }
    expected = dict(guests_by_snapshot.get("found", {}))
    for _, note in of_kind(of_the_run, Note):
        expected.update(note.placed or {})
    as_found = {sid for sid, place in expected.items() if guests_by_snapshot["left"].get(sid) == place}
    return as_found - {change.guest for change in open_changes(of_the_run)}

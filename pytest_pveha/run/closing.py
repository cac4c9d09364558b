"""Describe how a run leaves its site."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import at_the_end, software
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.readiness.again import NOT_AS_READY
from pytest_pveha.record.journal import of_kind
from pytest_pveha.record.kinds import Readiness, RunOpen, SnapshotLine
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.results.history.software import software_of
from pytest_pveha.run.opening import read_versions
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.run.site_states import SiteStates, running_guests
from pytest_pveha.scenario.as_before import Baseline


class FinalChecks(NamedTuple):
    """The result of the readiness checks at the end of a run."""

    failures: Sequence[str] = ()
    unreported: Readiness | None = None
    """The findings that no test has reported; None if the run ended early or had no destructive test."""


def final_checks(baseline: Baseline | None, *, ended_normally: bool) -> FinalChecks:
    """Repeat the readiness checks. Only after a normal end do they get time to pass.

    Without a baseline no destructive test has begun, so nothing is checked. A normal end also returns the findings that
    no test has reported.
    """
    if baseline is None:
        return FinalChecks()
    overall, unreported = baseline.checks.at_the_end(patient=ended_normally)
    failures = [overall.saw] if overall.verdict == "no" else []
    if not ended_normally:
        return FinalChecks(failures)
    return FinalChecks(failures, Readiness(unreported.verdict, unreported.saw, unreported.found(NOT_AS_READY, "")))


def left_line(
    observer: Observer,
    states: SiteStates,
    left: Snapshot,
    comparison: at_the_end.WhatDiffers,
    leftovers: Sequence[str],
    checks: FinalChecks,
) -> SnapshotLine:
    """Return the journal's line with the site's last state, and with all differences from the state as found."""
    surroundings = []
    for change in comparison.by_others:
        surroundings.append(f"by somebody else: {change}")
    surroundings += comparison.unexplained
    if states.addresses:
        surroundings += states.addresses.changes
    ended_unwatched = running_guests(states.found).keys() & observer.unwatched_ends.until_now()
    return SnapshotLine(
        "left",
        left.to_json(),
        differences=[*comparison.differences, *leftovers, *checks.failures],
        surroundings=surroundings,
        ready=checks.unreported,
        by_others=comparison.by_others,
        unwatched_ends=sorted(ended_unwatched) or None,
    )


def software_changes(observer: Observer, journal: RunJournal) -> list[str]:
    """Describe the software updates since the run began. Only nodes that reported their versions both times count."""
    _, opening = next(of_kind(journal.lines, RunOpen))
    before: dict[str, dict[str, Any]] = {"pve": {}, "software": {}}
    after: dict[str, dict[str, Any]] = {"pve": {}, "software": {}}
    for node, version in read_versions(observer.site).items():
        if version != "unknown" and opening.pve[node] != "unknown":
            before["pve"][node] = opening.pve[node]
            after["pve"][node] = version
    for node, packages in software.read(observer).items():
        if opening.software and node in opening.software:
            before["software"][node] = opening.software[node]
            after["software"][node] = packages
    return updates(software_of(before), software_of(after))

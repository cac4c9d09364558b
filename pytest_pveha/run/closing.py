"""Describe how a run leaves its site."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import AuditLine, ChangeLine, FaultPlan, Note, Readiness, RunOpen, SnapshotLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import at_the_end, configuration, software
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.readiness.after_each_test import NOT_AS_READY, RepeatedChecks
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.results.history.software import software_of
from pytest_pveha.run.opening import read_versions
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.run.site_states import SiteStates, running_guests
from pytest_pveha.scenario.unchanged_after_test import Baseline
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.levels import Levels

LEFT_ALONE = define(
    "left-to-its-owner",
    "the run has left something that it may not stop or delete",
    "Shut it down or delete it by hand, if you don't need it",
    "warning",
)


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
    return ask_again(baseline.checks, patient=ended_normally)


def ask_again(checks: RepeatedChecks, *, patient: bool) -> FinalChecks:
    """Run the readiness checks a last time. Only with ``patient`` do they get time to pass, and report findings."""
    overall, unreported = checks.at_the_end(patient=patient)
    failures = [overall.saw] if overall.verdict == "no" else []
    if not patient:
        return FinalChecks(failures)
    return FinalChecks(failures, Readiness(unreported.verdict, unreported.saw, unreported.found(NOT_AS_READY, "")))


def has_changed_site(lines: Sequence[Line]) -> bool:
    """Return whether the run has begun a fault, or any other change."""
    if any(line.kind in (FaultPlan.KIND, ChangeLine.KIND) for line in lines):
        return True
    return any(note.undo for _, note in of_kind(lines, Note))


def blamed_nodes(lines: Sequence[Line]) -> set[str]:
    """Return the nodes whose lost services or mounts count against a fault.

    Those are the nodes that the last fault took down, and those whose loss a test has reported.
    On any other node, a service or a mount that is gone may as well be a colleague's work.
    """
    nodes: set[str] = set()
    for _, plan in of_kind(lines, FaultPlan):
        if plan.about is not None and plan.about.down:
            nodes = set(plan.about.down)
    return nodes | {finding.subject for finding in _audited(lines) if finding.code == configuration.LOST.name}


def _audited(lines: Sequence[Line]) -> list[Finding]:
    findings: list[Finding] = []
    for _, audit in of_kind(lines, AuditLine):
        findings += audit.findings
    return findings


def sort_losses(
    comparison: at_the_end.WhatDiffers, lines: Sequence[Line], levels: Levels
) -> tuple[at_the_end.WhatDiffers, list[Finding]]:
    """Move the lost services and mounts that are only warnings on this site from ``lost`` to ``unexplained``.

    Returns the new comparison, and the losses that no test has reported yet.
    """
    reported = {(finding.subject, finding.fields.get("item")): finding for finding in _audited(lines)}
    unexplained = list(comparison.unexplained)
    failing = {}
    unreported = []
    for row, finding in comparison.lost.items():
        reported_by_test = reported.get((finding.subject, finding.fields["item"]))
        if reported_by_test is None:
            unreported.append(finding)
        (judged,) = levels.of([reported_by_test or finding])
        if judged.counts:
            failing[row] = finding
        else:
            unexplained.append(row)
    return replace(comparison, lost=failing, unexplained=unexplained), unreported


def as_work_of_others(comparison: at_the_end.WhatDiffers) -> at_the_end.WhatDiffers:
    """Return the comparison of a run that has changed nothing, and so has caused no difference."""
    by_others = [*comparison.by_others, *comparison.differences]
    return replace(comparison, unhealed=[], lost={}, by_others=by_others)


def as_work_of_update(comparison: at_the_end.WhatDiffers, software: Sequence[str]) -> at_the_end.WhatDiffers:
    """Return the comparison of a watched update, which has made every change."""
    changes = [*software, *comparison.differences, *comparison.by_others]
    return replace(comparison, unhealed=changes, lost={}, by_others=[])


def final_warnings(comparison: at_the_end.WhatDiffers, leftovers: Sequence[str]) -> list[Finding]:
    """Return a warning about each difference that doesn't make the site dirty."""
    warnings = [LEFT_ALONE("", row) for row in leftovers]
    if comparison.unused_storages:
        warnings.append(at_the_end.UNUSED_STORAGE_OFF("", "; ".join(comparison.unused_storages)))
    return warnings


def left_line(
    observer: Observer,
    states: SiteStates,
    left: Snapshot,
    comparison: at_the_end.WhatDiffers,
    leftovers: Sequence[str],
    checks: FinalChecks,
) -> SnapshotLine:
    """Return the journal's line with the site's last state, and with all differences from the state as found.

    Unlike ``compared_line``, it also has what only the live run knows: changed addresses, and the guests whose process
    may have ended while no test was watching.
    """
    line = compared_line(left, comparison, leftovers, checks)
    surroundings = [*(line.surroundings or ()), *(states.addresses.changes if states.addresses else ())]
    ended_unwatched = running_guests(states.found).keys() & observer.unwatched_ends.until_now()
    return replace(line, surroundings=surroundings, unwatched_ends=sorted(ended_unwatched) or None)


def compared_line(
    left: Snapshot, comparison: at_the_end.WhatDiffers, leftovers: Sequence[str], checks: FinalChecks
) -> SnapshotLine:
    """Return the journal's line about the site as it is left, without what only the run's process has watched."""
    surroundings = [f"by somebody else: {change}" for change in comparison.by_others]
    surroundings += [*comparison.unused_storages, *comparison.unexplained]
    return SnapshotLine(
        "left",
        left.to_json(),
        differences=[*comparison.differences, *leftovers, *checks.failures],
        surroundings=surroundings,
        ready=checks.unreported,
        by_others=comparison.by_others,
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

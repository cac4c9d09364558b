"""What a record says about the one that it continues."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from datetime import datetime

from pytest_pveha.acceptance.changes import differences
from pytest_pveha.acceptance.concessions import conceded, lowered, relaxed
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.regressions import regressions
from pytest_pveha.acceptance.stored_record import Continuation, EarlierRecord
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.lists import listed


def continuation(status: Status, earlier: EarlierRecord) -> Continuation:
    """Return what has changed since that record, and what the later runs have proven."""
    site = status.evidence
    later_runs = [run for run in site.runs if run.folder > earlier.last_run and run.has_disturbed]
    changes = updates(earlier.software, site.versions.by_part())
    if last_run := next((run for run in site.runs if run.folder == earlier.last_run), None):
        changes += differences(last_run.state, site.state)
    written = datetime.fromisoformat(earlier.folder.partition("-")[0])
    for outage in reversed(site.incidents):
        began = datetime.fromisoformat(outage.at)
        if outage.is_unplanned and began > written:
            changes.append(f"an outage on {began:%Y-%m-%d at %H:%M} UTC")
    return Continuation(
        folder=earlier.folder,
        sha256=earlier.sha256,
        changes=[*_other_requirements(status, earlier), *changes],
        proven=[needed.name for needed in status.requirements if needed.is_proven_by(later_runs)],
        needs_signature=not _was_complete(earlier) or _concedes_more(status, earlier),
    )


def _was_complete(earlier: EarlierRecord) -> bool:
    return bool(earlier.states) and all(state in (State.PROVEN, State.EXCEPTED) for state in earlier.states.values())


def _concedes_more(status: Status, earlier: EarlierRecord) -> bool:
    """Return whether an exception, a waiver, a relaxed objective, a lowered level or a worse figure is new."""
    site = status.evidence
    if regressions(status) or status.accepted_figures != earlier.accepted_figures:
        return True
    for needed in status.having(State.EXCEPTED):
        if earlier.states.get(needed.id) != State.EXCEPTED or needed.exception not in (None, *earlier.exceptions):
            return True
    now = conceded(map(asdict, relaxed(site.runs, site.inventory)), map(asdict, lowered(site.runs, site.inventory)))
    return bool(Counter(now) - Counter(earlier.concessions))


def _other_requirements(status: Status, earlier: EarlierRecord) -> Iterator[str]:
    """Yield a clause for the requirements that are new, for those that are gone, and for each new state but a proof."""
    names: dict[str, list[str]] = {}
    for needed in status.requirements:
        if needed.id not in earlier.states and needed.kind is not Kind.OTHER:
            names.setdefault("new", []).append(needed.name)
        elif needed.state not in (State.PROVEN, earlier.states.get(needed.id)):
            names.setdefault(f"now “{needed.state}”", []).append(needed.name)
    if gone := earlier.states.keys() - {needed.id for needed in status.requirements}:
        names["no longer listed"] = sorted(gone)
    for change, changed in names.items():
        yield f"{change}: {listed(changed, 8)}"

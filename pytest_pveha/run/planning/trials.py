"""The trials of a run, and those that its consent leaves out."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.failover.mobility import routed_bridges
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.read_only import visited
from pytest_pveha.staging.trials.catalogue import plan_trials
from pytest_pveha.terms import left_out


def with_trials(staging: Staging, inventory: InventoryFile, *, new_consent: bool = False) -> Staging:
    """Ask the site which trials it needs. A consent that is still to be written gets all. Raises SiteError."""
    with visited(inventory) as site:
        needed = plan_trials(inventory, site, staging.tried_before)
    granted = tuple(trial for trial in needed if new_consent or grants(inventory, fault=trial.consent))
    return replace(staging, trials=granted, ungranted_trials=tuple(trial for trial in needed if trial not in granted))


def without_needless(staging: Staging, earlier: Mapping[str, Sequence[Trial]], *, only_restores: bool) -> Staging:
    """Leave out the trials that still count, and the test guests that neither a test nor a trial would use.

    A trial that guards moves stays unless the run only restores, because nobody can read whether a switch has changed.

    Args:
        earlier: the results of earlier runs that still count, by their trials' ids.
    """
    passed = []
    for trial in staging.trials:
        results = earlier.get(trial.step())
        if results and trial.is_shown_by(results) and (only_restores or not trial.guards_moves):
            passed.append(trial)
    remaining = tuple(trial for trial in staging.trials if trial not in passed)
    # beside those trials, the test guests show that our disk boots, and that production's storages work on each node
    needs_guests = not only_restores or any(trial.guards_faults for trial in remaining)
    return replace(
        staging,
        guests=staging.guests if needs_guests else (),
        trials=remaining,
        passed_trials=(*staging.passed_trials, *passed),
    )


def risks_of(site: Site, staging: Staging) -> list[str]:
    """Return what the approver must know about the trials, and about moves that no trial can try. Raises SiteError."""
    moved = sorted({sid for evacuation in staging.emptied for sid in evacuation.moves})
    facts = MoveFacts(site)
    routed: dict[str, list[str]] = {}
    for sid in moved:
        if sid in facts.state.running:
            for bridge in routed_bridges(facts, sid):
                routed.setdefault(bridge, []).append(sid)
    sentences = [
        f"{', '.join(sids)} may be unreachable on another node: the nodes seem to route or NAT for {bridge}."
        for bridge, sids in routed.items()
    ]
    for trial in staging.trials:
        sentences += trial.risks
    return sentences


def ungranted_rows(staging: Staging) -> list[dict[str, Any]]:
    """Return the trials that aren't granted, as plans and journals list tests that are left out."""
    rows = []
    for trial in staging.ungranted_trials:
        rows += [left_out.row(step, trial.title, left_out.NOT_GRANTED(kind=trial.consent)) for step in trial.steps]
    return rows

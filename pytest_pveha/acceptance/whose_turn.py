"""Reads from a site's status whose turn it is. The selection of a run has no rules of its own about that."""

from typing import Final

from pytest_pveha.acceptance.known_boots import has_boot
from pytest_pveha.acceptance.measuring_again import new_measurements
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.new_services import new_services
from pytest_pveha.acceptance.node_turns import node_turns
from pytest_pveha.acceptance.proving_runs import (
    TRIES,
    AdvisedStatus,
    needed_runs,
    with_proving_runs,
)
from pytest_pveha.acceptance.regressions import regressions
from pytest_pveha.acceptance.repetition import may_be_repaired, restores_in_vain
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.faults.crash import DaemonKilled, DaemonsFrozen
from pytest_pveha.results.history import History
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.results.history.figures import BOOT
from pytest_pveha.run.selection.covering import WATCHDOG
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.pytest_ids import function_of, target_of
from pytest_pveha.terms.replaced_guests import is_replaced
from pytest_pveha.terms.verdicts import Outcome

_RESETS: Final = frozenset({DaemonKilled.kind, DaemonsFrozen.kind})


def with_agenda(history: History, status: Status) -> History:
    """Return the history with the agenda, and with the verdicts that corrected limits have changed."""
    return history.with_agenda(agenda(status), (run.entry for run in status.evidence.runs if run.as_sealed))


def agenda(status: Status) -> Agenda:
    """Return what a run's selection needs from the status: the order of the nodes, and what is due."""
    status = with_proving_runs(status)
    site = status.evidence
    tested = [run for run in site.runs if run.entry.targets and not run.watched]
    slow_boots = {worse.now.sample.subject for worse in regressions(status) if worse.now.sample.of == BOOT}
    return Agenda(
        node_turns=node_turns(status),
        due_tests=due_tests(status),
        last_turns=_last_turns(site),
        tried_watchdogs=_tried_watchdogs(site),
        timed_boots=frozenset(sid for sid in site.inventory.may_restart if has_boot(site, sid)) - slow_boots,
        proven_guests=frozenset(guest.id for guest in status.of(Kind.GUEST) if guest.state is State.PROVEN),
        failed_shutdowns=site.failed_shutdowns,
        is_begun=bool(tested),
        lacking=[needed.label for needed in status.due],
        why_lacking=next((needed.why for needed in status.due if needed.why), ""),
        is_late=bool(tested and site.why_old(tested[-1])),
        unchecked=site.present.unchecked,
        accepted_runs=[decision.last_run for decision in status.accepted_figures],
    )


def due_tests(status: AdvisedStatus) -> frozenset[str]:
    """Return the ids of the tests that didn't pass, and of the needed restores that haven't used up their tries."""
    site = status.evidence
    sids = {proving_run.restore for proving_run in needed_runs(status, Kind.GUEST)} - {""}
    if not sids:  # otherwise one of those restores proves the classic test too
        sids = {proving_run.restore for proving_run in needed_runs(status, Kind.TEST)} - {""}
    tries = {sid: restores_in_vain(site, sid, of_newest_backup=bool(new_services(site, sid))) for sid in sids}
    due = {site.restore_test(sid) for sid in sids if tries[sid] < TRIES}
    due |= {site.restore_test(guest.id) for guest in status.of(Kind.GUEST) if may_be_repaired(site, guest)}
    due |= {again.restore for again in new_measurements(status) if again.restore}
    for result in site.fresh:
        if result.outcome not in (Outcome.ACCEPTED, Outcome.NOT_PROVEN):
            due.add(result.id)
    return frozenset(due)


def _last_turns(site: Evidence) -> dict[str, str]:
    """Return test → the folder of the last run that tried it. A guest that reuses a VMID counts as never tried."""
    newest_identities: dict[str, str] = {}
    for run in site.runs:
        newest_identities |= run.entry.identities
    turns: dict[str, str] = {}
    for run in site.runs:
        replaced = {
            sid for sid, identity in run.entry.identities.items() if is_replaced(identity, newest_identities[sid])
        }
        turns = {test: folder for test, folder in turns.items() if target_of(test) not in replaced}
        for result in run.results:
            if result.had_its_turn and target_of(result.id) not in replaced:
                turns[result.id] = run.folder
    return turns


def _tried_watchdogs(site: Evidence) -> frozenset[str]:
    """Return the nodes that their watchdog has reset in a passed test, unless a later such test wasn't accepted."""
    passed_resets = [result for result in site.passes if result.faults & _RESETS]
    watchdog_tests = {WATCHDOG, *(function_of(result.id) for result in passed_resets)}
    tried: set[str] = set()
    for run in site.runs:
        for result in passed_resets:
            if result.run is run:
                tried |= result.targets
        for result in run.results:
            if not result.is_accepted and function_of(result.id) in watchdog_tests:
                tried -= result.targets
    return frozenset(tried)

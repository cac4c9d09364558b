"""What an update must prove, so that the job has nothing to do before the next monthly one."""

from dataclasses import replace
from datetime import timedelta
from typing import Final

from pytest_pveha.acceptance.counting.expiry import is_loss
from pytest_pveha.acceptance.known_boots import timed_in
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.node_turns import node_turns
from pytest_pveha.acceptance.proving.guests import guests_of
from pytest_pveha.acceptance.proving.watchdogs import needs_reset_soon
from pytest_pveha.acceptance.proving_runs import AdvisedStatus, with_proving_runs
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.acceptance.whose_turn import due_tests
from pytest_pveha.inventory.power import controls, means_of
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.updates import RecordNeeds
from pytest_pveha.terms.verdicts import Outcome

UNTIL_NEXT_UPDATE: Final = timedelta(days=35)
"""The longest time between two monthly windows, such as each first Tuesday."""


def record_needs(status: Status) -> RecordNeeds:
    """Return what the record needs of an update that begins now."""
    status = with_proving_runs(status)
    site = status.evidence
    then = replace(site, now=site.now + UNTIL_NEXT_UPDATE)
    lasting_nodes = [node for node in site.nodes if _own_proof_lasts(site, then, node)]
    timed_boots = {guest.id: run for guest in status.of(Kind.GUEST) if (run := timed_in(site, guest.id))}
    expiring_boots = {sid for sid, run in timed_boots.items() if then.expires_soon(run)}
    copies = {guest.sid: guest.renewable_copy for guest in guests_of(site)}
    expiring_copies = {sid for sid, run in copies.items() if run and then.expires_soon(run)}
    proven_guests = {guest.id for guest in status.of(Kind.GUEST) if guest.state is State.PROVEN}
    due = due_tests(status)
    lacking_restores = {guest.id for guest in status.of(Kind.GUEST) if status.evidence.restore_test(guest.id) in due}
    return RecordNeeds(
        master_turns=_master_turns(status),
        stands_for={node: _with_its_hardware(site, node, lasting_nodes) for node in site.nodes},
        restores=frozenset(lacking_restores | expiring_copies | (expiring_boots - site.inventory.may_restart)),
        lasting_boots=frozenset(proven_guests - expiring_boots),
    )


def _own_proof_lasts(site: Evidence, then: Evidence, node: str) -> bool:
    run = site.last_test(node)
    if run is None or run.loss_of(node) is not Outcome.ACCEPTED or needs_reset_soon(then, node):
        return False
    return not site.why_own_proof_ended(node, run) and not then.expires_soon(run)


def _with_its_hardware(site: Evidence, node: str, others: list[str]) -> frozenset[str]:
    """Return the nodes for which this one stands even after a new kernel."""
    its_versions = site.versions.of_node(node)
    return frozenset(other for other in others if its_versions.has_hardware_of(site.versions.of_node(other)))


def _master_turns(status: AdvisedStatus) -> list[str]:
    """Return the nodes, first the one whose loss as CRM master is oldest. Those without power control come last."""
    site = status.evidence
    turns = node_turns(status)
    lost_as_master: dict[str, str] = {}
    for run in site.runs:
        for result in run.results:
            if result.hit_master:
                lost_as_master |= {node: run.folder for node in result.targets if is_loss(result, node)}
    switched = {name for name, node in controls(site.inventory.model).items() if means_of(node) != "none"}
    return sorted(turns, key=lambda node: (node not in switched, lost_as_master.get(node, ""), turns[node], node))

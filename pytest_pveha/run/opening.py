"""Build the lines with which a run's journal begins."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC

from pytest_pveha import __version__
from pytest_pveha.base.build import build
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.inventory.power import nodes_without_bmc
from pytest_pveha.logbook.kinds import (
    Draw,
    EarlierRuns,
    HistoryLine,
    LastRestore,
    ListedTest,
    Provable,
    RecordedApproval,
    RecordedConsent,
    RunOpen,
)
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.state import software
from pytest_pveha.results.history import History
from pytest_pveha.results.history.samples import RESTORE
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.consent_owners import recorded_guests
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.terms.found_guests import found_to_json
from pytest_pveha.terms.pytest_ids import without_target


def read_versions(site: Site) -> dict[str, str]:
    """Return each node's version of Proxmox VE; ``unknown`` for a node that reports none."""
    versions = site.versions()
    return {node: versions.get(node, "unknown") for node in site.nodes.names}


def opening_line(
    observer: Observer,
    inventory: InventoryFile,
    plan: Plan,
    *,
    run_id: str,
    cluster: str,
    versions: dict[str, str],
    approval: Mapping[str, str] | None,
) -> RunOpen:
    """Return the journal's first line: the site, its software, and the selected tests."""
    return RunOpen(
        run=run_id,
        site=inventory.name,
        simulated=inventory.simulated,
        proxmox=observer.site.cluster.proxmox,
        cluster=cluster,
        pveha=__version__,
        build=build(),
        pve=versions,
        software=software.read(observer),
        inventory_sha256=inventory.sha256,
        scope=plan.scope,
        partial=bool(plan.not_selected),
        selected=ListedTest.each(plan.selected),
        not_selected=ListedTest.each(plan.not_selected),
        not_applicable=ListedTest.each(plan.not_applicable),
        waived=ListedTest.each(plan.waived),
        unprovable=ListedTest.each(plan.unprovable),
        not_asked=ListedTest.each([*plan.not_asked, *plan.not_granted]),
        scenarios=plan.scenarios,
        without_turn=plan.staging.without_turn,
        bonded_nodes=plan.staging.bonded_nodes,
        without_bmc=tuple(nodes_without_bmc(inventory.model)),
        objectives=as_json(inventory),
        guests=found_to_json(inventory.found),
        guests_before=found_to_json(plan.history.guests(when_tested=True)),
        consent_guests=recorded_guests(inventory),
        levels=inventory.levels.to_json(),
        consent=recorded_consent(inventory),
        approval=None if approval is None else RecordedApproval.from_json(approval),
        campaign=None if plan.draw is None else Draw.from_json(plan.draw),
    )


def recorded_consent(inventory: InventoryFile) -> RecordedConsent:
    """Return what the journal keeps of the consent, which the next one replaces in the inventory."""
    consent = inventory.model.consent
    if consent is None:
        return RecordedConsent()
    begin, end = (moment.astimezone(UTC).isoformat() for moment in (consent.not_before, consent.not_after))
    window = str(consent.window) if consent.window else None
    return RecordedConsent(consent.granted_by, consent.ticket, begin, end, window)


def history_line(inventory: InventoryFile, plan: Plan, history: History) -> HistoryLine:
    """Return the line with the results of earlier runs, so that the judge needs only this journal."""
    earlier_runs = EarlierRuns.from_json(history.to_json())
    return HistoryLine(earlier_runs, Provable.each(plan.wanted), _last_restores(inventory, history))


def _last_restores(inventory: InventoryFile, history: History) -> list[LastRestore] | None:
    """Return a row for each guest that needs a backup; None unless the inventory asks for complete restores."""
    backup = inventory.model.backup
    if backup is None or backup.restore is None:
        return None
    if not backup.restore.budget and not backup.restore.whole_tiers:
        return None
    newest = newest_restores(history)
    sids = [guest.id for guest in inventory.model.ha_guests if not backup.tiers or guest.tier in backup.tiers]
    return [newest.get(sid, LastRestore(sid)) for sid in sids]


def newest_restores(history: History) -> dict[str, LastRestore]:
    """Return each guest's newest accepted restore, for the report. Of several in one run, the slowest counts."""
    newest = {}
    for run in history.oldest_first:
        seconds = {}
        for sample in run.samples:
            if sample.of == RESTORE:
                seconds[without_target(sample.event), sample.subject] = sample.value
        rows = []
        for proof in run.proofs:
            if proof.cell.fault == GuestRestored.kind:
                sid = proof.cell.subject
                rows.append(LastRestore(sid, proof.at, proof.run, seconds.get((proof.test, sid))))
        for row in sorted(rows, key=lambda row: row.seconds or 0):
            newest[row.guest] = row
    return newest


def write_outlook(
    journal: RunJournal, observer: Observer, inventory: InventoryFile, plan: Plan, history: History
) -> None:
    """Record the forecast for the loss of a node. If the site doesn't respond, the run goes on without one."""
    site = observer.site
    rto = Objectives(inventory, "power_loss_of_one_node").rto
    rto_of_guest = {guest.sid: rto.of(guest) for guest in site.guests}
    storage_of_test_guest = {guest.sid: guest.storage for guest in plan.staging.guests}
    with observer.tolerating("the run has no outlook", SiteError), one_pass(site.clock):
        forecast = outlook(ClusterState(site, needs=True), rto_of_guest, storage_of_test_guest, history.times)
        if forecast.guest_memory is not None:  # no guest is under HA
            forecast = replace(forecast, shortest_rto=min(inventory.model.objectives.failover_rtos.values()))
        alone = {entry.id for entry in inventory.model.guests if entry.starts_alone}
        guests = {sid: replace(guest, starts_alone=sid in alone) for sid, guest in forecast.guests.items()}
        observer.outlook = replace(forecast, guests=guests)
        observer.outlook.write_to(journal.write)
        observer.recovery_nodes = {sid: guest.nodes for sid, guest in guests.items()}

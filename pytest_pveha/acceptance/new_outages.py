"""Searches the nodes' journals for real outages, and seals them where the record finds them."""

from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.earlier_records import record_folders
from pytest_pveha.acceptance.incidents import JournalSearch, adds_to, analyses_in, outage_row, read_incidents
from pytest_pveha.acceptance.source_runs import read_sources
from pytest_pveha.acceptance.stored_record import Incident as OutageRow
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import PvehaError, SiteError
from pytest_pveha.handles.site import Site
from pytest_pveha.incident import live_journals, stored_outages
from pytest_pveha.incident.outages import Incident, PastOutage
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.evidence.manifest import INCIDENTS
from pytest_pveha.logbook.evidence.verify import sources_of
from pytest_pveha.results.history import History, history
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.run.forecast.track_record import measured
from pytest_pveha.run.found_guests import with_found_guests
from pytest_pveha.run.read_only import one_connection, visited
from pytest_pveha.run.result_files import ResultFiles

_OVERLAP: Final = 600.0
"""Seconds that the next search repeats, because clocks differ, and a loss that has just begun looks harmless."""


def search_journals(reports: Path, inventory: InventoryFile, signing_key: Path | None) -> None:
    """Seal the real outages since the last complete search, or else since the first fault that we tested.

    If a journal can't be read, the next search begins at the same moment again, and the record warns meanwhile.
    """
    past = history(reports, inventory.name, inventory.model.cluster.name, simulated=inventory.simulated)
    tested = [datetime.fromisoformat(entry.past.at).timestamp() for entry in past.entries if entry.targets]
    if not tested or not inventory.model.cluster.proxmox:
        return
    last = JournalSearch.last(reports, inventory)
    if not set(last.analyses) <= set(_intact_analyses(reports, inventory)):  # the journals may still have their outages
        last = JournalSearch()
    files = ResultFiles(inventory, reports, signing_key, "")
    try:
        with one_connection(inventory), visited(inventory, begin=False, probes=False) as site:
            now = site.clock.now().utc / SECOND
            since = last.until if 0 < last.until <= now else tested[0]
            since = max(since, now - DeclaredSite.by(inventory).every)  # no proof is older
            search = _search(site, with_found_guests(inventory), past, files, min(since, now))
    except PvehaError as error:
        if inventory.simulated:  # its journals have ended with its last run
            return
        search = JournalSearch(last.until, unread=str(error))
    replace(search, analyses=_intact_analyses(reports, inventory)).store(reports, inventory)


def _intact_analyses(reports: Path, inventory: InventoryFile) -> list[str]:
    _, unusable = read_incidents(reports, DeclaredSite.by(inventory), ())
    names = {f"{INCIDENTS}/{folder.name}" for folder in analyses_in(reports / inventory.name)}
    return sorted(names - {folder.name for folder in unusable})


def _search(site: Site, inventory: InventoryFile, past: History, files: ResultFiles, since: float) -> JournalSearch:
    """Seal the real outages since then, and return how far that has settled them. Raises PvehaError."""
    if (cluster := site.cluster.membership().cluster) != inventory.model.cluster.name:
        raise SiteError(f"the nodes respond as cluster {cluster}")
    result = live_journals.of_cluster(site.cluster, site.nodes, site.clock, since)
    result.outages = [outage for outage in result.outages if not outage.planned and not outage.by_test]
    if result.outages:
        live_journals.add_inventory(result, inventory, site, measured(past))
        _seal_if_new(result, inventory, files)
    journals = result.journals
    if journals.missing:
        return JournalSearch(since, "; ".join(f"{node}: {why}" for node, why in journals.missing.items()))
    if any(map(_may_still_miss, result.outages)):
        return JournalSearch(since)
    is_rotated = all(journals.reach(node).low > since for node in journals.boots)
    return JournalSearch(max(since, result.at - _OVERLAP), "their oldest lines are gone" if is_rotated else "")


def _may_still_miss(outage: PastOutage) -> bool:
    """Return whether a guest is still down, and its RTO hasn't passed yet."""
    return any(guest.ran and guest.rto and not guest.started and not guest.rto_missed for guest in outage.guests)


def _seal_if_new(result: Incident, inventory: InventoryFile, files: ResultFiles) -> None:
    """Seal the result if it shows more of a real outage than the earlier analyses do."""
    declared = DeclaredSite.by(inventory)
    runs, _ = read_sources(files.root, declared, (), every=False)
    known, _ = read_incidents(files.root, declared, runs)
    found = [outage_row(outage, "", runs) for outage in stored_outages.to_json(result)["outages"]]
    if any(row.is_unplanned and adds_to(known, row) for row in found):
        stored_outages.keep(result, files)


def news(reports: Path, site: Evidence) -> list[str]:
    """Return a line for each real outage that the newest record doesn't have, and one if journals weren't read."""
    site_folder = reports / site.inventory.name
    recorded = [name for record in record_folders(site_folder)[-1:] for name in sources_of(record)]
    lines = []
    for outage in reversed(site.outages):
        if outage.is_unplanned and outage.folder not in recorded:
            lines.append(_in_words(outage, site_folder))
    if site.present.unread_journals:
        lines.append(f"warning: {site.present.unread_journals}.")
    return lines


def _in_words(outage: OutageRow, site_folder: Path) -> str:
    sentences = (outage.headline, *outage.consequences, f"Read {site_folder / outage.folder}/{stored_outages.PAGE}")
    return f"outage on {datetime.fromisoformat(outage.at):%Y-%m-%d at %H:%M} UTC: {' '.join(sentences)}"

"""What run folders can't tell about a site: its present nodes, versions and HA guests, and runs made elsewhere."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from pytest_pveha.errors import PvehaError, SiteError
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.guest_systems import guest_systems, identities
from pytest_pveha.observe.site_facts.renewals import renewals
from pytest_pveha.observe.state import software
from pytest_pveha.observe.watchers.agents import lacks_agent
from pytest_pveha.passes import in_parallel, one_pass
from pytest_pveha.record.kinds import GuestOutlook, RecoveryTimes
from pytest_pveha.run import run_list
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.found_guests import is_test_guest, keeps_running, with_found_guests
from pytest_pveha.run.read_only import visited


@dataclass(frozen=True, slots=True)
class HaGuest:
    """A production guest that HA keeps running."""

    name: str
    node: str
    has_agent: bool = True
    """False only for a VM that is known to have none."""
    identity: str = ""
    outlook: GuestOutlook | None = None
    """What would become of it now; None if that is unknown."""


@dataclass(frozen=True, slots=True)
class PresentSite:
    """The site now. What couldn't be read is empty."""

    nodes: frozenset[str] = frozenset()
    pve: Mapping[str, str] = field(default_factory=dict)
    """Node → its version of Proxmox VE."""
    software: Mapping[str, Any] = field(default_factory=dict)
    """Node → what it runs, as in a journal's first line."""
    runs: Sequence[run_list.ListedRun] = ()
    unchecked: Sequence[str] = ()
    """A sentence for each thing that couldn't be read."""
    renewals: Sequence[str] = ()
    """A warning for each token, consent or certificate that somebody must renew."""
    guests: Mapping[str, HaGuest] | None = None
    """By their ids; None if they weren't read."""


def look(inventory: InventoryFile) -> PresentSite:
    """Read the site, as far as it responds."""
    try:
        with visited(inventory, probes=False) as site:
            return _read(inventory, site)
    except PvehaError as error:
        return unseen(inventory, str(error))


def unseen(inventory: InventoryFile, why: str) -> PresentSite:
    """Return what is known without a connection."""
    sentence = f"Updates, new nodes and other machines' runs weren't checked, because the cluster wasn't read ({why})."
    return PresentSite(runs=run_list.on_this_machine(inventory), unchecked=[sentence])


def with_present_guests(inventory: InventoryFile, present: PresentSite) -> tuple[InventoryFile, PresentSite]:
    """Apply the inventory's rules to the guests as they are now, because a new tag or pool may mean another RTO.

    If they can't be read, the inventory stays as it is, and ``unchecked`` says so.
    """
    if present.guests is None:
        return inventory, present
    try:
        return with_found_guests(inventory), present
    except PvehaError as error:
        sentence = f"The guests' tiers weren't checked, because their tags and pools couldn't be read ({error})."
        return inventory, replace(present, unchecked=[*present.unchecked, sentence])


def _read(inventory: InventoryFile, site: Site) -> PresentSite:
    members = site.cluster.membership()
    if members.cluster != inventory.model.cluster.name:
        return unseen(inventory, f"the site responds as cluster {members.cluster}")
    runs, unchecked = run_list.on_this_machine(inventory), []
    try:
        runs += run_list.on_the_cluster(site)
    except SiteError as error:
        unchecked.append(f"Other machines' runs weren't checked, because the cluster's list wasn't read ({error}).")
    installed = software.read(Observer(site, lambda kind, data: None))
    if silent := sorted(members.online.keys() - installed.keys()):
        unchecked.append(f"Updates weren't checked on {', '.join(silent)}, because the versions couldn't be read.")
    guests = None
    try:
        if site.cluster.proxmox:
            away = sorted({node for node, up in members.online.items() if not up} | site.cluster.manager().maintenance)
            if away:  # a forecast would describe that, and not the guests
                why = f"a node is down or in maintenance ({', '.join(away)})"
                unchecked.append(f"Changes of HA guests weren't checked, because {why}.")
            guests = _ha_guests(inventory, site, with_outlooks=not away)
    except SiteError as error:
        unchecked.append(f"New HA guests weren't checked, because the guests couldn't be read ({error}).")
    nodes, listed = frozenset(members.online), run_list.merged(runs)
    return PresentSite(nodes, site.versions(), installed, listed, unchecked, renewals(inventory, site), guests)


def _ha_guests(inventory: InventoryFile, site: Site, *, with_outlooks: bool) -> dict[str, HaGuest]:
    with one_pass(site.clock):
        rows = site.cluster.guests()
        ours = {sid for sid, row in rows.items() if is_test_guest(inventory.written, row)}
        sids = [sid for sid, state in site.cluster.wanted().items() if keeps_running(state) and sid not in ours]
        known = identities(guest_systems(site, sids))
        outlooks = outlook(ClusterState(site), {}, {}, RecoveryTimes()).guests if with_outlooks else {}

        def read(sid: str) -> HaGuest:
            if (row := rows.get(sid)) is None:  # HA also names the guests that our token may not see
                return HaGuest("", "")
            has_agent = not lacks_agent(site, sid, row.node)
            return HaGuest(row.name, row.node, has_agent, known.get(sid, ""), outlooks.get(sid))

        return in_parallel(sids, read)

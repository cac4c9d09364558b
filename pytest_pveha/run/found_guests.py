"""Ask the cluster for its guests, if the inventory selects them by rules."""

from collections.abc import Iterator, Set
from dataclasses import replace

from pytest_pveha.base.errors import AuthRefused, SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.handles.cluster.access import grant
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import Inventory, InventoryFile
from pytest_pveha.inventory.selected_guests import listed, selected, selectors
from pytest_pveha.observe.busy_agents import despite_freeze
from pytest_pveha.observe.watchers.agents import AGENT_TIMEOUT
from pytest_pveha.results.history import History
from pytest_pveha.run.read_only import visited
from pytest_pveha.staging.provision.own_guest import TAG
from pytest_pveha.terms.found_guests import OFF, RETIRED, UNDER_HA, WITHOUT_HA, Found, FoundGuest
from pytest_pveha.terms.guest_id import GuestId


def with_found_guests(inventory: InventoryFile) -> InventoryFile:
    """Return the inventory with the guests that its rules select now. The site is asked only once.

    Raises:
        SiteError: it doesn't respond, or hides a pool from our token.
    """
    if not inventory.lacks_guests:
        return inventory
    with visited(inventory, probes=False) as site, one_pass(site.clock):
        return inventory.with_found(find_guests(inventory.written, site))


def as_last_seen(inventory: InventoryFile, history: History) -> InventoryFile:
    """Return the inventory with the guests that the last run found, for commands that don't contact the site."""
    if inventory.lacks_guests and (found := history.guests()) is not None:
        return inventory.with_found(found)
    return inventory


def unmatched(inventory: InventoryFile) -> Iterator[str]:
    """Yield lines about the selectors and the entries of ``guests`` that no guest matches."""
    if inventory.found is not None:
        unused = [selector for selector in selectors(inventory.written) if not selected([selector], inventory.found)]
        if unused:
            yield f"no guest matches {', '.join(unused)} at present"
    in_force = {entry.id for entry in inventory.listed}
    for entry in inventory.written.guests:
        if entry.id not in in_force:
            yield f"{entry.id} is no longer the HA guest {entry.found_as}, so its entry under `guests` isn't used"


def find_guests(written: Inventory, site: Site) -> Found:
    """Return the cluster's guests without templates and test guests, and the listed ones that are retired."""
    _require_pools(written, site)
    rows = site.cluster.guests()
    wanted = site.cluster.wanted()
    replicated = _replicated(written, site)
    found = {}
    for sid, row in rows.items():
        if not row.template and not is_test_guest(written, row):
            is_replicated = GuestId.of(sid).vmid in replicated
            found[sid] = FoundGuest(_state(wanted.get(sid), row), row.name, row.node, row.tags, row.pool, is_replicated)
    to_ping = _without_probes(written, found, wanted.keys())
    for sid, responds in in_parallel(to_ping, lambda sid: _has_agent(site, rows[sid])).items():
        found[sid] = replace(found[sid], agent=responds)
    # HA also names the guests that our token may not see, and the checks then say what it lacks
    found |= {sid: FoundGuest(UNDER_HA) for sid in wanted.keys() - rows.keys() if wanted[sid] == "started"}
    # a listed guest that is missing is retired only if our token could have seen it
    for entry in written.guests:
        if entry.id not in found and _may(site, "VM.Audit", f"/vms/{GuestId.of(entry.id).number}"):
            found[entry.id] = FoundGuest(RETIRED, entry.name or "")
    return dict(sorted(found.items()))


def _without_probes(written: Inventory, found: Found, ha_resources: Set[str]) -> list[str]:
    """Return the watched guests that only an agent could show to respond; none without ``find_guests``."""
    if not written.find_guests:
        return []
    probed = {guest.id for guest in listed(written, found) if guest.probes}
    watched = ha_resources | {guest.id for guest in written.guests}
    return [sid for sid, guest in found.items() if sid in watched and sid not in probed and guest.in_use]


def keeps_running(wanted: str | None) -> bool:
    """Return whether HA keeps a resource with that requested state running."""
    return wanted not in (None, "ignored", "stopped", "disabled")


def _state(wanted: str | None, row: GuestRow) -> str:
    """Return the guest's state by what HA is asked to do with it (``wanted``), or else by its status."""
    if keeps_running(wanted):
        return UNDER_HA
    if wanted in ("stopped", "disabled"):
        return OFF
    return OFF if row.status == "stopped" else WITHOUT_HA


def is_test_guest(written: Inventory, row: GuestRow) -> bool:
    block = written.test_guests
    return block is not None and TAG in row.tags and block.ids[0] <= GuestId.of(row.sid).vmid <= block.ids[1]


def _replicated(written: Inventory, site: Site) -> set[int]:
    """Return the numbers of the guests with a replication job, if a rule asks for that."""
    if written.find_guests is None or all(rule.replicated is None for rule in written.find_guests.rules):
        return set()
    return {job.vmid for job in site.replication.jobs().values() if not job.removing}


def _has_agent(site: Site, row: GuestRow) -> bool:
    """Return whether the VM's guest agent responds now. A container needs none, so it counts as having one."""
    if GuestId.of(row.sid).is_container:
        return True
    agent = site.inside(row.sid, row.node)
    try:
        despite_freeze(site, row.sid, row.node, lambda: agent.ping(site.clock.deadline(AGENT_TIMEOUT)))
    except SiteError:  # its process is watched instead, and the run warns of that
        return False
    return True


def _require_pools(written: Inventory, site: Site) -> None:
    """Raise AuthRefused if the inventory selects guests by a pool that our token can't see.

    Without Pool.Audit, the API silently omits a guest's pool (pve-manager 9.2, API2/Cluster.pm, resources).
    """
    paths = [f"/pool/{word.removeprefix('pool:')}" for word in selectors(written) if word.startswith("pool:")]
    if hidden := [(path, "Pool.Audit") for path in paths if not _may(site, "Pool.Audit", path)]:
        raise AuthRefused(f"the inventory selects guests by pools that our API token can't see: {grant(hidden)}")


def _may(site: Site, privilege: str, path: str) -> bool:
    return privilege in site.cluster.privileges_on([path], ())[path]

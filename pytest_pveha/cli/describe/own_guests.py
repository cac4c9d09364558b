"""Propose test guests for a new inventory. An update of an existing one never adds them."""

from contextlib import suppress

from pytest_pveha.base.errors import SiteError
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.guest_blocks import SILVER
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.storage_blocks import free_range, restores_onto, served
from pytest_pveha.handles.network.underlying_nics import RingWiring, wiring
from pytest_pveha.handles.storage.storages import PBS, Defined

_FIRST = 9100
_FEWEST = 40


def propose(source: Source, draft: Draft) -> None:
    """Add VMIDs for test guests, which tests crash instead of production. Without HA guests, add what they prove."""
    draft.put("production", value="spare")
    with draft.reading("test_guests"):
        for_vm_disks = [
            storage for storage in source.storages.values() if storage.allocates and "images" in storage.content
        ]
        shared = [storage for storage in for_vm_disks if storage.shared]
        has_no_ha_guests = not source.tested()
        replicable = [
            storage for storage in for_vm_disks if storage.replicable and (has_no_ha_guests or draft.get("replication"))
        ]
        usable = shared or replicable
        if has_no_ha_guests and not usable:  # beside HA guests, test guests can do without a disk
            draft.note("test_guests", line="left out, because no shared or replicated storage takes new disks of VMs")
            draft.note("test_guests", line="Without test guests, a run takes no node down while guests run.")
            return
        if has_no_ha_guests:
            _propose_proofs(source, draft, shared, usable[0])
        # the test guests' VMIDs stay clear of those for restored copies
        low, high = draft.get("backup", "restore", "ids") or (0, 0)
        first = max(_FIRST, high + 1)
        restore_vmids = range(low, high + 1)
        count = max(_FEWEST, len(draft.get("nodes")) * len(for_vm_disks))
        draft.put("test_guests", "ids", value=free_range(source, first, count, restore_vmids), guess="free numbers")
        bridges_for_vlans = ["vmbr0"]
        with suppress(SiteError):
            wired = source.any_node(lambda node: wiring(node, source.deadline()))
            keep_off_public_bridges(wired, draft)
            bridges_for_vlans = _bridges_for_vlans(wired)
        if has_no_ha_guests:
            draft.bridges_for_vlans = bridges_for_vlans


def keep_off_public_bridges(wired: RingWiring, draft: Draft) -> None:
    """Keep test guests off each bridge with a public address, because nobody can undo a provider's lock."""
    if public := sorted(filter(wired.is_public, wired.guest_bridges())):
        why = "public addresses; delete this line if no provider locks your servers for a new MAC address"
        draft.put("test_guests", "avoid_bridges", value=public, guess=why)


def _bridges_for_vlans(wired: RingWiring) -> list[str]:
    """Return a node's bridges that have an uplink of their own. The network trial finds VNets by itself."""
    bridges = [name for name in sorted(wired.guest_bridges()) if not wired.is_on_a_vlan(name)]
    return [name for name in bridges if wired.cards(name)] or bridges  # Open vSwitch doesn't show its NICs


def _propose_proofs(source: Source, draft: Draft, shared: list[Defined], for_restores: Defined) -> None:
    """Add what test guests can prove on a site without HA guests: backups, and shared storages or else replication."""
    served(source, draft, shared)
    if backups := _for_backups(source):
        draft.put("backup", "storage", value=backups, guess="a test guest is backed up there")
        restores_onto(source, draft, for_restores)
    if not shared:
        draft.put("replication", "max_age", value="30 min", guess="twice Proxmox's default interval of a job")
        tier = {"rto": "10 min", "rpo": "30 min"}
        draft.put("objectives", "tiers", SILVER, value=tier, guess="what you promise for replicated guests")


def _for_backups(source: Source) -> str | None:
    """Return a shared storage for backups: if possible a backup server, or else one that holds no disks."""
    fitting = [storage for storage in source.storages.values() if storage.takes_backups and storage.shared]
    fitting.sort(key=lambda storage: (storage.type != PBS, "images" in storage.content, storage.name))
    return fitting[0].name if fitting else None

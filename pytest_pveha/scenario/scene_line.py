"""Describe the site before a test's first fault. The rules that every test must meet start from this journal line."""

from collections.abc import Iterable

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import SceneCanary, SceneGuest, SceneLine, SceneService
from pytest_pveha.observe.audits import CLUSTER
from pytest_pveha.observe.ceph_facts.ceph_clients import guests_on_ceph
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario.objectives import Default, Objectives
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement


def scene_line(site: Site, before: Snapshot, objectives: Objectives) -> SceneLine:
    """Return the journal line that describes the site and its objectives before a test's first fault."""
    services = {service.subject: SceneService(service.members, service.needs, service.rto) for service in site.services}
    return SceneLine(
        nodes=list(site.nodes.names),
        guests=_describe_guests(site, before, objectives),
        canaries=_describe_canaries(site, before, objectives),
        slowdown=objectives.slowdown,
        slowdown_is_default=isinstance(objectives.slowdown, Default),
        settle=objectives.settle,
        audits=[audit.name for audit in CLUSTER if site.cluster.proxmox or not audit.of_proxmox],
        services=services or None,
    )


def _describe_guests(site: Site, before: Snapshot, objectives: Objectives) -> dict[str, SceneGuest]:
    """Describe every guest of the cluster, by id. Only the inventory's guests have objectives."""
    rto = {guest.sid: objectives.rto.of(guest) for guest in site.guests}
    write_stall = {guest.sid: objectives.write_stall.of(guest) for guest in site.guests if site.has_ceph}

    described = {}
    for sid, placement in sorted(before.guests.items()):
        has_ha = sid in before.services
        described[sid] = SceneGuest(placement, has_ha, rto.get(sid), write_stall.get(sid))
    return described


def _describe_canaries(site: Site, before: Snapshot, objectives: Objectives) -> dict[str, SceneCanary]:
    """Return the objectives of each canary (a guest in which we keep writing), by id.

    Only a replicated canary may lose writes, so every other has an RPO of zero.
    """
    canaries = [guest for guest in site.guests if guest.canary]
    if not canaries:
        return {}
    vmids_with_job = _vmids_with_replication_job(site)
    on_ceph = _possibly_on_ceph(site, before, canaries)

    described = {}
    for guest in canaries:
        is_replicated = guest.sid in site.replicated or GuestId.of(guest.sid).number in vmids_with_job
        described[guest.sid] = SceneCanary(
            rpo=objectives.rpo.of(guest) if is_replicated else 0.0,
            stall=objectives.write_stall.of(guest),
            ceph=guest.sid in on_ceph,
        )
    return described


def _vmids_with_replication_job(site: Site) -> set[str]:
    """Return the VMIDs of the cluster's replication jobs; none if the jobs can't be read."""
    try:
        jobs = site.replication.jobs()
    except SiteError:
        return set()
    return {str(job.vmid) for job in jobs.values()}


def _possibly_on_ceph(site: Site, before: Snapshot, guests: Iterable[Guest]) -> set[str]:
    """Return the ids of the guests, except those whose disks are all known to be on other kinds of storage."""
    if not site.has_ceph:
        return set()
    node_of = {}
    on_unknown_node = set()
    for guest in guests:
        node = Placement.of(before.guests.get(guest.sid, "")).node
        if node:
            node_of[guest.sid] = node
        else:
            on_unknown_node.add(guest.sid)
    return on_unknown_node | guests_on_ceph(site, node_of)

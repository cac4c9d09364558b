"""The check that nothing keeps a guest from migrating, or from coming back to its node after a recovery.

It only warns, because such a guest fails over. The gate refuses to crash a guest that we couldn't bring home.
"""

from contextlib import suppress

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests import guest_volumes
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.failover.mobility import forbidding_settings, idle_volumes
from pytest_pveha.observe.failover.obstacles import left_behind, ties
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.readiness.check import NO_RIGHT, by_subject, check
from pytest_pveha.readiness.possible_nodes import allowed_nodes, moved_guests
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId

STRANDED = "stranded"
"""The field of a finding that is true if its guest couldn't migrate home after a recovery."""


@check(
    "way-home",
    "Guests can migrate, also home after a recovery",
    "Remove that setting, the snapshot (`qm delsnapshot`) or the detached disk (`qm disk unlink VMID --idlist unused0` "
    "deletes it); eject the medium. After a failover, delete the old cloud-init drive on the guest's former node",
    short="Migration back home",
    headline="a setting or a local volume may keep {subject} from migrating, at least after a recovery",
    level="warning",
    code="cannot-migrate",
    blocks=True,
    after="migration",
)
@with_manager
def way_home(observer: Observer, manager: Manager) -> Answer:
    """Each HA guest can migrate back to its node after HA has recovered it elsewhere.

    A recovered guest starts without its snapshots and detached disks, but a migration moves all its volumes.
    Those that stayed on the lost node are missing then, which ends the migration (qemu-server 9.2.6, QemuMigrate.pm,
    scan_local_volumes). A cloud-init drive is made anew, and at home its old one is in the way: it keeps its name, and
    pvesm doesn't overwrite it (sync_offline_local_volumes; pve-storage 9.1.7, volume_import).
    """
    site = observer.site
    may = site.cluster.ha_rules().candidates()
    defined = site.storages.defined()
    replicated = {str(job.vmid) for job in site.replication.jobs().values()}
    homes = {}
    for sid, home in manager.homes(site.guests.sids).items():
        if allowed_nodes(may, sid, site.nodes.names) - {home}:
            homes[sid] = home
    files = Nodes(site.nodes[home] for home in homes.values()).each(guest_volumes.files)
    hardware = site.cluster.hardware_of(homes)

    stranded: list[tuple[str, str]] = []
    unseen: list[Finding] = []
    for sid, home in homes.items():
        if sid not in files[home]:
            return cant_tell(f"HA has {sid} on {home}, but its configuration file isn't there")
        volumes = guest_volumes.parse(files[home][sid])
        storages = {volume.storage for volume in volumes if volume.storage}
        for name in sorted(storages - defined.keys()):
            unseen.append(NO_RIGHT(sid, what=f"storage {name}", privilege="Datastore.Audit"))
        has_replicas = GuestId.of(sid).number in replicated
        stranded += [(sid, trouble.why) for trouble in left_behind(volumes, defined, has_replicas=has_replicas)]
        stranded += [(sid, str(tie)) for tie in ties(hardware[sid], home)]
    avoidable = _avoidable(site, without={sid for sid, _ in stranded})
    findings = [
        way_home.code(why.subject, why.details, **{STRANDED: True}) for why in by_subject(way_home.code, stranded)
    ]
    findings += [*unseen, *by_subject(way_home.code, avoidable)]
    return unless(findings, yes("every volume of an HA guest is available on each node that may run it"))


def _avoidable(site: Site, without: set[str]) -> list[tuple[str, str]]:
    """Return a guest and a sentence for each needless setting or volume that hinders the guest's migration.

    It covers the guests that a run may move, except those in ``without``.
    """
    facts = MoveFacts(site)
    pairs = []
    sids = [sid for sid, row in moved_guests(site).items() if row.node in site.nodes.names and sid not in without]
    facts.read_hardware(sids)
    for sid in sids:
        with suppress(SiteError):  # this is only advice, and a run asks again before it moves the guest
            hindrances = [*forbidding_settings(facts, sid), *idle_volumes(facts, sid)]
            pairs += [(sid, str(hindrance)) for hindrance in hindrances]
    return pairs

"""Check for a half upgraded cluster, VMIDs that next-id may refuse, and releases that we don't know."""

from collections.abc import Iterator, Mapping

from pytest_pveha.handles.cluster import next_id
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check, needs_proxmox
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.identity import SINCE, keeps_identity, one_way
from pytest_pveha.terms.versions import version_numbers

NEWEST = "9.3"
"""The newest release whose sources we have read."""

HALF_UPGRADED = define(
    "half-upgraded",
    "the cluster is half upgraded: guests on {newer} may be refused a migration to {older}",
    f"Upgrade {{older}} to pve-manager {SINCE} or newer. Until then, migrate guests only to upgraded nodes",
    "warning",
)
OUTSIDE = define(
    "ids-outside-next-id",
    "Proxmox VE may refuse the numbers of {key}, because next-id enforces {first} to {last}",
    "Move {key} into that range",
    "warning",
)


def warnings_of(versions: Mapping[str, str]) -> Iterator[Finding]:
    """Yield the warnings about nodes with these versions of pve-manager."""
    readable = {name: version for name, version in versions.items() if version_numbers(version)}
    newest = max(readable.values(), key=version_numbers, default="")
    if version_numbers(newest)[:2] > version_numbers(NEWEST):
        yield releases.code(version=newest, known=NEWEST)
    # a node that keeps guests' identities refuses to migrate guests to one that doesn't
    newer = sorted(name for name, version in readable.items() if keeps_identity(version))
    older = sorted(readable.keys() - newer)
    if newer and older:
        yield HALF_UPGRADED(newer=newer, older=older)


@check(
    "releases",
    "We know the nodes' releases, and they fit each other and our guest numbers",
    "Look for a newer pytest-pveha; the tests run all the same",
    short="Known releases",
    headline="Proxmox VE {version} is newer than {known}, the newest release that we know",
    level="warning",
    code="release-unknown",
    about="nodes",
)
@needs_proxmox
def releases(observer: Observer) -> Answer:
    site = observer.site
    versions = site.versions()
    refused = _refused_ids(site) if any(map(keeps_identity, versions.values())) else ()
    return unless([*warnings_of(versions), *refused], _versions_known(site, versions))


@check(
    "one-way-migration",
    "The nodes' releases let HA guests migrate there and back",
    "Upgrade every node to the same version, and test then",
    short="Migration between releases",
    headline="{subject} may not return unchanged from {nodes}, because the cluster is half upgraded",
    level="unknown",
    blocks=True,
    after="migration",
)
@needs_proxmox
def both_ways(observer: Observer) -> Answer:
    """HA still recovers such a guest, so the site doesn't fail. But a test could strand it on a newer node, or let an
    older one drop its identity."""
    site = observer.site
    versions = site.versions()
    findings = []
    if len(set(versions.values())) > 1:
        rules = site.cluster.ha_rules()
        allowed = rules.candidates()
        for sid, home in site.cluster.manager().homes(sorted(rules.recovered())).items():
            if one_way_nodes := sorted(node for node in allowed.get(sid, versions) if one_way(versions, home, node)):
                findings.append(both_ways.code(sid, nodes=one_way_nodes))
    return unless(findings, _versions_known(site, versions))


def _versions_known(site: Site, versions: Mapping[str, str]) -> Answer:
    """Return yes with the versions, or "can't tell" if a node's version is unknown."""
    if silent := [name for name in site.nodes.names if not versions.get(name)]:
        return cant_tell(f"the version of {', '.join(silent)} is unknown")
    return yes(f"pve-manager {', '.join(sorted(set(versions.values())))}")


def _refused_ids(site: Site) -> Iterator[Finding]:
    """Yield a warning for each range of VMIDs in the inventory that the datacenter's next-id doesn't allow."""
    allowed = next_id.policy(site.cluster).numbers
    restore = site.backups.block.restore if site.backups else None
    for key, block in (("test_guests.ids", site.test_guests), ("backup.restore.ids", restore)):
        if block is not None and not all(number in allowed for number in block.ids):
            yield OUTSIDE(key=key, first=allowed.start, last=allowed.stop - 1)

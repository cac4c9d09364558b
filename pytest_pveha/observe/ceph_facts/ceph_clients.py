"""Which guests depend on Ceph, and over which network."""

from collections.abc import Mapping
from pathlib import PurePosixPath

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.ceph.maps import OsdMap
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import Defined


def ceph_storages(storages: Mapping[str, Defined]) -> set[str]:
    """Return the storages on the nodes' own Ceph, including directories in its file systems."""
    on_own_ceph = [storage for storage in storages.values() if storage.is_on_own_ceph]
    mounts = [storage.path for storage in on_own_ceph if storage.path]
    return {
        name
        for name, storage in storages.items()
        if storage in on_own_ceph or any(map(PurePosixPath(storage.path).is_relative_to, mounts))
    }


def guests_on_ceph(site: Site, homes: Mapping[str, str]) -> frozenset[str]:
    """Return the guests that may have a disk on Ceph. ``homes`` has each guest's node. In doubt, a guest counts."""
    if not site.cluster.proxmox:
        return frozenset(homes)
    try:
        storages = site.storages.defined()
    except SiteError:
        return frozenset(homes)
    elsewhere = storages.keys() - ceph_storages(storages)

    def may_use_ceph(sid: str) -> bool:
        try:
            drives = site.cluster.hardware(sid, homes[sid]).drives
        except SiteError:
            return True
        return any(drive.storage not in elsewhere for drive in drives if not drive.medium)

    return frozenset(sid for sid, may in in_parallel(homes, may_use_ceph).items() if may)


def has_one_network(osd_map: OsdMap) -> bool:
    """Return whether OSDs replicate over an address that clients use too, whatever ceph.conf calls its networks."""
    public = {osd.public for osd in osd_map.osds.values() if osd.public}
    return any(osd.back in public for osd in osd_map.osds.values())

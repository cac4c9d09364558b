"""What the configuration tells about the systems inside guests."""

from collections.abc import Collection
from contextlib import suppress

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.site import Site
from pytest_pveha.terms.guest_os import System


def guest_systems(site: Site, sids: Collection[str]) -> dict[str, System]:
    """Return each running guest's system, or nothing if the site can't be read. The readiness checks report that."""
    if sids and site.cluster.proxmox:
        with suppress(SiteError), one_pass(site.clock):
            rows = site.cluster.guests()
            homes = {sid: row.node for sid, row in rows.items() if sid in sids and row.status == "running"}
            return {sid: found.system for sid, found in site.cluster.hardware_of(homes).items()}
    return {}

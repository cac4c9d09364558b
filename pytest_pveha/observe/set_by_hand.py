"""The mounts and addresses of a Linux guest that somebody has set by hand, so that its next boot would lack them."""

import posixpath
import re

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.guests import guest_setup
from pytest_pveha.handles.guests.agent import Inside
from pytest_pveha.handles.guests.guest_devices import Hardware, option
from pytest_pveha.handles.guests.guest_setup import Mount
from pytest_pveha.handles.site import Site
from pytest_pveha.terms.autostart import address_name, mount_name
from pytest_pveha.terms.guest_id import GuestId


def own_mounts(site: Site, inside: Inside, listing: str) -> list[Mount]:
    """Return the guest's mounts in that listing, without those that Proxmox VE gives a container."""
    mounts = guest_setup.mounts_in(listing)
    if not mounts or GuestId.of(inside.sid).is_vm:
        return mounts
    given = tuple(f"{path}/" for path in _mount_points(site.cluster.hardware(inside.sid, inside.node)))
    return [mount for mount in mounts if not f"{mount.path}/".startswith(given)]


def _mount_points(hardware: Hardware) -> list[str]:
    paths = [option(hardware.config, key, "mp") for key in hardware.config if re.fullmatch(r"mp\d+", key)]
    return [posixpath.normpath(f"/./{path}") for path in (*paths, *hardware.lxc_targets)]


def set_by_hand(inside: Inside, deadline: Deadline, listing: str, mounts: list[Mount]) -> frozenset[str]:
    """Return the names of the mounts and addresses that nothing would set at boot. Most guests need no request."""
    names = {mount.path: mount_name(mount.path) for mount in mounts if mount.needs_a_file}
    names |= {address: address_name(address) for address in guest_setup.further_addresses_in(listing)}
    return frozenset(names[unknown] for unknown in guest_setup.unknown_to_a_boot(inside, deadline, names))

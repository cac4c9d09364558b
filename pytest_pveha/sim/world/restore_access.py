"""Checks that a restore may use the backup's configuration: PVE asks for more rights once it has read that.

Sources: pve-container 6.0.7 (API2/LXC.pm, create_vm), qemu-server 8.4.10 (QemuServer.pm, check_restore_permissions),
pve-guest-common (GuestHelpers.pm, check_vnet_access; VLAN trunks are left out here).
"""

import re
from collections.abc import Iterator, Mapping

from pytest_pveha.sim.world.access import AccessControl


def refusal(access: AccessControl, config: Mapping[str, str], version: str) -> str:
    """Return PVE's words if the token may not restore that configuration, else an empty text."""
    return next(_refusals(access, config, version), "")


def _refusals(access: AccessControl, config: Mapping[str, str], version: str) -> Iterator[str]:
    container = "rootfs" in config
    for key, value in sorted(config.items()):
        kind = re.sub(r"\d+$", "", key)
        first, *rest = value.split(",")
        options = dict(word.partition("=")[::2] for word in (first, *rest))
        if kind == "net" and options.get("bridge"):
            vlan = f"/{options['tag']}" if "tag" in options else ""
            yield from _lacking(access, f"/sdn/zones/localnetwork/{options['bridge']}{vlan}", "SDN.Use")
        elif container and kind == "mp" and first.startswith("/"):
            what = "device" if first.startswith("/dev/") else "bind"
            yield f"restoring '{key}' to {what} mount is only possible for root"
        elif kind in ("hostpci", "usb") and first not in ("spice", "host=spice"):
            if "mapping" not in options:
                which = "real" if kind == "usb" else "non-mapped"
                yield f"only root can set '{key}' config for {which} devices"
            else:
                folder = "usb" if kind == "usb" else "pci"
                yield from _lacking(access, f"/mapping/{folder}/{options['mapping']}", "Mapping.Use")
    if container and config.get("unprivileged") != "1" and not version.startswith("8."):  # since pve-container 6.0.6
        yield from _lacking(access, "/", "Sys.Modify")


def _lacking(access: AccessControl, path: str, privilege: str) -> Iterator[str]:
    if not access.may(path, privilege):
        yield f"Permission check failed ({path}, {privilege})"

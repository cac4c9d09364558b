"""The cloud-init settings that a VM's next cold start applies.

Proxmox writes a new value into the configuration at once, and keeps the one in the VM's image under
``[special:cloudinit]``. ``GET …/pending`` omits these changes, and ``GET …/cloudinit`` omits a new name or MAC address
(qemu-server 9.2.6: QemuServer.pm, vmconfig_hotplug_pending and vm_start_nolock; API2/Qemu.pm, cloudinit_pending).
"""

import re

from pytest_pveha.handles.guests import guest_volumes

_SECTION = "[special:cloudinit]"
_NIC = re.compile(r"net(\d+)")
_MAC = re.compile(r"(?:[0-9a-f]{2}:){5}[0-9a-f]{2}")


def unapplied(text: str) -> list[str]:
    """Return the settings in a VM's configuration file that differ from those in its cloud-init image."""
    if _SECTION not in text:
        return []
    drives = {volume.key for volume in guest_volumes.parse(text) if volume.cloud_init and not volume.section}
    if not drives:  # Proxmox keeps that section for any VM
        return []
    configured = _settings(text)
    recorded = _settings(text.partition(_SECTION)[2])
    added = recorded.pop("added", "").split(",")
    in_image = configured | dict.fromkeys(added, "") | recorded
    return sorted(key for key in in_image.keys() - drives if _effect(key, in_image) != _effect(key, configured))


def _settings(text: str) -> dict[str, str]:
    """Return the settings before the first header of a section."""
    settings = {}
    for line in text.splitlines():
        if line.startswith("["):
            break
        key, colon, value = line.partition(":")
        if colon and not key.startswith("#"):
            settings[key] = value.strip()
    return settings


def _effect(key: str, settings: dict[str, str]) -> str:
    """Return what the image has of that setting. Of a NIC with an ``ipconfig``, that is only its MAC address."""
    value = settings.get(key, "")
    nic = _NIC.fullmatch(key)
    if nic is None:
        return value
    mac = _MAC.search(value.lower())
    return mac[0] if mac and settings.get(f"ipconfig{nic[1]}") else ""

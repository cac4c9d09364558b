"""The operating system inside a guest."""

from collections.abc import Mapping
from dataclasses import dataclass

from pytest_pveha.terms.property_strings import options_of


@dataclass(frozen=True, slots=True)
class System:
    """What a guest's configuration tells about it."""

    identity: str = ""
    """A VM's UUID, or a container's first MAC address. A new guest or a clone under the same number has another."""
    linux: bool = True
    uefi: bool = False


def identity_of(config: Mapping[str, str]) -> str:
    """Return the ``System.identity`` in a guest's configuration; empty if it has none."""
    key, option = ("net0", "hwaddr") if "rootfs" in config else ("smbios1", "uuid")
    return options_of(config.get(key, "")).get(option, "").lower()


def identities(systems: Mapping[str, System]) -> dict[str, str]:
    return {sid: system.identity for sid, system in systems.items() if system.identity}

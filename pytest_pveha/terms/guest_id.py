"""A guest's id, such as ``vm:101`` or ``ct:102``: the form that Proxmox's HA uses, and that we store."""

from functools import cache
from typing import Final, NamedTuple

_KINDS: Final = {"qemu": "vm", "lxc": "ct"}
"""A guest's type in the API → its kind."""


class GuestId(NamedTuple):
    """The parts of a guest's id. ``str`` joins them."""

    kind: str
    """``vm`` or ``ct``."""
    number: str
    """The number as text, as commands, paths and tasks have it."""

    @classmethod
    @cache
    def of(cls, sid: str) -> GuestId:
        """Split the id. Never raises: a part that it lacks is empty."""
        kind, _, number = sid.partition(":")
        return cls(kind, number)

    @classmethod
    def vm(cls, number: int | str) -> GuestId:
        """Return the id of the virtual machine with that number."""
        return cls("vm", str(number))

    @classmethod
    def container(cls, number: int | str) -> GuestId:
        """Return the id of the container with that number."""
        return cls("ct", str(number))

    @classmethod
    def from_api(cls, api_type: str, number: int | str) -> GuestId:
        """Return the id of a guest of type ``qemu`` or ``lxc``."""
        return cls(_KINDS[api_type], str(number))

    @property
    def vmid(self) -> int:
        """The number. Raises ValueError if the id has none."""
        return int(self.number)

    @property
    def is_vm(self) -> bool:
        """Whether it is a virtual machine."""
        return self.kind == "vm"

    @property
    def is_container(self) -> bool:
        """Whether it is a container."""
        return self.kind == "ct"

    @property
    def api_type(self) -> str:
        """Its type in the API's paths: ``qemu`` or ``lxc``."""
        return "qemu" if self.is_vm else "lxc"

    def __str__(self) -> str:
        return f"{self.kind}:{self.number}"


def is_guest(name: str) -> bool:
    """Return whether the name is a guest's id, and not that of a node or anything else."""
    return GuestId.of(name).kind in _KINDS.values()

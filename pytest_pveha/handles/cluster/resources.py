"""Guests, nodes and resource mappings, as the API lists them."""

import re
from dataclasses import dataclass, field

from pytest_pveha.handles.json_reply import JsonObject
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.property_strings import options_of

_MAC = re.compile(r"(?:[0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2}")
_UUID = re.compile(r"uuid=([0-9A-Fa-f-]{36})")


@dataclass(frozen=True, slots=True)
class GuestRow:
    """A guest in GET /cluster/resources. For minutes after a node's death its guests are still "running" there."""

    sid: str
    name: str
    node: str
    status: str
    ha_state: str | None
    memory: int
    """The guest's configured memory, in bytes."""
    lock: str = ""
    """The operation that locks it: ``backup``, ``migrate``, ``clone`` …; empty if none does."""
    template: bool = False
    used: int = field(default=0, compare=False)
    """The bytes of its memory that are in use; 0 if that isn't reported. A balloon driver gives the VM's own count."""
    on_node: int = field(default=0, compare=False, kw_only=True)
    """The bytes of a VM on its node, without swapped and shared pages; 0 before Proxmox VE 9."""
    cpus: float = field(default=0.0, compare=False)
    tags: tuple[str, ...] = field(default=(), compare=False)
    """In lower case."""
    pool: str = field(default="", compare=False)
    busy: float = field(default=0.0, compare=False)
    """How many of its processors are in use."""


@dataclass(frozen=True, slots=True)
class GuestState:
    """GET /nodes/NODE/TYPE/VMID/status/current."""

    status: str
    uptime: int
    """Seconds since its process began."""
    agent: bool
    """Whether a VM's configuration enables the guest agent."""
    pid: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class NodeLoad:
    """An online node in GET /cluster/resources."""

    cpus: float
    busy: float
    """How many of its processors are in use."""
    memory: int
    used: int
    """Bytes, like ``memory``."""


def sid_of(row: JsonObject) -> str:
    """Return the service id, such as ``vm:101``, of a guest's row in GET /cluster/resources."""
    return str(GuestId.from_api(str(row.values["type"]), row.count("vmid")))


def parse_guest(row: JsonObject) -> GuestRow:
    """Parse a guest's row in GET /cluster/resources."""
    tags = str(row.values.get("tags") or "").lower()
    has_ha = row.values.get("hastate") is not None
    return GuestRow(
        sid=sid_of(row),
        name=row.word("name", ""),
        node=row.name("node"),
        status=row.word("status", "unknown"),
        ha_state=row.word("hastate") if has_ha else None,
        memory=row.count("maxmem", 0),
        lock=row.word("lock", ""),
        template=row.truth("template", False),
        used=round(row.number("mem", 0)),
        on_node=round(row.number("memhost", 0)),
        cpus=row.number("maxcpu", 0),
        tags=tuple(re.findall(r"[^;,\s]+", tags)),
        pool=str(row.values.get("pool") or ""),
        busy=row.number("maxcpu", 0) * row.number("cpu", 0),
    )


def parse_load(row: JsonObject) -> NodeLoad:
    """Parse an online node's row in GET /cluster/resources."""
    cpus = row.number("maxcpu", 0)
    return NodeLoad(cpus, busy=cpus * row.number("cpu", 0), memory=row.count("maxmem"), used=row.count("mem"))


def mapped_devices(row: JsonObject) -> dict[str, list[str]]:
    """Return node → the devices of a resource mapping there. A USB device without a port goes by its id."""
    lines = row.values.get("map")
    devices: dict[str, list[str]] = {}
    for line in lines if isinstance(lines, list) else [lines]:
        options = options_of(str(line))
        if "node" in options:
            devices.setdefault(options["node"], []).append(options.get("path") or options.get("id", ""))
    return devices


def identifiers_in(config: JsonObject) -> list[str]:
    """Return the MAC addresses and the SMBIOS UUID in a guest's configuration, in lower case."""
    identifiers = []
    for key in config.values:
        if key.startswith("net") and (mac := _MAC.search(config.word(key))):
            identifiers.append(mac[0].lower())
        elif key == "smbios1" and (uuid := _UUID.search(config.word(key))):
            identifiers.append(uuid[1].lower())
    return identifiers

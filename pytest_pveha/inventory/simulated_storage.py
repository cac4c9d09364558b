"""The storages of a simulated site, and which guests are replicated."""

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Annotated, Any, Literal

from pydantic import Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.values import Address, GuestIdText, NodeName, PositiveDuration, StorageId, Word


class SimulatedStorage(Block):
    """One storage of the simulated cluster."""

    type: Literal["rbd", "cephfs", "drbd", "nfs", "iscsi", "san", "zfs", "lvm", "dir"]
    """`rbd`, `cephfs`, `drbd`, `nfs`, `iscsi` and `san` are shared by all nodes. `san` is LVM on a multipath LUN."""
    server: Address | None = None
    """NFS and iSCSI: the server. Default: 10.99.8.8."""
    soft: bool = False
    """NFS: mounted with `soft`, so that requests fail in the end."""
    timeo: Annotated[int, Field(ge=1, le=6000)] = 600
    """NFS: `timeo`, the time until a request is repeated."""
    retrans: Annotated[int, Field(ge=0, le=100)] = 2
    """NFS: `retrans`, the number of repetitions."""
    path_timeout: PositiveDuration = 120.0
    """iSCSI: `node.session.timeo.replacement_timeout`."""
    paths: Annotated[int, Field(ge=1, le=8)] = 2
    """SAN: the number of paths from each node, each over a NIC or HBA port of its own."""
    fibre: bool = False
    """SAN: Fibre Channel instead of iSCSI."""
    standby: bool = False
    """SAN: every second path leads to a standby controller, which refuses the kernel's reads at boot."""
    nvme: bool = False
    """SAN: NVMe over Fabrics, whose paths only the kernel knows."""
    plugin: Word | None = None
    """SAN: the type of a vendor's plug-in that uses the LUN instead of LVM, or `nvmeof`."""
    volume_chain: bool = False
    """SAN: `snapshot-as-volume-chain`. New disks are qcow2 by default, and need machine version 10.0."""
    no_path_retry: Annotated[int, Field(ge=0, le=10000)] | Literal["queue"] = 24
    """SAN: for how many checks of 5 s multipath queues without a path."""


class SimulatedReplication(Block):
    """A replication job of the simulated cluster."""

    guest: GuestIdText
    """A guest on a storage of type `zfs`."""
    target: NodeName
    """The node that gets the replica."""
    minutes: Annotated[int, Field(ge=1, le=60)] = 15
    """Time between two runs."""
    schedule: str | None = None
    """A calendar event as in Proxmox VE, such as `mon..fri */2:00`. Replaces `minutes`."""
    seconds: PositiveDuration = 4.0
    """Duration of a run."""
    disable: bool = False
    """The job is switched off."""


def located(host: str, otherwise: str) -> tuple[str, str]:
    """Return a simulated server's address and name. One that is given by name has the address ``otherwise``."""
    try:
        ip_address(host)
    except ValueError:
        return otherwise, host
    return host, ""


def storages_spec(storages: Mapping[StorageId, SimulatedStorage]) -> list[dict[str, Any]]:
    """Return the storages for the simulator. A server that is given by name gets a made-up address."""
    hosts = {name: one.server or "10.99.8.8" for name, one in storages.items() if one.type in ("nfs", "iscsi")}
    servers = {host: located(host, f"10.99.8.{number}") for number, host in enumerate(hosts.values(), 10)}
    specs = []
    for name, storage in storages.items():
        address, server_name = servers[hosts[name]] if name in hosts else ("", "")
        spec = {
            "name": name,
            "kind": storage.type,
            "server": address,
            "server_name": server_name,
            "soft": storage.soft,
            "timeo": storage.timeo,
            "retrans": storage.retrans,
            "path_timeout": storage.path_timeout,
            "paths": storage.paths,
            "fibre": storage.fibre or storage.nvme,
            "standby": storage.standby,
            "nvme": storage.nvme,
            "volume_chain": storage.volume_chain,
            "plugin": storage.plugin or "",
            "no_path_retry": None if storage.no_path_retry == "queue" else storage.no_path_retry,
        }
        specs.append(spec)
    return specs

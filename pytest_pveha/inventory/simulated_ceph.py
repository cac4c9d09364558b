"""The Ceph of a simulated site."""

from typing import Annotated, Any, Literal

from pydantic import Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.storage import Ceph
from pytest_pveha.inventory.values import Label, PositiveDuration, Size

Copies = Annotated[int, Field(ge=1, le=7)]
Domain = Literal["osd", "host", "room"]


class SimulatedPool(Block):
    """A pool of the simulated Ceph. What it does not say is as the cluster's."""

    name: Label
    """The pool's name. An RBD storage uses the pool of its name, else the first one."""
    pgs: Annotated[int, Field(ge=1, le=32768)] | None = None
    """Its placement groups."""
    size: Copies | None = None
    """Copies of its data."""
    min_size: Copies | None = None
    """Copies that must be available."""
    failure_domain: Domain | None = None
    """What its CRUSH rule separates copies by."""


class SimulatedCeph(Block):
    """How the simulated Ceph is set."""

    osds_per_node: Annotated[int, Field(ge=1, le=64)] = 2
    """Number of OSDs on each node."""
    osd_bytes: Size = 960_000_000_000
    """Size of each OSD."""
    size: Copies = 3
    """Copies of all data."""
    min_size: Copies = 2
    """Copies that must be available."""
    failure_domain: Domain = "host"
    """What the CRUSH rules separate copies by."""
    mons: Annotated[int, Field(ge=1, le=9)] = 5
    """Greatest number of nodes with a monitor and a manager."""
    pgs: Annotated[int, Field(ge=1, le=32768)] = 128
    """Placement groups of each pool."""
    pools: tuple[SimulatedPool, ...] = ()
    """The pools. Default: one for each RBD storage."""
    release: Literal["pacific", "quincy", "reef", "squid", "tentacle"] | None = None
    """The Ceph release. Default: squid on Proxmox VE 9, else reef."""
    fill: Annotated[float, Field(ge=0, lt=1)] = 0.3
    """Used share of the OSDs at the start."""
    recovery: Size = 100 * 2**20
    """Recovery speed of one placement group per second."""
    down_out: PositiveDuration = 600.0
    """`mon_osd_down_out_interval`."""
    one_network: bool = False
    """There is no separate cluster network."""
    mesh: bool = False
    """Ceph's networks are a routed full mesh, with the addresses on `lo`."""
    undeclared: bool = False
    """The nodes run Ceph even if the inventory has no block `ceph`."""
    complaints: tuple[
        Literal[
            "BLUESTORE_SLOW_OP_ALERT",
            "OSD_UNREACHABLE",
            "AUTH_INSECURE_SERVICE_KEY_TYPE",
            "AUTH_INSECURE_CLIENT_KEY_TYPE",
            "MGR_MODULE_ERROR",
        ],
        ...,
    ] = ()
    """Harmless health warnings that are always there."""


def ceph_spec(simulated: SimulatedCeph, ceph: Ceph) -> dict[str, Any]:
    """The Ceph as the simulator is told of it; stretch mode where the block `ceph` names a tiebreaker."""
    plain = simulated.model_dump(exclude={"pools", "release", "recovery", "down_out", "undeclared"})
    return plain | {
        "pools": [pool.model_dump(exclude_none=True) for pool in simulated.pools],
        "release": simulated.release or "",
        "recovery_mib": simulated.recovery / 2**20,
        "down_out_seconds": simulated.down_out,
        "stretch": ceph.stretch_tiebreaker is not None,
        "tiebreaker": ceph.stretch_tiebreaker or "",
    }

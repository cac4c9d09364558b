"""The blocks about data: Ceph, shared storages, backup, replication. If a block is present, its tests are in scope."""

from collections.abc import Mapping
from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.hardware import Operator
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import (
    Address,
    Argv,
    Duration,
    FilePath,
    Fingerprint,
    GuestIdText,
    IpAddress,
    Label,
    NodeName,
    Port,
    PositiveDuration,
    Size,
    Slug,
    StorageId,
    TokenId,
)

MAX_AGE = 93600.0
"""Seconds: a nightly backup, and two hours for its job."""
OUTAGE = 60.0
"""Seconds without a working path that a controller failover is assumed to take."""


def _between(least: int, most: int, said: str) -> AfterValidator:
    def check(value: float) -> float:
        if not least <= value <= most:
            raise ValueError(f"is out of range; expected {said}")
        return value

    return AfterValidator(check)


class CephLoad(Block):
    """The load on a scratch RBD image, before and during a rebuild."""

    enabled: bool = True
    """`false` switches the load off."""
    pool: Label | None = None
    """A replicated RBD pool for the image. Default: the largest of `pools` that has data on the lost OSD."""
    size: Annotated[Size, _between(2**24, 2**34, "16 MiB to 16 GiB")] = 2**30
    """Size of the image, from 16 MiB to 16 GiB. The load never stores more."""
    block_size: Annotated[Size, _between(2**12, 2**22, "4 KiB to 4 MiB")] = 2**14
    """Size of each write, from 4 KiB to 4 MiB."""
    rate: Annotated[int, Field(ge=1, le=100_000)] = 100
    """Most writes a second. With a high rate, only `depth` limits the load."""
    depth: Annotated[int, Field(ge=1, le=64)] = 8
    """Most writes at the same time."""
    before: Annotated[PositiveDuration, _between(15, 600, "15 s to 10 min")] = 20.0
    """How long the load is measured before the fault, from 15 s to 10 min."""


class Ceph(Block):
    """Hyper-converged Ceph on the nodes."""

    pools: tuple[Label, ...] = ()
    """Pools with guest disks. Default: all."""
    failure_domain: Literal["host", "chassis", "rack", "row", "room", "datacenter"] = "host"
    """What may fail without loss of data, according to the CRUSH rules."""
    stretch_tiebreaker: Label | None = None
    """Stretch mode: name of the tiebreaker monitor."""
    tiebreaker_room: Label | None = None
    """The tiebreaker's room. The quorum device should be in the same one, so that both choose the same side."""
    load: CephLoad = Field(default_factory=CephLoad)
    """The load that measures writes during a rebuild. It needs `load` in `consent.faults`."""


class Pbs(Block):
    """The Proxmox Backup Server itself, to read the snapshots' verify state and owner."""

    server: Address
    """Address of the server."""
    port: Port = 8007
    """Its port."""
    datastore: StorageId
    """The datastore with the backups."""
    namespace: Label | None = None
    """The namespace of the backups. Default: the root namespace."""
    token_id: TokenId
    """A token with `Datastore.Audit` on the datastore."""
    token_secret: SecretRef
    """The token's secret."""
    ca_file: FilePath | None = None
    """CA certificate of the server. Give this or `fingerprint`."""
    fingerprint: Fingerprint | None = None
    """Fingerprint of the server's certificate."""
    confirmed_outside: Label | None = None
    """Who checked that the server is no guest of this cluster. Needed only if the nodes can't see it."""


class RestoredGuest(Block):
    """What is checked in the restored copy of one guest."""

    command: Argv | None = None
    """A program with its arguments, which must end with 0 in the copy. It never runs in the original."""
    checksum_file: Label | None = None
    """Replaces `restore.checksum_file` for this guest."""
    data_size: Size | None = None
    """The most data that its disks hold. On a thin storage, a restore then needs only this much room instead of the
    disks' size. The run stops a restore that fills the storage to 85% all the same."""
    needs: tuple[IpAddress, ...] = ()
    """Machines outside the cluster without which its services don't start, such as a NAS. With this you state that it
    needs nothing else, and that they don't fail with a node. A restart then proves it. A guest's address has no
    effect."""


class Restore(Block):
    """How restore tests are made."""

    ids: tuple[Annotated[int, Field(ge=100)], Annotated[int, Field(ge=100)]]
    """Guest numbers for restored copies. One that has no guest and no volume is used, and released again."""
    storage: StorageId | None = None
    """The only storage that copies may use. Default: that of each guest's boot disk. A copy on another storage proves
    the restore, but doesn't time its guest's boot. A standby needs this key."""
    node: NodeName | None = None
    """Where copies are restored. Default: the guest's recovery node if it has room, else the emptiest node."""
    live: bool = False
    """Also test live restores of VMs."""
    checksum_file: Label | None = None
    """A file that must be the same in the guest and in its copy. Default: a few system files."""
    required: bool = False
    """Take no node down unless restores are proven."""
    check_inside: bool = False
    """Warn if the copy has other failed units or fewer listening ports than the original."""
    guests: Mapping[GuestIdText, RestoredGuest] = Field(default_factory=dict)
    """Checks for single guests, by their ids."""
    boot_within: PositiveDuration = 600.0
    """How long each check inside waits for the copy. A boot without a network may take minutes longer."""
    budget: PositiveDuration | None = None
    """Each run restores as many guests as fit into this time, oldest proof first. Default: one guest of each tier."""
    whole_tiers: Mapping[Slug, PositiveDuration] = Field(default_factory=dict)
    """Tiers that each run restores completely, in start order, each with the longest time that this may take."""

    def of(self, sid: str) -> RestoredGuest:
        """Return what is checked in that guest's copy."""
        own = self.guests.get(sid, RestoredGuest())
        return own.model_copy(update={"checksum_file": own.checksum_file or self.checksum_file})

    def runs_programs(self, sid: str) -> bool:
        """Return whether a restore test runs programs in that guest's copy."""
        own = self.of(sid)
        return bool(self.check_inside or own.command or own.checksum_file)


class Backup(Block):
    """Backups of the guests."""

    storage: StorageId
    """The Proxmox VE storage with the backups: of type `pbs`, or one with vzdump files. For a guest without a
    recent backup there, those on other storages count and are restored."""
    tiers: tuple[Slug, ...] = ()
    """Tiers that need backups. Default: all."""
    max_age: PositiveDuration = MAX_AGE
    """Greatest age of a guest's newest backup. An older one keeps that guest's restore open. Without this key, the
    limit is a day more than its job's longest pause, or eight days if it has no job; the default then only warns."""
    pbs: Pbs | None = None
    """Access to the Proxmox Backup Server. Without it, owner and verification are read from Proxmox VE."""
    restore: Restore | None = None
    """How to test restores. Without it, restore tests are *not proven*."""


class FailoverStep(Block):
    """A step of the manual failover, as in the organisation's runbook."""

    name: Slug
    """The step's name in `pveha answer`."""
    text: Label
    """What to do."""
    within: PositiveDuration = 900.0
    """How long it may take."""
    back: bool = False
    """Marks a step of the way back, after the lost room has power again."""


class StorageFailover(Block):
    """How a test makes the storage's other controller or server take over: by `command` or by `operator`."""

    command: Argv | None = None
    """A program on the test machine that starts the failover, and ends with 0 within two minutes."""
    back: Argv | None = None
    """A program that undoes it. It is repeated until it ends with 0, and must be harmless without a failover."""
    operator: Operator | None = None
    """The person who does both instead, with the keys of a node's `operator`."""
    outage: Duration = OUTAGE
    """Longest time without a working path during a failover, according to the vendor. The nodes must wait so long."""


class SharedStorage(Block):
    """A storage that all nodes use."""

    redundant: bool = False
    """Set it to `true` if no single machine, switch or cable can take the storage away."""
    healthy: Argv | None = None
    """A program on the test machine that ends with 0 when all copies are in sync. No node is taken down before."""
    healthy_within: PositiveDuration = 1800.0
    """How long a test waits for that."""
    failover: StorageFailover | None = None
    """Allows a test to fail its controller or server over. That reaches all its users, also outside of the cluster."""

    @property
    def has_server(self) -> bool:
        """Whether its server is tested. A block with only ``healthy`` is about a storage on the nodes, such as DRBD."""
        return self.healthy is None or bool(self.model_fields_set - {"healthy", "healthy_within"})


class Replication(Block):
    """ZFS storage replication between nodes."""

    guests: tuple[GuestIdText, ...] = ()
    """Guests that must be replicated. Default: the inventory's guests that have jobs."""
    max_age: PositiveDuration = 1800.0
    """Greatest age of a replica, if you set it. Otherwise each job may miss its own schedule by this default."""
    manual_failover: bool = False
    """Set it to `true` if people move the guests to the other room."""
    steps: tuple[FailoverStep, ...] = ()
    """The steps of that runbook, in order. Without them, manual failover is *not proven*."""

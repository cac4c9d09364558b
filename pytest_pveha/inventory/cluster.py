"""The blocks about the cluster as a whole: site, cluster, quorum device."""

from collections.abc import Mapping
from typing import Annotated, Literal

from pydantic import Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import (
    Address,
    Argv,
    ClusterName,
    Endpoint,
    FilePath,
    Fingerprint,
    Label,
    Port,
    Slug,
    TokenId,
    Version,
)


class SiteBlock(Block):
    """The site that this file describes."""

    name: Slug
    """The site's name. Reports go to `reports/NAME`."""
    version: Version | None = None
    """The Proxmox VE version that you expect. The readiness checks warn if the nodes run another one."""
    probes_per_second: Annotated[int, Field(ge=3, le=10)] = 10
    """How often each guest is probed around a fault. Lower it if a firewall limits connections."""
    notify: Argv | None = None
    """A command, without a shell, that is called before each loss of a node on a real cluster. Its environment has
    `PVEHA_SITE`, `PVEHA_NODE`, `PVEHA_FAULT` and `PVEHA_EXPECTED_SECONDS`, but none of the inventory's secrets."""
    notify_verdict: bool = False
    """Also call `notify` when a run on a real cluster ends. It then gets `PVEHA_SITE`, `PVEHA_VERDICT`,
    `PVEHA_EXIT_CODE` and `PVEHA_RUN_FOLDER`, and the summary as its input. If `--if-due` starts no run but
    you must act, the verdict is `renewal` or `regression`."""


class Api(Block):
    """How to reach the Proxmox VE API."""

    endpoints: tuple[Endpoint, ...] = ()
    """Addresses of the API. Name at least two nodes, because tests take nodes down. The port is 8006 if left out."""
    token_id: TokenId | None = None
    """The API token."""
    token_secret: SecretRef | None = None
    """The token's secret."""
    ca_file: FilePath | None = None
    """A copy of `/etc/pve/pve-root-ca.pem`, or for ACME certificates this machine's list of CAs. A real cluster needs
    this or `fingerprints`."""
    fingerprints: Mapping[Endpoint, Fingerprint] = Field(default_factory=dict)
    """The certificate fingerprint of each endpoint. It must be corrected after each renewal."""


class Cluster(Block):
    """The cluster under test."""

    name: ClusterName
    """The name that `pvecm status` shows. A run stops if the live cluster has another one."""
    api: Api | None = None
    """Access to the Proxmox VE API."""
    proxmox: bool = True
    """Set it to `false` for a cluster without Proxmox VE."""
    restarts_after_panic: bool = False
    """Every node restarts by itself after a kernel panic, by the sysctl `kernel.panic` or a hardware watchdog. Only
    then do crash tests apply to nodes without `bmc`, `pdu` and `operator`. The node is asked before it is crashed."""


class QuorumDevice(Block):
    """The external vote (corosync-qdevice). If present, its tests are in scope."""

    host: Address
    """The machine that runs corosync-qnetd. It must not be a guest of this cluster."""
    port: Port = 5403
    """TCP port of corosync-qnetd."""
    algorithm: Literal["ffsplit", "lms"] = "ffsplit"
    """`ffsplit` is for even numbers of nodes, `lms` for odd ones."""
    room: Label | None = None
    """Its room; on stretched sites, a third one."""
    switch: Label | None = None
    """The physical switch that it is connected to."""

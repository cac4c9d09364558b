"""The REST API of a Proxmox Backup Server: the PVE client with one server and one token."""

from __future__ import annotations

from collections.abc import Callable

from pytest_pveha.clock import Clock
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi
from pytest_pveha.handles.wire.tls import Trust

PBS_PORT = 8007


def pbs_api(host: str, port: int, token_id: str, secret: Callable[[], str], trust: Trust, clock: Clock) -> PveApi:
    """Return a client for that server and token."""
    return PveApi([Endpoint("the backup server", host, port)], token_id, secret, trust, clock, service="PBS")


__all__ = ["PBS_PORT", "pbs_api"]

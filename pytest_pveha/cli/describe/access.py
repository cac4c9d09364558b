"""How to reach a site, and the first look at it: its name, its nodes, their addresses, certificates and host keys."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.forwards import Forwards, Place
from pytest_pveha.clock import Clock
from pytest_pveha.errors import SiteError, UsageError
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.json_reply import some_rows
from pytest_pveha.handles.wire.first_contact import host_key, is_known
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi
from pytest_pveha.handles.wire.tls import Trust
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import joined
from pytest_pveha.terms.site_size import too_large

SITE_TIMEOUT = 20.0
"""Seconds for an answer of the site."""
CONTACT = 5.0
"""Seconds for a machine to identify itself."""
API_PORT, SSH_PORT = 8006, 22


@dataclass(frozen=True, slots=True)
class Access:
    """The addresses and credentials that the user gave. Secrets are references; files are relative to ``base``."""

    endpoints: tuple[Place, ...]
    """The API as this machine reaches it: the first one that answers is asked."""
    token_id: str
    token_secret: str
    base: Path
    fingerprints: tuple[str, ...] = ()
    ca_file: str = ""
    ssh_user: str = "root"
    ssh_sudo: bool = False
    ssh_key: str = ""
    bmc_user: str = ""
    """Empty if the user named none."""
    bmc_password: str = "env:PVEHA_BMC_PASSWORD"
    forwards: Forwards = field(default_factory=Forwards)

    def api(self, clock: Clock) -> PveApi:
        """Return the client of these endpoints."""
        trust = Trust(
            ca_file=self.base / Path(self.ca_file).expanduser() if self.ca_file else None,
            fingerprints=self.fingerprints,
        )
        secret = SecretRef.parse(self.token_secret)
        endpoints = [Endpoint(joined(*place), *place) for place in self.endpoints]
        return PveApi(endpoints, self.token_id, lambda: secret.resolve(self.base), trust, clock)


def refuse_large(cluster: Cluster, clock: Clock) -> None:
    """Raise UsageError if the cluster is larger than supported. That takes two requests."""
    members = cluster.membership(clock.deadline(SITE_TIMEOUT))
    guests = 0
    with suppress(SiteError):  # the description says what can't be read
        guests = sum(not row.template for row in cluster.guests(clock.deadline(SITE_TIMEOUT)).values())
    if size := too_large(len(members.online), guests):
        raise UsageError(f"cluster {members.cluster} has {size}; try it on a smaller cluster of the same design")


def first_look(access: Access, api: PveApi, clock: Clock) -> Draft:
    """Return an inventory that names the cluster, and how to reach the API and the shell of each node.

    A node's address is what its name resolves to on the cluster (/cluster/status, ``ip``). All certificates are known
    once the first one is: GET /nodes has the fingerprint of each node's (pve-manager, API2/Nodes.pm).
    """
    cluster, draft = Cluster(api), Draft()
    name = cluster.membership(clock.deadline(SITE_TIMEOUT)).cluster
    addresses = cluster.addresses(clock.deadline(SITE_TIMEOUT))
    rows = some_rows(api.get("/nodes", deadline=clock.deadline(SITE_TIMEOUT)).value, "GET /nodes")
    shown = {row.name("node"): row.word("ssl_fingerprint", "") for row in rows}
    draft.put("site", "name", value=re.sub(r"[^a-z0-9._-]", "-", name.lower()))
    draft.put("cluster", "name", value=name)
    numbers = cluster.node_ids(clock.deadline(SITE_TIMEOUT))
    endpoints, fingerprints = [], {}
    for node in sorted(addresses, key=lambda node: (numbers.get(node, 0), node)):
        place = _by_name(access, node) or access.forwards.to(addresses[node], API_PORT)
        if place and (access.ca_file or shown.get(node)):
            endpoints.append(joined(*place))
            fingerprints[endpoints[-1]] = shown.get(node, "")
        _shell(access, node, addresses[node], draft, clock)
    draft.put("cluster", "api", "endpoints", value=endpoints)
    draft.put("cluster", "api", "token_id", value=access.token_id)
    draft.put("cluster", "api", "token_secret", value=access.token_secret)
    if access.ca_file:
        draft.put("cluster", "api", "ca_file", value=access.ca_file)
    else:
        draft.put("cluster", "api", "fingerprints", value=fingerprints)
    return draft


def _by_name(access: Access, node: str) -> Place | None:
    """Return the given endpoint with the node's host name, if a CA is trusted: an ACME certificate has no address."""
    named = (place for place in access.endpoints if place[0].partition(".")[0].lower() == node.lower())
    return next(named, None) if access.ca_file else None


def _shell(access: Access, node: str, address: str, draft: Draft, clock: Clock) -> None:
    host, port = access.forwards.to(address, SSH_PORT) or (address, SSH_PORT)
    draft.put("nodes", node, "address", value=host)
    ssh: dict[str, Any] = {"user": access.ssh_user}
    ssh |= {"sudo": True} if access.ssh_sudo else {}
    ssh |= {"port": port} if port != SSH_PORT else {}
    ssh |= {"key_file": access.ssh_key} if access.ssh_key else {}
    draft.put("nodes", node, "ssh", value=ssh)
    try:
        if access.forwards.to(address, SSH_PORT) is None:
            raise SiteError(f"{address}:{SSH_PORT} isn't forwarded")
        key = host_key(host, port, clock, clock.deadline(CONTACT))
    except SiteError as error:
        draft.unread["nodes", node, "ssh"] = str(error)
        why = "SSH did not respond; write host_key instead, as ssh-keyscan prints it"
        draft.put("nodes", node, "ssh", "known_hosts", value="~/.ssh/known_hosts", guess=why)
    else:
        draft.put("nodes", node, "ssh", "host_key", value=key)
        if not is_known(host, port, key):
            draft.unconfirmed["nodes", node, "ssh", "host_key"] = "it is in /etc/ssh/ssh_host_*_key.pub on the node"

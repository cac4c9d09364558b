"""How to reach a site, and the first look at it: its name, its nodes, their addresses, certificates and host keys."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_pveha.base.clock import READ, Clock
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, UsageError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.forwards import Forwards, Place
from pytest_pveha.cli.describe.node_addresses import CONTACT, AddressSearch
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.json_reply import some_rows
from pytest_pveha.handles.wire.first_contact import host_key, host_key_behind, verified_certificate
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi
from pytest_pveha.handles.wire.ssh import SshTarget, is_known
from pytest_pveha.handles.wire.tls import Trust
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import host_port, joined
from pytest_pveha.terms.site_size import too_large

SITE_TIMEOUT = 20.0
"""Seconds for an answer of the site."""
SSH_PORT = 22
KNOWN_HOSTS = "~/.ssh/known_hosts"

_OTHER_PORT = "Its API responds, so SSH may need --ssh-port or --ssh-jump, or fail2ban has banned this machine"
_OTHER_ALGORITHMS = "`journalctl -u ssh` there lists the ones that we offer; allow one of them in sshd_config"
_OTHER_ADDRESS = (
    "If the node has another address, give the token SDN.Audit so that we can see its bridges, or write that address "
    "into the inventory. Otherwise use --ssh-jump or --forwards"
)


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
    ssh_port: int = SSH_PORT
    ssh_jump: str = ""
    """``USER@HOST:PORT``; empty without a jump host."""
    known_hosts: str = KNOWN_HOSTS
    """The file that confirms the host keys of the nodes and of a jump host."""
    known_addresses: Mapping[str, str] = field(default_factory=dict)
    """The nodes' addresses as an earlier look found them."""
    host_keys: tuple[str, ...] = ()
    """The nodes' host keys in an existing inventory."""

    def file(self, name: str) -> Path:
        return self.base / Path(name).expanduser()

    def api(self, clock: Clock) -> PveApi:
        """Return the client of these endpoints."""
        trust = Trust(
            ca_file=self.file(self.ca_file) if self.ca_file else None,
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

    All certificates are known once the first one is: GET /nodes has the fingerprint of each node's (pve-manager,
    API2/Nodes.pm).
    """
    cluster = Cluster(api)
    draft = Draft()
    members = cluster.membership(clock.deadline(SITE_TIMEOUT))
    name = members.cluster
    addresses = cluster.addresses(clock.deadline(SITE_TIMEOUT))
    rows = some_rows(api.get("/nodes", deadline=clock.deadline(SITE_TIMEOUT)).value, "GET /nodes")
    fingerprint_by_node = {row.name("node"): row.word("ssl_fingerprint", "") for row in rows}
    draft.put("site", "name", value=re.sub(r"[^a-z0-9._-]", "-", name.lower()))
    draft.put("cluster", "name", value=name)
    node_ids = cluster.node_ids(clock.deadline(SITE_TIMEOUT))
    # the given endpoint that has answered us
    entrance = next(
        (place for place in access.endpoints if joined(*place) == members.asked.endpoint), access.endpoints[0]
    )
    search = AddressSearch(api, clock, access.forwards, entrance, members.local or "", fingerprint_by_node)
    # each node's addresses to try first: the one at which we found it before, and the cluster's own
    usual_addresses = {
        node: (access.known_addresses.get(node, address), address) for node, address in addresses.items()
    }
    with one_pass(clock):
        reached = in_parallel(usual_addresses, lambda node: search.find(node, usual_addresses[node]))
    endpoints = []
    fingerprints = {}
    trusts_ca = bool(access.ca_file)
    for node in sorted(addresses, key=lambda node: (node_ids.get(node, 0), node)):
        address = reached[node]
        draft.addresses[node] = address.host
        place = _endpoint_by_name(access, node) or address.api
        # the CA may not vouch for an unusual address, and then all certificates are pinned
        if place and trusts_ca and address.responds and address.host != addresses[node]:
            trusts_ca = _is_verified(access, place, clock)
        if place and (access.ca_file or fingerprint_by_node.get(node)):
            endpoints.append(joined(*place))
            fingerprints[endpoints[-1]] = fingerprint_by_node.get(node, "")
        error = _put_ssh(access, node, address.host, draft, clock)
        if hint := _ssh_hint(error, is_online=members.online.get(node, False), api_responds=address.responds):
            draft.unread["nodes", node, "ssh"] += f". {hint}"
    _put_api(access, endpoints, fingerprints, draft, trusts_ca=trusts_ca)
    return draft


def _ssh_hint(error: SiteError | None, *, is_online: bool, api_responds: bool) -> str | None:
    """Return what to try if a node's host key couldn't be fetched; None without an error, or if the node is down."""
    if isinstance(error, ProtocolError):
        return _OTHER_ALGORITHMS
    if error is None or not is_online:
        return None
    return _OTHER_PORT if api_responds else _OTHER_ADDRESS


def _put_api(
    access: Access, endpoints: list[str], fingerprints: dict[str, str], draft: Draft, *, trusts_ca: bool
) -> None:
    """Put the block ``cluster.api`` into the draft. Without a CA, it has only the endpoints with a fingerprint."""
    if not trusts_ca:
        fingerprints = {endpoint: pin for endpoint, pin in fingerprints.items() if pin}
        endpoints = list(fingerprints)
    draft.put("cluster", "api", "endpoints", value=endpoints)
    draft.put("cluster", "api", "token_id", value=access.token_id)
    draft.put("cluster", "api", "token_secret", value=access.token_secret)
    if trusts_ca:
        draft.put("cluster", "api", "ca_file", value=access.ca_file)
    else:
        draft.put("cluster", "api", "fingerprints", value=fingerprints)


def _endpoint_by_name(access: Access, node: str) -> Place | None:
    """Return the given endpoint with the node's host name, if a CA is trusted: an ACME certificate has no address."""
    named = (place for place in access.endpoints if place[0].partition(".")[0].lower() == node.lower())
    return next(named, None) if access.ca_file else None


def _is_verified(access: Access, place: Place, clock: Clock) -> bool:
    """Return whether the user's CA vouches for that address. A node's own certificate has only its usual one."""
    try:
        verified_certificate(*place, access.file(access.ca_file), clock, clock.deadline(CONTACT))
    except SiteError:
        return False
    return True


def _login(access: Access, host: str, port: int) -> SshTarget:
    """Return the login to a node, which expects only the host keys that the user has confirmed."""
    key = access.file(access.ssh_key) if access.ssh_key else None
    known_hosts = access.file(access.known_hosts)
    return SshTarget(
        host,
        host,
        port,
        access.ssh_user,
        key,
        known_hosts if known_hosts.is_file() else None,
        access.host_keys,
        agent=key is None,
    )


def _host_key(access: Access, login: SshTarget, clock: Clock) -> str:
    """Fetch a node's host key. Raises UsageError if the jump host refuses us: more attempts may get us banned."""
    if not access.ssh_jump:
        return host_key(login.host, login.port, clock, clock.deadline(READ), login)
    user, _, place = access.ssh_jump.rpartition("@")
    known_hosts = access.file(access.known_hosts)
    jump = SshTarget("the jump host", *host_port(place, SSH_PORT), user, login.key, known_hosts, agent=login.agent)
    try:
        return host_key_behind(jump, login.host, login.port, clock, clock.deadline(SITE_TIMEOUT), login)
    except AuthRefused as error:
        raise UsageError(str(error)) from None


def _put_ssh(access: Access, node: str, address: str, draft: Draft, clock: Clock) -> SiteError | None:
    """Put a node's address, SSH settings and host key into the draft. Return the error if we can't fetch the key."""
    host, port = access.forwards.to(address, access.ssh_port) or (address, access.ssh_port)
    draft.put("nodes", node, "address", value=host)
    ssh: dict[str, Any] = {"user": access.ssh_user}
    if access.ssh_sudo:
        ssh["sudo"] = True
    if port != SSH_PORT:
        ssh["port"] = port
    if access.ssh_key:
        ssh["key_file"] = access.ssh_key
    if access.ssh_jump:
        ssh |= {"jump": access.ssh_jump, "known_hosts": access.known_hosts}
    draft.put("nodes", node, "ssh", value=ssh)
    login = _login(access, host, port)
    try:
        if access.forwards.to(address, access.ssh_port) is None:
            raise SiteError(f"{address}:{access.ssh_port} isn't forwarded")
        key = _host_key(access, login, clock)
    except SiteError as error:
        draft.unread["nodes", node, "ssh"] = str(error)
        why = "SSH did not respond; write host_key instead, as ssh-keyscan prints it"
        draft.put("nodes", node, "ssh", "known_hosts", value=access.known_hosts, guess=why)
        return error
    draft.put("nodes", node, "ssh", "host_key", value=key)
    if not is_known(login, key):
        draft.unconfirmed.append(node)
    return None

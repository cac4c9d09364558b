"""Replace the fingerprints in a new inventory by a CA, which stays right when Proxmox VE renews a certificate.

The daily job renews an ACME certificate 30 days before its end, and a node's own one after two years (pve-manager
9.2.11, bin/pveupdate). The cluster's CA and the nodes' names come from the API, whose certificate the user has
confirmed.
"""

import ssl
import tempfile
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.cli.describe.access import SITE_TIMEOUT, Access
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.files import write_new
from pytest_pveha.cli.describe.forwards import Place
from pytest_pveha.cli.describe.node_addresses import API_PORT, CONTACT
from pytest_pveha.handles.json_reply import some_rows
from pytest_pveha.handles.wire.first_contact import verified_certificate
from pytest_pveha.handles.wire.pve_api import PveApi, api_path
from pytest_pveha.inventory.values import joined

_CLUSTER_CA = "pve-root-ca.pem"
_CUSTOM = "pveproxy-ssl.pem"
"""Names in GET /nodes/NODE/certificates/info. The API shows the custom certificate if there is one (pve-manager 9.2.11,
API2/Certificates.pm; pve-cluster 9.1.6, Cluster.pm)."""


class _NoAuthority(Exception):
    """No CA vouches for every node; the text says why."""


@dataclass(frozen=True, slots=True)
class _Proxy:
    """A node's API."""

    place: Place
    """Where to ask it, so that its certificate is for that host."""
    fingerprint: str
    cluster_ca: str
    """The cluster's CA in PEM; empty if the node has a custom certificate, as from ACME."""


def prefer_authority(access: Access, api: PveApi, clock: Clock, draft: Draft) -> str:
    """Let the draft trust a CA, if that verifies each node's present certificate. Return what to tell the user.

    Raises:
        UsageError: the CA's file can't be written.
    """
    is_pinned = draft.get("cluster", "api", "ca_file") is None
    try:
        proxies = _proxies(access, api, clock, draft.addresses)
        if access.ca_file:
            # the user's CA is in the draft already, and no node has a custom certificate
            if not is_pinned and all(proxy.cluster_ca for proxy in proxies):
                return ""
            _verify(proxies, access.file(access.ca_file), clock)
            ca_file = access.ca_file
        else:
            ca_file = _ca_file(proxies, access.base / f"{draft.get('site', 'name')}.ca.pem", clock)
    except (SiteError, _NoAuthority) as error:
        return _still_pinned(draft, str(error).rstrip(".")) if is_pinned else ""
    draft.put("cluster", "api", "endpoints", value=[joined(*proxy.place) for proxy in proxies])
    draft.put("cluster", "api", "ca_file", value=ca_file)
    draft.get("cluster", "api").pop("fingerprints", None)
    return f"The inventory trusts the CAs in {ca_file}, so it needs no change when a node's certificate is renewed."


def _still_pinned(draft: Draft, why: str) -> str:
    draft.note("cluster", "api", line="after a renewal, correct the fingerprint; a `ca_file` would need no change")
    return (
        f"warning: the inventory pins each node's certificate, because no CA could be confirmed: {why}. Proxmox VE "
        "renews an ACME certificate about every 60 days. To avoid an edit each time, replace `fingerprints` by "
        "`ca_file`, and name the endpoints as their certificates do."
    )


def _proxies(access: Access, api: PveApi, clock: Clock, addresses: dict[str, str]) -> list[_Proxy]:
    reached = [node for node in addresses if access.forwards.to(addresses[node], API_PORT)]
    if not reached:
        raise _NoAuthority("no node's API is forwarded")
    return [_proxy(access, api, clock, node, addresses[node]) for node in reached]


def _proxy(access: Access, api: PveApi, clock: Clock, node: str, address: str) -> _Proxy:
    """Return where the node's certificate is valid, its fingerprint, and the cluster's CA unless it is a custom one."""
    path = api_path("nodes", node, "certificates", "info")
    rows = some_rows(api.get(path, deadline=clock.deadline(SITE_TIMEOUT)).value, f"GET {path}")
    files = {row.word("filename", ""): row for row in rows}
    shown = files.get(_CUSTOM) or files.get("pve-ssl.pem")
    if shown is None or _CLUSTER_CA not in files:
        raise _NoAuthority(f"{node} doesn't list its certificates")
    host = host_for(node, address, shown.words("san"))
    place = access.forwards.to(host, API_PORT) if host else None
    if place is None:
        raise _NoAuthority(f"the certificate of {node} is neither for {address} nor for a reachable name of {node}")
    return _Proxy(place, shown.word("fingerprint"), "" if _CUSTOM in files else files[_CLUSTER_CA].word("pem"))


def host_for(node: str, address: str, names: tuple[str, ...]) -> str:
    """Return the node's address or host name, whichever its certificate's ``names`` cover; empty if none.

    The name must begin with the node's, because a run tells by that which node an endpoint is.
    """
    if _plain(address) in map(_plain, names):
        return address
    hosts = (name.lower().replace("*", node.lower(), 1) for name in names)
    return max((host for host in hosts if host.partition(".")[0] == node.lower()), key=len, default="")


def _plain(host: str) -> str:
    """Return an IP address in its shortest form, and any other host as it is."""
    try:
        return str(ip_address(host))
    except ValueError:
        return host


def _ca_file(proxies: list[_Proxy], copy: Path, clock: Clock) -> str:
    """Return a CA file that verifies all nodes. Raises an error if there is none.

    If all nodes have custom certificates, that is this machine's list of public CAs. Otherwise it writes ``copy`` with
    the cluster's own CA, and with the public ones if some nodes need them.
    """
    authorities = list(dict.fromkeys(proxy.cluster_ca for proxy in proxies if proxy.cluster_ca))
    if not all(proxy.cluster_ca for proxy in proxies):
        system = ssl.get_default_verify_paths().cafile
        if system is None:
            raise _NoAuthority("this machine has no list of public CAs; install the package ca-certificates")
        if not authorities:
            _verify(proxies, Path(system), clock)
            return system
        authorities.append(Path(system).read_text(encoding="utf-8"))
    text = "".join(f"{pem.strip()}\n" for pem in authorities)
    with tempfile.TemporaryDirectory(prefix="pveha-") as folder:
        candidate = Path(folder) / copy.name
        candidate.write_text(text, encoding="utf-8")
        _verify(proxies, candidate, clock)
    if not copy.exists():
        write_new(copy, text, 0o644)
    elif not copy.is_file() or copy.read_bytes() != text.encode():
        raise _NoAuthority(f"{copy} exists with another content")
    return copy.name


def _verify(proxies: list[_Proxy], ca_file: Path, clock: Clock) -> None:
    """Raise an error unless the CAs verify each node, and each shows the certificate that the API has named."""
    for proxy in proxies:
        shown = verified_certificate(*proxy.place, ca_file, clock, clock.deadline(CONTACT))
        if shown != proxy.fingerprint.upper():
            raise _NoAuthority(f"{joined(*proxy.place)} shows another certificate than its node has")

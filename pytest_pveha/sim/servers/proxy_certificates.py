"""The certificates that the nodes' API proxies show, before and after a renewal."""

import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from pytest_pveha.sim.servers.certs import Authority, NodeCertificate

OWN = "own"
ACME = "acme"
"""A node's first certificate, and one from another CA."""


class ProxyCertificates(Mapping[str, str]):
    """Node → the fingerprint of its present certificate.

    Args:
        addresses: of the nodes, by name.
        kind: returns which certificate the node has now.
        folder: for the servers' keys.
    """

    def __init__(
        self, cluster_ca: Authority, addresses: Mapping[str, str], kind: Callable[[str], str], folder: Path
    ) -> None:
        self.cluster_ca = cluster_ca
        self.acme_ca = Authority("public")
        self._addresses = addresses
        self._kind = kind
        self._folder = folder
        self._issuing = threading.Lock()
        self._issued: dict[tuple[str, str], tuple[NodeCertificate, ssl.SSLContext]] = {}

    def __getitem__(self, node: str) -> str:
        if node not in self._addresses:
            raise KeyError(node)
        return self.shown(node).fingerprint

    def __iter__(self) -> Iterator[str]:
        return iter(self._addresses)

    def __len__(self) -> int:
        return len(self._addresses)

    def shown(self, node: str) -> NodeCertificate:
        return self._issue(node, self._kind(node))[0]

    def context(self, node: str) -> ssl.SSLContext:
        """Return the context for the node's next connection."""
        return self._issue(node, self._kind(node))[1]

    def files(self, node: str) -> list[dict[str, Any]]:
        """Return the node's certificate files as the API lists them (pve-manager 9.2.11, API2/Certificates.pm)."""
        kind = self._kind(node)
        own = self._issue(node, OWN if kind == ACME else kind)[0]
        files = [
            {"filename": "pve-root-ca.pem", "pem": self.cluster_ca.pem.decode()},
            _file("pve-ssl.pem", own, ["127.0.0.1", "localhost", self._addresses[node], node]),
        ]
        if kind == ACME:
            files.append(_file("pveproxy-ssl.pem", self.shown(node), [f"{node}.example.org"]))
        return files

    def _issue(self, node: str, kind: str) -> tuple[NodeCertificate, ssl.SSLContext]:
        with self._issuing:  # each connection has its own thread
            if (node, kind) not in self._issued:
                certificate = (self.acme_ca if kind == ACME else self.cluster_ca).issue(node)
                self._issued[node, kind] = certificate, certificate.server_context(self._folder)
            return self._issued[node, kind]


def _file(name: str, certificate: NodeCertificate, names: list[str]) -> dict[str, Any]:
    pem = certificate.certificate_pem.decode()
    return {"filename": name, "fingerprint": certificate.fingerprint, "pem": pem, "san": names}

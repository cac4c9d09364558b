"""An example of a driver: a PDU that switches its outlets by HTTP."""

from typing import Literal

import requests

from pytest_pveha.api import (
    SECRET,
    Address,
    FromNodes,
    Label,
    PduDriver,
    Place,
    Port,
    ProtocolError,
    SecretRef,
    Unreachable,
)

CURL = ("curl", "--silent", "--show-error", "--fail", "--max-time", "10", "--config", SECRET)


class Acme(PduDriver):
    """The keys of `pdu` with `driver: acme`."""

    driver: Literal["acme"]
    """An Acme PDU with its web interface switched on."""
    address: Address
    """IP address or name of the PDU."""
    port: Port = 80
    """TCP port of its web interface."""
    outlet: Label
    """The outlet's name in the PDU."""
    login: SecretRef
    """Where NAME:PASSWORD comes from."""
    address_for_nodes: Address | None = None
    """Address by which the nodes reach the PDU, if theirs is another."""

    def connect(self, place: Place) -> AcmePdu:
        return AcmePdu(self, place)


class AcmePdu:
    """One outlet: how this machine switches and reads it, and how a node does."""

    def __init__(self, block: Acme, place: Place) -> None:
        self._url = f"http://{block.address}:{block.port}/outlets/{block.outlet}"
        self._login = place.secret(block.login)
        from_node = f"http://{block.address_for_nodes or block.address}:{block.port}/outlets/{block.outlet}"
        self.from_nodes = FromNodes(
            on=(*CURL, "--request", "PUT", "--data", "on", from_node),
            status=(*CURL, from_node),
            secret=place.login_file(block.login, 'user = "{}"\n'),
        )

    def switch(self, to: Literal["on", "off"]) -> None:
        self._ask("PUT", to)

    def state(self) -> str:
        return self._ask("GET")

    def _ask(self, method: str, body: str | None = None) -> str:
        user, _, password = self._login().partition(":")
        try:
            answer = requests.request(method, self._url, data=body, auth=(user, password), timeout=10)
        except requests.RequestException as error:
            raise Unreachable(f"the PDU gives no answer at {self._url}: {type(error).__name__}") from None
        if not answer.ok:
            raise ProtocolError(f"the PDU refused {method} {self._url}: {answer.status_code} {answer.reason}")
        return answer.text.strip()

"""BMCs that speak Redfish."""

from collections.abc import Iterator
from typing import ClassVar, Literal, Self

from pydantic import model_validator

from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.driver import BmcDriver, Place
from pytest_pveha.inventory.values import FilePath, Fingerprint, Label


class Redfish(BmcDriver):
    """A BMC that speaks Redfish."""

    simulated: ClassVar[bool] = True
    usual_port: ClassVar[int] = 443

    driver: Literal["redfish"]
    """Redfish over HTTPS."""
    ca_file: FilePath | None = None
    """Redfish: CA certificate of the BMC. A real cluster needs this or `fingerprint`."""
    fingerprint: Fingerprint | None = None
    """Redfish: fingerprint of the BMC's certificate."""
    system: Label | None = None
    """Redfish: id of the node's system, if one service manages several. It is the last part of the system's path."""

    privilege: Literal["OPERATOR", "ADMINISTRATOR"] = "OPERATOR"  # without effect, but inventories may have it
    """IPMI privilege to log in with."""

    @model_validator(mode="after")
    def _reject_both_ca_and_fingerprint(self) -> Self:
        if self.ca_file and self.fingerprint:
            raise ValueError("has both ca_file and fingerprint; expected one of them")
        return self

    @property
    def machine(self) -> str:
        """The id that tells this node from other systems of the same Redfish service; empty if none is set."""
        return self.system or ""

    def incomplete(self) -> Iterator[tuple[str, str]]:
        """Yield the key and the message for each setting that a real site lacks. An empty key means the whole block."""
        yield from super().incomplete()
        if self.ca_file is None and self.fingerprint is None:
            yield "", "has neither ca_file nor fingerprint; expected one of them"

    def connect(self, place: Place) -> Bmc:
        """Return a Redfish client that trusts the configured CA or fingerprint. ``place`` finds files and secrets."""
        from pytest_pveha.handles.wire.redfish import RedfishBmc  # importing sushy takes long
        from pytest_pveha.handles.wire.tls import Trust

        assert self.address is not None
        assert self.password is not None
        trust = Trust(
            ca_file=place.file(self.ca_file) if self.ca_file else None,
            fingerprints=(self.fingerprint,) if self.fingerprint else (),
            shown_by="what the BMC's own web page shows",
        )
        return RedfishBmc(
            self.address,
            self.effective_port,
            self.user or "",
            place.secret(self.password),
            trust,
            place.clock,
            system=self.system,
            refusals=place.refusals,
        )

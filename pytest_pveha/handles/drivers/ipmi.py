"""BMCs that speak IPMI 2.0 over LAN."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.driver import BmcDriver, Place
from pytest_pveha.handles.wire.ipmi import IpmiBmc


class Ipmi(BmcDriver):
    """A BMC that speaks IPMI 2.0 over LAN."""

    simulated: ClassVar[bool] = True
    usual_port: ClassVar[int] = 623

    driver: Literal["ipmi"] = "ipmi"
    """IPMI 2.0 over LAN."""
    cipher: Annotated[int, Field(ge=1, le=17)] | None = None
    """IPMI cipher suite. Default: 17, or 3 if the BMC refuses 17."""
    privilege: Literal["OPERATOR", "ADMINISTRATOR"] = "OPERATOR"
    """IPMI privilege to log in with."""

    def connect(self, place: Place) -> Bmc:
        """Return an IPMI client for this BMC. ``place`` supplies the password, the clock and the refused logins."""
        assert self.address is not None
        assert self.password is not None
        return IpmiBmc(
            self.address,
            self.effective_port,
            self.user or "",
            place.secret(self.password),
            place.clock,
            cipher=self.cipher,
            privilege=self.privilege,
            refusals=place.refusals,
        )

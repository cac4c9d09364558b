"""The block ``test_guests``: guests that a run creates for its tests, and removes at its end."""

from collections.abc import Mapping
from typing import Annotated, Final, Self

from pydantic import Field, model_validator

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.values import Address, AddressInNetwork, GuestIdText, Interface

_Number = Annotated[int, Field(ge=100, le=999_999_999)]
VLANS: Final = range(1, 4095)
MOST_VLANS: Final = 128
"""Of one bridge. The network trial needs a minute for each 16."""
_Vlan = Annotated[int, Field(ge=VLANS[0], le=VLANS[-1])]
_Vlans = Annotated[tuple[_Vlan, ...], Field(max_length=MOST_VLANS)]


class OwnGuests(Block):
    """How the run's own guests are made."""

    ids: tuple[_Number, _Number]
    """First and last guest number. Numbers that own a guest, volume, backup, job or HA resource are skipped."""
    template: GuestIdText | None = None
    """A Linux template to clone instead, without its NICs and devices. A VM needs the guest agent."""
    bridge: Interface | None = None
    """Gives each guest a NIC on this bridge, and a network probe."""
    addresses: tuple[AddressInNetwork, ...] = ()
    """Unused addresses there, one for each guest, like `192.0.2.50/24`. A VM template needs cloud-init for them."""
    vlan: _Vlan | None = None
    """The NICs' VLAN tag."""
    gateway: Address | None = None
    """The guests' router, if the test machine is in another network."""
    avoid_bridges: tuple[Interface, ...] = ()
    """Bridges and VNets that no test guest may join, as when a provider forbids new MAC addresses there."""
    try_vlans: Mapping[Interface, _Vlans] = Field(default_factory=dict)
    """Each bridge's VLANs that must connect all nodes, even if no guest uses them yet, like `{vmbr0: [20, 30]}`."""

    @model_validator(mode="after")
    def _keeps_to_its_word(self) -> Self:
        if self.bridge in self.avoid_bridges:
            raise ValueError(f"bridge is {self.bridge}, which avoid_bridges forbids; choose another bridge")
        return self

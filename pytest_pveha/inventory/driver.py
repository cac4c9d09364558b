"""Blocks whose keys depend on their driver: ``bmc`` and ``pdu`` of a node.

A driver's model subclasses ``Bmc`` or ``Pdu`` and registers itself by the name that its field ``driver`` allows. The
models of this package are in ``pytest_pveha/handles/drivers/``; a site's own come from installed packages.
"""

from collections.abc import Iterator, Mapping
from importlib import import_module
from ipaddress import ip_address
from typing import Any, ClassVar, get_args

from pydantic import ValidationError
from pydantic.fields import FieldInfo
from pydantic_core import InitErrorDetails, PydanticCustomError

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import Address, Guid, Label, Mac, Port, User

UNKNOWN_DRIVER = "unknown_driver"
"""The type of pydantic's error for a driver that no installed package has."""


class Driver(Block):
    """A block that is validated by the model of its driver."""

    registered: ClassVar[dict[str, type[Driver]]]
    """Name → model, for each kind of device."""
    default: ClassVar[str]
    """The driver of a block that names none."""
    simulated: ClassVar[bool] = False
    """Whether a simulated site plays such a device and fills in how it is reached."""

    driver: str

    @classmethod
    def __pydantic_init_subclass__(cls, **_: Any) -> None:
        for name in get_args(cls.model_fields["driver"].annotation):  # of Literal["NAME"]; other models are no drivers
            other = cls.registered.get(name)
            if other is not None and (other.__module__, other.__name__) != (cls.__module__, cls.__name__):
                raise ValueError(f"driver {name} of {cls.__module__} is already in {other.__module__}; rename one")
            cls.registered[name] = cls

    @classmethod
    def known(cls) -> Mapping[str, type[Driver]]:
        """Return the drivers of this kind of device by name, the default first."""
        # by name: it stands above the inventory, as the site's own drivers do
        import_module("pytest_pveha.handles.drivers")
        return {cls.default: cls.registered[cls.default], **cls.registered}

    @classmethod
    def model_for(cls, value: object) -> type[Driver]:
        """Return the model of the driver that a block's data names, or the default one if it names none that exists."""
        name = value.get("driver") if isinstance(value, Mapping) else None
        return cls.known().get(name if isinstance(name, str) else cls.default) or cls.known()[cls.default]

    @classmethod
    def by_driver(cls, value: object) -> object:
        """Validate a block with the model of the driver that it names. An unknown driver is a ValidationError."""
        if not isinstance(value, Mapping):
            return value
        name = value.get("driver", cls.default)
        if not isinstance(name, str) or name not in cls.known():
            unknown = PydanticCustomError(
                UNKNOWN_DRIVER, "unknown driver", {"expected": " or ".join(map(repr, cls.known()))}
            )
            detail = InitErrorDetails(type=unknown, loc=("driver",), input=name)
            raise ValidationError.from_exception_data(cls.__name__, [detail])
        return cls.known()[name].model_validate(value)

    @classmethod
    def all_fields(cls) -> dict[str, FieldInfo]:
        """Return every key that a block of this kind may have, whatever its driver."""
        fields = dict(cls.model_fields)
        for model in cls.known().values():
            fields |= {name: field for name, field in model.model_fields.items() if name not in fields}
        return fields

    @classmethod
    def drivers_with(cls, key: str) -> list[str]:
        """Return the drivers that have this key."""
        return [name for name, model in cls.known().items() if key in model.model_fields]

    def incomplete(self) -> Iterator[tuple[str, str]]:
        """Yield what a real site must say and this block doesn't: the key, or nothing for the whole block, and why.

        A simulated site fills these in. What every site must say is a required field of the model.
        """
        yield from ()

    def unusable(self) -> str:
        """Return what this machine lacks for the driver, with the command that installs it; empty if nothing."""
        return ""

    def reaches_this_machine_alone(self) -> bool:
        """Return whether the key ``address`` names this machine: a simulated site must not touch anything real."""
        address = str(getattr(self, "address", ""))
        try:
            return ip_address(address).is_loopback
        except ValueError:
            return address == "localhost"


class Identity(Block):
    """How to know that a BMC is this node's own, before any power command."""

    mac: Mac | None = None
    """The BMC's MAC address."""
    guid: Guid | None = None
    """The GUID of the BMC or system as `ipmitool mc guid` prints it, in either byte order."""
    confirmed_by: Label | None = None
    """Who checked by hand, and when. Only for boards that show neither a MAC nor a GUID of their own."""


class Bmc(Driver):
    """The node's management controller: the usual way to cut its power."""

    registered: ClassVar[dict[str, type[Driver]]] = {}
    default: ClassVar[str] = "ipmi"
    usual_port: ClassVar[int] = 0
    """The port of a BMC for which the inventory names none."""

    driver: str = default
    """IPMI 2.0 over LAN, Redfish, a fence agent, or the driver of an installed package, which has its own keys."""
    address: Address | None = None
    """IP address or name of the BMC."""
    port: Port | None = None
    """Port of the BMC. Default: 623/udp for IPMI, 443/tcp for Redfish."""
    user: User | None = None
    """A user who may switch power; `OPERATOR` is enough."""
    password: SecretRef | None = None
    """The user's password."""
    identity: Identity | None = None
    """Proof that this BMC belongs to this node. It is compared before every power command."""

    @property
    def effective_port(self) -> int:
        """The port it is reached on."""
        return self.port or self.usual_port

    @property
    def machine(self) -> str:
        """Which of the machines behind this address is the node; empty for a BMC with one machine."""
        return ""

    @property
    def switches_outlet(self) -> bool:
        """Whether it switches an outlet, and so can neither see nor start a machine that shut itself down."""
        return False

    def incomplete(self) -> Iterator[tuple[str, str]]:
        for key in ("address", "user", "password"):
            if getattr(self, key) is None:
                yield key, "is missing"


class Pdu(Driver):
    """How the node's outlets are switched."""

    registered: ClassVar[dict[str, type[Driver]]] = {}
    default: ClassVar[str] = "command"

    driver: str = default
    """The commands below, or the driver of an installed package, which has its own keys."""

"""The blocks about machines and wires: nodes with their ways to power, and networks."""

from typing import Annotated

from pydantic import BeforeValidator, Field, SerializeAsAny, WithJsonSchema

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.driver import Bmc, Pdu
from pytest_pveha.inventory.values import (
    Address,
    Argv,
    Cidr,
    FilePath,
    HostKey,
    Interface,
    JumpHost,
    Label,
    OneOrMore,
    Port,
    PositiveDuration,
    User,
)


class Ssh(Block):
    """How to reach a node's shell."""

    user: User = "root"
    """Login name. Most faults need root, or `sudo`."""
    sudo: bool = False
    """Run every command as root through `sudo -n`. The user needs the rule `USER ALL=(root) NOPASSWD: ALL`."""
    port: Port = 22
    """TCP port of sshd."""
    key_file: FilePath | None = None
    """Private key, mode 0600. Without it, the SSH agent is used."""
    known_hosts: FilePath | None = None
    """A file in the format of `~/.ssh/known_hosts`. A real cluster needs this or `host_key`."""
    host_key: HostKey | None = None
    """The node's public host key."""
    jump: JumpHost | None = None
    """A jump host. It must not be a node of this cluster, and `known_hosts` must have its key."""


class Operator(Block):
    """A person who pulls the cord, of a node only where there is no pdu, when the run asks for it."""

    who: Label
    """The person or team at the rack."""
    contact: Label | None = None
    """How to reach them. The question shows it."""
    answer_within: PositiveDuration = 900.0
    """How long the run waits for each answer. Without a first answer nothing is broken and the test is *not
    proven*."""
    page: Argv | None = None
    """Calls the operator, with the question on standard input. Without it, only the terminal shows the question."""


Names = Annotated[
    tuple[Label, ...],
    OneOrMore,
    WithJsonSchema({"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]}),
]


class Node(Block):
    """One hypervisor."""

    address: Address | None = None
    """The node's address for SSH and probes, best on a network that no test cuts."""
    room: Label | None = None
    """Failure domain: a room, rack or site."""
    feed: Names = ()
    """Power feeds. With two power supplies, one working feed is enough."""
    ssh: Ssh = Field(default_factory=Ssh)
    """Access to the node's shell."""
    bmc: Annotated[SerializeAsAny[Bmc] | None, BeforeValidator(Bmc.by_driver)] = None
    """The management controller or fence agent that switches the node's power."""
    pdu: Annotated[SerializeAsAny[Pdu] | None, BeforeValidator(Pdu.by_driver)] = None
    """What switches all outlets of the node. This cuts the power of its BMC too."""
    operator: Operator | None = None
    """A person who pulls the power cords when the run asks. Used if there is no `pdu`."""


class Feed(Block):
    """One power feed."""

    ups: Label
    """What supplies this power feed. Two feeds on one UPS are reported."""


class Switch(Block):
    """One physical switch that networks go over."""

    operator: Operator | None = None
    """A person who takes this switch off the network and puts it back. Keys as in `nodes`. Without it, packet filters
    on the nodes imitate the loss."""


class Network(Block):
    """What one network runs over."""

    cidr: Cidr | None = None
    """Addresses such as `192.0.2.0/24`. They identify each node's interface."""
    interface: Interface | None = None
    """The interface or bridge, if it has the same name on all nodes."""
    switch: Names = ()
    """The physical switch, or several if a bond spans them."""

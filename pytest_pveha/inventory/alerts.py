"""The block about the site's monitoring: where its alerts arrive."""

from collections.abc import Mapping

from pydantic import Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import Argv, FilePath, Fingerprint, Label, PositiveDuration, Slug, Url, User


class Alertmanager(Block):
    """Prometheus's Alertmanager, or a program with its API, version 2."""

    url: Url
    """Its address, without `/api/v2`."""
    filter: tuple[Label, ...] = ()
    """Only alerts that match all of these count, such as `cluster="prod1"` or `severity=~"critical|page"`."""
    receiver: Label | None = None
    """Only alerts that are routed to a receiver with this name count. It is a regular expression."""
    user: User | None = None
    """The user for basic authentication."""
    password: SecretRef | None = None
    """The user's password; without `user`, a bearer token. It is sent only over HTTPS."""
    ca_file: FilePath | None = None
    """CA certificate of the server. HTTPS needs this or `fingerprint`."""
    fingerprint: Fingerprint | None = None
    """Fingerprint of the server's certificate."""


class Alerts(Block):
    """Where the site's alerts arrive, and how to recognise them."""

    alertmanager: Alertmanager | None = None
    """The Alertmanager to read. A real cluster needs this or `command`."""
    command: Argv | None = None
    """A command that prints the open alerts, one a line: its start time, a space and its name. It runs in the
    inventory's folder, without the inventory's secrets, for at most 30 s."""
    every: PositiveDuration = 5.0
    """How often the alerts are read. This is the accuracy of their times."""
    names: Mapping[Label, tuple[Label, ...]] = Field(default_factory=dict)
    """What else your monitoring calls a node, guest, storage or switch."""
    expect: Mapping[Slug, tuple[Label, ...]] = Field(default_factory=dict)
    """For a kind of fault, such as `link-loss`: the names of the only alerts that count. `[]`: it needs no alert."""

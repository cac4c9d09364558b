"""What the driver of a BMC or PDU is: an inventory model that returns the client which talks to the device.

To add one, subclass ``BmcDriver`` or ``PduDriver``: contributing/plugins.md.
"""

import re
from abc import abstractmethod
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import InventoryError
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.handles.wire import redaction, transcript_file, transcript_secrets
from pytest_pveha.handles.wire.bmc_login import RefusedLogins
from pytest_pveha.inventory import SecretRef, driver

TELLING = 6
"""Letters from which on a word of a login's file is blanked wherever it shows: shorter ones are in any message."""


@dataclass(frozen=True, slots=True)
class Place:
    """The node whose device a driver is asked for, and what the driver needs of the site."""

    node: str
    folder: Path
    """The inventory's folder, from which relative paths start."""
    clock: Clock
    refusals: RefusedLogins
    """The logins that BMCs of this site refused: none is tried again."""

    def file(self, path: Path) -> Path:
        """Return a path of the inventory, absolute."""
        return self.folder / path.expanduser()

    def secret(self, reference: SecretRef) -> Callable[[], str]:
        """Return a function that gives the secret, one line: call it at each use, and keep the result nowhere."""

        def resolve() -> str:
            return transcript_secrets.remember(reference.resolve(self.folder))

        if transcript_file.path() and reference.kind != "cmd":
            with suppress(InventoryError):  # its first use reports that
                resolve()  # a node's reply may hold the password before we first need it
        return resolve

    def login_file(self, reference: SecretRef | None, form: str = "") -> Callable[[], str]:
        """Return a function that gives the text of a credentials file. Messages never show it, nor a word of it.

        Args:
            reference: the source of the whole text, or of the line that replaces ``{}`` in ``form``.
        """

        def text() -> str:
            if reference is None:
                return ""
            if form:
                return _hidden(form.replace("{}", reference.resolve(self.folder)))
            return _hidden(reference.resolve_text(self.folder))

        return text


def _hidden(text: str) -> str:
    for word in {text.strip(), *re.split(r"[\s\"'=:,;@]+", text)}:
        if len(word) >= TELLING:
            redaction.hide(word)
    return redaction.Hidden(text)


class BmcDriver(driver.Bmc):
    """The model of a ``bmc`` block with the driver that ``driver: Literal["NAME"]`` names."""

    @abstractmethod
    def connect(self, place: Place) -> Bmc:
        """Return the client of the node's BMC, without asking it anything yet."""


class PduDriver(driver.Pdu):
    """The model of a ``pdu`` block with the driver that ``driver: Literal["NAME"]`` names."""

    @abstractmethod
    def connect(self, place: Place) -> Pdu:
        """Return what switches the node's outlets, without asking it anything yet."""

"""The outlets of a node, whatever switches them."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal, Protocol

SECRET = "{secret}"
"""Stands, in a word of a command for nodes, for the path of the secret's file there."""


@dataclass(frozen=True, slots=True)
class FromNodes:
    """The commands by which another node switches the outlets on when nobody comes.

    They and the secret are written to the nodes before the outlets are switched off.
    """

    on: tuple[str, ...]
    status: tuple[str, ...]
    """Only reads, and ends well: each node tries it before anything is broken."""
    secret: Callable[[], str]
    """Returns the text of the file that the commands read, for root alone."""
    off: tuple[str, ...] = ()
    """Empty if nodes can't switch the outlets off."""

    def at(self, path: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return the commands to switch on and to read, with the secret's file at that path."""
        return _with_secret(self.on, path), _with_secret(self.status, path)

    def off_at(self, path: str) -> tuple[str, ...]:
        """Return the command to switch off, with the secret's file at that path."""
        return _with_secret(self.off, path)


def _with_secret(words: tuple[str, ...], path: str) -> tuple[str, ...]:
    return tuple(word.replace(SECRET, path) for word in words)


class Pdu(Protocol):
    """One node's outlets. Its methods raise Unreachable (no answer in time) or ProtocolError (the PDU refused)."""

    @property
    def from_nodes(self) -> FromNodes | None:
        """How another node switches the outlets on; None: only this machine can."""

    def switch(self, to: Literal["on", "off"]) -> None:
        """Return once the PDU has accepted the command; whether the node lost its mains is seen elsewhere."""

    def state(self) -> str:
        """Return ``on`` or ``off`` as the PDU says; empty if it can't say."""

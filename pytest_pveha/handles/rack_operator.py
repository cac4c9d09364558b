"""The operator who unplugs a node, and the command (without a shell) that pages them."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType

from pytest_pveha.clock import Clock
from pytest_pveha.errors import ProtocolError, TimedOut, Unreachable
from pytest_pveha.inventory.secrets import without_secrets

CALL = 30.0
"""Seconds allowed for a command that tells people something."""


@dataclass(frozen=True, slots=True)
class RackOperator:
    """An operator at the rack."""

    who: str
    contact: str
    answer_within: float
    """Seconds that they have to answer and to do the requested step."""
    page: Sequence[str] = ()
    """The command that pages them; if empty, the question appears only on the terminal."""

    def __str__(self) -> str:
        return f"{self.who} ({self.contact})" if self.contact else self.who

    def call(self, text: str, clock: Clock) -> None:
        """Run the command that pages the operator, with the text as its standard input.

        Its success doesn't prove that the operator read the text.

        Raises:
            ProtocolError: the command failed.
            Unreachable: the command didn't end in time.
        """
        if self.page:
            call(self.page, f"the command that pages {self.who}", clock, text=text, key="operator.page")


def call(
    words: Sequence[str],
    what: str,
    clock: Clock,
    *,
    key: str,
    text: str = "",
    environment: Mapping[str, str] = MappingProxyType({}),
) -> None:
    """Run a command of the site that tells people something, without a shell.

    Args:
        what: the command in words, for messages.
        key: the inventory's key that names it.
        text: its standard input.
        environment: what its environment has besides ours. It doesn't get the inventory's secrets.

    Raises:
        ProtocolError: the command failed.
        Unreachable: the command didn't end in time.
    """
    try:
        process = subprocess.Popen(
            list(words),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            env={**without_secrets(), **environment},
        )
    except OSError as error:
        raise ProtocolError(f"{what} can't be started: {words[0]}: {error.strerror}; look at {key}") from None
    with process:
        try:
            with clock.guard(clock.deadline(CALL), process.kill):
                _, err = process.communicate(text)
                if process.returncode < 0:
                    raise ProtocolError(f"{what} was killed")
        except TimedOut:
            raise Unreachable(f"{what} did not end in {CALL:g} s") from None
    if process.returncode != 0:
        raise ProtocolError(f"{what} ended with status {process.returncode}: {' '.join(err.split())[:200]}")

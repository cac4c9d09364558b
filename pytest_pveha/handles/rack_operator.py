"""The operator who unplugs a node, and the command (without a shell) that pages them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import ProtocolError, Unreachable
from pytest_pveha.base.site_commands import run_command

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
        ended = run_command(words, clock.deadline(CALL), text=text, environment=environment, children="leave")
    except OSError as error:
        raise ProtocolError(f"{what} can't be started: {words[0]}: {error.strerror}; look at {key}") from None
    if ended.status is None:
        raise Unreachable(f"{what} did not end in {CALL:g} s")
    if ended.status < 0:
        raise ProtocolError(f"{what} was killed")
    if ended.status:
        said = " ".join(ended.errors.decode(errors="replace").split())
        raise ProtocolError(f"{what} ended with status {ended.status}: {said[:200]}")

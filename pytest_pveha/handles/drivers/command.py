"""PDUs that commands of the user's switch."""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import ClassVar, Literal

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import ProtocolError, PvehaError, Unreachable
from pytest_pveha.base.site_commands import run_command
from pytest_pveha.handles.driver import PduDriver, Place
from pytest_pveha.handles.pdu import FromNodes
from pytest_pveha.handles.wire import redaction, transcript
from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import Argv, PositiveDuration


class PduFromNodes(Block):
    """Commands by which another node switches the outlets on when nobody comes; each a list of words, no shell."""

    on: Argv
    """Switches the outlets on. `{secret}` becomes the path of a file with the secret."""
    off: Argv | None = None
    """Switches them off. With it, another node can also restart a node that stays dark after a crash."""
    status: Argv
    """Reads only. It is tried on the node before anything is broken."""
    secret: SecretRef | None = None
    """The content of that file, for example curl's `user = "NAME:PASSWORD"`. Only root can read it."""


class Command(PduDriver):
    """Commands that the controller runs to switch the node's outlets; each a list of words, no shell."""

    simulated: ClassVar[bool] = True

    driver: Literal["command"] = "command"
    """Commands that this machine runs."""
    off: Argv
    """Switches all outlets of the node off."""
    on: Argv
    """Switches them on again."""
    status: Argv | None = None
    """Prints `off`, or `on` if all outlets are on."""
    timeout: PositiveDuration = 30.0
    """How long each command may take."""
    from_nodes: PduFromNodes | None = None
    """How another node switches the outlets on if the run and its machine are gone."""

    def connect(self, place: Place) -> CommandPdu:
        """Return the PDU with its commands for this machine, and those for other nodes if the inventory has any."""
        commands = {"off": self.off, "on": self.on}
        if self.status:
            commands["status"] = self.status
        from_nodes = None
        login_variables = []
        if (block := self.from_nodes) is not None:
            from_nodes = FromNodes(block.on, block.status, place.login_file(block.secret), block.off or ())
            if block.secret is not None and block.secret.kind == "env":
                login_variables = [block.secret.source]
        return CommandPdu(place.node, commands, self.timeout, place.clock, from_nodes, login_variables)


class CommandPdu:
    """The outlets of one node, switched by commands that this machine runs without a shell.

    Args:
        variables: those with the PDU's own login. The commands get no other secret.
    """

    def __init__(
        self,
        node: str,
        commands: Mapping[str, Sequence[str]],
        timeout: float,
        clock: Clock,
        from_nodes: FromNodes | None = None,
        variables: Sequence[str] = (),
    ) -> None:
        self.from_nodes = from_nodes
        """The commands by which other nodes can switch these outlets, if the inventory has any."""
        self._variables = variables
        """The names of the environment variables with the PDU's login."""
        self._node = node
        self._commands = commands
        """``on``, ``off`` and perhaps ``status`` → the words of that command on this machine."""
        self._timeout = timeout
        self._clock = clock

    def switch(self, to: Literal["on", "off"]) -> None:
        """Return once the command has ended well."""
        self._run(to)

    def state(self) -> str:
        """Return ``on`` or ``off``, the last word that the status command prints; empty without such a command."""
        if "status" not in self._commands:
            return ""
        words = self._run("status").split()
        return words[-1].lower() if words and words[-1].lower() in ("on", "off") else ""

    def _run(self, verb: str) -> str:
        """Run the command for ``on``, ``off`` or ``status``, and return its output. Raises SiteError if it fails."""
        who = f"the PDU command {verb} of {self._node}"
        login = {name: os.environ[name] for name in self._variables if name in os.environ}
        # arguments and output stay out of the transcript: they may hold a login that we don't know
        request = f"{verb} (by {self._commands[verb][0]})"
        try:
            with transcript.Call(self._clock, "pdu", self._node, request, changes=verb != "status") as call:
                ended = run_command(self._commands[verb], self._clock.deadline(self._timeout), environment=login)
                call.exited(ended.status)
        except OSError as error:
            raise ProtocolError(f"{who} cannot be run: {error.strerror}; look at nodes.{self._node}.pdu") from None
        if ended.status is None:
            raise Unreachable(f"{who} did not end in {self._timeout:g} s; it may have been carried out")
        if ended.status < 0:
            raise ProtocolError(f"{who} was killed")
        if ended.status:
            said = self._without_login(ended.errors.decode(errors="replace"))
            raise ProtocolError(f"{who} ended with status {ended.status}: {said[:200]}")
        return ended.output.decode(errors="replace")

    def _without_login(self, output: str) -> str:
        """Return what the command wrote, without the login that it may repeat."""
        if self.from_nodes is not None:
            with suppress(PvehaError):
                self.from_nodes.secret()  # known from here on, and blanked
        return " ".join(redaction.scrub(output).split())

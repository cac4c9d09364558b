"""References to secrets: the source of a value, never the value.

Inventories are mailed, printed and kept with the evidence, so they only name the source (``env:``, ``file:``,
``cmd:``). The source is read only when the value is used, and no message, log line or report shows the value.
"""

import os
import shlex
import stat
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from pydantic import GetCoreSchemaHandler, GetJsonSchemaHandler
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema, core_schema

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import InventoryError
from pytest_pveha.base.site_commands import SECRET_VARIABLES, run_command
from pytest_pveha.inventory.document import shown

FORMS: Final = "env:NAME, file:PATH (mode 0600) or cmd:COMMAND"
COMMAND_SECONDS: Final = 30.0
MAX_SECRET: Final = 64 * 1024


@dataclass(frozen=True, slots=True, repr=False)
class SecretRef:
    """The source of a secret: the kind ``env``, ``file`` or ``cmd``, and its name, path or command line."""

    kind: str
    source: str

    @classmethod
    def parse(cls, value: object) -> SecretRef:
        """Parse a reference.

        Raises:
            ValueError: the text isn't a reference. The message never repeats it, because it may be the secret.
        """
        kind, colon, source = value.partition(":") if isinstance(value, str) else ("", "", "")
        if not colon or kind not in ("env", "file", "cmd"):
            raise ValueError(f"is not a reference to a secret (its value is not shown here); expected {FORMS}")
        if not source.strip() or not source.isprintable():
            raise ValueError(f"has no usable value after {kind}:; expected {FORMS}")
        if kind == "env" and not (source.isidentifier() and source.isascii()):
            raise ValueError("is not the name of an environment variable after env: (not shown); expected env:NAME")
        if kind == "cmd":
            try:
                shlex.split(source)
            except ValueError:
                raise ValueError("has an open quote after cmd:; expected a command line, run without a shell") from None
        if kind == "env":
            SECRET_VARIABLES.add(source)
        return cls(kind, source)

    @classmethod
    def parse_key(cls, value: object) -> SecretRef:
        """As ``parse``, but a bare path stands for ``file:PATH``."""
        if (
            isinstance(value, str)
            and value.strip()
            and value.isprintable()
            and ":" not in value
            and "-----" not in value
        ):
            return cls("file", value)
        try:
            return cls.parse(value)
        except ValueError as error:
            raise ValueError(f"{error}; or a path to an OpenSSH private key") from None

    def __str__(self) -> str:
        return f"{self.kind}:***"

    def __repr__(self) -> str:
        return f"SecretRef({self.kind}:***)"

    def resolve(self, base: Path) -> str:
        """Return the secret, which must be a single line, without its line end.

        Args:
            base: the inventory's folder, for relative paths; ``cmd:`` runs there.

        Raises:
            InventoryError: the secret isn't available. The message names the variable, file or command, never its
                content.
        """
        text = self.resolve_text(base).removesuffix("\n").removesuffix("\r")
        if not text:
            raise self._refused("is empty; put the secret there")
        if not text.isprintable():
            raise self._refused("has more than one line, or control characters; expected one line")
        return text

    def resolve_text(self, base: Path) -> str:
        """Return the secret's whole text, for secrets of several lines, such as a private key.

        Raises:
            InventoryError: as for ``resolve``.
        """
        match self.kind:
            case "env":
                raw = os.environb.get(self.source.encode())
                if raw is None:
                    raise self._refused("is not set; export it before the run")
            case "file":
                raw = self._from_file(self.path(base))
            case _:
                raw = self._from_command(base)
        if len(raw) > MAX_SECRET:
            raise self._refused(f"gives more than {MAX_SECRET // 1024} KiB; expected a secret")
        try:
            return raw.decode("utf-8-sig")  # some editors write a byte-order mark
        except UnicodeDecodeError:
            raise self._refused("is not UTF-8 text; expected text") from None

    def path(self, base: Path) -> Path:
        """Return the file of a ``file:`` reference."""
        return base / Path(self.source).expanduser()

    def _refused(self, what: str) -> InventoryError:
        if self.kind == "env":
            return InventoryError(f"secret: environment variable {self.source} {what}")
        if self.kind == "file":
            return InventoryError(f"secret: file {shown(self.source, 300)} {what}")
        # only the program, because an argument may be a secret
        return InventoryError(f"secret: command {shown(shlex.split(self.source)[0], 300)} {what}")

    def _from_file(self, path: Path) -> bytes:
        """Read the file. InventoryError unless it is a regular file that is ours, and that nobody else may access."""
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as error:
            raise self._refused(f"cannot be read: {error.strerror}; check the path, it is {path}") from None
        try:
            status = os.fstat(descriptor)
            if not stat.S_ISREG(status.st_mode):
                raise self._refused("is not a regular file; expected a file with the secret")
            mode = stat.S_IMODE(status.st_mode)
            if mode & 0o077:
                raise self._refused(
                    f"may be read by others (mode {mode:04o}); type: chmod 600 {shlex.quote(str(path))}"
                )
            if status.st_uid != os.geteuid():
                raise self._refused(f"belongs to user id {status.st_uid}, not to you ({os.geteuid()}); make it yours")
            return os.read(descriptor, MAX_SECRET + 1)
        finally:
            os.close(descriptor)

    def _from_command(self, base: Path) -> bytes:
        """Run the command in that folder, and return its output. InventoryError if it fails or takes too long."""
        deadline = LiveClock().deadline(COMMAND_SECONDS)
        try:
            ended = run_command(shlex.split(self.source), deadline, folder=base, children="leave", at_most=MAX_SECRET)
        except OSError as error:
            raise self._refused(
                f"cannot be started: {error.strerror}; check the command, it is run without a shell"
            ) from None
        if ended.status is None and len(ended.output) <= MAX_SECRET:
            raise self._refused(f"did not end within {COMMAND_SECONDS:g} s; run it by hand to see what it waits for")
        if status := ended.status:
            how = f"exit status {status}" if status > 0 else f"signal {-status}"
            raise self._refused(f"ended with {how}; run it by hand to see why (its output is not shown here)")
        return ended.output

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_plain_validator_function(
            lambda value: value if isinstance(value, SecretRef) else cls.parse(value),
            serialization=core_schema.plain_serializer_function_ser_schema(str),
        )

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        return {"type": "string", "pattern": "^(env|file|cmd):.+$"}

"""A node's own files, as far as we create any there. They are written whole, and synced before they are needed."""

import re
from typing import Protocol

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.shell import ShellLine, all_of, into, quote
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.ssh import CommandResult

_ROOM = re.compile(rb"([0-9]{1,18}) ([0-9]{1,9})\n")


class LineRunner(Protocol):
    """Runs a command line on the node."""

    def __call__(self, deadline: Deadline | None, line: ShellLine, input: bytes | None = None) -> CommandResult:
        """Run the line once, with that standard input."""


class Disk:
    """Files of a node, over SSH. ``look`` only reads, and returns any status; ``act`` expects status 0."""

    def __init__(self, name: str, look: LineRunner, act: LineRunner) -> None:
        self._name = name
        self._look = look
        self._act = act

    def write(self, path: str, content: str, deadline: Deadline) -> None:
        """Write a file for root alone that survives a power cut: sync a draft, then rename it."""
        folder, _, name = path.rpartition("/")
        draft = f"{folder}/.{name}.new"
        line = all_of(
            quote("umask", "077"),
            quote("mkdir", "-p", folder),
            into(quote("cat"), draft),
            quote("sync", draft),
            quote("mv", "-f", draft, path),
            quote("sync", folder),
        )
        with transcript.named(f"write {path}"):
            self._act(deadline, line, content.encode())

    def overwrite(self, path: str, content: str, deadline: Deadline) -> None:
        """Write the file in place, for file systems such as pmxcfs that neither sync nor rename as disks do."""
        self._act(deadline, into(quote("cat"), path), content.encode())

    def found(self, folder: str, name: str, content: str, deadline: Deadline) -> None:
        """Create the folder with this file in it, by one command. ProtocolError ("File exists") if it exists."""
        self._act(deadline, all_of(quote("mkdir", folder), into(quote("cat"), f"{folder}/{name}")), content.encode())

    def read(self, path: str, deadline: Deadline | None = None) -> str:
        """Return the file's content. ProtocolError if it doesn't exist."""
        with transcript.only_reads():
            return self._act(deadline, quote("cat", path)).stdout.decode(errors="replace")

    def names(self, folder: str, deadline: Deadline | None = None) -> list[str]:
        """Return the sorted names in that folder; empty if it doesn't exist.

        ProtocolError if the list contains invalid names, because they become parts of paths.
        """
        line = quote("ls", "-1", folder)
        result = self._look(deadline, line)
        if result.exit_status != 0 and b"No such file or directory" in result.stderr:
            return []
        if result.exit_status != 0:
            message = result.stderr.decode(errors="replace").strip()[:200]
            raise ProtocolError(f"node {self._name}: `{line}` ended with status {result.exit_status}: {message}")
        names = [name for name in result.stdout.decode(errors="replace").split("\n") if name]
        if strange := [name for name in names if "/" in name or "\0" in name or name in (".", "..")]:
            raise ProtocolError(
                f"node {self._name}: `{line}` lists {strange[0][:100]!r}, which isn't a valid file name"
            )
        return sorted(names)

    def room(self, folder: str, deadline: Deadline | None = None) -> int:
        """Return the bytes that root can still write there; 0 on a read-only file system (test(1), -w; stat(1), -f)."""
        line = all_of(quote("test", "-w", folder), quote("stat", "-f", "-c", "%f %S", folder))
        result = self._look(deadline, line)
        if result.exit_status == 1 and not result.stderr:
            return 0
        if (match := _ROOM.fullmatch(result.stdout)) is None:
            message = (result.stderr or result.stdout).decode(errors="replace").strip()[:200]
            raise ProtocolError(f"node {self._name}: `{line}` ended with status {result.exit_status}: {message}")
        return int(match[1]) * int(match[2])

    def remove(self, deadline: Deadline, *paths: str) -> None:
        """Delete these files or folders, so that they don't return after a power cut."""
        folders = dict.fromkeys(path.rpartition("/")[0] for path in paths)
        self._act(deadline, all_of(quote("rm", "-rf", "--", *paths), quote("sync", *folders)))

    def discard(self, path: str, deadline: Deadline) -> None:
        """Delete the path on a file system that doesn't sync as disks do (pmxcfs)."""
        self._act(deadline, quote("rm", "-rf", "--", path))

"""A scratch RBD image, and a small program on a node that writes to it and times each write.

The program uses python3-rbd, on which ceph-common depends. fio is rarely installed, and ``rbd bench`` prints no
percentiles. Its cache is off, so a write returns when all OSDs have committed it. Every five seconds it appends a line
of JSON to its log. It ends, and removes its image, when its lease file is gone or old, or when its time is over.

Proxmox VE takes only images named ``vm-N-…`` or ``base-N-…`` for volumes (pve-storage, RBDPlugin.pm, rbd_ls).
"""

import json
import re
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, UsageError
from pytest_pveha.handles import programs
from pytest_pveha.handles.json_reply import an_object
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ending_by, quote

NAME: Final = re.compile(r"pveha-[0-9a-f]{8}-ceph-load-[0-9]+")
"""The names of our images. Each has the id of its run."""

_NO_SUCH: Final = 2
"""Exit status of ``rbd`` if the pool or the image doesn't exist (ENOENT; seen on 16.2.15)."""

PROGRAM: Final = programs.text("ceph_load.py")


@dataclass(frozen=True, slots=True)
class WriteWindow:
    """The writes that returned between two moments of the node's monotonic clock (ns)."""

    since: int
    until: int
    took: tuple[tuple[int, int], ...]
    """Each duration in steps of 0.1 ms, with its number of writes."""
    hung: int
    """Writes that had been waiting for a second or longer at the end."""


@dataclass(frozen=True, slots=True)
class Logged:
    """A part of the program's log."""

    windows: tuple[WriteWindow, ...]
    errors: tuple[str, ...]
    ahead: int
    """Our monotonic clock minus the node's (ns). It may be too high by up to one round trip."""


class ScratchImage:
    """The image of that name, and its writer. The writer's files on a node are ``kept`` plus an ending."""

    def __init__(self, pool: str, name: str, kept: str) -> None:
        if not NAME.fullmatch(name):
            raise UsageError(f"{name[:60]!r} is not the name of a scratch image, so it is left alone")
        self.pool = pool
        self.name = name
        self.lease = f"{kept}.lease"
        """The path of a file on the node. The program that writes to the image ends when that file is removed."""
        self._kept = kept
        """The path, without an ending, of that program's files on the node."""

    def start(self, node: Node, deadline: Deadline, **load: float) -> None:
        """Create the image, and leave the writer running on the node.

        Args:
            load: ``size`` and ``block`` in bytes, ``rate``, ``depth``, and two times in seconds: the writer ends
                after ``seconds``, or earlier if nobody has read its log for ``lease``.
        """
        node.disk.write(self.lease, "", deadline)
        _run(node, deadline, "start", {"pool": self.pool, "image": self.name, "kept": self._kept, **load})

    def read(self, node: Node, skip: int, deadline: Deadline) -> Logged:
        """Return the writer's timings and errors after the first ``skip`` lines of its log.

        Reading renews the lease that keeps the writer running.
        """
        text, answered = _run(node, deadline, "read", {"kept": self._kept, "skip": skip})
        where = f"node {node.name}: the log of {self.name}"
        body = an_object(_json(text, where), where)
        rows = body.rows("lines")
        return Logged(
            windows=tuple(
                WriteWindow(
                    row.count("since"), row.count("until"), _took(row.values.get("took"), where), row.count("hung")
                )
                for row in rows
                if "error" not in row.values
            ),
            errors=tuple(row.word("error")[:200] for row in rows if "error" in row.values),
            ahead=answered - body.count("now"),  # our monotonic clock minus the node's (ns)
        )

    def exists(self, node: Node, deadline: Deadline) -> bool:
        """Return whether the pool lists the image."""
        names = _json(_rbd(node, deadline, "ls", f"--pool={self.pool}", "--format=json") or "[]", "`rbd ls`")
        if not isinstance(names, list):
            raise ProtocolError(f"node {node.name}: `rbd ls` printed no list")
        return self.name in names

    @property
    def removal(self) -> tuple[str, ...]:
        """The arguments of ``rbd`` that remove the image. It refuses while the writer has the image open."""
        return ("rm", "--no-progress", f"--pool={self.pool}", f"--image={self.name}")

    def remove(self, node: Node, deadline: Deadline) -> None:
        """Remove the image if it exists."""
        _rbd(node, deadline, *self.removal)


def check_tools(node: Node, pool: str, deadline: Deadline) -> None:
    """Raise ProtocolError unless the program can open that pool on the node. Changes nothing."""
    _run(node, deadline, "check", {"pool": pool, "kept": ""})


def _run(node: Node, deadline: Deadline, verb: str, job: dict[str, Any]) -> tuple[str, int]:
    """Return what the program printed, and when its answer came (mono ns)."""
    line = quote(*ending_by(deadline), "python3", "-I", "-", verb, json.dumps(job))
    result = node.ssh.run(line, deadline=deadline, acts=verb == "start", input=PROGRAM.encode())
    if result.exit_status != 0:
        errors = " ".join(result.stderr.decode(errors="replace").split())[:200]
        raise ProtocolError(f"node {node.name}: the load's program ended with status {result.exit_status}: {errors}")
    return result.stdout.decode(errors="replace"), result.answered_at.mono


def _rbd(node: Node, deadline: Deadline, *words: str) -> str:
    """Return what ``rbd`` printed; nothing if the pool or the image doesn't exist."""
    result = node.ssh.run(quote(*ending_by(deadline), "rbd", *words), deadline=deadline, acts=words[0] != "ls")
    errors = " ".join(result.stderr.decode(errors="replace").split())[-200:]
    if result.exit_status == _NO_SUCH and re.search(r"rbd: (error opening pool|delete error)", errors):
        return ""
    if result.exit_status != 0:
        raise ProtocolError(f"node {node.name}: `rbd {words[0]}` ended with status {result.exit_status}: {errors}")
    return result.stdout.decode(errors="replace")


def _json(text: str, where: str) -> Any:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        raise ProtocolError(f"{where} is no JSON: {text[:60]!r}") from None


def _took(pairs: Any, where: str) -> tuple[tuple[int, int], ...]:
    try:
        return tuple((int(steps), int(count)) for steps, count in pairs)
    except TypeError, ValueError, OverflowError:
        raise ProtocolError(f"{where} has durations that are no pairs of numbers") from None

"""Numbered writes in a guest that exists only for tests: a small program writes them there, and we read them back.

The program is POSIX sh with coreutils or busybox. About five times a second it appends a line to ``ledger`` in its own
folder, syncs it (fsync(2), by ``sync FILE``), and notes in the next line when the sync returned::

    NUMBER INCARNATION BEGUN WALL ACKNOWLEDGED HASH

``BEGUN`` is the guest's uptime when the write began. ``ACKNOWLEDGED`` is the uptime when the write *before* was synced,
or ``-`` if unknown. ``HASH`` is the SHA-256 of the previous hash, a space, and the line up to there. So each line
proves that the line before it is durable, and vouches for all lines before it. The incarnation is the kernel's boot id
and the start time of process 1 (proc(5)), because a container has its host's boot id.

The program ends when its lease expires, and then removes its folder, even if we are gone. If the guest was reset before
that, the next start there or ``pveha heal`` removes the folder.

Our own test guests have Perl. There ``programs/ledger.pl`` writes and reads the same ledger, and starts no programs.
"""

import hashlib
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline, Instant
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles import programs
from pytest_pveha.handles.guests.agent import CannotRun, Inside, ProgramResult

MARK: Final = "# pveha-ledger 1"
"""The program's first line."""

TAG: Final = "pveha-ledger-"
"""The name of our folder in a guest is this and the run's id."""

PAUSE: Final = 0.15
"""Seconds between two writes, in addition to their own duration."""

LEASE: Final = 900
"""Seconds that the writer keeps running when no run reads."""

PART: Final = 200_000
"""Bytes to read back at a time."""

VOLATILE: Final = frozenset({"tmpfs", "ramfs"})
"""File systems that lose their content at a boot."""

PROGRAM: Final = programs.text("ledger.sh")

_STATUS_LINE = re.compile(
    r"(?P<inc>[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}:[0-9]{1,19}) (?P<up>[0-9]{1,10}\.[0-9]{1,2}) "
    r"(?P<size>[0-9]{1,15}) (?P<word>[0-9a-zA-Z_/-]{1,64})\n"
)
_LINE = re.compile(
    r"(?P<number>[1-9][0-9]{0,17}) (?P<inc>[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}:[0-9]{1,19}) "
    r"(?P<begun>[0-9]{1,10}\.[0-9]{2}) (?P<wall>[0-9]{1,12}) (?P<ack>-|[0-9]{1,10}\.[0-9]{2}) (?P<hash>[0-9a-f]{64})"
)

CENTI: Final = 10_000_000
"""Nanoseconds in a step of /proc/uptime, the unit of all times that the guest reports."""


class ProgramFailed(ProtocolError):
    """The program ran in the guest and failed there, as it does if it can't write."""


class NoShell(CannotRun):
    """The guest runs Windows, so the program has never run there."""

    def __init__(self, sid: str) -> None:
        super().__init__(
            f"{sid} runs Windows, where canaries aren't available; remove its `canary: true`, and declare a small "
            f"Linux guest on the same storage"
        )


@dataclass(frozen=True, slots=True)
class WriterStatus:
    """The program's status line, and our moments before and after it. ``uptime`` is the guest's, in ns."""

    incarnation: str
    uptime: int
    size: int
    word: str
    asked_at: Instant
    answered_at: Instant


class Write(NamedTuple):
    """A line of the ledger. Its times are the guest's uptime in ns, up to 10 ms too low."""

    number: int
    incarnation: str
    begun: int
    wall: int
    before: int | None
    """When the write before it was synced."""
    hash: str
    linked: bool
    """Whether its hash follows from the line before it."""
    end: int
    """Bytes of the ledger up to the end of this line."""


class Canary:
    """The program in a guest, while the guest is where ``inside`` asks. ``run`` is the run's id, eight hex digits."""

    def __init__(self, inside: Inside, folder: str, run: str) -> None:
        self._inside = inside
        self._folder = folder
        self._tag = f"{TAG}{run}"

    def start(self, deadline: Deadline) -> WriterStatus:
        """Start the program that appends numbered writes to a file in the guest, and return its status.

        The status's ``word`` is the type of that file's file system. Raises ProtocolError if that loses its content at
        a boot, or if the program can't run there.
        """
        # it writes every ``PAUSE`` seconds, and ends if nobody has read for ``LEASE`` seconds
        status, _ = self._run(deadline, "start", str(LEASE), str(PAUSE))
        if status.word in VOLATILE:
            self.stop(deadline)
            raise ProtocolError(
                f"{self._inside.sid}: {self._folder} is on {status.word}, which loses its content at a boot; name a "
                f"folder on its disk: guests.canary_folder"
            )
        return status

    def tail(self, deadline: Deadline, offset: int, count: int = PART) -> tuple[WriterStatus, str]:
        """Return the ledger from that byte on, at most ``count`` bytes. ``word`` is ``writing`` while the writer runs.

        Also renews the writer's lease. Bytes that can't be part of a line are returned as ``?``.
        """
        return self._run(deadline, "tail", str(offset), str(count), str(LEASE))

    def digest(self, deadline: Deadline, size: int) -> WriterStatus:
        """Return, as ``word``, the SHA-256 of the ledger's first ``size`` bytes, with replacements as in ``tail``."""
        return self._run(deadline, "digest", str(size))[0]

    def stop(self, deadline: Deadline) -> None:
        """Stop the writer and remove its folder from the guest."""
        with suppress(NoShell):
            self._run(deadline, "stop")

    def _run(self, deadline: Deadline, verb: str, *words: str) -> tuple[WriterStatus, str]:
        """Run a subcommand of our script that writes and reads the canary's file (the ledger) in the guest.

        Returns its parsed status line and the rest of its output.
        """
        call = ("/bin/sh", "-s", "--", verb, self._folder, self._tag, *words)
        try:
            ran = self._inside.run(deadline, *call, input=PROGRAM, reads=verb in ("tail", "digest"))
        except CannotRun:
            if self._inside.is_windows(deadline):
                raise NoShell(self._inside.sid) from None
            raise
        status, rest = said(self._inside.sid, ran)
        if ran.status != 0:
            raise ProgramFailed(
                f"{self._inside.sid}: the ledger's program ended with {ran.status} ({verb}): {ran.err.strip()[:200]}"
            )
        return status, rest


def sweep(inside: Inside, folder: str, deadline: Deadline) -> None:
    """Remove the ledgers of all runs from the guest."""
    Canary(inside, folder, "all").stop(deadline)


def said(sid: str, ran: ProgramResult) -> tuple[WriterStatus, str]:
    """Split the program's output into its status line and the rest. ProgramFailed if that line is missing."""
    line = _STATUS_LINE.match(ran.out)
    if line is None:
        shown = (ran.out or ran.err).strip()[:200]
        raise ProgramFailed(f"{sid}: the ledger's program ended with {ran.status} and said {shown!r}")
    status = WriterStatus(
        line["inc"], nanoseconds(line["up"]), int(line["size"]), line["word"], ran.asked_at, ran.answered_at
    )
    return status, ran.out[line.end() :]


def parse(text: str, offset: int = 0, before: str = "0") -> list[Write]:
    """Parse a part of the ledger, the file in which a canary guest logs numbered writes in a hash chain.

    The part begins at byte ``offset``, after the line whose hash is ``before``. Torn or foreign lines are left out, and
    so is a last line without its end. A write is ``linked`` if its hash follows from the line before, so that none is
    missing between them.
    """
    writes = []
    for row in text.split("\n")[:-1]:
        offset += len(row.encode()) + 1
        match = _LINE.fullmatch(row)
        if match is None:
            continue
        # ``incarnation`` names the guest's boot; ``begun`` is its uptime at this write, and ``ack`` its uptime when the
        # write before was synced
        number, incarnation, begun, wall, ack, line_hash = match.groups()
        body = row.rpartition(" ")[0]
        linked = hashlib.sha256(f"{before} {body}".encode()).hexdigest() == line_hash
        synced = None if ack == "-" else nanoseconds(ack)
        writes.append(Write(int(number), incarnation, nanoseconds(begun), int(wall), synced, line_hash, linked, offset))
        before = line_hash
    return writes


def nanoseconds(text: str) -> int:
    """Convert seconds with two decimals, as in /proc/uptime, to exact nanoseconds."""
    whole, _, part = text.partition(".")
    return int(whole + part.ljust(2, "0")) * CENTI

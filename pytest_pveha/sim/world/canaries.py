"""What a small program writes inside guests. It is computed when someone reads it; no write is an event.

The program itself doesn't run here; a contract test shows that a guest can run it. What it would have written follows
from when the guest lived, when its storage hung, and which writes a failover lost.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from operator import itemgetter
from typing import Final
from uuid import NAMESPACE_OID, uuid5

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world import frames, guest_programs, guest_shell
from pytest_pveha.sim.world.model import Guest, GuestProcess
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.storages import Stall, Storages

MARK: Final = "# pveha-ledger 1"
"""The program's first line."""

TAKES: Final = (20_000_000, 30_000_000)
"""How long the writes take, one after the other (ns)."""
_CENTI: Final = 10_000_000
_LONG_AGO: Final = 1_000_000_000
"""When a node began (ticks): before the site's time did."""


@dataclass(slots=True)
class CanaryLine:
    """One line in a guest's file."""

    text: str
    begun: int
    acknowledged: int | None
    """None while its write hangs."""


@dataclass(slots=True)
class CanaryWriter:
    """The running program."""

    process: GuestProcess
    incarnation: str
    pause: int
    until: int
    """The end of its lease."""
    next: int
    number: int
    hash: str
    acknowledged: str = "-"
    begin: str = "\n"
    hanging: CanaryLine | None = None
    ended: int | None = None
    clean: bool = False
    count: int = 0


@dataclass(slots=True)
class CanaryFolder:
    """The program's folder in one guest."""

    tag: str
    created: int
    rows: list[CanaryLine] = field(default_factory=list)
    writers: list[CanaryWriter] = field(default_factory=list)
    hidden: int = 0
    """How many losses of the storage were already taken off."""
    read: int = 0
    """How many bytes a reader has got for sure, because it has asked for those after them."""
    size: int = 0
    """The bytes of all rows."""

    def append(self, row: CanaryLine) -> None:
        self.rows.append(row)
        self.size += len(row.text)

    def keep_only(self, rows: list[CanaryLine]) -> None:
        self.rows, self.size = rows, sum(len(row.text) for row in rows)

    def text_from(self, offset: int) -> str:
        """Return the file from that byte on. Readers follow its end, so this reads the rows from there."""
        texts = []
        begins_at = self.size
        for row in reversed(self.rows):
            if begins_at <= offset:
                break
            texts.append(row.text)
            begins_at -= len(row.text)
        return "".join(reversed(texts))[offset - begins_at :]


class Canaries:
    """The programs that write in the guests of one world."""

    def __init__(self, world: Core, storages: Storages, senders: frames.Frames) -> None:
        self._world = world
        self._storages = storages
        self._senders = senders
        self._shells = guest_shell.GuestShells(world, storages)
        self._disks: dict[int, CanaryFolder] = {}
        self._results: dict[tuple[int, int], tuple[int, str, str]] = {}
        self._pid = 700

    # guests' lives

    def moved(self, guest: Guest, old: GuestProcess, new: GuestProcess) -> None:
        """Let the program go on in the guest's new process."""
        for writer in self._writers(guest):
            if writer.process is old:
                writer.process = new

    def ended(self, guest: Guest, process: GuestProcess, *, clean: bool) -> None:
        """End the programs in that process of the guest."""
        if not clean:
            self._shells.crashed(guest)
        for writer in self._writers(guest):
            if writer.process is process and writer.ended is None:
                self._grow(guest)
                writer.ended = self._world.timeline.now
                writer.clean = clean

    # programs in guests

    def start(self, guest: Guest, process: GuestProcess, words: Sequence[str], given: str) -> int:
        """Start a program in the guest; return its process id there."""
        self._pid += 1
        self._results[guest.vmid, self._pid] = self.run(guest, process, words, given)
        return self._pid

    def result(self, guest: Guest, pid: int) -> tuple[int, str, str] | None:
        """Return how a process ended, once; None if there is no such process."""
        return self._results.pop((guest.vmid, pid), None)

    def run(self, guest: Guest, process: GuestProcess, words: Sequence[str], given: str) -> tuple[int, str, str]:
        """Run a program in the guest; return its status, output and errors."""
        if list(words[:3]) == ["/bin/sh", "-s", "--"] and given.split("\n", 1)[0] == MARK:
            return self._program(guest, process, words[3:])
        if list(words[:2]) == ["perl", "-"] and given.startswith(frames.MARK):
            return self._senders.run(guest, process, words[2:])
        if words and words[0] in guest_programs.installed(self._world, guest):
            if words[0] == "/bin/sh" and any(guest_shell.MARK in word for word in words):
                return self._shells.run(guest, words[-1])
            return guest_programs.run(self._world, guest, words)
        return 127, "", f'lxc-attach: No such file or directory - Failed to exec "{words[0] if words else ""}"\n'

    def _program(self, guest: Guest, process: GuestProcess, words: Sequence[str]) -> tuple[int, str, str]:
        verb, folder, tag, *more = words
        self._grow(guest)
        if verb == "start" and (error := self._world.points.ask("guest_disk_error", "", guest)):
            return 4, "", f"mkdir: cannot create directory '{folder}/{tag}': {error}\n"
        disk = self._disks.get(guest.vmid)
        if disk is not None and disk.tag != tag and verb == "start" and not self._writing(disk, process):
            del self._disks[guest.vmid]  # from an earlier run, which no longer writes
            disk = None
        mine = disk if disk is not None and disk.tag == tag else None
        if verb == "start":
            self._begin(guest, process, mine, tag, int(more[0]), float(more[1]))
            return 0, self._told(guest, process, "ext2/ext3"), ""
        if verb == "tail":
            if mine is None:
                return 0, self._told(guest, process, "idle"), ""
            offset, count, lease = map(int, more)
            mine.read = offset
            for writer in mine.writers:
                if writer.process is process:
                    writer.until = self._world.timeline.now + lease * SECOND
            word = "writing" if self._writing(mine, process) else "idle"
            return 0, self._told(guest, process, word) + mine.text_from(offset)[:count], ""
        if verb == "digest":
            text = mine.text_from(0)[: int(more[0])] if mine else ""
            return 0, self._told(guest, process, hashlib.sha256(text.encode()).hexdigest()), ""
        if verb == "stop":
            if mine is not None or tag.endswith("-all"):
                self._disks.pop(guest.vmid, None)
            return 0, self._told(guest, process, "gone"), ""
        return 2, self._told(guest, process, "what"), ""

    def _told(self, guest: Guest, process: GuestProcess, word: str) -> str:
        disk = self._disks.get(guest.vmid)
        size = disk.size if disk else 0
        return f"{self._incarnation(guest, process)} {self._uptime(process)} {size} {word}\n"

    def _incarnation(self, guest: Guest, process: GuestProcess) -> str:
        """Return what tells the guest's lives apart: a VM's boot id, or a container's first process."""
        boot = _boot_id(f"{self._world.spec.seed}/{guest.vmid}/{process.booted_at}")
        return f"{boot}:{_LONG_AGO + process.booted_at // _CENTI if guest.kind == 'ct' else 2}"

    def _uptime(self, process: GuestProcess, at: int | None = None) -> str:
        now = self._world.timeline.now if at is None else at
        centi = max(0, now - process.booted_at) // _CENTI
        return f"{centi // 100}.{centi % 100:02d}"

    # the file

    def _writers(self, guest: Guest) -> list[CanaryWriter]:
        disk = self._disks.get(guest.vmid)
        return disk.writers if disk else []

    def _writing(self, disk: CanaryFolder, process: GuestProcess) -> bool:
        return any(writer.process is process and writer.ended is None for writer in disk.writers)

    def _begin(
        self, guest: Guest, process: GuestProcess, disk: CanaryFolder | None, tag: str, lease: int, pause: float
    ) -> None:
        now = self._world.timeline.now
        if disk is None:
            disk = self._disks[guest.vmid] = CanaryFolder(tag, now, hidden=len(self._storages.losses(guest)))
        if self._writing(disk, process):
            return
        last = disk.rows[-1].text.split() if disk.rows else ["0", "0"]
        every = round(pause * SECOND)
        disk.writers.append(
            CanaryWriter(
                process,
                self._incarnation(guest, process),
                every,
                now + lease * SECOND,
                now + every,
                int(last[0]),
                last[-1],
            )
        )

    def _grow(self, guest: Guest) -> None:
        """Write every line that is due by now, and remove what was lost."""
        disk = self._disks.get(guest.vmid)
        if disk is None:
            return
        now = self._world.timeline.now
        stalls = (*self._storages.stalls(guest), *self._storages.refusals(guest))
        while True:
            moments = [self._due(guest, writer, now, stalls) for writer in disk.writers]
            ready = [(at, index) for index, at in enumerate(moments) if at is not None]
            if not ready:
                break
            _, index = min(ready)
            self._write(guest, disk, disk.writers[index], stalls)
        for writer in disk.writers:
            if writer.ended is None and now >= writer.until:
                del self._disks[guest.vmid]  # its lease is over, so the program ended and removed its files
                return
        self._lose(guest, disk)

    def _due(self, guest: Guest, writer: CanaryWriter, now: int, stalls: Sequence[Stall]) -> int | None:
        """Return when the next line begins; None if that isn't before now."""
        if writer.hanging is not None:
            done = self._done(guest, writer, writer.hanging.begun, stalls)
            if done is None or done > now:
                return None
            self._acknowledge(writer, done)
        end = min(now, writer.until, now if writer.ended is None else writer.ended)
        return writer.next if writer.next < end else None

    def _write(self, guest: Guest, disk: CanaryFolder, writer: CanaryWriter, stalls: Sequence[Stall]) -> None:
        process = writer.process
        begun = writer.next
        wall = int(self._world.spec.epoch_utc + begun // SECOND)
        writer.number += 1
        body = f"{writer.number} {writer.incarnation} {self._uptime(process, begun)} {wall} {writer.acknowledged}"
        writer.hash = hashlib.sha256(f"{writer.hash} {body}".encode()).hexdigest()
        row = CanaryLine(f"{writer.begin}{body} {writer.hash}\n", begun, None)
        writer.begin = ""
        writer.count = writer.count + 1
        disk.append(row)
        writer.hanging = row
        done = self._done(guest, writer, begun, stalls)
        if done is not None and done <= self._world.timeline.now:
            self._acknowledge(writer, done)

    def _acknowledge(self, writer: CanaryWriter, done: int) -> None:
        assert writer.hanging is not None
        if writer.ended is None or done <= writer.ended:
            writer.hanging.acknowledged = done
        writer.hanging = None
        writer.acknowledged = self._uptime(writer.process, done)
        writer.next = done + writer.pause

    def _done(self, guest: Guest, writer: CanaryWriter, begun: int, stalls: Sequence[Stall]) -> int | None:
        """Return when a write that began then is acknowledged; None while it hangs."""
        if self._world.points.ask("guest_disk_error", "", guest):
            return None
        takes = TAKES[writer.count % len(TAKES)]
        takes = round(takes * self._world.points.ask("write_slowdown", 1.0, guest, writer.process))
        takes += round(self._storages.dragged(guest, begun) * SECOND)
        hung = self._world.points.ask("write_stalls", [*stalls], guest, writer.process)
        not_over = [(since, until) for since, until in hung if until is None or until > begun]
        done = begun + takes
        for since, until in sorted(not_over, key=itemgetter(0)):
            if since > done:
                continue
            if until is None or until > self._world.timeline.now:
                return None
            done = max(done, until + takes)
        return done

    def _lose(self, guest: Guest, disk: CanaryFolder) -> None:
        """Remove what never reached the disk, or isn't on this copy of it."""
        for writer in disk.writers:
            if writer.ended is not None and writer.hanging is not None:
                disk.keep_only([row for row in disk.rows if row is not writer.hanging])
                writer.hanging = None
        ended = [writer for writer in disk.writers if writer.ended is not None]
        for writer in ended:
            assert writer.ended is not None
            kept = writer.ended
            if not writer.clean:
                kept -= round(self._world.points.ask("forgotten_seconds", 0.0, guest) * SECOND)
            self._cut(guest, disk, kept, writer.ended, of=writer.incarnation)
        disk.writers = [writer for writer in disk.writers if writer.ended is None]
        losses = self._storages.losses(guest)
        for kept, started in losses[disk.hidden :]:
            self._cut(guest, disk, kept, started)
            disk.writers = [writer for writer in disk.writers if writer.process.started_at >= started]
            if disk.created > kept:
                self._disks.pop(guest.vmid, None)
        disk.hidden = len(losses)

    def _cut(self, guest: Guest, disk: CanaryFolder, kept: int, end: int, of: str = "") -> None:
        """Remove what was acknowledged after ``kept`` and begun before ``end``, and record that loss.

        Args:
            of: the incarnation that has died. Without it, the guest has started from a replica.
        """
        left = []
        lost = []
        read_back = []
        position = 0
        for row in disk.rows:
            position += len(row.text)
            is_safe = row.acknowledged is not None and row.acknowledged <= kept
            if is_safe or row.begun >= end or (of and f" {of} " not in row.text):
                left.append(row)
            elif row.acknowledged is not None:
                lost.append(row.acknowledged)
                if position <= disk.read:
                    read_back.append(row.acknowledged)
        disk.keep_only(left)
        if lost:
            disk.read = 0
            earlier = [row.acknowledged for row in left if row.acknowledged is not None and row.begun < lost[0]]
            since = max(earlier, default=lost[0])
            facts = {"vmid": guest.vmid, "happened": end, "by_replica": not of}
            facts |= {"writes": len(lost), "span": lost[-1] - since}
            facts |= {"read_writes": len(read_back), "read_span": max(read_back, default=since) - since}
            self._world.truth("ledger_cut", facts)


@lru_cache(maxsize=1024)
def _boot_id(name: str) -> str:
    return str(uuid5(NAMESPACE_OID, name))

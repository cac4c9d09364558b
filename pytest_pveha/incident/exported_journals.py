"""Read exported journals line by line, however they were compressed, encoded or pasted."""

import bz2
import codecs
import gzip
import io
import lzma
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from compression import zstd
from contextlib import ExitStack
from functools import lru_cache
from itertools import islice, pairwise
from pathlib import Path
from typing import Any

from pytest_pveha.base.errors import UsageError
from pytest_pveha.incident.boots import Boot, NodeLogs, joined
from pytest_pveha.incident.formats import LONGEST, NEW_BOOT, LogEntry, Parser
from pytest_pveha.incident.patterns import MARK
from pytest_pveha.incident.unrelated_errors import LISTED

_EXPORT = "journalctl --since yesterday -o json > NODE.json"
_PACKED: dict[bytes, Callable[[Any], Any]] = {
    b"\x1f\x8b": gzip.open,
    b"\xfd7zXZ": lzma.open,
    b"BZh": bz2.open,
    b"\x28\xb5\x2f\xfd": zstd.open,
}
_DAMAGED = (
    OSError,
    EOFError,
    RuntimeError,
    lzma.LZMAError,
    zlib.error,
    zstd.ZstdError,
    zipfile.BadZipFile,
    tarfile.TarError,
)
_FIRST_WORDS = ("[    0.000000] ", "Command line: ")
_ENDINGS = ("gone-down", "watchdog-expired", "daemon-ended")
_ORDER_SAMPLE = 300
"""How many entries tell in which order a file is."""
_MOSTLY = 0.8
LARGEST_GIB = 2
"""The most that is read of one file, after unpacking it."""


class _SizeLimit:
    """Refuses a file that is too large: at once, or while reading if it is packed or a pipe."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._left = LARGEST_GIB * 2**30
        if path.stat().st_size > self._left:
            raise self._refusal()

    def lines(self, text: io.TextIOWrapper) -> Iterator[str]:
        while line := text.readline(LONGEST):
            self._left -= len(line)
            if self._left < 0:
                raise self._refusal()
            yield line

    def _refusal(self) -> UsageError:
        return UsageError(f"{self._path}: has more than {LARGEST_GIB} GiB; export a shorter time: {_EXPORT}")


def read_files(paths: Sequence[Path], now: float) -> NodeLogs:
    """Return the journals in these files. UsageError if one can't be read, or has no line of a journal."""
    parts: list[Boot] = []
    notes: list[str] = []
    undated: list[str] = []
    cut_by_pager = 0
    for path in paths:
        parser = Parser(now)
        parts_before = len(parts)
        try:
            limit = _SizeLimit(path)
            for name, text in _texts(path):
                lines = limit.lines(text)
                for part in _boots(_refuse_reversed(parser.entries(lines), path), name.partition(".")[0]):
                    parts.append(part)  # a damaged file keeps what was read
        except _DAMAGED as error:
            why = getattr(error, "strerror", None) or error
            if len(parts) == parts_before:
                raise UsageError(f"{path}: cannot be read: {why}") from None
            notes.append(f"{path.name} is damaged, so only its beginning was read: {why}.")
        if len(parts) == parts_before:
            raise UsageError(
                f"{path}: has no log line whose date and program can be read; type on each node: {_EXPORT}"
            )
        # bad news whose date or program can't be read
        undated += [text for kind, text in parser.without_date.items() if kind in LISTED]
        cut_by_pager += parser.cut
        notes += _parser_notes(parser, path)
    return NodeLogs(joined(parts), list(dict.fromkeys(notes)), undated=undated, cut=cut_by_pager)


def _parser_notes(parser: Parser, path: Path) -> Iterator[str]:
    """Warn about log lines that are truncated, that we skipped, or whose date is incomplete."""
    if parser.cut:
        yield (
            f'{parser.cut} lines of {path.name} end in ">", because a pager has cut them. An outage may be missing '
            f"or incomplete. Write the journal to a file instead: {_EXPORT}"
        )
    if parser.unread:
        yield f"Lines of {path.name} that aren't log lines were skipped: {parser.unread}."
    if parser.undated:
        yield "Lines without a time zone or year were read as this machine's (TZ), in the last 12 months."


def _texts(path: Path) -> Iterator[tuple[str, io.TextIOWrapper]]:
    """Yield the file's name and text, or those of each file in an archive."""
    with ExitStack() as stack:
        stream: Any = stack.enter_context(path.open("rb"))
        head = stream.peek(8)
        if head.startswith(b"LPKSHHRH"):
            raise UsageError(f"{path}: is journald's own file; export it: journalctl --file FILE -o json > NODE.json")
        if head.startswith(b"PK\x03\x04"):
            archive = stack.enter_context(zipfile.ZipFile(stream))
            yield from ((Path(name).name, _decoded(archive.open(name))) for name in archive.namelist())
            return
        stream = _unpacked(stream)
        if stream.peek(512)[257:262] == b"ustar":
            tar = stack.enter_context(tarfile.open(fileobj=stream, mode="r|"))
            for member in tar:
                if member.isfile():
                    yield Path(member.name).name, _decoded(tar.extractfile(member))
        else:
            yield path.name, _decoded(stream)


def _unpacked(stream: Any) -> Any:
    return next((unpack(stream) for magic, unpack in _PACKED.items() if stream.peek(8).startswith(magic)), stream)


def _decoded(packed: Any) -> io.TextIOWrapper:
    stream = _unpacked(packed)
    stream.seekable = lambda: False  # a member of a streamed tar can't answer that
    wide = stream.peek(2).startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))  # PowerShell's `>`
    return io.TextIOWrapper(stream, encoding="utf-16" if wide else "utf-8-sig", errors="replace")


def _refuse_reversed(entries: Iterator[LogEntry], path: Path) -> Iterator[LogEntry]:
    """Yield the entries unchanged. UsageError if the time mostly runs backwards among the first ones."""
    sample = []
    for entry in islice(entries, _ORDER_SAMPLE):
        sample.append(entry)
        yield entry
    steps = [after.at - before.at for before, after in pairwise(sample) if before.host == after.host]
    backwards = sum(step < 0 for step in steps)
    forwards = sum(step > 0 for step in steps)
    if backwards > max(2, _MOSTLY * (backwards + forwards)):
        raise UsageError(f"{path}: has its newest line first; export it without --reverse: {_EXPORT}")
    yield from entries


def _boots(entries: Iterable[LogEntry], name: str) -> Iterator[Boot]:
    """Sort the entries into boots. Yield each at its first line, and fill it later. ``name`` is the default node.

    An entry is ``marked`` if journalctl's line "-- Boot --" stands before it.
    """
    current: dict[str, Boot] = {}  # node → the boot of its latest entry
    by_id: dict[str, Boot] = {}
    for at, host, boot_id, marked, unit, text in entries:
        node = _node(host) or name
        boot = by_id.get(boot_id) if boot_id else current.get(node)
        starts_new_boot = not boot_id and (marked or _begins_boot(boot, at, unit, text))
        if marked and (ended := current.get(node)) and at <= ended.first:  # the clock went back, so note the reboot
            ended.add(ended.last, MARK, NEW_BOOT)
        if boot is None or starts_new_boot:
            boot = by_id[boot_id] = Boot(node, boot_id, starts_new_boot or marked)
            yield boot
        elif boot.node in (name, "localhost") and host:  # its first lines had no name yet
            boot.node = node
        current[node] = boot
        boot.add(at, unit, text)


@lru_cache(maxsize=64)
def _node(host: str) -> str:
    """Return the name without its domain. A syslog server may write an address instead."""
    name = host.partition(".")[0]
    return host if name.isdigit() else name


def _begins_boot(boot: Boot | None, at: float, unit: str, text: str) -> bool:
    """Return whether a line shows a new boot that journalctl hasn't marked, as in syslog's files or with --quiet."""
    if unit == "kernel" and ("Linux version " in text[:32] or text.startswith(_FIRST_WORDS)):
        # one start has several such lines within seconds
        return boot is None or not boot.fresh or abs(at - boot.first) > 10
    if boot and unit == "systemd-journald" and text.startswith("Journal started"):  # an update restarts it, too
        # so it counts only if the lines just before show the end of the boot
        return any(event.at > boot.last - 20 for event in boot.of(*_ENDINGS))
    return False

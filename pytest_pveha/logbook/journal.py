"""The journal of a run: an append-only file in which every line names the digest of the line before.

A line is one JSON object in canonical form (sorted keys, no spaces, UTF-8)::

    {"data":{…},"kind":"…","mono":ns,"prev":"…","schema":1,"seq":0,"sum":"…","test":null,"utc":"…Z"}

``prev`` is the SHA-256 of the whole previous line without its newline (64 zeros in the first line). ``sum`` is the
SHA-256 of this line as it would be without ``sum``: it guards the last line, which no later line does yet.
Fields and kinds: contributing/journal.md.
"""

import contextlib
import fcntl
import json
import logging
import os
import re
import threading
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from io import BytesIO
from pathlib import Path
from types import TracebackType
from typing import Any, BinaryIO, Final, NoReturn

from pydantic_core import from_json

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import EvidenceError, SiteBusy, Unrecorded
from pytest_pveha.base.whole_files import LARGEST, sync_folder
from pytest_pveha.logbook import upgrade
from pytest_pveha.logbook.kinds import KINDS, LineData, Note, RunOpen
from pytest_pveha.logbook.kinds import Write as Write
from pytest_pveha.logbook.line import Line as Line
from pytest_pveha.logbook.line import canonical_json as canonical_json
from pytest_pveha.logbook.line import digest as digest
from pytest_pveha.logbook.line import with_sum
from pytest_pveha.logbook.rules_version import RULES

log = logging.getLogger(__name__)

SCHEMA: Final = 1
FIRST: Final = "0" * 64
"""``prev`` of the first line."""


_KEYS: Final = frozenset({"data", "kind", "mono", "prev", "schema", "seq", "sum", "test", "utc"})
_HEX: Final = re.compile(r"[0-9a-f]{64}\Z", re.ASCII)

_UTC: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z\Z", re.ASCII)
_verified: Final[deque[tuple[str, str]]] = deque(maxlen=16)
"""The first ``prev`` and the digest of the journals that were verified last. A run's end reads its own five times."""


def of_kind[D: LineData](lines: Iterable[Line], model: type[D]) -> Iterator[tuple[Line, D]]:
    """Yield each line of the model's kind, together with the readable part of the line's data."""
    for line in lines:
        if line.kind == model.KIND:
            yield line, model.from_json(line.data)


class Journal:
    """Writes a journal. Thread-safe. A lock on the file keeps out a second writer.

    When ``write`` returns, lines of control kinds have reached the disk.
    """

    def __init__(self, path: Path, clock: Clock, *, by: str | None = None) -> None:
        """Create the journal. Raises EvidenceError if the file exists."""
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        except FileExistsError:
            raise EvidenceError(
                f"{path}: there is a journal already, and a run never overwrites another one's"
            ) from None
        except OSError as error:
            raise Unrecorded(f"{path}: cannot create the journal: {error.strerror}") from error
        self._take_file(path, clock, by, descriptor)
        sync_folder(path.parent)

    def _take_file(self, path: Path, clock: Clock, by: str | None, descriptor: int) -> None:
        """Initialise the writer for an open file, and lock the file. Raises SiteBusy if there is another writer."""
        self.path = path
        self.by = by  # the writer's name, which each line gets
        self._clock = clock
        self._lock = threading.RLock()
        self._descriptor: int | None = descriptor
        self._size = 0  # bytes of the complete lines
        self._last: Line | None = None
        self._prev = FIRST  # the last line's hash, which the next line holds
        self._mono_offset = 0  # ns added to the clock, so that a reboot doesn't set the times back
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self.close()
            raise SiteBusy(f"{path}: another process is writing this journal; wait until it has ended") from None
        except OSError as error:  # a file system without locks: the site's own lease still holds
            log.warning("%s: cannot be locked here (%s)", path, error.strerror)

    @classmethod
    def reopen(cls, path: Path, clock: Clock, *, by: str | None = None, after: Line | None = None) -> Journal:
        """Verify the journal of an earlier process and open it for further lines.

        A killed writer may have left half a line. That fragment is moved to ``<name>.torn-N``, and a note says so.

        Args:
            after: the last line of another file, whose chain this one continues.
        """
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC)
        except OSError as error:
            raise EvidenceError(f"{path}: cannot open the journal: {error.strerror}") from error
        journal = cls.__new__(cls)
        journal._take_file(path, clock, by, descriptor)
        try:
            journal._resume(after)
        except BaseException:
            journal.close()
            raise
        return journal

    def _resume(self, after: Line | None) -> None:
        """Verify the existing lines, and continue their chain and their clock. Each repair gets a note."""
        whole, torn = _split_tail(_read_bytes(self.path))
        lines = _parse_chain(self.path, whole, after)
        self._size = len(whole)
        self._last = lines[-1] if lines else after
        self._prev = _prev_after(self._last)

        notes = []
        if torn:
            file_name = self._remove_torn_line(torn)
            notes.append(f"the last line was incomplete ({len(torn)} bytes) and was moved to {file_name}")
        self._mono_offset = self._offset_after_reboot()
        if self._mono_offset:
            notes.append(
                "the monotonic clock started again, since this machine was restarted; times continue by the UTC clock"
            )
        for text in notes:
            Note(text).write_to(self.write)

    def _offset_after_reboot(self) -> int:
        """Return the nanoseconds to add to the monotonic clock if a reboot has set that clock back; otherwise 0.

        The journal's times then continue from the last line, by the time that has passed in UTC.
        """
        if self._last is None:
            return 0
        now = self._clock.now()
        if now.mono >= self._last.mono:
            return 0
        elapsed = max(0, now.utc - _utc_ns(self._last.utc))
        return self._last.mono + elapsed - now.mono

    def _remove_torn_line(self, torn: bytes) -> str:
        """Move the incomplete last line from the journal to a new file, and return that file's name."""
        assert self._descriptor is not None
        try:
            file_name = self._set_aside(torn)
            os.ftruncate(self._descriptor, self._size)
            os.fsync(self._descriptor)
        except OSError as error:
            raise EvidenceError(
                f"{self.path}: its incomplete last line cannot be moved away: {error.strerror}"
            ) from error
        return file_name

    def _set_aside(self, torn: bytes) -> str:
        """Write the bytes to the first unused ``<name>.torn-N``, sync that file, and return the file's name."""
        number = 1
        while True:
            aside = self.path.with_name(f"{self.path.name}.torn-{number}")
            try:
                descriptor = os.open(aside, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
            except FileExistsError:
                number += 1
                continue
            with os.fdopen(descriptor, "wb") as file:
                file.write(torn)
                file.flush()
                os.fsync(file.fileno())
            sync_folder(self.path.parent)
            return aside.name

    def write(self, kind: str, data: Mapping[str, Any], test: str | None = None) -> Line:
        """Append a line, and return it. Kinds marked ``CONTROL``, such as a fault's plan, are synced to disk first.

        Raises EvidenceError for an unknown kind or a closed journal, and Unrecorded if the file can't be written.
        """
        if kind not in KINDS:
            raise EvidenceError(f"{self.path}: {kind!r} is not a kind of journal line")
        with self._lock:
            if self._descriptor is None:
                raise EvidenceError(f"{self.path}: the journal is closed; {kind} cannot be written")
            now = self._clock.now()
            seq = 0
            earliest_mono = 0
            if self._last is not None:
                seq = self._last.seq + 1
                earliest_mono = self._last.mono
            line = Line(
                schema=SCHEMA,
                seq=seq,
                prev=self._prev,
                mono=max(now.mono + self._mono_offset, earliest_mono),
                utc=now.iso(),
                kind=kind,
                test=test,
                data=self._line_data(kind, data),
            )
            encoded = line.encode()
            self._append(encoded + b"\n", sync=KINDS[kind].CONTROL)
            self._last = line
            self._prev = digest(encoded)
            return line

    def _line_data(self, kind: str, data: Mapping[str, Any]) -> dict[str, Any]:
        """Return a copy of the data, with the writer's name, and with the rules' version in the opening line.

        The copy goes through JSON, so that the caller can't change the line later, and tuples become lists.
        """
        marked = dict(data)
        if self.by is not None:
            marked["by"] = self.by
        if kind == RunOpen.KIND:
            marked["rules"] = RULES
        try:
            plain = _decoded(canonical_json(marked))  # it shares equal keys between lines, which saves memory
        except (TypeError, ValueError, RecursionError) as error:
            raise EvidenceError(f"{self.path}: {kind} has data that JSON cannot represent: {error}") from None
        assert isinstance(plain, dict)
        return plain

    def _append(self, content: bytes, *, sync: bool) -> None:
        """Append all the bytes. On failure, cut the file back to its old size, and raise Unrecorded."""
        assert self._descriptor is not None
        try:
            remaining = memoryview(content)
            while remaining:
                written = os.write(self._descriptor, remaining)
                remaining = remaining[written:]
            if sync:
                os.fsync(self._descriptor)
        except OSError as error:
            # half a line would make all later lines unreadable
            with contextlib.suppress(OSError):
                os.ftruncate(self._descriptor, self._size)
            raise Unrecorded(
                f"{self.path}: cannot write: {error.strerror}; a run does nothing that it cannot record"
            ) from error
        self._size += len(content)

    def close(self) -> None:
        """Sync the file to the disk and close it. Idempotent."""
        with self._lock:
            descriptor = self._descriptor
            self._descriptor = None
            if descriptor is None:
                return
            try:
                with contextlib.suppress(OSError):
                    os.fsync(descriptor)
            finally:
                os.close(descriptor)

    def __enter__(self) -> Journal:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def read(path: Path, *, tolerant_tail: bool = False, after: Line | None = None) -> list[Line]:
    """Return all lines in today's format, after verifying their form, schema, sequence, chain and order in time.

    Args:
        path: the journal.
        tolerant_tail: accept an empty journal, and leave out an incomplete last line: its writer may still be at work,
            or was killed.
        after: the last line of another file, whose chain this one continues.

    Raises:
        EvidenceError: ``file:line: what is wrong``. The file is empty or missing, or a line was changed.
    """
    return parse(path, _read_bytes(path), tolerant_tail=tolerant_tail, after=after)


def parse(path: Path, content: bytes, *, tolerant_tail: bool = False, after: Line | None = None) -> list[Line]:
    """Return a journal's verified lines from its bytes, or raise EvidenceError with ``path`` and the line number.

    ``tolerant_tail`` accepts an empty journal and drops an incomplete last line. ``after`` is the last line of another
    file, whose hash chain this one continues.
    """
    whole, torn = _split_tail(content)
    lines = _parse_chain(path, whole, after)
    if torn and not tolerant_tail:
        _refuse(path, len(lines) + 1, "the line is incomplete: its end is missing")
    if not lines and not tolerant_tail:
        _refuse(path, 1, "the journal is empty")
    return upgrade.journal(lines)


def verify(path: Path) -> None:
    """Verify the journal's complete lines as ``read`` does, without keeping them. Raises EvidenceError."""
    whole, _ = _split_tail(_read_bytes(path))
    deque(_verified_lines(path, whole, None), maxlen=0)


def read_unverified(path: Path) -> list[Line]:
    """Return the lines of a journal for which another process calls ``verify``. They count only if that passes."""
    whole, torn = _split_tail(_read_bytes(path))
    return read(path) if torn or not whole else upgrade.journal(_decoded_lines(whole))


def being_written(path: Path) -> bool:
    """Return whether a process holds the writer's lock on this file."""
    try:
        with path.open("rb") as journal:
            fcntl.flock(journal, fcntl.LOCK_SH | fcntl.LOCK_NB)  # closing it releases the lock
    except BlockingIOError:
        return True
    except OSError:  # a missing file, or a file system without locks
        return False
    return False


def _read_bytes(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            if os.fstat(file.fileno()).st_size > LARGEST:
                _check_form(path, file)
                file.seek(0)
            return file.read()
    except OSError as error:
        raise EvidenceError(f"{path}: cannot read the journal: {error.strerror}") from error


def _check_form(path: Path, file: BinaryIO) -> None:
    """Refuse a large file at the first line that can't be a journal's, before it fills the memory."""
    for number, line in enumerate(iter(lambda: file.readline(LARGEST), b""), start=1):
        is_torn_end = number > 1 and len(line) < LARGEST and not line.endswith(b"\n")
        if not is_torn_end and not (line.startswith(b'{"data":') and line.endswith(b"\n")):
            _refuse(path, number, "is not a journal line")


def _split_tail(content: bytes) -> tuple[bytes, bytes]:
    """Split the content into the complete lines and the bytes after the last newline."""
    end = content.rfind(b"\n") + 1
    return content[:end], content[end:]


def _parse_chain(path: Path, whole: bytes, last: Line | None) -> list[Line]:
    """Return the complete lines that follow ``last``. A process verifies the same bytes only once."""
    cache_key = _prev_after(last), digest(whole)
    if cache_key in _verified:
        return _decoded_lines(whole)
    lines = list(_verified_lines(path, whole, last))
    _verified.append(cache_key)
    return lines


def _prev_after(line: Line | None) -> str:
    return FIRST if line is None else digest(line.encode())


def _verified_lines(path: Path, whole: bytes, last: Line | None) -> Iterator[Line]:
    """Parse complete lines that follow ``last``, and verify their sequence, hash chain and order in time."""
    prev = _prev_after(last)
    for number, with_newline in enumerate(BytesIO(whole), start=1):
        encoded = with_newline[:-1]
        line = _parse_line(path, number, encoded)
        expected = 0 if last is None else last.seq + 1
        if line.seq != expected:
            _refuse(path, number, f"seq is {line.seq}, expected {expected}: lines are missing or out of order")
        if line.prev != prev:
            _refuse(path, number, "the chain is broken: the line before was changed")
        if last is not None and line.mono < last.mono:
            _refuse(path, number, "its time is before that of the line above")
        yield line
        last = line
        prev = digest(encoded)


def _decoded(encoded: bytes) -> Any:
    """Return the JSON's value. Pydantic's decoder is faster, but refuses deep nesting that the writer accepts."""
    try:
        return from_json(encoded, allow_inf_nan=False)
    except ValueError:
        return json.loads(encoded.decode("utf-8"), parse_constant=_reject_constant)


def _reject_constant(name: str) -> NoReturn:
    """Reject NaN and the infinities, which Python's decoder would otherwise accept."""
    raise ValueError(f"{name} is not JSON")


def _decoded_lines(whole: bytes) -> list[Line]:
    """Parse complete lines without any check."""
    lines = []
    for encoded in BytesIO(whole):
        value = _decoded(encoded)
        del value["sum"]
        lines.append(Line(**value))
    return lines


def _parse_line(path: Path, number: int, encoded: bytes) -> Line:
    """Parse the line with this number, and verify its keys, types, checksum and canonical form."""
    try:
        value = _decoded(encoded)
    except (ValueError, RecursionError) as error:
        _refuse(path, number, f"is not JSON: {error}")
    if not isinstance(value, dict) or value.keys() != _KEYS:
        _refuse(path, number, "does not have the keys of a journal line")
    if value["schema"] != SCHEMA or type(value["schema"]) is not int:
        _refuse(path, number, f"schema {value['schema']!r} is unknown; this version reads schema {SCHEMA}")
    invalid_key = _first_invalid_key(value)
    if invalid_key:
        _refuse(path, number, f"{invalid_key} has a value that no journal line has")
    checksum = value.pop("sum")
    try:
        canonical = canonical_json(value)
    except (ValueError, RecursionError) as error:
        _refuse(path, number, f"has no canonical form: {error}")
    if checksum != digest(canonical):
        _refuse(path, number, "the line was changed: it does not match its checksum")
    if encoded != with_sum(canonical, checksum):
        _refuse(path, number, "the line is not in canonical form")
    return Line(**value)


def _first_invalid_key(value: dict[str, Any]) -> str | None:
    """Return the first key with an invalid value; None if all are valid."""
    for key in ("seq", "mono"):
        if type(value[key]) is not int or value[key] < 0:
            return key
    if not (isinstance(value["prev"], str) and _HEX.match(value["prev"])):
        return "prev"
    if not (isinstance(value["utc"], str) and _is_utc(value["utc"])):
        return "utc"
    if not (isinstance(value["kind"], str) and value["kind"] in KINDS):
        return "kind"
    if not (value["test"] is None or isinstance(value["test"], str)):
        return "test"
    if not isinstance(value["data"], dict):
        return "data"
    return None


def _is_utc(text: str) -> bool:
    """Return whether the text has the journal's time format, and is a date that exists."""
    if not _UTC.match(text):
        return False
    try:
        datetime.fromisoformat(text)
    except ValueError:
        return False
    return True


def _utc_ns(text: str) -> int:
    """Convert a line's UTC time to epoch nanoseconds, without the rounding error of a float."""
    moment = datetime.fromisoformat(text)
    whole_seconds = int(moment.replace(microsecond=0).timestamp())
    return whole_seconds * 1_000_000_000 + moment.microsecond * 1000


def _refuse(path: Path, number: int, what: str) -> NoReturn:
    raise EvidenceError(f"{path}:{number}: {what}") from None

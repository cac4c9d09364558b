"""One line of the journal, and its bytes. ``journal.py`` describes the format."""

import hashlib
import json
from dataclasses import dataclass, field
from typing import Any, Final

_ENCODER: Final = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=False, allow_nan=False)


@dataclass(frozen=True, slots=True)
class Line:
    """One line of the journal."""

    schema: int
    seq: int
    prev: str
    mono: int
    utc: str
    kind: str
    test: str | None
    data: dict[str, Any]
    stored: dict[str, Any] | None = field(default=None, compare=False, repr=False)
    """The data as the file has it, if ``upgrade.journal`` has changed it."""

    @property
    def stored_data(self) -> dict[str, Any]:
        return self.data if self.stored is None else self.stored

    def encode(self) -> bytes:
        """Return the line's bytes in the file, with the checksum and without the newline."""
        plain = {
            "data": self.stored_data,
            "kind": self.kind,
            "mono": self.mono,
            "prev": self.prev,
            "schema": self.schema,
            "seq": self.seq,
            "test": self.test,
            "utc": self.utc,
        }
        encoded = canonical_json(plain)
        return with_sum(encoded, digest(encoded))


def canonical_json(value: object) -> bytes:
    """Return the value as JSON in UTF-8, with sorted keys and without spaces.

    A lone surrogate becomes ``?``: it stands for a byte of a node's output that was not UTF-8. NaN and infinities raise
    ValueError.
    """
    return _ENCODER.encode(value).encode("utf-8", "replace")


def with_sum(line: bytes, checksum: str) -> bytes:
    """Insert the key ``sum`` into an encoded line, at its sorted position before ``test``."""
    # the last such key is the line's own: ``data`` comes first, and quotes within strings are escaped
    head, key, tail = line.rpartition(b',"test":')
    return b"".join((head, b',"sum":"', checksum.encode(), b'"', key, tail))


def digest(line: bytes) -> str:
    """Return the SHA-256 of a line without its newline, in hexadecimal."""
    return hashlib.sha256(line).hexdigest()

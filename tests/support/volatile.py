"""The parts of a journal that may differ between two runs of the same seed, and the journal without them.

Everything else must be the same byte for byte. That includes times, since a simulated site has its own clock.
"""

import re
from collections.abc import Iterable
from typing import Any, Final

from pytest_pveha.logbook.journal import Line, canonical_json, of_kind
from pytest_pveha.logbook.kinds import RunOpen

VOLATILE_KEYS: Final = frozenset({
    "address", "addresses", "argv", "cwd", "earlier", "endpoint", "endpoints", "environment", "fingerprint",
    "fingerprints", "host", "inventory", "inventory_path", "operator", "pid", "platform", "port", "ports", "python",
    "run", "run_dir", "runtime_dir", "user", "volatile",
})  # fmt: skip
"""Data keys, at any depth, whose values depend on the machine, the moment or the person, not on what happened."""

VOLATILE_TEXT: Final = re.compile(r"\b127\.0\.0\.1:\d{1,5}\b")
"""Addresses in texts. A simulated site's servers listen on any free ports of this machine."""

_RUN_ID: Final = re.compile(r"[0-9a-f]{8}")


def canonical(lines: Iterable[Line]) -> bytes:
    """Return the journal's bytes without what differs between two simulated runs of the same seed.

    That is the hash chain, keys that depend on the machine or the person, port numbers and the run's id.
    """
    lines = list(lines)
    run_id = next((opened.run for _, opened in of_kind(lines, RunOpen)), "")
    volatile_texts = re.compile(
        f"{VOLATILE_TEXT.pattern}|{run_id}" if _RUN_ID.fullmatch(run_id) else VOLATILE_TEXT.pattern
    )
    kept = (
        {
            "data": _without(line.data, volatile_texts),
            "kind": line.kind,
            "mono": line.mono,
            "schema": line.schema,
            "seq": line.seq,
            "test": line.test,
            "utc": line.utc,
        }
        for line in lines
    )
    return b"".join(canonical_json(row) + b"\n" for row in kept)


def _without(value: Any, texts: re.Pattern[str]) -> Any:
    """Return a copy of the JSON value without volatile keys, and with placeholders for ports and the run's id."""
    if isinstance(value, dict):
        return {key: _without(item, texts) for key, item in value.items() if key not in VOLATILE_KEYS}
    if isinstance(value, list) and len(value) == 2 and value[0] == "127.0.0.1" and isinstance(value[1], int):
        return ["127.0.0.1", "*"]
    if isinstance(value, list):
        return [_without(item, texts) for item in value]
    if isinstance(value, str):
        return texts.sub(lambda match: "127.0.0.1:*" if ":" in match[0] else "RUN", value)
    return value

"""Read the data of ``make test-reference``, which lies beside the checkout. CONTRIBUTING.md says where to get it."""

import json
import os
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest

FOLDER = Path(os.environ.get("REFERENCE") or Path(__file__).resolve().parents[3] / "shared" / "reference")


@cache
def api_calls(name: str) -> dict[tuple[str, str], Any]:
    """Return what the REST schema in that file says of each method and path."""
    path = FOLDER / "api" / name
    if not path.is_file():
        pytest.fail(f"{path} is missing. CONTRIBUTING.md says where Proxmox publishes it.", pytrace=False)
    return parse_schema(path.read_text(encoding="utf-8"))


def parse_schema(text: str) -> dict[tuple[str, str], Any]:
    """Parse Proxmox's tree in a JavaScript assignment (pve-docs, extractapi.pl), or a JSON list of its calls."""
    entries, _ = json.JSONDecoder().raw_decode(text, text.index("["))
    return dict(_calls(entries))


def _calls(entries: list[dict[str, Any]]) -> Iterator[tuple[tuple[str, str], Any]]:
    for entry in entries:
        if "method" in entry:
            yield (entry["method"], entry["path"]), entry["info"]
            continue
        for method, info in entry.get("info", {}).items():
            yield (method, entry["path"]), info
        yield from _calls(entry.get("children", []))

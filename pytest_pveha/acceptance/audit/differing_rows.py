"""Names the rows in which two versions of acceptance.json differ."""

import json
from collections.abc import Iterator
from typing import Any, Final

from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.words import short

_NAMING_KEYS: Final = (
    *("id", "requirement", "sid", "guest", "node", "folder", "code", "test"),
    *("name", "objective", "fault", "change"),
)
"""The first of these keys that a row has names it."""
_ABSENT: Final = object()


def differences(sealed: Any, computed: Any, where: str = "") -> Iterator[str]:
    """Yield a sentence for each value that differs, with a path like ``completeness.requirements[pve2].state``."""
    if isinstance(sealed, dict) and isinstance(computed, dict):
        for key in computed | sealed:
            path = f"{where}.{key}" if where else key
            yield from differences(sealed.get(key, _ABSENT), computed.get(key, _ABSENT), path)
    elif isinstance(sealed, list) and isinstance(computed, list) and _are_rows([*sealed, *computed]):
        sealed_rows = _by_name(sealed)
        computed_rows = _by_name(computed)
        for name in computed_rows | sealed_rows:
            yield from differences(sealed_rows.get(name, _ABSENT), computed_rows.get(name, _ABSENT), f"{where}[{name}]")
        if sealed_rows.keys() == computed_rows.keys() and list(sealed_rows) != list(computed_rows):
            yield f"{where} has its rows in another order"
    elif sealed is _ABSENT:
        yield f"{where} is missing"
    elif computed is _ABSENT:
        yield f"{where} is there, but the runs don't give it"
    elif json.dumps(sealed) != json.dumps(computed):  # in Python, true equals 1
        yield f"{where or 'it'} is {_shown(sealed)}, but the runs give {_shown(computed)}"


def _are_rows(values: list[Any]) -> bool:
    return all(isinstance(value, dict) for value in values)


def _by_name(rows: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return the rows by their names. A row without a name of its own gets its number among its like."""
    named = {}
    for name, group in grouped(rows, _name_of).items():
        for number, row in enumerate(group, 1):
            named[name if number == 1 else f"{name} #{number}"] = row
    return named


def _name_of(row: dict[str, Any]) -> str:
    return next((row[key] for key in _NAMING_KEYS if row.get(key) and isinstance(row[key], str)), "row")


def _shown(value: object) -> str:
    return short(json.dumps(value, ensure_ascii=False))

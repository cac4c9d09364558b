"""Typed access to JSON replies.

A site under stress, a proxy or a newer version may send anything. A value of the wrong type raises a ProtocolError that
names the request and the place, and never counts as an answer.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.base.errors import ProtocolError

_NEEDED: Final = "\0needed"
_NAME: Final = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9.-]{0,251}[A-Za-z0-9])?")
_LARGEST: Final = 1 << 63
_TRUTHS: Final = {"1": True, "true": True, "0": False, "": False, "false": False}
"""PVE's booleans: 0 and 1, sometimes as text.

Perl's false is an empty text (``quorum.quorate`` is "1" or "", recorded on 9.1.9).
"""


@dataclass(slots=True)  # a frozen one takes three times as long to make, and polled lists have hundreds of rows
class JsonObject:
    """An object in a reply, and its place there: ``GET /cluster/status [2]``."""

    where: str
    values: Mapping[str, Any]

    def word(self, key: str, default: str = _NEEDED) -> str:
        """Return the text under that key. Accepts whole numbers, because PVE writes ids as either."""
        value = self._value(key, default)
        if isinstance(value, str):
            return value
        if type(value) is int:
            return str(value)
        raise self._wrong(key, "a text", value)

    def name(self, key: str) -> str:
        """Return the host name under that key. It is checked because node names become parts of paths and messages."""
        value = self.word(key)
        if not _NAME.fullmatch(value):
            raise self._wrong(key, "a host name", value)
        return value

    def count(self, key: str, default: int | None = None) -> int:
        """Return the whole number under that key, at least 0. Accepts digits as text."""
        value = self._value(key, _NEEDED if default is None else default)
        if type(value) is int and 0 <= value < _LARGEST:
            return value
        digits = isinstance(value, str) and value.isascii() and value.isdigit() and len(value) <= 19
        whole = type(value) is int or (isinstance(value, float) and value.is_integer())
        number = int(value) if digits or whole else None
        if number is None or not 0 <= number < _LARGEST:
            raise self._wrong(key, "a whole number, not negative", value)
        return number

    def number(self, key: str, default: float | None = None) -> float:
        """Return the finite number under that key, at least 0."""
        value = self._value(key, _NEEDED if default is None else default)
        if type(value) not in (int, float) or not 0 <= value < _LARGEST:
            raise self._wrong(key, "a number, not negative", value)
        return float(value)

    def id(self, key: str) -> int:
        """Return the whole number under that key. It may be negative, as CRUSH's bucket ids are."""
        value = self._value(key, _NEEDED)
        if type(value) is not int or abs(value) >= _LARGEST:
            raise self._wrong(key, "a whole number", value)
        return value

    def ids(self, key: str) -> tuple[int, ...]:
        """Return the list of whole numbers under that key, such as a placement group's OSDs or a bucket's children."""
        value = self._value(key, _NEEDED)
        if not isinstance(value, list) or not all(type(number) is int and abs(number) < _LARGEST for number in value):
            raise self._wrong(key, "a list of whole numbers", value)
        return tuple(value)

    def truth(self, key: str, default: bool | None = None) -> bool:
        """Return the boolean under that key, in any form that PVE uses."""
        value = self._value(key, _NEEDED if default is None else default)
        if isinstance(value, bool):
            return value
        text = str(value).lower() if type(value) in (int, str) else "?"
        if text not in _TRUTHS:
            raise self._wrong(key, "0 or 1", value)
        return _TRUTHS[text]

    def part(self, key: str, *, needed: bool = False) -> JsonObject:
        """Return the object under that key; an empty one if it is absent and not ``needed``."""
        value = self.values.get(key)
        if value is None and not needed:
            return JsonObject(f"{self.where} {key}", {})
        return an_object(value, f"{self.where} {key}")

    def parts(self) -> Iterator[tuple[str, JsonObject]]:
        """Yield every key with the object under it."""
        for key, value in self.values.items():
            yield key, an_object(value, f"{self.where} {key[:60]}")

    def rows(self, key: str) -> list[JsonObject]:
        """Return the list of objects under that key; empty if it is absent."""
        value = self.values.get(key)
        return [] if value is None else some_rows(value, f"{self.where} {key}")

    def words(self, key: str) -> tuple[str, ...]:
        """Return the list of texts under that key."""
        value = self._value(key, _NEEDED)
        if not isinstance(value, list) or not all(isinstance(word, str) for word in value):
            raise self._wrong(key, "a list of texts", value)
        return tuple(value)

    def pairs(self, key: str) -> list[tuple[str, str]]:
        """Return the list of pairs of texts under that key; empty if it is absent."""
        value = self.values.get(key)
        if value is None:
            return []
        if not isinstance(value, list) or not all(
            isinstance(pair, list) and len(pair) == 2 and all(isinstance(word, str) for word in pair) for pair in value
        ):
            raise self._wrong(key, "a list of pairs of texts", value)
        return [(name, text) for name, text in value]

    def texts(self, without: tuple[str, ...] = ()) -> dict[str, str]:
        """Return every plain value as a text, sorted by key, with booleans as 1 and 0 and without nulls."""
        texts = {}
        for key, value in sorted(self.values.items()):
            if key in without or value is None:
                continue
            if isinstance(value, str):
                texts[key] = value
            elif isinstance(value, bool):
                texts[key] = str(int(value))
            elif isinstance(value, float):  # such as the threshold of automatic rebalancing
                texts[key] = str(value)
            else:
                texts[key] = self.word(key)
        return texts

    def _value(self, key: str, default: object) -> Any:
        value = self.values.get(key)
        if value is not None:
            return value
        if default == _NEEDED:
            raise self._wrong(key, "a value", value)
        return default

    def _wrong(self, key: str, expected: str, value: object) -> ProtocolError:
        return ProtocolError(f"{self.where}: {key[:60]} is {kind(value)}, expected {expected}")


def an_object(value: object, where: str) -> JsonObject:
    """Return the value as an object. Perl's empty hash may arrive as an empty list."""
    if value == []:
        return JsonObject(where, {})
    if not isinstance(value, dict):
        raise ProtocolError(f"{where}: expected an object, got {kind(value)}")
    return JsonObject(where, value)


def some_rows(value: object, where: str) -> list[JsonObject]:
    """Return the value as a list of objects."""
    if not isinstance(value, list):
        raise ProtocolError(f"{where}: expected a list of objects, got {kind(value)}")
    for index, row in enumerate(value):
        if not isinstance(row, dict):
            raise ProtocolError(f"{where} [{index}]: expected an object, got {kind(row)}")
    return [JsonObject(f"{where} [{index}]", row) for index, row in enumerate(value)]


def of_type(rows: Iterable[JsonObject], *types: str) -> list[JsonObject]:
    """Return the rows whose ``type`` is one of these."""
    return [row for row in rows if row.values.get("type") in types]


def once[T](pairs: Iterable[tuple[str, T]], where: str) -> dict[str, T]:
    """Return the pairs as a dictionary. ProtocolError if a key occurs twice, because one value would be lost."""
    values: dict[str, T] = {}
    for key, item in pairs:
        if key in values:
            raise ProtocolError(f"{where}: {key[:60]!r} is there twice")
        values[key] = item
    return values


def kind(value: object) -> str:
    """Describe a wrong value for a message: short, and without control characters."""
    if value is None:
        return "nothing"
    if isinstance(value, list | dict):
        return f"{'a list' if isinstance(value, list) else 'an object'} of {len(value)}"
    if type(value) is int and abs(value) >= _LARGEST:
        return "a number of more than 64 bits"
    text = ascii(value)
    return text if len(text) <= 60 else f"{text[:57]}..."

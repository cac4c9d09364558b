"""Compare two descriptions of a site, and bring an inventory up to date without losing what people wrote into it."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pytest_pveha.cli.describe.draft import Draft, Where, value_at
from pytest_pveha.cli.describe.yaml_text import in_line

ABSENT = None
"""Stands for a key that isn't there. No description has a key without a value."""


@dataclass(frozen=True, slots=True)
class InventoryChange:
    """A key whose value on the site isn't what it was."""

    where: Where
    before: Any
    now: Any

    def __str__(self) -> str:
        key = ".".join(self.where)
        if self.before is ABSENT:
            return f"{key}: new: {in_line(self.now)}"
        if self.now is ABSENT:
            return f"{key}: gone, was {in_line(self.before)}"
        return f"{key}: {in_line(self.before)} -> {in_line(self.now)}"


def changes(before: Mapping[str, Any], now: Draft) -> Iterator[InventoryChange]:
    """Yield what has changed on the site. Guesses aren't repeated, and what couldn't be read now is left out."""
    yield from _changes((), before, now.data, frozenset(now.guesses), frozenset(now.unread))


def _changes(
    where: Where, before: Mapping[str, Any], now: Mapping[str, Any], guesses: frozenset[Where], unread: frozenset[Where]
) -> Iterator[InventoryChange]:
    """Yield the changes below ``where``, recursively. Skip unread keys, and guesses that have a value already."""
    for key in dict.fromkeys([*before, *now]):
        here = (*where, key)
        old = before.get(key, ABSENT)
        new = now.get(key, ABSENT)
        if here in unread or (here in guesses and old is not ABSENT) or same(old, new):
            continue
        if isinstance(old, Mapping) and isinstance(new, Mapping):
            yield from _changes(here, old, new, guesses, unread)
        else:
            yield InventoryChange(here, old, new)


def same(first: Any, second: Any) -> bool:
    """Return whether two values mean the same. The order in a list has no meaning here."""
    if isinstance(first, list | tuple) and isinstance(second, list | tuple):
        return sorted(map(in_line, first)) == sorted(map(in_line, second))
    return bool(first == second)


def only_listed(found: Iterable[InventoryChange], written: Mapping[str, Any]) -> Iterator[InventoryChange]:
    """Leave out the changes of guests that the inventory doesn't list, because each run finds those."""
    for change in found:
        if change.where[0] != "guests" or value_at(written, change.where[:2]) is not None:
            yield change


def apply(
    found: Iterable[InventoryChange], written: Mapping[str, Any]
) -> tuple[list[InventoryChange], list[InventoryChange]]:
    """Split the changes into those to apply and those that conflict with the user's own edits.

    A value that differs from the record was edited by hand, and is kept. A removed block isn't added again.
    """
    wanted: list[InventoryChange] = []
    overruled: list[InventoryChange] = []
    for change in found:
        in_inventory = value_at(written, change.where)
        parent = value_at(written, change.where[:-1])
        if same(in_inventory, change.now):
            continue
        is_edited = not isinstance(parent, Mapping) or not same(in_inventory, change.before)
        (overruled if is_edited else wanted).append(change)
    return wanted, overruled

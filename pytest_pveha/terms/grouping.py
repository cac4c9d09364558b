"""Group things by a key."""

from collections.abc import Callable, Iterable


def grouped[Key, Thing](things: Iterable[Thing], key: Callable[[Thing], Key]) -> dict[Key, list[Thing]]:
    """Return the things of each key. Keys and things keep their order, and needn't be sorted."""
    groups: dict[Key, list[Thing]] = {}
    for thing in things:
        groups.setdefault(key(thing), []).append(thing)
    return groups

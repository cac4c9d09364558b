"""How hard a fuzz test tries: some examples in ``make test``, many in ``make proof``; the same ones every time."""

from random import Random
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st


def budget(quick: int, thorough: int) -> pytest.MarkDecorator:
    """Parametrises ``examples``: few, and many under the marker ``proof``."""
    return pytest.mark.parametrize(
        "examples",
        [pytest.param(quick, id="quick"), pytest.param(thorough, id="thorough", marks=pytest.mark.proof)],
    )


def tries(examples: int) -> settings:
    """Settings for that many examples, derived from the test alone; how long one takes decides nothing."""
    return settings(
        max_examples=examples,
        deadline=None,
        derandomize=True,
        database=None,
        suppress_health_check=list(HealthCheck),
    )


def deep(levels: int) -> Any:
    """A list in a list in a list …"""
    value: Any = []
    for _ in range(levels):
        value = [value]
    return value


NASTY_TEXTS = (
    "",
    "<script>alert(1)</script>",
    "\x1b[31mred\x1b[0m",
    "$(touch x); rm -rf /",
    "'\"`",
    "../../etc/passwd",
    "!!python/object:os.system",
    "line\nline",
    "\u202ertl",
    "\x00",
    "9" * 5000,
    "-1",
    "NaN",
    "true",
    "\ud800",
    "\u0663",  # a digit, to Unicode
)
"""What somebody may have called a guest, or a broken program may print."""

NASTY = (
    None,
    True,
    False,
    -1,
    0,
    2,
    10**30,
    1.5,
    float("nan"),
    float("inf"),
    [],
    {},
    [None],
    [[]],
    {"": None},
    deep(50),
)
"""What stands where something else was expected."""


SEEDS = st.integers(0, (1 << 64) - 1)
"""One draw for each spoilt value. A draw of Hypothesis takes as long as reading most replies, and here needs dozens."""


def spoilt(value: Any, draw: Any) -> Any:
    """The value with one to three places of it changed, dropped, doubled or replaced by something nasty."""
    dice = Random(draw(SEEDS))
    for _ in range(dice.randint(1, 3)):
        value = _once(value, dice)
    return value


def _once(value: Any, dice: Random) -> Any:
    if isinstance(value, dict) and value and dice.randint(0, 6):
        key = dice.choice(sorted(value))
        rest = {name: each for name, each in value.items() if name != key}
        if not dice.randint(0, 5):
            return rest
        if not dice.randint(0, 9):
            return {**rest, dice.choice(NASTY_TEXTS): value[key]}
        return {**rest, key: _once(value[key], dice)}
    if isinstance(value, list) and value and dice.randint(0, 6):
        index = dice.randrange(len(value))
        if not dice.randint(0, 5):
            return [*value, value[index]]
        return [*value[:index], _once(value[index], dice), *value[index + 1 :]]
    return dice.choice(NASTY + NASTY_TEXTS)


def spoilt_bytes(content: bytes, draw: Any) -> bytes:
    """The bytes cut, flipped, doubled in part, or with something nasty put in."""
    dice = Random(draw(SEEDS))
    found = bytearray(content)
    for _ in range(dice.randint(1, 4)):
        place = dice.randint(0, max(0, len(found) - 1))
        match dice.randint(0, 4):
            case 0:
                del found[place:]
            case 1 if found:
                found[place] ^= 1 << dice.randint(0, 7)
            case 2:
                found[place:place] = dice.choice(NASTY_TEXTS).encode("utf-8", "surrogatepass")
            case 3:
                end = dice.randint(place, min(len(found), place + 200))
                found[place:place] = found[place:end]
            case _:
                found[place : place + dice.randint(1, 40)] = dice.randbytes(dice.randint(0, 20))
    return bytes(found)

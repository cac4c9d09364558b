"""Break long lines between words, for a terminal. Logs keep whole lines, so that people can search them."""

import re
import textwrap
from typing import Final

_UNBROKEN: Final = re.compile(
    r"`[^`]*`|(?<=: )pveha .*|\((objective: )?at most [^)]*\)|\d (h|min|s)\b( \d+ (min|s)\b)?"
)
"""Commands, objectives and durations."""
_LABEL: Final = re.compile(r" {0,8}\S.{0,22}? {2,24}(?=\S)")
"""The first column of a table, with the blanks after it."""
_KEPT_BLANK: Final = "\0"
"""Stands for a blank inside of those. No printable text contains it."""


def wrapped(text: str, width: int, indent: int | None = None) -> list[str]:
    """Return the rows of a printable line. Paths and commands stay whole, because people paste them.

    Args:
        indent: of all rows but the first; by default the column after a label, or two more than the text's own.
    """
    if indent is None:
        label = _LABEL.match(text)
        indent = label.end() if label else len(text) - len(text.lstrip()) + 2
    joined = _UNBROKEN.sub(lambda found: found[0].replace(" ", _KEPT_BLANK), text)
    rows = textwrap.wrap(joined, width, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False)
    return [row.replace(_KEPT_BLANK, " ") for row in rows] or [""]

"""Write what commands put out. Printed lines have no control characters, which names in sites could contain."""

import shutil
import sys
from collections.abc import Iterable
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import rewrite
from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.terms.words import clean

COLUMN = 12


def say(text: str = "") -> None:
    """Print one line at once, in case a process reads our output from a pipe."""
    print(clean(text).replace("\n", " "), flush=True)


def prose(text: str, indent: int | None = None) -> None:
    """Print one line, which a terminal gets broken between words."""
    if not sys.stdout.isatty():
        say(text)
        return
    for line in wrapped(clean(text), shutil.get_terminal_size().columns, indent):
        say(line)


def instructions(lines: Iterable[str]) -> None:
    """Print lines at the terminal's width. Indented lines stay whole, because people paste them."""
    for line in lines:
        if line.startswith(" "):
            say(line)
        else:
            prose(line)


def row(word: str, text: str) -> None:
    """Print one line that begins with a word in a column."""
    say(f"{word:<{COLUMN}}{text}")


def reading(done: int, of: int) -> None:
    """Print on standard error how many of many run folders were read."""
    if done and done % 50 == 0:
        complain(f"reading earlier runs: {done} of {of}", prefix="")


def complain(text: str, *, prefix: str = "pveha: ") -> None:
    """Print an error on standard error. Indented lines stay whole, because they quote a file or a command."""
    sys.stdout.flush()
    for line in f"{prefix}{clean(text)}".split("\n"):
        rows = [line]
        if sys.stderr.isatty() and not line.startswith(" "):
            rows = wrapped(line, shutil.get_terminal_size().columns, 2)
        print(*rows, sep="\n", file=sys.stderr, flush=True)


def write_file(path: Path, content: bytes, *, private: bool = False) -> None:
    """Replace a file atomically, as ``rewrite`` does. UsageError if it can't be written."""
    try:
        rewrite(path, content, private=private)
    except OSError as error:
        raise UsageError(f"{path}: cannot be written: {error.strerror}") from None

"""The newest released manual, and the examples, commands and tables in its pages."""

import re
import shlex
import tarfile
import textwrap
from pathlib import Path
from typing import NamedTuple

ARCHIVE = Path(__file__).with_name("28bcfe20") / "manual.tar.xz"

_FENCED = re.compile(r"^```(\w*)\n(.*?)^```", re.MULTILINE | re.DOTALL)
_INDENTED = re.compile(r"(?<=\n\n)(?: {4}.*\n|\n(?= {4}))+")


class Block(NamedTuple):
    """A block of code in a page. An indented one has no language."""

    page: str
    language: str
    text: str


def _unpack() -> dict[str, str]:
    with tarfile.open(ARCHIVE) as packed:
        return {member.name: packed.extractfile(member).read().decode() for member in packed}


FILES = _unpack()
"""The texts of its pages and example inventories, by their paths in that release."""

PAGES = {path: text for path, text in FILES.items() if path.endswith(".md")}


def _blocks() -> list[Block]:
    found = []
    for page, text in PAGES.items():
        found += [Block(page, language, code) for language, code in _FENCED.findall(text)]
        found += [Block(page, "", textwrap.dedent(code)) for code in _INDENTED.findall(_FENCED.sub("", text))]
    return found


BLOCKS = _blocks()


def block_with(words: str) -> str:
    """Return the text of the only block that has these words."""
    (text,) = (block.text for block in BLOCKS if words in block.text)
    return text


def spans(text: str) -> list[str]:
    """Return what stands between backticks, outside fenced blocks."""
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", _FENCED.sub("", text))]


def command_lines(program: str) -> list[list[str]]:
    """Return the arguments of each different command line of that program."""
    lines = set()
    for block in BLOCKS:
        lines.update(block.text.splitlines())
    for text in PAGES.values():
        lines.update(spans(text))
    return [shlex.split(line, comments=True)[1:] for line in sorted(lines) if re.match(rf"{program} [^=]", line)]


def rows(page: str, heading: str) -> list[list[str]]:
    """Return the cells of the rows that have code, in the tables between that heading and the next."""
    section = PAGES[f"docs/reference/{page}"].split(f"# {heading}\n")[1].partition("\n#")[0]
    table_lines = [line for line in section.splitlines() if line.startswith("| `")]
    assert table_lines, f"{page} has no table under {heading}"
    return [[cell.strip() for cell in line.strip("|").split(" | ")] for line in table_lines]

"""Corrected lines of an inventory: what editors, word processors and typing do to YAML, and how to write it instead."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from ruamel.yaml import YAML
from ruamel.yaml.error import YAMLError

from pytest_pveha.terms.grouping import grouped

_BREAK = re.compile(r"\r\n|[\n\r\x85\u2028\u2029]")
"""The line breaks of ruamel.yaml, whose line numbers we use."""
_BLANKS = re.compile(r"[\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]")
"""Characters that look like a space."""
_NOTHING = re.compile(r"[\u200b\u2060\ufeff]")
"""Characters that can't be seen at all."""
_QUOTED = re.compile("(^|[\\s:,\\[{])([“”„«»‘’‚])([^“”„«»‘’‚]*)([“”„«»‘’‚])")
_DASH = re.compile(r"^(\s*)[\u2010-\u2015\u2212](?=\s)")
_COMMA = re.compile(r"(:\s*)(\d+),(\d+)(?=\s*(?:[a-z]{1,12}\s*)?(?:[,}\]#]|$))")
"""A decimal comma; between braces YAML takes it for the end of the value."""
_NO_BLANK = re.compile(r"^(\s*(?:- )?[A-Za-z_][\w-]*):(?=[^\s:/])")
_KEYED = re.compile(r"""[\w"']\s*:(?:\s|$)""")
_SECRET = re.compile(r"""(?i)((?:pass|pw|secret|token|key|pin)\w*["']?\s*:?\s*).+""")
_ADDRESSED = re.compile(r"""[^\s"',{}\[\]]*(?:[=@]|://)[^\s"',{}\[\]]*""")

SHOWN = 160
"""Longest line in a message."""


@dataclass(frozen=True, slots=True)
class Correction:
    """A line that YAML reads in another way than it was meant."""

    line: int
    cause: str
    better: str
    """The whole line as it should be."""
    spoils: bool = False
    """Whether it may change the meaning of other lines."""


def split(text: str) -> list[str]:
    """Return the lines of a text, as ruamel.yaml counts them."""
    return _BREAK.split(text)


def side_by_side(number: int, now: str, better: str) -> str:
    """Return the line as it is and below it as it should be; empty if the difference may be a secret."""
    keyed = _KEYED.search(better) is not None  # else it may be a part of a key or a password over several lines
    now = _without_secrets(now, keyed=keyed)
    better = _without_secrets(better, keyed=keyed)
    if now == better:
        return ""
    return f"\n{number:>9} | {now}\n    write | {better}"


def _without_secrets(line: str, *, keyed: bool) -> str:
    """Return the line without what may be a secret, and with its special characters visible.

    Of a line that isn't ``keyed``, which means that it has no YAML key, only the indentation is shown.
    """
    indent = line[: len(line) - len(line.lstrip())]
    rest = line[len(indent) :]
    rest = rest if keyed else "…"
    rest = _ADDRESSED.sub("…", _SECRET.sub(r"\1…", rest))
    clean = "".join(
        "→" if char == "\t" else char if char.isprintable() else "\N{REPLACEMENT CHARACTER}" for char in indent + rest
    )
    return clean[:SHOWN] + "…" if len(clean) > SHOWN else clean


def slips(lines: Sequence[str]) -> Iterator[Correction]:
    """Yield each line with a character that looks right and isn't: a tab, a no-break space, a typographic quote, … ."""
    previous = ""
    for number, line in enumerate(lines, 1):
        code = _without_comment(line).rstrip(" \t")
        if not code:
            continue
        previous = plain = _with_plain_characters(code, previous)
        if plain == code:
            continue
        spoils = True  # whether the character may change the meaning of other lines too
        if "\t" in code[: len(code) - len(code.lstrip())]:
            cause = "is indented with a tab, and YAML takes only spaces"
        elif _BLANKS.search(code) or _NOTHING.search(code):
            cause = "has a no-break space or another special one, which YAML doesn't take for a space"
        elif _DASH.search(code):
            cause = "begins with a long dash, and YAML wants a hyphen"
        else:
            spoils = False
            cause = "has a tab" if "\t" in code else "has typographic quotes, which YAML takes for a part of the text"
        yield Correction(number, cause, plain + line[len(code) :], spoils)


def first_of_each(corrections: Iterable[Correction]) -> Iterator[Correction]:
    """Yield the first correction for each cause, with the number of the others."""
    by_cause = grouped(corrections, lambda correction: correction.cause)
    for cause, (first, *rest) in by_cause.items():
        more = f" ({len(rest)} more line{'s' * (len(rest) > 1)} like it)" if rest else ""
        yield replace(first, cause=cause + more)


def decimal_comma(line: str) -> str | None:
    """Return the line with points for its decimal commas; None if it has none."""
    code = _without_comment(line)
    better = _COMMA.sub(r"\1\2.\3", code)
    return None if better == code else better + line[len(code) :]


def reindented(lines: Sequence[str], number: int) -> Correction | None:
    """Guess why the parser stopped at that line: a missing blank after a colon, or wrong indentation.

    Return the first correction with which the block parses; None if none does, or the block isn't the cause.
    """
    index = number - 1
    if not 0 <= index < len(lines) or not lines[index].strip():
        return None
    line = lines[index]
    # the block begins at the nearest top-level key above
    block_start = next((above for above in range(index - 1, -1, -1) if re.match(r"[^\s#]", lines[above])), 0)
    block = list(lines[block_start:index])
    if _parses([*block, line]):
        return None
    return _with_blank(lines, block_start, index) or _with_other_indent(block, line, number)


def _with_blank(lines: Sequence[str], block_start: int, index: int) -> Correction | None:
    """Return the correction of a missing blank after a colon, if the block then parses up to the line at ``index``."""
    for suspect in (index, index - 1):  # the parser may stop one line after a missing blank
        if suspect < block_start:
            continue
        spaced = _NO_BLANK.sub(r"\1: ", lines[suspect])
        if spaced != lines[suspect] and _parses([*lines[block_start:suspect], spaced, *lines[suspect + 1 : index + 1]]):
            return Correction(suspect + 1, "has no blank after the colon", spaced)
    return None


def _with_other_indent(block: Sequence[str], line: str, number: int) -> Correction | None:
    """Return the line with an indentation that lets it parse after the lines of ``block``; None if none does."""
    present_width = _indent(line)
    widths_above = [_indent(above) for above in reversed(block) if above.strip() and not above.lstrip().startswith("#")]
    if not widths_above:
        return None
    # try the indentations of the lines above, and one level deeper, the nearest first
    widths = dict.fromkeys([*widths_above, widths_above[0] + 2])
    for width in sorted(widths, key=lambda width: abs(width - present_width)):
        better = " " * width + line.lstrip(" ")
        if width != present_width and _parses([*block, better]):
            spaces = "1 space" if present_width == 1 else f"{present_width} spaces"
            return Correction(number, f"is indented by {spaces}, and the lines around it by {width}", better)
    return None


def indent_like(line: str, width: int) -> str:
    """Return the line with that many spaces before it."""
    return " " * width + line.lstrip()


def _parses(lines: Sequence[str]) -> bool:
    try:
        for _ in YAML(typ="safe", pure=True).parse("\n".join(lines)):
            pass
    except YAMLError, ValueError, RecursionError:
        return False
    return True


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip(" "))


def _with_plain_characters(code: str, above: str) -> str:
    """Return the line with ordinary characters. One with tabs is indented as far as the line above suggests."""
    code = _NOTHING.sub("", _BLANKS.sub(" ", code))
    code = _DASH.sub(r"\1-", _QUOTED.sub(r'\1"\3"', code))
    indent = code[: len(code) - len(code.lstrip())]
    if "\t" in indent:
        widths = sorted({len(indent.expandtabs(size)) for size in (2, 4, 8)})
        base = _indent(above)
        opens_block = above.rstrip().endswith(":")
        fitting = [width for width in widths if (width > base if opens_block else width == base)]
        indent = " " * (fitting or widths)[0]
    return indent + code.lstrip().replace("\t", " ")


def _without_comment(line: str) -> str:
    """Return the line up to its comment."""
    open_quote = ""
    for place, char in enumerate(line):
        before = line[place - 1] if place else " "
        if open_quote:
            open_quote = "" if char == open_quote else open_quote
        elif char in "\"'" and (before.isspace() or before in "[{,:"):
            open_quote = char
        elif char == "#" and before.isspace():
            return line[:place]
    return line

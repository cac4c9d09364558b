"""Write the consent that a plan proposes into the inventory, after a person has confirmed it."""

import re
from pathlib import Path

from pytest_pveha.base.errors import InventoryError, UsageError
from pytest_pveha.base.whole_files import encoding_of, rewrite
from pytest_pveha.cli.output import say
from pytest_pveha.cli.questions import ask, confirm
from pytest_pveha.inventory import load
from pytest_pveha.inventory.one_off import copy_of
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.run.planning.consent_block import approved

_QUOTED_OR_COMMENT = re.compile(r""""(?:\\.|[^"\\])*"|(?<!\w)'(?:''|[^'])*'|(?<!\S)(?P<comment>#.*)""")
_END_OF_DOCUMENT = re.compile(r"\.\.\.(\s|$)")


def offer(inventory: Path, block: str, production_of_copy: str = "") -> bool:
    """Ask who grants the consent in the YAML ``block``, and ``write`` it. Return whether we did."""
    model = load(inventory).model
    cluster = model.cluster.name
    question = _question_about_copy(inventory) if production_of_copy else _question(inventory, model.consent)
    try:
        if not confirm(question):
            return False
        approver = _required("Who allows these tests")
        ticket = _required("The change ticket")
        typed = ask(f"To allow these faults on {cluster}, type the cluster's name")
    except UsageError:  # Ctrl-D
        say()
        return False
    if typed != cluster:
        say(f"The cluster's name is {cluster}, so nothing was written. You can still paste the block.")
        return False
    written = write(inventory, approved(block, approver, ticket), production_of_copy)
    say(f"written: {written}")
    return True


def _question_about_copy(inventory: Path) -> str:
    copy = copy_of(inventory)
    where = f"a new copy, which replaces {copy}" if copy.exists() else f"a copy, {copy}"
    return f"{inventory} keeps its standing consent. Write this one into {where}?"


def _question(inventory: Path, present: Consent | None) -> str:
    """Return the question whether to write the new consent. It names the ``present`` one that this would replace."""
    if present is None:
        return f"Write this consent into {inventory}?"
    if present.window is None:
        return f"Replace the consent in {inventory} (ticket {present.ticket}) by this one?"
    return (
        f"{inventory} has a standing consent for {present.window} (ticket {present.ticket}), "
        "which a scheduled job may need. Replace it by this one?"
    )


def _required(question: str) -> str:
    answer = ""
    while not answer:
        answer = ask(question)
    return answer


def write(inventory: Path, block: str, production_of_copy: str = "") -> Path:
    """Put the block in place of the inventory's consent, and return the file. Other lines and the encoding stay.

    With ``production_of_copy``, the inventory stays as it is, and a copy gets the block and that ``production``.
    """
    target = copy_of(inventory) if production_of_copy else inventory
    try:
        before = inventory.read_bytes()
        encoding = encoding_of(before)
        text = _with_block(before.decode(encoding), "consent", block)
        if production_of_copy:
            line = f"production: {production_of_copy}  # delete this copy of the inventory after its run"
            text = _with_block(text, "production", line)
        after = text.encode(encoding)
        load(target, after)
        rewrite(target, after, private=True)
    except (InventoryError, OSError, UnicodeError) as error:
        raise UsageError(f"{target} is unchanged, so paste the block yourself. Writing it failed: {error}") from None
    return target


def _with_block(text: str, key: str, block: str) -> str:
    """Return the inventory's text with ``block`` for that key. Comments, line ends and a byte order mark stay."""
    line_end = "\r\n" if "\r\n" in text else "\n"
    lines = re.findall(r"[^\n]*\n", text if text.endswith("\n") else text + line_end)
    first, end = _lines_of(key, lines)
    old = [line.removeprefix("\ufeff").rstrip() for line in lines[first:end]]
    new = [line + line_end for line in _with_comments(block.splitlines(), old)]
    if first == 0 and text.startswith("\ufeff"):
        new[0] = f"\ufeff{new[0]}"
    return "".join([*lines[:first], *new, *lines[end:]])


def _with_comments(new: list[str], old: list[str]) -> list[str]:
    """Return the new block's lines with the comments of the old one.

    A comment stays behind a value that hasn't changed. All others go to the top, with the value that they were about.
    """
    lines = list(new)
    at_the_top = []
    new_values = [_split_comment(line)[0] for line in new]
    new_comments = {_split_comment(line)[1] for line in new}
    for line in old:
        value, comment = _split_comment(line)
        if not comment or comment in new_comments:
            continue
        if not value:
            at_the_top.append(line)
        elif value in new_values:
            lines[new_values.index(value)] = line
        else:
            at_the_top.append(f"  # before: {line.strip()}")
    return [lines[0], *at_the_top, *lines[1:]]


def _split_comment(line: str) -> tuple[str, str]:
    """Return a line of YAML without its comment, and that comment."""
    for token in _QUOTED_OR_COMMENT.finditer(line):
        if token["comment"]:
            return line[: token.start()].rstrip(), token["comment"]
    return line, ""


def _lines_of(key: str, lines: list[str]) -> tuple[int, int]:
    """Return the slice bounds of that key's block; without one, an empty slice at the end of the document."""
    for first, line in enumerate(lines):
        if _END_OF_DOCUMENT.match(line):
            return first, first
        if re.match(rf"""\ufeff?["']?{key}["']?[ \t]*:""", line):
            return first, _end_of_block(lines, first)
    return len(lines), len(lines)


def _end_of_block(lines: list[str], first: int) -> int:
    """Return the index after the last line of the YAML block that begins at ``first``, without trailing comments."""
    end = first + 1
    for number in range(first + 1, len(lines)):
        line = lines[number]
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        if not line.startswith((" ", "}")):
            break
        end = number + 1
    return end

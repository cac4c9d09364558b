"""A YAML file as plain data, with the line of each key.

We walk the node graph of ruamel.yaml ourselves instead of constructing objects. So every value keeps its line, all
duplicate keys are reported at once, aliases can't expand without limit, and no tag creates an object.
"""

import os
import re
import stat
import warnings
from collections.abc import Iterable
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.error import YAMLError
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from pytest_pveha.base.errors import InventoryError
from pytest_pveha.base.whole_files import encoding_of
from pytest_pveha.inventory.corrections import (
    Correction,
    decimal_comma,
    first_of_each,
    reindented,
    side_by_side,
    slips,
    split,
)
from pytest_pveha.terms.site_size import SUPPORTED

MAX_BYTES = 512 * 1024
"""Largest accepted inventory. One of 32 nodes and 1,000 guests, fully described, has 310 KiB and takes 1.3 s."""
MAX_VALUES = 100_000
"""Maximum number of values after the expansion of aliases: a few lines of nested aliases can produce millions."""
MAX_DEPTH = 40
"""Deepest accepted nesting; the schema itself needs eight levels."""

_TAG = "tag:yaml.org,2002:"
_NUMBER_AFTER_TEXT = re.compile(r" #\S*\d(?:(?!\s+#\s)[^\r\n])*")
"""What YAML takes for a comment in ``RT #4711``, up to a real comment."""
_NUMBER_AS_VALUE = re.compile(r":\s+#\S*\d")
_GUEST_ID = re.compile(r"(vm|ct):\d+")

Key = str | int
Where = tuple[Key, ...]


@dataclass(frozen=True, slots=True)
class InventoryFinding:
    """An error in the file, and its place."""

    where: Where
    what: str
    line: int | None = None
    value: str | None = None
    """What to write in place of the value."""
    better: str | None = None
    """The whole line as it should be."""


@dataclass(slots=True)
class Document:
    """A file's data, and the line of each key."""

    path: Path
    sha256: str = ""
    data: dict[str, Any] = field(default_factory=dict)
    lines: dict[Where, int] = field(default_factory=dict)
    findings: list[InventoryFinding] = field(default_factory=list)
    text: str = ""
    written: list[str] = field(default_factory=list)
    """The lines of the text."""
    places: dict[Where, tuple[int, int]] = field(default_factory=dict)
    """Where each single value begins and ends in the text."""

    def line(self, where: Where) -> int:
        """Return the line of that key, or of the nearest block around it that the file has."""
        for end in range(len(where), 0, -1):
            if where[:end] in self.lines:
                return self.lines[where[:end]]
        return 1

    def text_of(self, line: int) -> str:
        """Return the text of that line; empty if there is none."""
        return self.written[line - 1] if 0 < line <= len(self.written) else ""

    def refuse(self, findings: Iterable[InventoryFinding]) -> InventoryError:
        """Return the error that lists all findings, one per line, in the order of the file."""
        lines = []
        for finding in self._by_cause(list(findings)):
            line = self.line(finding.where) if finding.line is None else finding.line
            # the corrected line, which is shown beside the wrong one
            better = finding.better
            if finding.value is not None and finding.where in self.places:
                line, better = self._with_value(finding.where, finding.value)
            correction = "" if better is None else side_by_side(line, self.text_of(line), better)
            where = f"{shown(str(self.path), 300)}:{line}: {spelled(finding.where)}"
            lines.append((line, f"{where}{finding.what}{correction}"))
        return InventoryError("\n".join(text for _, text in sorted(dict.fromkeys(lines), key=lambda pair: pair[0])))

    def _by_cause(self, findings: list[InventoryFinding]) -> list[InventoryFinding]:
        """Replace each finding by its likely cause: a character that only looks right, or a decimal comma.

        If such a character may have changed the meaning of other lines, only those characters are reported.
        """
        odd_lines = list(slips(self.written))
        if spoiling := [slip for slip in odd_lines if slip.spoils]:
            return [corrected(slip) for slip in first_of_each(spoiling)]
        by_line = {slip.line: slip for slip in odd_lines}
        caused = []
        for finding in findings:
            line = self.line(finding.where) if finding.line is None else finding.line
            if line in by_line:
                finding = corrected(by_line[line])
            elif (better := decimal_comma(self.text_of(line))) is not None:
                finding = InventoryFinding((), "has a decimal comma; expected a point", line, better=better)
            caused.append(finding)
        return caused

    def _with_value(self, where: Where, value: str) -> tuple[int, str]:
        """Return the number of the line with that key's value, and that line's text with ``value`` in its place."""
        begin, end = self.places[where]
        lines_up_to_value = split(self.text[:begin])
        old_line = self.text_of(len(lines_up_to_value))
        return len(lines_up_to_value), lines_up_to_value[-1] + value + old_line[
            len(lines_up_to_value[-1]) + end - begin :
        ]


def corrected(correction: Correction) -> InventoryFinding:
    """Return a correction as a finding."""
    return InventoryFinding((), correction.cause, correction.line, better=correction.better)


def shown(text: str, limit: int = 60) -> str:
    """Shorten a text from a file for a message, and replace its control characters."""
    clean = "".join(char if char.isprintable() else "\N{REPLACEMENT CHARACTER}" for char in text[: limit + 1])
    return clean[:limit] + "…" if len(clean) > limit else clean


def spelled(where: Where) -> str:
    """Return ``nodes.pve1.bmc: `` or ``guests[0].id: ``; empty for the whole file."""
    text = ""
    for index, key in enumerate(where):
        if isinstance(key, str) and ":" in key and not _GUEST_ID.fullmatch(key) and "fingerprints" not in where[:index]:
            key = f"{key.partition(':')[0]}:…"  # without the blank, `{password:secret}` is a single key
        text += f"[{key}]" if isinstance(key, int) else f".{shown(key)}"
    return f"{text.removeprefix('.')}: " if text else ""


def read(path: Path) -> Document:
    """Read that file.

    Raises:
        InventoryError: the file can't be read, or isn't a YAML mapping. Errors that don't prevent further checks
            (duplicate keys, empty values, unknown tags) are left in ``findings``, for one message with everything.
    """
    return parse(path, _bytes(path))


def parse(path: Path, raw: bytes) -> Document:
    """Parse the content of an inventory."""
    document = Document(path, sha256(raw).hexdigest())
    document.text = _text(document, raw)
    document.written = split(document.text)
    node = _compose(document, document.text)
    if node is None:
        raise _file_error(
            document, "the file is empty; expected one YAML mapping with the blocks site, cluster, nodes, …"
        )
    if not isinstance(node, MappingNode):
        raise _file_error(
            document,
            f"the file is {_kind(node)}; expected one YAML mapping with the blocks site, cluster, nodes, …",
            node,
        )
    try:
        document.data = _Walk(document).mapping(node, (), 0)
    except RecursionError:
        raise _file_error(document, "the file is nested too deeply") from None
    return document


def _bytes(path: Path) -> bytes:
    """Return the file's content. InventoryError if it is missing, unreadable, not a regular file, or too large."""
    name = shown(str(path), 300)
    try:
        # O_NONBLOCK: opening a FIFO mustn't hang; its type is refused below
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        raise InventoryError(
            f"{name}: there is no such file; name your inventory, or create one with `pveha init`"
        ) from None
    except (OSError, ValueError) as error:
        raise InventoryError(f"{name}: cannot be read: {_why(error)}; expected a readable YAML file") from None
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            kind = "a directory" if stat.S_ISDIR(status.st_mode) else "not a regular file"
            raise InventoryError(f"{name}: is {kind}; expected one YAML file")
        with os.fdopen(descriptor, "rb", closefd=False) as file:
            raw = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise InventoryError(f"{name}: cannot be read: {_why(error)}; expected one YAML file") from None
    finally:
        os.close(descriptor)
    if len(raw) > MAX_BYTES:
        raise InventoryError(
            f"{name}: is larger than {MAX_BYTES // 1024} KiB; expected an inventory, one cluster a file ({SUPPORTED})"
        )
    return raw


def _why(error: Exception) -> str:
    return (error.strerror or type(error).__name__) if isinstance(error, OSError) else "not a usable file name"


def _text(document: Document, raw: bytes) -> str:
    """Decode the file as UTF-8 or UTF-16. InventoryError names the first bad byte."""
    encoding = encoding_of(raw)
    try:
        return raw.decode(encoding).removeprefix("\ufeff")
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        what = f"byte {error.start} is not {'UTF-8' if encoding == 'utf-8' else 'UTF-16'}"
        raise document.refuse([InventoryFinding((), f"{what}; save the file in UTF-8", line)]) from None


def _brackets(text: str) -> int:
    """Return an upper bound for the nesting of brackets: ignores comment lines, but counts quoted brackets."""
    depth = deepest = 0
    for line in text.splitlines():
        if line.lstrip().startswith("#"):
            continue
        for char in line:
            if char in "[{":
                depth += 1
                deepest = max(deepest, depth)
            elif char in "]}" and depth:
                depth -= 1
    return deepest


def _compose(document: Document, text: str) -> Node | None:
    """Parse the text into YAML's node graph; None if it is empty. An InventoryError names the likely cause."""
    if _brackets(text) > 5 * MAX_DEPTH:
        # the parser would take seconds before it refuses the file
        raise _file_error(document, "the file is nested too deeply")
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            # "safe" creates the same nodes as "rt", but without comments and in two thirds of the time
            node: Node | None = YAML(typ="safe", pure=True).compose(text)
    except RecursionError:
        raise _file_error(document, "the file is nested too deeply") from None
    except YAMLError as error:
        raise document.refuse([_likely_cause(error, document, _line_of(error, text))]) from None
    except Exception as error:
        # the parser itself may fail on odd input, for example with a ValueError in a directive
        raise _file_error(document, f"not valid YAML ({type(error).__name__})") from None
    return node


def _line_of(error: YAMLError, text: str) -> int:
    """Return the number of the line at which the parser stopped; 1 if it doesn't say."""
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    if mark is not None:
        return int(mark.line) + 1
    position = getattr(error, "position", None)  # of a character that YAML doesn't allow
    return text.count("\n", 0, position) + 1 if isinstance(position, int) else 1


def _likely_cause(error: YAMLError, document: Document, line: int) -> InventoryFinding:
    """Return why the parser stopped at that line: wrong spacing, an open quote, or else the parser's own reason."""
    # ``Document.refuse`` names an odd character as the cause by itself; without one, try another indentation
    has_odd_character = any(slip.spoils or slip.line == line for slip in slips(document.written))
    if not has_odd_character and (correction := reindented(document.written, line)) is not None:
        return corrected(correction)
    context = getattr(error, "context", None)
    opened = getattr(error, "context_mark", None)
    if opened is not None and "quoted scalar" in str(context):
        return InventoryFinding((), "a quote that opens here is never closed", opened.line + 1)
    # without the mark's snippet, because the line may contain a secret
    parts = context, getattr(error, "problem", None) or getattr(error, "reason", None)
    problem = _without_file_text(", ".join(str(part) for part in parts if part)) or type(error).__name__
    return InventoryFinding((), f"not valid YAML: {shown(problem, 200)}", line)


def _without_file_text(problem: str) -> str:
    """Return the parser's message without quotes from the file: a password may begin with * or !."""
    if "undefined alias" in problem:
        return "found an alias (*) without its anchor (&); a text that begins with * needs quotes"
    return re.sub(r"""'([^']*)'|"([^"]*)\"""", lambda match: _token(match[1] or match[2] or ""), problem)


def _token(text: str) -> str:
    return f"'{text}'" if len(text) <= 1 or re.fullmatch(r"<[a-z ]+>|\\[a-z]", text) else "'…'"


def _file_error(document: Document, what: str, node: Node | None = None) -> InventoryError:
    return document.refuse([InventoryFinding((), what, 1 if node is None else node.start_mark.line + 1)])


def _kind(node: Node) -> str:
    if isinstance(node, MappingNode):
        return "a mapping"
    return "a list" if isinstance(node, SequenceNode) else "a single value"


_MISSING = object()


# the message doesn't repeat the tag: it may be a password that begins with an exclamation mark
_NO_TAG = "has a tag (!…), and tags are not used here; write the plain value, in quotes if it begins with !"


class _Walk:
    """A walk over the node graph with limits for depth and number of values."""

    def __init__(self, document: Document) -> None:
        self._document = document
        self._left = MAX_VALUES

    def mapping(self, node: MappingNode, where: Where, depth: int) -> dict[str, Any]:
        """Convert a YAML mapping to a dict, and record each key's line. Bad keys and values become findings instead."""
        values: dict[str, Any] = {}
        key_lines: dict[str, int] = {}
        merge_nodes: list[Node] = []
        for key_node, value_node in node.value:
            line = key_node.start_mark.line + 1
            if str(key_node.tag) == f"{_TAG}merge":
                merge_nodes.append(value_node)
                continue
            if not isinstance(key_node, ScalarNode) or not str(key_node.value):
                self._report((*where,), "a key is empty or no plain text; expected a name before the colon", line)
                continue
            key = str(key_node.value)
            if key in key_lines:
                self._report((*where, key), f"duplicate key, first on line {key_lines[key]}; keep one of them", line)
                continue
            key_lines[key] = line
            self._document.lines[(*where, key)] = line
            value = self.value(value_node, (*where, key), depth + 1)
            if value is not _MISSING:
                values[key] = value
        for value_node in merge_nodes:
            self._inherit(value_node, values, key_lines, where, depth)
        return values

    def _inherit(self, node: Node, values: dict[str, Any], key_lines: dict[str, int], where: Where, depth: int) -> None:
        """Apply ``<<: *anchor``: add the keys of the anchor's block that this block doesn't set itself."""
        if isinstance(node, SequenceNode):
            for item in node.value:
                self._check_limits(item, where, depth)
                self._inherit(item, values, key_lines, where, depth + 1)
            return
        if not isinstance(node, MappingNode):
            line = node.start_mark.line + 1
            self._report(where, "<< has no mapping; expected an alias of a block, like <<: *name", line)
            return
        self._check_limits(node, where, depth)
        # collect the merged block's lines apart, so that they don't replace those of this block's own keys
        own_lines = self._document.lines
        self._document.lines = {}
        try:
            merged_values = self.mapping(node, where, depth + 1)
        finally:
            merged_lines = self._document.lines
            self._document.lines = own_lines
        # ``place[len(where)]`` is the key of this block below which that line belongs
        own_lines.update({place: line for place, line in merged_lines.items() if place[len(where)] not in key_lines})
        for key, value in merged_values.items():
            if key not in key_lines:
                key_lines[key] = merged_lines[(*where, key)]
                values[key] = value

    def value(self, node: Node, where: Where, depth: int) -> Any:
        """Convert a node to plain data, and record where it is. An unusable one becomes a finding, and ``_MISSING``."""
        self._check_limits(node, where, depth)
        line = node.start_mark.line + 1
        tag = str(node.tag)
        if isinstance(node, MappingNode) and tag == f"{_TAG}map":
            return self.mapping(node, where, depth)
        if isinstance(node, SequenceNode) and tag == f"{_TAG}seq":
            items = []
            for index, item in enumerate(node.value):
                self._document.lines[(*where, index)] = item.start_mark.line + 1
                item_value = self.value(item, (*where, index), depth + 1)
                if item_value is not _MISSING:
                    items.append(item_value)
            return tuple(items)
        if isinstance(node, ScalarNode):
            begin = node.start_mark.index
            end = node.end_mark.index
            is_plain_text = tag == f"{_TAG}str" and not node.style
            if is_plain_text and (rest := _NUMBER_AFTER_TEXT.match(self._document.text, end)):
                self._document.places.setdefault(where, (begin, rest.end()))
                text = CutText(node.value)
                text.whole = f"{text}{rest[0].rstrip()}"
                return text
            self._document.places.setdefault(where, (begin, end))
            return self._scalar(str(node.value), tag.removeprefix(_TAG), where, line)
        return self._report(where, _NO_TAG, line)

    def _scalar(self, text: str, tag: str, where: Where, line: int) -> Any:
        """Convert a scalar by its YAML tag. An empty or invalid one becomes a finding, and ``_MISSING``."""
        try:
            match tag:
                case "str" | "timestamp":  # dates stay text until the schema parses them
                    return text
                case "int" if ":" in text:  # YAML 1.1 reads 22:00 as a number in base 60
                    return text
                case "int":
                    return _integer(text)
                case "float":
                    return Number(text)
                case "bool":
                    return text.lower() in {"true", "yes", "on"}
                case "null" if _NUMBER_AS_VALUE.search(self._document.text_of(self._document.line(where))):
                    what = 'has no value, because # begins a comment; write a text like "#4711" in quotes'
                    return self._report(where, what, self._document.line(where))
                case "null" if where in (("consent", "granted_by"), ("consent", "ticket")):
                    line = self._document.lines.get(where, line)  # an empty value begins where the next key does
                    return self._report(where, "is still blank; fill it in once the consent is approved", line)
                case "null":
                    return self._report(
                        where,
                        "has no value; write one, or remove the key. If it is a block, {} takes its defaults",
                        line,
                    )
        except ValueError:
            return self._report(where, "is not a usable number", line)
        return self._report(where, _NO_TAG, line)

    def _report(self, where: Where, what: str, line: int) -> Any:
        self._document.findings.append(InventoryFinding(where, what, line))
        return _MISSING

    def _check_limits(self, node: Node, where: Where, depth: int) -> None:
        """Count this value. Raise InventoryError if there are too many, or it is nested too deeply."""
        self._left -= 1
        line = node.start_mark.line + 1
        if self._left < 0:
            what = f"more than {MAX_VALUES} values once aliases are expanded; expected an inventory"
            raise self._document.refuse([InventoryFinding((), what, line)])
        if depth > MAX_DEPTH:
            what = f"nested deeper than {MAX_DEPTH} levels, or an alias of a block inside itself"
            raise self._document.refuse([InventoryFinding((), what, line)])


class CutText(str):
    """A text that YAML has ended before a ``#`` with a number. Only where any text is allowed, that was no comment."""

    __slots__ = ("whole",)
    whole: str


class Whole(int):
    """A YAML number without a point, and its spelling: as a ticket, 0117 differs from 117."""

    text: str


class Number(float):
    """A YAML number with a point, and its spelling: as a version, 1.10 differs from 1.1."""

    text: str

    def __new__(cls, text: str) -> Number:
        plain = text.replace("_", "").lower().replace(".inf", "inf").replace(".nan", "nan")
        self = super().__new__(cls, plain)
        self.text = text
        return self


def _integer(text: str) -> Whole:
    plain = text.replace("_", "")
    digits = plain.lstrip("+-").lower()
    base = {"0x": 16, "0o": 8, "0b": 2}.get(digits[:2], 10)
    number = Whole(int(plain, base))
    number.text = text
    return number

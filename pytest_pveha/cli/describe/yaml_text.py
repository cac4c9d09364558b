"""Write an inventory as YAML, with its notes: ``# guess: …`` behind a value, ``# missing: …`` below a block."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from pytest_pveha.cli.describe.draft import Draft, Where
from pytest_pveha.inventory.model import Inventory

WIDTH = 120
_LOGINS = ("ssh", "bmc")
"""Blocks that get one line each, however long: every node has them, and people rarely read them."""
_PLAIN = re.compile(r"[A-Za-z0-9/~_](?:[A-Za-z0-9._/@+=~-]|:(?=\S)| (?=[A-Za-z0-9(/]))*")
_ADDRESS = re.compile(r"\d+\.\d+\.\d+\.\d+(?:[:/]\d+)?")
_OTHER = re.compile(r"[\d._+-]+(?:e[+-]?\d+)?|0[xob][\da-f_]*|true|false|null|yes|no|on|off|~", re.IGNORECASE)
"""Texts that YAML would read as something else."""


class YamlText:
    """Writes the data of a draft."""

    def __init__(self, draft: Draft) -> None:
        self._draft = draft
        self._marks = draft.marks
        places = [(*where, "") for where in draft.notes]
        self._noted = {place[:end] for place in places for end in range(1, len(place))}
        """Blocks with a note inside, which don't fit on one line."""

    def inventory(self, head: Iterable[str]) -> str:
        """Return the whole file."""
        lines = [f"# {line}".rstrip() for line in head]
        for name in Inventory.model_fields:
            if name in self._draft.data:
                lines += self.entry((name,), self._draft.data[name])
            else:
                lines += self._notes((name,), "")
        return "\n".join(lines) + "\n"

    def entry(self, where: Where, value: Any, pad: str = "") -> list[str]:
        """Return the YAML lines of one key and its value, with its marks and notes, indented by ``pad``."""
        note = f"  # {self._marks[where]}" if where in self._marks else ""
        key_line = f"{pad}{scalar(where[-1])}:"
        one_line = in_line(value)
        if not isinstance(value, Mapping | list) or self._on_one_line(where, value, len(key_line) + len(one_line)):
            return [f"{key_line} {one_line}{note}{self._marks_inside(where, value)}"]
        if isinstance(value, list):
            return [f"{key_line}{note}", *(f"{pad}  - {in_line(item)}" for item in value)]
        notes = self._notes(where, f"{pad}  ")
        if not value:
            return [f"{key_line} {{}}{note}  # remove the braces when you add a line", *notes]
        if where == ("guests",):
            inner = [line for sid, guest in value.items() for line in self.guest(sid, guest)]
        else:
            inner = [line for name, item in value.items() for line in self.entry((*where, name), item, f"{pad}  ")]
        return [f"{key_line}{note}", *inner, *notes]

    def guest(self, sid: str, guest: Mapping[str, Any]) -> Iterator[str]:
        """Yield the lines of an entry of the list of guests."""
        if guest.keys() - {"found_as"} == {"probes"}:  # an entry that only adds probes takes one line
            yield f"  - {in_line({'id': sid, **guest})}{self._marks_inside(('guests', sid), guest)}"
            return
        yield f"  - id: {scalar(sid)}"
        for name, item in guest.items():
            yield from self.entry(("guests", sid, name), item, "    ")

    def _on_one_line(self, where: Where, value: Any, width: int) -> bool:
        if where in self._noted or (len(where) == 1 and value):
            return False
        return where[-1] in _LOGINS or (width < WIDTH and _flat(value))

    def _marks_inside(self, where: Where, value: Any) -> str:
        """Return the comments, such as ``guess:``, of all keys inside a block that is written on one line."""
        marks = ""
        for key, item in value.items() if isinstance(value, Mapping) else ():
            if mark := self._marks.get((*where, key)):
                marks += f"  # {mark} ({key})"
            marks += self._marks_inside((*where, key), item)
        return marks

    def _notes(self, where: Where, pad: str) -> list[str]:
        return [f"{pad}# {line}" for line in self._draft.notes.get(where, ())]


def plain_text(data: Mapping[str, Any], head: Iterable[str]) -> str:
    """Return data without notes as YAML."""
    writer = YamlText(Draft())
    lines = [line for key, value in data.items() for line in writer.entry((key,), value)]
    return "\n".join([*(f"# {line}".rstrip() for line in head), *lines]) + "\n"


def in_line(value: Any) -> str:
    """Return the value in YAML's flow style."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{scalar(key)}: {in_line(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(in_line, value)) + "]"
    return scalar(value)


def scalar(value: Any) -> str:
    """Return a plain value, in quotes if YAML would otherwise read it as something else."""
    if isinstance(value, bool | int | float):
        return json.dumps(value)
    text = str(value)
    plain = _PLAIN.fullmatch(text) and not _OTHER.fullmatch(text)
    return text if plain or _ADDRESS.fullmatch(text) else json.dumps(text, ensure_ascii=False)


def _flat(value: Any) -> bool:
    """Return whether a value is easy to read on one line: without mappings inside of mappings."""
    inner = value.values() if isinstance(value, Mapping) else value
    return not any(isinstance(item, Mapping) for item in inner)

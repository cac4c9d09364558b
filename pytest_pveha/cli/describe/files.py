"""Read and write the files of ``pveha init``: the inventory, and the record ``NAME.found.yml`` beside it."""

import os
import re
from collections.abc import Iterator, Mapping
from difflib import SequenceMatcher
from io import StringIO
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.cli.describe.changes import InventoryChange
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.yaml_text import YamlText, plain_text
from pytest_pveha.inventory import load
from pytest_pveha.inventory.document import read
from pytest_pveha.terms.pasteable_paths import shell_word

_HEAD = (
    "What `pveha init` found on the cluster. `pveha init --update` compares the cluster with it, and",
    "`pveha simulate` makes a copy from it. Keep it beside the inventory. Don't edit this file: edit the inventory.",
)


def record_of(inventory: Path) -> Path:
    """Return the path of the record beside that inventory: ``prod.found.yml``."""
    return inventory.with_name(f"{inventory.stem}.found.yml")


def recorded(inventory: Path) -> dict[str, Any] | None:
    """Return the record beside that inventory, or None if the file doesn't exist."""
    path = record_of(inventory)
    if not path.exists():
        return None
    found = data_of(path)
    if not all(isinstance(found.get(block), dict) for block in ("inventory", "simulator")):
        raise UsageError(
            f"{path}: wasn't written by `pveha init`; remove it, then type: "
            f"pveha init --update --write {shell_word(inventory)}"
        )
    return found


def record_text(found: Mapping[str, Any]) -> str:
    """Return the record as YAML."""
    return plain_text(found, _HEAD)


def data_of(path: Path) -> dict[str, Any]:
    """Read a YAML file into plain dicts and lists."""
    document = read(path)
    if document.findings:
        raise document.refuse(document.findings)
    plain = _plain(document.data)
    assert isinstance(plain, dict)
    return plain


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _plain(item) for key, item in value.items()}
    return [_plain(item) for item in value] if isinstance(value, tuple | list) else value


def write_new(path: Path, text: str, mode: int = 0o600) -> None:
    """Write a file that doesn't exist yet, completely or not at all. By default, only its owner may read it.

    Raises:
        UsageError: it exists, or can't be written.
    """
    try:
        write_whole(path, text.encode(), mode, new=True)
    except FileExistsError:
        raise UsageError(f"{path}: exists already, and no file is overwritten") from None
    except OSError as error:
        raise UsageError(f"{path}: cannot be written: {error.strerror}") from None


def keep_out_of_git(secret: Path) -> None:
    """Add the file to the ``.gitignore`` beside it, unless it is listed. Call it before the secret is written.

    Raises:
        UsageError: that file can't be written.
    """
    path = secret.with_name(".gitignore")
    pattern = b"/" + re.sub(rb"[\\*?\[ ]", rb"\\\g<0>", os.fsencode(secret.name))  # gitignore(5)
    try:
        before = path.read_bytes() if path.exists() else b""
        if pattern not in before.splitlines():
            line_break = b"\n" if before and not before.endswith(b"\n") else b""
            with path.open("ab") as file:
                file.write(line_break + pattern + b"\n")
    except OSError as error:
        raise UsageError(
            f"{path}: cannot be written ({error.strerror}), so git would take the secret {secret.name}; make it "
            "writable, or name another folder with --output"
        ) from None


def updated(path: Path, wanted: list[InventoryChange], now: Draft) -> str:
    """Return the inventory's text with these changes applied. Comments and order are kept.

    Raises:
        InventoryError: the result would not be a valid inventory.
    """
    yaml = YAML()  # keeps comments, order and quotes
    yaml.preserve_quotes = True
    yaml.width = 4096
    yaml.indent(mapping=2, sequence=4, offset=2)
    before = path.read_text(encoding="utf-8")
    document = yaml.load(before)
    for change in wanted:
        _change(document, change, YamlText(now), yaml)
    dumped = StringIO()
    yaml.dump(document, dumped)
    text = "".join(_with_comments(before.splitlines(keepends=True), dumped.getvalue().splitlines(keepends=True)))
    load(path, text.encode())
    return text


def _with_comments(old: list[str], new: list[str]) -> Iterator[str]:
    """Yield the new lines, and the comment lines that ruamel.yaml removed together with the value above them."""
    for _, old_from, old_to, new_from, new_to in SequenceMatcher(None, old, new).get_opcodes():
        kept = new[new_from:new_to]
        yield from kept
        yield from (line for line in old[old_from:old_to] if line.strip()[:1] in ("#", "") and line not in kept)


def _change(document: Any, change: InventoryChange, writer: YamlText, yaml: YAML) -> None:
    """Apply a change to the inventory's YAML document. Its guests are a list, but a change names them by id."""
    *blocks, key = change.where
    if change.where[0] == "guests" and len(change.where) > 1:
        guests = document["guests"]
        if len(change.where) == 2:
            if change.now is None:
                guests.remove(_guest(guests, key))
            else:
                guests.extend(yaml.load("\n".join(writer.guest(key, change.now))))
            return
        block = _guest(guests, change.where[1])
        blocks = blocks[2:]
    else:
        block = document
    for name in blocks:
        block = block[name]
    if change.now is None:
        del block[key]
    else:
        block[key] = yaml.load("\n".join(writer.entry(change.where, change.now)))[key]


def _guest(guests: Any, sid: str) -> Any:
    return next(guest for guest in guests if guest["id"] == sid)

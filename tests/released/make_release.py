"""Writes down what a version promises, for those that come after it.

    python tests/released/make_release.py NAME

makes the folder ``tests/released/NAME`` from the checkout that this Python has installed: inventories and what they
mean, a plan of each kind of fault, the suites and the tests that they collect, and every name that a user's files say
(``interface.json``, ``imports.json``). Add by hand, as the folders beside it have them, ``run.tar.xz``, a sealed run
folder, and a run that has left something to heal: ``killed-run.tar.xz``, which was killed during a fault, or
``update-run.tar.xz``, an update that stopped. The tests here then hold every later version to it. A release's folder is
never changed.
"""

from __future__ import annotations

import ast
import io
import json
import re
import shutil
import subprocess
import sys
import tarfile
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import pytest_pveha

HERE = Path(__file__).parent
ROOT = Path(pytest_pveha.__file__).parents[1]
PAGES = ("docs/reference/fixtures.md", "docs/reference/faults.md", "contributing/suites.md")
ALL_PAGES = [ROOT / "README.md", *(ROOT / "docs").rglob("*.md"), *(ROOT / "contributing").glob("*.md")]
CHANCE = {
    "bmc.identity",
    "cluster.request",
    "elsewhere.room",
    "homes.nodes",
    "homes.rules",
    "node.votes",
    "ring.of",
    "tiebreaker.room",
}
"""Members that are called like another word in the row of their fixture, and are not meant there."""


def write(folder: Path, config: pytest.Config) -> None:
    """The release's folder, but for its runs."""
    from interface import interface, vocabulary

    from pytest_pveha.inventory import load

    (folder / "models").mkdir(parents=True, exist_ok=True)
    shutil.copytree(ROOT / "inventories", folder / "inventories")
    for path in sorted((folder / "inventories").glob("*.yml")):
        _json(folder / "models" / f"{path.stem}.json", json.loads(load(path).model.model_dump_json()))
    _json(folder / "plans.json", list(plans()))
    found = interface(config)
    said = {*_said_in_pages(), *_said_in_suites()}
    _json(folder / "interface.json", found | {"members": dict(_public(found["members"], said))})
    words = sorted(_said_as_code() & vocabulary(ROOT / "pytest_pveha"))
    (folder / "words.txt").write_text("".join(f"{word}\n" for word in words), encoding="utf-8")
    write_suites(folder)


def write_suites(folder: Path) -> None:
    """The suites, the tests that they collect, and what they and the pages import."""
    from releases import COLLECTED_ON

    with tarfile.open(folder / "suites.tar.xz", "w:xz") as packed:  # an archive, so that no tool reformats them
        for path in sorted((ROOT / "suites").rglob("*.py")):
            member = tarfile.TarInfo(path.relative_to(ROOT).as_posix())
            member.size = path.stat().st_size
            packed.addfile(member, io.BytesIO(path.read_bytes()))
    _json(folder / "collected.json", {name: _collected(name) for name in COLLECTED_ON})
    _json(folder / "imports.json", dict(sorted(_imports())))


def _collected(inventory: str) -> list[str]:
    words = ["--collect-only", "-q", "-p", "no:cacheprovider", f"--inventory=inventories/{inventory}.yml", "suites"]
    printed = subprocess.check_output([sys.executable, "-m", "pytest", *words], cwd=ROOT, text=True)
    return sorted(line for line in printed.splitlines() if line.startswith("suites/") and "::" in line)


def _imports() -> Iterator[tuple[str, str | None]]:
    """What the suites and the pages import or name in full; of a page's classes, the members that the page names."""
    from interface import WORD, described, members_of, resolved

    for path in (ROOT / "suites").rglob("*.py"):
        yield from ((name, described(resolved(name))) for name in _imported(path.read_text(encoding="utf-8")))
    for path in ALL_PAGES:
        text = path.read_text(encoding="utf-8")
        blocks = [textwrap.dedent(block) for block in re.findall(r"^ *```python\n(.*?)^ *```", text, re.M | re.S)]
        blocks += re.findall(r"^ +(from pytest_pveha\S* import .*)", text, re.M)
        blocks += [f"from {of} import {name}" for name, of in re.findall(r"`@(\w+)\S*` from `(pytest_pveha\S+)`", text)]
        names = {name for block in blocks for name in _imported(block)}
        names.update(re.findall(r"(?<!logger )`(pytest_pveha(?:\.\w+)+)(?:\(\))?`", text))
        words = set(WORD.findall(" ".join([*blocks, *re.findall(r"`([^`\n]+)`", text)])))
        for name in names:
            yield name, described(resolved(name))
            for member, how in members_of(name):
                if words.issuperset(member.removeprefix(f"{name}.").split(".")):
                    yield member, how


def _imported(code: str) -> Iterator[str]:
    """The full names of what the code imports from us, and of what it takes from our modules: ``ha.fenced``."""
    nodes = list(ast.walk(ast.parse(code)))
    ours = [node for node in nodes if isinstance(node, ast.ImportFrom) and str(node.module).startswith("pytest_pveha")]
    names = {alias.asname or alias.name: f"{node.module}.{alias.name}" for node in ours for alias in node.names}
    yield from names.values()
    for node in nodes:
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in names:
            yield f"{names[node.value.id]}.{node.attr}"


def plans() -> Iterator[dict[str, Any]]:
    """What a journal says of each kind of fault, and of whom it is a proof."""
    from pytest_pveha.faults.fault import about, params
    from tests.unit.faults.test_faults import SAMPLES

    for number, fault in enumerate(SAMPLES, start=1):
        of = json.loads(json.dumps(params(fault)))
        plan = {"fault": f"{fault.kind}-{number}", "type": type(fault).__name__, "params": of}
        judged = about(fault)
        undo = {"by_hand": fault.undo}
        proves = [] if fault.is_background else judged["of"]
        yield plan | {"undo": undo, "trial": False, "unattended": False, "about": judged, "proves": proves}


def _public(members: dict[str, str | None], said: set[str]) -> Iterator[tuple[str, str | None]]:
    """The members that pages or suites name; what all of a kind have, such as a node's name, for each fixture of it."""
    for path, how in members.items():
        parts = path.split(".")
        if path not in CHANCE and all(".".join((parts[0], *parts[1:end])) in said for end in range(2, len(parts) + 1)):
            yield path, how


def _said_in_pages() -> Iterator[str]:
    """``run.expect`` wherever it stands so, and ``ring.token`` from the row or the section that is about ``ring``."""
    for page in PAGES:
        text = (ROOT / page).read_text(encoding="utf-8")
        for dotted in re.findall(r"\b[a-z_]+(?:\.[a-z_]+)+", text):
            parts = dotted.split(".")
            yield from (".".join(parts[:end]) for end in range(2, len(parts) + 1))
        for name, row in re.findall(r"^\| `(\w+)` \|(.*)$", text, re.M):
            words = re.findall(r"[a-z_]+", row)
            yield from (f"{name}.{word}" for word in words)
            yield from (f"{name}.{one}.{word}" for one in re.findall(r"`([a-z_]+)`", row) for word in words)
        for name, section in re.findall(r"^###? `(\w+)`$(.*?)(?=^#|\Z)", text, re.M | re.S):
            yield from (f"{name}.{method}" for method in re.findall(r"`(\w+)[(`]", section))


def _said_in_suites() -> Iterator[str]:
    """``victim.name`` where a test that has the fixture ``victim`` says so."""
    for path in sorted((ROOT / "suites").rglob("*.py")):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Attribute) and re.fullmatch(r"[a-z_]+(\.[a-z_]+)+", dotted := ast.unparse(node)):
                yield dotted


def _said_as_code() -> set[str]:
    """Every word that a page prints as code: in a line, in a block, or in the title of a table's row."""
    from interface import WORD

    found: set[str] = set()
    for path in ALL_PAGES:
        text = path.read_text(encoding="utf-8")
        blocks = re.compile(r"^```.*?^```|^    \S.*?$", re.M | re.S)
        for code in [*blocks.findall(text), *re.findall(r"`([^`]+)`", blocks.sub("", text))]:
            found.update(WORD.findall(code))
    return found


def _json(path: Path, value: object) -> None:
    path.write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


class _Writer:
    """Takes part in a run of pytest that only collects: fixtures and options are there then."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        write(self.folder, session.config)


if __name__ == "__main__":
    sys.path[:0] = [str(HERE), str(ROOT)]
    words = ["--collect-only", "-qq", "-p", "no:cacheprovider", str(ROOT / "tests" / "unit" / "test_clock.py")]
    sys.exit(
        pytest.main([f"--rootdir={ROOT}", "-c", str(ROOT / "pyproject.toml"), *words], [_Writer(HERE / sys.argv[1])])
    )

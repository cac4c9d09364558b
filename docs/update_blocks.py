"""Write the tables and listings that only repeat the code into the hand-written pages: ``make pages``.

Each stands between ``<!-- generated: NAME -->`` and ``<!-- end -->``. NAME is a key of ``TABLES``, or a Python file.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha import cli, plugin
from pytest_pveha.hooks import fixtures
from pytest_pveha.inventory import FAULT_KINDS
from pytest_pveha.logbook.kinds import KINDS
from pytest_pveha.observe.logs.news import HEADLINES
from pytest_pveha.run.site_checks import SiteChecks
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.site_ring import SiteRing

ROOT = Path(__file__).parents[1]
PAGES = sorted([*(ROOT / "docs").rglob("*.md"), *(ROOT / "contributing").glob("*.md")])
BLOCK = re.compile(r"^<!-- generated: (\S+) -->\n.*?^<!-- end -->$", re.M | re.S)
Row = tuple[str, ...]
PASSED_ON = ("--pveha-inventory", "--pveha-plan", "--pveha-no-connect", "--pveha-update")
"""The beginnings of the options that only our own commands pass to pytest."""


def _summary(thing: object) -> str:
    return (inspect.getdoc(thing) or "").partition("\n")[0].replace("``", "`")


def _methods(fixture: type, *inherited: str) -> Iterator[Row]:
    yield "method", "meaning"
    for name in (*inherited, *vars(fixture)):
        if name.startswith("_") or name == "like":
            continue
        member, call = getattr(fixture, name), ""
        if inspect.isfunction(member):
            _, *parameters = inspect.signature(member).parameters.values()
            call = str(inspect.Signature([parameter.replace(annotation=parameter.empty) for parameter in parameters]))
        yield f"`{name}{call}`", _summary(member)


def _journal_kinds() -> Iterator[Row]:
    yield "kind", "records", "required fields"
    for kind, model in KINDS.items():
        yield f"`{kind}`", _summary(model), ", ".join(f"`{name}`" for name in sorted(model.required()))


def _fixtures() -> Iterator[Row]:
    yield "fixture", "scope", "what it is"
    members: dict[str, Any] = vars(fixtures)
    for name, member in members.items():
        if marker := getattr(member, "_fixture_function_marker", None):
            yield f"`{name}`", marker.scope.replace("function", "test"), _summary(member)


def _commands() -> Iterator[Row]:
    yield "command", "what it does"
    for name, meaning in re.findall(r"^  (\w+) +(.+)$", cli.parser(lists_all=True).description or "", re.M):
        yield f"`pveha {name}`", meaning


def _options() -> Iterator[Row]:
    yield "option", "meaning"
    yield "`--inventory FILE`", "the cluster under test"
    parser = pytest.Parser(_ispytest=True)
    plugin.pytest_addoption(parser)
    for option in parser.getgroup("pveha").options:
        name, about = option.names()[0], option.attrs()
        if name.startswith(PASSED_ON):
            continue
        value, meaning = about.get("metavar") or "", about["help"]
        if choices := about.get("choices"):
            value = name.removeprefix("--pveha-").upper()
            meaning, named = re.subn(rf"(?<![\w-])({'|'.join(choices)})(?![\w-])", r"`\1`", meaning)
            if named < len(choices):
                meaning = f"{', '.join(f'`{choice}`' for choice in choices)}: {about['help']}"
        yield f"`{f'{name} {value}'.strip()}`", meaning


def _headlines() -> Iterator[Row]:
    yield "headline", "means", "finding of a destructive test"
    for name, line in HEADLINES.items():
        yield f"`{name}`", line.meaning, "none" if line.early else line.level


TABLES: dict[str, list[Row]] = {
    "guests": [*_methods(SiteGuests)],
    "nodes": [*_methods(SiteNodes, "only")],
    "ceph": [*_methods(SiteCeph)],
    "ring": [*_methods(SiteRing)],
    "checks": [*_methods(SiteChecks)],
    "journal-kinds": [*_journal_kinds()],
    "fault-kinds": [("kind", "covers"), *((f"`{kind}`", meaning) for kind, meaning in FAULT_KINDS.items())],
    "headlines": [*_headlines()],
    "fixtures": [*_fixtures()],
    "commands": [*_commands()],
    "options": [*_options()],
}


def _block(name: str) -> str:
    if name.endswith(".py"):
        return f"```python\n{(ROOT / name).read_text(encoding='utf-8')}```"
    head, *rows = TABLES[name]
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ("---",) * len(head), *rows))


def updated(text: str) -> str:
    """Return a page's text with today's blocks."""
    return BLOCK.sub(lambda found: f"<!-- generated: {found[1]} -->\n\n{_block(found[1])}\n\n<!-- end -->", text)


if __name__ == "__main__":
    for page in PAGES:
        page.write_text(updated(page.read_text(encoding="utf-8")), encoding="utf-8")

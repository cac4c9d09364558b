"""Write the tables and listings that only repeat the code into the hand-written pages: ``make pages``.

Each stands between ``<!-- generated: NAME -->`` and ``<!-- end -->``. NAME is a key of ``TABLES``, or a Python file.
"""

import dataclasses
import inspect
import re
import sys
import typing
from collections.abc import Iterable, Iterator
from operator import attrgetter
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha import api, cli, plugin
from pytest_pveha.hooks import fixtures
from pytest_pveha.inventory import FAULT_KINDS
from pytest_pveha.logbook.kinds import KINDS
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES
from pytest_pveha.terms.signatures import return_annotation, signature

ROOT = Path(__file__).parents[1]
PAGES = sorted([*(ROOT / "docs").rglob("*.md"), *(ROOT / "contributing").glob("*.md")])
BLOCK = re.compile(r"^<!-- generated: (\S+) -->\n.*?^<!-- end -->$", re.M | re.S)
Row = tuple[str, ...]
PASSED_ON = ("--pveha-inventory", "--pveha-plan", "--pveha-no-connect", "--pveha-update")
"""The beginnings of the options that only our own commands pass to pytest."""

# The manual shows only what a test of one's own usually needs.
FIXTURES = (
    "cluster",
    "nodes",
    "guests",
    "ceph",
    "node",
    "bmc",
    "guest",
    "home",
    "victim",
    "minority",
    "room",
    "lost",
    "residents",
    "objectives",
    "run",
    "faults",
)
MEMBERS = {
    "cluster": (api.Cluster, ("get", "api", "is_quorate", "online_nodes", "guests", "ha_options")),
    "node": (api.Node, ("host", "running_guests", "votes", "boot_id", "clock_offset", "own_addresses")),
    "bmc": (api.NodeBmc, ("power_state", "identity", "sel", "after_outage", "boot_override")),
    "ceph": (api.SiteCeph, ("health", "is_clean", "status", "pools", "flags", "osds_of")),
    "guests": (api.SiteGuests, ("on", "off", "other_node_for", "backup_age")),
}
CONDITIONS = (
    "ha.fenced",
    "ha.started",
    "ha.answering",
    "ha.online",
    "ha.quorum_whole",
    "guest_state.answers",
    "guest_state.runs_on",
    "guest_state.started_again",
    "guest_state.untouched",
    "life.reset",
    "node_state.not_fenced",
    "placement.by_the_rules",
    "quorum.kept",
    "quorum.lost",
    "quorum.links_up",
    "ceph_state.back",
    "ceph_state.clean",
    "upkeep.emptied",
)
MEASURES = (
    "recovery_time",
    "downtime",
    "service_downtime",
    "lost_writes",
    "lost_commits",
    "data_loss",
    "write_stall",
    "answer_slowdown",
    "restarts",
    "collateral_resets",
    "fences",
    "quorum_losses",
    "backup_age",
)


def _summary(thing: object) -> str:
    """Return the first paragraph of the docstring."""
    return " ".join((inspect.getdoc(thing) or "").partition("\n\n")[0].split()).replace("``", "`")


def _call(name: str, thing: Any) -> str:
    """Return how a test writes this function or property, without types."""
    if not inspect.isfunction(thing):
        return f"`{name}`"
    shown = []
    for parameter in signature(thing).parameters.values():
        if parameter.name not in ("self", "deadline"):
            shown.append(parameter.replace(annotation=parameter.empty))
    return f"`{name}{inspect.Signature(shown)}`"


def _members(*fixtures: str) -> Iterator[Row]:
    yield "you write", "meaning"
    for fixture in fixtures:
        kind, names = MEMBERS[fixture]
        for name in names:
            member = getattr(kind, name)
            yield _call(f"{fixture}.{name}", member), _summary(member) + _fields_returned(member)


def _fields_returned(member: Any) -> str:
    """Return a sentence with the fields of the dataclass that the method returns; empty for other results."""
    if not inspect.isfunction(member):
        return ""
    returns = return_annotation([*typing.get_overloads(member), member][0])
    for word in re.findall(r"\w+", returns):
        if dataclasses.is_dataclass(record := getattr(sys.modules[member.__module__], word, None)):
            return f" Fields: {', '.join(f'`{field.name}`' for field in dataclasses.fields(record))}."
    return ""


def _functions(head: str, names: Iterable[str]) -> Iterator[Row]:
    yield head, "meaning"
    for name in names:
        function = attrgetter(name)(api)
        yield _call(name, function), _summary(function)


def _journal_kinds() -> Iterator[Row]:
    yield "kind", "records", "required fields"
    for kind, model in KINDS.items():
        yield f"`{kind}`", _summary(model), ", ".join(f"`{name}`" for name in sorted(model.required()))


def _fixtures() -> Iterator[Row]:
    yield "fixture", "scope", "what it is"
    for name in FIXTURES:
        fixture = getattr(fixtures, name)
        yield f"`{name}`", fixture._fixture_function_marker.scope.replace("function", "test"), _summary(fixture)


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
        name = option.names()[0]
        about = option.attrs()
        if name.startswith(PASSED_ON):
            continue
        value = about.get("metavar") or ""
        meaning = about["help"]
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
    "members": [*_members("cluster", "node", "bmc", "ceph")],
    "guests": [*_members("guests")],
    "conditions": [*_functions("for `run.expect`", CONDITIONS)],
    "measures": [*_functions("for `run.claim`", MEASURES)],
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

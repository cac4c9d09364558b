"""The pages about the inventory list exactly the keys, choices and defaults of the models."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from types import UnionType
from typing import Any, Literal, Union, get_args, get_origin

import pytest
from pydantic.fields import FieldInfo

from docs.update_tables import CATALOGUE, PAGES, catalogue_page, fields, updated
from pytest_pveha import cli
from pytest_pveha.inventory import FAULT_KINDS, Inventory, json_schema, load, values
from pytest_pveha.inventory.base import meaning
from pytest_pveha.run.planning import catalogue

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"
ROW = re.compile(r"^\| `([\w.]+)` \| (.*?) \| (.*?) ?\| (.*?) ?\|$", re.M)
Row = tuple[str, str, str]
"""Value, default and meaning."""


def blocks(text: str) -> dict[str, str]:
    """The page's sections about a block of the inventory, by its key."""
    parts = re.split(r"^## `(\w+)`$", text, flags=re.M)
    return dict(zip(parts[1::2], parts[2::2], strict=True))


def documented() -> dict[str, Row]:
    """Each key in the tables, with the keys that lead to it: ``nodes.bmc.port``."""
    found = {}
    for block, text in blocks((REFERENCE / "inventory.md").read_text(encoding="utf-8")).items():
        found |= {f"{block}.{key}": tuple(cells) for key, *cells in ROW.findall(text)}
    simulator = ROW.findall((REFERENCE / "simulator.md").read_text(encoding="utf-8"))
    assert len({key for key, *_ in simulator}) == len(simulator), "a key has two rows"
    return found | {f"simulator.{key}": tuple(cells) for key, *cells in simulator}


DOCUMENTED = documented()
FIELDS = dict(fields(Inventory))


def test_every_block_and_key_is_documented() -> None:
    """The pages have each key of each block once, and no other. Of the simulator's keys, they have a selection."""
    page = (REFERENCE / "inventory.md").read_text(encoding="utf-8")
    assert set(blocks(page)) == set(Inventory.model_fields)
    assert set(DOCUMENTED) <= set(FIELDS)
    assert [key for key in FIELDS if key not in DOCUMENTED and not key.startswith("simulator.")] == []


def test_the_schema_explains_every_key_of_the_simulator() -> None:
    """``pveha schema inventory`` has those that the page leaves out."""
    schema = json.dumps(json_schema())
    for key, field in FIELDS.items():
        if key.startswith("simulator."):
            assert meaning(field), key
            assert json.dumps(meaning(field)) in schema, key


def test_meanings_are_those_of_the_models() -> None:
    """Each key is explained once, below its field; ``make pages`` writes that into the pages."""
    assert [page.name for page in PAGES if page.read_text(encoding="utf-8") != updated(page)] == []


def test_the_catalogue_is_that_of_the_suites() -> None:
    """``make pages`` writes it."""
    assert CATALOGUE.read_text(encoding="utf-8") == catalogue_page()


def test_the_list_has_every_readiness_check(capsys: pytest.CaptureFixture[str]) -> None:
    """The catalogue leaves them to ``pveha list``."""
    assert cli.main(["list", "--verbose"]) == 0
    printed = " ".join(capsys.readouterr().out.split())
    for check in catalogue.checks():
        assert f"{'* ' * check.blocks}{check.code.name} {check.level} {check.short} {check.title}" in printed


def choices(annotation: Any) -> set[str]:
    """The words that a key takes; none if it takes anything else."""
    if get_origin(annotation) is Literal:
        return {str(word).replace("True", "true") for word in get_args(annotation)}
    if get_origin(annotation) in (Union, UnionType, tuple):
        return set().union(*map(choices, get_args(annotation)))
    return set()


def read(field: FieldInfo, cell: str) -> Any:
    """The value that an inventory has if it says what stands in this cell."""
    if cell in ("true", "false"):
        return cell == "true"
    if isinstance(field.default, int | float):
        for parse in (float, values.parse_duration, values._size):
            try:
                return parse(cell)
            except ValueError:
                continue
    return cell


def mistakes(field: FieldInfo, value: str, default: str) -> Iterator[str]:
    """What a row says differently from the model."""
    words = choices(field.annotation)
    if words and words != set(FAULT_KINDS) and words != set(re.findall(r"`([^`]+)`", value)):
        yield f"takes {sorted(words)}"
    if field.is_required() != (default == "required"):
        yield "is required" if field.is_required() else "is not required"
    elif isinstance(field.default, str | int | float):
        if read(field, default.strip("`")) != field.default:
            yield f"has the default {field.default}"
    elif default not in ("", "required", "if real"):
        yield "has no default"


def test_choices_and_defaults_are_right() -> None:
    """Each row has its key's choices, and its default or whether it is required."""
    wrong = [f"{key} {said}" for key, row in DOCUMENTED.items() for said in mistakes(FIELDS[key], *row[:2])]
    assert wrong == []


def test_every_kind_of_fault_is_explained() -> None:
    """The table explains every kind of fault that a consent can allow."""
    page = (REFERENCE / "inventory.md").read_text(encoding="utf-8")
    for kind, covers in FAULT_KINDS.items():
        assert f"| `{kind}` | {covers} |" in page


def test_the_minimal_inventory_is_valid_and_spares_production() -> None:
    assert load(REFERENCE.parents[1] / "inventories" / "example-minimal.yml").production == "spare"

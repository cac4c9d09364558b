"""The JSON Schema says what the models say."""

import json
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft202012Validator
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from pytest_pveha.inventory import Inventory, document, json_schema
from pytest_pveha.inventory.base import meaning
from pytest_pveha.inventory.driver import Driver
from pytest_pveha.inventory.validation_errors import inner_type
from tests.support.inventory_texts import REAL, SIMULATED

ROOT = Path(__file__).parents[3]


def plain(text: str) -> Any:
    """The data of an inventory's text, as JSON has it."""
    return json.loads(json.dumps(document.parse(Path("site.yml"), text.encode()).data))


@cache
def validator() -> Draft202012Validator:
    return Draft202012Validator(json_schema())


def complaints(text: str) -> list[str]:
    """Where the schema finds something wrong."""
    found = validator().iter_errors(plain(text))
    return sorted(error.json_path for error in found)


def fields(model: type[BaseModel]) -> dict[str, FieldInfo]:
    """The keys that a block may have, whatever its driver."""
    return model.all_fields() if issubclass(model, Driver) else model.model_fields


def models(model: type[BaseModel], path: str = "") -> Iterator[tuple[str, type[BaseModel]]]:
    """Every block with its place: ``nodes.<name>.bmc``, ``guests[]``."""
    yield path, model
    for name, field in fields(model).items():
        inner, suffix = inner_type(field.annotation)
        if isinstance(inner, type) and issubclass(inner, BaseModel):
            yield from models(inner, f"{path}.{name}{suffix}".removeprefix("."))


@pytest.mark.slow
def test_schema_is_a_schema() -> None:
    """It names its dialect and is valid in it."""
    schema = json_schema()
    assert schema["$schema"] == "https://json-schema.org/draft/2020-12/schema"
    Draft202012Validator.check_schema(schema)


@pytest.mark.parametrize("name", ["sim-3node.yml", "example-prod.yml"])
def test_shipped_inventories_fit_the_schema(name: str) -> None:
    """What ships is right for editors too."""
    assert complaints((ROOT / "inventories" / name).read_text(encoding="utf-8")) == []


@pytest.mark.parametrize(
    ("text", "where"),
    [
        (REAL.replace("name: small", "nam: small"), ["$.site", "$.site"]),
        (REAL.replace("rto: 5 min", "rto: 300"), ["$.objectives.tiers.gold.rto"]),
        (REAL.replace("rto: 5 min", "rto: 5 m"), ["$.objectives.tiers.gold.rto"]),
        (REAL.replace("env:TOKEN", "hunter2"), ["$.cluster.api.token_secret"]),
        (REAL.replace("id: vm:101", "id: 101"), ["$.guests[0].id"]),
        (REAL.replace("port: 443}}", "port: 443}, agent: true}"), ["$.guests[0].probes[0]"]),
        (REAL.replace("    address: 192.0.2.11\n", ""), ["$.nodes.pve1"]),
        (REAL.replace("[192.0.2.11, 192.0.2.12]", "[192.0.2.11]"), ["$.cluster.api.endpoints"]),
        (SIMULATED.replace("{seed: 1}", "{seed: one}"), ["$.simulator.seed"]),
        (SIMULATED.replace("pve2: {}", "pve_2: {}"), ["$.nodes"]),
        (REAL + "networks: {lan: {interface: eno1}}\n", ["$.networks"]),
        (REAL + "cepth: {}\n", ["$"]),
    ],
)
def test_schema_rejects(text: str, where: list[str]) -> None:
    """The schema finds what is wrong in one block, where it is."""
    assert complaints(text) == where


def test_schema_accepts_the_small_inventories() -> None:
    """A simulated site may leave out what a real one may not."""
    assert complaints(REAL) == []
    assert complaints(SIMULATED) == []


def test_schema_has_every_field_with_its_description() -> None:
    """Editors show for each key what the model says about it, and refuse other keys."""
    definitions = json_schema()["$defs"]
    for path, model in models(Inventory):
        schema = definitions[model.__name__] if path else json_schema()
        assert schema["additionalProperties"] is False, path
        assert set(schema["properties"]) == set(fields(model)), path
        for name, field in fields(model).items():
            assert field.description, f"{path}.{name}"
            assert schema["properties"][name]["description"] == meaning(field), f"{path}.{name}"
        kinds = model.known().values() if issubclass(model, Driver) else [model]
        own = [{name for name, field in kind.model_fields.items() if field.is_required()} for kind in kinds]
        required = set.intersection(*own) - {"driver"}
        assert set(schema.get("required", [])) == required, path


def test_schema_knows_no_null_and_no_bare_seconds() -> None:
    """No key takes null, and no default is a number where a file writes a unit."""
    text = json.dumps(json_schema())
    assert '"null"' not in text
    for definition in json_schema()["$defs"].values():
        for field in definition.get("properties", {}).values():
            assert not (field.get("type") == "string" and isinstance(field.get("default"), int | float))

"""The inventory's JSON Schema, for editors and other tools."""

import inspect
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Final, get_args, get_origin

from pydantic import TypeAdapter
from pydantic.json_schema import models_json_schema

from pytest_pveha.base import extensions
from pytest_pveha.inventory.base import Block, meaning
from pytest_pveha.inventory.driver import Bmc, Driver, Pdu
from pytest_pveha.inventory.model import Inventory

DIALECT: Final = "https://json-schema.org/draft/2020-12/schema"


def json_schema() -> dict[str, Any]:
    """Return the schema of an inventory file, with the drivers of installed packages.

    The schema lacks the rules between blocks, which only ``load`` checks.
    """
    extensions.load()
    kinds: tuple[type[Driver], ...] = (Bmc, Pdu)
    drivers = [model for kind in kinds for model in kind.known().values()]
    top_models: list[type[Block]] = [Inventory, *drivers]
    references, generated = models_json_schema([(model, "validation") for model in top_models])
    definitions = generated["$defs"]

    def name_of(model: type[Block]) -> str:
        """Return the model's key in ``$defs``, which ends its reference."""
        return str(references[model, "validation"]["$ref"]).rpartition("/")[2]

    def definition(model: type[Block]) -> Any:
        return definitions[name_of(model)]

    for model in top_models:
        _describe(model, definition(model))
    # the other blocks are defined under their classes' names
    for model in _subclasses(Block):
        if model not in top_models and model.__name__ in definitions:
            _describe(model, definitions[model.__name__])
    _tidy(definitions)
    for kind in kinds:
        schemas = {name: definition(model) for name, model in kind.known().items()}
        definitions[kind.__name__] = _of_any_driver(kind, schemas)
    schema = definition(Inventory)
    for model in top_models:
        del definitions[name_of(model)]
    schema["$defs"] = definitions
    schema["$defs"]["Probe"] |= {"minProperties": 1, "maxProperties": 1}
    return {
        "$schema": DIALECT,
        "title": "pytest-pveha inventory",
        **{key: value for key, value in schema.items() if key != "title"},
        # a real site must have the settings that the simulator would supply
        "if": {"not": {"required": ["simulator"]}},
        "then": {
            "properties": {
                "cluster": {
                    # unless it has no Proxmox
                    "anyOf": [
                        {"required": ["api"]},
                        {"required": ["proxmox"], "properties": {"proxmox": {"const": False}}},
                    ],
                    "properties": {
                        "api": {
                            "required": ["endpoints", "token_id", "token_secret"],
                            "properties": {"endpoints": {"minItems": 2}},
                        }
                    },
                },
                "nodes": {"additionalProperties": {"required": ["address", "ssh"]}},
                "guests": {"items": {"required": ["probes"], "properties": {"probes": {"minItems": 1}}}},
            }
        },
    }


def _describe(model: type[Block], schema: dict[str, Any]) -> None:
    """Give each property its description and each mapping the pattern of its names."""
    for name, field in model.model_fields.items():
        # a value with a schema of its own hides its field's description, and names lose their pattern
        if text := meaning(field):
            schema["properties"][name]["description"] = text
        _name_keys(schema["properties"][name], field.annotation)


def _subclasses(model: type[Block]) -> Iterator[type[Block]]:
    for child in model.__subclasses__():
        yield child
        yield from _subclasses(child)


def _of_any_driver(kind: type[Driver], schemas: Mapping[str, dict[str, Any]]) -> dict[str, Any]:
    """Merge the drivers' schemas into one for the block: it has all their keys, and an ``if`` for each driver.

    That ``if`` forbids the keys of other drivers, and sets those about which drivers differ.
    """
    properties: dict[str, Any] = {}
    for schema in schemas.values():
        for key, value in schema["properties"].items():
            if properties.setdefault(key, value) != value:
                properties[key] = {}  # drivers differ about it
    merged = {key: properties[key] for key in kind.all_fields()}
    merged["driver"] = {
        "type": "string",
        "enum": list(schemas),
        "default": kind.default,
        "description": meaning(kind.model_fields["driver"]),
    }
    required_of_each = [set(schema.get("required", ())) - {"driver"} for schema in schemas.values()]
    choices = []
    for name, schema in schemas.items():
        own_properties = schema["properties"]
        # False is the schema that forbids a key
        differs = {
            key: own_properties.get(key, False)
            for key in merged
            if key != "driver" and own_properties.get(key) != merged[key]
        }
        if_chosen = {"properties": {"driver": {"const": name}}, "required": [] if name == kind.default else ["driver"]}
        then = {"properties": differs, "required": sorted(set(schema.get("required", ())) - {"driver"})}
        choices.append({"if": if_chosen, "then": then})
    return {
        "type": "object",
        "description": inspect.getdoc(kind),
        "properties": merged,
        "required": sorted(set.intersection(*required_of_each)),
        "additionalProperties": False,
        "allOf": choices,
    }


def _name_keys(schema: dict[str, Any], annotation: Any) -> None:
    """Make a mapping's schema refuse keys that don't match their pattern, in nested mappings too, in place."""
    if get_origin(annotation) is Annotated:
        annotation = get_args(annotation)[0]
    if get_origin(annotation) is Mapping:
        names, values = get_args(annotation)
        # pydantic accepts keys that don't match the pattern; propertyNames refuses them
        for values_schema in schema.pop("patternProperties", {}).values():
            schema["additionalProperties"] = values_schema
        schema["propertyNames"] = TypeAdapter(names).json_schema()
        _name_keys(schema["additionalProperties"], values)


def _tidy(part: Any) -> None:
    """Remove null alternatives, and defaults in seconds or bytes: a file contains "5 min", and never null."""
    if isinstance(part, list):
        for item in part:
            _tidy(item)
    if not isinstance(part, dict):
        return
    _drop_null_alternative(part)
    default = part.get("default")
    is_converted = part.get("type") == "string" and not isinstance(default, str)
    if default is None or is_converted:
        part.pop("default", None)
    for key, value in list(part.items()):
        if key == "properties":
            for field in value.values():
                field.pop("title", None)
        _tidy(value)


def _drop_null_alternative(part: dict[str, Any]) -> None:
    """Remove null from the part's ``anyOf``. If only one alternative is left, its keys take the place of ``anyOf``."""
    choices = part.get("anyOf")
    if not isinstance(choices, list) or {"type": "null"} not in choices:
        return
    part["anyOf"] = [choice for choice in choices if choice != {"type": "null"}]
    if len(part["anyOf"]) == 1:
        (only,) = part.pop("anyOf")
        for key, value in only.items():
            part.setdefault(key, value)

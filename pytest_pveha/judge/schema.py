"""The JSON Schema of verdict.json, for programs that read it without this package. It follows from ``Verdict``."""

from collections.abc import Mapping, Sequence
from copy import deepcopy
from types import NoneType, UnionType
from typing import Annotated, Any, Final, Literal, Union, get_args, get_origin

from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.logbook.json_models import Published, keys_of
from pytest_pveha.terms.finding import VERDICTS_OF_FINDINGS, Finding

_SIMPLE: Final = {str: "string", bool: "boolean", int: "integer", float: "number"}


def verdict_schema() -> dict[str, Any]:
    """Return the JSON Schema (2020-12) of verdict.json, schema 1. Later versions may add keys."""
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "pytest-pveha verdict",
        "description": "The verdicts of one run. Durations in seconds; value is null if censored or not measured.",
        **_of_model(Verdict),
        "additionalProperties": True,
    }


def _of_model(model: type) -> dict[str, Any]:
    """Return the schema of a model's object, which may have no other keys."""
    keys = [key for key in keys_of(model) if key.mark != "unwritten"]
    properties = {key.name: _of_type(key.hint) for key in keys}
    if model is Finding:
        properties["verdict"] = {"enum": list(VERDICTS_OF_FINDINGS)}
    required = sorted(key.name for key in keys if key.is_required)
    return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}


def _of_type(hint: Any, *, writes_null: bool = True) -> dict[str, Any]:
    """Return the schema of a type hint. An ``Omitted`` field is left out instead of being null."""
    origin = get_origin(hint)
    parts = get_args(hint)
    if origin is Annotated:
        published = next((mark for mark in parts if isinstance(mark, Published)), None)
        return deepcopy(published.keywords) if published else _of_type(parts[0], writes_null="omitted" not in parts)
    if origin in (Union, UnionType):
        (not_none,) = (part for part in parts if part is not NoneType)
        schema = _of_type(not_none)
        return {**schema, "type": [schema["type"], "null"]} if writes_null else schema
    if origin is Literal:
        return {"enum": list(parts)}
    if origin is Sequence:
        return {"type": "array", "items": _of_type(parts[0])}
    if origin is Mapping:
        _, values = parts
        return {"type": "object"} if values is Any else {"type": "object", "additionalProperties": _of_type(values)}
    return {"type": _SIMPLE[hint]} if hint in _SIMPLE else _of_model(hint)

"""Translate pydantic's errors: what is wrong, what is expected, and a suggestion for misspelt names."""

import re
from collections.abc import Collection, Iterator, Mapping
from difflib import get_close_matches
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from pytest_pveha.inventory.base import Block, meaning
from pytest_pveha.inventory.corrections import indent_like
from pytest_pveha.inventory.document import Document, InventoryFinding, Key, Where, shown
from pytest_pveha.inventory.driver import UNKNOWN_DRIVER, Driver
from pytest_pveha.inventory.values import Rewrite, kind, quoted, unquoted


def findings(
    error: ValidationError, root: type[Block], data: Mapping[str, Any], document: Document
) -> Iterator[InventoryFinding]:
    """Yield one finding for each of the errors in ``data``, at the key it is about."""
    details = error.errors(include_url=False, include_context=True, include_input=True)
    for detail in details:
        if detail["type"] == "too_short" and _has_errors_inside(detail["loc"], details):
            continue  # the list only became too short because invalid entries were removed
        where = tuple(key for key in detail["loc"] if key != "[key]")
        models = _Models(root, data)
        if detail["type"] == "extra_forbidden" and (misplaced := _misplaced(where, models, document)) is not None:
            yield misplaced
            continue
        try:
            # a validator's error may have the corrected value
            yield InventoryFinding(where, _message(detail, where, models), value=getattr(_cause(detail), "value", None))
        except Rewrite as error:
            yield InventoryFinding(where, str(error), value=error.value)


def _cause(detail: ErrorDetails) -> object:
    return detail.get("ctx", {}).get("error")


def _has_errors_inside(place: tuple[int | str, ...], details: list[ErrorDetails]) -> bool:
    return any(len(other["loc"]) > len(place) and other["loc"][: len(place)] == place for other in details)


def _misplaced(where: Where, models: _Models, document: Document) -> InventoryFinding | None:
    """Return a finding if the unknown key is only indented wrongly: it fits the block above it, or an outer one."""
    key = str(where[-1])
    parent = where[:-1]
    line = document.lines.get(where, 0)
    text = document.text_of(line)
    if not text.lstrip().startswith(key):  # between braces, or from an alias
        return None
    line_by_sibling = {place: row for place, row in document.lines.items() if place[:-1] == parent and row < line}
    previous_sibling = max(line_by_sibling, key=lambda place: line_by_sibling[place], default=())
    if previous_sibling and key in _keys(models.at(previous_sibling)):
        indent = _indent(document.text_of(line_by_sibling[previous_sibling])) + 2
        return InventoryFinding(
            where, f"belongs to `{previous_sibling[-1]}`, so indent it", better=indent_like(text, indent)
        )
    for end in range(len(parent) - 1, -1, -1):
        if key in _keys(models.at(parent[:end])):
            indent = _indent(document.text_of(document.lines.get(parent[: end + 1], 0)))
            what = f"doesn't belong to `{parent[end]}`, so indent it less, with its block"
            return InventoryFinding(where, what, better=indent_like(text, indent))
    return None


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip())


def meant(wrong: str, known: Collection[str]) -> str:
    """Return `` did you mean `x`?`` if a known name is similar; otherwise an empty text."""
    near = get_close_matches(wrong.lower(), [name.lower() for name in known], n=1, cutoff=0.6)
    return next((f" did you mean `{name}`?" for name in known if [name.lower()] == near), "")


def _message(detail: ErrorDetails, where: Where, models: _Models) -> str:
    """Return our message for one of pydantic's errors. Raises Rewrite if we know how the value should be written."""
    value = detail.get("input")
    context = detail.get("ctx", {})
    match detail["type"]:
        case "missing":
            return f"is missing; expected: {_meaning(models.at(where[:-1]), where)}"
        case "extra_forbidden":
            return _unknown_key(models.at(where[:-1]), str(where[-1]))
        case "value_error":
            return str(context["error"])
        case "literal_error":
            return _literal(value, context)
        case unknown if unknown == UNKNOWN_DRIVER:
            hint = "; if a package of yours has it, install that package here" if isinstance(value, str) else ""
            return f"{_literal(value, context)}{hint}"
        case "model_type" | "model_attributes_type":
            return f"is {kind(value)}; expected a block with {', '.join(_keys(models.at(where)))}"
        case "dict_type" | "mapping_type":
            return f"is {kind(value)}; expected a block of names, each with its own keys"
        case "tuple_type" | "list_type":
            return f"is {kind(value)}; expected a list"
        case "string_type":
            return _not_text(value)
        case "int_type" | "int_from_float":
            # this raises Rewrite if the value is only in quotes, as the call below does
            unquoted(value, r"-?\d{1,18}", "a whole number")
            return f"is {kind(value)}; expected a whole number"
        case "float_type":
            unquoted(value, r"-?\d{1,18}(\.\d{1,18})?", "a number")
            return f"is {kind(value)}; expected a number"
        case "bool_type":
            return _not_a_flag(value)
        case "too_short":
            return f"has too few entries; expected at least {context['min_length']}"
        case "too_long":
            return f"has too many entries; expected at most {context['max_length']}"
        case "greater_than_equal" | "less_than_equal" | "greater_than" | "less_than":
            name, limit = next(iter(context.items()))
            return f"is out of range; expected {_LIMITS[name]} {limit}"
        case "finite_number":
            return "is not a usable number; expected a finite one"
    return f"{detail['msg'][:1].lower()}{detail['msg'][1:]}"


_FLAGS = {"yes": "true", "on": "true", "no": "false", "off": "false"}
"""YAML 1.1 had these words for true and false; 1.2 reads them as text."""

_LIMITS = {"ge": "at least", "le": "at most", "gt": "more than", "lt": "less than"}


def _unknown_key(model: Any, key: str) -> str:
    """Return the message for a key that the block's model lacks: it belongs to another driver, or is misspelt."""
    if isinstance(model, type) and issubclass(model, Driver) and (others := model.drivers_with(key)):
        own = model.model_fields["driver"].annotation
        return f"is for driver {' or '.join(others)}, and the driver is {get_args(own)[0]}; remove it"
    known = _keys(model)
    return f"unknown key;{meant(key, known)} expected one of {', '.join(known)}"


def _not_text(value: Any) -> str:
    if isinstance(value, int | float) and not isinstance(value, bool):
        return f"{kind(value).removeprefix('the ')} is read as a number; write it {quoted(value)}"
    return f"is {kind(value)}; expected text"


def _not_a_flag(value: Any) -> str:
    """Return the message for a value that isn't true or false. Raises Rewrite for text that means one of them."""
    unquoted(value, "true|false", "true or false")
    if isinstance(value, str) and (word := _FLAGS.get(value.lower())):
        raise Rewrite("is text; expected true or false", word)
    return f"is {kind(value)}; expected true or false"


def _literal(value: object, context: Mapping[str, Any]) -> str:
    expected = str(context["expected"]).replace("'", "")
    if not isinstance(value, str):
        return f"is {kind(value)}; expected {expected}"
    names = expected.replace(" or ", ", ").split(", ")
    return f'"{shown(value)}" is not known;{meant(value, names)} expected {expected}'


def _meaning(model: Any, where: Where) -> str:
    """Return the first sentence about that key."""
    if isinstance(model, type) and issubclass(model, BaseModel):
        field = model.model_fields.get(str(where[-1]))
        if field is not None and (text := meaning(field)):
            return re.split(r"; |\. ", text)[0].rstrip(".")
    return "a value"


def _keys(model: Any) -> list[str]:
    return list(model.model_fields) if isinstance(model, type) and issubclass(model, BaseModel) else []


class _Models:
    """The types of an inventory's values. Those below a driver depend on the data."""

    def __init__(self, root: type[Block], data: Mapping[str, Any]) -> None:
        self._root = root
        self._data = data

    def at(self, where: Where) -> Any:
        """Return the type of the value at that place."""
        model: Any = self._root
        value: Any = self._data
        for key in where:
            model = _plain(_type_below(model, key))
            value = value.get(key) if isinstance(value, Mapping) else None
            if isinstance(model, type) and issubclass(model, Driver):
                model = model.model_for(value)
        return model


def _type_below(kind_: Any, key: Key) -> Any:
    """Return the type of a model's field, a list's items or a mapping's values; None if there is no such part."""
    if isinstance(kind_, type) and issubclass(kind_, BaseModel):
        field = kind_.model_fields.get(str(key))
        return field.annotation if field else None
    arguments = get_args(kind_)
    if not arguments:
        return None
    return arguments[0] if isinstance(key, int) else arguments[-1]


def _plain(kind_: Any) -> Any:
    """Return the type without Annotated and without ``| None``."""
    while True:
        if get_origin(kind_) is Annotated:
            kind_ = get_args(kind_)[0]
        elif get_origin(kind_) in (Union, UnionType):
            kind_ = next(option for option in get_args(kind_) if option is not type(None))
        else:
            return kind_


def inner_type(declared: Any) -> tuple[Any, str]:
    """Return a field's innermost type, and the notation of its place: ``[]`` for a list, ``.<name>`` for names."""
    suffix = ""
    inner = _plain(declared)
    while get_args(inner) and get_origin(inner) is not Literal:
        suffix += ".<name>" if len(get_args(inner)) == 2 and get_args(inner)[1] is not Ellipsis else "[]"
        inner = _plain(_type_below(inner, "" if suffix.endswith(">") else 0))
    return inner, suffix

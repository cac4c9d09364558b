"""Turns the models of the journal and of verdict.json into JSON data and back. Neither direction ever raises.

A model is a plain dataclass, so making one checks nothing: a run that has broken something must reach its heal. Reading
checks every field against its annotation with pydantic, and converts nothing: 5 stays 5, and "5" is no number.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import MISSING, Field, dataclass, field, fields
from functools import cache
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Self,
    TypeVar,
    Union,
    dataclass_transform,
    get_args,
    get_origin,
    get_type_hints,
)

from pydantic_core import CoreSchema, SchemaValidator, ValidationError
from pydantic_core import core_schema as schema

from pytest_pveha.terms.finding import Finding

T = TypeVar("T")
"""For the aliases below. A ``type`` statement would hide their annotations from ``get_type_hints``."""


class Published:
    """An annotation with the JSON Schema of a field, in place of the one that its type gives. Reading ignores it."""

    def __init__(self, **keywords: object) -> None:
        self.keywords = keywords


Later = Annotated[T, "later"]
"""A key of verdict.json that is always written, but that its JSON Schema doesn't require: programs check stored
verdicts against today's schema."""
Omitted = Annotated[T, "omitted"]
"""A field that is only written if it differs from its default."""
Unwritten = Annotated[T, "unwritten"]
"""A field that is never written, and that no JSON Schema lists."""
AnyObject = Annotated[T, Published(type="object")]
"""An object whose keys a JSON Schema leaves open."""
Word = Annotated[str, "word"]
"""A text for which an extension may write any value. True and False read as yes and no."""

_WHOLE: Final = schema.int_schema(strict=True, gt=-(1 << 63), lt=1 << 63)
_NUMBER: Final = schema.union_schema(
    [schema.int_schema(strict=True, gt=-(10**18), lt=10**18), schema.float_schema(strict=True, gt=-1e18, lt=1e18)],
    mode="left_to_right",
)
_TEXT: Final = schema.is_instance_schema(str)
_SIMPLE: Final[Mapping[object, CoreSchema]] = {
    int: _WHOLE,
    float: _NUMBER,
    str: _TEXT,
    bool: schema.bool_schema(strict=True),
    Any: schema.any_schema(),
}


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def model[M](cls: type[M]) -> type[M]:
    """Make the class a model. Each field needs a default, which a reader gets if the value is missing or damaged."""
    return dataclass(frozen=True, slots=True)(cls)


class Shape:
    """A stored JSON object. Unknown keys are ignored. A field ``as_`` has the key ``as``."""

    __slots__ = ()

    def to_json(self) -> dict[str, Any]:
        """Return the object as it is stored, without the ``Omitted`` fields that have their default."""
        model: type = type(self)
        data = {}
        for key in keys_of(model):
            value = getattr(self, key.field.name)
            is_omitted = key.mark == "omitted" and _is_default(value, key.field.default)
            if not is_omitted and key.mark != "unwritten":
                data[key.name] = _plain(value)
        return data

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return what can be read. A damaged field gets its default, and a damaged item of a list is left out."""
        read: Self = _validator(cls.model_for(data), salvage=True).validate_python(dict(data))
        return read

    @classmethod
    def each(cls, rows: Iterable[Mapping[str, Any]]) -> list[Self]:
        """Return what can be read of each row."""
        return [cls.from_json(row) for row in rows]

    @classmethod
    def intact(cls, data: dict[str, Any]) -> Self | None:
        """Return the object; None if a number, flag or collection is damaged. A damaged text reads as empty."""
        try:
            read: Self = _validator(cls.model_for(data), salvage=False).validate_python(data)
        except ValidationError:
            return None
        return read

    @classmethod
    def model_for(cls, data: Mapping[str, Any]) -> type:
        """Return the model that reads this data: this one, or one that extends it."""
        return cls

    @classmethod
    def required(cls) -> frozenset[str]:
        """Return the keys without which the object is damaged."""
        model: type = cls
        return _required(model)


@dataclass(frozen=True, slots=True)
class Key:
    """A key of a model's object."""

    name: str
    field: Field[Any]
    hint: Any
    mark: str

    @property
    def is_required(self) -> bool:
        return self.mark not in ("later", "omitted", "unwritten")


@cache
def keys_of(cls: Any) -> tuple[Key, ...]:
    """Return a model's JSON keys, each with its field, its type, and its mark, such as "later" or "omitted"."""
    hints = get_type_hints(cls, include_extras=True)
    return tuple(
        Key(declared.name.removesuffix("_"), declared, hints[declared.name], _mark(hints[declared.name]))
        for declared in fields(cls)
    )


def _mark(hint: Any) -> str:
    return str(get_args(hint)[-1]) if get_origin(hint) is Annotated else ""


@cache
def _required(cls: Any) -> frozenset[str]:
    return frozenset(key.name for key in keys_of(cls) if key.is_required)


def _is_default(value: object, default: object) -> bool:
    return value == default or (default == () and value == [])


def _plain(value: object) -> object:
    """Return the value as data for JSON: models and findings become objects, and tuples become lists."""
    if isinstance(value, (Shape, Finding)):  # a union would be built anew for each value
        return value.to_json()
    if isinstance(value, (list, tuple)):
        return [_plain(item) for item in value]
    if isinstance(value, dict):
        return {key: _plain(item) for key, item in value.items()}
    return value


@cache
def _validator(cls: Any, *, salvage: bool) -> SchemaValidator:
    return SchemaValidator(_schema(cls, salvage))


def _schema(hint: Any, salvage: bool) -> CoreSchema:
    """Return pydantic's schema for a type hint. With ``salvage``, it skips or replaces damaged parts."""
    origin = get_origin(hint)
    type_args = get_args(hint)
    if origin is Annotated:
        if type_args[-1] == "word":  # a text, to which any other value is converted
            return schema.union_schema([_TEXT, schema.no_info_plain_validator_function(_word)], mode="left_to_right")
        return _schema(type_args[0], salvage)
    if origin in (Union, UnionType):
        (not_none,) = (part for part in type_args if part is not NoneType)
        return schema.nullable_schema(_schema(not_none, salvage))
    if origin is Sequence:
        return _list_of(type_args[0], salvage)
    if origin is Mapping:
        return schema.dict_schema(_TEXT, _value(type_args[1], salvage), strict=True)
    if origin is tuple and type_args[-1] is Ellipsis:
        return schema.no_info_after_validator_function(tuple, _list_of(type_args[0], salvage))
    if origin is tuple:
        return schema.tuple_schema([_schema(part, salvage) for part in type_args])
    return _SIMPLE.get(hint) or _of_class(hint, salvage)


def _list_of(hint: Any, salvage: bool) -> CoreSchema:
    item = _schema(hint, salvage)
    return schema.list_schema(schema.with_default_schema(item, on_error="omit") if salvage else item)


def _value(hint: Any, salvage: bool) -> CoreSchema:
    """Return the schema of a mapping's values. A damaged text becomes empty, and with ``salvage`` any damaged value.

    So the mapping keeps that key, which may name a guest to be judged.
    """
    if hint is Any or not (salvage or hint is str):
        return _schema(hint, salvage)
    return schema.with_default_schema(_schema(hint, salvage), default=hint(), on_error="default")


def _of_class(cls: Any, salvage: bool) -> CoreSchema:
    """Return pydantic's schema for a Finding, a named tuple or a model."""
    if cls is Finding:
        return schema.no_info_after_validator_function(Finding.from_json, schema.dict_schema(strict=True))
    if issubclass(cls, tuple):  # a named tuple, stored as a list that may lack the fields with defaults
        parts = [_schema(hint, salvage) for hint in get_type_hints(cls).values()]
        rows = [schema.tuple_schema(parts), schema.tuple_schema(parts[: len(parts) - len(cls._field_defaults)])]
        return schema.no_info_after_validator_function(lambda row: cls(*row), schema.union_schema([*rows]))
    keys = keys_of(cls)
    arguments = schema.dataclass_args_schema(cls.__name__, [_field(key, salvage) for key in keys])
    return schema.dataclass_schema(cls, arguments, [key.field.name for key in keys], slots=True, frozen=True)


def _field(key: Key, salvage: bool) -> schema.DataclassField:
    """Return the schema of a model's field. A damaged text gets the default, and with ``salvage`` any damaged value."""
    inner = _schema(key.hint, salvage)
    make = key.field.default_factory
    is_text = inner in (_TEXT, schema.nullable_schema(_TEXT))
    default: dict[str, Any] = {"default": key.field.default} if make is MISSING else {"default_factory": make}
    filled = schema.with_default_schema(inner, on_error="default" if salvage or is_text else "raise", **default)
    return schema.dataclass_field(key.field.name, filled, kw_only=True, validation_alias=key.name)


def _word(value: object) -> str:
    return ("yes" if value else "no") if isinstance(value, bool) else str(value)

"""The base class of all blocks of the inventory."""

from pydantic import BaseModel, ConfigDict
from pydantic.fields import FieldInfo


class Block(BaseModel):
    """A block: frozen, without unknown keys, and with errors that don't repeat the refused values."""

    model_config = ConfigDict(
        extra="forbid",
        frozen=True,
        strict=True,
        hide_input_in_errors=True,
        use_attribute_docstrings=True,
        allow_inf_nan=False,
    )


def meaning(field: FieldInfo) -> str:
    """Return what stands below a field in its model, on one line: for schemas, messages and the reference pages."""
    return " ".join((field.description or "").split())

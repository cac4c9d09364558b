"""The base class of all kinds of line, and the table in which they register."""

from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Final

from pytest_pveha.logbook.json_models import Shape

Write = Callable[[str, dict[str, Any]], object]
"""Writes one line: its kind and its data."""

NEVER: Final = 1 << 62
"""The end (mono ns) of what nobody saw ending."""
MOST: Final = 1 << 40
"""A greater count can't be ours."""

KINDS: Final[dict[str, type[LineData]]] = {}
"""Each kind's name, with its model."""

ANSWERS: Final = ("yes", "no", "cant_tell")


class LineData(Shape):
    """The data of a line."""

    __slots__ = ()

    KIND: ClassVar[str]
    CONTROL: ClassVar[bool] = False
    """Whether the writer syncs the line to the disk before it goes on."""

    def __init_subclass__(cls) -> None:
        if "KIND" in vars(cls):
            KINDS[cls.KIND] = cls

    def write_to(self, write: Write) -> None:
        """Write the line."""
        write(self.KIND, self.to_json())

    @property
    def is_sound(self) -> bool:
        """Whether its values are possible together."""
        return True

    @classmethod
    def missing(cls, data: Mapping[str, Any]) -> list[str]:
        """Return the sorted names of the required fields that the data lacks.

        The writer accepts such a line, since a run that has broken something must reach its heal. The judge treats
        what is missing as not observed.
        """
        return sorted(cls.required() - data.keys())

"""The tables behind page one of a record, and where their rows lead."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_pveha.results.report.come_back import ComeBackRow


class InRun(NamedTuple):
    """A place in the report of the run with that id; its top if ``place`` is empty."""

    run: str | None
    place: str = ""


@dataclass(frozen=True, slots=True)
class Links:
    """What a row has on the page besides its words."""

    place: str = ""
    """Its own, to which a run's report links back."""
    cells: Mapping[int, InRun] = field(default_factory=dict)
    """A column's number → the evidence for that cell."""
    named: Mapping[str, InRun] = field(default_factory=dict)
    """Further evidence, by the words of its link."""


class Row(list[str]):
    """The cells of a row. Further lines of a cell explain its first one."""

    def __init__(
        self,
        cells: Iterable[str],
        links: Links | None = None,
        *,
        guest: ComeBackRow | None = None,
        is_command: bool = False,
    ) -> None:
        super().__init__(cells)
        self.links = links or Links()
        self.guest = guest
        """The guest that it is about, if its time is drawn as a bar."""
        self.is_command = is_command

    def worded(self, cells: Iterable[str]) -> Row:
        return Row(cells, self.links, guest=self.guest, is_command=self.is_command)


@dataclass(frozen=True, slots=True)
class RecordTable:
    """A list of the record."""

    title: str
    columns: Mapping[str, int]
    """Heading → percent of the width."""
    rows: Sequence[Row]
    background: bool = False
    """Whether it is shortened before the others."""
    whole: bool = False
    """Whether the PDF has all its rows and words, however many pages that takes."""
    note: str = ""
    """What a reader must know before its rows."""

    @property
    def place(self) -> str:
        return place_of(self.title)


def place_of(title: str) -> str:
    """Return the place of the table with that title."""
    return re.sub("[^a-z]+", "-", title.partition(" (")[0].lower().replace("'", "")).strip("-")

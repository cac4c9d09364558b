"""An entry of the list of repairs. ``acceptance/repairs.py`` makes that list. Its commands are only printed."""

import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from pytest_pveha.base.errors import printable
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import NextStep
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pasteable_paths import shell_word

REPAIR: Final = "repair"
"""The field of a finding that has its ``remedy`` and its ``commands`` for the list."""
ANY_SUBJECT: Final = ""
_MOST_NAMED: Final = 12


@dataclass(frozen=True, slots=True)
class Repair:
    """One cause, and what a person does about it."""

    cause: str
    remedy: str
    """These two are whole sentences. Without commands, the remedy names the choice."""
    commands: tuple[str, ...] = ()
    unblocks: Mapping[str, str] = field(default_factory=dict)
    """Id → name of each guest, node or test; empty for the whole cluster."""
    replaces: frozenset[tuple[str, str]] = frozenset()
    """Code and subject of each finding whose advice it replaces."""

    @property
    def step(self) -> NextStep:
        names = listed(list(self.unblocks.values()), _MOST_NAMED) or "the whole cluster"
        text = words.joined(f"For {names}:", self.cause, self.remedy)
        return NextStep(f"{text.removesuffix('.')}:" if self.commands else text, self.commands)

    def joined(self, other: Repair) -> Repair:
        """Return one entry for this and another case of its cause."""
        commands = tuple(dict.fromkeys([*self.commands, *other.commands]))
        unblocks = {**self.unblocks, **other.unblocks}
        return replace(self, commands=commands, unblocks=unblocks, replaces=self.replaces | other.replaces)


def is_listed(repairs: Iterable[Repair], code: str, subject: str) -> bool:
    """Return whether one of these entries replaces the advice of such a finding."""
    return any(repair.replaces & {(code, subject), (code, ANY_SUBJECT)} for repair in repairs)


def command(*arguments: str, on: str = "") -> str:
    """Return a line for a node's shell. If only one node will do, a comment names it."""
    line = printable(shlex.join(arguments))
    return f"{line}  # on {shell_word(on)}" if on else line


def with_repair(finding: Finding, remedy: str, commands: Iterable[str]) -> Finding:
    """Return the finding with what the list prints for it."""
    return replace(finding, fields={**finding.fields, REPAIR: {"remedy": remedy, "commands": list(commands)}})

"""The levels that a site has raised or lowered."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_pveha.terms.finding import Finding, Level

OF_UPDATE: dict[str, tuple[Level, str]] = {
    "one-way-migration": ("warning", "An update migrates no guest to an older version.")
}
"""The levels that ``pveha update`` sets itself."""


@dataclass(frozen=True, slots=True)
class Levels:
    """The level that a site gives to some codes, each with its reason."""

    changed: Mapping[str, tuple[Level, str]] = field(default_factory=dict)

    def of(self, findings: Iterable[Finding]) -> list[Finding]:
        """Return the findings at the site's levels."""
        return [one.at(self.changed[one.code][0]) if one.code in self.changed else one for one in findings]

    def to_json(self) -> list[dict[str, str]]:
        """Return the list in the journal's opening line and in verdict.json."""
        return [{"code": code, "level": level, "reason": why} for code, (level, why) in sorted(self.changed.items())]

    @classmethod
    def from_json(cls, rows: Any) -> Levels:
        """Read what ``to_json`` wrote. Never raises: a damaged row changes no level."""
        changed: dict[str, tuple[Level, str]] = {}
        for row in rows if isinstance(rows, list) else ():
            match row:
                case {"code": str(code), "level": "fail" | "warning" as level, "reason": str(reason)}:
                    changed[code] = level, reason
        return cls(changed)

"""Which requirements of laws and standards the record's rows support; ``controls.toml`` has them."""

import tomllib
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from pytest_pveha.results.report.badges import badge
from pytest_pveha.results.report.result_texts import word
from pytest_pveha.results.report.stored_run import RecordedScenario


@dataclass(frozen=True, slots=True)
class Control:
    """A requirement, and what supports it."""

    id: str
    asks: str
    not_covered: str
    scenarios: tuple[str, ...] = ()
    """The ids of the record's rows."""
    recorded: str = ""


@dataclass(frozen=True, slots=True)
class Framework:
    """A law or standard."""

    name: str
    sources: tuple[str, ...]
    basis: str
    """What was compared with the sources."""
    controls: tuple[Control, ...]


@cache
def frameworks() -> dict[str, Framework]:
    """Return the frameworks by name, as ``controls.toml`` has them."""
    tables = tomllib.loads(Path(__file__).with_name("controls.toml").read_text(encoding="utf-8"))
    return {
        key: Framework(
            table["name"],
            tuple(table["sources"]),
            table["basis"],
            tuple(Control(**{name: _frozen(value) for name, value in row.items()}) for row in table["requirements"]),
        )
        for key, table in tables.items()
    }


def _frozen(value: Any) -> Any:
    return tuple(value) if isinstance(value, list) else value


def supported(rows: Sequence[RecordedScenario], chosen: str | None) -> list[dict[str, Any]]:
    """Return the chosen framework for the page, with its requirements and the record's rows that support them.

    Args:
        chosen: its name; without one nothing is returned.
    """
    return [
        {
            "name": framework.name,
            "sources": [source.removeprefix("https://") for source in framework.sources],  # the page links to nothing
            "basis": framework.basis,
            "controls": [_control(control, rows) for control in framework.controls],
        }
        for key, framework in frameworks().items()
        if key == chosen
    ]


def _control(control: Control, rows: Sequence[RecordedScenario]) -> dict[str, Any]:
    """Return the template's variables for one requirement, with the rows that support it."""
    supports = [row for row in rows if row.id in control.scenarios]
    counts = Counter(word(row.state) for row in supports)
    return {
        "id": control.id,
        "asks": control.asks,
        "not_covered": control.not_covered,
        "recorded": control.recorded,
        "counts": [{"badge": badge(state), "times": times} for state, times in counts.items()],
        "results": [{"text": row.name, "badge": badge(word(row.state)), "remark": _remark(row)} for row in supports],
    }


def _remark(row: RecordedScenario) -> str:
    if row.until:
        return f"Proven on {(row.at or '')[:10]}. That holds until {row.until}."
    return row.why or f"{row.state.capitalize()}."

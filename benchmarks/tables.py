"""Write the details of the last ``make proof`` as tables: reports/proof/*.jsonl become reports/proof/tables.md.

python benchmarks/tables.py [reports/proof]
"""

import json
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

VERDICTS = ("accepted", "not applicable", "not proven", "inconclusive", "invalid", "rejected", "dirty")
"""From best to worst. If a test ran for several roles, the tables show the worst verdict."""

WAYS = ("kill", "kill-both", "abandoned", "sigterm", "exception", "disk-full", "unplugged")
"""How a run is interrupted: tests/proof/crash/cells.py."""

Row = Mapping[str, Any]
Line = tuple[str, ...]


@dataclass(frozen=True)
class Table:
    name: str
    """Of the .jsonl file with the results."""
    title: str
    about: str
    columns: Line
    lines: Callable[[Sequence[Row]], Iterable[Line]]


def healthy(rows: Sequence[Row]) -> Iterable[Line]:
    """One line for each site: what was accepted, what was not, and whether that is right for such a site."""
    for site, tests in _by_site(rows):
        told: dict[bool, list[str]] = {True: [], False: []}
        for test, (verdict, right) in tests.items():
            if _says(verdict):
                told[right].append(f"{test} {verdict}")
        yield site, _count(tests, "accepted"), _count(tests, "not applicable"), *map(", ".join, told.values())


def defective(rows: Sequence[Row]) -> Iterable[Line]:
    """One line for each defect: the tests that did not accept the site, and how many did."""
    for defect, tests in _by_site(rows):
        told = ", ".join(f"{test} {verdict}" for test, (verdict, _) in tests.items() if _says(verdict))
        yield defect, told, _count(tests, "accepted")


def _by_site(rows: Sequence[Row]) -> Iterable[tuple[str, dict[str, tuple[str, bool]]]]:
    """Yield each site with its tests' worst verdicts, and whether each verdict is right there."""
    for site in dict.fromkeys(row["site"] for row in rows):
        worst: dict[str, tuple[str, bool]] = {}
        for row in (row for row in rows if row["site"] == site):
            test = row["test"].partition("::test_")[2].partition("[")[0]
            verdict = row["verdict"].partition(" (")[0]
            if row["test"] != "gate" and VERDICTS.index(verdict) >= VERDICTS.index(worst.get(test, VERDICTS)[0]):
                worst[test] = verdict, row["allowed"]
        yield site, dict(sorted(worst.items()))


def _says(verdict: str) -> bool:
    """Return whether the table names a test with this verdict."""
    return verdict not in ("accepted", "not applicable")


def _count(tests: Mapping[str, tuple[str, bool]], wanted: str) -> str:
    return str(sum(verdict == wanted for verdict, _ in tests.values()))


def crashes(rows: Sequence[Row]) -> Iterable[Line]:
    """One line for each fault and journal line: who healed after each kind of interruption, and how soon."""
    found: dict[tuple[str, str], dict[str, str]] = {}
    for row in rows:
        found.setdefault((row["fault"], row["line"]), {})[row["way"]] = f"{row['by']}, {row['seconds']:g} s"
    for (fault, line), cells in found.items():
        yield fault, line, *(cells.get(way, "") for way in WAYS)


def assessed(rows: Sequence[Row]) -> Iterable[Line]:
    """One line for each defect that shows without a fault."""
    for row in rows:
        yield row["defect"], "" if row["ssh"] else "MISSED", "found" if row["token"] else ""


TABLES = (
    Table(
        "variants",
        "Healthy sites",
        "Every destructive test on healthy sites of many shapes.",
        ("site", "accepted", "not applicable", "other verdicts that are right there", "wrong"),
        healthy,
    ),
    Table(
        "defects",
        "Planted defects",
        "A whole night on a site with one defect. `pveha sim defects` explains the defects.",
        ("defect", "not accepted", "tests that accepted"),
        defective,
    ),
    Table(
        "assess",
        "Defects that pveha assess names",
        "`pveha assess` on a site with one defect that shows without a fault.",
        ("defect", "missed over SSH", "with a token alone"),
        assessed,
    ),
    Table(
        "crashes",
        "Interrupted runs",
        "A run is interrupted at each journal line of each fault. The cells say who healed the site, and how soon.",
        ("fault", "journal line", *WAYS),
        crashes,
    ),
)


def markdown(columns: Line, lines: Iterable[Line]) -> str:
    """Return a table in Markdown."""
    shown = [f"| {' | '.join(line)} |" for line in (columns, *lines)]
    return "\n".join([shown[0], "| --- " * len(columns) + "|", *shown[1:], ""])


def page(folder: Path) -> str:
    """Return the tables that have results in that folder."""
    parts = ["# Details of the last proof\n"]
    for table in TABLES:
        if (path := folder / f"{table.name}.jsonl").is_file():
            rows = [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines()]
            parts.append(f"## {table.title}\n\n{table.about}\n\n{markdown(table.columns, sorted(table.lines(rows)))}")
    return "\n".join(parts)


def main(folder: str = "reports/proof") -> None:
    path = Path(folder) / "tables.md"
    path.write_text(page(Path(folder)), encoding="utf-8")
    print(f"details: {path}")


if __name__ == "__main__":
    main(*sys.argv[1:])

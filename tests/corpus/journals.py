"""The corpus: stored journals of whole runs, and the results that the judge must give for each.

``make corpus`` plays the simulated runs again. ``make corpus-results`` only judges the stored journals, and writes
their results; it runs this module. CONTRIBUTING.md says when to use which.
"""

import lzma
import os
import re
import sys
import tarfile
from collections import Counter
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.sim.defects import DEFECTS
from pytest_pveha.terms.verdicts import UNCOUNTED

HERE = Path(__file__).parent
SUFFIX = ".jsonl.xz"
PLAYED = ("defects", "demo", "own-tests", "sites")
"""The groups that ``make corpus`` plays. Each has a folder of journals here."""
GROUPS = (*PLAYED, "real", "released")
"""Each has a file of results here."""
BY_OWN_TESTS = {name: defect.caught_by for name, defect in DEFECTS.items() if defect.caught_by.startswith("tests/")}
"""The defects that one of our own tests plants, often together with others, each with that test's file."""


def case(group: str, name: str) -> str:
    """Return the name under which the corpus has that run."""
    return f"{group}/{re.sub(r'[^A-Za-z0-9_.]+', '-', name).strip('-')}"


def keep(group: str, name: str, run_folder: Path) -> None:
    """Store the run's journal, if ``make corpus`` asks for it."""
    if os.environ.get("CORPUS"):
        path = HERE / f"{case(group, name)}{SUFFIX}"
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(lzma.compress((run_folder / "journal.jsonl").read_bytes()))


def keep_planted(inventory: Path, run_folder: Path) -> None:
    """Store the journal of a run with such defects under their names."""
    if names := sorted(BY_OWN_TESTS.keys() & set(re.findall(r"[\w-]+", inventory.read_text()))):
        keep("own-tests", ".".join(names), run_folder)


@cache
def cases() -> dict[str, tuple[Path, str]]:
    """Return each case with its file, and its journal's path in that file if it is an archive."""
    found = {}
    folders = {**{group: HERE / group for group in PLAYED}, "real": HERE.parent / "real_runs" / "journals"}
    for group, folder in folders.items():
        found |= {f"{group}/{path.name.removesuffix(SUFFIX)}": (path, "") for path in folder.glob(f"*{SUFFIX}")}
    for path in HERE.parent.glob("released/*/*run.tar.xz"):
        for member in _journals_in(path):
            found[f"released/{path.parent.name}-{Path(member).parent.name[-8:]}"] = path, member
    return dict(sorted(found.items()))


@cache
def _journals_in(path: Path) -> list[str]:
    """Return the journals in a release's archive. Listing them unpacks the whole archive."""
    with tarfile.open(path) as archive:
        return [name for name in archive.getnames() if name.endswith("/journal.jsonl")]


def journal(name: str) -> list[Line]:
    """Return the case's journal, with its hash chain verified."""
    path, member = cases()[name]
    if member:
        with tarfile.open(path) as archive:
            content = archive.extractfile(member).read()
    else:
        content = lzma.decompress(path.read_bytes())
    with TemporaryDirectory() as folder:
        (unpacked := Path(folder) / "journal.jsonl").write_bytes(content)
        return read(unpacked)


def results(verdict: Mapping[str, Any]) -> Iterator[str]:
    """Yield the verdicts, codes and figures of a verdict.json as lines. They have no sentence, so wording is free."""
    yield f"verdict: {verdict['verdict']}"
    yield f"gate: {verdict['gate']['verdict']}"
    yield from (line for test in verdict["tests"] if test["id"] == "gate" for line in _findings(test))
    yield f"tests: {_counted(test['verdict'] for test in verdict['tests'])}"
    yield f"not proven: {len(verdict['not_proven'])}"
    if verdict["time"] is not None:
        yield f"time: {' '.join(f'{key}={value}' for key, value in sorted(verdict['time'].items()))}"
    for test in verdict["tests"]:
        if test["verdict"] not in UNCOUNTED and test["id"] != "gate":
            yield f"{test['id'].rpartition('::')[2]}: {test['verdict']}"
            yield from (f"  {line}" for line in _figures(test))
            yield from _findings(test)


def _findings(test: Mapping[str, Any]) -> Iterator[str]:
    """Yield level, code and subject of a test's findings."""
    found = (f"  {one['level']} {one['code']} {one['subject']}".rstrip() for one in test["findings"])
    yield from dict.fromkeys(found)


def _figures(test: Mapping[str, Any]) -> Iterator[str]:
    """Yield a test's claims and phases. Counts that are rightly zero share one line."""
    none = [claim for claim in test["claims"] if (claim["op"], claim["verdict"]) == ("none", "accepted")]
    for claim in test["claims"]:
        if claim not in none:
            bounds = f"{_number(claim['value'])} ({_number(claim['low'])} to {_number(claim['high'])})"
            yield f"{claim['measure']} {claim['subject']}: {claim['verdict']}, {bounds} {claim['unit']}"
    if none:
        yield f"none: {_counted(claim['measure'] for claim in none)}"
    if phases := [f"{phase['name']} {_number(phase['low'])} to {_number(phase['high'])}" for phase in test["phases"]]:
        yield f"phases: {', '.join(phases)}"
    if test["repaired"]:
        yield f"repairs: {len(test['repaired'])}"


def _counted(words: Iterator[str]) -> str:
    return ", ".join(word if count == 1 else f"{count} {word}" for word, count in sorted(Counter(words).items()))


def _number(value: float | None) -> str:
    return "?" if value is None else f"{value:.3f}".rstrip("0").rstrip(".")


def judged(name: str) -> list[str]:
    """Return the results that today's judge gives for the case."""
    return list(results(judge(journal(name)).to_json()))


@cache
def expected() -> dict[str, list[str]]:
    """Return the stored results of each case."""
    found: dict[str, list[str]] = {}
    for group in GROUPS:
        for block in (HERE / f"{group}.txt").read_text(encoding="utf-8").split("\n\n"):
            head, *lines = block.splitlines()
            found[head.removeprefix("== ")] = lines
    return found


def write_results() -> None:
    """Store today's results of all cases."""
    for group in GROUPS:
        blocks = ["\n".join([f"== {name}", *judged(name)]) for name in cases() if name.startswith(f"{group}/")]
        (HERE / f"{group}.txt").write_text("\n\n".join(blocks) + "\n", encoding="utf-8")


if __name__ == "__main__":
    if demo := sys.argv[1:]:
        keep("demo", "demo", Path(demo[0]))
    else:
        write_results()

"""A rejected or dirty site has a failure in pytest's summary, in JUnit and in pytest-html. An accepted one has none.

An incomplete record counts as a failure, and is never accepted. So does what `--pveha-fail-on` names.
"""

import html
import json
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from xml.etree import ElementTree

from tests.oracle.violation import Violation

_FAILED = ("rejected", "dirty")
_BY_FAIL_ON = (9, 10)
_NOT_PASSED = "failed|errors?|rejected|dirty|inconclusive|invalid|not proven"
_COUNTS = re.compile(r"^(?:=+ )?((?:\d+ [a-z ]+(?:, )?)+|no tests ran) in [\d.]+s\b", re.MULTILINE)
_COLOUR = re.compile(r"\x1b\[[\d;]*m")


def check(sealed: Collection[Path], exit_code: int, output: str) -> Iterator[Violation]:
    """Compare the verdict of each run that the command has sealed with what pytest's reporters show."""
    records = [_json(folder / "acceptance.json") for folder in sealed if (folder / "acceptance.json").is_file()]
    record_has_failed = any(record["verdict"] in _FAILED or not _is_complete(record) for record in records)
    for record in records:
        if not _is_complete(record) and record["verdict"].startswith("accepted"):
            yield Violation("false-pass", f"The record is incomplete, and its verdict is {record['verdict']}.")
    runs = [folder for folder in sealed if (folder / "verdict.json").is_file()]
    for run in runs:
        verdict = _json(run / "verdict.json")
        if verdict["scope"] == "watch":  # it runs without pytest
            continue
        has_failed = verdict["verdict"] in _FAILED or record_has_failed or exit_code in _BY_FAIL_ON
        # pytest may also fail for a test of another project, which has no verdict
        is_accepted = verdict["verdict"].startswith("accepted") and not has_failed and exit_code != 1
        for place, shows_failure in _places(run, output if len(runs) == 1 else ""):
            if has_failed and not shows_failure:
                yield Violation("green-rejection", f"The site isn't accepted, and {place} has no failure.")
            elif is_accepted and shows_failure:
                yield Violation("red-acceptance", f"The run is accepted, and {place} has a failure.")
        yield from _each_failure_is_in_junit(run, verdict)


def only_lacks_proofs(sealed: Collection[Path], exit_code: int) -> bool:
    """Return whether the command has failed only because its record is incomplete, and not for a result of its own."""
    records = [_json(folder / "acceptance.json") for folder in sealed if (folder / "acceptance.json").is_file()]
    runs = [_json(folder / "verdict.json") for folder in sealed if (folder / "verdict.json").is_file()]
    is_open = any(record["verdict"] == "not proven" for record in records)
    return exit_code == 6 and is_open and all(run["verdict"].startswith("accepted") for run in runs)


def _is_complete(record: dict) -> bool:
    return record["completeness"]["complete"]


def _json(path: Path) -> dict:
    return json.loads(path.read_text(encoding="utf-8"))


def _places(run: Path, output: str) -> Iterator[tuple[str, bool]]:
    """Yield each place with whether it shows a failure. A run that a heal has sealed has only JUnit."""
    yield "junit.xml", bool(_failed_cases(run))
    if "sealed_by" in _json(run / "environment.json"):
        return
    page = run / "pytest.html"
    text = html.unescape(page.read_text(encoding="utf-8")) if page.is_file() else ""
    yield page.name, bool(re.search(r'"result": "(Failed|Error)"', text))
    # an update and an interrupted run print no counts, and pytest prints no summary after its own error
    if "INTERNALERROR" not in output:
        for counts in _COUNTS.findall(_COLOUR.sub("", output))[-1:]:
            yield f"pytest's line “{counts}”", bool(re.search(rf"\d+ ({_NOT_PASSED})", counts))


def _failed_cases(run: Path) -> set[str]:
    if not (run / "junit.xml").is_file():
        return set()
    cases = ElementTree.parse(run / "junit.xml").iter("testcase")
    return {case.get("name", "") for case in cases if any(child.tag in ("failure", "error") for child in case)}


def _each_failure_is_in_junit(run: Path, verdict: dict) -> Iterator[Violation]:
    cases = _failed_cases(run)
    for test in verdict["tests"]:
        if test["verdict"] in _FAILED and not any(f"::{test['id']}".endswith(f"::{name}") for name in cases):
            yield Violation("green-rejection", f"{test['id']} is {test['verdict']}, and no failure in junit.xml.")

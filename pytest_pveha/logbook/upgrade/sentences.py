"""Gives a journal's lines the codes and fields that they once had only as sentences. Those no longer change."""

import re
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Final

from pytest_pveha.logbook.kinds import ExpectLine, ListedTest, SnapshotLine, TestClose
from pytest_pveha.logbook.upgrade.steps import Json, in_rows
from pytest_pveha.terms import expectations, left_out
from pytest_pveha.terms.finding import Finding

_WAIVER: Final = re.compile(r"(?P<why>.*) \((?P<owner>.*), until (?P<until>\d{4}-\d\d-\d\d)\)", re.DOTALL)
_NO_BLOCK: Final = re.compile(r"the inventory has no (\S+) block")
_BY_OTHERS: Final = "by somebody else: "

_CODE_BY_LIST: Final = {
    "waived": left_out.WAIVED,
    "not_applicable": left_out.NOT_APPLICABLE,
    "unprovable": left_out.UNPROVABLE,
}
_CODE_BY_BEGINNING: Final = {
    "scope ": left_out.OUTSIDE_SCOPE,
    "it does not fit into ": left_out.LATER,
    "it takes about ": left_out.TOO_LONG,
    "not drawn": left_out.NOT_DRAWN,
    "it only looks": left_out.ONLY_LOOKS,
    "other tests take the power from the other nodes": left_out.COVERED,
}
"""For the reasons in the other lists."""
_ERROR_BY_OUTCOME: Final = {"not_met": "NotMet", "cant_tell": "CantTell"}


def with_reasons(opened: Json) -> Json:
    """Give a finding to each test that the run left out."""
    for listed in (*_CODE_BY_LIST, "not_selected", "not_asked"):
        opened = in_rows(opened, listed, partial(_with_reason, listed))
    return opened


def _with_reason(listed: str, row: Json) -> Json:
    if "finding" in row:
        return row
    reason = ListedTest.from_json(row).reason or ""
    return row | {"finding": _why_left_out(listed, reason).to_json()}


def _why_left_out(listed: str, reason: str) -> Finding:
    if listed == "waived" and (waiver := _WAIVER.fullmatch(reason)):
        return left_out.WAIVED(**waiver.groupdict())
    by_beginning = (code for beginning, code in _CODE_BY_BEGINNING.items() if reason.startswith(beginning))
    code = _CODE_BY_LIST.get(listed) or next(by_beginning, left_out.DESELECTED)
    return replace(code(), headline=reason) if reason else code()


def with_missing_blocks(opened: Json) -> Json:
    """Name the block of the inventory for whose absence a test didn't apply."""
    return in_rows(opened, "not_applicable", _with_missing_block)


def _with_missing_block(row: Json) -> Json:
    test = ListedTest.from_json(row)
    match = _NO_BLOCK.fullmatch(test.reason or "")
    if match is None or test.finding is None:
        return row
    finding = replace(test.finding, fields={**test.finding.fields, "block": match[1]})
    return row | {"finding": finding.to_json()}


def with_changes_by_others(snapshot: Json) -> Json:
    """List the changes around the site that other people made."""
    if "by_others" in snapshot or "surroundings" not in snapshot:
        return snapshot
    rows = SnapshotLine.from_json(snapshot).surroundings or ()
    return snapshot | {"by_others": [row.removeprefix(_BY_OTHERS) for row in rows if row.startswith(_BY_OTHERS)]}


def with_quorum_code(expectation: Json) -> Json:
    """Give its code to the wait for every node to be quorate with all others."""
    if expectation.get("code") or "quorum is whole" not in str(expectation.get("condition")):
        return expectation
    return expectation | {"code": expectations.WHOLE_QUORUM}


def with_cause(close: Json, awaited: Iterable[Json]) -> Json:
    """Give a test's error the findings of the expectation that raised it. ``awaited`` has the test's expectations."""
    if "findings" in close or close.get("error") not in _ERROR_BY_OUTCOME.values():
        return close
    ending = TestClose.from_json(close)
    findings: list[Finding] = []
    for expectation in map(ExpectLine.from_json, awaited):
        if _has_ended(expectation, ending):
            findings += expectation.findings or [expectation.general_finding]
    return close | {"findings": [finding.to_json() for finding in findings]} if findings else close


def _has_ended(expectation: ExpectLine, ending: TestClose) -> bool:
    if ending.error != _ERROR_BY_OUTCOME.get(expectation.outcome):
        return False
    return ending.reason.startswith(f"{expectation.condition}: ") and ending.reason.endswith(expectation.saw)

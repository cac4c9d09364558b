"""What the lines of released versions mean, where they have only sentences or lack a key.

Lines before rules 5 have no findings. This is the only module that reads sentences, and they no longer change.
"""

import re
from dataclasses import replace
from typing import Final

from pytest_pveha.logbook.kinds import ExpectLine, GateCheck, ListedTest, SnapshotLine, TestClose
from pytest_pveha.terms import left_out
from pytest_pveha.terms.finding import Code, Finding, literal

_WAIVER: Final = re.compile(r"(?P<why>.*) \((?P<owner>.*), until (?P<until>\d{4}-\d\d-\d\d)\)", re.DOTALL)

_BY_OTHERS: Final = "by somebody else: "

_LEFT_OUT: Final = {
    "scope ": left_out.OUTSIDE_SCOPE,
    "it does not fit into ": left_out.LATER,
    "it takes about ": left_out.TOO_LONG,
    "not drawn": left_out.NOT_DRAWN,
    "it only looks": left_out.ONLY_LOOKS,
    "other tests take the power from the other nodes": left_out.COVERED,
}
"""The beginning of a reason → its code."""

BLOCKING_CHECKS: Final = frozenset({
    "answering", "armed", "boot", "boot-cards", "boot-pools", "boot-units", "ceph-copies", "ceph-flags", "ceph-whole",
    "clocks", "daemons", "disks", "lifelines", "links", "lrms", "master", "migration", "needs", "nodes-named",
    "one-process", "one-way-migration", "own-names", "pages-and-mtu", "quorate", "replicas", "room", "rules",
    "services", "services-apart", "services-respond", "themselves", "times", "unmoved", "warnings", "way-home",
})  # fmt: skip
"""The readiness checks that refused faults before rules 11, whose rows don't say so."""


def why_left_out(listed: str, row: ListedTest) -> Finding:
    """Return why a test was left out, from its sentence. ``listed`` names its list in the run's opening line."""
    reason = row.reason or ""
    if listed == "waived" and (waiver := _WAIVER.fullmatch(reason)):
        return left_out.WAIVED(**waiver.groupdict())
    code_by_list = {
        "waived": left_out.WAIVED,
        "not_applicable": left_out.NOT_APPLICABLE,
        "unprovable": left_out.UNPROVABLE,
    }
    code = code_by_list.get(listed)
    if code is None:
        code = next((known for begin, known in _LEFT_OUT.items() if reason.startswith(begin)), left_out.DESELECTED)
    finding = code()
    return replace(finding, headline=reason) if reason else finding


def of_check(row: GateCheck) -> Finding:
    """Return what a readiness check or an audit found that didn't say yes."""
    name = row.id or "unnamed-check"
    title = row.title or name
    saw = row.saw
    code = Code(name, f"the check “{literal(title)}” failed", literal(row.advice))
    return code("", saw) if row.answer == "no" else code.unknown(f"the check “{title}” can't tell", "", saw)


def is_about(close: TestClose, expectation: ExpectLine) -> bool:
    """Return whether that expectation ended the test."""
    error = close.error
    reason = close.reason
    if error != ("NotMet" if expectation.outcome == "not_met" else "CantTell"):
        return False
    return reason.startswith(f"{expectation.condition}: ") and reason.endswith(expectation.saw)


def is_whole_quorum(expectation: ExpectLine) -> bool:
    """Return whether the test waited for every node to be quorate with all others."""
    return "quorum is whole" in expectation.condition


def by_others(left: SnapshotLine) -> list[str]:
    """Return what other people changed during the run."""
    return [row.removeprefix(_BY_OTHERS) for row in left.surroundings or () if row.startswith(_BY_OTHERS)]


def missing_block(reason: str) -> str | None:
    """Return the block of the inventory for whose absence a test was left out. From rules 11 on, a field has it."""
    match = re.fullmatch(r"the inventory has no (\S+) block", reason)
    return match[1] if match else None

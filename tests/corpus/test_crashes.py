"""However a crash cuts a healthy site's test off, that test neither passes nor fails."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.open_runs import open_faults
from tests.corpus.journals import journal

pytestmark = pytest.mark.slow

STEPS = ("fault.inject", "fault.effect", "fault.heal", "fault.close", "expect", "claim", "audit", "tasks")


def cut_off(lines: Sequence[Line]) -> Iterator[list[Line]]:
    """Yield the opening with each beginning of a test that ends with its last step of a kind."""
    for test in dict.fromkeys(line.test for line in lines if line.kind == "fault.inject" or line.kind == "trial"):
        own = [line for line in lines if line.test == test]
        for end in sorted({line.kind: number for number, line in enumerate(own, 1) if line.kind in STEPS}.values()):
            yield [lines[0], *own[:end]]


def healed(lines: list[Line], judges: Sequence[Line]) -> list[Line]:
    """Add the tests that judge an event, and what a heal writes."""
    results = []
    for fault in open_faults(lines):
        results.append(("fault.healed", {"fault": fault.fault, "answer": "yes", "saw": ""}))
        results.append(("fault.close", {"fault": fault.fault, "outcome": "healed"}))
    results.append(("run.close", {"exit_reason": "crashed", "not_run": []}))
    by_heal = [replace(lines[-1], kind=kind, data=data | {"by": "pveha heal"}) for kind, data in results]
    return [lines[0], *judges, *lines[1:], *by_heal]


@pytest.mark.parametrize("name", ["demo/demo", "sites/on-nfs", "sites/replicated"])
def test_a_test_that_is_cut_off_is_not_proven(name: str) -> None:
    whole = journal(name)
    wrong = []
    for lines in cut_off(whole):
        judges = [line for line in whole if line.kind == "event" and line.data["event"] == lines[-1].test][:1]
        for test in judge(healed(lines, judges)).tests:
            if test.verdict not in ("not proven", "not applicable", "waived"):
                wrong.append(f"{test.id} after {lines[-1].kind} is {test.verdict}: {test.reason}")
    assert not wrong, "\n".join(wrong)

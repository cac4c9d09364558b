"""At the end of a run, only what no test has judged is judged, and other people's work is not held against it."""

import pytest

from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import AboutFault, AuditLine, ChangeLine, FaultPlan, LineData, Note
from pytest_pveha.observe.state.at_the_end import WhatDiffers
from pytest_pveha.observe.state.configuration import LOST, UNEXPLAINED
from pytest_pveha.run import closing
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.levels import Levels
from tests.support.journal_builder import Entry, chained

ROW = "node pve1: /srv: mounted → none"
MOUNT = LOST("pve1", ROW, item="/srv")
DIFFERS = WhatDiffers([], {ROW: MOUNT}, [], [], [])


def journal(*lines: LineData) -> list[Line]:
    return list(chained([Entry(line.KIND, line.to_json()) for line in lines]))


@pytest.mark.parametrize(
    ("reported", "differences", "late"),
    [([], [ROW], [MOUNT]), ([MOUNT], [ROW], []), ([UNEXPLAINED("pve1", ROW, item="/srv")], [], [])],
)
def test_a_loss_counts_as_its_test_has_judged_it(
    reported: list[Finding], differences: list[str], late: list[Finding]
) -> None:
    lines = journal(AuditLine("configuration", "no", findings=reported))
    comparison, found = closing.sort_losses(DIFFERS, lines, Levels())
    assert (comparison.differences, found) == (differences, late)
    assert [*comparison.differences, *comparison.unexplained] == [ROW]


def test_only_the_last_fault_is_blamed_for_a_late_loss() -> None:
    cuts = [FaultPlan(f"cut-{node}", about=AboutFault(down=[node])) for node in ("pve1", "pve2", "pve3")]
    assert closing.blamed_nodes(journal(*cuts)) == {"pve3"}
    assert closing.blamed_nodes(journal(*cuts, AuditLine("configuration", "no", findings=[MOUNT]))) == {"pve1", "pve3"}


def test_a_run_that_only_reads_causes_no_difference() -> None:
    assert not closing.has_changed_site(journal(Note("a remark")))
    for change in (FaultPlan("cut"), ChangeLine("moved vm:101"), Note(undo={"by_hand": "start it"})):
        assert closing.has_changed_site(journal(change))
    comparison = closing.as_work_of_others(DIFFERS)
    assert (comparison.differences, comparison.by_others) == ([], [ROW])

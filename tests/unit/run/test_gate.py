"""Which faults the gate's findings refuse, and what a readiness run makes of the interlock's objections."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_pveha.errors import PreflightRefused
from pytest_pveha.faults.safety.objections import manager, ourselves
from pytest_pveha.inventory import load
from pytest_pveha.observe.answer import Answer, cant_tell, no, not_there, wrong
from pytest_pveha.readiness.check import Check, CheckResult
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.interlock_check import answer_of
from pytest_pveha.terms.finding import Code, carried_by

INVENTORY = load(Path(__file__).parents[3] / "inventories" / "sim-3node.yml")
FAILS, WARNS = Code("fails", "", ""), Code("warns", "", "", "warning")
BACKUP = manager.TASK("pve1", task="vzdump")


@pytest.mark.parametrize(
    ("answer", "shut", "narrow", "warnings"),
    [
        (no("wrong"), 1, 0, 0),
        (cant_tell("silent"), 1, 0, 0),
        (not_there(), 0, 0, 0),
        (wrong(FAILS("vm:101"), FAILS("ct:7"), FAILS("pve2")), 0, 3, 0),
        (wrong(FAILS("local-lvm"), FAILS("pve9")), 2, 0, 0),
        (wrong(Code("answering", "", "")("vm:101")), 1, 0, 0),
        (wrong(WARNS(""), WARNS("pve1")), 0, 0, 2),
    ],
)
def test_only_a_finding_about_a_guest_or_node_is_narrow(answer: Answer, shut: int, narrow: int, warnings: int) -> None:
    gate = Gate.of([CheckResult(Check("check", "Title", "", lambda observer: answer), answer)], INVENTORY)
    assert (len(gate.shut), len(gate.narrow), len(gate.warnings)) == (shut, narrow, warnings)


def test_work_that_passes_leaves_readiness_green() -> None:
    answer = answer_of([BACKUP, manager.LOCKED("vm:101", lock="backup")], consented=True)
    assert (answer.verdict, answer.findings) == ("yes", ())


def test_a_lasting_objection_is_unsafe_in_readiness() -> None:
    with pytest.raises(PreflightRefused) as refusal:
        answer_of([BACKUP, manager.STALE_LOCK("vm:101")], consented=False)
    assert [(one.code, one.level) for one in carried_by(refusal.value)] == [("stale-lock", "unsafe")]


@pytest.mark.parametrize(("consented", "levels"), [(True, ["warning"]), (False, [])])
def test_a_read_only_token_never_fails_readiness(consented: bool, levels: list[str]) -> None:
    assert [one.level for one in answer_of([ourselves.NO_PRIVILEGE()], consented=consented).findings] == levels

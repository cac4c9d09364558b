"""Which faults the gate's findings refuse, and what a readiness run makes of the interlock's objections."""

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.safety.objections import manager, own_machine
from pytest_pveha.inventory import load
from pytest_pveha.observe.answer import Answer, cant_tell, no, not_there, wrong
from pytest_pveha.readiness import boot
from pytest_pveha.readiness.boot import comes_back
from pytest_pveha.readiness.check import Check, CheckResult
from pytest_pveha.readiness.migration import ways
from pytest_pveha.readiness.way_home import way_home
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.interlock_check import answer_of
from pytest_pveha.run.planning.codes import check_levels
from pytest_pveha.terms.finding import Code, carried_by

INVENTORY = load(Path(__file__).parents[3] / "inventories" / "sim-3node.yml")
FAILS = Code("fails", "", "")
WARNS = Code("warns", "", "", "warning")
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


@pytest.mark.parametrize(("check", "subject"), [(ways, ""), (comes_back, "pve2")])
def test_a_guard_of_our_undo_warns_and_refuses_faults(check: Check, subject: str) -> None:
    result = CheckResult(check, wrong(check.code(subject)))
    gate = Gate.of([result], INVENTORY)
    assert [finding.level for finding in result.findings] == ["warning"]
    assert [finding.level for finding in (gate.narrow if subject else gate.shut)] == ["unsafe"]
    assert Gate.of([CheckResult(check, cant_tell("silent"))], INVENTORY).shut


@pytest.mark.parametrize(
    ("code", "refused"),
    [
        (boot.finds_cards.code, ["pve2"]),
        (boot.PASSPHRASE, ["pve2"]),
        (boot.MAYBE_PASSPHRASE, []),
        (boot.ABSENT_NIC, []),
        (boot.UNKNOWN_NAME, []),
        (boot.OTHER_CYCLE, []),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
def test_a_node_that_would_not_return_stays_up_but_a_guess_refuses_nothing(code: Code, refused: list[str]) -> None:
    result = CheckResult(comes_back, wrong(code("pve2", volumes=["system"], nics=["eno1"])))
    gate = Gate.of([result], INVENTORY)
    assert [finding.level for finding in result.findings] == ["warning"]
    assert [(finding.subject, finding.level) for finding in gate.narrow] == [(node, "unsafe") for node in refused]
    assert not gate.shut


def test_an_owner_who_types_the_passphrase_lets_the_node_go_down() -> None:
    lowered = "levels: {boot-needs-passphrase: {level: warning, reason: WHY}}"
    inventory = load(INVENTORY.path, f"{INVENTORY.path.read_text()}\n{lowered}\n".encode())
    check_levels(inventory)
    gate = Gate.of([CheckResult(comes_back, wrong(boot.PASSPHRASE("pve2", volumes=["system"])))], inventory)
    assert (gate.narrow, len(gate.warnings)) == ((), 1)


@pytest.mark.parametrize(("mode", "refused"), [("spare", []), ("once", ["unsafe"]), ("all", ["unsafe"])])
def test_a_guest_without_a_way_home_must_not_crash(mode: str, refused: list[str]) -> None:
    answer = wrong(way_home.code("vm:101", stranded=True), way_home.code("vm:102"))
    gate = Gate.of([CheckResult(way_home, answer)], replace(INVENTORY, chosen=mode))
    assert ([finding.level for finding in gate.narrow], len(gate.warnings)) == (refused, 2)


def test_work_that_passes_leaves_readiness_green() -> None:
    answer = answer_of([BACKUP, manager.LOCKED("vm:101", lock="backup")], consented=True)
    assert (answer.verdict, answer.findings) == ("yes", ())


def test_a_lasting_objection_is_unsafe_in_readiness() -> None:
    with pytest.raises(PreflightRefused) as refusal:
        answer_of([BACKUP, manager.STALE_LOCK("vm:101")], consented=False)
    assert [(one.code, one.level) for one in carried_by(refusal.value)] == [("stale-lock", "unsafe")]


@pytest.mark.parametrize(("consented", "levels"), [(True, ["warning"]), (False, [])])
def test_a_read_only_token_never_fails_readiness(consented: bool, levels: list[str]) -> None:
    assert [one.level for one in answer_of([own_machine.NO_PRIVILEGE()], consented=consented).findings] == levels

"""Gaps and caveats are codes with fields. Rewording a sentence changes no state."""

from dataclasses import replace
from string import Formatter
from typing import Any

import pytest

from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.requirements import by_name
from pytest_pveha.acceptance.stored_ids_and_settings import ListedTest
from pytest_pveha.judge.caveats import Caveat, in_words
from pytest_pveha.logbook import kinds, upgrade
from pytest_pveha.logbook.kinds import GateCheck
from pytest_pveha.results.history.present_site import CheckAnswer, HaGuest, PresentSite
from pytest_pveha.terms import left_out
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.finding import Finding
from tests.unit.acceptance.conftest import Lab

CODES = [code for code in vars(gaps).values() if isinstance(code, gaps.GapCode)]
SAMPLES = {"and": ["a"], "or": ["a"], "listed": ["a"], "length": 3.0, "limit": 3.0}
FAILURE = Finding("links", "fail", "rejected", "a link is down")


def test_each_gap_has_its_own_name_and_can_be_written() -> None:
    assert len({code.name for code in CODES}) == len(CODES)
    for code in CODES:
        parts = Formatter().parse(code.why + code.remedy)
        fields = {name: SAMPLES.get(spec or "", "a") for _, name, spec, _ in parts if name and name != "details"}
        gap = code("Details.", **fields)
        assert (gap.fields, bool(gap.why), gap.code.state is State.PROVEN) == (fields, True, False)


def test_each_caveat_has_its_own_sentence() -> None:
    assert len({in_words([caveat]) for caveat in Caveat}) == len(Caveat)


def test_gaps_are_equal_by_code_and_fields() -> None:
    cause = left_out.UNPROVABLE("pve1", why="one link")
    gap = gaps.RULED_OUT.because_of(cause)
    assert gap == gaps.RULED_OUT.because_of(replace(cause, headline="other words", remedy="others"))
    assert gap != gaps.RULED_OUT.because_of(replace(cause, code="two-node-split"))
    assert gap != gaps.NO_NODE_EMPTIED.because_of(cause)


def test_a_requirement_keeps_its_gap_when_the_signer_accepts_it(lab: Lab) -> None:
    lab.run()
    guests = {"vm:777": HaGuest("new", "pve1")}
    before = by_name("vm:777", lab.status(guests=guests).requirements)
    assert (before.state, before.gap) == (State.UNPROVABLE, gaps.NO_RTO())
    after = by_name("vm:777", lab.status("vm:777", guests=guests).requirements)
    assert (after.state, after.gap) == (State.EXCEPTED, before.gap)


@pytest.mark.parametrize(
    ("why", "fields", "block"),
    [
        ("in new words", {"block": "ceph"}, "ceph"),
        ("the inventory has no backup.restore block", {}, "backup.restore"),
        ("the inventory describes a standby", {}, ""),
    ],
)
def test_a_missing_block_is_a_field_or_a_released_sentence(why: str, fields: dict[str, Any], block: str) -> None:
    row = left_out.row("test", "", left_out.NOT_APPLICABLE(why=why, **fields))
    (row,) = upgrade.opening({"rules": 10, "not_applicable": [row]})["not_applicable"]
    assert ListedTest.of(kinds.ListedTest.from_json(row)).missing_block == block


def test_a_stored_look_keeps_what_the_work_explains() -> None:
    check = CheckAnswer("links", (FAILURE,), doubt_during_work=replace(FAILURE, level="unknown"))
    assert PresentSite.from_json(PresentSite(checks=[check]).to_json()).checks == [check]


def upgraded(check: dict[str, object]) -> CheckAnswer:
    (answer,) = PresentSite.from_json(PresentSite().to_json() | {"checks": [check]}).checks
    return answer


def test_a_released_look_during_work_neither_fails_nor_passes_a_site() -> None:
    row = {"id": "links", "findings": [FAILURE.to_json()], "is_answered": True, "blocks": False, "saw": ""}
    check = upgraded(row | {"during_work": True})
    assert ([finding.level for finding in check.findings], check.blocks) == (["unknown"], True)
    assert upgraded(row | {"during_work": False}).findings == (FAILURE,)


@pytest.mark.parametrize(
    ("name", "says_so", "blocks"), [("own", True, True), ("own", False, False), ("links", False, True)]
)
def test_a_check_blocks_if_its_row_says_so_or_it_did_in_a_release(name: str, says_so: bool, blocks: bool) -> None:
    gate = {"checks": [GateCheck(name, answer="unknown", blocks=says_so).to_json()]}
    (row,) = upgrade.verdict({"gate": gate}, rules=10)["gate"]["checks"]
    assert CheckAnswer.of(GateCheck.from_json(row)).blocks is blocks

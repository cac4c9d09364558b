"""The models of journal lines write whatever they are given, and read whatever a journal has."""

from typing import Any

import pytest

from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import canonical_json
from pytest_pveha.logbook.kinds import (
    KINDS,
    NEVER,
    ClaimLine,
    ExpectLine,
    FaultInject,
    GateLine,
    LedgerCheck,
    LedgerLine,
    RunOpen,
    SceneGuest,
    SceneLine,
    Seen,
    SnapshotLine,
    TaskRecord,
    TasksLine,
)
from tests.support.journal_builder import TEST, Entry, accepted_run, chained

WRONG: list[Any] = [None, True, "7", 1.5, 1 << 70, [None], [[1]], {"a": None}]


@pytest.mark.parametrize("kind", sorted(KINDS))
def test_no_value_makes_a_reader_raise(kind: str) -> None:
    model = KINDS[kind]
    for key in model.__dataclass_fields__:  # type: ignore[attr-defined]
        for value in WRONG:
            data = {key.removesuffix("_"): value}
            model.intact(data)
            read = model.from_json(data)
            assert model.required() <= read.to_json().keys()
            assert read.is_sound in (True, False)


def test_a_writer_checks_nothing() -> None:
    """A run that has broken something must reach its heal."""
    written: list[object] = []
    wrong: Any = "soon"
    FaultInject("f-1", wrong).write_to(lambda *line: written.append(line))
    assert written == [("fault.inject", {"fault": "f-1", "before": "soon", "after": None})]


def test_omitted_fields_are_written_only_with_a_value() -> None:
    assert ExpectLine(findings=[]).to_json().keys() == ExpectLine.required()
    assert ExpectLine(topic="ceph").to_json()["topic"] == "ceph"
    assert SnapshotLine("left", differences=[]).to_json() == {"as": "left", "site": {}, "differences": []}


@pytest.mark.parametrize("objective", [300, 300.0])
def test_a_number_keeps_its_type(objective: float) -> None:
    """So verdict.json has the same bytes as the journal."""
    assert canonical_json(ClaimLine.from_json({"objective": objective}).objective) == canonical_json(objective)


def test_unknown_fields_are_ignored_and_old_rows_are_read() -> None:
    read = TasksLine.intact({"tasks": [["vzdump", "101"]], "from_the_future": 1})
    assert read == TasksLine([TaskRecord("vzdump", "101", "", 0, NEVER)])


def test_an_extension_may_see_any_value() -> None:
    assert Seen.intact({"old": False, "new": 3}) == Seen(old="no", new="3")


def test_damage_hides_no_bad_news_beside_it() -> None:
    gate = GateLine.from_json({"checks": [7, {"id": "quorum", "answer": "no", "findings": 7}]})
    assert [(check.id, check.answer) for check in gate.checks] == [("quorum", "no")]
    assert SceneLine.from_json({"guests": {"vm:101": 7}}).guests == {"vm:101": SceneGuest()}
    opened = RunOpen.from_json({"simulated": 0, "partial": "no"})
    assert opened.simulated
    assert opened.partial


def test_a_damaged_count_of_lost_writes_is_not_zero() -> None:
    data = LedgerCheck("vm:101", "check", 1, 2, lost=3).to_json()
    assert LedgerLine.intact(data) == LedgerCheck("vm:101", "check", 1, 2, lost=3)
    run = accepted_run()
    lines = chained([*run[:-2], Entry("ledger", {**data, "lost": "3"}, TEST), *run[-2:]])
    assert gather(lines).tests[TEST].ledger == []
    assert judge(lines).verdict == "inconclusive"

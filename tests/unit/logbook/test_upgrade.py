"""Stored data gets today's format, and no fact that it didn't have."""

from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.logbook import upgrade
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.rules_version import RULES
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, fault, run_open

UNANSWERED = {"id": "links", "answer": "cant_tell"}


def upgraded(*entries: Entry) -> dict[str, Any]:
    """Return the last entry's data as a reader gets it."""
    return chained(entries)[-1].data


def test_an_upgraded_line_continues_the_chain_of_its_stored_bytes(tmp_path: Path) -> None:
    plan = fault("plan", type="PowerCut", params={"node": "pve1"}, undo={})
    first, second, third = chained([run_open(), plan, fault("heal")])
    (tmp_path / "run").write_bytes(first.encode() + b"\n" + second.encode() + b"\n")
    (tmp_path / "heals").write_bytes(third.encode() + b"\n")
    last = read(tmp_path / "run")[-1]
    assert last.data["about"]["of"] == ["pve1"]
    assert b'"about"' not in last.encode()
    assert read(tmp_path / "heals", after=last) == [third]


def test_the_stored_data_is_not_changed() -> None:
    entries = [run_open(rules=4, scenarios={}, waived=[{"id": "a", "reason": "b"}]), *accepted_run()[1:]]
    before = deepcopy([entry.data for entry in entries])
    assert [line.stored_data for line in chained(entries)] == before


@pytest.mark.parametrize(
    ("listed", "reason", "code", "fields"),
    [
        (
            "waived",
            "no spare (Eva, until 2026-03-01)",
            "waived",
            {"why": "no spare", "owner": "Eva", "until": "2026-03-01"},
        ),
        ("not_applicable", "the inventory has no ceph block", "not-applicable", {"block": "ceph"}),
        ("not_selected", "scope covering", "outside-scope", {}),
        ("not_asked", "an unknown sentence", "deselected", {}),
    ],
)
def test_a_sentence_gives_the_reason_for_leaving_a_test_out(
    listed: str, reason: str, code: str, fields: dict[str, str]
) -> None:
    (row,) = upgraded(run_open(rules=4, **{listed: [{"id": "a", "reason": reason}]}))[listed]
    assert (row["finding"]["code"], row["finding"]["fields"], row["finding"]["headline"]) == (code, fields, reason)


@pytest.mark.parametrize(("rules", "blocks"), [(10, True), (11, False), (RULES, False)])
def test_only_a_check_before_rules_11_blocks_by_its_name(rules: int, blocks: bool) -> None:
    gate = {"checks": [UNANSWERED, UNANSWERED | {"answer": "yes"}, UNANSWERED | {"id": "versions"}]}
    for rows in (upgraded(run_open(rules=rules), Entry("gate", gate)), upgrade.verdict({"gate": gate}, rules)["gate"]):
        assert [row.get("blocks", False) for row in rows["checks"]] == [blocks, False, False]


@pytest.mark.parametrize(("awaited_in", "codes"), [(TEST, ["not-met"]), ("event", ["not-met"]), ("another test", [])])
def test_an_error_gets_the_finding_of_its_own_expectation(awaited_in: str, codes: list[str]) -> None:
    expectation = {"condition": "pve1 is fenced", "within": 60, "outcome": "not_met", "saw": "it is online"}
    close = {"outcome": "failed", "error": "NotMet", "reason": "pve1 is fenced: not in time; it is online"}
    data = upgraded(
        Entry("event", {"event": "event"}, TEST),
        Entry("expect", expectation, awaited_in),
        Entry("test.close", close, TEST),
    )
    assert [finding["code"] for finding in data.get("findings", ())] == codes


def test_a_snapshot_gets_only_the_changes_that_it_names() -> None:
    left = {"as": "left", "site": {}}
    assert upgraded(Entry("snapshot", left)) == left
    surroundings = ["by somebody else: vm:101 was stopped", "pve1 has another kernel"]
    assert upgraded(Entry("snapshot", left | {"surroundings": surroundings}))["by_others"] == ["vm:101 was stopped"]


def test_only_a_restore_spares_the_guests_in_a_plan_that_does_not_say() -> None:
    tests = [{"families": ["restore"]}, {"families": ["power"]}, {"families": ["network"], "spares_guests": True}]
    plan = upgrade.plan({"tests": tests})
    assert [test["spares_guests"] for test in plan["tests"]] == [True, False, True]
    assert "price" not in plan


def test_an_incomplete_acceptance_is_not_shown_as_accepted() -> None:
    row = upgrade.overview_row({"acceptance": {"verdict": "accepted (simulated)", "is_complete": False}})
    assert row["acceptance"]["verdict"] == "not proven"


@pytest.mark.parametrize("damage", [None, 5, "text", [None, [], {"id": []}], {"checks": [{"id": {}}]}])
def test_damaged_data_is_left_for_its_reader(damage: object) -> None:
    stored = dict.fromkeys(("gate", "at", "completeness", "checks"), damage)
    assert upgrade.verdict(stored, 1)["gate"] == damage
    assert upgrade.record(stored) == stored
    assert upgrade.look(stored) == stored

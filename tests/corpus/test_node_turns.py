"""Which nodes a run has tested, and whose turn it is afterwards."""

from dataclasses import replace

import pytest

from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.history.entry import HistoryEntry, entry
from pytest_pveha.results.report.not_attempted import gaps
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.results.report.verdict_values import read_verdict
from pytest_pveha.run.evacuations import DOWNTIME_NOT_GRANTED
from pytest_pveha.scenario.roles import Hits, cast, leaders
from tests.corpus.journals import journal

NODES = ("pve1", "pve2", "pve3")


@pytest.mark.parametrize(
    ("run", "tested"),
    [
        ("real/45776556", {"pve1": "accepted"}),  # it also has a short cut between two nodes
        ("real/308eb093", {}),  # only maintenance
        ("defects/reboot-trips-watchdog", {"pve1": "rejected"}),
    ],
)
def test_only_a_lost_node_was_tested(run: str, tested: dict[str, str]) -> None:
    verdict = judge(journal(run)).to_json()
    assert verdict["nodes"] == dict.fromkeys(NODES, "not proven") | tested
    scope = {fact.label: fact.value for fact in summarise(StoredRun.read(verdict)).scope}
    assert scope.get("Nodes tested") == ("1 of 3" if tested else None)


def test_the_times_of_people_who_practise_arent_kept_as_the_sites() -> None:
    lines = journal("sites/practised-by-hand")
    run = entry("run", lines, judge(lines))
    assert any("test_dr_practice" in test for test in run.accepted)
    assert not [one for one in run.samples if one.fault.startswith("power-cut")]


def test_nodes_that_are_not_emptied_take_turns_and_the_master_hands_over_last() -> None:
    master = "pve1"
    taken = list[str]()
    for _ in NODES:
        turns = dict.fromkeys(NODES, 0) | {node: place for place, node in enumerate(taken, 1)}
        master = next(iter(leaders("other-1", NODES, master, {}, turns=turns)), master)
        taken.append(cast("other-1", NODES, master, {}, Hits(turns=turns)))
    assert taken == ["pve2", "pve3", "pve1"]


def test_the_store_keeps_which_node_was_not_emptied() -> None:
    lines = list(journal("real/308eb093"))
    lines.insert(-1, replace(lines[-1], kind="note", data={"text": "", "not_emptied": "pve3"}))
    row = entry("folder", lines, Verdict()).to_json()
    assert HistoryEntry.from_json(row).not_emptied == ("pve3",)


def test_the_report_says_why_a_node_got_no_turn_and_keeps_its_verdict() -> None:
    opened, *rest = journal("real/45776556")
    why = DOWNTIME_NOT_GRANTED("pve2", guests=["ct:120"], downtime=80, limit=30)
    verdict = judge([replace(opened, data={**opened.data, "without_turn": [why.to_json()]}), *rest]).to_json()
    assert verdict["verdict"] == judge([opened, *rest]).to_json()["verdict"]
    assert why.text in gaps(read_verdict(verdict))[0]

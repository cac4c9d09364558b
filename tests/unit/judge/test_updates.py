"""A watched update is judged from its journal: every outage counts, and only clean reboots are proofs."""

import json
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.judge.proofs import Cell
from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.comparison.baseline import choose
from pytest_pveha.results.history.entry import entry
from pytest_pveha.results.report import files, junit
from pytest_pveha.results.report.findings import findings
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.terminal import summary_lines
from pytest_pveha.terms.updates import STEPS
from tests.support.journal_builder import (
    SCENE,
    TEST,
    Entry,
    accepted_run,
    chained,
    claim,
    read_processes,
    run_open,
    runs,
    samples,
    seen,
    task,
    task_line,
)
from tests.support.proofs import shown_by

DOWN_100 = (("good", -30, -0.1), ("bad", 0, 100), ("good", 100.1, 300))
DOWN_TWICE = (*DOWN_100[:1], ("bad", 0, 50), ("good", 50.1, 149.9), ("bad", 150, 200), ("good", 200.1, 300))
MIGRATION = task("qmigrate", "101", -25, -3, "pve1")
STAYS = (*runs("vm:101", "pve1", -20, 0, 90),)


def journal(
    *more: Entry,
    answers: Iterable[tuple[str, float, float]] = DOWN_100,
    processes: Iterable[Entry] = STAYS,
    scene: dict[str, Any] = SCENE,
    shutdown: str = "clean",
    exit_code: int = 0,
    objective: float = 300,
    default: bool = True,
    **tasks: Any,
) -> list[Any]:
    """An update in which pve1, the CRM master, shuts vm:101 down and reboots."""
    downtime = claim("downtime", "vm:101", "at_most", objective)
    rows = [task("stopall", "", -10, 1, "pve1"), task("qmshutdown", "101", -6, 6, "pve1"), *tasks.pop("tasks", ())]
    test = [
        Entry("test.open", {"id": "update", "title": "It stays up.", "roles": {}, "expected_seconds": 0}),
        Entry("scene", scene),
        Entry("update", {"program": "sh", "ended": False, "exit_code": None}),
        seen("master", None, "pve1", -30, -30),
        seen("master", "pve1", "pve2", 4, 6),
        *(samples("tcp:vm:101", *row) for row in answers),
        *(samples("node:pve1", *row) for row in (("good", -30, 9), ("bad", 10, 70), ("good", 71, 300))),
        *processes,
        read_processes("pve1", -20, 5),
        read_processes("pve1", 75, 300),
        read_processes("pve2", -20, 300),
        seen("boots/pve1", "old", "new", 5, 75),
        seen("shutdown/pve1", "old", shutdown, 5, 75),
        task_line(rows, None, **tasks),
        Entry("update", {"program": "sh", "ended": True, "exit_code": exit_code}),
        replace(downtime, data={**downtime.data, **({"default": True} if default else {})}),
        *more,
        Entry("test.close", {"outcome": "passed", "error": None, "reason": ""}),
    ]
    opened = run_open(scope="watch", selected=[{"id": "update", "title": "It stays up."}])
    closed = Entry("run.close", {"exit_reason": "finished", "not_run": []})
    return chained([opened, *(replace(one, test="update") for one in test), closed])


def judged(**changes: Any) -> dict[str, Any]:
    return judge(journal(**changes)).to_json()


def test_an_outage_counts_although_a_task_explains_it() -> None:
    verdict = judged()
    downtime = verdict["tests"][0]["claims"][0]
    assert verdict["verdict"] == "accepted (watched, simulated)"
    assert 99.9 < downtime["low"] <= 100 <= downtime["high"] < 100.3


def test_a_reboot_has_the_role_that_its_node_had_before_the_shutdown() -> None:
    verdict = judged()
    (reboot,) = verdict["update"]["reboots"]
    assert 59 < reboot["low"] <= 61 <= reboot["high"] < 63
    assert shown_by(journal()) == [Cell("clean-reboot", "crm-master", "pve1")]


@pytest.mark.parametrize("change", [{"shutdown": "reset"}, {"shutdown": "unknown"}, {"exit_code": 2}])
def test_only_a_clean_reboot_of_an_accepted_update_is_a_proof(change: dict[str, Any]) -> None:
    assert shown_by(journal(**change)) == []


@pytest.mark.parametrize(
    ("change", "word", "code"),
    [
        ({"exit_code": 2}, "rejected", "update-failed"),
        ({"objective": 60}, "rejected", "outage-above-rto"),
        ({"objective": 100.1}, "inconclusive", "outage-maybe-above-rto"),
        ({"answers": DOWN_TWICE, "objective": 60}, "accepted", "downtime"),
        ({"answers": DOWN_TWICE, "objective": 60, "default": False}, "rejected", "downtime"),
        ({"tasks": [MIGRATION], "failed_migrations": [MIGRATION]}, "rejected", "migration-failed"),
        ({"objective": 60, "default": False}, "rejected", "downtime"),
        ({"answers": DOWN_100[:2]}, "inconclusive", "downtime"),
        ({"answers": DOWN_100[:2], "objective": 60}, "rejected", "outage-above-rto"),
        ({"answers": (("bad", -30, 300),), "objective": 60}, "inconclusive", "downtime"),
        ({"processes": (*runs("vm:101", "pve1", -20), *runs("vm:101", "pve2", 100))}, "rejected", "runs_on_two_nodes"),
    ],
)
def test_the_verdict(change: dict[str, Any], word: str, code: str) -> None:
    """A tier's RTO limits each outage. One without an end, or from before the update, is never a pass."""
    lines = journal(**change)
    verdict = judge(lines).to_json()
    assert (verdict["tests"][0]["verdict"], verdict["tests"][0]["findings"][0]["code"]) == (word, code)
    assert b"pve1 (CRM master) rebooted" in files.reports(verdict, lines, {})["report.html"]


def test_what_the_update_changed_is_no_finding() -> None:
    """The report must not ask for a heal."""
    verdict = {**judged(), "left": {"compared": True, "differences": ["kernel: 6.14 → 6.17"], "surroundings": []}}
    page = files.reports(verdict, journal(), {})["report.html"].decode()
    assert "kernel: 6.14 → 6.17" in page
    assert (findings(StoredRun.read(verdict)), "pveha heal" in page.partition('id="glossary"')[0]) == ([], False)


@pytest.mark.parametrize(
    ("change", "moves"),
    [
        ({}, []),
        (
            {"processes": (*runs("vm:101", "pve1", -20, -8), *runs("vm:101", "pve2", -9)), "tasks": [MIGRATION]},
            [("pve1", "pve2", "migration", 12)],
        ),
        (
            {
                "processes": (*STAYS, *runs("vm:101", "pve2", -9, -8)),
                "tasks": [MIGRATION],
                "failed_migrations": [MIGRATION],
            },
            [("pve1", "", "failed migration", 12)],
        ),
        (
            {"processes": (*runs("vm:101", "pve1", -20, 0), *runs("vm:101", "pve2", 90))},
            [("pve1", "pve2", "no task", None)],
        ),
        ({"tasks": [task("vzmigrate", "200", 100, 130)]}, [("pve2", "", "migration", 20)]),
    ],
)
def test_each_move_is_listed_once(change: dict[str, Any], moves: list[tuple[Any, ...]]) -> None:
    """A restart on the same node is none. A guest needn't be in the inventory."""
    verdict = judged(**change)
    assert [(row["from"], row["to"], row["how"], row["seconds"]) for row in verdict["update"]["moves"]] == moves
    assert sum("migrat" in line for line in summary_lines(StoredRun.read(verdict)) if line[2:3].isdigit()) == len(moves)


@pytest.mark.parametrize(("selected", "code"), [(["pve1"], 0), (["pve1", "pve2"], 6)])
def test_an_update_is_not_proven_if_the_window_leaves_one_of_its_nodes(selected: list[str], code: int) -> None:
    """A node that the command line has left out doesn't count."""
    steps = {node: f"suites/{STEPS}::test_update_of_one_node[{node}]" for node in selected}
    entries = [run_open(selected=[{"id": step, "title": ""} for step in steps.values()])]
    entries.append(Entry("update.baseline", {"nodes": ["pve1", "pve2"]}))
    entries += [line for line in accepted_run()[1:-1] if not line.test]
    for line in accepted_run():
        if line.test:
            data = json.loads(json.dumps(line.data).replace(TEST, steps["pve1"]))
            entries.append(replace(line, data=data, test=steps["pve1"]))
    if skipped := steps.get("pve2"):
        close = {"outcome": "skipped", "error": "Skipped", "reason": "not applicable: the window has no time"}
        entries += [Entry("test.open", {"id": skipped}, skipped), Entry("test.close", close, skipped)]
    entries += [Entry("update.node", {"node": "pve1", "state": "done"}), accepted_run()[-1]]
    verdict = judge(chained(entries))
    assert verdict.exit_code == code
    assert [case.name for case in junit.entries(verdict, ()) if case.failure] == (["run"] if code else [])
    assert ("no time for pve2" in summary_lines(StoredRun.read(verdict.to_json()))[-1]) == bool(code)


def test_updates_and_tests_are_not_each_others_baseline(tmp_path: Any) -> None:
    """The last update counts whatever its verdict."""
    good, failed = (entry(name, lines, judge(lines)) for name, lines in (("1", journal()), ("2", journal(exit_code=1))))
    tested = replace(good, folder="3", watched=False)
    assert choose(tmp_path, [good, failed, tested], None, watched=True) is failed
    assert choose(tmp_path, [tested, replace(good, folder="4")], None, destructive=True) is tested


@pytest.mark.parametrize(("second", "word"), [(200, "accepted"), (30, "rejected")])
def test_takeovers_that_are_far_apart_count_each_by_itself(second: float, word: str) -> None:
    """A service has two outages of 8 s, and may be down for 10 s."""
    answers = [("good", -30, -0.1), ("bad", 0, 8), ("good", 8.1, second - 0.1), ("bad", second, second + 8)]
    probes = [samples("tcp:service:db", *row) for row in (*answers, ("good", second + 8.1, 300))]
    scene = {**SCENE, "services": {"service:db": {"members": ["vm:101", "vm:102"], "needs": 1, "rto": 10}}}
    (test,) = judge(journal(*probes, scene=scene)).to_json()["tests"]
    assert [claim["verdict"] for claim in test["claims"] if claim["measure"] == "service_downtime"] == [word]

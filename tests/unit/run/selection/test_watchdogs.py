"""Production isn't left to an untried watchdog without notice, and the watchdog's harmless test comes first."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.results.history import History, HistoryEntry, PastRun
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.run.plan import PlacedGuest, PlanScene
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.planning.notices import also_approved
from pytest_pveha.run.planning.watchdogs import counted_on, untried
from pytest_pveha.run.selection.cancellations import UNSAFE_AFTER, EarlierResult
from pytest_pveha.run.selection.consented_tests import grants_more_tests
from pytest_pveha.run.selection.covering import WATCHDOG
from pytest_pveha.run.selection.rules import watchdog_tests_for
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.roles import NodeChooser, cast
from pytest_pveha.scenario.target_needs import harmless_cut
from pytest_pveha.terms.finding import Code
from pytest_pveha.terms.run_plan import HitGuest, RunPlan
from tests.support.moves_kit import Moving
from tests.support.plan_kit import entry, run_plan
from tests.unit.run.selection.stand_ins import stand_in
from tests.unit.run.selection.test_cancellations import found
from tests.unit.run.selection.test_order import breaking, watchdog_test

CUT = breaking("cut", "partition", victim="other-1")
FIRST = watchdog_test()
SECOND = watchdog_test("other-2")
EITHER = ["pve1", "pve2"]
TRIED_ON_PVE1 = History(agenda=Agenda(tried_watchdogs=frozenset({"pve1"})))
UNSEEN = Code("reset-not-seen", "we can't tell whether the node was reset", "Repeat the test", "unknown")()


def plan_of(*tests: tuple[Any, list[str]]) -> RunPlan:
    """The plan of these tests and their targets. pve3 has no HA guest."""
    entries = [entry(test.id, nodes) for test, nodes in tests]
    down = {node: (HitGuest("vm:101", "", node in EITHER, listed=True, permitted=True),) for node in (*EITHER, "pve3")}
    return run_plan(tests=tuple(entries), down=down)


def named(*tests: tuple[Any, list[str]], history: History | None = None) -> list[str]:
    """The nodes that their plan calls untried."""
    document = plan_of(*tests)
    said = " ".join(untried(document, [test for test, _ in tests], history or History()))
    return [node for node in document.down if node in said]


def test_a_plan_names_the_nodes_that_no_test_of_the_watchdog_has_hit() -> None:
    assert named((CUT, [*EITHER, "pve3"])) == EITHER
    assert named((FIRST, ["pve1"]), (CUT, EITHER)) == ["pve2"]
    assert named((FIRST, EITHER), (CUT, ["pve1"])) == ["pve1"]
    assert named((FIRST, EITHER), (SECOND, EITHER), (CUT, EITHER)) == []


def test_a_watchdog_that_the_record_counts_as_tried_isnt_named() -> None:
    assert named((CUT, EITHER), history=TRIED_ON_PVE1) == ["pve2"]


def test_no_watchdog_is_named_where_production_cannot_run_twice() -> None:
    short = stand_in(Declared(breaks=("partition",)), {"victim": "other-1"}, (harmless_cut,))
    emptied = stand_in(Declared(breaks=("partition",)), pin=replace(Pin(), emptied=True))
    for test in (short, emptied, breaking("crash", "kernel-crash"), breaking("off", "power-cut"), FIRST):
        assert named((test, EITHER)) == []


@pytest.mark.parametrize(("waits", "node"), [(True, "pve1"), (False, "pve2")])
def test_a_hang_takes_the_node_whose_watchdog_the_run_has_tried(waits: bool, node: str) -> None:
    chosen = NodeChooser()
    chosen.note("watchdog", ["process"], ["pve1"], tries_watchdog=True)
    hits = chosen.hits("later", ["process"], waits_for_watchdog=waits)
    assert cast("other-1", ["pve1", "pve2", "pve3"], "pve3", {"pve1": 1, "pve2": 1}, hits) == node


def test_only_a_test_that_waits_for_a_watchdog_brings_its_test_along() -> None:
    others = [FIRST, SECOND, breaking("hang", "daemons-frozen", victim="other-1")]
    assert watchdog_tests_for([CUT], others) == [FIRST]
    assert watchdog_tests_for([breaking("cut", "partition", victim="crm-master")], others) == [FIRST, SECOND]
    assert watchdog_tests_for([breaking("off", "power-cut", victim="other-1")], others) == []


@pytest.mark.parametrize(
    ("consent", "grants"),
    [
        (None, False),
        ({"faults": ["network"]}, False),
        ({"faults": ["network", "process"]}, True),
        ({"faults": ["network", "process"], "purpose": "quick"}, False),
        ({"faults": ["network", "process"], "max_downtime": "1 h"}, False),
    ],
)
def test_a_test_is_added_only_under_a_consent_that_grants_it(tmp_path: Path, consent: Any, grants: bool) -> None:
    site = Moving(tmp_path)
    if consent is not None:
        site.consent(**consent)
    assert grants_more_tests(site.inventory(), "process") is grants


def knowing(tmp_path: Path, *faults: str, history: History | None = None) -> DecisionFacts:
    """A site with HA guests on pve1 and pve2, whose consent grants these faults."""
    site = Moving(tmp_path)
    site.consent(faults=list(faults))
    guests = tuple(PlacedGuest(f"vm:10{number}", "", f"pve{number}", ha=number < 3) for number in (1, 2, 3))
    return DecisionFacts(site.inventory(), history or History(), PlanScene("prod", (*EITHER, "pve3"), guests, True))


def test_no_cut_relies_on_a_watchdog_whose_test_had_no_result(tmp_path: Path) -> None:
    known = knowing(tmp_path, "network", "process")

    def spared(*earlier: EarlierResult, test: Any = CUT) -> list[str]:
        return [why.subject for why in known.stops(test, earlier)]

    for verdict in ("inconclusive", "invalid", "not proven"):
        assert spared(EarlierResult(FIRST, verdict, nodes=["pve2"])) == EITHER
    for verdict in ("accepted", "rejected", "not applicable"):
        assert spared(EarlierResult(FIRST, verdict, nodes=["pve2"])) == []
    assert spared(EarlierResult(FIRST, "not proven", nodes=["pve3"])) == []
    assert spared(EarlierResult(FIRST, "rejected", [UNSEEN], ["pve2"])) == EITHER
    refused = EarlierResult(FIRST, "not proven")
    assert spared(refused) == EITHER
    assert spared(refused, EarlierResult(SECOND, "accepted", nodes=["pve1"])) == ["pve2"]
    emptied = stand_in(Declared(breaks=("partition",)), pin=replace(Pin(), emptied=True))
    assert spared(refused, test=emptied) == spared(refused, test=breaking("off", "power-cut")) == []
    why, _ = known.stops(CUT, [EarlierResult(FIRST, "inconclusive", nodes=["pve2"])])
    assert why.text.startswith("watchdog[other-1] was inconclusive, so no test may rely on an untried watchdog")


@pytest.mark.parametrize(("guest", "stops"), [("vm:101", ["vm:101", "pve2"]), ("vm:102", ["vm:102"])])
def test_a_cut_that_must_avoid_the_tried_node_takes_no_untried_one(tmp_path: Path, guest: str, stops: list) -> None:
    loss = EarlierResult(breaking("off", "power-cut"), "rejected", [found("guest-not-restarted", guest=guest)])
    earlier = [EarlierResult(FIRST, "accepted", nodes=["pve1"]), loss]
    assert [why.subject for why in knowing(tmp_path, "network", "process").stops(CUT, earlier)] == stops


@pytest.mark.parametrize(("verdict", "nodes"), [("not proven", []), ("inconclusive", EITHER)])
def test_an_earlier_proof_outlasts_only_a_refusal(tmp_path: Path, verdict: str, nodes: list[str]) -> None:
    known = knowing(tmp_path, "network", "process", history=TRIED_ON_PVE1)
    assert [why.subject for why in known.stops(CUT, [EarlierResult(FIRST, verdict, nodes=["pve1"])])] == nodes


def test_nobody_counts_on_a_test_of_the_watchdog_that_the_consent_lacks(tmp_path: Path) -> None:
    known = knowing(tmp_path, "network")
    assert counted_on([FIRST, CUT], known.inventory) == [CUT]
    assert known.stops(CUT, [EarlierResult(FIRST, "not proven")]) == ()


def test_the_approver_reads_what_the_signature_covers_beyond_the_figures() -> None:
    def said(*tests: Any, refused: bool = False, nodes: tuple[str, ...] = (*EITHER, "pve3")) -> str:
        decisions = {CUT.id: Decision(refused=(UNSAFE_AFTER(),) if refused else ())}
        document = plan_of(*((test, list(nodes)) for test in tests))
        return " ".join(also_approved(document, tests, decisions, History()))

    assert said(CUT) == said(FIRST) == ""
    assert "a run may hit other nodes" in said(CUT, nodes=("pve1",))
    assert "a run without the watchdog's test" in said(FIRST, CUT)
    assert said(CUT, refused=True).endswith("covers them too. Those tests can CRASH all guests of a node.")


HARMLESS = f"suites/nodes/test_watchdog.py::{WATCHDOG}[other-1-watchdog-mux]"


def after_runs(*runs: tuple[str, str, str]) -> History:
    """The history of runs with one test each: its id, its node, and the code of its finding unless it was accepted."""
    entries = []
    for number, (test, node, code) in enumerate(runs):
        result = {"failed": {test: (found(code),)}} if code else {"accepted": (test,)}
        past = PastRun(str(number), "", "", {})
        entries.append(HistoryEntry(str(number), "unit", "orcl", True, past, targets={test: [node]}, **result))
    return History(entries=tuple(entries))


@pytest.mark.parametrize(
    ("runs", "nodes"),
    [
        ([(HARMLESS, "pve2", "node-stays-up")], ["pve2"]),
        ([("hang[other-1]", "pve2", "overlaps")], ["pve2"]),
        ([(HARMLESS, "pve2", "node-stays-up"), (HARMLESS, "pve1", "")], ["pve2"]),
        ([(HARMLESS, "pve2", "node-stays-up"), ("power[other-1]", "pve2", "")], ["pve2"]),
        ([("hang[other-1]", "pve2", "overlaps"), (HARMLESS, "pve2", "")], []),
        ([("hang[other-1]", "pve2", "overlaps"), ("hang[crm-master]", "pve2", "")], []),
        ([(HARMLESS, "pve2", "not-fenced")], []),
        ([(HARMLESS, "pve3", "node-stays-up")], []),
        ([("cut[crm-master]", "pve2", "overlaps")], []),
    ],
)
def test_a_watchdog_that_has_failed_stays_disproved_on_its_node(tmp_path: Path, runs: list, nodes: list[str]) -> None:
    """A test may repeat itself, because the quick preset has no other way to show the repair."""
    known = knowing(tmp_path, "network", history=after_runs(*runs))
    assert [why.subject for why in known.stops(CUT, [])] == nodes


def test_a_failed_watchdog_may_be_tried_again_and_may_be_waived(tmp_path: Path) -> None:
    history = after_runs((HARMLESS, "pve2", "node-stays-up"))
    known = knowing(tmp_path, "network", "process", history=history)
    emptied = stand_in(Declared(breaks=("partition",)), pin=replace(Pin(), emptied=True))
    assert [why.subject for why in known.unsafe(CUT, "pve2")] == ["pve2"], "so the plan takes another node, too"
    assert known.stops(FIRST, []) == known.stops(emptied, []) == ()
    assert known.stops(CUT, [EarlierResult(FIRST, "accepted", nodes=["pve2"])]) == ()
    assert [why.subject for why in known.stops(CUT, [EarlierResult(FIRST, "accepted", nodes=["pve1"])])] == ["pve2"]
    site = Moving(tmp_path)
    for expires, stops in (("2999-01-01", 0), ("2001-01-01", 1)):
        site.blocks["waivers"] = [{"test": HARMLESS, "reason": "slow", "expires": expires, "owner": "Operations"}]
        assert len(replace(known, inventory=site.inventory()).stops(CUT, [])) == stops

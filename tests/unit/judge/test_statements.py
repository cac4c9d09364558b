"""The statements: each names tests that exist, and the worst of their verdicts is the answer."""

from __future__ import annotations

import ast
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path as File
from typing import Any

import pytest

from pytest_pveha.cli.named_tests import suite_tests
from pytest_pveha.judge.records import FaultRecord, RunFacts, TestFacts
from pytest_pveha.judge.rules import SINCE
from pytest_pveha.judge.statements import REQUIREMENTS, Requirement, answers, is_named
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import JudgedStatement, ListedResult
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import ClaimLine, GateCheck, HistoryLine, PathLine, RunOpen
from pytest_pveha.logbook.rules import RULES
from pytest_pveha.terms import left_out
from pytest_pveha.terms.finding import Code, Finding
from tests.support.journal_builder import TEST, accepted_run, chained

SUITES = File(__file__).parents[3] / "suites"


def there(path: str) -> bool:
    """Whether the suites have that file, and that test in it."""
    file, _, name = path.partition("::")
    if not (SUITES / file).is_file():
        return False
    functions = [each for each in ast.parse((SUITES / file).read_text()).body if isinstance(each, ast.FunctionDef)]
    return not name or name in [each.name for each in functions]


def test_every_test_of_the_table_exists() -> None:
    """A question names no test that is not there."""
    named = {path for one in REQUIREMENTS for path in one.tests}
    assert {path for path in named if not there(path)} == set()
    assert not there("nodes/test_power_loss.py::test_of_nobody")


def test_every_question_is_asked_once() -> None:
    """Ids and questions are each their own."""
    assert len({one.id for one in REQUIREMENTS}) == len({one.question for one in REQUIREMENTS}) == len(REQUIREMENTS)


def had(
    test: str, verdict: str, reason: str = "so it was", findings: tuple[Finding, ...] = (), means: tuple[str, ...] = ()
) -> JudgedTest:
    """A test with its verdict."""
    return JudgedTest(test, verdict=verdict, reason=reason, findings=findings, means=means)


ONE = "suites/a/test_x.py::test_one"
TWO = "suites/a/test_x.py::test_two"
WHOLE = Requirement("x", "Does x hold?", ("a/test_x.py",))
BOTH = Requirement("x", "Does x hold?", ("a/test_x.py::test_one", "a/test_x.py::test_two"))


def asked(one: Requirement, *tests: JudgedTest, facts: RunFacts | None = None) -> JudgedStatement:
    """The answer to that one question."""
    (answer,) = answers(tests, facts or RunFacts(), (one,))
    return answer


@pytest.mark.parametrize(
    ("verdicts", "answer"),
    [
        ((), "not proven"),
        (("accepted",), "accepted"),
        (("accepted", "not applicable"), "accepted"),
        (("accepted", "rejected"), "rejected"),
        (("inconclusive", "invalid"), "invalid"),
        (("accepted", "not proven"), "not proven"),
        (("accepted", "dirty", "rejected"), "dirty"),
        (("not applicable", "not applicable"), "not applicable"),
        (("waived",), "not proven"),
        (("accepted", "waived"), "not proven"),
        (("not applicable", "waived"), "not proven"),
        (("not applicable", "rejected"), "rejected"),
    ],
)
def test_the_worst_counts(verdicts: Sequence[str], answer: str) -> None:
    """Nothing is accepted without an accepted test, and nothing hides a worse one."""
    found = asked(WHOLE, *(had(f"{ONE}[{number}]", verdict) for number, verdict in enumerate(verdicts)))
    assert found.verdict == answer
    assert len(found.tests) == len(verdicts)
    assert found.reason


@pytest.mark.parametrize(
    ("other", "answer"),
    [("accepted", "warning"), ("not applicable", "warning"), ("not proven", "not proven"), ("rejected", "rejected")],
)
def test_a_question_says_what_the_design_rules_out(other: str, answer: str) -> None:
    """A test that the site isn't built for never leaves its question accepted."""
    why = left_out.RULED_OUT(why="one link")
    found = asked(WHOLE, had(ONE, "not applicable", findings=(why,)), had(TWO, other))
    assert found.verdict == answer
    assert (why.text in found.reason) == (answer != "rejected")


def test_each_named_test_must_have_been_in_the_run() -> None:
    """One of two is not enough, whatever the other would have said; nor is one of which a part was left out."""
    assert asked(BOTH, had(ONE, "accepted")).verdict == "not proven"
    assert asked(BOTH, had(ONE, "not applicable")).verdict == "not proven"
    assert "a/test_x.py::test_two was not part of this run" in asked(BOTH, had(ONE, "accepted")).reason
    assert asked(BOTH, had(ONE, "accepted"), had(TWO, "accepted")).verdict == "accepted"
    open_line = RunOpen.from_json({"not_selected": [{"id": f"{ONE}[b]", "reason": "left out"}]})
    assert asked(WHOLE, had(f"{ONE}[a]", "accepted"), facts=RunFacts(open=open_line)).verdict == "not proven"
    looks = RunOpen.from_json({"not_asked": [{"id": TWO, "reason": "it only looks"}]})
    assert asked(WHOLE, had(ONE, "accepted"), facts=RunFacts(open=looks)).verdict == "not proven"
    assert (
        "was not part of this run: it only looks"
        in asked(BOTH, had(ONE, "accepted"), facts=RunFacts(open=looks)).reason
    )


def test_a_test_is_known_wherever_the_suites_lie() -> None:
    """In the project, in an installation, with parameters; and not by a name that only looks like it."""
    path = "nodes/test_power_loss.py"
    assert is_named(path, f"suites/{path}::test_power_loss_of_one_node[other-1]")
    assert is_named(f"{path}::test_a", f"../lib/pytest_pveha/suites/{path}::test_a")
    assert not is_named(f"{path}::test_a", f"suites/{path}::test_ab")
    assert not is_named(path, f"mysuites/{path}::test_a")
    assert not is_named(path, f"suites/more/{path}::test_a")


EACH_GUEST = Requirement("g", "Each guest?", ("a/test_x.py::test_one",), "services", ("a/test_x.py::test_one",))
EACH_NODE = Requirement("n", "Each node?", ("a/test_x.py",), "nodes", ("a/test_x.py",))


def tried(
    one: Requirement, *subjects: str, earlier: Sequence[object] = (), rules: int = RULES, **found: Any
) -> JudgedStatement:
    """The answer after accepted tests with a fault of each of these nodes or guests."""
    tests = {}
    for name in subjects:
        fault = FaultRecord("broken-1", "Broken", {}, f"{ONE}[{name}]", proves="broken", of=(name,), before=1)
        tests[f"{ONE}[{name}]"] = TestFacts(f"{ONE}[{name}]", faults=[fault])
    left_out = [{"id": f"{ONE}[x]", "reason": "left out"}]
    opened = RunOpen.from_json({"rules": rules, "not_selected": left_out})
    history = {"earlier": {"proofs": list(earlier)}}
    facts = RunFacts(open=opened, tests=tests, found=found, history=HistoryLine.from_json(history))
    return asked(one, *(had(name, "accepted") for name in tests), facts=facts)


def proof(subject: str, test: str = ONE) -> dict[str, str]:
    """That an earlier run proved something of that node or guest by that test."""
    at = "2026-01-01T08:00:00Z"
    return {"fault": "broken", "role": "other", "subject": subject, "at": at, "run": "r0", "test": test}


def test_each_guest_means_each() -> None:
    """A guest that HA has and nobody tried leaves the question open, as does not knowing which there are."""
    services = {"vm:101": "started@pve1", "vm:102": "started@pve2"}
    assert tried(EACH_GUEST, "vm:101", "vm:102", services=services).verdict == "accepted"
    assert tried(EACH_GUEST, "vm:101", services=services).verdict == "not proven"
    assert "test_one: no result for vm:102" in tried(EACH_GUEST, "vm:101", services=services).reason
    assert tried(EACH_GUEST, "vm:101").verdict == "not proven"
    assert tried(EACH_GUEST, "vm:101", services=["vm:101"]).verdict == "not proven"


def test_each_node_means_each() -> None:
    """One node's result is not every node's; the missing ones are named."""
    nodes = dict.fromkeys(("pve1", "pve2", "pve3"), "online")
    one = tried(EACH_NODE, "pve2", nodes=nodes)
    assert (one.verdict, one.reason) == (
        "not proven",
        "a/test_x.py: no result for pve1, pve3, in this run or an earlier one",
    )
    assert tried(EACH_NODE, "pve1", "pve2", "pve3", nodes=nodes).verdict == "accepted"
    assert tried(EACH_NODE, "pve2", nodes={}).verdict == "not proven"


def test_earlier_runs_fill_the_gaps_of_this_one() -> None:
    """A node counts that the same test proved in an earlier run, and not one that another test proved."""
    nodes = dict.fromkeys(("pve1", "pve2"), "online")
    assert tried(EACH_NODE, "pve2", earlier=[proof("pve1")], nodes=nodes).verdict == "accepted"
    assert tried(EACH_NODE, earlier=[proof("pve1"), proof("pve2")], nodes=nodes).verdict == "not proven"
    for other in ("suites/a/test_y.py::test_one", ""):
        assert tried(EACH_NODE, "pve2", earlier=[proof("pve1", other)], nodes=nodes).verdict == "not proven"


@pytest.mark.parametrize(("verdict", "answer"), [("accepted", "accepted"), ("rejected", "not proven")])
def test_another_test_can_show_the_same_of_a_node(verdict: str, answer: str) -> None:
    """The loss of quorum shows each node's watchdog, if that test is accepted."""
    other = "suites/b/test_y.py::test_quorum"
    fault = FaultRecord("broken-1", "Broken", {}, ONE, of=("pve1",), before=1)
    facts = RunFacts(
        open=RunOpen.from_json({"rules": RULES}),
        tests={
            ONE: TestFacts(ONE, faults=[fault]),
            other: TestFacts(other, claims=[ClaimLine("starved_for", params={"nodes": ["pve2"]})]),
        },
        found={"nodes": dict.fromkeys(("pve1", "pve2"), "online")},
    )
    tests = had(ONE, "accepted"), had(other, verdict)
    assert asked(replace(EACH_NODE, shown_by="starved_for"), *tests, facts=facts).verdict == answer
    assert asked(EACH_NODE, *tests, facts=facts).verdict == "not proven"


@pytest.mark.parametrize(("reason", "answer"), [(left_out.COVERED, "accepted"), (left_out.DESELECTED, "not proven")])
def test_what_the_scope_covering_does_not_need_is_not_missed(reason: Code, answer: str) -> None:
    """Any other test that was left out is."""
    opened = RunOpen.from_json({"not_asked": [left_out.row(f"{ONE}[other-4]", "", reason())]})
    assert asked(WHOLE, had(f"{ONE}[other-1]", "accepted"), facts=RunFacts(open=opened)).verdict == answer


def test_a_fault_that_was_not_made_is_no_result() -> None:
    """Neither is a short trial before the fault."""
    for changes in ({"before": None}, {"before": 1, "trial": True}):
        fault = FaultRecord("broken-1", "Broken", {}, ONE, of=("pve1",), **changes)  # type: ignore[arg-type]
        opened = RunOpen.from_json({"rules": RULES})
        facts = RunFacts(open=opened, tests={ONE: TestFacts(ONE, faults=[fault])}, found={"nodes": {"pve1": "online"}})
        assert asked(EACH_NODE, had(ONE, "accepted"), facts=facts).verdict == "not proven"


def test_older_journals_are_judged_as_before() -> None:
    """Their rules did not ask for a result of each node."""
    nodes = dict.fromkeys(("pve1", "pve2"), "online")
    assert tried(EACH_NODE, "pve2", rules=SINCE - 1, nodes=nodes).verdict == "accepted"


def test_every_fence_path_of_the_cluster_counts() -> None:
    """A node that the cluster has and the inventory lacks reached no BMC, and nobody reached its own.

    A BMC that lets peers log in may still refuse their command, so each node's power must have been cut by one.
    """
    (fence,) = (one for one in REQUIREMENTS if one.id == "fence-paths")
    survey, cut = (f"suites/{path}" for path in fence.tests)
    paths = [PathLine(one, other, "yes", own="yes", may="yes") for one, other in (("pve1", "pve2"), ("pve2", "pve1"))]
    opened = RunOpen.from_json({"rules": RULES})
    two = ("pve1", "pve2")
    three = ("pve1", "pve2", "pve3")
    for nodes, victims, verdict in ((two, two, "accepted"), (three, three, "not proven"), (two, two[:1], "not proven")):
        cuts = TestFacts(cut, faults=[FaultRecord("f", "F", {}, "t", before=1, of=victims)])
        found = {"nodes": dict.fromkeys(nodes, "online")}
        facts = RunFacts(open=opened, tests={survey: TestFacts(survey, paths=paths), cut: cuts}, found=found)
        assert asked(fence, had(survey, "accepted"), had(cut, "accepted"), facts=facts).verdict == verdict


def test_the_answers_come_from_the_journal_alone() -> None:
    """The verdict of a journal has an answer to every question, and to one whose test is in it a better one."""
    verdict = judge(chained(accepted_run()))
    rows = {row.id: row for row in verdict.requirements}
    assert list(rows) == [one.id for one in REQUIREMENTS if not one.newer]
    assert rows["hard-failure"].tests == (ListedResult(TEST, "accepted"),)
    assert rows["hard-failure"].verdict == "not proven"  # a crash and a hang were not in it
    assert rows["watchdog"].tests == ()


def test_every_test_of_the_suites_answers_a_question() -> None:
    """Otherwise a run could fail without a failed question."""
    tests = [f"suites/{name.partition('suites/')[2]}" for name in suite_tests()]
    paths = {path for one in REQUIREMENTS for path in one.tests}
    assert [test for test in tests if not any(is_named(path, test) for path in paths)] == []


def test_a_warning_is_no_yes() -> None:
    """A test that only warns of a missing runbook is accepted, but the question about the runbook is not."""
    warning = Code("runbook", "there is no runbook", "Write one", "warning")()
    assert asked(WHOLE, had(ONE, "accepted", findings=(warning,))).verdict == "warning"


(READY,) = (one for one in REQUIREMENTS if one.id == "ready")


@pytest.mark.parametrize(
    ("gate", "others", "answer"),
    [
        ("accepted", ["yes"], "accepted"),
        ("accepted", ["yes", "cant_tell"], "not proven"),
        ("accepted", [], "not proven"),
        ("rejected", [], "rejected"),
    ],
)
def test_the_gate_answers_whether_the_site_is_ready_if_it_asked_all(gate: str, others: list[str], answer: str) -> None:
    """The gates of earlier versions asked only the checks that block."""
    facts = RunFacts(other_checks=[GateCheck("capacity", "All fit", each) for each in others])
    assert asked(READY, had("gate", gate), facts=facts).verdict == answer


def test_some_readiness_tests_do_not_answer_whether_the_site_is_ready() -> None:
    tests = [had(f"suites/{path}::test_a[one]", "accepted") for path in READY.tests]
    assert asked(READY, *tests).verdict == "accepted"
    assert asked(READY, *tests[1:]).verdict == "not proven"
    left_out = [{"id": f"suites/{READY.tests[0]}::test_a[capacity]", "reason": "-k"}]
    assert (
        asked(READY, *tests, facts=RunFacts(open=RunOpen.from_json({"not_selected": left_out}))).verdict == "not proven"
    )


def test_a_watchdog_that_fired_is_no_configuration() -> None:
    facts = RunFacts(other_checks=[GateCheck("capacity", "All fit", "yes")])
    fired = had(f"suites/{READY.but[0]}", "rejected")
    assert asked(READY, had("gate", "accepted"), fired, facts=facts).verdict == "accepted"


@pytest.mark.parametrize(("means", "answer"), [("pdu", "accepted"), ("bmc", "not proven"), ("isolation", "not proven")])
def test_a_power_loss_at_the_outlet_is_a_physical_power_cut(means: str, answer: str) -> None:
    tests = [
        had("suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]", "accepted", means=(means,)),
        had("suites/stretched/test_switch_loss.py::test_feed_loss", "not applicable"),
    ]
    assert {one.id: one.verdict for one in answers(tests, RunFacts())}["physical-power-cut"] == answer

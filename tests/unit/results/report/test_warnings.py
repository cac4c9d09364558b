"""Warnings with one code are summed up, and the remedy fits the text that is shown."""

from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.readiness.check import UNDECLARED
from pytest_pveha.results.report.warnings import warnings
from pytest_pveha.terms.finding import Code


def summed_up(*findings):
    tests = [JudgedTest(f"test_{number}", findings=[finding]) for number, finding in enumerate(findings)]
    (warned,) = warnings(Verdict(tests=tests), {})
    return warned


def test_different_warnings_without_a_subject_are_all_kept():
    warned = summed_up(UNDECLARED(what="the BMCs' switch", keys="bmc"), UNDECLARED(what="the links", keys="links"))
    assert "the BMCs' switch" in warned.texts[0]
    assert "the links" in warned.texts[1]
    assert warned.remedy == "Add bmc to the inventory"


def test_the_latest_warning_about_a_subject_is_shown_with_its_own_remedy():
    code = Code("slow", "{subject} is slow on {node}", "Look at {node}", "warning")
    warned = summed_up(code("vm:101", node="pve1"), code("vm:101", node="pve2"))
    assert (warned.texts, warned.remedy) == (("vm:101 is slow on pve2",), "Look at pve2")
    assert warned.tests == ("test_0", "test_1")


def test_what_the_inventory_does_not_say_comes_last():
    code = Code("slow", "it is slow", "Look", "warning")
    found = [
        UNDECLARED(what="the links", keys="links"),
        code.unknown("we can't tell"),
        Code("old", "", "", "warning")(),
    ]
    tests = [JudgedTest("test", findings=found)]
    assert [warned.code for warned in warnings(Verdict(tests=tests), {})] == ["old", "slow", "not-in-inventory"]

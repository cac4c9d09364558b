"""Readiness checks must pass again after each test, and when the run ends."""

from itertools import count
from types import SimpleNamespace

import pytest

from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.observe.answer import no, wrong, yes
from pytest_pveha.readiness import after_each_test
from pytest_pveha.readiness.check import Check
from pytest_pveha.terms.finding import Code
from pytest_pveha.terms.levels import Levels
from tests.support.fake_site import fake_observer

ADVICE, UNSAFE, BROKEN = (Code(level, "{subject}", "", level) for level in ("warning", "unsafe", "fail"))


def codes(answer):
    return [(found.code, found.level) for found in answer.findings]


@pytest.fixture
def site(monkeypatch):
    """Two nodes, a check of the cluster and one of nodes. ``wrong`` has what fails; ``asked`` what was asked."""
    state = SimpleNamespace(wrong={}, found=[], asked=[], waits=[], boots={"boot_id/n1": "a", "boot_id/n2": "a"})

    def answer(*names):
        state.asked += names
        if state.found and names == ("cluster",):
            return wrong(*state.found)
        troubles = [state.wrong[name] for name in names if name in state.wrong]
        return no("; ".join(troubles)) if troubles else yes("")

    checks = [
        Check("all", "Cluster", "", lambda _: answer("cluster"), blocks=True, again=60),
        Check(
            "each",
            "Nodes",
            "",
            lambda _: yes(""),
            blocks=True,
            again=60,
            ask_nodes=lambda _, nodes: answer(*nodes.names),
        ),
        Check("old", "Broken before", "", lambda _: no("always"), again=60),
        Check("date", "Backups", "", lambda _: answer("backups"), blocks=True),
    ]
    monkeypatch.setattr(after_each_test, "PARTS", {"site": lambda site: True})
    monkeypatch.setattr(after_each_test, "REGISTERED", {"site": {check.name: check for check in checks}})
    monkeypatch.setattr(after_each_test, "wait_until", lambda condition, *_, **__: state.waits.append(condition.name))
    observer = fake_observer(nodes=("n1", "n2"))
    observer.last = state.boots.get
    state.begin = lambda **levels: after_each_test.RepeatedChecks(observer, Levels(levels))
    state.checks = state.begin()
    state.asked.clear()
    return state


def test_nodes_are_asked_after_their_boot_and_the_others_at_the_end(site):
    """Checks that failed before the first fault, or that no fault affects, aren't asked."""
    assert site.checks.after_test().verdict == "yes"
    assert site.asked == ["cluster"]
    site.boots["boot_id/n1"] = "b"
    site.wrong["n2"] = "n2 is wrong"
    assert site.checks.after_test().verdict == "yes"
    assert list(map(codes, site.checks.at_the_end(patient=True))) == [[("each", "fail")]] * 2
    assert site.asked == ["cluster", "cluster", "n1", "n2"]


def test_a_failure_counts_against_one_test(site):
    """Later tests neither wait for it nor fail for it, unless the check finds something else. The end lists it."""
    site.wrong["cluster"] = "a link is down"
    assert [site.checks.after_test().verdict for _ in range(2)] == ["no", "yes"]
    everything, news = site.checks.at_the_end(patient=True)
    assert (everything.verdict, news.verdict) == ("no", "yes")
    assert site.waits == ["Cluster"]
    site.wrong["cluster"] = "two links are down"
    assert codes(site.checks.after_test()) == [("all", "fail")]


def test_a_failure_that_returns_counts_again(site):
    """The site was well in between."""
    verdicts = []
    for troubles in ({"cluster": "a link is down"}, {}, {"cluster": "a link is down"}):
        site.wrong = troubles
        verdicts.append(site.checks.after_test().verdict)
    assert verdicts == ["no", "yes", "no"]


@pytest.mark.parametrize(("code", "levels"), [(ADVICE, {}), (BROKEN, {"fail": ("warning", "known")})])
def test_a_warning_is_neither_waited_for_long_nor_a_difference(site, monkeypatch, code, levels):
    monkeypatch.setattr(after_each_test, "WARNS_AFTER", 0.0)
    checks = site.begin(**levels)
    site.found = [code("n1")]
    assert codes(checks.after_test()) == [(code.name, "warning")]
    assert [answer.verdict for answer in checks.at_the_end(patient=True)] == ["yes", "yes"]
    assert site.waits == []


def test_what_was_found_before_the_first_fault_counts_against_no_test(site):
    """Its check is still asked. What is unsafe only now, the test has broken."""
    site.found = [ADVICE("n1"), UNSAFE("vm:101")]
    checks = site.begin()
    assert checks.after_test().verdict == "yes"
    site.found += [UNSAFE("vm:102")]
    answer = checks.after_test()
    assert (answer.verdict, [(one.subject, one.level) for one in answer.findings]) == ("no", [("vm:102", "fail")])


def test_a_failure_that_the_gate_found_on_one_guest_counts_against_no_test(site):
    site.found = [BROKEN("vm:101")]
    checks = site.begin()
    assert checks.after_test().verdict == "yes"
    site.found.append(BROKEN("vm:102"))
    assert [found.subject for found in checks.after_test().findings] == ["vm:102"]


def test_an_earlier_warning_hides_no_failure_at_the_end(site):
    site.found = [ADVICE("n1")]
    site.checks.after_test()
    site.found += [BROKEN("n1")]
    assert codes(site.checks.at_the_end(patient=True)[1]) == [("fail", "fail")]


def test_checks_share_their_answers_until_one_of_them_waits(monkeypatch):
    sent = count(1)
    seen = []
    bad = set()

    def ask(observer):
        seen.append(once_per_pass("question", lambda: next(sent)))
        return no("not yet") if seen[-1] in bad else yes("")

    checks = {name: Check(name, name, "", ask, blocks=True, again=60) for name in "abc"}
    monkeypatch.setattr(after_each_test, "PARTS", {"site": lambda site: True})
    monkeypatch.setattr(after_each_test, "REGISTERED", {"site": checks})
    repeated = after_each_test.RepeatedChecks(fake_observer(), Levels({}))
    assert repeated.after_test().verdict == "yes"
    assert seen == [1, 1, 1, 2, 2, 2]

    seen.clear()
    bad.update({3, 4})
    assert repeated.after_test().verdict == "yes"
    assert seen == [3, 4, 5, 6, 6]

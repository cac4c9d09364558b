"""Each condition has a limit that fits the site, and no wait keeps guests down long after the test has failed."""

import ast
from contextlib import nullcontext
from pathlib import Path

import pytest

import pytest_pveha
from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, UsageError
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.observe import ha
from pytest_pveha.observe.answer import no
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.guest_answers import GuestAnswers
from pytest_pveha.scenario import wait_limits
from pytest_pveha.scenario.objectives import Objective
from pytest_pveha.scenario.wait_limits import TimeLimits
from tests.support.fake_site import fake, fake_node, fake_observer, guest, manager

DB = guest("vm:101")


def patience_of(observer, rto):
    return TimeLimits(observer, Objective("rto", {DB.tier: rto}))


@pytest.fixture
def wait(monkeypatch):
    """Return a function that waits in vain while a guest is down. It returns the error's type, and the seconds."""

    def wait(*, rto=360, fault=2700, failed=False, progress_until=0, state="started", **condition):
        observer = fake_observer(guests=[DB], cluster=dict(manager=manager({"vm:101": f"{state}@n1"})))
        observer.guest_answers = fake(GuestAnswers, silent=True)
        observer.look()
        begin = observer.incident.inject()

        def passed():
            return (observer.site.clock.now().mono - begin) // SECOND

        monkeypatch.setattr(wait_limits, "migrations", lambda _: [min(passed(), progress_until)])
        rule = patience_of(observer, rto)
        never = Condition("x", lambda _: no("not yet"), **condition)
        with rule.broken(fault) if fault else nullcontext():
            if failed:
                rule.failed(never)
            with pytest.raises((NotMet, CantTell)) as ended:
                wait_until(never, rule.limit_of(never), observer, give_up=rule.give_up)
        return ended.type, passed()

    return wait


@pytest.mark.parametrize(
    ("case", "error", "seconds"),
    [
        pytest.param(dict(guests=[DB]), NotMet, 470, id="the RTO is missed"),
        pytest.param(dict(guests=[DB], rto=30), NotMet, 315, id="HA gets its timers"),
        pytest.param(dict(guests=[DB], progress_until=900), NotMet, 995, id="guests still start"),
        pytest.param(dict(failed=True), CantTell, 105, id="the event has failed"),
        pytest.param(dict(), NotMet, 2000, id="it is about something else"),
        pytest.param(dict(failed=True, patient=True), NotMet, 2000, id="a node boots"),
        pytest.param(dict(guests=[DB], fault=0), NotMet, 2000, id="nothing is left to heal"),
        pytest.param(dict(guests=[DB], state="stopped"), NotMet, 2000, id="somebody stopped the guest"),
    ],
)
def test_a_wait_ends_early_only_if_healing_helps(wait, case, error, seconds):
    assert wait(limit=2000, **case) == (error, pytest.approx(seconds, abs=15))


@pytest.mark.parametrize("failed", [True, False])
def test_a_failed_test_waits_for_nothing_but_the_node_while_a_guest_is_still_down(failed):
    observer = fake_observer(guests=[DB])
    observer.guest_answers = fake(GuestAnswers, silent=True)
    rule = patience_of(observer, 360)
    answers = Condition("x", lambda _: no("not yet"), limit=600)
    with rule.broken(2700):
        rule.give_up(answers)
        if failed:
            rule.failed(answers)
    assert (rule.give_up(answers) is not None) == failed
    assert rule.give_up(Condition("the node boots", answers.ask, patient=True)) is None


def test_a_guest_gets_its_whole_rto(wait):
    assert wait(guests=[DB], rto=1800) == (NotMet, pytest.approx(1910, abs=15))


def test_an_rto_beyond_the_end_of_the_fault_rejects_nothing(wait):
    assert wait(guests=[DB], rto=3600, fault=1200) == (CantTell, pytest.approx(1110, abs=5))


def test_limits_follow_the_sites_token_boot_time_and_rto():
    observer = fake_observer()
    node = fake_node("n1")
    observer.incident.settles = 70.0
    observer.boot_seconds["n1"] = 420.0
    conditions = ha.membership_lost(node), ha.all_fenced(Nodes([node])), ha.online(node), ha.answering(Guests([DB]))
    assert [patience_of(observer, 600).limit_of(one) for one in conditions] == [130, 355, 1245, 1200]


def test_a_condition_without_a_limit_needs_one_from_the_test():
    with pytest.raises(UsageError, match="within="):
        patience_of(fake_observer(), 600).limit_of(Condition("x", lambda _: no("not yet")))


@pytest.mark.slow
def test_every_expectation_of_the_package_has_a_limit():
    sources = [path.read_text() for path in Path(pytest_pveha.__file__).parent.rglob("*.py")]
    made = [
        (function.name, {keyword.arg for keyword in call.keywords})
        for source in sources
        if "@expectation(" in source
        for function in ast.walk(ast.parse(source))
        if isinstance(function, ast.FunctionDef)
        and "expectation(" in "".join(map(ast.unparse, function.decorator_list))
        for call in ast.walk(function)
        if isinstance(call, ast.Call) and ast.unparse(call.func) == "Condition"
    ]
    assert made
    assert [name for name, keywords in made if not keywords & {"limit", "guests"}] == []

"""Waiting for a guest to arrive ends when HA has given up the migration."""

from collections.abc import Iterable
from itertools import pairwise

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import NotMet
from pytest_pveha.handles.node import JournalLine
from pytest_pveha.observe.answer import cant_tell, never, no, yes
from pytest_pveha.observe.condition import Condition, each_of, wait_until
from pytest_pveha.observe.guests import runs_on
from pytest_pveha.terms.finding import carried_by
from tests.support.fake_site import FakeObserver, fake_node, fake_observer, guest, manager

ABORTED = "<root@pam> end task UPID:n1:0001D26B:00036F6D:69294A1B:qmigrate:101:root@pam: migration aborted"
ARRIVED = "<root@pam> end task UPID:n1:0001D26B:00036F6D:69294A1B:qmigrate:101:root@pam: OK"
OF_ANOTHER = "<root@pam> end task UPID:n1:0001D26B:00036F6D:69294A1B:qmigrate:102:root@pam: migration aborted"


def observer(state: str = "started", journal: Iterable[str] = ()) -> FakeObserver:
    """Return an observer of vm:101, which is in that HA state on n1. The node's LRM wrote these lines."""
    home = fake_node(journal=[JournalLine(1.0, "pve-ha-lrm", text) for text in journal])
    return fake_observer(nodes=[home, "n2"], cluster=dict(manager=manager({"vm:101": state})))


def arrival() -> Condition:
    return runs_on(guest(), fake_node("n2"))


@pytest.mark.parametrize(
    ("state", "journal", "final"),
    [
        ("started", [ABORTED], True),
        ("started", [], False),
        ("started", [OF_ANOTHER], False),
        ("started", [ABORTED, ARRIVED], False),
        ("migrate", [ABORTED], False),
    ],
)
def test_an_aborted_move_is_known_to_be_over(state: str, journal: list[str], final: bool) -> None:
    """Where HA calls it started at home, and its last move there failed, HA does not try again."""
    answer = arrival().ask(observer(state, journal))
    assert (answer.verdict, answer.final) == ("no", final)
    assert ("migration aborted" in answer.saw) is final


def test_what_will_not_be_is_waited_for_no_longer() -> None:
    """It fails at once, with the reason, where it would else be waited for for 20 minutes."""
    here = observer("started", [ABORTED])
    begin = here.site.clock.now().mono
    with pytest.raises(NotMet) as ended:
        wait_until(arrival(), 1200, here)
    (finding,) = carried_by(ended.value)
    assert "20 min" not in finding.headline
    assert (str(ended.value), finding.details) == (finding.text, ended.value.last_seen)
    assert "migration aborted" in finding.details
    assert here.site.clock.now().mono == begin


def test_what_is_waited_for_is_not_told_as_if_it_were_so() -> None:
    """A condition's name says what is to become true: until it is, the terminal says so."""
    here = observer()
    answers = iter([cant_tell("no answer"), no("chassis on"), yes("chassis off")])
    wait_until(Condition("the node is off", lambda observer: next(answers)), 60, here)
    assert [what for what, _ in here.told] == [
        "can't tell yet: the node is off",
        "waiting until: the node is off",
        "the node is off",
    ]
    with pytest.raises(NotMet):
        wait_until(Condition("x", lambda observer: never("it is gone")), 60, observer())


def test_the_site_is_looked_at_whatever_is_waited_for() -> None:
    """Witnesses are asked at each look, so a condition about something else must not stop the looks."""
    here = observer()
    looks = list[int]()
    here.add_listener(lambda view: looks.append(here.site.clock.now().mono))
    with pytest.raises(NotMet):
        wait_until(Condition("x", lambda observer: no("not yet")), 60, here)
    assert all(later - one <= 12 * SECOND for one, later in pairwise([100 * SECOND, *looks, 160 * SECOND]))
    with pytest.raises(NotMet):
        wait_until(Condition("x", lambda observer: no("not yet"), closely=True), 60, here)
    assert looks[-1] <= 160 * SECOND, "a moment that is measured is not asked for late"


@pytest.mark.parametrize(("closely", "asked"), [(True, 301), (False, 143)])
def test_a_moment_that_is_measured_is_asked_for_as_often_after_minutes(closely: bool, asked: int) -> None:
    """Other waits are known to a fiftieth of themselves; the same holds for several conditions as one."""
    here = observer()
    for several in (False, True):
        count: list[int] = []
        one = Condition("x", lambda observer, count=count: count.append(1) or no("not yet"), closely=closely)
        with pytest.raises(NotMet):
            wait_until(each_of([1], lambda _, one=one: one, "all") if several else one, 300, here)
        assert len(count) == asked

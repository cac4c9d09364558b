"""Several waits share one thread, and each has its own limit and its own bounds."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import NotMet
from pytest_pveha.observe.answer import no, yes
from pytest_pveha.observe.concurrent_waits import side_by_side
from pytest_pveha.observe.condition import Condition
from tests.support.fake_site import fake_observer


class Waits:
    def __init__(self):
        self.observer = fake_observer()
        self.clock = self.observer.site.clock
        self.begin = self.clock.now().mono
        self.ends = {}

    @property
    def seconds(self):
        return (self.clock.now().mono - self.begin) / SECOND

    def steps(self, name, takes, limit=30):
        due = self.seconds + takes
        try:
            yield Condition(name, lambda _: yes("done") if self.seconds >= due else no("not yet"), limit=limit)
        except NotMet:
            name = f"{name} failed"
        self.ends[name] = self.seconds


def test_a_slow_wait_delays_no_other_and_fails_alone():
    waits = Waits()
    side_by_side(waits.observer, [waits.steps("slow", 99), waits.steps("quick", 3), waits.steps("later", 10)])
    assert waits.ends == {"quick": 3, "later": 10, "slow failed": 30}


def test_the_next_one_begins_when_a_place_is_free():
    waits = Waits()
    side_by_side(waits.observer, [waits.steps("a", 10), waits.steps("b", 3), waits.steps("c", 3)], at_once=2)
    assert waits.ends == {"b": 3, "c": 6, "a": 10}


def test_an_error_that_the_steps_dont_handle_ends_all():
    def careless():
        yield Condition("never", lambda _: no("not yet"), limit=5)

    waits = Waits()
    with pytest.raises(NotMet):
        side_by_side(waits.observer, [careless(), waits.steps("other", 20)])
    assert waits.ends == {}

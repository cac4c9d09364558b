"""A wait lasts while its work progresses, and ends when that work has stalled."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import NotMet, Unreachable
from pytest_pveha.observe.answer import no, yes
from pytest_pveha.observe.condition import Condition, each_of, wait_until
from pytest_pveha.terms.finding import carried_by
from tests.support.fake_site import fake_observer


def work(done_after, stalls_after):
    """Return an observer, the seconds that have passed on its clock, and a condition whose work keeps advancing."""
    observer = fake_observer()
    begin = observer.site.clock.now().mono

    def passed():
        return (observer.site.clock.now().mono - begin) / SECOND

    condition = Condition(
        "x",
        lambda _: yes("done") if passed() >= done_after else no("not yet"),
        progress=lambda _: [min(int(passed()), stalls_after)],
    )
    return observer, passed, condition


@pytest.mark.parametrize("several", [False, True])
def test_a_wait_outlasts_its_limit_while_the_work_advances(several):
    observer, passed, condition = work(done_after=1000, stalls_after=1000)
    wait_until(each_of([1], lambda _: condition, "all") if several else condition, 60, observer)
    assert 1000 <= passed() <= 1005


def test_a_wait_ends_one_limit_after_the_work_has_stalled():
    observer, passed, condition = work(done_after=1000, stalls_after=300)
    with pytest.raises(NotMet, match="no progress for") as stalled:
        wait_until(condition, 60, observer)
    assert 360 <= passed() <= 380
    assert carried_by(stalled.value)[0].fields["within"] == pytest.approx(passed(), abs=1)


def test_progress_that_cannot_be_read_is_none():
    def unreadable(_):
        raise Unreachable("no answer")

    observer, passed, _ = work(0, 0)
    with pytest.raises(NotMet):
        wait_until(Condition("x", lambda _: no("not yet"), progress=unreadable), 60, observer)
    assert passed() == 60

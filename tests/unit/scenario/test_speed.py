"""Guests that moved or started anew must be as fast as before."""

from types import SimpleNamespace

import pytest

from pytest_pveha.judge.measured import Measured
from pytest_pveha.observe.audits import Scene
from pytest_pveha.scenario import speed
from pytest_pveha.scenario.objectives import Default
from pytest_pveha.scenario.watch import Slowdown
from tests.support.fake_site import ManualClock, fake, fake_observer, guest


@pytest.fixture
def audit(monkeypatch):
    """Returns the answer and the written lines for vm:101, a canary that takes so many times as long at each timing."""
    monkeypatch.setattr(speed, "work_under_way", lambda observer: "")

    def ask(*timings, objective=1.5):
        left = list(timings)
        clock = ManualClock()

        def slowdowns(places, seconds):
            times = left.pop(0)
            clock.sleep(1 if left else 86400)
            if times is None:
                return []
            return [Slowdown("vm:101", "its writes take", Measured(times, times, times, "times"))]

        observer = fake_observer(clock=clock, guests=[guest(canary=True)])
        scene = fake(Scene, observer=observer, restarted={"vm:101": "n1", "vm:900": "n1"})
        answer = speed.as_fast(scene, SimpleNamespace(slowdowns=slowdowns), objective)
        return answer, [data for _, data in observer.lines]

    return ask


def test_a_guest_may_warm_up(audit):
    answer, lines = audit(9, 9, 1)
    assert (answer.verdict, lines) == ("yes", [])


@pytest.mark.parametrize(
    ("later", "objective", "level"),
    [(9, 1.5, "fail"), (9, Default(1.5), "warning"), (None, 1.5, "unknown"), (None, Default(1.5), "warning")],
)
def test_a_slower_guest_counts_only_against_the_sites_own_objective(audit, later, objective, level):
    answer, _ = audit(9, later, objective=objective)
    assert [(one.code, one.subject, one.level) for one in answer.findings] == [("guest-stays-slower", "vm:101", level)]


def test_a_guest_that_was_never_timed_is_listed_as_not_proven(audit):
    _, (line,) = audit(None)
    assert line["outcome"] == "not_there"
    assert "vm:101" in line["condition"]

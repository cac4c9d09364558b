"""Readiness checks must pass again after each test, and when the run ends."""

from types import SimpleNamespace

import pytest

from pytest_pveha.clock import LiveClock
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.observe.answer import no, yes
from pytest_pveha.readiness import again
from pytest_pveha.readiness.check import Check


@pytest.fixture
def site(monkeypatch):
    """Two nodes, a check of the cluster and one of nodes. ``wrong`` has what fails; ``asked`` what was asked."""
    state = SimpleNamespace(wrong={}, asked=[], waits=[], boots={"boot_id/n1": "a", "boot_id/n2": "a"})

    def answer(*names):
        state.asked += names
        troubles = [state.wrong[name] for name in names if name in state.wrong]
        return no("; ".join(troubles)) if troubles else yes("")

    checks = [
        Check("all", "Cluster", "", lambda _: answer("cluster"), blocks=True, again=60),
        Check("each", "Nodes", "", None, blocks=True, again=60, ask_nodes=lambda _, nodes: answer(*nodes.names)),
        Check("old", "Broken before", "", lambda _: no("always"), again=60),
        Check("date", "Backups", "", lambda _: answer("backups"), blocks=True),
    ]
    monkeypatch.setattr(again, "PARTS", {"site": lambda site: True})
    monkeypatch.setattr(again, "REGISTERED", {"site": {check.name: check for check in checks}})
    monkeypatch.setattr(again, "wait_until", lambda condition, *_, **__: state.waits.append(condition.name))
    nodes = Nodes(SimpleNamespace(name=name) for name in ("n1", "n2"))
    observer = SimpleNamespace(site=SimpleNamespace(clock=LiveClock(), nodes=nodes), last=state.boots.get)
    state.checks = again.RepeatedChecks(observer)
    return state


def test_nodes_are_asked_after_their_boot_and_the_others_at_the_end(site):
    """Checks that failed before the first fault, or that no fault affects, aren't asked."""
    assert site.checks.after_test().verdict == "yes"
    assert site.asked == ["cluster"]
    site.boots["boot_id/n1"], site.wrong["n2"] = "b", "n2 is wrong"
    assert site.checks.after_test().verdict == "yes"
    assert site.checks.at_the_end(patient=True) == (no("no longer true: Nodes: n2 is wrong"),) * 2
    assert site.asked == ["cluster", "cluster", "n1", "n2"]


def test_a_failure_counts_against_one_test(site):
    """Later tests neither wait for it nor fail for it, unless the check finds something else. The end lists it."""
    site.wrong["cluster"] = "a link is down"
    assert [site.checks.after_test().verdict for _ in range(2)] == ["no", "yes"]
    everything, news = site.checks.at_the_end(patient=True)
    assert (everything, news.verdict) == (no("no longer true: Cluster: a link is down"), "yes")
    assert site.waits == ["Cluster"]
    site.wrong["cluster"] = "two links are down"
    assert site.checks.after_test() == no("no longer true: Cluster: two links are down")


def test_a_failure_that_returns_counts_again(site):
    """The site was well in between."""
    verdicts = []
    for wrong in ({"cluster": "a link is down"}, {}, {"cluster": "a link is down"}):
        site.wrong = wrong
        verdicts.append(site.checks.after_test().verdict)
    assert verdicts == ["no", "yes", "no"]

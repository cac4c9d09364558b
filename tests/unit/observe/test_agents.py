"""Probes of guest agents tell a guest that doesn't respond from one that can't be asked."""

import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, Unreachable
from pytest_pveha.handles.cluster.cluster import GuestState
from pytest_pveha.handles.guests.agent import AgentAway, Inside
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.observe.ha import answering
from pytest_pveha.observe.watchers import applications
from pytest_pveha.observe.watchers.agents import EVERY, AgentProbe, lacks_agent
from pytest_pveha.observe.watchers.slow_probes import SlowProbes, slow_probes
from tests.support.fake_site import NODES, ManualClock, fake, fake_observer, guest, membership, rows


class Agent:
    """The agent of vm:101, which gives these answers in turn. Probing ends after the last one."""

    def __init__(self, *answers: SiteError | None, moves_to: str = "n1", **cluster: Any) -> None:
        self._answers = list(answers)
        self.asked: list[str] = []
        self.clock = ManualClock(0, late_tasks=True)
        self.observer = fake_observer(
            clock=self.clock,
            cluster=dict(
                cluster, running_tasks=(), guests=lambda: rows("vm:101", node=moves_to if self.asked else "n1")
            ),
            inside=lambda sid, node: fake(Inside, ping=lambda: self._ping(node)),
        )
        self.probes = SlowProbes(self.observer)

    def _ping(self, node: str) -> None:
        self.asked.append(node)
        error = self._answers.pop(0)
        self.probes._over = not self._answers
        if error is not None:
            raise error

    def probe(self, *, agent: bool = True) -> None:
        self.probes.watch(slow_probes(self.observer, guest(agent=agent)))
        for task in self.clock.tasks:
            task.join()


LOST = membership("n2", offline=["n1"])


def answers(agent: Agent) -> list[str]:
    """Return the streaks of equal answers in the journal."""
    agent.probe()
    agent.probes.stop()
    return [line["answer"] for line in agent.observer.written("samples")]


def test_probes_that_begin_together_share_one_list_of_guests() -> None:
    sids = [f"vm:{number}" for number in range(101, 106)]
    lists = []
    asked = []

    def listed() -> Any:
        lists.append(1)
        return rows(*sids, node="n2")

    def inside(sid: str, node: str) -> Any:
        return fake(Inside, ping=lambda deadline=None: asked.append((sid, node)))

    observer = fake_observer(clock=ManualClock(0, late_tasks=True), cluster={"guests": listed}, inside=inside)
    probes = [AgentProbe(observer, sid) for sid in sids]
    SlowProbes(observer).watch(probes)

    assert [probe.ask() for probe in probes] == [("good", "")] * len(sids)
    assert asked == [(sid, "n2") for sid in sids]
    assert len(lists) == 1


def test_an_agent_that_answers_is_good() -> None:
    agent = Agent(None, None, None)
    agent.probe()
    assert agent.probes.good_since("vm:101") == 0
    agent.probes.stop()
    (_, watch), (_, samples) = agent.observer.lines
    assert (watch["probe"], watch["subject"], watch["what"]) == ("agent:vm:101", "vm:101", "agent")
    assert watch["period_ms"] == EVERY * 1000
    assert (samples["answer"], samples["count"], samples["worst_gap"]) == ("good", 3, EVERY * SECOND)


@pytest.mark.parametrize(
    ("error", "lost", "answer"),
    [
        (AgentAway("QEMU guest agent is not running"), False, "bad"),
        (Unreachable("595"), True, "bad"),
        (Unreachable("595"), False, "unknown"),
        (ProtocolError("Configuration file does not exist"), False, "unknown"),
        (AuthRefused("403"), False, "unknown"),
    ],
    ids=["away", "node-lost", "no-way", "moved", "refused"],
)
def test_who_cannot_be_asked_is_not_silent(error: SiteError, lost: bool, answer: str) -> None:
    """Only a silent agent or a lost node is bad. Every other error is unknown."""
    assert answers(Agent(None, error, membership=LOST if lost else membership(*NODES))) == ["good", answer]


def test_a_cluster_that_does_not_answer_tells_nothing() -> None:
    """Then it is not known whether the node is lost either."""
    assert answers(Agent(Unreachable("595"), membership=Unreachable("no API"))) == ["unknown"]


def test_a_node_without_quorum_misses_everybody() -> None:
    """That it calls the guest's node offline says nothing of the guest."""
    assert answers(Agent(Unreachable("595"), membership=replace(LOST, quorate=False))) == ["unknown"]


def test_a_guest_that_moved_is_asked_where_it_is() -> None:
    """After an answer that was not good it is looked for anew."""
    agent = Agent(None, AgentAway("not running"), None, moves_to="n2")
    assert answers(agent) == ["good", "bad", "good"]
    assert agent.asked == ["n1", "n1", "n2"]


@pytest.mark.parametrize(
    ("error", "verdict"),
    [(None, "yes"), (AgentAway("not running"), "no"), (AuthRefused("403: VM.GuestAgent.Audit"), "cant_tell")],
    ids=["answers", "away", "refused"],
)
def test_a_guest_that_cannot_be_asked_is_not_said_to_be_silent(error: SiteError | None, verdict: str) -> None:
    """A token that may not ask rejects no guest: whether it answers cannot be told."""
    agent = Agent(*[error] * 4, manager=Unreachable("no API"))
    agent.observer.guest_answers.begin(agent.probes, agent.probes)
    agent.probe()
    assert answering(Guests([guest(agent=True)])).ask(agent.observer).verdict == verdict


def test_a_guest_without_an_agent_is_not_probed() -> None:
    agent = Agent(None)
    agent.probe(agent=False)
    agent.probes.stop()
    assert agent.observer.lines == []
    assert not agent.probes.alive


def test_probes_are_frequent_enough_for_every_downtime_limit() -> None:
    """A guest may be down between two probes, so their period must be below the smallest limit of the suites."""
    suites = (Path(__file__).parents[3] / "suites").rglob("test_*.py")
    allowed = [int(each) for file in suites for each in re.findall(r"downtime\(\w+\), at_most=(\d+)", file.read_text())]
    assert max(EVERY, applications.EVERY) < min(allowed)


@pytest.mark.parametrize(
    ("has_option", "ping", "lacks"),
    [
        (True, None, False),
        (False, None, True),
        (True, AgentAway("QEMU guest agent is not running"), True),
        (True, Unreachable("no route"), False),
    ],
)
def test_the_option_alone_is_no_agent(has_option: bool, ping: SiteError | None, lacks: bool) -> None:
    cluster = {"guest_state": GuestState("running", 600, has_option), "running_tasks": ()}
    observer = fake_observer(cluster=cluster, inside={"ping": ping})
    assert lacks_agent(observer.site, "vm:101", "n1") is lacks

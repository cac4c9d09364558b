"""Guests asked by their agents: who does not answer, and who only cannot be asked."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.errors import AuthRefused, ProtocolError, SiteError, Unreachable
from pytest_pveha.handles.agent import AgentAway
from pytest_pveha.handles.guest import Guest, Guests
from pytest_pveha.observe.guest_answers import GuestAnswers
from pytest_pveha.observe.ha import answering
from pytest_pveha.observe.watchers import applications
from pytest_pveha.observe.watchers.agents import EVERY
from pytest_pveha.observe.watchers.slow_probes import SlowProbes, slow_probes

SECOND = 1_000_000_000


class Task:
    """One that is over when its body is."""

    def wake(self) -> None:
        """It doesn't sleep."""

    def join(self) -> None:
        """It is."""


class Clock:
    """Time that passes when somebody sleeps; ``rounds`` sleeps end the probes."""

    def __init__(self, rounds: int) -> None:
        self.mono = 0
        self.left = rounds
        self.bodies: list[Callable[[], None]] = []
        self.over: Callable[[], None] = lambda: None

    def now(self) -> Any:
        return SimpleNamespace(mono=self.mono)

    def deadline(self, seconds: float) -> float:
        return seconds

    def spawn(self, name: str, body: Callable[[], None]) -> Task:
        self.bodies.append(body)
        return Task()

    def sleep_until(self, mono: int) -> None:
        self.mono = mono
        self.left -= 1
        if not self.left:
            self.over()


class Site:
    """Agents that answer as they are told, in order; a cluster that may have lost a node."""

    def __init__(
        self, *answers: SiteError | None, lost: bool = False, mute: bool = False, quorate: bool = True
    ) -> None:
        self.clock = Clock(len(answers))
        self._answers = list(answers)
        self.asked: list[str] = []
        self._lost = lost
        self._mute = mute
        self._quorate = quorate
        self.cluster = SimpleNamespace(guests=self._guests, membership=self._membership)
        self.home = "n1"
        self.moves_to = ""
        """Where the guest is after the first question."""

    def _guests(self, deadline: float) -> dict[str, Any]:
        return {"vm:101": SimpleNamespace(node=self.home)}

    def _membership(self, deadline: float) -> Any:
        if self._mute:
            raise Unreachable("nobody answers")
        return SimpleNamespace(online={"n1": not self._lost, "n2": True}, quorate=self._quorate)

    def inside(self, sid: str, node: str) -> Any:
        return SimpleNamespace(ping=lambda deadline: self._ping(node))

    def _ping(self, node: str) -> None:
        self.asked.append(node)
        self.home = self.moves_to or self.home
        if (error := self._answers.pop(0)) is not None:
            raise error


def heard(site: Site, *, agent: bool = True) -> tuple[list[dict[str, Any]], SlowProbes]:
    """What is on record of them."""
    lines: list[dict[str, Any]] = []
    observer: Any = SimpleNamespace(site=site, write=lambda kind, data: lines.append({"kind": kind, **data}))
    probes = SlowProbes(observer)
    probes.watch(slow_probes(observer, Guest("vm:101", "gold", None, (), agent=agent)))
    site.clock.over = lambda: setattr(probes, "_over", True)
    for body in site.clock.bodies:
        body()
    since = probes.good_since("vm:101")
    probes.stop()
    lines.append({"kind": "good_since", "since": since})
    return lines, probes


def answers(site: Site) -> list[str]:
    """The runs of answers."""
    return [line["answer"] for line in heard(site)[0] if line["kind"] == "samples"]


def test_an_agent_that_answers_is_good() -> None:
    """Every few seconds, by a probe of its own, and since when."""
    lines, _ = heard(Site(None, None, None))
    watch, samples, since = lines
    assert (watch["probe"], watch["subject"], watch["what"]) == ("agent:vm:101", "vm:101", "agent")
    assert watch["period_ms"] == EVERY * 1000
    assert (samples["answer"], samples["count"], samples["worst_gap"]) == ("good", 3, EVERY * SECOND)
    assert since["since"] == 0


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
    """Bad is what the guest did not answer, or a node that the cluster has lost; all else is not known."""
    assert answers(Site(None, error, lost=lost)) == ["good", answer]


def test_a_cluster_that_does_not_answer_tells_nothing() -> None:
    """Then it is not known whether the node is lost either."""
    assert answers(Site(Unreachable("595"), lost=True, mute=True)) == ["unknown"]


def test_a_node_without_quorum_misses_everybody() -> None:
    """That it calls the guest's node offline says nothing of the guest."""
    assert answers(Site(Unreachable("595"), lost=True, quorate=False)) == ["unknown"]


def test_a_guest_that_moved_is_asked_where_it_is() -> None:
    """After an answer that was not good it is looked for anew."""
    site = Site(None, AgentAway("not running"), None)
    site.moves_to = "n2"
    assert answers(site) == ["good", "bad", "good"]
    assert site.asked == ["n1", "n1", "n2"]


@pytest.mark.parametrize(
    ("error", "verdict"),
    [(None, "yes"), (AgentAway("not running"), "no"), (AuthRefused("403: VM.GuestAgent.Audit"), "cant_tell")],
    ids=["answers", "away", "refused"],
)
def test_a_guest_that_cannot_be_asked_is_not_said_to_be_silent(error: SiteError | None, verdict: str) -> None:
    """A token that may not ask rejects no guest: whether it answers cannot be told."""
    site = Site(*[error] * 4)
    view = SimpleNamespace(manager=None)
    observer: Any = SimpleNamespace(site=site, write=lambda kind, data: None, look=lambda: view, last={}.get)
    guest = Guest("vm:101", "gold", None, (), agent=True)
    probes = SlowProbes(observer)
    observer.guest_answers = GuestAnswers()
    observer.guest_answers.begin(probes, probes)
    probes.watch(slow_probes(observer, guest))
    site.clock.over = lambda: setattr(probes, "_over", True)
    for body in site.clock.bodies:
        body()
    assert answering(Guests([guest])).ask(observer).verdict == verdict


def test_who_has_no_such_probe_is_not_asked() -> None:
    """Nothing of it is on record."""
    lines, probes = heard(Site(None), agent=False)
    assert [line["kind"] for line in lines] == ["good_since"]
    assert not probes.alive


def test_who_is_never_away_can_be_said_to_be() -> None:
    """Between two answers a guest may be away: that is less than the least that a suite allows, with time to spare."""
    suites = (Path(__file__).parents[3] / "suites").rglob("test_*.py")
    allowed = [int(each) for file in suites for each in re.findall(r"downtime\(\w+\), at_most=(\d+)", file.read_text())]
    assert max(EVERY, applications.EVERY) < min(allowed)

"""The sampler in its own process: what it heard comes back, with moments of this host's clock."""

import select
import signal
import socket
import struct
import threading
from collections.abc import Callable, Collection, Mapping
from itertools import pairwise
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import SECOND, Decided, Instant, LiveClock
from pytest_pveha.observe.watchers.sampler import PortTarget, Sampler
from pytest_pveha.observe.watchers.sampler_process import SamplerProcess, sampler
from tests.support.closed_ports import closed_port


class Heard:
    """Lines as they would go into the journal."""

    def __init__(self) -> None:
        self.lines: list[tuple[str, dict[str, Any]]] = []
        self._more = threading.Condition()

    def __call__(self, kind: str, data: dict[str, Any]) -> None:
        with self._more:
            self.lines.append((kind, data))
            self._more.notify_all()

    def wait(self, seen: Callable[[], bool]) -> None:
        with self._more:
            assert self._more.wait_for(seen, 30)

    def samples(self) -> list[dict[str, Any]]:
        return [data for kind, data in self.lines if kind == "samples"]


@pytest.mark.slow
def test_an_outage_is_heard_with_its_moments() -> None:
    """Good before and bad after a port stops listening, in runs whose moments lie on this host's clock."""
    clock = LiveClock()
    heard = Heard()
    asking = SamplerProcess(heard)
    begin = clock.now().mono
    port = closed_port()
    with socket.create_server(("127.0.0.1", port)):
        asking.watch([PortTarget("tcp:vm:101", "vm:101", "127.0.0.1", port)])
        asking.fast()
        deadline = clock.deadline(30)
        while asking.good_since("vm:101") is None:
            assert not deadline.expired()
            clock.sleep(0.05)
        since = asking.good_since("vm:101")
        assert since is not None
        assert since >= begin
    heard.wait(lambda: any(row["answer"] == "good" for row in heard.samples()))
    while asking.good_since("vm:101") is not None:
        clock.sleep(0.05)
    asking.stop()
    assert not asking.alive
    rows = heard.samples()
    assert [row["answer"] for row in rows[:2]] == ["good", "bad"]
    assert rows[1]["saw"] == "ECONNREFUSED"
    assert begin <= rows[0]["first"] <= rows[0]["last"] < rows[1]["first"] <= clock.now().mono
    assert rows[1]["first"] - rows[0]["last"] < 5 * SECOND


class Ticking(LiveClock):
    """A clock that stands, but for those who sleep; after five sleeps it is over."""

    simulated = True

    def __init__(self) -> None:
        super().__init__()
        self.at = [0]
        self.over: Callable[[], None] = lambda: None

    def now(self) -> Instant:
        return Instant(self.at[-1], self.at[-1])

    def sleep_until(self, mono: int) -> None:
        self.at.append(mono)
        if len(self.at) > 5:
            self.over()


@pytest.mark.parametrize("per_second", [4, 10])
def test_around_a_fault_it_asks_as_often_as_the_site_says(per_second: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """In the run, where time is the site's, and in the process of its own, which is told so."""
    clock = Ticking()
    asking = cast("Sampler", sampler(clock, Heard(), per_second))
    clock.over = lambda: setattr(asking, "_stopping", True)
    asking.fast()
    asking._loop()
    assert {after - before for before, after in pairwise(clock.at)} == {SECOND // per_second}
    told: list[dict[str, Any]] = []
    monkeypatch.setattr(SamplerProcess, "_send", lambda self, **command: told.append(command))
    sampler(LiveClock(), Heard(), per_second).fast()
    assert told == [{"pace": SECOND // per_second}]


def test_a_sampler_that_dies_is_missed() -> None:
    """A killed child is no longer alive, and the journal says that its probes are not covered."""
    heard = Heard()
    asking = SamplerProcess(heard)
    asking.watch([PortTarget("tcp:vm:101", "vm:101", "127.0.0.1", closed_port())])
    assert asking.alive
    assert asking._process is not None
    asking._process.send_signal(signal.SIGKILL)
    heard.wait(lambda: any(kind == "note" for kind, _ in heard.lines))
    assert "not covered" in next(data["text"] for kind, data in heard.lines if kind == "note")
    asking.stop()


@pytest.mark.slow
def test_what_a_dead_sampler_heard_last_is_not_so_now() -> None:
    """A guest that answered until then may be gone since: nobody asks it any more."""
    clock = LiveClock()
    heard = Heard()
    asking = SamplerProcess(heard)
    with socket.create_server(("127.0.0.1", 0)) as server:
        asking.watch([PortTarget("tcp:vm:101", "vm:101", "127.0.0.1", server.getsockname()[1])])
        deadline = clock.deadline(30)
        while asking.good_since("vm:101") is None:
            assert not deadline.expired()
            clock.sleep(0.05)
    assert asking._process is not None
    asking._process.send_signal(signal.SIGKILL)
    heard.wait(lambda: any(kind == "note" for kind, _ in heard.lines))
    asking._process.wait()
    assert asking.good_since("vm:101") is None
    assert not asking.silent("vm:101")
    asking.stop()


class Scripted(LiveClock):
    """A clock whose connects end as told; whatever happens to them meanwhile happens first."""

    def __init__(self, decide: Callable[[int], dict[int, Decided]]) -> None:
        super().__init__()
        self._decide = decide

    def connected(
        self, pending: Mapping[int, int], until: int, known: Collection[int] = frozenset()
    ) -> dict[int, Decided]:
        (descriptor,) = pending
        return self._decide(descriptor)


def asked(clock: LiveClock, port: int, late: float) -> list[dict[str, Any]]:
    """The samples of one question that went out that much (of a period) after its time."""
    heard = Heard()
    sampler = Sampler(clock, heard)
    probe = PortTarget("tcp:vm:101", "vm:101", "127.0.0.1", port)
    now = clock.now().mono
    due = now - round(late * SECOND)
    sampler._ask([probe], due, due + SECOND)
    sampler._flush(probe)
    return heard.samples()


@pytest.mark.parametrize("late", [0.0, 0.5, 0.8, 1.2])
def test_who_is_asked_late_has_time_to_answer(late: float) -> None:
    """A question that we sent late is not given up at once: our own delay is not their silence."""
    given: list[int] = []

    class Patient(LiveClock):
        def connected(
            self, pending: Mapping[int, int], until: int, known: Collection[int] = frozenset()
        ) -> dict[int, Decided]:
            given.append(until - self.now().mono)
            return {}

    with socket.create_server(("127.0.0.1", 0)) as server:
        (row,) = asked(Patient(), server.getsockname()[1], late)
    assert row["answer"] == "bad"
    assert row["first"] <= row["first_out"] <= row["first_end"]
    assert given[0] >= 0.1 * SECOND  # all 0.25 s of its patience but for what a busy machine took of them


def test_a_connection_that_is_reset_later_was_made() -> None:
    """What counts is how the connect ended, at the moment it did; when all are looked at it may be over again."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def reset(descriptor: int) -> dict[int, Decided]:
            at = LiveClock().now().mono
            accepted, _ = server.accept()
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            accepted.close()
            poll = select.poll()
            poll.register(descriptor, 0)
            assert poll.poll(30_000)  # the reset has come
            return {descriptor: Decided(at, connected=True)}

        (row,) = asked(Scripted(reset), server.getsockname()[1], 0)
    assert (row["answer"], row["saw"]) == ("good", "connected")


def test_each_answer_has_its_own_end() -> None:
    """One that is silent does not hold up the others: their answers end when they came."""
    clock = LiveClock()
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as good, socket.socket() as never:
        good.setblocking(False)
        good.connect_ex(server.getsockname())
        begun = clock.now().mono
        # a socket that was never connected is hung up; one that is only listening never becomes writable
        never.bind(("127.0.0.1", 0))
        never.listen()
        decided = clock.connected({good.fileno(): 1, never.fileno(): 2}, begun + SECOND // 2)
        assert clock.now().mono >= begun + SECOND // 2
    assert list(decided.values()) == [Decided(decided[next(iter(decided))].mono, connected=True)]
    assert next(iter(decided.values())).mono < begun + SECOND // 4


MS = SECOND // 1000


class Slow(LiveClock):
    """Time that jumps, and a guest that takes so long for an answer; what reaches it while it is away is lost."""

    def __init__(self, takes: int, away: tuple[int, int], end: int) -> None:
        super().__init__()
        self.at = 0
        self.end = end
        self.over: Callable[[], None] = lambda: None
        self.most = 0
        self._takes = takes
        self._away = away
        self._asked: dict[int, int] = {}

    def now(self) -> Instant:
        return Instant(self.at, self.at)

    def sleep_until(self, mono: int) -> None:
        self.at = max(self.at, mono)
        if self.at >= self.end:
            self.over()

    def connected(
        self, pending: Mapping[int, int], until: int, known: Collection[int] = frozenset()
    ) -> dict[int, Decided]:
        self.most = max(self.most, len(pending))
        self._asked = {each: self._asked[each] if each in known else self.at for each in pending}
        lives = [each for each, sent in self._asked.items() if not self._away[0] <= sent < self._away[1]]
        ends = {each: self._asked[each] + self._takes for each in lives if self._asked[each] + self._takes <= until}
        self.at = until if len(ends) < len(pending) else max(self.at, *ends.values())
        return {each: Decided(end, connected=True) for each, end in ends.items()}


def sampled(takes: int, away: tuple[int, int] = (0, 0), seconds: float = 4) -> tuple[list[dict[str, Any]], Slow]:
    """What is heard at the fast pace of a guest that takes so long, and is away between those moments (ms)."""
    clock = Slow(takes * MS, (away[0] * MS, away[1] * MS), round(seconds * SECOND))
    heard = Heard()
    asking = Sampler(clock, heard)
    with socket.create_server(("127.0.0.1", 0), backlog=128) as server:
        asking._probes = [PortTarget("tcp:vm:101", "vm:101", "127.0.0.1", server.getsockname()[1])]
        asking.fast()
        clock.over = lambda: setattr(asking, "_stopping", True)
        asking._loop()
    return heard.samples(), clock


@pytest.mark.parametrize("takes", [1, 120, 700])
def test_a_guest_that_answers_slowly_answers(takes: int) -> None:
    """Ten questions a second, and each has the time for its answer that it has once a second."""
    (row,) = sampled(takes)[0]
    assert (row["answer"], row["count"]) == ("good", 40)
    assert row["worst_gap"] == 100 * MS
    assert (row["first_end"], row["last_end"] - row["last"]) == (takes * MS, takes * MS)


@pytest.mark.parametrize("takes", [1, 120, 700])
def test_an_outage_has_close_bounds_however_slow_the_guest(takes: int) -> None:
    """From the last good question to the first bad one, and back, a tenth of a second; the slow answer comes on top."""
    rows, clock = sampled(takes, away=(1050, 2450))
    before, bad, after = rows
    assert [row["answer"] for row in rows] == ["good", "bad", "good"]
    assert (before["last"], bad["first"], bad["first_out"]) == (1000 * MS, 1100 * MS, 1100 * MS)
    assert (bad["last"], after["first"], after["first_end"]) == (2400 * MS, 2500 * MS, (2500 + takes) * MS)
    assert clock.most <= 9


@pytest.mark.slow
def test_many_silent_guests_are_asked_less_often() -> None:
    """So many questions that wait for an answer are not more than the files that a process may have open."""
    clock = Slow(MS, (0, 10 * SECOND), 4 * SECOND)
    asking = Sampler(clock, Heard())
    with socket.create_server(("127.0.0.1", 0), backlog=128) as server:
        port = server.getsockname()[1]
        asking._probes = [PortTarget(f"tcp:vm:{n}", f"vm:{n}", "127.0.0.1", port) for n in range(200)]
        asking.fast()
        clock.over = lambda: setattr(asking, "_stopping", True)
        asking._loop()
    assert 200 < clock.most <= 600


def test_who_has_just_fallen_silent_is_not_said_to_answer() -> None:
    """Long before its questions are given up; and once it answers again, it does since then."""
    clock = Slow(MS, (1050 * MS, 2450 * MS), 4 * SECOND)
    told = list[tuple[int, str, int]]()
    asking = Sampler(clock, Heard(), lambda probe, answer, first: told.append((clock.at // MS, answer, first // MS)))
    with socket.create_server(("127.0.0.1", 0), backlog=128) as server:
        asking._probes = [PortTarget("tcp:vm:101", "vm:101", "127.0.0.1", server.getsockname()[1])]
        asking.fast()
        clock.over = lambda: setattr(asking, "_stopping", True)
        asking._loop()
    assert told == [(1, "good", 0), (1190, "late", 0), (1990, "bad", 1100), (3290, "good", 2500)]


def test_a_faster_pace_and_the_end_do_not_wait_for_the_slow_second(monkeypatch: pytest.MonkeyPatch) -> None:
    """The sampler is woken. With a slow pace of an hour, this test would otherwise hang."""
    monkeypatch.setattr("pytest_pveha.observe.watchers.sampler.SLOW", 3600 * SECOND)
    clock = LiveClock()
    heard = Heard()
    asking = Sampler(clock, heard)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(30)
        asking.watch([PortTarget("tcp:vm:101", "vm:101", "127.0.0.1", server.getsockname()[1])])
        server.accept()[0].close()
        asking.fast()
        for _ in range(3):
            server.accept()[0].close()
        asking.slow()
        clock.sleep(0.3)
        asking.stop()
    assert sum(row["count"] for row in heard.samples()) >= 4

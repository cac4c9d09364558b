"""A pass asks each question once, and never gives an old answer to code that needs the present."""

import threading
from collections.abc import Callable
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.clock import Instant, LiveClock
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, Unreachable
from pytest_pveha.base.passes import KEPT, Pass, as_of, in_parallel, once_per_pass, once_per_plan, one_pass
from pytest_pveha.handles.guests.agent import inside
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi, Trust
from pytest_pveha.handles.wire.ssh import Ssh, SshTarget
from pytest_pveha.observe.answer import Answer, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from tests.support.fake_site import ManualClock, fake_api, fake_node, fake_observer, reply

CLOCK = LiveClock()
Ask = Callable[[], int]


@pytest.fixture
def ask() -> Ask:
    """A question whose answer tells how often it was sent."""
    sent = count(1)
    return lambda: once_per_pass("question", lambda: next(sent))


def test_only_an_open_pass_keeps_answers(ask: Ask) -> None:
    assert [ask(), ask()] == [1, 2]
    with one_pass(CLOCK):
        assert [ask(), ask()] == [3, 3]
    assert ask() == 4


def test_a_pass_inside_another_begins_empty_and_the_outer_one_forgets(ask: Ask) -> None:
    with one_pass(CLOCK):
        assert ask() == 1
        with one_pass(CLOCK):
            assert ask() == 2
        assert [ask(), ask()] == [3, 3]
        CLOCK.sleep(0)
        assert ask() == 4


def test_the_pass_of_a_plan_includes_inner_ones_until_its_thread_sleeps(ask: Ask) -> None:
    with Pass(CLOCK, includes_inner=True).open():
        assert ask() == 1
        with one_pass(CLOCK):
            assert ask() == 1
            CLOCK.sleep(0)
            assert ask() == 2
        assert ask() == 2
    with one_pass(CLOCK):
        assert ask() == 3


def test_only_a_plan_lets_one_answer_stand_for_several_and_never_an_error() -> None:
    sent = count(1)

    def ask() -> int:
        if (number := next(sent)) == 3:
            raise ProtocolError("busy")
        return number

    with one_pass(CLOCK):
        assert [once_per_plan("ping", ask), once_per_plan("ping", ask)] == [1, 2]
    with Pass(CLOCK, includes_inner=True).open():
        with pytest.raises(ProtocolError):
            once_per_plan("ping", ask)
        assert [once_per_plan("ping", ask), once_per_plan("ping", ask)] == [4, 4]


def test_a_pass_goes_on_when_it_is_opened_again_unless_its_thread_slept(ask: Ask) -> None:
    shared = Pass(CLOCK)
    answers = []
    for between in (lambda: None, lambda: CLOCK.sleep(0), lambda: None):
        with shared.open():
            answers.append(ask())
        between()
    assert answers == [1, 1, 2]


def test_other_threads_never_use_the_pass(ask: Ask) -> None:
    seen: list[int] = []
    with one_pass(CLOCK):
        ask()
        CLOCK.spawn("watcher", lambda: seen.extend([ask(), ask()])).join()
        assert (seen, ask()) == ([2, 3], 1)


def test_a_wait_asks_the_site_even_at_its_first_look(ask: Ask) -> None:
    site: Any = SimpleNamespace(clock=CLOCK)

    def condition(observer: Observer) -> Answer:
        return yes(f"{ask()} {ask()}")

    with one_pass(CLOCK):
        ask()
        assert wait_until(Condition("it", condition), 1, Observer(site, lambda kind, data: None)).saw == "2 3"
        assert ask() == 4


def test_an_answer_expires(ask: Ask) -> None:
    moments = iter((0, KEPT, KEPT + 1))
    clock: Any = SimpleNamespace(now=lambda: Instant(next(moments), 0))
    with one_pass(clock):
        assert [ask(), ask(), ask()] == [1, 1, 2]


def test_an_answer_dates_from_the_oldest_request_in_it(ask: Ask) -> None:
    """The manual clock's time passes without a wait, as it does during real requests."""
    clock = ManualClock()
    with one_pass(clock):
        first, _ = as_of(clock, ask)
        clock.sleep(5)
        once_per_pass("made of the first", ask)
        assert as_of(clock, ask) == (first, 1)
        assert as_of(clock, lambda: once_per_pass("made of the first", ask)) == (first, 1)
        assert as_of(clock, lambda: once_per_pass("another", lambda: "new")) == (clock.now(), "new")
    assert as_of(clock, ask) == (clock.now(), 2)


def test_an_answer_from_a_pass_does_not_move_the_bound_of_a_later_change() -> None:
    boot_ids = iter(("old", "new"))
    node = fake_node(boot_id=lambda: once_per_pass("boot id", lambda: next(boot_ids)))
    observer = fake_observer(nodes=[node])
    clock = observer.site.clock
    asked = clock.now().mono
    with one_pass(clock):
        observer.boot_id(node)
        clock.sleep(5)
        observer.boot_id(node)
    observer.boot_id(node)
    assert observer.change("boot_id/n1") == (asked, clock.now().mono)


def test_a_program_in_a_guest_never_gets_the_result_of_an_earlier_one_with_its_pid(ask: Ask) -> None:
    statuses = count()
    api = fake_api(
        query=reply({"pid": 7}),
        get=lambda: once_per_pass("pid 7", lambda: reply({"exited": 1, "exitcode": next(statuses)})),
    )
    agent = inside("vm:101", "n1", api, Nodes(()))
    with one_pass(CLOCK):
        ask()
        assert [agent.run(CLOCK.deadline(5), "true", reads=True).status for _ in range(2)] == [0, 1]
        assert ask() == 1


@pytest.mark.parametrize(("kind", "times"), [(ProtocolError, 1), (AuthRefused, 1), (Unreachable, 2)])
def test_a_refusal_is_kept_and_silence_is_not(kind: type[SiteError], times: int) -> None:
    sent = []

    def fail() -> None:
        sent.append(kind)
        raise kind("no")

    with one_pass(CLOCK):
        for _ in range(2):
            with pytest.raises(kind):
                once_per_pass("question", fail)
    assert len(sent) == times


def test_the_clients_send_each_read_once_until_something_is_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[str] = []
    monkeypatch.setattr(PveApi, "_connect_anew", lambda *words: (None, 0))
    monkeypatch.setattr(PveApi, "_exchange", lambda api, line, method, *rest, **how: sent.append(method))
    monkeypatch.setattr(Ssh, "_send", lambda ssh, command, *rest, reads: sent.append(command))
    api = PveApi([Endpoint("pve1", "192.0.2.1")], "a@pve!b", lambda: "secret", Trust(fingerprints=("0" * 64,)), CLOCK)
    ssh = Ssh(SshTarget("pve1", "192.0.2.1"), CLOCK)

    def read() -> None:
        for _ in range(2):
            api.get("/cluster/resources", type="vm")
            api.get("/cluster/resources", type="node")
            ssh.run("ps", reads=True)

    with one_pass(CLOCK):
        read()
        api.put("/cluster/options", deadline=CLOCK.deadline(1))
        read()
        ssh.run("reboot", acts=True)
        read()
    assert " ".join(sent) == "GET GET ps PUT GET GET ps reboot GET GET ps"


def test_workers_ask_at_the_same_time_and_share_the_pass(ask: Ask) -> None:
    together = threading.Barrier(3, timeout=10)

    def meet(name: str) -> int:
        together.wait()
        return ask()

    with one_pass(CLOCK):
        ask()
        assert list(in_parallel("cab", meet).items()) == [("c", 1), ("a", 1), ("b", 1)]


def test_the_first_error_is_raised_and_no_further_question_begins() -> None:
    asked = []
    together = threading.Barrier(2, timeout=10)

    def fail(name: str) -> None:
        asked.append(name)
        together.wait()
        raise Unreachable(name)

    with one_pass(CLOCK), pytest.raises(Unreachable, match="a"):
        in_parallel("abcd", fail, at_once=2)
    assert sorted(asked) == ["a", "b"]

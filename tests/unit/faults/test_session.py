"""A fault's life from its plan to its heal: the order of the steps, the time limits, and when a heal gives up."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partialmethod
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HealFailed, NoEffect, PartlyUndone, PreflightRefused, StopAsked, Unnamed
from pytest_pveha.faults.crash import KernelCrash
from pytest_pveha.faults.fault import DeadMan, Fault
from pytest_pveha.faults.network import Partition
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.process import ServiceRestarted
from pytest_pveha.faults.safety import heal_fault
from pytest_pveha.faults.safety.dead_man import Armed, DeadMen, Fired
from pytest_pveha.faults.safety.heal_fault import HEAL_PATIENCE, HEAL_WITHIN
from pytest_pveha.faults.safety.heartbeat import Heartbeat
from pytest_pveha.faults.safety.session import DISARM_RETRY, POSTPONE_INTERVAL, FaultSession
from pytest_pveha.observe.answer import cant_tell, no, yes
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.site_facts.boots import BootTime
from tests.support.fake_site import NODES, ManualClock, fake, fake_observer

POWER = PowerCut("n1")
CUT = Partition("tag", ("n2",), ("n1", "n3"), ())
CRASH = KernelCrash("tag", "n1", returns=True)
RESTART = ServiceRestarted("n1", "pvestatd", 812)
BOOT = BootTime(500)
POSTPONE = POSTPONE_INTERVAL / SECOND

USUAL = {
    "preflight": lambda: None,
    "dead_man": lambda: DeadMan((), 0),
    "watching": nullcontext,
    "inject": lambda: None,
    "took_effect": lambda: yes("broken"),
    "awaits_confirmation": lambda: False,
    "heal": lambda: None,
    "heal_stalled": lambda: None,
    "healed": lambda: yes("whole"),
    "healing_marks": lambda: (),
}


class Bench:
    """A session whose faults and undo timers do only what a test scripts. Each fault is named after its kind."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock = ManualClock(0)
        self.observer = fake_observer(clock=self.clock, cluster=dict(shun=None))
        self.observer.boot_seconds.update(dict.fromkeys(NODES, BOOT.seconds))
        self.observer.keep_looking = lambda: None
        self.steps: list[tuple[str, str]] = []
        self.script: dict[tuple[Fault, str], Any] = {}
        self.stop: str | None = None
        self.armed = Armed(("n2", "n3"), 60.0, outlives_reboot=True)
        self.fired: list[Fired] = []
        self.still_armed: frozenset[str] = frozenset()
        dead_men = fake(
            DeadMen,
            base_path="/kept",
            tag=lambda fault: fault,
            plan=lambda fault: self._step("plan", fault, []),
            arm=lambda fault: self._step("arm", fault, self.armed),
            postpone=lambda fault: self._step("postpone", fault, None),
            disarm=lambda fault: self._step("disarm", fault, self.fired),
            retry_disarming=lambda nodes: self._step("retry", " ".join(nodes), {}),
            nodes_still_armed=property(lambda _: self.still_armed),
        )
        self.renewed: dict[str, tuple[str, ...]] = {}
        heartbeat = fake(
            Heartbeat,
            keep=lambda tag, nodes: self.renewed.update({tag: tuple(nodes)}),
            release=lambda tag: self.renewed.update({tag: ()}),
            close=None,
        )
        monkeypatch.setattr("pytest_pveha.faults.safety.session.Heartbeat", lambda observer: heartbeat)
        register = SimpleNamespace(opened=lambda: self._step("register", "", None), stop_asked=lambda: self.stop)
        self.session = FaultSession(self.observer, register, dead_men)

        def scripted(fault: Fault, method: str, *_: object) -> object:
            return self._step(method, fault.kind, self.script.get((fault, method), USUAL[method]))()

        monkeypatch.setattr(heal_fault, "responding", lambda clock, node: [])
        for fault in (POWER, CUT, CRASH, RESTART):
            for method in USUAL:
                monkeypatch.setattr(type(fault), method, partialmethod(scripted, method))

    def _step(self, step: str, subject: str, result: Any) -> Any:
        self.steps.append((step, subject))
        return result

    def injected(self, fault: Fault, at_most: float = 600, **more: Any) -> AbstractContextManager[None]:
        return self.session.injected(fault, fault.kind, at_most=at_most, **more)

    def play(self, fault: Fault, **more: Any) -> None:
        with self.injected(fault, **more):
            pass

    def did(self, step: str) -> list[str]:
        """Return the subjects of that step, in their order."""
        return [subject for its_step, subject in self.steps if its_step == step]

    def closed(self) -> list[tuple[str, str]]:
        return [(line["fault"], line["outcome"]) for line in self.observer.written("fault.close")]

    def look_after(self, seconds: float, *, progress: bool = False) -> None:
        self.clock.sleep(seconds)
        if progress:
            self.observer.advanced = self.clock.now().mono
        self.observer.look()


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch) -> Bench:
    return Bench(monkeypatch)


def raising(*errors: Exception) -> Any:
    """Return a function that raises these errors, one for each call, and then succeeds."""
    left = list(errors)

    def call() -> None:
        if left:
            raise left.pop(0)

    return call


# --- the order --------------------------------------------------------------------------------------------------------


def test_the_undo_is_ready_before_the_fault_and_stays_until_the_heal_is_confirmed(bench: Bench) -> None:
    order = ["preflight", "register", "plan", "arm", "inject", "took_effect", "heal", "healed", "disarm"]
    bench.play(POWER)
    assert [step for step, _ in bench.steps if step in order] == order
    assert (bench.session.touched, bench.session.unhealed, bench.session.active_faults) == (True, [], ())


def test_nothing_begins_after_a_stop(bench: Bench) -> None:
    bench.stop = "somebody wants it"
    with pytest.raises(StopAsked):
        bench.play(POWER)
    assert (bench.steps, bench.session.touched) == ([], False)


def test_the_session_remembers_that_one_of_its_faults_may_have_moved_guests(bench: Bench) -> None:
    remembered = []
    for fault in (RESTART, POWER, RESTART):
        bench.play(fault)
        remembered.append(bench.session.may_have_moved_guests)
    assert remembered == [False, True, True]


@pytest.mark.parametrize("test_fails", [False, True])
def test_a_failed_heal_hides_no_other_error_and_stops_no_other_heal(bench: Bench, test_fails: bool) -> None:
    bench.script[CRASH, "heal"] = raising(Unnamed("no BMC"))
    with (
        pytest.raises(AssertionError if test_fails else HealFailed) as caught,
        bench.injected(CUT),
        bench.injected(CRASH),
    ):
        assert not test_fails
    assert bench.closed() == [(CRASH.kind, "not_healed"), (CUT.kind, "healed")]
    assert (bench.session.unhealed, bench.did("disarm")) == ([CRASH.kind], [CUT.kind])
    assert len(getattr(caught.value, "__notes__", ())) == test_fails


@pytest.mark.parametrize(
    ("inner", "outer_lasts", "test_fails", "confirmed_first"),
    [
        (POWER, HEAL_PATIENCE - 1, False, CUT),
        (POWER, HEAL_PATIENCE + 1, False, POWER),
        (POWER, HEAL_PATIENCE - 1, True, POWER),
        (CRASH, HEAL_PATIENCE - 1, False, CRASH),
    ],
)
def test_an_outer_fault_does_not_wait_beyond_its_limit_for_a_boot(
    bench: Bench, inner: Fault, outer_lasts: float, test_fails: bool, confirmed_first: Fault
) -> None:
    """The node gets its power at once, and only the confirmation comes later."""
    with suppress(AssertionError), bench.injected(CUT, outer_lasts), bench.injected(inner):
        assert not test_fails
    assert bench.did("heal")[0] == inner.kind
    assert bench.closed()[0] == (confirmed_first.kind, "healed")
    assert len(bench.closed()) == 2


# --- the time limit ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("more", "limit"), [({}, 100), ({"trial": True}, 130)])
def test_a_fault_ends_at_its_limit_and_a_trial_after_its_grace(bench: Bench, more: dict, limit: float) -> None:
    with bench.injected(POWER, 100, grace=30, **more):
        bench.look_after(limit - 1)
        with pytest.raises(StopAsked):
            bench.look_after(1)


@pytest.mark.parametrize(
    ("progress", "after", "trial", "armed", "is_extended"),
    [
        (True, POSTPONE, False, Armed(("n2",), 60.0, True), True),
        (True, POSTPONE, False, Armed((), 60.0, False), True),
        (True, POSTPONE, False, Armed(("n2",), 60.0, False), False),
        (True, POSTPONE, True, Armed(("n2",), 60.0, True), False),
        (True, POSTPONE - 1, False, Armed(("n2",), 60.0, True), False),
        (False, POSTPONE, False, Armed(("n2",), 60.0, True), False),
    ],
    ids=["progress", "no timers", "transient timers", "trial", "too soon", "no progress"],
)
def test_only_progress_extends_a_fault_and_only_with_its_timers(
    bench: Bench, progress: bool, after: float, trial: bool, armed: Armed, is_extended: bool
) -> None:
    bench.armed = armed
    with bench.injected(POWER, 600, grace=0, trial=trial):
        bench.look_after(after, progress=progress)
        assert bench.did("postpone") == [POWER.kind] * is_extended
        bench.observer.advanced = 0
        bench.look_after(599 if is_extended else 599 - after)
        with pytest.raises(StopAsked):
            bench.look_after(1)


@pytest.mark.parametrize("still_armed", [(), ("n3",)])
def test_timers_are_renewed_until_they_are_disarmed(bench: Bench, still_armed: tuple[str, ...]) -> None:
    with bench.injected(POWER):
        assert bench.renewed == {POWER.kind: ("n2", "n3")}
        bench.still_armed = frozenset(still_armed)
    assert bench.renewed == {POWER.kind: still_armed}


def test_each_of_two_faults_is_extended_in_its_own_time(bench: Bench) -> None:
    with bench.injected(CUT):
        bench.look_after(100)
        with bench.injected(CRASH):
            bench.look_after(POSTPONE - 100, progress=True)
            bench.look_after(100, progress=True)
    assert bench.did("postpone") == [CUT.kind, CRASH.kind]


# --- the effect and the undo timers -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("answer", "stop", "error"),
    [(no("it runs"), None, NoEffect), (cant_tell("no reply"), None, StopAsked), (no("it runs"), "enough", StopAsked)],
)
def test_a_short_fault_had_no_effect_only_if_that_was_seen_until_its_end(
    bench: Bench, answer: object, stop: str | None, error: type[BaseException]
) -> None:
    def took_effect() -> object:
        bench.stop = stop
        bench.look_after(10)
        return answer

    bench.script[CUT, "took_effect"] = took_effect
    with pytest.raises(error):
        bench.play(CUT, at_most=15)
    assert bench.closed() == [(CUT.kind, "healed")]


@pytest.mark.parametrize("fired", [["n2", "n3"], ["n2"], []])
def test_an_unattended_trial_needs_every_timer_to_fire(bench: Bench, fired: list[str]) -> None:
    bench.fired = [Fired(node) for node in fired]
    with nullcontext() if len(fired) == 2 else pytest.raises(PreflightRefused, match="n3"):
        bench.play(CUT, trial=True, unattended=True)


def test_a_timer_that_was_left_on_a_node_is_stopped_later(bench: Bench) -> None:
    with bench.injected(POWER):
        bench.look_after(1)
        bench.still_armed = frozenset({"n1"})
    tries = [len(bench.did("retry"))]
    for seconds in (1, DISARM_RETRY - 1, 1):
        bench.look_after(seconds)
        tries.append(len(bench.did("retry")))
    assert tries == [1, 2, 2, 3]  # the first one came before the fault


# --- a heal that takes long -------------------------------------------------------------------------------------------


def seconds_until_given_up(bench: Bench, fault: Fault) -> float:
    bench.script[fault, "healed"] = lambda: no("still broken")
    with pytest.raises(HealFailed):
        bench.play(fault)
    assert (bench.closed(), bench.did("disarm")) == ([(fault.kind, "not_healed")], [])
    return bench.clock.seconds


@pytest.mark.parametrize(
    ("fault", "patience"),
    [
        (RESTART, HEAL_PATIENCE),
        (POWER, STALLED + BOOT.allowance),
        (CUT, STALLED + BOOT.allowance),
        (CRASH, STALLED + 2 * BOOT.allowance),
    ],
    ids=["no node", "one boot", "a reset by the watchdog", "a boot, and another after our reset"],
)
def test_a_heal_is_given_up_only_when_the_nodes_can_have_booted(bench: Bench, fault: Fault, patience: float) -> None:
    assert patience <= seconds_until_given_up(bench, fault) < patience + HEAL_WITHIN


def test_a_heal_is_neither_forced_nor_given_up_while_it_makes_progress(bench: Bench) -> None:
    """A mark that comes again is no progress."""
    new_marks = 20
    forced_at = []

    def marks() -> Iterator[int]:
        polls = len(bench.did("healing_marks"))
        yield polls if polls <= new_marks else 1 + polls % 2

    bench.script[RESTART, "healing_marks"] = marks
    bench.script[RESTART, "heal_stalled"] = lambda: forced_at.append(bench.clock.seconds)
    last_progress = new_marks * HEAL_WITHIN
    assert seconds_until_given_up(bench, RESTART) == last_progress + HEAL_PATIENCE
    assert forced_at[0] == last_progress + STALLED


def test_an_undo_that_partly_failed_is_repeated_although_the_site_looks_healed(bench: Bench) -> None:
    bench.script[CUT, "heal"] = raising(PartlyUndone("n3 keeps its rule"))
    bench.play(CUT)
    assert (bench.did("heal"), bench.closed()) == ([CUT.kind] * 2, [(CUT.kind, "healed")])

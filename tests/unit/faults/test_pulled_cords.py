"""A cord pulled by hand: what is seen decides, not what is said; and nobody is left on the way to pull one."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND, Decided
from pytest_pveha.base.errors import HarmSeen, PreflightRefused, Unreachable, WrongMachine
from pytest_pveha.faults.pulled_cords import CordPulled
from pytest_pveha.handles.cluster.cluster import Exchange, Membership
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.handles.wire.bmc import PowerReading
from pytest_pveha.logbook.operator_questions import OperatorInbox
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.questions import Contact
from tests.support.fake_site import ManualClock, fake_node, fake_site, manager, state

CORD = CordPulled("n1", "cord-pulled-1")
READY, PULL, PLUG = (f"cord-pulled-1-{word}" for word in ("ready", "pull", "plug"))


class Machine:
    """A node whose BMC loses power with it, unless the BMC is fed from elsewhere."""

    def __init__(self, name: str, port: int, clock: ManualClock) -> None:
        self.clock = clock
        self.port = port
        self.mains = True
        self.kernel = True
        self.on = True
        self.bmc_elsewhere = False
        bmc = dict(power_state=self.power_state, fresh_power_state=self.power_state, set_power=self.set_power)
        operator = RackOperator("J. Doe", "", 60.0)
        self.node = fake_node(name, bmc=bmc, room="a", operator=operator, addresses=(("127.0.0.1", port),))

    def power_state(self) -> PowerReading:
        if not self.mains and not self.bmc_elsewhere:
            raise Unreachable("the BMC gave no answer")
        return PowerReading(self.on, self.clock.now(), self.clock.now(), "ipmi")

    def set_power(self, command: str) -> None:
        self.on = command == "on"

    @property
    def lives(self) -> bool:
        return self.mains and self.kernel and self.on


class Scene:
    """Two nodes, and a run that is about to ask for n1's cord."""

    def __init__(self, desk: OperatorInbox) -> None:
        self.desk = desk
        self.clock = state(ManualClock(0), connected=self._connected)
        self.n1, self.n2 = self._machines = Machine("n1", 9, self.clock), Machine("n2", 10, self.clock)
        cluster = dict(membership=self._membership, manager=manager(on=["n2"], nodes={}, lrms={}))
        self.site = fake_site(clock=self.clock, nodes=[self.n1.node, self.n2.node], cluster=cluster)
        self.written: list[tuple[str, dict[str, Any]]] = []
        self.observer = self.fresh()

    def _connected(self, pending: Mapping[int, int], until: int) -> dict[int, Decided]:
        lives = {one.port for one in self._machines if one.lives}
        found = {number: Decided(self.clock.now().mono, True) for number, port in pending.items() if port in lives}
        if not found:
            self.clock.sleep_until(until)
        return found

    def _membership(self) -> Membership:
        asked = Exchange(self.clock.now(), self.clock.now(), "n2")
        return Membership("c", True, {one.node.name: one.lives for one in self._machines}, asked)

    def fresh(self) -> Observer:
        """Another process that looks, such as a healer."""
        return Observer(self.site, lambda *line: self.written.append(line), contact=Contact(self.desk))

    def at(self, second: int, act: Callable[[], object]) -> None:
        self.clock.events[second] = act

    def says(self, step: str, word: Any = "done") -> Callable[[], object]:
        return lambda: self.desk.say(step, word, "jdoe")

    def asked(self) -> list[str]:
        return [data["step"] for kind, data in self.written if kind == "ask"]

    def pulled(self) -> None:
        """The mains of n1 are gone."""
        self.n1.mains = False


@pytest.fixture
def scene(tmp_path: Path) -> Scene:
    """A desk in a directory of its own."""
    return Scene(OperatorInbox("0a1b2c3d", {"PVEHA_STATE": str(tmp_path)}))


def test_somebody_must_be_there_first(scene: Scene) -> None:
    """Nobody named, and nobody answering, are refusals; ready, it goes on."""
    scene.at(3, scene.says(READY))
    CORD.summon(scene.observer)
    assert scene.asked() == [READY]
    with pytest.raises(PreflightRefused, match=r"J\. Doe gave no answer in 60 s"):
        CORD.summon(scene.observer)
    scene.n1.node.operator = None
    with pytest.raises(PreflightRefused, match=r"no operator can pull the power cable of n1; add nodes\.n1\.operator"):
        CORD.summon(scene.observer)


def test_what_is_dead_already_is_not_pulled(scene: Scene) -> None:
    """A silent node, and a BMC that does not say on, prove nothing by being silent afterwards."""
    CORD.preflight(scene.observer)
    scene.n1.kernel = False
    with pytest.raises(PreflightRefused, match="n1 is silent already"):
        CORD.preflight(scene.observer)
    scene.n1.kernel = True
    silent = Unreachable("the BMC gave no answer")
    state(scene.n1.node.bmc, power_state=silent, fresh_power_state=silent)
    with pytest.raises(PreflightRefused, match="the BMC of n1 must say that the chassis is on, and is silent"):
        CORD.preflight(scene.observer)


def test_the_cut_is_bounded_by_what_was_seen(scene: Scene) -> None:
    """Seen dead before anybody says so it goes on; the moment lies behind the last sign of life."""
    CORD.preflight(scene.observer)
    scene.at(20, scene.pulled)
    scene.at(50, scene.says(PULL))
    CORD.inject(scene.observer)
    assert scene.clock.now().mono < 30 * SECOND
    answer = CORD.took_effect(scene.observer)
    assert answer.verdict == "yes"
    assert answer.bounds is not None
    low, high = answer.bounds
    assert 18 * SECOND <= low <= 20 * SECOND <= high <= 26 * SECOND
    assert not scene.observer.questions.asked(PULL)


def test_an_answer_after_the_deed_is_on_record(scene: Scene) -> None:
    """Nobody waits for it any more; the next look hears it, and says when."""
    scene.at(20, scene.pulled)
    CORD.inject(scene.observer)
    scene.at(40, scene.says(PULL))
    for _ in range(3):
        scene.clock.sleep(10)
        scene.observer.look()
    (answer,) = [data for kind, data in scene.written if kind == "answer"]
    assert answer["step"] == PULL
    assert answer["low"] <= 40 * SECOND <= answer["high"] <= answer["low"] + 11 * SECOND


def test_said_and_not_done_is_no_effect(scene: Scene) -> None:
    """The word is heard, and does not count: it lives."""
    scene.at(20, scene.says(PULL))
    CORD.inject(scene.observer)
    answer = CORD.took_effect(scene.observer)
    assert (answer.verdict, "is one of its power cables still in?" in answer.saw) == ("no", True)


def test_a_bmc_that_lives_on_is_no_loss_of_the_mains(scene: Scene) -> None:
    """The machine is silent and its BMC is not: switched off, perhaps, but not without power."""
    scene.n1.bmc_elsewhere = True
    scene.at(20, scene.pulled)
    scene.at(30, scene.says(PULL))
    CORD.inject(scene.observer)
    answer = CORD.took_effect(scene.observer)
    assert answer.verdict == "no"
    assert "the BMC of n1 still responds (chassis on)" in answer.saw


@pytest.mark.parametrize(
    ("word", "why"), [("refuse", "jdoe refuses to pull the power cable of n1"), (None, "nor answered")]
)
def test_who_does_not_pull_breaks_nothing(scene: Scene, word: str | None, why: str) -> None:
    """Refused, or neither done nor answered in their time: nothing is known to be broken."""
    if word is not None:
        scene.at(20, scene.says(PULL, word))
    with pytest.raises(PreflightRefused, match=why):
        CORD.inject(scene.observer)
    assert scene.clock.now().mono <= 62 * SECOND


def harm(view: View) -> None:
    """What the sentinel does when n2 is lost."""
    if view.membership is not None and not view.membership.online["n2"]:
        raise HarmSeen("n2 was lost too")


@pytest.mark.parametrize(
    ("bmc_elsewhere", "with_n1", "error"),
    [(False, False, WrongMachine), (True, False, HarmSeen), (False, True, HarmSeen)],
)
def test_the_wrong_cord_is_told_from_harm(
    scene: Scene, bmc_elsewhere: bool, with_n1: bool, error: type[Exception]
) -> None:
    """Another node without power while n1 lives is a hand's doing; with its BMC alive, or n1 gone too, it is not."""
    CORD.preflight(scene.observer)
    scene.observer.add_listener(harm)
    scene.n2.bmc_elsewhere = bmc_elsewhere

    def strike() -> None:
        scene.n2.mains = False
        scene.n1.mains = not with_n1

    scene.at(20, strike)
    with pytest.raises(error) as caught:
        CORD.inject(scene.observer)
    if isinstance(caught.value, WrongMachine):
        assert caught.value.nodes == {"n2"}
        CORD.heal(scene.observer)
        assert scene.asked()[-1] == f"{PLUG}-n2"
        assert CORD.healed(scene.observer).saw == "n2 has no power either: plug its power cables in again"
        scene.n2.mains = True
        scene.says(PULL)()
        scene.says(PLUG)()
        assert CORD.healed(scene.observer).verdict == "yes"


def test_a_node_that_was_silent_before_is_no_hands_doing(scene: Scene) -> None:
    """Another fault's victim is neither the wrong machine, nor asked for, nor waited for."""
    scene.n2.mains = False
    fault = replace(CORD, silent=("n2",))
    scene.observer.questions.put(PULL, "pull", RackOperator("J. Doe", "", 60.0), 60.0)
    scene.says(PULL, "refuse")()
    fault.heal(scene.observer)
    assert scene.asked() == [PULL]
    assert fault.healed(scene.observer).verdict == "yes"
    assert CORD.healed(scene.observer).verdict == "no"


def test_seen_dead_and_back_nobody_has_to_say_so(scene: Scene) -> None:
    """The healer asks once, sees power, and is content; a node that stays off is switched on at its BMC."""
    CORD.preflight(scene.observer)
    scene.at(20, scene.pulled)
    CORD.inject(scene.observer)
    CORD.took_effect(scene.observer)
    healer = scene.fresh()
    for _ in range(2):
        with pytest.raises(Unreachable):
            CORD.heal(healer)
    assert scene.asked() == [PULL, PLUG]
    scene.n1.mains = True
    scene.n1.on = False
    assert CORD.healed(healer).verdict == "no"
    CORD.heal(healer)
    assert scene.n1.on
    assert CORD.healed(healer).verdict == "yes"


def test_who_was_asked_to_pull_is_not_left_on_the_way(scene: Scene) -> None:
    """Killed while somebody walks: the node lives, and yet a person must say that its cables are in and stay in."""
    scene.observer.questions.put(PULL, "pull", RackOperator("J. Doe", "", 60.0), 60.0)
    healer = scene.fresh()
    CORD.heal(healer)
    assert scene.asked()[-1] == PLUG
    answer = CORD.healed(healer)
    assert (answer.verdict, "no operator has said that all its power cables are in" in answer.saw) == ("no", True)
    scene.says(PLUG, "refuse")()
    assert CORD.healed(healer).verdict == "no"
    again = scene.fresh()
    CORD.heal(again)  # typed once more, it is asked once more
    scene.says(PLUG)()
    assert CORD.healed(again).verdict == "yes"


@pytest.mark.parametrize("asked", [False, True])
def test_nobody_is_troubled_for_nothing(scene: Scene, asked: bool) -> None:
    """Where nobody was asked to pull, or they refused, and the node lives, healing asks nobody."""
    if asked:
        scene.observer.questions.put(PULL, "pull", RackOperator("J. Doe", "", 60.0), 60.0)
        scene.says(PULL, "refuse")()
    healer = scene.fresh()
    before = scene.asked()
    CORD.heal(healer)
    assert scene.asked() == before
    assert CORD.healed(healer).verdict == "yes"

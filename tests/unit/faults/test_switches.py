"""A switch taken off by hand: what the nodes see decides, not what is said; and nobody is left on the way to do it."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import PreflightRefused, Unreachable
from pytest_pveha.faults.switches import SwitchPulled
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.node import Node, SshAddresses
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.logbook.operator_questions import OperatorInbox
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.questions import Contact
from tests.support.fake_site import ManualClock, fake, fake_node, fake_site, printed, state

PULLED = SwitchPulled("sw-ring", "switch-pulled-1", ("n1", "n2"), (0,), (1,), device=False)
READY, TAKE, BACK = (f"switch-pulled-1-{word}" for word in ("ready", "take", "back"))


class Scene:
    """Two nodes with two corosync links, and a run that is about to have a switch pulled."""

    def __init__(self, desk: OperatorInbox) -> None:
        self.desk = desk
        self.clock = ManualClock(0)
        self.links = {0: True, 1: True}
        self.device = True
        self.mute = False
        self.operators = {"sw-ring": RackOperator("J. Doe", "", 60.0)}
        self.site = fake_site(
            clock=self.clock,
            nodes=[self._node(1, 2), self._node(2, 1)],
            cluster=dict(link_addresses={f"n{node}": {0: f"10.0.0.{node}", 1: f"10.1.0.{node}"} for node in (1, 2)}),
            layout=Layout(switches={"corosync0": ("sw-ring",), "guest": ("sw-ring",)}, cidrs={"guest": "10.3.0.0/24"}),
            switch_operators=self.operators,
        )
        self.written: list[tuple[str, dict[str, Any]]] = []
        self.observer = self.fresh()

    def _node(self, own: int, other: int) -> Node:
        def qdevice_tool(*words: str) -> str:
            assert "corosync-qdevice-tool" in words
            return f"State:\t\t\t{'Connected' if self.device else 'Connect failed'}\n"

        def cfgtool() -> CommandResult:
            if self.mute:
                raise Unreachable("no answer")
            lines = []
            for link, up in self.links.items():
                lines += [f"LINK ID {link} udp", f"        nodeid:          {own}:  localhost"]
                lines += [f"        nodeid:          {other}:  {'connected' if up else 'disconnected'}"]
            return printed("\n".join(lines))

        return fake_node(
            f"n{own}", ssh=cfgtool, command=qdevice_tool, way=SshAddresses("10.9.0.200", "10.9.0.1"), room="a"
        )

    def fresh(self) -> Observer:
        """Return the observer of another process, such as a healer."""
        return Observer(self.site, lambda *line: self.written.append(line), contact=Contact(self.desk))

    def link(self, number: int, up: bool) -> Callable[[], object]:
        return lambda: self.links.update({number: up})

    def says(self, step: str, word: Any = "done") -> Callable[[], object]:
        return lambda: self.desk.say(step, word, "jdoe")

    def asked(self) -> list[str]:
        return [data["step"] for kind, data in self.written if kind == "ask"]


@pytest.fixture
def scene(tmp_path: Path) -> Scene:
    """A desk in a directory of its own."""
    return Scene(OperatorInbox("0a1b2c3d", {"PVEHA_STATE": str(tmp_path)}))


def test_somebody_must_be_there_first(scene: Scene) -> None:
    """Nobody named, and nobody answering, are refusals; ready, it goes on, and the site was looked at meanwhile."""
    scene.clock.events[8] = scene.says(READY)
    PULLED.summon(scene.observer)
    assert scene.asked() == [READY]
    assert any(kind == "seen" and data["what"] == "quorate" for kind, data in scene.written)
    with pytest.raises(PreflightRefused, match=r"J\. Doe gave no answer in 60 s"):
        PULLED.summon(scene.observer)
    scene.operators.clear()
    with pytest.raises(
        PreflightRefused, match=r"no operator can take switch sw-ring off .* add switches\.sw-ring\.operator"
    ):
        PULLED.summon(scene.observer)


@pytest.mark.parametrize(
    ("at", "told"),
    [
        ("10.0.0.1", "we reach n1 at 10.0.0.1, which is link 0, over switch sw-ring alone"),
        ("10.3.0.1", "we reach n1 at 10.3.0.1, which is guest, over switch sw-ring alone"),
        ("", "over which switch we reach n1 cannot be told: no answer"),
    ],
)
def test_our_own_way_does_not_go_over_it(scene: Scene, at: str, told: str) -> None:
    """Who would lose sight of a node with the switch asks nobody to touch it."""
    PULLED.preflight(scene.observer)
    state(scene.site.nodes["n1"], way=SshAddresses("10.9.0.200", at) if at else Unreachable("no answer"))
    with pytest.raises(PreflightRefused, match=told):
        PULLED.preflight(scene.observer)


def test_a_bmc_that_is_silent_already_refuses(scene: Scene) -> None:
    """A BMC that is silent before the fault can't show that the switch is back."""
    scene.site.nodes["n2"].bmc = fake(Bmc, fresh_power_state=Unreachable("no answer"))
    PULLED.preflight(scene.observer)
    with pytest.raises(PreflightRefused, match="the BMC of n2, behind switch sw-ring, is silent already"):
        replace(PULLED, bmcs=("n2",)).preflight(scene.observer)


def test_the_loss_is_bounded_by_what_was_seen(scene: Scene) -> None:
    """Seen off before anybody says so it goes on; the moment lies behind the last sight of its link."""
    scene.clock.events |= {20: scene.link(0, up=False), 50: scene.says(TAKE)}
    PULLED.inject(scene.observer)
    assert scene.clock.now().mono < 30 * SECOND
    answer = PULLED.took_effect(scene.observer)
    assert (answer.verdict, answer.saw) == ("yes", "link 0 of n1, n2 is down, as without sw-ring")
    assert answer.bounds is not None
    assert 14 * SECOND <= answer.bounds[0] <= 20 * SECOND <= answer.bounds[1] <= 26 * SECOND
    assert not scene.observer.questions.asked(TAKE)


@pytest.mark.parametrize(("instead", "hint"), [(False, "connected"), (True, "link 1 is down instead: is it the wrong")])
def test_said_and_not_done_is_no_effect(scene: Scene, instead: bool, hint: str) -> None:
    """The word is heard, and does not count; another switch is told, and is to be put back, too."""
    scene.clock.events |= {10: scene.link(1, up=not instead), 20: scene.says(TAKE)}
    PULLED.inject(scene.observer)
    answer = PULLED.took_effect(scene.observer)
    assert (answer.verdict, hint in answer.saw) == ("no", True)
    PULLED.heal(scene.observer)
    assert scene.asked() == [TAKE, BACK]
    healed = PULLED.healed(scene.observer)
    assert (healed.verdict, "link 1" in healed.saw) == ("no", instead)
    scene.link(1, up=True)()
    saw = PULLED.healed(scene.observer).saw
    assert saw == "no operator has said that switch sw-ring is on the network and stays there"
    scene.says(BACK)()
    assert PULLED.healed(scene.observer).verdict == "yes"


@pytest.mark.parametrize(
    ("word", "why"), [("refuse", "jdoe refuses to take switch sw-ring off"), (None, "nor answered")]
)
def test_who_does_not_do_it_breaks_nothing(scene: Scene, word: str | None, why: str) -> None:
    """Refused, or neither done nor answered in their time: nothing is known to be broken."""
    if word is not None:
        scene.clock.events[20] = scene.says(TAKE, word)
    with pytest.raises(PreflightRefused, match=why):
        PULLED.inject(scene.observer)
    assert scene.clock.now().mono <= 66 * SECOND


def test_seen_off_and_back_nobody_has_to_say_so(scene: Scene) -> None:
    """The healer asks once, sees every link, and is content; while a node is silent it cannot tell."""
    scene.clock.events[20] = scene.link(0, up=False)
    PULLED.inject(scene.observer)
    PULLED.took_effect(scene.observer)
    healer = scene.fresh()
    for _ in range(2):
        PULLED.heal(healer)
    assert scene.asked() == [TAKE, BACK]
    assert PULLED.healed(healer).saw == "n1 calls link 0 to node 2 disconnected"
    scene.mute = True
    assert PULLED.healed(healer).verdict == "cant_tell"
    scene.mute = False
    scene.link(0, up=True)()
    assert PULLED.healed(healer).verdict == "yes"


def test_who_was_asked_is_not_left_on_the_way(scene: Scene) -> None:
    """Killed while somebody walks: all is there, and yet a person must say that it stays so."""
    scene.observer.questions.put(TAKE, "take it", RackOperator("J. Doe", "", 60.0), 60.0)
    healer = scene.fresh()
    PULLED.heal(healer)
    assert scene.asked()[-1] == BACK
    assert PULLED.healed(healer).verdict == "no"
    scene.says(BACK)()
    assert PULLED.healed(healer).verdict == "yes"


@pytest.mark.parametrize("asked", [False, True])
def test_nobody_is_troubled_for_nothing(scene: Scene, asked: bool) -> None:
    """Where nobody was asked to take it off, or they refused, and all is there, healing asks nobody."""
    if asked:
        scene.observer.questions.put(TAKE, "take it", RackOperator("J. Doe", "", 60.0), 60.0)
        scene.says(TAKE, "refuse")()
    healer = scene.fresh()
    before = scene.asked()
    PULLED.heal(healer)
    assert scene.asked() == before
    assert PULLED.healed(healer).verdict == "yes"


def test_the_quorum_devices_switch(scene: Scene) -> None:
    """With the device behind it, it is off when nobody is connected any more, and back when everybody is."""
    fault = replace(PULLED, links=(), others=(0, 1), device=True)
    assert fault.reach.quorum.device
    fault.preflight(scene.observer)
    assert fault.took_effect(scene.observer).saw == "n1 is still connected to the quorum device"
    scene.device = False
    assert fault.took_effect(scene.observer).saw == "the quorum device of n1, n2 is down, as without sw-ring"
    assert fault.healed(scene.observer).saw == "n1 is not connected to the quorum device"
    scene.device = True
    assert fault.healed(scene.observer).verdict == "yes"

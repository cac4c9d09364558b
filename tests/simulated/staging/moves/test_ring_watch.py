"""A migration that disturbs corosync is reported, and no further guest leaves its node."""

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.staging.moves.ring_watch import RingWatch, await_calm, shared_link
from tests.simulated.staging.moves.night_kit import HOME, TEST_GUEST, Night, guest
from tests.support.provision_kit import Played

LATE = "  [TOTEM ] Token has not been received in 2343 ms"
DOWN = "  [KNET  ] link: host: 2 link: 0 is down"
UP = "  [KNET  ] rx: host: 2 link: 0 is up"
FORMED = "  [TOTEM ] A new membership (1.2a) was formed. Members"
RESENT = "  [TOTEM ] Retransmit List: 1a"


def log(played: Played, text: str) -> None:
    Site(played.world).log(played.world.nodes["pve1"], "corosync", text)


@pytest.mark.parametrize(
    ("text", "nodes"), [(LATE, ["pve1"]), (DOWN, ["pve1"]), (FORMED, ["pve1"]), (UP, []), (RESENT, [])]
)
def test_only_new_complaints_count(text: str, nodes: list[str]) -> None:
    played = Played()
    played.gate.play(60)
    log(played, LATE)
    played.gate.play(5)
    ring = RingWatch(played.observer)
    played.gate.play(5)
    log(played, text)
    assert [finding.subject for finding in ring.findings()] == nodes


def test_a_lost_node_explains_the_lines() -> None:
    played = Played()
    ring = RingWatch(played.observer)
    Site(played.world).power_off(played.world.nodes["pve3"])
    played.gate.play(20)
    log(played, DOWN)
    assert ring.findings() == []


@pytest.mark.slow
@pytest.mark.parametrize(("text", "may_move"), [(LATE, False), (DOWN, True)])
def test_only_an_unsteady_ring_bars_the_way_home(text: str, may_move: bool) -> None:
    played = Played()
    log(played, text)
    Site(played.world).every(20, lambda: log(played, text))
    played.world.points.tell("started")
    assert (await_calm(played.observer) == "") is may_move


@pytest.mark.parametrize(("links", "lines"), [(1, 1), (2, 0)])
def test_the_plan_names_a_shared_link(links: int, lines: int) -> None:
    evacuation = Evacuation(HOME, {"vm:110": "pve1"})
    assert len(list(shared_link(Played(links=links).observer, [evacuation]))) == lines


@pytest.mark.slow
def test_no_guest_follows_and_the_first_returns() -> None:
    night = Night(guest(110), guest(111))
    night.on_arrival(lambda one, node: one.vmid != TEST_GUEST and node != HOME and log(night.played, LATE))
    for node in (HOME, "pve1"):
        with pytest.raises(PreflightRefused):
            night.stage.empty(node)
    assert night.harm == [("corosync-shaken-by-moves", "pve1")]
    assert (night.told("guest_migrated"), night.where(110), night.end()) == ([110, 110], HOME, [])

"""Page one of a cluster without HA guests promises only what was measured."""

import pytest

from pytest_pveha.judge.stored_come_back import ComeBack
from pytest_pveha.logbook.kinds import RecoveryTimes, Timed
from pytest_pveha.observe.failover.memory import room_despite_a_loss, room_on_each_node
from pytest_pveha.results.report.without_ha_guests import HandOver

GIB = 2**30


@pytest.mark.parametrize(("rto", "left"), [(480, "2 min 1 s"), (359, "no time"), (200, "no time")])
def test_a_boot_gets_what_the_slowest_failover_leaves(rto: float, left: str) -> None:
    failovers = {RecoveryTimes.MASTER: Timed(high=240.2), RecoveryTimes.OTHER: Timed(high=140.0)}
    sentences = HandOver(rto=rto).times(failovers, "HA restarts a guest")
    assert ("within 5 min 59 s." in sentences, f"leaves {left} for" in sentences) == (True, True)


@pytest.mark.parametrize(("totals", "room"), [([100, 100, 100], 160), ([100, 100, 50], 70), ([100, 100], 80)])
def test_the_smallest_node_limits_the_memory_of_evenly_spread_guests(totals: list[int], room: int) -> None:
    memory = {f"pve{number}": (total * GIB, 10 * GIB) for number, total in enumerate(totals)}
    assert room_despite_a_loss(memory) == room * GIB


def test_the_promised_memory_holds_if_one_node_gets_all_guests_of_another() -> None:
    memory = {"pve1": (100 * GIB, 10 * GIB), "pve2": (100 * GIB, 10 * GIB), "pve3": (50 * GIB, 5 * GIB)}
    assert room_on_each_node(memory) == 20 * GIB


def test_only_a_network_that_passed_in_its_newest_trial_is_promised() -> None:
    older = ComeBack(networks={"dmz": "passed", "office": "unknown"})
    found = HandOver.of([older, ComeBack(networks={"dmz": "unknown", "office": "passed"}), ComeBack(), None])
    assert found.room == "Frames pass between all nodes in office."
    assert next(found.limits()) == "The network trial hasn't proven dmz."
    assert next(HandOver().limits()) == "We tried none of the guests' networks."

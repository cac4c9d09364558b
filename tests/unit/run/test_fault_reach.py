"""A plan asks the interlock about the same losses as the run."""

import pytest

from pytest_pveha.faults.ceph import CephNetworkCut
from pytest_pveha.run.plan import PlacedGuest, PlanScene
from pytest_pveha.run.planning.fault_reach import ways
from pytest_pveha.scenario.destructive_marker import Declared
from tests.unit.run.selection.stand_ins import stand_in


@pytest.mark.parametrize(
    ("network", "only_one", "down", "mons"),
    [
        ("public", False, {"vm:101", "vm:102"}, {"pve1"}),
        ("cluster", True, {"vm:101", "vm:102"}, {"pve1"}),
        ("cluster", False, set(), set()),
    ],
)
def test_a_cut_of_cephs_public_network_reaches_the_mon_and_guests_without_ha(network, only_one, down, mons):
    guests = (
        PlacedGuest("vm:101", "shop", "pve1", ha=True),
        PlacedGuest("vm:102", "build", "pve1", ha=False),
        PlacedGuest("vm:103", "wiki", "pve2", ha=True),
    )
    scene = PlanScene("prod1", ("pve1", "pve2"), guests, connected=True, one_ceph_network=only_one)
    test = stand_in(Declared(breaks=(CephNetworkCut.kind,)), {"network": network})
    ((reach,),) = ways(test, ["pve1"], scene, lambda node: [0])
    assert (reach.guests.down, reach.ceph.mons) == (down, mons)


@pytest.mark.parametrize("lost", [[{"a1", "a2"}], [{"a1", "a2"}, {"b1", "b2"}]])
def test_rooms_among_which_the_run_chooses_are_not_lost_together(lost):
    rooms = [["a1", "a2"], ["b1", "b2"], ["tiebreaker"]]
    scene = PlanScene("prod1", ("a1", "a2", "b1", "b2", "tiebreaker"), (), connected=True)
    test = stand_in(Declared(breaks=("room-power-cut",)), {"room": "room-with-master"}, by_operator=False)
    possible = ways(test, sorted(set().union(*lost)), scene, lambda node: [], rooms)
    assert [reach.nodes for (reach,) in possible] == lost

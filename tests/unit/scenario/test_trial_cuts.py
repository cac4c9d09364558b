"""The trial of a cut never puts more nodes at risk than the cut."""

import pytest

from pytest_pveha.faults.fault import QuorumLoss, Reach
from pytest_pveha.handles.cluster.corosync import Ring
from pytest_pveha.scenario.injection import is_tried_first

USUAL = Ring(4.95, device=False)
SLOW = Ring(17.7, device=False)
"""With a token timeout of 17.7 s, a cut of 25 s stalled five nodes of corosync 3.1.7 for 54 s."""


@pytest.mark.parametrize(
    ("reach", "ring", "tried"),
    [
        (Reach(frozenset("a")), USUAL, False),
        (Reach(frozenset("ab")), USUAL, True),
        (Reach(frozenset("ab")), Ring(13.4), True),
        (Reach(frozenset("ab")), Ring(15.5), False),
        (Reach(frozenset("ab")), SLOW, False),
        (Reach(frozenset("abcde")), SLOW, True),
        (Reach(frozenset("abc"), quorum=QuorumLoss(intended=True)), SLOW, True),
    ],
)
def test_which_cuts_of_five_nodes_are_tried(reach, ring, tried):
    assert is_tried_first(reach, ring, 5) is tried

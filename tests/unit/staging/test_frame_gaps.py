"""What the gaps between frames say about a bond's member: only evidence passes it, and only evidence fails it."""

import pytest

from pytest_pveha.handles.guests.guest_devices import NicLink
from pytest_pveha.staging.trials.frame_gaps import Gaps, Turn, judge
from pytest_pveha.staging.trials.networks import GuestNetwork, Port

NETWORK = GuestNetwork(NicLink("vmbr0", 20), 9000, {}, {node: Port(node, 9000) for node in "ABC"})
PAIRS = ("A B", "B A", "A C", "C A")
"""Receiver and sender. A is the node whose members take turns."""
HEARD = "".join(f"heard {pair} 9000\n" for pair in PAIRS)


def gaps(seconds=5.2, pairs=PAIRS, sizes=(64, 9000), state="over", number=0):
    return "".join(f"gap {pair} {size} {number} {seconds} {state}\n" for pair in pairs for size in sizes)


def turn(after="", before="", *, heard=HEARD, lacp=False):
    return Turn(Gaps.of([heard, before]), Gaps.of([heard, after]), 5.0, switch_chooses=lacp)


def outcome_of_second(*turns, first=None):
    _, second = judge(NETWORK, "A", {"eno3": first or [turn()], "eno4": turns})
    return second.outcome


@pytest.mark.parametrize(
    ("seen", "outcome"),
    [
        (turn(), "passed"),
        (turn(gaps(4.5)), "passed"),
        (turn(gaps(4.95)), "failed"),
        (turn(gaps(state="open")), "failed"),
        (turn(gaps(pairs=("A B", "B A"))), "passed"),
        (turn(gaps(pairs=("A B", "C A"))), "failed"),
        (turn(gaps(), before=gaps()), "passed"),
        (turn(gaps() + gaps(number=1), before=gaps()), "failed"),
        (turn(gaps(9), before=gaps(state="open")), "unknown"),
        (turn(heard=""), "unknown"),
        (turn(heard=HEARD.replace("9000", "64")), "unknown"),
        (turn(gaps() + "stalls 1\n"), "unknown"),
        (turn(gaps(pairs=("A B", "A C"))), "failed"),
        (turn(gaps(pairs=("A B", "A C")), lacp=True), "unknown"),
        (turn(gaps(pairs=("B A", "C A")), lacp=True), "failed"),
    ],
    ids=[
        "no gap",
        "a slow failover",
        "a gap as long as its time",
        "a gap that hasn't ended",
        "one peer is enough",
        "no peer in both directions",
        "an earlier member's gap",
        "a further gap",
        "silent before",
        "never heard",
        "no full frames before",
        "a guest was held up",
        "active-backup receives nothing",
        "the switch keeps to a member that is down",
        "LACP sends nothing",
    ],
)
def test_a_member_is_judged_by_the_gaps_of_its_own_turns(seen, outcome):
    assert outcome_of_second(seen, seen) == outcome


def test_lost_full_frames_name_the_mtu():
    lossy = turn(gaps(sizes=(9000,)))
    _, result = judge(NETWORK, "A", {"eno3": [turn()], "eno4": [lossy, lossy]})
    assert (result.outcome, result.subject, result.member) == ("failed", "vmbr0 VLAN 20 at its MTU of 9000", "eno4")


def test_a_loss_that_is_not_repeated_fails_nothing():
    assert outcome_of_second(turn(gaps()), turn()) == "passed"
    assert outcome_of_second(turn(gaps())) == "unknown"
    assert outcome_of_second(turn(gaps() + "stalls 1\n"), turn(gaps())) == "unknown"


def test_no_member_fails_if_none_carries_alone():
    twice = [turn(gaps())] * 2
    assert outcome_of_second(*twice, first=twice) == "unknown"

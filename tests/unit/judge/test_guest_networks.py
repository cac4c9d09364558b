"""If a fault may cut a guest's networks, its downtime needs evidence that crossed each of them."""

from typing import Any

import pytest

from pytest_pveha.judge.claims import ClaimVerdict, evaluate
from pytest_pveha.judge.guest_outages import probed_outages
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import ClaimLine
from pytest_pveha.terms.placement import seen_name
from tests.support.journal_builder import TEST, Entry, accepted_run, changed, ns, samples, seen
from tests.unit.judge.test_timing_probes import SID, facts, probed

NEIGHBOUR = "vm:102"


def network(vlan: int, *outage: float, answer: str = "bad", since: float = -30, **changes: Any) -> list[Entry]:
    """A VLAN of the guest that its neighbour's address shows to work, except between these two moments."""
    probe = f"network:pve2:vmbr0.{vlan}"
    line = {"node": "pve2", "network": f"vmbr0 VLAN {vlan}", "guests": [SID, NEIGHBOUR], "size": 1500}
    line |= {"probe": probe, "witnesses": [NEIGHBOUR]} | changes
    if not line["probe"]:
        return [Entry("network", line, TEST)]
    streaks = [("good", since, 900.0)]
    if outage:
        begin, end = outage
        streaks = [("good", since, begin - 0.1), (answer, begin, end), ("good", end + 0.1, 900)]
    watch = Entry("watch", {"probe": probe, "subject": probe, "what": "network", "period_ms": 4000}, TEST)
    return [Entry("network", line, TEST), watch, *(samples(probe, *streak, subject=probe) for streak in streaks)]


def judged(test: TestFacts) -> ClaimVerdict:
    test.claimed_until = ns(800)
    return evaluate(test, ClaimLine(measure="downtime", subject=SID, op="at_most", objective=5, unit="s"))


def beside_its_agent(*entries: Entry) -> ClaimVerdict:
    return judged(facts(*probed("agent"), *entries))


def codes(result: ClaimVerdict) -> tuple[str, list[str]]:
    return result.verdict, [finding.code for finding in result.findings]


def test_a_guest_is_down_while_one_of_its_networks_is() -> None:
    test = facts(*probed("agent"), *network(10), *network(20, 10, 40))
    result = judged(test)
    assert codes(result) == ("rejected", ["downtime"])
    assert result.measured is not None
    assert result.measured.value == pytest.approx(30, abs=1)
    assert "vmbr0 VLAN 20" in result.findings[0].details
    assert [outage.observed for outage in probed_outages(test, SID)] == ["network"]


@pytest.mark.parametrize("since", [-30, 100])
def test_networks_that_respond_throughout_pass(since: float) -> None:
    """A network that only a later fault may cut is watched from then on."""
    assert codes(beside_its_agent(*network(10), *network(20, since=since))) == ("accepted", [])


@pytest.mark.parametrize("kind", ["agent", "tcp"])
def test_each_network_needs_a_probe_of_its_own(kind: str) -> None:
    result = judged(facts(*probed(kind), *network(10), *network(20, probe="")))
    assert codes(result) == ("inconclusive", ["network-not-watched"])
    assert result.findings[0].fields["network"] == "vmbr0 VLAN 20"


def test_an_outage_that_was_seen_fails_despite_an_unwatched_network() -> None:
    assert codes(beside_its_agent(*network(10, 10, 40), *network(20, probe=""))) == ("rejected", ["downtime"])


def test_the_networks_of_other_guests_do_not_count() -> None:
    others = [*network(10, 10, 40, guests=[NEIGHBOUR]), *network(20, probe="", guests=[NEIGHBOUR])]
    assert codes(beside_its_agent(*others)) == ("accepted", [])


def test_a_time_in_which_no_node_could_ping_proves_nothing() -> None:
    assert beside_its_agent(*network(10, 10, 40, answer="unknown")).verdict == "inconclusive"


def test_a_witness_that_was_stopped_blames_no_network() -> None:
    stopped = seen(seen_name("runs", NEIGHBOUR, "pve2"), "running", "gone", 9, 11)
    assert codes(beside_its_agent(*network(10, 10, 40), stopped)) == ("inconclusive", ["network-witness-disturbed"])


def test_a_witness_that_has_left_the_node_proves_no_network() -> None:
    arrived = seen(seen_name("runs", NEIGHBOUR, "pve3"), "gone", "running", -5, -4)
    assert codes(beside_its_agent(*network(10), arrived)) == ("inconclusive", ["network-witness-disturbed"])


def test_what_happens_to_a_witness_after_the_claims_changes_nothing() -> None:
    arrived = seen(seen_name("runs", NEIGHBOUR, "pve3"), "gone", "running", 850, 851)
    assert codes(beside_its_agent(*network(10), arrived)) == ("accepted", [])


def test_a_node_that_another_fault_takes_down_has_no_network_to_watch() -> None:
    run = changed(accepted_run(), "fault.plan", params={"node": "pve2"})
    assert judged(facts(*probed("agent"), *network(10, 10, 400), run=run)).verdict == "accepted"

"""Time in which we couldn't ask a guest widens the bounds. It never raises the lower one, and never passes."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.judge import classic, one_test
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measures.downtimes import judge_downtime
from pytest_pveha.judge.measures.durations import judge_recovery_time
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.terms.levels import Levels
from tests.support.journal_builder import (
    HOME,
    SCENE,
    TEST,
    Entry,
    accepted_run,
    chained,
    changed,
    ns,
    runs,
    samples,
    seen,
)

VICTIM = "tcp:vm:101"
BYSTANDER = "tcp:vm:102"
END = 900


def probed(probe: str, *silences: tuple[float, float], saw: str = "no answer") -> list[Entry]:
    """A probe that gets good answers except between these moments. A silence until ``END`` has no end."""
    kind, _, sid = probe.partition(":")
    subject, what = (probe, "tcp") if kind == "node" else (sid, kind)
    entries = [Entry("watch", {"probe": probe, "subject": subject, "what": what, "period_ms": 1000}, TEST)]
    since = -30.0
    for begin, end in silences:
        entries += [samples(probe, "good", since, begin - 0.1, subject=subject)]
        entries += [samples(probe, "bad", begin, end, subject=subject, saw=saw)]
        since = end + 0.1
    return entries + ([samples(probe, "good", since, END, subject=subject)] if since < END else [])


def facts(*entries: Entry) -> TestFacts:
    """The builder's power cut of pve1 with these probes. vm:102 runs on pve2."""
    guests = {"vm:101": HOME, "vm:102": {**HOME, "was": "running@pve2"}}
    run = changed(accepted_run(), "scene", **{**SCENE, "guests": guests})
    kept = [entry for entry in run if entry.data.get("probe") != VICTIM]
    test = gather(chained([*kept, *entries])).tests[TEST]
    test.faults[0].healed_at, test.claimed_at, test.claimed_until = ns(150), ns(END), ns(END)
    return test


def unplugged(begin: float, end: float, *more: Entry, saw: str = "no answer") -> TestFacts:
    """vm:101 is down until 147 s, and nothing responds between these moments."""
    victim = [(0, max(147, end))] if begin <= 147 else [(0, 147), (begin, end)]
    nodes = [*probed("node:pve1", (0, END)), *probed("node:pve2", (begin, end), saw=saw)]
    return facts(*probed(VICTIM, *victim), *probed(BYSTANDER, (begin, end)), *nodes, *more)


def judged(test: TestFacts) -> JudgedTest:
    return one_test.judged(test, RULES, Levels())


@pytest.mark.parametrize("silence", [(20, 40), (100, 600), (100, END), (200, 210), (200, 700), (200, END)], ids=str)
def test_a_lost_network_neither_passes_nor_fails_a_test(silence: tuple[float, float]) -> None:
    verdict = judged(unplugged(*silence))
    assert (verdict.verdict, verdict.findings[0].code) == ("inconclusive", "network-lost")


def test_a_single_lost_packet_changes_no_verdict() -> None:
    assert judged(unplugged(200, 201)).verdict == "accepted"


@given(begin=st.integers(1, 800), length=st.integers(1, 800))
def test_the_bounds_contain_the_truth_whenever_the_network_is_lost(begin: int, length: int) -> None:
    test = unplugged(begin, min(END, begin + length))
    for measured in (judge_downtime(test, "vm:101", {}), judge_recovery_time(test, "vm:101", {})):
        assert measured.low <= 147.1
        assert measured.high is None or measured.high >= 147
    assert judge_downtime(test, "vm:102", {}).low == 0


def test_a_guest_that_was_seen_to_be_late_is_late() -> None:
    """The network is lost only after its RTO has passed."""
    others = [*probed(BYSTANDER, (700, END)), *probed("node:pve2", (700, END))]
    assert judged(facts(*probed(VICTIM, (0, END)), *others)).verdict == "rejected"


def test_a_guest_that_the_fault_may_have_left_down_is_named() -> None:
    assert "vm:101" in judged(unplugged(100, END)).findings[0].text


def test_a_site_whose_nodes_have_all_reset_was_down() -> None:
    test = unplugged(200, 700, seen("boots/pve2", "a", "b", 190, 705))
    assert judge_downtime(test, "vm:102", {}).low == pytest.approx(500, abs=0.1)


def test_a_node_that_refuses_connections_is_within_reach() -> None:
    verdict = judged(unplugged(200, 700, saw="ECONNREFUSED"))
    assert verdict.verdict == "rejected"
    assert "bystander-outage" in {finding.code for finding in verdict.findings}


@pytest.mark.parametrize("around", [(), ((200, 201), (700, 701))], ids=["good", "bad"])
def test_a_guest_that_we_could_not_ask_for_longer_than_its_rto_may_be_late(around: tuple[tuple[int, int], ...]) -> None:
    answers = [("good", -30, 199.9), ("unknown", 201.1, 699.9), ("good", 701.1, END)]
    answers += [("bad", *span) for span in around]
    test = facts(*probed(VICTIM, (0, 147)), probed(BYSTANDER)[0], *(samples(BYSTANDER, *one) for one in answers))
    verdicts = {finding.code: finding.verdict for finding in judged(test).findings}
    assert verdicts == {"late_recoveries": "inconclusive", "bystander-unobserved": "inconclusive"}


@pytest.mark.parametrize(("until", "verdict"), [(210, "accepted"), (260, "inconclusive")])
def test_a_probe_that_made_no_attempt_sees_no_outage_and_proves_none(until: int, verdict: str) -> None:
    """The guest's port stays open meanwhile, and the gap is shorter than its RTO."""
    command = "command:vm:102"
    answers = [("good", -30, 199.9), ("unknown", 200, until), ("good", until + 0.1, END)]
    streaks = [samples(command, *answer) for answer in answers]
    test = facts(*probed(VICTIM, (0, 147)), *probed(BYSTANDER), probed(command)[0], *streaks)
    assert judged(test).verdict == verdict


@pytest.mark.parametrize(("node_is_silent", "low"), [([], 20), ([(0, END)], 140)])
def test_an_agent_is_not_down_while_its_node_runs_outside_the_cluster(
    node_is_silent: list[tuple[float, float]], low: int
) -> None:
    """The node is never reset. From 127 s on, we ask the guest's new node."""
    test = facts(*probed("agent:vm:101", (7, 147)), *probed("node:pve1", *node_is_silent))
    stays = {one.data["what"] for one in runs("vm:101", "pve1", 0)}
    test.seen = [one for one in test.seen if one.what not in stays or one.new != "gone"]
    test.runs = [one for one in test.runs if one.probe != "processes:pve1" or one.first < ns(0)]
    measured = judge_downtime(test, "vm:101", {})
    assert (measured.low, measured.high) == pytest.approx((low, 140), abs=0.5)


def test_a_reboot_has_the_time_that_users_felt() -> None:
    test = facts(*probed(VICTIM, (0, 412)))
    test.claims = [replace(test.claims[0], measure="time_after_return", params={"node": "pve1"})]
    row = replace(judged(test), scenario="reboot/clean")
    reboot = classic.results([row])[0]
    assert (reboot.claim.figure, reboot.felt.figure) == ("11.6 s", "6 min 52 s")


def test_a_guest_that_never_came_back_has_no_short_downtime() -> None:
    """HA was asked to stop it, so the measure ``downtime`` leaves that outage to people."""
    test = facts(*probed(VICTIM, (30, END)), seen("service/vm:101", "started@pve1", "request_stop@pve1", 29, 30))
    assert judge_downtime(test, "vm:101", {}).low == 0
    claim = judged(test).claims[0]
    assert (claim.censored, claim.felt) == (True, None)

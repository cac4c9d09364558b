"""A service's downtime is measured after every fault and heal, and what a probe observed is known."""

from dataclasses import replace

import pytest

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measures.downtimes import judge_downtime
from pytest_pveha.judge.measures.durations import judge_recovery_time
from pytest_pveha.judge.measures.services import judge_service_downtime
from pytest_pveha.judge.outages import observed, timing_probes
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules import RULES
from pytest_pveha.judge.tested_fault import begin_of
from pytest_pveha.judge.timeline import timelines
from pytest_pveha.judge.verdict import judge
from tests.support.journal_builder import (
    SCENE,
    TEST,
    Entry,
    accepted_run,
    chained,
    changed,
    ns,
    samples,
    task,
    task_line,
)
from tests.support.report_samples import report_html

DNS = "service:dns"
PROBE = f"tcp:{DNS}"
HEALED = 300.0


def watch(probe: str, **keys: int) -> Entry:
    kind, _, subject = probe.partition(":")
    return Entry("watch", {"probe": probe, "subject": subject, "what": kind, "period_ms": 1000, **keys}, TEST)


def probed(*outages: tuple[float, float], until: float = 900) -> list[Entry]:
    """The service answers well except between these moments."""
    entries = [watch(PROBE)]
    since = -30.0
    for begin, end in outages:
        entries += [samples(PROBE, "good", since, begin - 0.1), samples(PROBE, "bad", begin, end)]
        since = end + 0.1
    return [*entries, *([samples(PROBE, "good", since, until)] if since < until else [])]


def run(*entries: Entry) -> list[Entry]:
    """The builder's run with a service of two members, on pve1 and pve2, and an RTO of 10 s."""
    guests = {
        f"vm:11{number}": {"was": f"running@pve{number}", "ha": False, "rto": None, "stall": None} for number in (1, 2)
    }
    services = {DNS: {"members": list(guests), "needs": 1, "rto": 10}}
    lines = changed(accepted_run(), "scene", guests=SCENE["guests"] | guests, services=services)
    return [*lines[:-3], *entries, *lines[-3:]]


def facts(entries: list[Entry]) -> TestFacts:
    test = gather(chained(entries)).tests[TEST]
    for fault in test.faults:
        fault.heal_at, fault.healed_at = ns(HEALED), ns(HEALED + 60)
    return test


def results(test: TestFacts) -> list[tuple[str, list[tuple[str, str]]]]:
    claims = RULES["late_services"].check(test)
    return [(claim.verdict, [(one.code, one.level) for one in claim.findings]) for claim in claims]


@pytest.mark.parametrize(
    ("outages", "seconds", "verdict"),
    [
        ([], 0, "accepted"),
        ([(0, 4)], 4, "accepted"),
        ([(0, 12)], 12, "rejected"),
        ([(0, 9.9)], 9.9, "inconclusive"),
        ([(0, 6), (400, 407)], 7, "accepted"),
        ([(0, 4), (30, 34), (60, 64)], 12, "rejected"),
        ([(0, 4), (400, 420)], 20, "rejected"),
        ([(294, 306)], 12, "rejected"),
    ],
    ids=["none", "short", "long", "close", "there-and-back", "flapping", "long-way-back", "across-the-heal"],
)
def test_the_worst_period_counts(outages: list[tuple[float, float]], seconds: float, verdict: str) -> None:
    """Outages add up from a fault to its heal, and from there on. Each belongs to the period in which it began."""
    test = facts(run(*probed(*outages)))
    measured = judge_service_downtime(test, DNS, {})
    assert measured.high is not None
    assert seconds - 0.1 <= measured.low <= seconds <= measured.high <= seconds + 0.7
    assert [found for found, _ in results(test)] == [verdict]


def test_a_change_of_the_crm_master_before_the_probes_begin_is_no_period() -> None:
    test = facts(run(*probed((0, 4))))
    times = {"before": ns(-50), "heal_at": ns(-45), "healed_at": ns(-40)}
    test.faults.insert(0, replace(test.faults[0], trial=True, proves="service-stopped", **times))
    assert results(test) == [("accepted", [])]


def test_a_test_is_rejected_without_claiming_anything_about_the_service() -> None:
    (test,) = (one for one in judge(chained(run(*probed((0, 60))))).to_json()["tests"] if one["id"] == TEST)
    assert test["verdict"] == "rejected"
    assert ("service_downtime", DNS) in [(found["code"], found["subject"]) for found in test["findings"]]


@pytest.mark.parametrize(
    ("entries", "verdict"),
    [
        ([], "inconclusive"),
        (probed(until=100), "inconclusive"),
        ([*probed(until=400), samples(PROBE, "unknown", 400.1, 900)], "inconclusive"),
        (probed((-10, 3)), "inconclusive"),
        (probed((895, 900)), "inconclusive"),
        (probed((0, 900)), "rejected"),
        ([*probed(until=-5), samples(PROBE, "good", 30, 900)], "inconclusive"),
    ],
    ids=["unwatched", "ends-early", "cannot-ask", "down-before", "end-unseen", "never-back", "gap"],
)
def test_what_was_not_seen_is_never_accepted(entries: list[Entry], verdict: str) -> None:
    assert [found for found, _ in results(facts(run(*entries)))] == [verdict]


def test_the_loss_of_all_members_on_several_nodes_only_warns() -> None:
    test = facts(run(*probed((0, 200))))
    assert results(test) == [("rejected", [("service_downtime", "fail")])]
    test.faults[0].down = ("pve1", "pve2")
    assert results(test) == [("rejected", [("service-lost-its-members", "warning")])]


def test_an_outage_during_a_colleagues_task_for_a_member_is_not_certain() -> None:
    tasks = task_line([task("qmreboot", "112", 95, 130)])
    assert [found for found, _ in results(facts(run(*probed((100, 125)), tasks)))] == ["inconclusive"]


def test_a_task_that_stops_the_member_on_the_faults_own_node_excuses_nothing() -> None:
    tasks = task_line([task("qmshutdown", "111", -1, 5, "pve1")])
    assert [found for found, _ in results(facts(run(*probed((0, 25)), tasks)))] == ["rejected"]


def test_without_a_fault_all_outages_add_up() -> None:
    test = facts([entry for entry in run(*probed((0, 6), (400, 407))) if not entry.kind.startswith("fault.")])
    assert judge_service_downtime(test, DNS, {}).low == pytest.approx(13, abs=0.1)


def guest_with(*entries: Entry) -> TestFacts:
    return facts([*(entry for entry in accepted_run() if entry.kind not in ("samples", "watch")), *entries])


@pytest.mark.parametrize(
    ("kinds", "level"),
    [
        (["agent", "icmp"], "process"),
        (["agent", "tcp"], "port"),
        (["agent", "connect"], "port"),
        (["tcp", "http"], "application"),
        (["agent", "command"], "application"),
    ],
)
def test_the_most_telling_probe_says_what_was_observed(kinds: list[str], level: str) -> None:
    probes = [f"{kind}:vm:101" for kind in kinds]
    test = guest_with(*map(watch, probes), *(samples(probe, "good", -30, 900) for probe in probes))
    assert observed(test, "vm:101") == level
    assert ("agent:vm:101" in timing_probes(test, "vm:101")) == (level == "process")


def test_a_program_that_could_never_ask_observed_nothing() -> None:
    assert observed(guest_with(watch("command:vm:101"), samples("command:vm:101", "unknown", -30, 9)), "vm:101") == ""


def test_the_report_says_what_was_observed() -> None:
    lines = chained(run(*probed((0, 4))))
    page = report_html(judge(lines).to_json(), timelines(lines), {})
    assert page.count('<td data-th="Observed">port</td>') == 3, "the guest's two times, and the service's"
    assert f"{DNS}; observed: port" in page


@pytest.mark.parametrize("failed_at", [3.0, -3.0], ids=["after", "before"])
def test_a_question_that_the_fault_cut_short_is_no_outage_before_it(failed_at: float) -> None:
    """The fault is injected at -2 s."""
    probe = "command:vm:101"
    test = guest_with(
        watch(probe, period_ms=8000, patience_ms=8000),
        samples(probe, "good", -30, -8, last_end=ns(-5)),
        samples(probe, "bad", -5, 140, first_end=ns(failed_at), last_end=ns(148)),
        samples(probe, "good", 148, 900, first_end=ns(151)),
    )
    if failed_at < 0:
        with pytest.raises(Inconclusive):
            judge_recovery_time(test, "vm:101", {})
    else:
        measured = judge_recovery_time(test, "vm:101", {})
        assert (measured.low, measured.high) == pytest.approx((140, 151), abs=2.1)


@pytest.mark.parametrize(("hung", "seconds"), [((), 30), (("vm:101",), 0)])
def test_an_application_may_wait_for_a_storage_that_the_test_cut_off(hung: tuple[str, ...], seconds: int) -> None:
    query = "command:vm:101"
    answers = [samples(query, "good", -30, -0.1), samples(query, "bad", 0, 30), samples(query, "good", 30.1, 900)]
    test = guest_with(watch("tcp:vm:101"), samples("tcp:vm:101", "good", -30, 900), watch(query), *answers)
    test.faults[0].hung = hung
    assert judge_downtime(test, "vm:101", {}).low == pytest.approx(seconds, abs=0.1)


def test_an_outage_counts_if_its_first_connect_was_open_at_the_fault() -> None:
    begin = begin_of(facts(run()))
    entries = probed(((begin - ns(0)) / 1e9 - 0.8, 20))
    entries[2].data.update(first_out=entries[2].data["first"], first_end=begin + 1)
    assert judge_service_downtime(facts(run(*entries)), DNS, {}).low >= 20

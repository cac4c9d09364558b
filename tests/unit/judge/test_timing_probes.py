"""A guest is timed by the probes that its users would notice. Its agent is a fallback."""

import pytest

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.guest_outages import guest_outages
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measures.downtimes import judge_downtime
from pytest_pveha.judge.measures.durations import judge_recovery_time
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules import RULES
from pytest_pveha.judge.tested_fault import begin_of
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed, ns, runs, samples, seen

SID = "vm:101"


def probed(kind: str, *outages: tuple[float, float], answer: str = "bad") -> list[Entry]:
    """A probe of the guest that answers well except between these moments."""
    probe = f"{kind}:{SID}"
    entries = [Entry("watch", {"probe": probe, "subject": SID, "what": kind, "period_ms": 1000}, TEST)]
    since = -30.0
    for begin, end in outages:
        entries += [samples(probe, "good", since, begin - 0.1), samples(probe, answer, begin, end)]
        since = end + 0.1
    return [*entries, samples(probe, "good", since, 900)]


def facts(*entries: Entry, run: list[Entry] | None = None) -> TestFacts:
    """The builder's fault with only these probes and changes."""
    kept = [entry for entry in run or accepted_run() if entry.kind not in ("samples", "seen", "watch")]
    return gather(chained([*kept, *entries])).tests[TEST]


def downtime(*entries: Entry) -> tuple[float, float | None]:
    measured = judge_downtime(facts(*entries), SID, {})
    return measured.low, measured.high


@pytest.mark.parametrize("kind", ["tcp", "http", "icmp"])
@pytest.mark.parametrize(("answer", "until"), [("bad", 23), ("unknown", 60)])
def test_a_late_agent_changes_no_downtime(kind: str, answer: str, until: int) -> None:
    """Whether the API gave up on the agent, or didn't answer itself."""
    own = probed(kind, (20, 21))
    assert (
        downtime(*own, *probed("agent", (19, until), answer=answer)) == downtime(*own) == pytest.approx((1, 1.2), 0.1)
    )


@pytest.mark.parametrize(("kind", "seconds"), [("tcp", 100), ("http", 100), ("icmp", 160)])
def test_a_guest_has_recovered_when_its_application_has(kind: str, seconds: int) -> None:
    """The kernel answers a ping long before any program runs, so the agent still counts beside a ping."""
    test = facts(*probed(kind, (0, 100)), *probed("agent", (0, 160)))
    assert judge_recovery_time(test, SID, {}).value == pytest.approx(seconds, abs=1)
    assert judge_downtime(test, SID, {}).value == pytest.approx(seconds, abs=1)


def test_an_agent_alone_times_its_guest() -> None:
    assert downtime(*probed("agent", (20, 23))) == pytest.approx((3, 3.2), abs=0.01)


@pytest.mark.parametrize(("ended", "seconds"), [(False, 0), (True, 60)])
def test_a_port_that_answers_while_the_guest_is_gone_does_not_time_it(ended: bool, seconds: int) -> None:
    """Another machine has that address. If the guest's process ran on, only its agent was stopped."""
    end = [seen(f"runs/{SID}@pve1", "running", "gone", 10, 25)] * ended
    assert downtime(*probed("tcp"), *probed("agent", (20, 80)), *end)[0] == pytest.approx(seconds, abs=0.1)


@pytest.mark.parametrize("rule", ["relapses", "late_recoveries"])
@pytest.mark.parametrize(("kind", "broken"), [("tcp", False), ("icmp", True)])
def test_an_agent_that_stops_breaks_no_rule_while_the_application_answers(rule: str, kind: str, broken: bool) -> None:
    test = facts(*probed(kind, (0, 100)), *probed("agent", (0, 100), (200, 600)))
    test.claims.clear()
    assert bool(list(RULES[rule].check(test))) is broken


@pytest.mark.parametrize(("outages", "most"), [([(-2, 100)], 102.2), ([(-2, -1.8), (0, 100)], 100.6)])
def test_a_recovery_counts_from_the_guests_silence_if_the_bmc_lags(
    outages: list[tuple[float, float]], most: float
) -> None:
    """The BMC still said "on" when the guest was down already. A lost packet before the effect changes nothing."""
    test = facts(*probed("tcp", *outages), run=changed(accepted_run(), "fault.inject", before=ns(-3)))
    assert judge_recovery_time(test, SID, {}).high == pytest.approx(most, abs=0.01)


@pytest.mark.parametrize("kind", ["tcp", "connect", "http", "command", "icmp", "agent"])
@pytest.mark.parametrize("open_at_the_fault", [True, False])
def test_a_question_that_the_fault_cuts_short_is_no_failure_before_it(kind: str, open_at_the_fault: bool) -> None:
    begin = begin_of(facts())
    entries = probed(kind, ((begin - ns(0)) / 1e9 - 0.8, 100))
    entries[2].data["first_end"] = begin + (1 if open_at_the_fault else -1)
    if open_at_the_fault:
        assert judge_recovery_time(facts(*entries), SID, {}).value == pytest.approx(100, abs=2)
    else:
        with pytest.raises(Inconclusive):
            judge_recovery_time(facts(*entries), SID, {})


@pytest.mark.parametrize(
    ("means", "kind", "low"), [("isolation", "agent", 80), ("isolation", "tcp", 140), ("bmc", "agent", 140)]
)
def test_an_agent_on_an_isolated_node_shows_no_certain_outage_before_the_reset(means: str, kind: str, low: int) -> None:
    run = [entry for entry in accepted_run() if entry.kind not in ("samples", "seen", "watch")]
    processes = [*runs(SID, "pve1", -20, 60), *runs(SID, "pve2", 127)]
    gathered = gather(chained([*run, *processes, *probed(kind, (0, 140))]))
    gathered.tests[TEST].faults[0].means = means
    gathered.tests[TEST].faults[0].healed_at = ns(150)
    (row,) = guest_outages(gathered)
    assert (row.low, row.high) == pytest.approx((low, 140), abs=1.5)
    measured = judge_downtime(gathered.tests[TEST], SID, {})
    assert (measured.low, measured.high) == pytest.approx((low, 140), abs=1.5)


@pytest.mark.parametrize(("unit", "low"), [("pveproxy", 80), ("pvedaemon", 80), ("pve-ha-lrm", 140)])
def test_an_agent_behind_a_frozen_api_shows_no_certain_outage_before_the_reset(unit: str, low: int) -> None:
    run = [entry for entry in accepted_run() if entry.kind not in ("samples", "seen", "watch")]
    processes = [*runs(SID, "pve1", -20, 60), *runs(SID, "pve2", 127)]
    gathered = gather(chained([*run, *processes, *probed("agent", (0, 140))]))
    gathered.tests[TEST].faults[0].params = {"node": "pve1", "units": ["watchdog-mux", unit]}
    gathered.tests[TEST].faults[0].healed_at = ns(150)
    (row,) = guest_outages(gathered)
    assert (row.low, row.high) == pytest.approx((low, 140), abs=1.5)
    measured = judge_downtime(gathered.tests[TEST], SID, {})
    assert (measured.low, measured.high) == pytest.approx((low, 140), abs=1.5)

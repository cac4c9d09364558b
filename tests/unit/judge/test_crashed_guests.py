"""A crashed production guest is back with its services. In each journal, the probe of vm:101 responds after 147 s."""

from dataclasses import replace

import pytest

from pytest_pveha.judge.guest_outages import guest_outages
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.recovery_times import measured, updated
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import (
    BootLine,
    CrashLine,
    GuestOutlook,
    MeasuredCrash,
    RecoveryTimes,
    Services,
    Timed,
)
from pytest_pveha.results.history.entry import entry
from pytest_pveha.results.report import come_back
from pytest_pveha.terms.come_back import Term
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, claim, ns

SID = "vm:101"
ALL = Services([22, 443], compared=True)
LACKING = Services([22], compared=True, closed=[443])
GUEST = GuestOutlook("app", ha=True, restarts=True, nodes=["pve2"], rto=300, has_own_node=True)
COPY = Timed(0, 40, "r0", Timed.COPY, ended=True, services=ALL, lacked_alone=[], settings={"cores": "2"})
CRASH = MeasuredCrash(seconds=200, boot=70, at="2026-01-02T08:16:39Z", run="r1", fault="power-cut")


def back_after(seconds: float, services: Services = ALL, *, after_crash: bool = True) -> Entry:
    boot = BootLine(SID, False, ns(seconds), True, services, after_crash=after_crash, closed_at=ns(seconds - 2))
    return Entry("boot", boot.to_json(), TEST)


def journal(*boots: Entry, measure: str = "recovery_time", compared: bool = True) -> list[Entry]:
    entries = [line for line in accepted_run() if line.data.get("measure") not in ("recovery_time", "downtime")]
    crash = Entry("crash", CrashLine(SID, ns(-5), compared).to_json(), TEST)
    claims = [claim(measure, SID, "at_most", 300)] if measure else []
    last_claim = max(place for place, line in enumerate(entries) if line.kind == "claim")
    return [*entries[:last_claim], crash, *boots, *claims, *entries[last_claim:]]


def result_of(measure: str, entries: list[Entry]) -> Claim:
    (test,) = [test for test in judge(chained(entries)).tests if test.id == TEST]
    (result,) = [result for result in test.claims if result.measure == measure]
    return result


@pytest.mark.parametrize("measure", ["recovery_time", "downtime"])
@pytest.mark.parametrize(
    ("boots", "verdict"),
    [
        pytest.param([back_after(205)], "accepted", id="in time"),
        pytest.param([back_after(320)], "rejected", id="late"),
        pytest.param([back_after(760, LACKING)], "rejected", id="never"),
        pytest.param([], "inconclusive", id="unseen"),
        pytest.param([back_after(205, after_crash=False)], "inconclusive", id="only a later boot was seen"),
    ],
)
def test_the_rto_is_for_its_services(measure: str, boots: list[Entry], verdict: str) -> None:
    result = result_of(measure, journal(*boots, measure=measure))
    assert result.verdict == verdict
    if verdict == "accepted":
        assert 200 < result.low < result.high < 207


@pytest.mark.parametrize(("seconds", "verdict"), [(205, "accepted"), (320, "rejected")])
def test_that_holds_without_a_claim(seconds: float, verdict: str) -> None:
    assert result_of("late_recoveries", journal(back_after(seconds), measure="")).verdict == verdict


def test_its_listed_outage_lasts_until_its_services() -> None:
    (outage,) = guest_outages(gather(chained(journal(back_after(205)))))
    assert 200 < outage.low < outage.high < 207


def test_its_time_is_not_compared_with_one_that_ended_with_its_probes() -> None:
    faults = set()
    for lines in (chained(accepted_run()), chained(journal(back_after(205)))):
        faults |= {sample.fault for sample in entry("run", lines, judge(lines)).samples if sample.of == "recovery_time"}
    assert len(faults) == 2


@pytest.mark.parametrize(
    ("entries", "seconds"),
    [
        pytest.param(journal(back_after(205)), 206, id="by its services"),
        pytest.param(journal(compared=False), 148, id="by the probe of its port"),
        pytest.param(journal(), None, id="unseen"),
        pytest.param(journal(back_after(205, LACKING)), None, id="never"),
    ],
)
def test_only_a_whole_return_is_a_measured_time(entries: list[Entry], seconds: int | None) -> None:
    crash = measured(gather(chained(entries))).boots[SID].crash
    assert (crash and (crash.seconds, crash.at[:10], crash.run)) == (seconds and (seconds, "2026-01-02", "r1"))


def after(*boots: Timed) -> GuestRecovery:
    times = RecoveryTimes()
    for boot in boots:
        times = updated(times, RecoveryTimes(boots={SID: boot}))
    return GuestRecovery(SID, GUEST, {RecoveryTimes.OTHER: Timed(126, 130)}, times.boots[SID])


def crashed(**changes: object) -> Timed:
    boot = replace(COPY, high=70, run="r1", by=Timed.RESTART, lacked_alone=None, after_failover=True, crash=CRASH)
    return replace(boot, **changes)


@pytest.mark.parametrize(
    "less",
    [
        pytest.param({"ended": False, "services": None}, id="only its agent"),
        pytest.param({"services": None, "afterwards": ALL}, id="only a late look"),
        pytest.param({"services": replace(ALL, held=[443])}, id="Docker holds its port"),
        pytest.param({"services": replace(ALL, ports=[22], moved=[443])}, id="its floating address has moved"),
    ],
)
def test_a_crash_that_shows_less_takes_no_proof_away(less: dict[str, object]) -> None:
    guest = after(COPY, crashed(**less))
    assert (guest.boot.services, guest.boot.high, guest.in_time) == (ALL, 70, after(COPY).in_time)


def test_a_crash_that_loses_a_service_does() -> None:
    assert after(COPY, crashed(services=LACKING, crash=None)).boot.missing == ["port 443"]
    assert not after(COPY, crashed(services=replace(ALL, unseen=["all its containers"]))).boot.can_prove


def test_the_signed_time_is_never_below_the_measured_one() -> None:
    explained = after(COPY, crashed())
    slower = after(COPY, crashed(crash=replace(CRASH, seconds=330)))
    assert (explained.latest, slower.latest) == (205 + 70, 330)
    assert [(term.name, term.seconds) for term in slower.terms][-1] == (Term.CRASH, 55)
    assert slower.in_time == "maybe"
    assert GuestRecovery.of(slower.row(), slower.failovers).latest == 330
    (row,) = come_back.rows([slower], [], {})
    assert all(fact in row.seen for fact in ("2026-01-02", "5 min 30 s", "run r1"))


def test_only_another_crash_or_other_hardware_replaces_it() -> None:
    clean = crashed(high=30, after_failover=False, crash=None)
    assert after(COPY, crashed(), clean, COPY).latest == 205 + 70
    assert after(crashed(), crashed(high=30, crash=replace(CRASH, seconds=160, boot=30))).latest == 205 + 30
    assert after(crashed(), replace(clean, settings={"cores": "1"})).crash is None

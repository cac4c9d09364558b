"""Whether a production guest would come back. In each journal, the failover of vm:101 takes 126 to 130 s."""

from dataclasses import replace
from itertools import accumulate
from typing import Any

import pytest

from pytest_pveha.judge.come_back import _recovered_on
from pytest_pveha.judge.forecasts import result_of_guest
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.recovery import GuestRecovery, recoveries_of
from pytest_pveha.judge.recovery_times import measured, updated
from pytest_pveha.judge.shown_on_nodes import ShownOnNodes
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.judge.stored_tests import FaultForecast, GuestForecast, JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import (
    BootLine,
    ExpectLine,
    GuestOutlook,
    OutlookLine,
    ProductionLine,
    RecoveryTimes,
    Services,
    Timed,
    Trial,
)
from pytest_pveha.results.history.entry import HistoryEntry, entry
from pytest_pveha.results.report import come_back
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.terms.boot_settings import BOOT_STORAGE, BOOT_VOLUME, changed_settings
from pytest_pveha.terms.expectations import BOOTED, BOOTING, COPY_BOOTS, COPY_RUNS, copy_state, system_state
from pytest_pveha.terms.verdicts import Outcome
from tests.support.journal_builder import (
    TEST,
    Entry,
    accepted_run,
    chained,
    changed,
    claim,
    fault,
    ns,
    samples,
    seen,
    task,
    task_line,
)
from tests.support.verdict_schema import validate_verdict

DB = "vm:200"
GUEST = GuestOutlook("db", ha=True, restarts=True, nodes=["pve2"], rto=300, has_own_node=True)


def booted(low: float, high: float, by: str = Timed.RESTART, *, ended: bool = True) -> RecoveryTimes:
    return RecoveryTimes(boots={DB: Timed(low, high, "r0", by, ["pve3"], ended=ended)})


def offering(services: Services | None, by: str = Timed.RESTART, high: float = 41) -> RecoveryTimes:
    return RecoveryTimes(boots={DB: Timed(20, high, "r0", by, ["pve3"], ended=True, services=services)})


def trial(what: str, outcome: str = "passed", node: str = "pve2") -> Entry:
    return Entry("trial", Trial(what, "any", node, outcome, [DB], "").to_json(), TEST)


def journal(earlier: RecoveryTimes, *more: Entry, storage: str = "ceph", **guest: Any) -> list[Entry]:
    line = OutlookLine({DB: replace(GUEST, **guest)}, [("vm:101", "ceph"), (DB, storage)], earlier)
    first, *rest = accepted_run()
    return [first, Entry("outlook", line.to_json()), *rest[:-3], *more, *rest[-3:]]


def restore_of(sid: str, **params: Any) -> list[Entry]:
    marks = {COPY_RUNS: 10, COPY_BOOTS: 310}
    met = [ExpectLine(code, 1, "met", "", ns(at), ns(at + 1), code=code) for code, at in marks.items()]
    return [
        fault("plan", type="GuestRestored", params={"node": "pve2", **params}, undo={}, about={"restores": sid}),
        *(Entry("expect", line.to_json(), TEST) for line in met),
        claim("restore_time", sid, "at_most", 900, marks=[*marks]),
    ]


def verdict(entries: list[Entry]) -> dict[str, Any]:
    return judge(chained(entries)).to_json()


def forecasts_of(stored: dict[str, Any]) -> list[GuestRecovery]:
    return recoveries_of(Verdict.from_json(stored).come_back)


def outcome(entries: list[Entry]) -> tuple[str, str, list[str]]:
    whole = verdict(entries)
    codes = [one["code"] for test in whole["tests"] if test["id"] == "come-back" for one in test["findings"]]
    return whole["verdict"].partition(" ")[0], whole["come_back"]["guests"][0]["result"], codes


SHOWN = (trial("hardware"), trial("network"))
WARNED = ("accepted", "warning", ["may-miss-rto"])
REJECTED = ("rejected", "rejected", ["would-miss-rto"])


@pytest.mark.parametrize(("boot", "waits", "blames_waits"), [(12.2, 150, True), (110.2, 52, False)])
def test_the_bound_is_rounded_up_and_the_remedy_is_for_its_larger_part(
    boot: float, waits: float, blames_waits: bool
) -> None:
    whole = verdict(journal(booted(10, boot), *SHOWN, waits=waits))
    (late,) = next(test["findings"] for test in whole["tests"] if test["id"] == "come-back")
    _, latest = whole["come_back"]["guests"][0]["expected"]
    assert latest == late["fields"]["latest"] == 368
    assert ("max_workers" in late["remedy"]) == blames_waits


@pytest.mark.parametrize(
    ("earlier", "guest", "expected"),
    [
        (booted(20, 25), {}, ("accepted", "accepted", [])),
        (booted(20, 25), {"waits": 80}, WARNED),
        (booted(20, 25), {"has_own_node": False}, ("accepted", "not shown", [])),
        (booted(20, 25), {"has_own_node": False, "starts_alone": True}, ("accepted", "accepted", [])),
        (offering(Services([22], compared=True), Timed.COPY), {}, ("accepted", "accepted", [])),
        (booted(0, 25, Timed.COPY), {}, ("accepted", "not shown", [])),
        (booted(0, 25, Timed.COPY, ended=False), {"serves": False}, ("accepted", "not shown", [])),
        (booted(20, 25, ended=False), {"serves": False}, ("accepted", "not shown", [])),
        (booted(120, 121), {}, WARNED),
        (booted(245, 246), {}, REJECTED),
        (booted(0, 400, Timed.LIVE_COPY), {}, WARNED),
        (replace(booted(130, 131), failovers={RecoveryTimes.MASTER: Timed(180, 182)}), {}, REJECTED),
        (RecoveryTimes(), {}, ("accepted", "not shown", [])),
        (RecoveryTimes(), {"rto": 180}, WARNED),
        (RecoveryTimes(), {"rto": 100}, REJECTED),
        (booted(20, 25), {"rto": None}, ("accepted", "not shown", [])),
        (booted(20, 25), {"restarts": False, "why": "it has no node"}, ("accepted", "warning", [])),
    ],
)
def test_only_measured_lower_bounds_reject_and_only_a_measured_boot_is_green(
    earlier: RecoveryTimes, guest: dict[str, Any], expected: object
) -> None:
    assert outcome(journal(earlier, *SHOWN, **guest)) == expected


@pytest.mark.parametrize(
    ("trials", "storage", "result"),
    [
        (SHOWN, "nfs", "shown in part"),
        ((trial("hardware"), trial("network", node="pve3")), "ceph", "shown in part"),
        ((*SHOWN, trial("hardware", "unknown", node="")), "ceph", "shown in part"),
        ((*SHOWN, trial("network", "failed")), "ceph", "rejected"),
        ((*SHOWN, trial("network", "failed", node="pve3")), "ceph", "accepted"),
    ],
)
def test_only_what_was_shown_on_the_recovery_node_counts(trials: list[Entry], storage: str, result: str) -> None:
    assert outcome(journal(booted(20, 25), *trials, storage=storage))[1] == result


@pytest.mark.parametrize(("untried", "shown"), [(["vmbr0"], "passed"), (["vmbr0", "vmbr0 VLANs 2-4094"], "unknown")])
def test_a_probe_stands_in_only_for_the_trial_of_an_only_network(untried: list[str], shown: str) -> None:
    trials = [Entry("trial", Trial("network", name, "", "unknown", ["vm:101"], "").to_json(), TEST) for name in untried]
    run = gather(chained(journal(RecoveryTimes(), *trials)))
    assert ShownOnNodes(run, run.outlook, {}).of("vm:101", GUEST)["network"] == shown


def test_a_probe_stands_in_for_none_of_two_networks_that_no_trial_names() -> None:
    run = gather(chained(journal(RecoveryTimes(), uses=["vmbr0", "vmbr0 VLAN 20"])))
    guests = {"vm:101": run.outlook.guests[DB]}
    shown = ShownOnNodes(run, replace(run.outlook, guests=guests), {})
    assert shown.of("vm:101", GUEST)["network"] == "unknown"


def test_no_guest_is_green_after_a_failover_that_failed() -> None:
    assert outcome(changed(journal(booted(20, 25), *SHOWN), "audit", answer="no")) == ("rejected", "not shown", [])


def test_page_one_says_that_nothing_is_under_ha() -> None:
    entries = journal(RecoveryTimes(), ha=False, restarts=False)
    assert outcome(entries) == ("accepted", "not applicable", ["nothing-under-ha"])
    assert "no guest is under HA" in [fact.value for fact in summarise(StoredRun.read(verdict(entries))).scope]


def test_the_row_has_the_sum_with_the_masters_wait() -> None:
    whole = verdict(journal(booted(20, 25), *SHOWN))
    validate_verdict(whole)
    (row,) = come_back.rows(forecasts_of(whole), [], {})
    assert (row.nodes, row.expected.splitlines()[0]) == ("pve2", "within 3 min 50 s")


def test_a_start_by_hand_is_no_failover_of_ha() -> None:
    entries = [one for one in accepted_run() if one.data.get("what") != "service/vm:101" or not one.data["old"]]
    entries.insert(-4, seen("service/vm:101", "started@pve1", "started@pve2", -10, 140))
    assert measured(gather(chained(entries))).failovers == {}
    phases = [phase["name"] for test in verdict(entries)["tests"] for phase in test["phases"]]
    assert "running" in phases
    assert "start" not in phases


def test_a_crash_teaches_later_runs_failover_and_boot() -> None:
    entries = journal(RecoveryTimes(), seen("master", "pve1", "pve2", 120, 121))
    times = HistoryEntry.from_json(
        entry("folder", chained(entries), Verdict.from_json(verdict(entries))).to_json()
    ).times
    boot = times.boots["vm:101"]
    assert ([*times.failovers], boot.low, round(boot.high), boot.nodes) == (["crm-master"], 20, 20, ["pve2"])
    assert boot.after_failover


@pytest.mark.parametrize(
    ("kind", "change"), [("watch", {"what": "process"}), ("tasks", {"tasks": [task("qmigrate", "101", 126, 128)]})]
)
def test_neither_a_process_nor_a_live_migration_shows_a_boot(kind: str, change: dict[str, Any]) -> None:
    assert measured(gather(chained(changed(accepted_run(), kind, **change)))).boots == {}


@pytest.mark.parametrize(
    ("sid", "live", "bounds"), [(DB, False, [(179, 301)]), (DB, True, [(0, 301)]), ("ct:200", False, [])]
)
def test_a_copy_bounds_the_boot_of_a_vm(sid: str, live: bool, bounds: object) -> None:
    entries = restore_of(sid, live=live)
    assert [(boot.low, boot.high) for boot in measured(gather(chained(entries))).boots.values()] == bounds


@pytest.mark.parametrize(
    ("test_guests", "responds_at", "latest"), [(["vm:101"], 400, 402), (["vm:101"], 200, 128.5), ([], 400, 128.5)]
)
def test_a_test_guest_that_boots_very_slowly_after_its_crash_lengthens_the_failover(
    test_guests: list[str], responds_at: int, latest: float
) -> None:
    first, *rest = (entry for entry in accepted_run() if entry.kind != "samples")
    production = Entry("production", ProductionLine(test_guests=test_guests).to_json())
    streaks = [("good", -30, -0.1), ("bad", 0, responds_at - 0.1), ("good", responds_at, 500)]
    answers = [samples("tcp:vm:101", *streak) for streak in streaks]
    (failover,) = measured(gather(chained([first, production, *rest[:-3], *answers, *rest[-3:]]))).failovers.values()
    assert (failover.low, failover.high) == pytest.approx((126, latest), abs=1)


@pytest.mark.parametrize("sid", [DB, "ct:200"])
@pytest.mark.parametrize(("state", "ended"), [(BOOTED, True), (BOOTING, False)])
def test_a_copy_is_timed_until_its_system_has_started(sid: str, state: str, ended: bool) -> None:
    """Waits for the missing network must not reject the guest, so the lower bound stays that of its agent."""
    entries = [*restore_of(sid), seen(copy_state(sid), None, state, 311, 500)]
    boot = measured(gather(chained(entries))).boots[sid]
    assert (boot.low, boot.high, boot.ended, boot.unfinished) == (179, 490, ended, not ended)


STILL_BOOTING = RecoveryTimes(boots={DB: Timed(0, 30, "r0", Timed.COPY, ["pve3"], unfinished=True)})


def test_a_boot_that_had_not_ended_proves_no_rto() -> None:
    assert outcome(journal(STILL_BOOTING, *SHOWN)) == WARNED
    validate_verdict(verdict(journal(STILL_BOOTING, *SHOWN)))


@pytest.mark.parametrize(("ended", "is_still_unfinished"), [(True, False), (False, True)])
def test_only_the_end_of_a_boot_outweighs_an_unfinished_one(ended: bool, is_still_unfinished: bool) -> None:
    restart = booted(20, 25, ended=ended)
    for old, new in ((STILL_BOOTING, restart), (restart, STILL_BOOTING)):
        assert updated(old, new).boots[DB].unfinished is is_still_unfinished


@pytest.mark.parametrize(("probe", "ended"), [("tcp", True), ("http", True), ("agent", False), ("icmp", False)])
def test_only_a_service_shows_the_end_of_a_restart(probe: str, ended: bool) -> None:
    assert measured(gather(chained(changed(accepted_run(), "watch", what=probe)))).boots["vm:101"].ended is ended


@pytest.mark.parametrize(("state", "ended"), [(BOOTED, True), (BOOTING, False)])
def test_a_restarted_vm_is_timed_until_its_system_has_started(state: str, ended: bool) -> None:
    entries = changed(accepted_run(), "watch", what="agent")
    until_agent = measured(gather(chained(entries))).boots["vm:101"]
    first, *rest = entries
    boot = measured(gather(chained([first, seen(system_state("vm:101"), None, state, 300, 500), *rest]))).boots[
        "vm:101"
    ]
    assert (boot.low, boot.high > until_agent.high + 200, boot.ended) == (until_agent.low, True, ended)
    assert boot.unfinished is not ended


ALL = Services([22, 443, 5432], compared=True)
LACKING = Services([22, 443], compared=True, closed=[5432])
REDUCED = Services([22, 443], compared=True)
HELD = replace(ALL, held=[443])


@pytest.mark.parametrize("services", [ALL, LACKING])
def test_a_restart_lasts_until_its_last_service_although_its_probe_responds(services: Services) -> None:
    first, *rest = accepted_run()
    by_probe = measured(gather(chained([first, *rest]))).boots["vm:101"]
    line = Entry("boot", BootLine("vm:101", False, ns(500), True, services).to_json(), TEST)
    boot = measured(gather(chained([first, *rest[:-3], line, *rest[-3:]]))).boots["vm:101"]
    assert (boot.low, boot.high > by_probe.high + 200, boot.services) == (by_probe.low, True, services)


@pytest.mark.parametrize("by", [Timed.RESTART, Timed.COPY])
def test_a_missing_service_leaves_the_guest_unproven_and_rejects_nothing(by: str) -> None:
    entries = journal(offering(LACKING, by), *SHOWN)
    assert outcome(entries) == ("accepted", "not shown", [])
    assert "without port 5432" in come_back.rows(forecasts_of(verdict(entries)), [], {})[0].result


@pytest.mark.parametrize(
    ("services", "said"),
    [
        (ALL, "Ports 22, 443 and 5432 accepted after 41 s."),
        (Services([22]), "We couldn't compare its services with those that it had."),
        (
            Services([22, 8080], True, held=[8080]),
            "Docker or systemd holds port 8080, and we didn't see the application respond.",
        ),
        (Services([22], True, newer=["shop.service"]), "Its backup is older than shop.service."),
        (Services([22], True, declared=True), "It responds on 22 after 41 s."),
        (Services([22, 443], True, from_network=True), "It responds on 22 and 443 after 41 s."),
        (
            Services([22], True, moved=[443]),
            "We didn't see port 443 come back.",
        ),
        (None, "Its probes responded."),
    ],
)
def test_the_row_claims_no_more_than_we_saw(services: Services | None, said: str) -> None:
    (row,) = come_back.rows(forecasts_of(verdict(journal(offering(services), *SHOWN))), [], {})
    assert row.seen.splitlines()[-1] == said


@pytest.mark.parametrize(
    ("old", "new", "stays"),
    [
        pytest.param(offering(LACKING), offering(None), LACKING, id="a probe doesn't show the lost service"),
        pytest.param(offering(LACKING), offering(REDUCED, Timed.COPY), LACKING, id="nobody has repaired it"),
        pytest.param(offering(LACKING), offering(ALL, Timed.COPY), ALL, id="a copy shows the repair"),
        pytest.param(offering(LACKING, Timed.COPY), offering(ALL), ALL, id="only a restart has timed them"),
        pytest.param(offering(ALL), offering(LACKING, Timed.COPY), ALL, id="a copy doesn't undo a restart"),
        pytest.param(offering(ALL), offering(LACKING), LACKING, id="a later restart does"),
        pytest.param(offering(HELD), offering(ALL, Timed.COPY), ALL, id="a copy shows the application behind Docker"),
        pytest.param(offering(ALL, Timed.COPY), offering(HELD), ALL, id="so does an earlier one"),
        pytest.param(offering(REDUCED), offering(replace(ALL, held=[5432])), replace(ALL, held=[5432]), id="new port"),
        pytest.param(offering(ALL, Timed.COPY), booted(20, 25, ended=False), ALL, id="a ping takes no proof away"),
        pytest.param(offering(ALL, Timed.COPY), booted(0, 9, Timed.LIVE_COPY, ended=False), ALL, id="nor a live copy"),
        pytest.param(offering(ALL, Timed.COPY), booted(0, 9, Timed.COPY, ended=False), None, id="a mute copy does"),
    ],
)
def test_which_boot_tells_of_the_services(old: RecoveryTimes, new: RecoveryTimes, stays: Services) -> None:
    assert updated(old, new).boots[DB].services == stays


def copy_offering(services: Services) -> RecoveryTimes:
    line = Entry("boot", BootLine(DB, True, ns(400), True, services).to_json(), TEST)
    return measured(gather(chained([*restore_of(DB), line])))


@pytest.mark.parametrize(
    ("runs", "lacked"),
    [
        pytest.param([LACKING, "restart"], ["port 5432"], id="a restart doesn't overrule the copy"),
        pytest.param(["restart", LACKING], ["port 5432"], id="nor does an earlier one"),
        pytest.param([LACKING, "loss", "restart"], ["port 5432"], id="nor one that repairs a loss"),
        pytest.param([LACKING, Services([22])], ["port 5432"], id="nor a copy that we couldn't compare"),
        pytest.param([LACKING, "restart", ALL], [], id="a whole copy does"),
        pytest.param(["restart"], None, id="without a copy, we don't know"),
        pytest.param(["restart", HELD], None, id="nor if its application didn't respond"),
        pytest.param(["restart", replace(ALL, newer=["a.service"])], None, id="nor if its backup lacks a service"),
    ],
)
def test_what_a_copy_has_lacked_stays_until_a_copy_offers_it(runs: list[Any], lacked: list[str] | None) -> None:
    restarts = {"restart": offering(ALL), "loss": offering(LACKING)}
    times = RecoveryTimes()
    for run in runs:
        times = updated(times, restarts[run] if isinstance(run, str) else copy_offering(run))
    assert times.boots[DB].lacked_alone == lacked
    result = "accepted" if lacked == [] else "not shown"
    assert outcome(journal(times, *SHOWN, rto=900, has_own_node=False))[:2] == ("accepted", result)


def test_a_restart_does_not_overrule_a_copy_of_the_same_run() -> None:
    first, *rest = accepted_run()
    copy = [*restore_of("vm:101"), Entry("boot", BootLine("vm:101", True, ns(400), True, LACKING).to_json())]
    of_another_test = [replace(entry, test="suites/backup/test_restore.py::test_restored") for entry in copy]
    boot = measured(gather(chained([first, *of_another_test, *rest]))).boots["vm:101"]
    assert (boot.by, boot.lacked_alone) == (Timed.RESTART, ["port 5432"])


UNIT = "postgresql.service"


@pytest.mark.parametrize("by", [Timed.RESTART, Timed.COPY])
@pytest.mark.parametrize(
    ("lost", "later", "missing"),
    [
        pytest.param(LACKING, REDUCED, ["port 5432"], id="the port is still gone"),
        pytest.param(LACKING, ALL, [], id="the port is back"),
        pytest.param(replace(LACKING, probed=[443]), replace(REDUCED, probed=[443]), ["port 5432"], id="same probes"),
        pytest.param(replace(LACKING, probed=[443]), REDUCED, ["port 5432"], id="no more probes"),
        pytest.param(LACKING, replace(REDUCED, probed=[443, 5432]), ["port 5432"], id="new probes need the port"),
        pytest.param(LACKING, replace(REDUCED, probed=[443]), [], id="new probes do without it"),
        pytest.param(replace(ALL, failed_units=[UNIT]), replace(ALL, failed_again=[UNIT]), [UNIT], id="it fails again"),
        pytest.param(replace(ALL, failed_units=[UNIT]), ALL, [], id="the unit is repaired"),
        pytest.param(replace(ALL, stopped=[UNIT]), ALL, [UNIT], id="nobody has started it"),
        pytest.param(replace(ALL, stopped=[UNIT]), replace(ALL, running=[UNIT]), [], id="it is enabled"),
        pytest.param(replace(ALL, stopped=[UNIT]), replace(ALL, probed=[22]), [], id="it isn't needed"),
        pytest.param(
            Services([22], True, closed=[5432], local=[5432]),
            Services([22, 5432], True, local=[5432]),
            ["port 5432 (open only on loopback)"],
            id="still on loopback",
        ),
        pytest.param(LACKING, Services([22, 5432], True, local=[5432]), [], id="it may always have been local"),
    ],
)
def test_what_a_restart_has_lost_stays_missing_in_later_runs(
    lost: Services, later: Services, missing: list[str], by: str
) -> None:
    next_month = updated(offering(lost), offering(later, by))
    assert next_month.boots[DB].missing == missing
    assert updated(next_month, offering(later, by)).boots[DB].missing == missing


@pytest.mark.parametrize(("afterwards", "missing"), [(ALL, []), (REDUCED, ["port 5432"])])
def test_a_look_after_a_crash_shows_a_repair_and_times_nothing(afterwards: Services, missing: list[str]) -> None:
    first, *rest = accepted_run()
    by_probe = measured(gather(chained([first, *rest]))).boots["vm:101"]
    line = Entry("boot", BootLine("vm:101", False, ns(500), True, afterwards, afterwards=True).to_json(), TEST)
    crash = measured(gather(chained([first, *rest[:-3], line, *rest[-3:]]))).boots["vm:101"]
    boot = updated(offering(LACKING), RecoveryTimes(boots={DB: crash})).boots[DB]
    assert (boot.high, boot.shows_services, boot.missing) == (by_probe.high, False, missing)


@pytest.mark.parametrize("params", [{}, {"has_agent": True}, {"has_agent": False}])
def test_the_verdict_says_if_a_restored_vm_has_no_agent(params: dict[str, bool]) -> None:
    first, *rest = accepted_run()
    tests = verdict([first, *rest[:-3], *restore_of("vm:101", **params), *rest[-3:]])["tests"]
    assert any(test.get("without_agent") for test in tests) is (params.get("has_agent") is False)


@pytest.mark.parametrize(
    ("rto", "services", "is_measured_miss"), [(200, ALL, True), (900, ALL, False), (200, LACKING, False)]
)
def test_a_port_that_opens_after_the_whole_rto_is_a_measured_miss(rto, services, is_measured_miss) -> None:
    """A port that never opens may not be needed any more, so it only leaves the guest unproven."""
    first, *rest = accepted_run()
    outlook = Entry("outlook", OutlookLine({"vm:101": replace(GUEST, rto=rto)}, [], RecoveryTimes()).to_json())
    line = Entry("boot", BootLine("vm:101", False, ns(602), True, services, closed_at=ns(600)).to_json(), TEST)
    whole = verdict([first, outlook, *rest[:-3], line, *rest[-3:]])
    (row,) = whole["come_back"]["guests"]
    assert (row["boot"]["low"] > 200, row["in_time"] == "no") == (is_measured_miss, is_measured_miss)
    (outage,) = (outage for outage in whole["downtime"] if outage["guest"] == "vm:101")
    assert outage["last_service"] > outage["high"] + 200


def test_the_losses_of_two_restarts_add_up() -> None:
    second = Services([22], compared=True, closed=[443])
    assert updated(offering(LACKING), offering(second)).boots[DB].missing == ["port 443", "port 5432"]


@pytest.mark.parametrize("by", [Timed.RESTART, Timed.COPY])
def test_other_hardware_brings_no_lost_service_back(by: str) -> None:
    old = replace(offering(LACKING).boots[DB], settings={"cpu": "kvm64"})
    new = replace(offering(REDUCED, by).boots[DB], settings={"cpu": "host"})
    boot = updated(RecoveryTimes(boots={DB: old}), RecoveryTimes(boots={DB: new})).boots[DB]
    assert (boot.missing, boot.settings) == (["port 5432"], new.settings)


def test_a_probe_that_responds_early_does_not_shorten_the_boot_of_all_services() -> None:
    for old, new in (
        (offering(ALL, Timed.COPY, 200), offering(None)),
        (offering(None), offering(ALL, Timed.COPY, 200)),
    ):
        boot = updated(old, new).boots[DB]
        assert (boot.high, boot.shows_services) == (200, True)


def test_a_vm_that_boots_between_two_answers_is_timed_by_the_second() -> None:
    """A probe that still asks the old node gets no answer, and so never sees the guest silent."""
    entries = [
        replace(entry, data=entry.data | {"answer": "unknown"}) if entry.data.get("answer") == "bad" else entry
        for entry in accepted_run()
    ]
    with_silence = measured(gather(chained(accepted_run()))).boots["vm:101"]
    boot = measured(gather(chained(entries))).boots["vm:101"]
    assert (boot.low, boot.high) == (0, with_silence.high)


def test_a_restore_completes_a_restart_that_showed_only_the_agent() -> None:
    first, *rest = changed(accepted_run(), "watch", what="agent")
    copy = [*restore_of("vm:101"), seen(copy_state("vm:101"), None, BOOTED, 311, 500)]
    of_another_test = [replace(entry, test="suites/backup/test_restore.py::test_restored") for entry in copy]
    boot = measured(gather(chained([first, *of_another_test, *rest]))).boots["vm:101"]
    assert (boot.low, boot.high, boot.ended) == (20, 490, True)


def test_the_first_response_in_a_verdict_of_an_earlier_version_proves_nothing() -> None:
    stored = verdict(journal(booted(0, 25, Timed.COPY, ended=False), *SHOWN))
    stored["come_back"]["guests"][0] |= {"in_time": "agent", "result": "shown in part"}
    validate_verdict(stored)
    (forecast,) = forecasts_of(stored)
    assert (forecast.in_time, forecast.outcome) == (InTime.UNKNOWN, Outcome.NOT_SHOWN)
    assert "agent" not in come_back.rows([forecast], [], {})[0].seen


def test_a_newer_copy_can_shorten_the_time_that_restarts_have_taken_from_a_copy() -> None:
    runs = offering(ALL, Timed.COPY, 200), offering(HELD), offering(ALL, Timed.COPY, 60), offering(HELD)
    assert [times.boots[DB].high for times in accumulate(runs, updated)] == [200, 200, 200, 60]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (booted(245, 246), booted(20, 21), (20, 21, True)),
        (booted(245, 246), booted(0, 21, Timed.COPY), (0, 246, True)),
        (booted(245, 246), booted(130, 250, Timed.COPY, ended=False), (245, 246, True)),
        (booted(40, 41), booted(0, 200, Timed.COPY), (0, 200, True)),
        (booted(120, 121, ended=False), booted(0, 200, Timed.COPY), (120, 200, True)),
        (booted(0, 200, Timed.COPY), booted(120, 121, ended=False), (120, 200, False)),
    ],
)
def test_no_boot_replaces_one_that_showed_more(old: RecoveryTimes, new: RecoveryTimes, expected: object) -> None:
    boot = updated(old, new).boots[DB]
    assert (boot.low, boot.high, boot.ended) == expected


OLD_CPU = {"CPU type": "kvm64"}
NEW_CPU = {"CPU type": "host"}


@pytest.mark.parametrize(("then", "result"), [(NEW_CPU, "accepted"), (None, "accepted"), (OLD_CPU, "not shown")])
def test_a_boot_counts_only_for_its_hardware(then: dict[str, str] | None, result: str) -> None:
    earlier = RecoveryTimes(boots={DB: Timed(20, 25, "r0", Timed.RESTART, settings=then, ended=True)})
    entries = journal(earlier, *SHOWN, settings=NEW_CPU, hosts=["pve1", "pve2"])
    validate_verdict(verdict(entries))
    assert outcome(entries)[1] == result


@pytest.mark.parametrize(("saved", "timed"), [(NEW_CPU, [NEW_CPU]), (OLD_CPU, [])])
def test_a_backup_with_former_hardware_times_no_boot(saved: dict[str, str], timed: object) -> None:
    outlook = Entry("outlook", OutlookLine({DB: replace(GUEST, settings=NEW_CPU)}).to_json())
    entries = [outlook, *restore_of(DB, boot_settings=list(saved.items()))]
    assert [boot.settings for boot in measured(gather(chained(entries))).boots.values()] == timed


@pytest.mark.parametrize(
    ("onto", "is_named", "counts"),
    [("hdd", True, True), ("ssd", True, False), ("spare", True, False), ("hdd", False, True), ("ssd", False, False)],
)
def test_a_copy_on_another_storage_times_no_boot(onto: str, is_named: bool, counts: bool) -> None:
    """Before version 0.9, only the fault named that storage, and the copy's settings didn't."""
    on_hdd = {BOOT_VOLUME: "hdd:disk-0"}
    guests = {DB: replace(GUEST, settings=on_hdd), "vm:777": replace(GUEST, settings={BOOT_VOLUME: "ssd:disk-0"})}
    saved = on_hdd | {BOOT_STORAGE: onto} if is_named else on_hdd
    restore = restore_of(DB, storage=onto, boot_settings=list(saved.items()))
    boot = measured(gather(chained([Entry("outlook", OutlookLine(guests).to_json()), *restore]))).boots.get(DB)
    assert (boot is not None and not changed_settings(boot.settings, on_hdd)) == counts


def test_a_copy_replaces_a_restart_with_former_hardware() -> None:
    old = RecoveryTimes(boots={DB: Timed(20, 25, by=Timed.RESTART, settings=OLD_CPU)})
    new = RecoveryTimes(boots={DB: Timed(0, 21, by=Timed.COPY, settings=NEW_CPU)})
    assert updated(old, new) == new


@pytest.mark.parametrize(("seconds", "added"), [(1, 0), (70, 67)])
def test_a_copys_slow_start_task_counts(seconds: int, added: int) -> None:
    def latest(*more: Entry) -> float:
        entries = journal(RecoveryTimes(), *restore_of(DB, copy="vm:9000"), *more)
        return verdict(entries)["come_back"]["guests"][0]["expected"][1]

    tasks = task_line([], took=[["qmstart", "9000", seconds], ["qmstart", "7", 200]])
    assert latest(tasks) == latest() + added


def test_the_mounts_after_a_crash_come_on_top_of_a_copys_slow_start() -> None:
    earlier = RecoveryTimes(boots={DB: Timed(0, 20, "r0", Timed.COPY, ended=True, slow_start=10)})
    (row,) = verdict(journal(earlier, late_mounts=2, waits=92))["come_back"]["guests"]
    assert (row["late_mounts"], row["expected"][1]) == (2, 205 + 10 + 92 + 20)


@pytest.mark.parametrize(("disks", "bounds"), [(0, (108, 110)), (2, (16, 18)), (3, (0, 110))])
def test_a_boot_after_a_crash_is_kept_without_its_mounts(disks: int, bounds: tuple[int, int]) -> None:
    """Otherwise they would count twice. A boot of 110 s can't contain three of them."""
    first, *rest = accepted_run()
    guests = {"vm:101": replace(GUEST, late_mounts=disks)}
    slow = [entry for entry in rest if entry.kind != "samples"]
    slow[-3:-3] = [
        samples("tcp:vm:101", "good", -30, -0.1),
        samples("tcp:vm:101", "bad", 0, 235),
        samples("tcp:vm:101", "good", 237, 500),
    ]
    entries = [first, Entry("outlook", OutlookLine(guests).to_json()), *slow]
    boot = measured(gather(chained(entries))).boots["vm:101"]
    assert (round(boot.low), round(boot.high)) == bounds


def test_a_restart_without_a_fault_has_waited_for_no_mount() -> None:
    first, *rest = accepted_run()
    outlook = Entry("outlook", OutlookLine({"vm:101": replace(GUEST, late_mounts=1)}).to_json())
    entries = [first, outlook, *(entry for entry in rest if not entry.kind.startswith("fault."))]
    assert round(measured(gather(chained(entries))).boots["vm:101"].low) == 20


def test_a_lack_of_memory_neither_proves_a_guest_nor_rejects_the_run() -> None:
    entries = journal(booted(20, 25), *SHOWN, lacks_memory=2**32)
    assert outcome(entries) == ("accepted", "shown in part", [])
    assert verdict(entries)["come_back"]["guests"][0]["lacks_memory"] == 2**32


@pytest.mark.parametrize(("responded", "nodes"), [((150, 151), {DB: {"pve2"}}), ((150, None), {}), (None, {})])
def test_only_a_response_shows_that_a_guest_came_back(responded: Any, nodes: dict[str, set[str]]) -> None:
    guest = GuestForecast(DB, ["pve2"], (120, 155), None, "pve2", (130, 131), responded)
    tests = [JudgedTest(forecasts=[FaultForecast("f1", ["pve1"], [replace(guest, result=result_of_guest(guest))])])]
    assert _recovered_on(tests) == nodes

"""The rules for every test: each is broken in a journal whose test claims nothing about it."""

from collections.abc import Iterable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measures import downtimes
from pytest_pveha.judge.measures.downtimes import judge_downtime
from pytest_pveha.judge.records import SECOND
from pytest_pveha.judge.rules import RULES, SINCE, WATCHERS
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import ExpectLine, SceneGuest, SceneLine, TaskRecord, Took
from pytest_pveha.logbook.latency import step
from pytest_pveha.observe.watchers.registry import named
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.terminal import summary_lines
from pytest_pveha.terms.expectations import GUESTS_RESPOND, NOT_MET, not_met
from tests.support.found import codes, subjects
from tests.support.journal_builder import (
    HOME,
    TEST,
    Entry,
    accepted_run,
    chained,
    changed,
    claim,
    ns,
    run_open,
    runs,
    samples,
    seen,
    task,
    without,
)


def judged(entries: Iterable[Entry]) -> dict[str, Any]:
    """The test's verdict, as verdict.json has it."""
    return next(test.to_json() for test in judge(chained(entries)).tests if test.id != "gate")


def result_of(rule: str, *more: Entry) -> tuple[str, str, str]:
    """The verdict on the rule, whom it is about, and the test's verdict, if these lines come before its end."""
    run = accepted_run()
    test = judged([*run[:-3], *more, *run[-3:]])
    (claim,) = (claim for claim in test["claims"] if claim["measure"] == rule)
    return claim["verdict"], claim["subject"], test["verdict"]


def test_every_watcher_that_a_rule_names_exists() -> None:
    assert WATCHERS
    assert tuple(named(name).__name__ for name in WATCHERS) == WATCHERS


def test_a_rule_does_not_judge_runs_from_before_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """They didn't watch for it. The older rules still judge them."""
    monkeypatch.setitem(RULES, "relapses", replace(RULES["relapses"], since=SINCE + 1))
    for version in (SINCE, SINCE + 1):
        measures = {claim["measure"] for claim in judged([run_open(rules=version), *accepted_run()[1:]])["claims"]}
        assert ("relapses" in measures, "late_returns" in measures) == (version > SINCE, True)


WITHOUT_SUBJECT = {"failed_watchdogs", "forgotten_writes", "late_services", "reboots_from_inside"}
"""The builder's run has no canary and no service, and no guest reboots in it."""


def test_a_good_run_meets_every_rule() -> None:
    """Each rule is among the claims, once, and accepted."""
    test = judged(accepted_run())
    assert test["verdict"] == "accepted", test["reason"]
    verdicts = {claim["measure"]: claim["verdict"] for claim in test["claims"] if claim["measure"] in RULES}
    assert verdicts == dict.fromkeys(RULES.keys() - WITHOUT_SUBJECT, "accepted")


def test_a_node_that_healing_reset_in_place_of_its_watchdog_fails_the_test() -> None:
    run = [run_open(rules=7), *accepted_run()[1:]]
    test = judged([*run[:-3], seen("watchdog_failed/pve2", None, "tag", 400, 400), *run[-3:]])
    assert (test["verdict"], subjects(test, "failed_watchdogs")) == ("rejected", ["pve2"])


def test_older_journals_are_judged_as_before() -> None:
    """The rules hold from the version on that brought them."""
    older = [run_open(rules=SINCE - 1), *accepted_run()[1:]]
    assert not {claim["measure"] for claim in judged(older)["claims"]} & RULES.keys()
    assert judged(without(older, "scene"))["verdict"] == "accepted"


def test_a_trial_alone_is_no_fault() -> None:
    """A cut of seconds that comes before the fault proves nothing, and breaks no rule."""
    trial = changed(accepted_run(), "fault.plan", trial=True)
    assert not {claim["measure"] for claim in judged(trial)["claims"]} & RULES.keys()


@pytest.mark.parametrize("states", [("migrate@pve2",), ()])
def test_a_migration_has_two_processes(states: tuple[str, ...]) -> None:
    """Also one that began and ended between two looks at the HA manager."""
    places = ["started@pve2", *states, "started@pve1"]
    moments = [410.0, 450.0, 490.0][: len(places)]
    moves = [
        seen("service/vm:101", old, new, low, high)
        for old, new, low, high in zip(places, places[1:], moments, [*moments[1:], 490.0], strict=False)
    ]
    if not states:
        moves = [seen("service/vm:101", *places, 410.0, 490.0)]
    both = [*runs("vm:101", "pve1", 420), *runs("vm:101", "pve2", 127, 480)[1:]]
    assert result_of("runs_on_two_nodes", *moves, *both)[0] == "accepted"


def test_a_migration_excuses_no_third_node() -> None:
    """The guest moves from pve2 to pve3, and pve1 runs it meanwhile."""
    move = [
        seen("service/vm:101", "started@pve2", "migrate@pve2", 410.0, 411.0),
        seen("service/vm:101", "migrate@pve2", "started@pve3", 489.0, 490.0),
        *runs("vm:101", "pve2", 127, 480)[1:],
    ]
    assert result_of("runs_on_two_nodes", *move)[0] == "accepted"
    assert result_of("runs_on_two_nodes", *move, *runs("vm:101", "pve1", 420, 440))[0] == "rejected"


def test_unread_processes_tell_nothing() -> None:
    """A node that lives, and whose processes nobody read, may run any guest."""
    unread = [entry for entry in accepted_run() if entry.data.get("probe") != "processes:pve2"]
    test = judged(unread)
    assert test["verdict"] == "inconclusive"
    assert "the processes of pve2 were not read after the fault" in test["reason"]


def test_no_rule_accepts_a_journal_that_does_not_describe_the_site() -> None:
    """Without the site's nodes and guests a rule has nothing to look at, and says so."""
    claims = judged(without(accepted_run(), "scene"))["claims"]
    verdicts = {claim["measure"]: claim["verdict"] for claim in claims if claim["measure"] in RULES}
    assert verdicts == {
        **dict.fromkeys(RULES.keys() - {"failed_watchdogs", "late_services", "reboots_from_inside"}, "inconclusive"),
        "harm_found_by_audits": "accepted",
    }


def test_each_fault_accounts_for_one_start() -> None:
    """A guest that HA started again, three minutes after its recovery, relapsed."""
    again = runs("vm:101", "pve2", 127, 330, 332)[1:]
    assert result_of("relapses", *again) == ("rejected", "vm:101", "rejected")
    run = accepted_run()
    entries = [*run[:-3], *again, *run[-3:]]
    rebooted = changed(entries, "tasks", tasks=[task("qmreboot", "101", 320, 331)])
    assert judged(rebooted)["verdict"] == "accepted", "a colleague did it"
    assert judged(changed(entries, "tasks", tasks=[task("qmreboot", "101", 200, 210)]))["verdict"] == "rejected"
    assert judged(changed(entries, "tasks", tasks=[task("vzdump", "", -1, 5)]))["verdict"] == "rejected", (
        "not there yet"
    )


def test_a_trial_accounts_for_no_start() -> None:
    """It is too short to take a guest down."""
    facts = gather(chained([*accepted_run(), *runs("vm:101", "pve2", 127, 330, 332)[1:]])).tests[TEST]
    facts.faults.append(replace(facts.faults[0], trial=True, before=ns(-15)))
    assert [breach.subject for breach in RULES["relapses"].check(facts)] == ["vm:101"]


def test_a_fault_that_moves_a_guest_accounts_for_no_crash() -> None:
    """The guest was migrated, and its process died on the new node."""
    run = [entry for entry in accepted_run() if not entry.data.get("what", "").startswith(("service/", "runs/"))]
    moved = [seen("service/vm:101", "started@pve1", "started@pve2", -1, 10), *runs("vm:101", "pve1", -20, 9)]
    run = changed(run, "fault.plan", about={"of": ["vm:101"], "down": ["vm:101"]})
    for moments, breaches in (((8,), []), ((8, 300, 302), ["vm:101"])):
        facts = gather(chained([*run, *moved, *runs("vm:101", "pve2", *moments)])).tests[TEST]
        facts.faults[0].heal_at = ns(400)
        assert [breach.subject for breach in RULES["relapses"].check(facts)] == breaches
    facts.faults[0].proves = "guest-killed"
    assert not list(RULES["relapses"].check(facts)), "a kill explains one start, also if HA moves the guest for it"


def test_a_guest_moves_away_and_home() -> None:
    """A further move is a relapse, unless a colleague requested it."""
    home = seen("service/vm:101", "started@pve2", "started@pve1", 410, 420)
    away = seen("service/vm:101", "started@pve1", "started@pve2", 450, 460)
    assert result_of("relapses", home)[0] == "accepted"
    assert result_of("relapses", home, away) == ("rejected", "vm:101", "rejected")
    run = changed(accepted_run(), "tasks", tasks=[task("hamigrate", "101", 445, 446)])
    assert judged([*run[:-3], home, away, *run[-3:]])["verdict"] == "accepted"


@pytest.mark.parametrize("state", ["migrate", "relocate", "request_stop"])
def test_a_start_that_was_asked_for_is_no_relapse(state: str) -> None:
    """The run moves a guest home, for which a container starts again."""
    moved = [
        seen("service/vm:101", "started@pve2", f"{state}@pve2", 410, 411),
        seen("service/vm:101", f"{state}@pve2", "started@pve1", 440, 441),
        *runs("vm:101", "pve2", 127, 420)[1:],
        *runs("vm:101", "pve1", 430),
    ]
    assert result_of("relapses", *moved)[0] == "accepted"


def test_a_relocated_container_starts_after_its_move() -> None:
    """HA calls it started on its new node, and only then starts it there, once."""
    moved = [
        seen("service/vm:101", "started@pve2", "relocate@pve2", 410, 411),
        seen("service/vm:101", "relocate@pve2", "started@pve1", 420, 421),
        *runs("vm:101", "pve2", 127, 415)[1:],
    ]
    once = seen("runs/vm:101@pve1", "gone", "running", 425, 426)
    assert result_of("relapses", *moved, once)[0] == "accepted"
    again = [
        seen("runs/vm:101@pve1", "running", "gone", 440, 441),
        seen("runs/vm:101@pve1", "gone", "running", 445, 446),
    ]
    assert result_of("relapses", *moved, once, *again)[0] == "rejected"


@pytest.mark.parametrize(("seconds", "verdict"), [(4, "accepted"), (8, "rejected"), (40, "rejected")])
def test_a_second_outage_is_a_relapse(seconds: int, verdict: str) -> None:
    """If it lasts for five seconds: a lost packet is none."""
    entries = [
        entry for entry in accepted_run() if entry.data.get("first") != samples("", "good", 147.1, 0).data["first"]
    ]
    again = [
        samples("tcp:vm:101", "good", 147.1, 299.9),
        samples("tcp:vm:101", "bad", 300, 300 + seconds),
        samples("tcp:vm:101", "good", 300.1 + seconds, 500),
    ]
    test = judged([*entries[:-3], *again, *entries[-3:]])
    assert {claim["verdict"] for claim in test["claims"] if claim["measure"] == "relapses"} == {verdict}, test["reason"]


@pytest.mark.parametrize(
    ("state", "seconds", "tasks", "verdict"),
    [
        ("migrate", 40, [], "rejected"),
        ("migrate", 5, [], "accepted"),
        ("relocate", 40, [], "accepted"),
        ("migrate", 40, [task("hamigrate", "101", 409, 411)], "accepted"),
    ],
)
def test_a_live_migration_explains_only_a_pause(state: str, seconds: int, tasks: list[object], verdict: str) -> None:
    """A VM must answer on its way home, unless it is relocated or a colleague moves it."""
    moved = [
        seen("service/vm:101", "started@pve2", f"{state}@pve2", 410, 411),
        seen("service/vm:101", f"{state}@pve2", "started@pve1", 440, 441),
        *probed("http", "vm:101", (1, 147), (420, 420 + seconds)),
    ]
    run = changed(accepted_run(), "tasks", tasks=[task("qmigrate", "101", 411, 440), *tasks])
    test = judged([*run[:-3], *moved, *run[-3:]])
    assert {claim["verdict"] for claim in test["claims"] if claim["measure"] == "relapses"} == {verdict}, test["reason"]


@pytest.mark.parametrize("begin", [407, 443])
def test_the_task_of_a_live_migration_explains_no_long_outage_either(begin: int) -> None:
    moved = [
        seen("service/vm:101", "started@pve2", "migrate@pve2", 410, 411),
        seen("service/vm:101", "migrate@pve2", "started@pve1", 440, 441),
        *probed("http", "vm:101", (1, 147), (begin, begin + 17)),
    ]
    run = changed(accepted_run(), "tasks", tasks=[task("qmigrate", "101", 406, 444)])
    test = judged([*run[:-3], *moved, *run[-3:]])
    assert {claim["verdict"] for claim in test["claims"] if claim["measure"] == "relapses"} == {"rejected"}


def probed(kind: str, sid: str, *outages: tuple[float, float]) -> list[Entry]:
    """A further probe of the guest, which answers well except between these moments."""
    probe = f"{kind}:{sid}:9"
    entries = [Entry("watch", {"probe": probe, "subject": sid, "what": kind, "period_ms": 1000}, TEST)]
    since = -30.0
    for begin, end in outages:
        entries += [samples(probe, "good", since, begin - 0.1), samples(probe, "bad", begin, end)]
        since = end + 0.1
    return [*entries, samples(probe, "good", since, 500)]


@pytest.mark.parametrize(
    ("kind", "outages"), [("http", [(300, 340)]), ("tcp", [(300, 303), (330, 333), (360, 363)])], ids=["page", "short"]
)
def test_any_interruption_is_a_relapse(kind: str, outages: list[tuple[float, float]]) -> None:
    """Also if the port stays open while the application fails, or if no single outage is long."""
    assert result_of("relapses", *probed(kind, "vm:101", (0, 147)))[0] == "accepted"
    assert result_of("relapses", *probed(kind, "vm:101", (0, 147), *outages))[0] == "rejected"


def test_a_fault_explains_only_the_first_of_several_short_outages() -> None:
    """Together they are no single outage, though the guest had no other."""
    assert result_of("relapses", *probed("tcp", "vm:101", (300, 303), (330, 333), (360, 363)))[0] == "rejected"


def test_a_node_that_is_reset_twice_is_rejected() -> None:
    """The power cut accounts for its first new boot id alone."""
    boots = [seen("boots/pve1", "a", "b", 0, 60), seen("boots/pve1", "b", "c", 300, 310)]
    assert result_of("relapses", boots[0])[0] == "accepted"
    assert result_of("relapses", *boots) == ("rejected", "pve1", "rejected")


def test_a_fault_of_another_node_accounts_for_no_reset() -> None:
    """In a rolling update each node has one reboot, however many faults came before."""
    facts = gather(chained([*accepted_run()[:-3], seen("boots/pve1", "a", "b", 0, 60)])).tests[TEST]
    facts.faults.append(replace(facts.faults[0], down=("pve2",), before=ns(200)))
    assert list(RULES["relapses"].check(facts)) == []
    facts = gather(
        chained([*accepted_run()[:-3], seen("boots/pve1", "a", "b", 0, 60), seen("boots/pve1", "b", "c", 300, 310)])
    ).tests[TEST]
    facts.faults.append(replace(facts.faults[0], down=("pve2",), before=ns(200)))
    assert [breach.subject for breach in RULES["relapses"].check(facts)] == ["pve1"]


def test_failed_tasks_are_named_after_the_reason() -> None:
    """They often say why a guest didn't start or move. They decide nothing."""
    failed = "qmstart 101 on pve2: storage 'vault' is not online"
    run = changed(accepted_run(), "tasks", failed=[failed])
    assert judged(run) == judged(accepted_run())
    assert failed in judged(changed(run, "audit", answer="no"))["findings"][0]["details"]
    without_details = judged(changed(run, "audit", answer="no", saw=""))["findings"][0]
    assert (failed in without_details["headline"], failed in without_details["details"]) == (False, True)


@pytest.mark.parametrize(("answer", "verdict"), [("no", "rejected"), ("cant_tell", "inconclusive"), ("yes", None)])
def test_the_site_must_be_ready_when_the_run_ends(answer: str, verdict: str | None) -> None:
    """Though every test was accepted."""
    left = Entry("snapshot", {"as": "left", "site": {}, "differences": [], "ready": {"answer": answer, "saw": "so"}})
    run = [entry for entry in accepted_run() if entry.data.get("as") != "left"]
    result = judge(chained([*run[:-1], left, run[-1]]))
    assert next((test.verdict for test in result.tests if test.id == "end"), None) == verdict
    assert result.verdict.startswith(verdict or "accepted")


def test_without_any_audit_nothing_is_accepted() -> None:
    """Also if the test claims nothing about audits."""
    claims = [entry for entry in accepted_run() if entry.data.get("measure") not in ("violations", "collateral_resets")]
    assert judged(claims)["verdict"] == "accepted"
    test = judged(without(claims, "audit"))
    assert test["verdict"] == "inconclusive"
    assert "no audit was made" in test["reason"]


@pytest.mark.parametrize(("audits", "verdict"), [(["boot_ids"], "accepted"), (["boot_ids", "quorate"], "inconclusive")])
def test_every_audit_must_have_been_made(audits: list[str], verdict: str) -> None:
    """The journal says which the run wanted to make."""
    assert judged(changed(accepted_run(), "scene", audits=audits))["verdict"] == verdict


def test_the_reset_of_another_node_is_harm() -> None:
    """An audit finds it, and the rule names the audit."""
    reset = Entry("audit", {"audit": "boot_ids", "answer": "no", "saw": "reset although not meant to be: pve2"}, TEST)
    unknown = Entry("audit", {"audit": "quorate", "answer": "cant_tell", "saw": "no answer"}, TEST)
    assert result_of("harm_found_by_audits", reset, unknown) == ("rejected", "cluster", "rejected")
    assert result_of("harm_found_by_audits", unknown) == ("inconclusive", "cluster", "inconclusive")


def away(seconds: float, *claims: Entry, **guest: Any) -> dict[str, Any]:
    """The verdict on a run in which the guest did not answer for that long, and that claims only this about it."""
    return judged(run_with_outage(seconds, *claims, **guest))


def run_with_outage(seconds: float, *claims: Entry, **guest: Any) -> list[Entry]:
    entries = [
        entry
        for entry in changed(accepted_run(), "scene", guests={"vm:101": HOME | guest})
        if entry.data.get("measure") not in ("recovery_time", "downtime", "not_before_death")
        and not (entry.data.get("probe") == "tcp:vm:101" and entry.kind == "samples" and entry.data["last"] > ns(0))
    ]
    bad = samples("tcp:vm:101", "bad", 0, seconds)
    good = samples("tcp:vm:101", "good", seconds + 0.1, 900)
    return [*entries[:-3], *claims, bad, *([good] if seconds < 900 else []), *entries[-3:]]


@pytest.mark.parametrize(
    ("seconds", "verdict"), [(290, "accepted"), (299.95, "inconclusive"), (600, "rejected"), (900, "rejected")]
)
def test_every_outage_is_judged_against_the_rto(seconds: float, verdict: str) -> None:
    """Although the test claims no time, and waited patiently. Also if the guest never answered again."""
    test = away(seconds)
    assert test["verdict"] == verdict, test["reason"]
    if verdict == "rejected":
        assert subjects(test, "late_recoveries") == ["vm:101"]


def test_a_guest_that_people_stopped_may_be_away() -> None:
    """HA was asked to stop it. That HA gave it to another node, between two looks at it, is no such thing."""
    stopped = seen("service/vm:101", "started@pve2", "stopped@pve2", 300, 301)
    moved = seen("service/vm:101", "started@pve1", "started@pve2", 300, 305)
    assert away(600, stopped)["verdict"] == "accepted"
    assert away(600, moved)["verdict"] == "rejected"


@pytest.mark.parametrize(
    ("sid", "claimed", "late"), [("vm:101", 700, False), ("vm:102", 700, True), ("vm:101", -5, True)]
)
def test_a_time_of_its_own_takes_the_place_of_the_rto(sid: str, claimed: int, late: bool) -> None:
    """The test knows that this takes longer, as the reset of a whole site does. It knows nothing of later outages."""
    facts = gather(chained(run_with_outage(600, claim("downtime", sid, "at_most", 1200)))).tests[TEST]
    facts.claimed_at = ns(claimed)
    assert [breach.subject for breach in RULES["late_recoveries"].check(facts)] == ["vm:101"] * late


def test_only_guests_under_ha_have_an_rto() -> None:
    """Nobody starts the others elsewhere, nor those of which the inventory says nothing."""
    assert away(600, ha=False)["verdict"] == "accepted"
    assert away(600, rto=None)["verdict"] == "accepted"


@pytest.mark.parametrize(("seconds", "late"), [(1100, []), (1300, ["pve1"])])
def test_a_node_must_return_in_time(seconds: int, late: list[str]) -> None:
    """In the time that the site may take to settle after the heal, however long the fault was in force."""
    entries = [entry for entry in accepted_run() if entry.data.get("old") != "offline"]
    returned = seen("membership/pve1", "offline", "online", 3599 + seconds, 3600 + seconds)
    facts = gather(chained([*entries, returned])).tests[TEST]
    facts.faults[0].heal_at = ns(3600)
    assert [breach.subject for breach in RULES["late_returns"].check(facts)] == late


def test_a_return_that_nobody_saw_cannot_be_judged() -> None:
    """Though the fault was healed."""
    unseen = judged([entry for entry in accepted_run() if entry.data.get("old") != "offline"])
    assert unseen["verdict"] == "inconclusive"
    assert "when pve1 was back was not seen" in unseen["reason"]


BESIDE = {"vm:101": HOME, "vm:103": {"was": "running@pve2", "ha": True}, "vm:107": {"was": "running@pve2", "ha": False}}
"""The builder's guest, and two on the other node."""


def beside(*more: Entry, tasks: Iterable[list[str | int]] = (), **fault: Any) -> dict[str, Any]:
    """The verdict on a run in which this happened to guests on a node that no fault was aimed at."""
    run = changed(changed(accepted_run(), "scene", guests=BESIDE), "tasks", tasks=list(tasks))
    return judged([*changed(run, "fault.plan", **fault)[:-3], *more, *run[-3:]])


def test_a_guest_without_ha_runs_on_one_node_too() -> None:
    """Except while a task migrates it."""
    twice = [*runs("vm:107", "pve2", -20), *runs("vm:107", "pve1", 420, 480)]
    assert subjects(beside(*twice), "runs_on_two_nodes") == ["vm:107"]
    assert "runs_on_two_nodes" in codes(beside(*twice, tasks=[task("qmigrate", "107", 300, 310)]))
    assert set(codes(beside(*twice))) == {"runs_on_two_nodes"}  # the end of the second process is no news
    assert beside(*twice, tasks=[task("qmigrate", "107", 415, 485)])["verdict"] == "accepted"


@pytest.mark.parametrize("sid", ["vm:103", "vm:107"])
@pytest.mark.parametrize("at", [20, 450])
def test_a_bystander_must_not_be_restarted(sid: str, at: int) -> None:
    """With HA or without, and however long after the fault."""
    entries = [*changed(accepted_run(), "scene", guests=BESIDE), *runs(sid, "pve2", -20, at, at + 5)]
    facts = gather(chained(entries)).tests[TEST]
    facts.faults[0].heal_at, facts.claimed_at = ns(200), ns(500)
    (breach,) = RULES["harm_to_bystanders"].check(facts)
    assert (breach.code, breach.subject, breach.fields) == ("bystander-restarted", sid, {"node": "pve2"})


@pytest.mark.parametrize("sid", ["ct:107", "ct:103", "vm:107"])
@pytest.mark.parametrize("told", [True, False])
def test_a_guest_may_shut_itself_down(sid: str, told: bool) -> None:
    """If its node's journal tells that."""
    guests = {"vm:101": HOME, sid: BESIDE[sid.replace("ct", "vm")]}
    tasks = [task("vzstart", sid[3:], 515, 525), *[task("poweroff", sid[3:], 310, 405)] * told]
    run = changed(accepted_run(), "tasks", tasks=tasks)
    facts = gather(chained([*changed(run, "scene", guests=guests), *runs(sid, "pve2", -20, 400, 520)])).tests[TEST]
    assert [breach.subject for breach in RULES["harm_to_bystanders"].check(facts)] == [sid] * (not told)


@pytest.mark.parametrize(
    ("row", "verdict"),
    [
        (task("qmshutdown", "103", 190, 201), "accepted"),
        (task("vzdump", "", 100, 300), "accepted"),
        (task("qmshutdown", "107", 190, 201), "rejected"),
        (task("qmsnapshot", "103", 20, 30), "rejected"),
        (task("qmsnapshot", "103", 230, 240), "rejected"),
        (task("vzdump", "", 20, 30), "rejected"),
        (task("vzdump", "", 100, 300, "pve1"), "rejected"),
    ],
)
def test_a_task_explains_only_what_begins_while_it_runs(row: list[str | int], verdict: str) -> None:
    """And only for its own guest; a backup job for the guests of its node."""
    assert beside(*runs("vm:103", "pve2", -20, 200, 400), tasks=[row])["verdict"] == verdict
    silent = [*runs("vm:103", "pve2", -20), *probed("tcp", "vm:103", (200, 260))]
    assert beside(*silent, tasks=[row])["verdict"] == verdict


@pytest.mark.parametrize(
    ("outages", "found"),
    [
        ([(200, 203), (230, 233)], []),
        ([(at, at + 0.3) for at in range(200, 400, 20)], []),
        ([(200, 203), (230, 233), (260, 263)], ["bystander-brief-outage"]),
        ([(200, 212)], ["bystander-brief-outage"]),
        ([(200, 208), (230, 238)], ["bystander-outage"]),
    ],
)
def test_short_outages_add_up(outages: list[tuple[float, float]], found: list[str]) -> None:
    """Three are reported, and fifteen seconds in all fail the test. Lost packets don't count."""
    test = beside(*probed("tcp", "vm:103", *outages))
    assert (codes(test), test["verdict"] == "rejected") == (found, "bystander-outage" in found)


@pytest.mark.parametrize(
    ("silent", "since", "reboots", "verdict"),
    [
        (["vm:103"], 20, True, "inconclusive"),
        (["vm:103"], -5, False, "inconclusive"),
        (["vm:103"], 20, False, "rejected"),
        (["vm:103", "vm:101"], 20, True, "rejected"),
    ],
)
def test_a_long_silence_that_may_be_a_bystanders_own_doing_rejects_nothing(silent, since, reboots, verdict) -> None:
    finding = not_met(replace(NOT_MET, name=GUESTS_RESPOND), "they respond", 400, "no response", silent=silent)
    more = [Entry("expect", ExpectLine("they respond", 400, "not_met", findings=[finding]).to_json(), TEST)]
    more += probed("tcp", "vm:103", (since, 450))
    if reboots:
        more.append(seen("reboots/vm:103", None, "rebooted", 420, 450))
    run = changed(accepted_run(), "scene", guests=BESIDE | {"vm:103": BESIDE["vm:103"] | {"rto": 360.0}})
    assert judged([*run[:-3], *more, *run[-3:]])["verdict"] == verdict


def test_an_outage_without_an_end_is_not_brief() -> None:
    assert codes(beside(*probed("tcp", "vm:103", (492, 500))[:-1])) == ["bystander-outage"]


def test_a_warning_hides_no_harm_to_another_guest() -> None:
    test = beside(*probed("tcp", "vm:103", (200, 208)), *runs("vm:107", "pve2", -20, 100, 110))
    assert (test["verdict"], codes(test)) == ("rejected", ["bystander-brief-outage", "bystander-restarted"])


def test_earlier_rules_have_no_warnings() -> None:
    """A brief outage failed the test then, and a reboot from inside didn't."""
    run = [run_open(rules=4), *changed(accepted_run(), "scene", guests=BESIDE)[1:]]
    rebooted = seen("reboots/vm:107", None, "rebooted", 100, 130)
    assert judged([*run[:-3], *probed("tcp", "vm:103", (200, 208)), *run[-3:]])["verdict"] == "rejected"
    assert codes(judged([*run[:-3], rebooted, *run[-3:]])) == []


@pytest.mark.parametrize(("default", "verdict"), [(True, "accepted"), (False, "rejected")])
def test_a_claim_against_a_default_only_warns(default: bool, verdict: str) -> None:
    test = judged(changed(accepted_run(), "claim", objective=1.0, default=default))
    assert (test["verdict"], "recovery_time" in codes(test)) == (verdict, True)


@pytest.mark.parametrize(("kind", "on_ceph"), [("http", "accepted"), ("agent", "accepted"), ("icmp", "rejected")])
def test_every_probe_of_a_bystander_counts(kind: str, on_ceph: str) -> None:
    """On Ceph a program may wait for its disk as long as the objective allows. The guest's kernel doesn't."""
    silent = probed(kind, "vm:103", (10, 35))
    assert subjects(beside(*silent), "bystander-outage") == ["vm:103"]
    run = changed(accepted_run(), "scene", guests=BESIDE | {"vm:103": BESIDE["vm:103"] | {"stall": 30.0}})
    assert judged([*run[:-3], *silent, *run[-3:]])["verdict"] == on_ceph


@pytest.mark.parametrize("answers", [100, 5])
@pytest.mark.parametrize(("milliseconds", "breaches"), [(12, []), (400, ["vm:103"])])
def test_a_bystander_must_stay_fast_during_the_fault(milliseconds: int, breaches: list[str], answers: int) -> None:
    """Though it is as fast as before once the fault is healed. One that the test doesn't watch has few answers."""
    entries = [*changed(accepted_run(), "scene", guests=BESIDE), *probed("tcp", "vm:103")]
    facts = gather(chained(entries)).tests[TEST]
    facts.faults[0].healed_at, facts.claimed_at = ns(200), ns(500)
    for since, until, took in ((-30, -2, 10), (-2, 200, milliseconds), (200, 500, 10)):
        facts.took.append(Took("tcp:vm:103:9", "vm:103", ns(since), ns(until), [(step(took * 1_000_000), answers)]))
    assert [breach.subject for breach in RULES["harm_to_bystanders"].check(facts)] == breaches


@pytest.mark.parametrize(("seconds", "verdict"), [(5, "accepted"), (30, "rejected")])
def test_a_bystander_must_go_on_answering(seconds: int, verdict: str) -> None:
    """A live migration's pause is none, and a lost packet neither."""
    probe = "tcp:vm:103"
    watch = Entry("watch", {"probe": probe, "subject": "vm:103", "what": "tcp", "period_ms": 1000}, TEST)
    good = samples(probe, "good", -30, 9.9)
    bad = samples(probe, "bad", 10, 10 + seconds)
    assert beside(watch, good, bad, samples(probe, "good", 10.1 + seconds, 500))["verdict"] == verdict


@pytest.mark.parametrize(
    ("kind", "outage", "verdict"),
    [
        ("tcp", (300, 320), "accepted"),
        ("http", (298, 322), "accepted"),
        ("tcp", (290, 320), "rejected"),  # it was silent before the change
        ("tcp", (300, 330), "rejected"),  # it is silent at the new address
        ("tcp", (400, 406), "rejected"),
        ("agent", (300, 320), "rejected"),
    ],
)
def test_a_new_address_explains_only_its_own_silence(kind: str, outage: tuple[int, int], verdict: str) -> None:
    """That is the time from the change until the probes ask there, for a bystander as after a recovery."""
    bystander, recovered = (seen(f"address/vm:{vmid}", "192.0.2.7", "192.0.2.8", 300, 320) for vmid in (103, 101))
    assert bool(codes(beside(*probed(kind, "vm:103", outage), bystander))) == (verdict == "rejected")
    if kind != "agent":  # a port of that guest is probed too, so its agent doesn't count
        assert result_of("relapses", *probed(kind, "vm:101", (0, 147), outage), recovered)[0] == verdict


def test_a_guest_may_reboot_itself() -> None:
    """A VM then counts its page faults anew in the same QEMU; a container is started without any task. Once each."""
    probe = "tcp:vm:103"
    watch = Entry("watch", {"probe": probe, "subject": "vm:103", "what": "tcp", "period_ms": 1000}, TEST)
    silent = [samples(probe, "good", -30, 9.9), samples(probe, "bad", 10, 40), samples(probe, "good", 40.1, 500)]
    rebooted = seen("reboots/vm:103", None, "rebooted", -30, 500)
    assert beside(watch, *silent, rebooted)["verdict"] == "accepted"
    twice = [*silent[:2], samples(probe, "good", 40.1, 59.9), samples(probe, "bad", 60, 90)]
    assert beside(watch, *twice, samples(probe, "good", 90.1, 500), rebooted)["verdict"] == "rejected"
    container = {**BESIDE, "ct:104": {"was": "running@pve2", "ha": True}}
    run = changed(accepted_run(), "scene", guests=container)
    again = runs("ct:104", "pve2", -20, 20, 25)
    assert judged([*run[:-3], *again, *run[-3:]])["verdict"] == "accepted"
    by_ha = changed([*run[:-3], *again, *run[-3:]], "tasks", tasks=[task("vzstart", "104", 24, 26)])
    assert judged(by_ha)["verdict"] == "rejected"


def test_the_half_that_wins_a_split_is_a_bystander() -> None:
    """The plan can only guess which half loses; the reset shows it."""
    reset = seen("boots/pve1", "a", "b", 0, 60)
    silent = probed("tcp", "vm:103", (200, 220))
    about = {"about": {"of": ["pve1", "pve2"], "down": ["pve1", "pve2"]}}
    assert "vm:103" not in subjects(beside(reset, *silent, **about), "bystander-outage")
    split = beside(reset, *silent, **about, params={"node": "pve1", "halves": True})
    assert "vm:103" in subjects(split, "bystander-outage")


def test_guests_of_a_node_that_was_reset_are_no_bystanders() -> None:
    """Other rules say whether the node was to be reset."""
    reset = seen("boots/pve2", "a", "b", 15, 25)
    assert beside(*runs("vm:103", "pve2", -20, 20, 25), reset)["verdict"] == "accepted"


@pytest.mark.parametrize(
    ("about", "restarted", "silent"),
    [
        ({"of": ["sw1"], "down": []}, "rejected", "rejected"),
        ({"of": ["pve1", "pve2"], "down": []}, "rejected", "rejected"),
        ({"of": ["vault"], "down": [], "hung": ["vm:103"]}, "rejected", "accepted"),
        ({"of": ["pve2"], "down": ["pve2"]}, "accepted", "accepted"),
    ],
    ids=["switch", "link", "storage", "node"],
)
def test_bystanders_are_those_outside_the_reach(about: dict[str, list[str]], restarted: str, silent: str) -> None:
    """What a fault is aimed at doesn't matter, only what it is meant to take down or to hold up."""
    for happened, verdict in (
        (runs("vm:103", "pve2", -20, 20, 25), restarted),
        (probed("tcp", "vm:103", (5, 35)), silent),
    ):
        claims = beside(*happened, about=about)["claims"]
        harmed = {claim["subject"] for claim in claims if claim["measure"] == "harm_to_bystanders"}
        assert ("vm:103" in harmed) is (verdict == "rejected")


def test_tasks_that_nobody_read_leave_a_restart_open() -> None:
    """It may have been a colleague's."""
    entries = without(changed(accepted_run(), "scene", guests=BESIDE), "tasks")
    test = judged([*entries[:-3], *runs("vm:103", "pve2", -20, 20, 25), *entries[-3:]])
    assert test["verdict"] == "inconclusive"
    assert subjects(test, "bystander-restarted") == ["vm:103"]


def test_what_the_run_put_right_is_told() -> None:
    """In the verdict and on the terminal, though the test is accepted."""
    text = "vm:107 was stopped on pve3, so it was started"
    notes = [Entry("note", {"text": text, "repaired": True}, TEST), Entry("note", {"text": "something else"}, TEST)]
    run = accepted_run()
    verdict = judge(chained([*run[:-3], *notes, *run[-3:]])).to_json()
    assert [test["repaired"] for test in verdict["tests"]] == [[], [text]]
    assert any(f"repaired by the run: {text}" in line for line in summary_lines(StoredRun.read(verdict)))


@pytest.mark.parametrize(
    ("outage", "row", "counted"),
    [
        ((300, 304), task("qmsnapshot", "101", 295, 310), False),
        ((300, 330), task("qmsnapshot", "101", 295, 310), True),
        ((300, 304), task("qmsnapshot", "102", 295, 310), True),
        ((300, 400), task("hastop", "101", 280, 281), False),
        ((300, 304), task("hastop", "101", 320, 321), True),
        ((0, 4), task("vzdump", "101", -20, 310), True),
    ],
)
def test_an_outage_that_people_caused_is_no_downtime(outage, row, counted) -> None:
    """Unless it outlasts their task, or began before it or with the fault."""
    run = changed(without(without(accepted_run(), "samples"), "watch"), "tasks", tasks=[row])
    facts = gather(chained([*run[:-3], *probed("tcp", "vm:101", outage), *run[-3:]])).tests[TEST]
    facts.claimed_at = ns(450)
    assert (judge_downtime(facts, "vm:101", {}).low > 3) is counted


def test_a_vm_that_powered_itself_off_was_not_harmed() -> None:
    """Also during the fault, and if HA starts it again. Another VM's power-off explains nothing."""
    ended = runs("vm:103", "pve2", -20, 100, 110)
    assert beside(*ended, tasks=[task("poweroff", "103", 10, 105)])["verdict"] == "accepted"
    assert codes(beside(*ended, tasks=[task("poweroff", "107", 10, 105)])) == ["bystander-restarted"]


def test_a_vm_that_fails_inside_its_qemu_is_harmed() -> None:
    """A snapshot may pause it, and an update may take two reboots."""
    there = runs("vm:107", "pve2", -20)
    paused = seen("halts/vm:107", None, "paused", 100, 130)
    assert codes(beside(*there, paused)) == ["vm-paused"]
    assert beside(*there, paused, tasks=[task("qmsnapshot", "107", 125, 135)])["verdict"] == "accepted"
    reboots = [seen("reboots/vm:107", None, "rebooted", at, at + 30) for at in (100, 200, 300)]
    twice = beside(*there, *reboots[:2])
    assert (twice["verdict"], subjects(twice, "reboots_from_inside")) == ("accepted", ["vm:107"])
    assert subjects(beside(*there, *reboots), "vm-keeps-rebooting") == ["vm:107"]


def test_a_qemu_that_only_the_journal_tells_of_is_a_second_process() -> None:
    """Unless a migration to that node was given up."""
    there = runs("vm:107", "pve2", -20)
    ended = seen("ended/vm:107@pve1", None, "ended", 300, 305)
    assert "pve1 and pve2 both ran it" in beside(*there, ended)["reason"]
    assert beside(*there, ended, tasks=[task("qmigrate", "107", 280, 299)])["verdict"] == "accepted"


def test_a_double_run_is_named_before_what_follows_from_it() -> None:
    """A reason shows three findings at most."""
    harm = Entry("audit", {"audit": "bad_news", "answer": "no", "saw": "pve1: a disk failed"}, TEST)
    test = beside(harm, *runs("vm:103", "pve2", -20), *runs("vm:103", "pve1", 300, 400))
    assert codes(test) == ["runs_on_two_nodes", "bad_news"]


@pytest.mark.parametrize(("seconds", "excused"), [(60, True), (400, False)])
def test_a_container_that_a_colleague_moves_must_return_within_its_rto(seconds: int, excused: bool) -> None:
    """A longer outage counts as downtime."""
    facts = SimpleNamespace(
        faults=[],
        tasks=[TaskRecord("hamigrate", "104", "pve2", 95 * SECOND, 105 * SECOND)],
        scene=SceneLine(guests={"ct:104": SceneGuest(rto=300)}),
        told=lambda what: [],
    )
    begin = 110 * SECOND
    end = (110 + seconds) * SECOND
    outage = SimpleNamespace(start_low=begin, start_high=begin, end_low=end, end_high=end)
    assert downtimes._by_people(facts, "ct:104", outage) is excused

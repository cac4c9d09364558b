"""The rules of contributing/record.md that concern the present site, and that all their readers agree."""

from datetime import date, timedelta
from typing import Any

import pytest

from pytest_pveha.acceptance.attestation import attestation
from pytest_pveha.acceptance.concessions import relaxed
from pytest_pveha.acceptance.model import READY
from pytest_pveha.acceptance.overview import standing
from pytest_pveha.acceptance.proving_runs import ProvingRun, with_proving_runs
from pytest_pveha.acceptance.record_text import NODE_TIMES, document
from pytest_pveha.acceptance.requirements import ANYTHING, evaluate
from pytest_pveha.acceptance.status import LAST_LOOK
from pytest_pveha.faults.safety.objections import backups
from pytest_pveha.hooks.acceptance_record import REJECTS, outlook_of
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.logbook.kinds import RecoveryTimes, Timed
from pytest_pveha.readiness.backups import NO_BACKUP
from pytest_pveha.readiness.cluster import UNMANAGED
from pytest_pveha.results.report.badges import badge
from pytest_pveha.run.evacuations import NO_ROOM
from pytest_pveha.run.interlock_check import INTERLOCK
from pytest_pveha.run.read_present_site import CheckAnswer, HaGuest
from pytest_pveha.terms import refusals
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.found_guests import UNDER_HA, WITHOUT_HA, FoundGuest, found_to_json
from tests.unit.acceptance.conftest import NODES, NOW, OTHERS, POWER, Lab, restore_test
from tests.unit.acceptance.test_changing_site import ISO, web_now
from tests.unit.acceptance.test_completeness import (
    BACKUP,
    CONSENT,
    UNTIMED,
    add_container,
    answers,
    commands,
    due,
    open_,
    passed,
    restore_of,
    restored,
    spared,
    turn,
    turns,
)

__all__ = ["spared"]

GUESTS = ("vm:101", "vm:102")
REBOOT = "suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]"
POLICY = "datacenter option ha"
DISARMED = CheckAnswer("armed", (Finding("armed", "fail", "rejected", "HA is disarmed", "Arm it"),), blocks=True)
WATCHDOG = "/etc/default/pve-ha-manager"
CONFIGURED = {"corosync.conf": {"": "a"}, "node pve2": {WATCHDOG: "a"}, "storage.cfg": {"nfs: iso": "a"}}


def look(*checks: CheckAnswer, **more: Any) -> dict[str, Any]:
    return {"nodes": frozenset(NODES), "checks": [CheckAnswer(INTERLOCK), *checks], **more}


def refuse(lab: Lab, code: str, test: str = POWER, subject: str = "", **judged: Any) -> None:
    finding = Finding(code, "unsafe", "not proven", "it was refused", "Repair it", subject).to_json()
    entry = {"id": test, "title": "", "verdict": "not proven", "reason": "refused", "findings": [finding], "claims": []}
    others = [row for row in OTHERS if row["id"] not in test]
    lab.run(
        test=None, judged={"tests": [entry | {"phases": []}], **judged}, selected=[{"id": test}], not_applicable=others
    )


def is_overdue(lab: Lab, days: int = 0) -> bool:
    now = NOW + timedelta(days)
    return standing(lab.reports, lab.inventory(), now).overdue(now)


@pytest.fixture
def complete(lab: Lab) -> Lab:
    settings = dict.fromkeys((POLICY, "datacenter option crs", "datacenter option fencing"), "not set")
    lab.snapshot = {"configuration": CONFIGURED, "settings": settings}
    turns(lab)
    return lab


def test_a_proof_holds_for_a_quarter_for_all_readers(complete: Lab) -> None:
    assert complete.status().until == date(2026, 3, 31)
    for days, has_expired in ((40, False), (59, True)):
        record = complete.status(days=days)
        job = due(complete, "pve1", days=days)
        assert [not record.is_complete, is_overdue(complete, days), bool(job.reasons)] == [has_expired] * 3


def test_only_its_own_settings_reopen_a_proof(complete: Lab) -> None:
    changes = [
        ({"configuration": CONFIGURED | {"storage.cfg": {"nfs: iso": "b"}, "vm:101": {"memory": "b"}}}, set()),
        ({"settings": {POLICY: "shutdown_policy=freeze", "datacenter option crs": "ha=basic"}}, set()),
        ({"settings": {"datacenter option crs": "unknown"}}, set()),
        ({"settings": {"datacenter option crs": "ha=static"}}, {*GUESTS}),
        ({"settings": {"datacenter option fencing": "hardware"}}, {"power-cut", *NODES, *GUESTS}),
        ({"configuration": {"node pve2": {WATCHDOG: "b"}}}, {"pve2"}),
        ({"configuration": {"corosync.conf": {"": "b"}}}, {"power-cut", *NODES, *GUESTS}),
    ]
    for change, reopened in changes:
        assert set(open_(complete, **look(**change))) == reopened
        assert is_overdue(complete) == bool(due(complete, "pve2", **look(**change)).reasons) == bool(reopened)


def test_no_reboot_is_proven_while_guests_cannot_migrate(lab: Lab) -> None:
    lab.snapshot = {"settings": {POLICY: "shutdown_policy=migrate"}}
    lab.run(test=REBOOT, judged=passed(REBOOT, "downtime"), not_applicable=[])
    assert open_(lab, **look()).get("reboot") != State.UNPROVABLE
    broken = CheckAnswer("migration", (Finding("migration", "warning", "rejected", "it fails", "Fix it"),), blocks=True)
    assert open_(lab, **look(broken))["reboot"] == State.UNPROVABLE


def test_the_advice_follows_the_present_shutdown_policy(lab: Lab) -> None:
    lab.snapshot = {"settings": {POLICY: "not set"}}
    lab.run(test=REBOOT, judged=passed(REBOOT, "downtime"), not_applicable=[])
    assert open_(lab)["reboot"] == State.UNPROVABLE
    assert open_(lab, settings={POLICY: "shutdown_policy=migrate"})["reboot"] == State.MISSING


def test_the_name_of_a_test_proves_nothing_and_answers_no_rejection(lab: Lab) -> None:
    lab.run(fault="clean-reboot", judged=passed(POWER, "recovery_time"))
    assert open_(lab)["power-cut"] == State.MISSING
    lab.run("no")
    lab.run(fault="clean-reboot", judged=passed(POWER, "recovery_time"))
    assert open_(lab)["power-cut"] == State.FAILED


def test_a_classic_test_needs_its_figure(lab: Lab) -> None:
    lab.run(judged=passed(POWER, "moves"))
    assert (open_(lab)["power-cut"], lab.record()["classic"][1]["shown"]) == (State.UNPROVABLE, "shown in part")


def test_every_table_says_that_a_test_is_accepted_without_proof(lab: Lab) -> None:
    lab.run(judged=passed(POWER, "moves"))
    for accepted, state in (([], "not passed yet"), (["power-cut"], State.EXCEPTED)):
        page = document(lab.combined(*accepted), grouped=True)
        (classics,) = (table for table in page.tables if table.title == "The six classic tests")
        word = page.first.results[0].word
        assert {word, badge(word).text, classics.rows[1][1].splitlines()[0]} == {state}
        assert badge(word).css == "not-proven"


def test_a_failed_check_rejects_until_it_is_seen_to_pass(complete: Lab) -> None:
    status = complete.status("db", READY, **look(DISARMED))
    assert (status.verdict, {needed.id for needed in status.due}) == ("rejected", {READY, *GUESTS})
    assert commands(complete, **look(DISARMED)) == ["pveha acceptance lab.yml"]
    job = due(complete, "pve1", **look(DISARMED))
    assert (job.reasons, len(job.waiting)) == ([], 1)
    refuse(complete, "no-consent", gate={})
    assert (complete.status().verdict, is_overdue(complete)) == ("rejected", True)
    assert complete.status(**look(CheckAnswer("armed", is_answered=False))).verdict == "rejected"
    assert complete.status(**look(CheckAnswer("armed"))).is_complete
    assert not is_overdue(complete)


def test_a_damaged_last_look_is_ignored(complete: Lab) -> None:
    for content in ("{", "[]", '{"of": ["lab", true], "look": {"guests": 3}}'):
        (complete.reports / "lab" / LAST_LOOK).write_text(content)
        assert complete.status().is_complete


def test_a_guest_that_left_ha_stays_on_the_record(complete: Lab) -> None:
    present = look(CheckAnswer("services", (UNMANAGED("vm:102"),), blocks=True), guests={})
    assert open_(complete, "web", **present) == {"vm:102": State.FAILED}

    complete.blocks |= {"guests": [], "find_guests": {"tier": "gold"}}
    found = {"vm:101": FoundGuest(UNDER_HA, "db"), "vm:102": FoundGuest(WITHOUT_HA, "web")}
    assert open_(complete, "web", **look(guests={}, found=found)) == {"vm:102": State.MISSING}
    complete.blocks["guests"] = [{"id": "vm:102", "tier": "gold", "ha": False}]
    assert open_(complete, **look(guests={}, found=found)) == {}


@pytest.mark.parametrize(("name", "is_relaxed"), [("web", True), ("new", False)])
def test_a_new_guest_without_ha_under_an_old_number_relaxes_nothing(lab: Lab, name: str, is_relaxed: bool) -> None:
    lab.blocks |= {"guests": [], "find_guests": {"tier": "gold"}}
    before = lab.inventory().with_found({"vm:102": FoundGuest(UNDER_HA, "web")})
    lab.run(objectives=as_json(before), guests=found_to_json(before.found))
    today = before.with_found({"vm:102": FoundGuest(WITHOUT_HA, name)})
    assert bool(relaxed(lab.status().evidence.runs, today)) is is_relaxed


def test_a_refusal_counts_only_if_the_cluster_caused_it(complete: Lab) -> None:
    for code in ("no-consent", "task-under-way"):
        refuse(complete, code)
        assert (complete.status().is_complete, due(complete, "pve1").reasons) == (True, [])
    refuse(complete, "expected-votes-overridden")
    refuse(complete, "no-consent")
    assert (complete.status().verdict, open_(complete, READY)[READY]) == ("not proven", State.MISSING)
    assert complete.status(**look()).is_complete


def test_a_refused_restore_counts_until_the_backups_are_seen_again(complete: Lab) -> None:
    complete.blocks["backup"] = BACKUP
    restored(complete, "vm:101")
    refuse(complete, refusals.SITE_UNREADABLE.name, restore_test("vm:102"))
    assert (open_(complete, **look()), commands(complete)) == ({"restore": State.MISSING}, [restore_of("vm:102")])
    assert open_(complete, **look(CheckAnswer("backups-recent"))) == {}


@pytest.mark.parametrize(("in_its_run", "reopened"), [("yes", {"restore": State.MISSING}), ("cant_tell", {})])
def test_a_restore_doesnt_count_while_its_backups_can_no_longer_be_listed(
    complete: Lab, in_its_run: str, reopened: dict[str, State]
) -> None:
    complete.blocks["backup"] = BACKUP
    check = {"id": "backups-recent", "title": "", "answer": in_its_run, "saw": "", "findings": []}
    restored(complete, "vm:101", gate={"checks": [check]})
    unlisted = CheckAnswer("backups-recent", is_answered=False, saw="500 Can't connect")
    assert open_(complete, **look(unlisted)) == reopened
    assert open_(complete, **look(CheckAnswer("backups-recent"))) == {}


STAYS_DOWN = {"why": ISO, "expected": None, "in_time": "unknown", "result": "not proven"}


@pytest.mark.parametrize("defect", [STAYS_DOWN, STAYS_DOWN | {"ha": False}])
def test_a_repaired_guest_keeps_its_proof_if_only_a_refused_run_saw_the_defect(
    complete: Lab, defect: dict[str, Any]
) -> None:
    refuse(complete, refusals.TOO_LATE.name, **answers(web=defect))
    assert "vm:102" in open_(complete)
    assert open_(complete, guests=web_now()) == {}


def test_a_job_proves_a_repaired_guest_again_but_not_for_ever(complete: Lab) -> None:
    for is_due in (True, False):
        turn(complete, "pve1", judged=answers(web=STAYS_DOWN))
        assert open_(complete, guests=web_now()) == {"vm:102": State.MISSING}
        assert bool(due(complete, "pve2", guests=web_now()).reasons) is is_due


def test_a_guest_without_room_for_its_copy_can_be_accepted(complete: Lab) -> None:
    """The refused run takes nothing from the other guest, although it saw nothing on that one's next node."""
    complete.blocks["backup"] = BACKUP
    restored(complete, "vm:101")
    elsewhere = {"result": "shown in part", "shown": {"network": "unknown"}, "nodes": ["pve3"]}
    refuse(complete, backups.NO_SPACE.name, restore_test("vm:102"), "vm:102", **answers(elsewhere, UNTIMED))
    assert commands(complete) == [restore_of("vm:102"), "pveha acceptance lab.yml --accept web"]
    assert complete.status("web").is_complete


def test_one_restore_with_a_content_check_is_enough(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    restored(lab, "vm:101", content_checked=False)
    assert open_(lab)["restore"] == State.UNPROVABLE
    lab.blocks["backup"] = BACKUP | {"restore": BACKUP["restore"] | {"checksum_file": "/srv/fixed.bin"}}
    assert open_(lab)["restore"] == State.MISSING
    restored(lab, "vm:102")
    assert "restore" not in open_(lab)


def test_the_advice_of_a_checksum_file_names_what_the_agent_must_allow(lab: Lab) -> None:
    """An agent that runs no programs turns a restore with that setting into "can't tell"."""
    lab.blocks["backup"] = BACKUP
    restored(lab, "vm:101", content_checked=False)
    (restore,) = [gap for gap in lab.status().unprovable if gap.id == "restore"]
    assert "checksum_file" in restore.remedy
    assert "guest-exec" in restore.remedy


def test_the_time_of_a_boot_expires(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    lab.blocks["backup"] = BACKUP
    with monkeypatch.context() as patched:
        timed = RecoveryTimes(boots={"vm:102": Timed(20, 20, "r1", Timed.COPY)})
        patched.setattr("pytest_pveha.judge.recovery_times.measured", lambda facts: timed)
        restored(lab, "vm:102")
        lab.status()
    turn(lab, "pve1")
    assert [guest.proving_run for guest in lab.status(days=59).of(Kind.GUEST)] == [None, ProvingRun(restore="vm:102")]


@pytest.mark.parametrize(("others", "verdict"), [([], "not proven"), ([{"id": "a.py::test_shop"}], "rejected")])
def test_a_test_that_moved_to_another_file_answers_its_rejection(lab: Lab, others: list[Any], verdict: str) -> None:
    lab.run("no", test="a.py::test_shop")
    lab.run(test="b.py::test_shop", not_selected=others)
    assert lab.status().verdict == verdict


def test_before_any_run_the_gaps_are_known_with_their_remedies(lab: Lab) -> None:
    lab.blocks |= {"backup": BACKUP, "consent": CONSENT, "simulator": {"bmcs": [{"state": "absent"}]}}
    no_backup = CheckAnswer("backups-recent", (NO_BACKUP("vm:102"),))
    guests = {"vm:101": HaGuest("db", "pve1", has_agent=False)}
    site = lab.status(**look(no_backup, guests=guests, settings={POLICY: "not set"})).evidence
    status = evaluate(site, foreseen={"pve3": NO_ROOM("pve3")})
    assert [gap.id for gap in status.unprovable if gap.remedy] == ["reboot", "power-cut", "restore", "pve3", *GUESTS]
    assert [needed.id for needed in with_proving_runs(status).due if needed.proving_run] == [
        "network-loss",
        "failback",
        "pve1",
        "pve2",
    ]


def test_a_plan_tells_a_rejection_from_a_gap_that_the_signer_can_accept(lab: Lab) -> None:
    status = evaluate(lab.status(**look(DISARMED)).evidence, foreseen={"pve3": NO_ROOM("pve3")})
    rejects = {gap.id: REJECTS in gap.why for gap in outlook_of(status).gaps}
    assert (rejects[READY], rejects["pve3"]) == (True, False)
    assert outlook_of(status).will_reject
    assert not outlook_of(evaluate(lab.status().evidence, foreseen={"pve3": NO_ROOM("pve3")})).will_reject


def test_a_plan_advises_only_the_rest_between_the_first_proof_and_the_last(lab: Lab) -> None:
    begun = [outlook_of(lab.status()).is_begun]
    for node in NODES:
        turn(lab, node)
        begun.append(outlook_of(lab.status()).is_begun)
    assert begun == [False, True, True, False]


def test_the_signer_attests_no_outcome_of_what_was_never_tried(lab: Lab) -> None:
    assert "is not complete" in attestation(lab.status())
    turns(lab)
    assert "is accepted" in attestation(lab.status())


def test_a_record_that_proves_nothing_is_never_accepted(lab: Lab) -> None:
    site = lab.status().evidence
    everything = {needed.id: NO_ROOM("pve3") for needed in evaluate(site).requirements}
    status = evaluate(site, accepted=everything, foreseen=everything)
    assert (status.verdict, [needed.id for needed in status.due]) == ("not proven", [ANYTHING])


def test_a_nodes_time_says_if_it_is_a_test_guests(lab: Lab) -> None:
    for node, of_test_guest in (("pve1", True), ("pve2", False)):
        judged = passed(POWER, "recovery_time", 163)
        judged["tests"][0]["claims"][0]["test_guest"] = of_test_guest
        turn(lab, node, judged=judged, role="other-1")
    (table,) = (table for table in document(lab.combined(), grouped=True).tables if table.title == NODE_TIMES)
    assert [row[2] for row in table.rows] == ["2 min 43 s\ntest guest", "2 min 43 s"]


def test_the_record_has_the_worst_time_and_each_nodes(lab: Lab) -> None:
    for node, seconds in (("pve2", 186), ("pve1", 163)):
        judged = passed(POWER, "recovery_time", seconds)
        judged["tests"][0]["claims"][0]["downtime"] = {"value": 80, "low": 80, "high": 80, "censored": False}
        turn(lab, node, judged=judged, role="other-1")
    page = document(record := lab.combined(), grouped=True)
    (table,) = (table for table in page.tables if table.title == NODE_TIMES)
    assert (page.summary.results[0].measured, record.classic[1].run) == ("back after 3 min 6 s", "r1")
    assert [row[2] for row in table.rows] == ["2 min 43 s", "3 min 6 s"]
    assert record.lost_as_master == []
    turn(lab, "pve3", role="crm-master")
    assert lab.combined().lost_as_master == ["pve3"]


def test_fencing_and_the_runbook_have_a_row_each(lab: Lab) -> None:
    paths = "suites/fencing/test_fence_paths.py::test_every_node_reaches_every_bmc"
    checks = [{"id": "suites/readiness/test_organisation.py::test_fencing_network_is_apart"}]
    lab.run(test=paths, judged=passed(paths, "broken_paths", 0), not_selected=checks)
    shared = CheckAnswer("fence-network", (Finding("fence-network", "warning", "rejected", "they share a switch"),))
    record = lab.combined(**look(shared, CheckAnswer("runbook")))
    states = {row.id: row.state for row in record.scenarios}
    assert [question.word for question in record.questions] == ["proven", "not proven yet", "proven"]
    assert [states[row] for row in ("fence-command", "fence-network", "runbook")] == [
        "proven",
        "not proven yet",
        "proven",
    ]
    assert {row.id: row.state for row in lab.combined(days=90).scenarios}["fence-command"] == "not proven yet"


def test_a_readiness_run_that_was_repeated_isnt_read(lab: Lab) -> None:
    test = "suites/readiness/test_readiness.py::test_site_is_ready[quorum]"
    for _ in range(2):
        lab.run(test=None, judged=passed(test, "moves"))
    site = lab.status().evidence
    assert ([run.id for run in site.runs], site.gaps) == (["r2"], [])


def test_the_signer_reads_that_ceph_and_backups_without_a_block_werent_tested(lab: Lab) -> None:
    lab.run()
    assert lab.combined().undescribed == {}
    record = lab.combined(configuration={"ceph.conf": {"": "a"}, "jobs.cfg": {"vzdump: nightly": "a"}})
    assert list(record.undescribed) == ["osd-failure", "restore"]
    page = document(record, grouped=True)
    for sentence in record.undescribed.values():
        assert sentence in page.summary.sentence
        assert sentence in page.first.left_out


def test_a_container_that_gets_a_probe_gets_another_turn(lab: Lab) -> None:
    add_container(lab, instead_of_web=True)
    lab.guests["ct:200"] = "running@pve2"
    turn(lab, "pve2", judged=answers(web={"guest": "ct:200", **UNTIMED}))
    assert open_(lab)["ct:200"] == State.UNPROVABLE
    lab.blocks["guests"][1]["probes"] = [{"tcp": {"host": "192.0.2.7", "port": 80}}]
    assert lab.status().of(Kind.GUEST)[1].proving_run == ProvingRun(node="pve2")


def test_the_end_of_a_waiver_is_a_due_date(complete: Lab) -> None:
    complete.blocks["waivers"] = [{"test": "a.py::test_a", "reason": "old", "owner": "me", "expires": "2026-02-10"}]
    row = standing(complete.reports, complete.inventory(), NOW)
    assert [row.overdue(NOW + timedelta(days)) for days in (8, 11)] == [False, True]


def test_a_later_look_replaces_a_standbys_daily_checks(lab: Lab) -> None:
    test = "suites/readiness/test_readiness.py::test_standby_is_ready[gold]"
    judged = passed(test, "moves")
    judged["tests"][0]["verdict"] = "inconclusive"
    lab.run(test=None, judged=judged)
    assert "test_standby_is_ready[gold]" in open_(lab)
    assert "test_standby_is_ready[gold]" not in open_(lab, **look())


@pytest.mark.parametrize(("rules", "state"), [([], State.FAILED), ([{"tag": "old", "ha": False}], State.EXCEPTED)])
def test_a_rule_with_ha_false_removes_a_promise_as_an_entry_does(lab: Lab, rules: list[Any], state: State) -> None:
    lab.blocks |= {"guests": [], "find_guests": {"tier": "gold", "rules": rules}}
    turn(lab, "pve1", judged=answers(web=STAYS_DOWN))
    found = {"vm:101": FoundGuest(UNDER_HA, "db"), "vm:102": FoundGuest(UNDER_HA, "web", tags=("old",))}
    status = lab.status(**look(guests=web_now(why=ISO, restarts=False), found=found))
    assert [guest.state for guest in status.requirements if guest.id == "vm:102"] == [state]

"""The record of a guest that needs another machine: its gap, its remedy, and the run that follows a repair."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from pytest_pveha.acceptance.guest_lines import guest_lines
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.guest_needs import crowded
from pytest_pveha.acceptance.proving_runs import AdvisedRequirement, ProvingRun
from pytest_pveha.acceptance.repairs import repairs
from pytest_pveha.acceptance.repetition import due_steps
from pytest_pveha.acceptance.untested import rows
from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, RecoveryTimes, Services, Timed
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.results.report import come_back
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.found_guests import UNDER_HA, WITHOUT_HA, FoundGuest
from tests.unit.acceptance.conftest import NODES, NOW, POWER, Lab, restore_test
from tests.unit.acceptance.test_completeness import BACKUP, CONSENT, UNTIMED, answers, restored, spared, turns
from tests.unit.judge.test_guest_dependencies import FAILOVERS, NAS, copy, lacking, merged, restart

__all__ = ["spared"]

DB = "vm:101"
WEB = "vm:102"
OTHER = "vm:103"
Copied = Callable[..., None]


@pytest.fixture
def copied(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Copied:
    """Return a function that seals a restore with this boot of web, and a turn of each node."""
    lab.blocks |= {"backup": BACKUP, "consent": CONSENT}

    def seal(boot: Timed, db: dict[str, Any] | None = None) -> None:
        both = {"boot": copy().to_json(), "starts_together": 3}
        judged = answers(db=both | (db or {}), web=both | {"boot": boot.to_json(), "expected": [120, 205]})
        with monkeypatch.context() as patched:
            patched.setattr("pytest_pveha.judge.recovery_times.measured", lambda _: RecoveryTimes(boots={WEB: boot}))
            restored(lab, WEB, **judged)
            lab.status()
        turns(lab, **judged)

    return seal


def today(backed_up: float = 0, *more: str, **of_web: Any) -> dict[str, HaGuest]:
    outlook = GuestOutlook(ha=True, restarts=True, nodes=["pve2"], starts_together=3)
    guests = {sid: HaGuest("", "pve1", outlook=outlook) for sid in more}
    guests[DB] = HaGuest("db", "pve1", outlook=outlook)
    return guests | {WEB: HaGuest("web", "pve1", outlook=replace(outlook, **of_web), backed_up=int(backed_up))}


def web(lab: Lab, **present: Any) -> AdvisedRequirement:
    return next(guest for guest in lab.status(**present).of(Kind.GUEST) if guest.id == WEB)


def job_restores_web(lab: Lab, *accepted: str, **present: Any) -> bool:
    tests = [POWER, restore_test(DB), restore_test(WEB)]
    return restore_test(WEB) in due_steps(lab.status(*accepted, **present), tests, [POWER], NODES).only


def declare(lab: Lab, *addresses: str) -> None:
    lab.blocks["backup"] = BACKUP | {"restore": {**BACKUP["restore"], "guests": {WEB: {"needs": list(addresses)}}}}  # type: ignore[dict-item]


def test_a_guest_that_waits_is_signed_with_its_need_and_without_a_caveat(lab: Lab, copied: Copied) -> None:
    copied(copy(needs=[DB], resumes=9))
    answer = lab.record()["answer"]
    assert (web(lab).state, answer["within"], "web" in answer["limits"]) == (State.PROVEN, 205 + 20 + 9, False)
    assert not [row for row in rows(lab.combined()) if WEB in row[1] or "guest" in row[1]]


@pytest.mark.parametrize("group", [{"needs": [DB]}, {"also_asked": [DB]}])
def test_no_guest_is_proven_while_we_cant_see_the_services_that_it_asks_for(
    lab: Lab, copied: Copied, group: dict[str, Any]
) -> None:
    copied(copy(**group), {"boot": replace(copy(), services=None, ended=False).to_json()})
    assert web(lab).has_gap(gaps.NEED_OPEN, gaps.NEED_UNPROVEN)


def test_guests_that_ask_each_other_are_proven_together(lab: Lab, copied: Copied) -> None:
    copied(copy(also_asked=[DB]), {"boot": copy(60, also_asked=[WEB]).to_json()})
    record = lab.record()
    assert record["answer"]["lead"].startswith("If a node fails, your guests are back within 4 min 25 s.")
    terms = {row["guest"]: row["terms"][-1] for row in record["come_back"]["guests"]}
    boot = {"name": "boot", "seconds": 60, "measured": True}
    assert terms == {DB: boot, WEB: boot | {"guest": DB}}


def test_a_guest_is_proven_without_one_outside_ha_that_it_only_asks_for(lab: Lab, copied: Copied) -> None:
    copied(copy(also_asked=[OTHER]))
    (row,) = (row for row in come_back.rows(lab.combined().forecasts, [], {}) if row.guest == WEB)
    assert (web(lab).state, OTHER in row.seen) == (State.PROVEN, True)


def test_page_one_claims_only_the_ports_of_a_guest_that_we_saw_from_outside(lab: Lab, copied: Copied) -> None:
    copied(replace(copy(), services=Services([22, 443], compared=True, from_network=True)))
    seen = {line.name: line.saw for line in guest_lines(lab.combined(), {})}
    assert ("responded on 22 and 443" in seen["web"], "services" in seen["web"]) == (True, False)
    assert "services" in seen["db"]


def test_page_one_names_a_guest_without_ha_that_is_newer_than_the_last_run(lab: Lab, copied: Copied) -> None:
    copied(copy())
    lab.blocks["find_guests"] = {"tier": "gold"}
    found = {DB: FoundGuest(UNDER_HA, "db"), WEB: FoundGuest(UNDER_HA, "web"), OTHER: FoundGuest(WITHOUT_HA, "dc2")}
    record = lab.combined(found=found)
    assert record.answer.lead.startswith("If a node fails, your 2 HA guests are back")
    assert ("dc2" in record.answer.limits, guest_lines(record, {})[-1].name) == (True, "1 guest without HA")


@pytest.mark.parametrize(("loses", "state"), [(600, State.PROVEN), (660, State.UNPROVABLE)])
def test_a_guest_whose_replica_may_be_older_than_its_rpo_is_unproven(
    lab: Lab, copied: Copied, loses: int, state: State
) -> None:
    lab.blocks["objectives"]["tiers"]["gold"]["rpo"] = "10 min"
    copied(copy())
    guest = web(lab, guests=today(loses=loses))
    assert (guest.state, guest.has_gap(gaps.MAY_MISS_RPO)) == (state, state is not State.PROVEN)


def test_the_remedy_and_the_next_run_are_for_the_guest_that_takes_so_long(lab: Lab, copied: Copied) -> None:
    copied(copy(10, needs=[DB]), {"boot": copy(200).to_json(), "expected": [120, 405]})
    guest = web(lab)
    assert (guest.has_gap(gaps.MAY_MISS_RTO), guest.retry) == (True, ProvingRun(restore=DB))
    assert "The boot of db takes 3 min 20 s" in guest.remedy


def test_a_restore_is_due_if_the_wait_has_outgrown_its_copys(lab: Lab, copied: Copied) -> None:
    copied(copy(needs=[DB], waited=30))
    assert (web(lab).has_gap(gaps.WAIT_UNTRIED), job_restores_web(lab)) == (True, True)
    copied(copy(needs=[DB], waited=30))
    assert web(lab).has_gap(gaps.MAY_WAIT_LONGER)


def test_only_a_guest_that_booted_with_fewer_keeps_the_caveat(lab: Lab, copied: Copied) -> None:
    copied(copy(copies=2))
    limits = lab.record()["answer"]["limits"]
    assert ("web" in limits, "db" in limits, WEB in [whom for _, whom in rows(lab.combined())]) == (True, False, True)


@pytest.mark.parametrize(("db", "gap"), [(UNTIMED, gaps.NEED_OPEN), ({"why": "a lock"}, gaps.NEED_UNPROVEN)])
def test_a_guest_is_no_more_proven_than_its_need(
    lab: Lab, copied: Copied, db: dict[str, Any], gap: gaps.GapCode
) -> None:
    copied(copy(needs=[DB]), db)
    assert web(lab).has_gap(gap)


def test_a_longer_wait_of_its_need_today_moves_its_signed_time(lab: Lab, copied: Copied) -> None:
    copied(copy(needs=[DB], resumes=9))

    def waiting(seconds: float) -> dict[str, HaGuest]:
        return today() | {DB: replace(today(waits=seconds)[WEB], name="db")}

    assert lab.record(guests=waiting(46))["answer"]["within"] == 205 + 46 + 20 + 9
    assert [web(lab, guests=waiting(seconds)).state for seconds in (70, 92)] == [State.UNPROVABLE, State.MISSING]


def test_a_guest_that_gets_its_address_from_another_guest_is_not_proven(lab: Lab, copied: Copied) -> None:
    copied(copy(leased_by=[DB]))
    assert web(lab).has_gap(gaps.LEASED_BY_GUEST)
    assert "static address" in web(lab).remedy


def test_a_guest_that_gives_up_is_proven_only_while_a_rule_keeps_it_apart(lab: Lab, copied: Copied) -> None:
    copied(copy(needs=[DB], gives_up=True))
    command = "`ha-manager rules add resource-affinity apart-102-101 --affinity negative --resources vm:102,vm:101`"
    assert web(lab).has_gap(gaps.GIVES_UP)
    assert command in web(lab).remedy
    assert web(lab, guests=today(kept_from=[DB])).state is State.PROVEN
    assert "For web, the time holds only while HA" in lab.record(guests=today(kept_from=[DB]))["answer"]["limits"]
    assert web(lab, guests=today()).has_gap(gaps.GIVES_UP)


@pytest.mark.parametrize(
    ("db", "version"), [({"hosts": ["pve1", "pve2"]}, "9.1.9"), ({"kept_from": [OTHER]}, "9.1.9"), ({}, "8.4.14")]
)
def test_no_rule_is_proposed_that_ha_lacks_or_that_leaves_a_guest_no_failover(
    lab: Lab, copied: Copied, db: dict[str, Any], version: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lab, "run", partial(lab.run, pve=dict.fromkeys(NODES, version)))
    copied(copy(needs=[DB], gives_up=True), db)
    guest = web(lab)
    assert (guest.has_gap(gaps.GIVES_UP), "ha-manager" in guest.remedy) == (True, False)


def test_a_job_tries_each_new_backup_until_the_signer_accepts_the_guest(lab: Lab, copied: Copied) -> None:
    for _ in range(2):
        copied(copy(needs=[DB], gives_up=True))
    new_backup = today(NOW.timestamp())
    assert web(lab).retry == ProvingRun(restore=WEB)
    assert [job_restores_web(lab, guests=guests) for guests in (today(), new_backup)] == [False, True]
    assert not job_restores_web(lab, WEB, guests=new_backup)


def test_a_restore_is_due_once_the_needed_guest_is_under_ha(lab: Lab, copied: Copied) -> None:
    for _ in range(2):
        copied(lacking(unmet=[OTHER]))
    declare(lab, NAS)
    assert web(lab).has_gap(gaps.NEEDS_GUEST_WITHOUT_HA)
    assert "`ha-manager add vm:103`" in web(lab).remedy
    assert [repair.commands for repair in repairs(lab.status())] == [("ha-manager add vm:103",)]
    lab.blocks["backup"] = BACKUP
    assert web(lab, guests=today(0, OTHER)).proving_run == ProvingRun(restore=WEB)
    assert [job_restores_web(lab, guests=guests) for guests in (today(), today(0, OTHER))] == [False, True]


@pytest.mark.parametrize("unmet", [[NAS], []])
@pytest.mark.parametrize(
    "db",
    [replace(lacking(), not_enabled=["db.service"]), replace(copy(), services=None, lacked_alone=None)],
    ids=["not enabled", "hidden by its firewall"],
)
def test_nothing_else_is_blamed_while_the_copy_of_a_needed_guest_doesnt_work(
    lab: Lab, copied: Copied, unmet: list[str], db: Timed
) -> None:
    web_lacks = lacking(needs=[DB], unmet=unmet)
    copied(web_lacks, {"boot": db.to_json()})
    assert web(lab).has_gap(gaps.NEED_UNPROVEN)
    turns(lab, **answers(db={"boot": copy().to_json()}, web={"boot": web_lacks.to_json()}))
    assert (web(lab).has_gap(gaps.NEED_CHANGED), job_restores_web(lab)) == (True, True)


def test_two_broken_guests_that_need_each_other_dont_wait_for_each_other(lab: Lab, copied: Copied) -> None:
    copied(lacking(needs=[DB]), {"boot": lacking(needs=[WEB]).to_json()})
    assert web(lab).gap == gaps.NEEDS_DID_NOT_HELP(missing=lacking().missing, needs=[DB])


def test_half_the_memory_may_explain_a_missing_service(lab: Lab, copied: Copied) -> None:
    copied(lacking(had_less_memory=True))
    assert (web(lab).state, web(lab).has_gap(gaps.SMALL_COPY_LACKS_SERVICES)) == (State.UNPROVABLE, True)


def test_a_job_tries_again_with_a_new_consent_if_a_need_could_not_join(lab: Lab, copied: Copied) -> None:
    copied(lacking(unmet=[DB]))
    assert (web(lab).has_gap(gaps.NEED_DID_NOT_JOIN), job_restores_web(lab)) == (True, False)
    lab.blocks["consent"] = CONSENT | {"ticket": "CHG-2"}
    assert job_restores_web(lab)


def test_after_the_proposed_line_a_restart_is_due_and_proves_the_guest(lab: Lab, copied: Copied) -> None:
    copied(lacking(unmet=[NAS]))
    assert '`"vm:102": {needs: [10.0.0.5]}`' in web(lab).remedy
    declare(lab, NAS)
    assert web(lab).has_gap(gaps.COPY_CANNOT_REACH)
    lab.blocks["consent"] = CONSENT | {"restart_once": [WEB]}
    assert web(lab, guests=today()).proving_run == ProvingRun(node="pve1")
    assert due_steps(lab.status(guests=today()), [POWER], [POWER], NODES).nodes == ["pve1"]
    turns(lab, **answers(web={"boot": merged(lacking(unmet=[NAS]), restart()).to_json(), "expected": [130, 215]}))
    assert web(lab).state is State.PROVEN
    assert f"holds only while {NAS} can be reached and nothing else is needed." in lab.record()["answer"]["limits"]
    declare(lab)
    assert web(lab).has_gap(gaps.NEEDS_MACHINE)


@pytest.mark.parametrize(("seen", "gap"), [({"gives_up": True}, gaps.GIVES_UP), ({"resumes": 5}, gaps.NEEDS_MACHINE)])
def test_a_guest_must_wait_for_its_name_server_before_it_gets_the_line_for_its_nas(
    lab: Lab, copied: Copied, seen: dict[str, Any], gap: gaps.GapCode
) -> None:
    copied(lacking(unmet=[NAS], needs=[DB], **seen))
    assert web(lab).has_gap(gap)


def test_a_unit_that_is_not_enabled_is_named(lab: Lab, copied: Copied) -> None:
    copied(replace(lacking(), not_enabled=["snmpd.service"]))
    assert "`systemctl enable snmpd.service`" in web(lab).remedy
    enable = "qm guest exec 102 -- systemctl enable snmpd.service"
    backup = "vzdump 102 --storage pbs"
    assert [repair.commands for repair in repairs(lab.status(guests=today()))] == [
        (f"{enable}  # on pve1", f"{backup}  # on pve1")
    ]


def test_an_application_that_was_started_by_hand_has_its_own_remedy(lab: Lab, copied: Copied) -> None:
    copied(replace(lacking(), not_enabled=["Docker container worker", "port 8080"]))
    assert web(lab).remedy.startswith("Run `docker update --restart unless-stopped worker` in it and let an enabled")
    assert [repair.commands for repair in repairs(lab.status(guests=today()))] == [
        ("vzdump 102 --storage pbs  # on pve1",)
    ]


@pytest.mark.parametrize("shown", [[], ["port 80"]])
def test_a_logins_port_needs_a_copy_that_has_started_it(lab: Lab, copied: Copied, shown: list[str]) -> None:
    copied(replace(copy(), services=Services([80], compared=True, started_anyway=shown)))
    guests = today()
    guests[WEB] = replace(guests[WEB], not_enabled=("port 80",))
    guest = web(lab, guests=guests)
    assert (guest.has_gap(gaps.NOT_ENABLED), guest.state is State.PROVEN) == (not shown, bool(shown)), guest.why


def test_a_repaired_guest_is_tried_by_the_job_which_boots_its_whole_group(lab: Lab, copied: Copied) -> None:
    lab.blocks["consent"] = CONSENT | {"purpose": "acceptance"}
    copied(replace(lacking(), not_enabled=["snmpd.service"]))
    commands = lab.record()["completeness"]["steps"][1]["commands"]
    assert commands[-1].endswith("--preset acceptance --if-due")
    assert job_restores_web(lab, guests=today(NOW.timestamp()))


def test_repaired_guests_share_one_command(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    lab.blocks |= {"backup": BACKUP, "consent": CONSENT | {"purpose": "acceptance"}}
    boot = replace(lacking(), not_enabled=["snmpd.service"])
    both = {"boot": boot.to_json(), "starts_together": 3}
    judged = answers(db=both, web=both)
    times = RecoveryTimes(boots={DB: boot, WEB: boot})
    with monkeypatch.context() as patched:
        patched.setattr("pytest_pveha.judge.recovery_times.measured", lambda _: times)
        restored(lab, DB, **judged)
        restored(lab, WEB, **judged)
        lab.status()
    turns(lab, **judged)
    steps = lab.record()["completeness"]["steps"]
    (step,) = [step for step in steps if any(line.endswith("acceptance --if-due") for line in step["commands"])]
    assert "db" in step["text"]
    assert "web" in step["text"]


def test_more_guests_at_once_need_a_restore_only_beyond_the_rto(lab: Lab, copied: Copied) -> None:
    for _ in range(2):
        copied(copy(30))
    assert lab.record(guests=today(starts_together=9))["answer"]["within"] == 205 + 90
    ten = today(starts_together=10)
    assert (web(lab, guests=ten).has_gap(gaps.MORE_GUESTS), job_restores_web(lab, guests=ten)) == (True, True)


def test_the_remedy_of_a_crowded_guest_names_its_largest_term(lab: Lab, copied: Copied) -> None:
    for _ in range(2):
        copied(copy(30))
    site = lab.status().evidence
    guest = site.answers[WEB].forecast
    outlook = replace(guest.outlook, starts_together=6, outside_needs=[NAS], fails_back_to="pve1")
    late = replace(guest, outlook=outlook, boot=replace(lacking(unmet=[NAS]), services=guest.boot.services))
    assert "--failback 0" in crowded(site, late, 300).remedy


def test_what_a_copy_has_shown_expires_although_the_guest_has_restarted_since(
    lab: Lab, copied: Copied, monkeypatch: pytest.MonkeyPatch
) -> None:
    copied(copy())
    times = RecoveryTimes(FAILOVERS, {WEB: restart()})
    monkeypatch.setattr("pytest_pveha.judge.recovery_times.measured", lambda _: times)
    turns(lab, **answers(web={"boot": merged(copy(), restart()).to_json(), "starts_together": 3}))
    expired = web(lab, days=60)
    assert (expired.has_gap(gaps.COPY_EXPIRED), expired.proving_run) == (True, ProvingRun(restore=WEB))
    del lab.blocks["backup"]
    boot = lab.status(days=60).evidence.answers[WEB].forecast.boot
    assert boot is not None
    assert (web(lab, days=60).has_gap(gaps.ONLY_RESTARTED), boot.high) == (True, 20)
    assert boot.group == GroupBoot(3, waited=400)

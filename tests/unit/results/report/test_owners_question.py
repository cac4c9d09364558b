"""Page one begins with how long the guests are down. That is true for each guest that it covers."""

from dataclasses import replace

import pytest

from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_come_back import GuestComeBack
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.logbook.kinds import Services, Timed
from pytest_pveha.results.report.causes import GuestNames
from pytest_pveha.results.report.owners_question import KnownSite, SlowGuest, answer
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State
from tests.support import report_samples as samples

POWER_CUT = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


def forecast(name, latest=218, *, boots=(0, 13), **changes):
    services = Services([22], compared=True)
    boot = Timed(*boots, "r1", Timed.RESTART, ended=True, services=services, lacked_alone=()).to_json()
    row = {"guest": name, "name": name, "ha": True, "result": "accepted", "in_time": "yes", "nodes": ["pve2"]}
    row |= {"why": "", "doubt": "", "shown": {}, "boot": boot, "expected": [120, latest], "rto": 300}
    return GuestRecovery.of(GuestComeBack.from_json(row | changes), {"other": Timed(120, 121)})


def site(*forecasts, states=None, rtos=None, failed=()):
    states = {guest.sid: State.PROVEN for guest in forecasts if guest.outlook.ha} | (states or {})
    needs = []
    for name, state in states.items():
        needs.append(AcceptanceCriterion(Kind.NODE if name.startswith("pve") else Kind.GUEST, name, name, state))
    limits = {guest.sid: 300 for guest in forecasts} | (rtos or {})
    names = GuestNames({"vm:101": "db"}, ["vm:9100"])
    return KnownSite(needs, forecasts, limits, {"other": Timed(130, 138)}, failed, names, on_test_guests=True)


def test_the_time_is_that_of_the_slowest_guest_and_rounded_up():
    told = answer(site(forecast("web", 150), forecast("db")))
    assert told.lead == "If a node fails, your guests are back within 3 min 38 s. You allow 5 min."
    assert (told.within, told.rto) == (218, 300)
    assert ": HA's wait (3 min 25 s, calculated) + its boot (13 s, measured)." in told.basis


@pytest.mark.parametrize("state", [State.MISSING, State.UNPROVABLE, State.EXCEPTED])
def test_a_guest_without_a_proof_is_named_and_not_covered(state):
    told = answer(site(forecast("web"), forecast("db"), forecast("mail", 280), states={"mail": state}))
    assert ("2 of your 3 HA guests" in told.lead, told.within, "mail" in told.limits) == (True, 218, True)


def test_the_basis_is_the_promised_guests_and_a_slower_one_is_named():
    slow = forecast("db", 440, boot=Timed(100, 235, "r1", Timed.COPY, ended=True).to_json())
    told = answer(site(forecast("web"), slow, states={"db": State.UNPROVABLE}))
    assert ("web" in told.basis, "db" in told.basis) == (True, False)
    assert (told.within, told.slowest_proven, told.slowest_unproven) == (218, "web", SlowGuest("db", 440, 300))
    assert answer(site(slow, states={"db": State.MISSING})).slowest_unproven == SlowGuest("db", 440, 300)
    assert answer(site(forecast("web"), forecast("db", 150), states={"db": State.MISSING})).slowest_unproven is None


@pytest.mark.parametrize(("latest", "is_told"), [(440, True), (280, False)])
def test_the_time_of_an_unproven_guest_is_told_only_if_it_may_be_late(latest, is_told):
    told = answer(site(forecast("db", latest), states={"db": State.MISSING}))
    assert ("db may take" in told.limits) == is_told


@pytest.mark.parametrize("boot", [None, Timed(5, 10, "r1", Timed.COPY, unfinished=True).to_json()])
def test_the_basis_claims_no_boot_of_a_guest_without_a_whole_one(boot):
    told = answer(site(forecast("web"), forecast("db", boot=boot), states={"db": State.MISSING}))
    assert ("each guest" in told.basis, "db" in told.basis, "db" in told.limits) == (False, False, True)


def test_guests_without_ha_are_not_among_your_guests():
    told = answer(site(forecast("web"), forecast("db"), forecast("wiki", ha=False)))
    assert "your 2 HA guests are back" in told.lead
    assert "wiki isn't under HA" in told.limits


def test_each_guest_is_held_to_its_present_rto():
    told = answer(
        site(forecast("web", 210, boots=(0, 5)), forecast("db"), forecast("mail", 280), rtos={"web": 210, "mail": 240})
    )
    assert (told.within, told.rto) == (218, 300)
    assert "for the slowest" in told.lead
    assert "isn't proven for mail" in told.limits


def test_the_limits_name_untested_nodes():
    told = answer(site(forecast("web"), forecast("db"), states={"pve3": State.MISSING}))
    assert "loss of pve3" in told.limits


@pytest.mark.parametrize("states", [{"web": State.MISSING}, {"web": State.FAILED}, {"pve1": State.FAILED}])
def test_nothing_is_promised_without_a_proof_or_after_a_failure(states):
    told = answer(site(forecast("web"), states=states))
    assert (told.within, "within" in told.lead) == (None, False)


def test_a_guest_that_is_calculated_to_be_late_comes_with_its_time():
    guests = forecast("web", boots=(200.9, 201)), forecast("db", boots=(255.9, 256)), forecast("mail")
    told = answer(site(*guests, states={"web": State.FAILED, "db": State.FAILED}))
    assert told.lead == "If a node fails, db would be down for at least 6 min 15 s. You allow 5 min."
    assert (told.within, told.late_guest, told.at_least, "web" in told.limits) == (None, "db", 375, True)
    assert answer(site(*guests, states={"db": State.FAILED, "mail": State.FAILED})).at_least is None


def test_a_standby_has_no_answer_about_a_failed_node():
    assert answer(site(states={"web": State.PROVEN})) is None


def test_a_rejection_begins_with_its_cause_and_names_the_production_guest_that_stayed_down():
    late = Claim.from_json(samples.claim("vm:101", 900, 899, 901, "rejected"))
    claims = [replace(late, subject="vm:9100", test_guest=True, high=None), late]
    test = JudgedTest(POWER_CUT, verdict="rejected", claims=claims, findings=[samples.found("HA did not fence pve1")])
    told = answer(site(forecast("web"), failed=[test]))
    assert told.lead == "HA did not fence pve1. db stayed down for 15 min in the test “Power cut”. You allow 4 min."
    assert told.within is None


def test_a_test_that_failed_before_this_run_is_told_as_such():
    known = site(forecast("web"))
    draft = AcceptanceCriterion(Kind.OTHER, "test_draft[vm:101]", "Draft", State.FAILED)
    told = answer(replace(known, needs=[*known.needs, draft]))
    assert ("earlier run" in told.lead, "waive" in told.limits, told.within) == (True, True, None)

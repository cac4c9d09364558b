"""A plan offers a shutdown only if that lets a node be emptied. Otherwise it says how much memory is missing."""

from dataclasses import replace
from math import ceil
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.logbook.kinds import RecoveryTimes, Services, Timed
from pytest_pveha.observe.failover.evacuation import Allowance
from pytest_pveha.observe.observer import Observer
from pytest_pveha.results.history import History
from pytest_pveha.run.assignment import Plan, Staging
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.plan import live_scene
from pytest_pveha.run.planning import gaps
from pytest_pveha.run.planning.decision import DecisionFacts
from pytest_pveha.run.planning.notices import services_not_enabled
from pytest_pveha.run.planning.offers import Offers
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.planning.planner import Planner
from pytest_pveha.run.planning.preview import Preview
from pytest_pveha.run.planning.price import Rates
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.scenario.footprint import Footprint, Risk
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.permissions import Permissions
from pytest_pveha.terms.run_plan import GuestPrice, Price
from tests.simulated.run.test_pins import loss
from tests.simulated.staging.moves.test_allowed_stops import sized
from tests.support.moves_kit import Moving
from tests.support.plan_kit import run_plan
from tests.support.report_samples import found

REFUSED: Any = SimpleNamespace(
    pin=Pin("pve1", emptied=True), declared=None, role="", of_all_roles="", footprint=SimpleNamespace(node="")
)
OTHERS = sized(120, 40, "pve2"), sized(130, 40, "pve3")


def offers_for(site: Moving, *keep_running: str) -> Offers:
    inventory = replace(site.inventory(), asked_for=Permissions(keep_running=frozenset(keep_running)))
    observer = Observer(site.site, lambda kind, data: None)
    rates = Rates(live_scene(site.site), ["migrate"], {}, {})
    return Offers(inventory, observer, Plan("covering", []), [REFUSED], rates, Pace(), only="pve1")


def test_another_guest_is_offered_in_place_of_one_that_must_keep_running(tmp_path) -> None:
    site = Moving(tmp_path, sized(110, 10, ha=True), sized(111, 11), sized(112, 10), *OTHERS)
    assert [list(offer.guests) for offer in offers_for(site).to_empty_nodes()] == [["vm:111"]]
    assert [list(offer.guests) for offer in offers_for(site, "vm:111").to_empty_nodes()] == [["vm:112"]]


def test_a_node_that_no_shutdown_helps_gets_the_price_of_a_crash(tmp_path) -> None:
    site = Moving(tmp_path, sized(110, 20, ha=True), sized(111, 4), *OTHERS)
    assert [list(offer.guests) for offer in offers_for(site).to_empty_nodes()] == [["vm:130"]]
    offers = offers_for(site, "vm:120", "vm:130")
    (shortage,) = offers.shortages()
    assert list(offers.to_empty_nodes()) == []
    assert [words for words in ("pve1", "--production once", "2 guests") if words not in shortage] == []


@pytest.mark.parametrize("nodes", [("pve1", "pve2", "pve3"), ("pve2", "pve1", "pve3"), ("pve2", "pve3", "pve1")])
def test_question_and_plan_count_every_test_that_the_run_may_give_to_the_node(tmp_path, nodes) -> None:
    site = Moving(tmp_path, sized(110, 10, ha=True), sized(111, 11), sized(112, 10), *OTHERS)
    tests = [loss(site, role, expected="20 min") for role in ("other-1", "other-2", "crm-master")]
    for test, node in zip(tests, nodes, strict=True):
        test.pin = Pin(node, emptied=True)
    offers = replace(offers_for(site), tests=tests)
    (offer,) = offers.to_empty_nodes()

    known = DecisionFacts(offers.inventory, offers.asked.history, offers.rates.scene)
    planner = Planner(SimpleNamespace(getoption=lambda name: name == "--pveha-plan"), offers.inventory)
    staging = Staging(emptied=(offers._with_all_shutdowns["pve1"],))
    downtime = planner.priced(run_plan(), tests, known, Pace(), {}, staging).price.downtimes["vm:111"]
    assert longest(2 * 1200) < downtime < longest(3 * 1200)
    assert length(60 * ceil(downtime / 60)) in offer.question


@pytest.mark.parametrize(("is_restored", "offered"), [(True, []), (False, [["vm:110"]])])
def test_no_restart_is_offered_because_a_copy_lacked_a_service(tmp_path, is_restored, offered) -> None:
    """That service may need another machine, so a restart beside its neighbours would prove nothing."""
    site = Moving(tmp_path, sized(110, 1, ha=True), *OTHERS)
    site.blocks["guests"] = [{"id": "vm:110", "tier": "gold"}]
    site.site = replace(site.site, guests=Guests([Guest("vm:110", "gold", None, (), agent=True)]))
    boot = Timed(20, 41, by=Timed.COPY, ended=True, services=Services([22], compared=True, closed=[8080]))
    history = History(times=RecoveryTimes(boots={"vm:110": boot}))
    staging = Staging(emptied=(site.evacuations().assuming("pve1", Allowance()),))
    offers = replace(offers_for(site), asked=Plan("covering", [], history=history, staging=staging))
    restore: Any = SimpleNamespace(footprint=Footprint(targets={"guest": "vm:110"}, risk=Risk.RESTORE))
    assert [list(offer.guests) for offer in offers.to_time_boots([restore] if is_restored else []).offers] == offered


def test_no_room_is_offered_for_a_container_that_must_keep_running(tmp_path) -> None:
    site = Moving(tmp_path, sized(110, 20, ha=True, kind="ct"), *OTHERS)
    assert list(offers_for(site).to_empty_nodes())
    assert list(offers_for(site, "ct:110").to_empty_nodes()) == []


@pytest.mark.parametrize(
    ("rejecting", "offered"),
    [((), [["vm:111", "vm:112"]]), (("vm:111",), [["vm:111", "vm:112"]]), (("vm:111", "vm:112"), [])],
)
def test_no_permission_is_offered_only_for_guests_that_reject_the_site(tmp_path, rejecting, offered) -> None:
    site = Moving(tmp_path, sized(111, 1, storage="local-lvm"), sized(112, 1, storage="local-lvm"))
    rejections = [replace(found("it can't fail over"), subject=sid) for sid in rejecting]
    findings = SimpleNamespace(offers=list(offers_for(site).to_empty_nodes()), rejections=rejections)
    useful = Preview._useful_offers(SimpleNamespace(_findings=findings), gaps=())
    assert [list(offer.guests) for offer in useful] == offered


@pytest.mark.parametrize(("rejects", "reason"), [(True, "no-failover"), (False, "no-permission")])
def test_a_nodes_gap_names_the_guest_that_rejects_the_site_before_a_permission(tmp_path, rejects, reason) -> None:
    site = Moving(tmp_path, sized(111, 1, storage="local-lvm"))
    site.consent()
    rejection = replace(found("it can't fail over", code="no-failover"), subject="vm:111")
    not_emptied = replace(found("it may not stop", "not proven", "no-permission"), subject="pve1")
    gate = Gate(narrow=(rejection,) if rejects else ())
    known = DecisionFacts(site.inventory(), Plan("covering", []).history, live_scene(site.site), gate)
    test = loss(site)
    test.fixtures = frozenset({EVENT})
    unproven = gaps._nodes(known, Staging(without_turn=(not_emptied,)), [test], {})
    assert {node: why.code for node, why in unproven} == {"pve1": reason}


def test_a_plan_offers_no_restart_of_a_guest_whose_service_isnt_enabled(tmp_path) -> None:
    by_hand = {"services": [{"port": 0, "starts": "by hand"}]}
    site = Moving(tmp_path, sized(110, 1, ha=True, **by_hand), sized(111, 1, **by_hand), *OTHERS)
    site.blocks["guests"] = [{"id": "vm:110", "tier": "gold"}]
    site.site = replace(site.site, guests=Guests([Guest("vm:110", "gold", None, (), agent=True)]))
    staging = Staging(emptied=(site.evacuations().assuming("pve1", Allowance()),))
    offers = replace(offers_for(site), asked=Plan("covering", [], staging=staging))
    restarts = offers.to_time_boots([])
    assert (restarts.offers, "systemctl enable worker.service" in restarts.withheld["vm:110"]) == ([], True)

    price = Price((GuestPrice(id="vm:110", migrations=2), GuestPrice(id="vm:111", restarts=1)))
    (warning,) = services_not_enabled(offers.observer, replace(run_plan(), price=price), offers.rates.scene)
    assert "111" in warning
    assert "worker.service" in warning


@pytest.mark.parametrize(("data_storage", "offered"), [("shared", []), ("nas", [["vm:110"]])])
def test_a_restored_vm_on_several_storages_is_offered_a_restart(tmp_path, data_storage, offered) -> None:
    storages = [{"name": name, "kind": "nfs", "server": "192.0.2.20"} for name in ("shared", "nas")]
    data_disk = ("scsi1", f"{data_storage}:vm-110-disk-1,size=8G")
    site = Moving(tmp_path, sized(110, 1, ha=True, storage="shared", settings=[data_disk]), *OTHERS, storages=storages)
    site.blocks["guests"] = [{"id": "vm:110", "tier": "gold"}]
    site.blocks["backup"] = {"storage": "pbs1", "restore": {"ids": [9000, 9009]}}
    site.site = replace(site.site, guests=Guests([Guest("vm:110", "gold", None, (), agent=True)]))
    staging = Staging(emptied=(site.evacuations().assuming("pve1", Allowance()),))
    offers = replace(offers_for(site), asked=Plan("covering", [], staging=staging))
    restore: Any = SimpleNamespace(footprint=Footprint(targets={"guest": "vm:110"}, risk=Risk.RESTORE))
    assert [list(offer.guests) for offer in offers.to_time_boots([restore]).offers] == offered

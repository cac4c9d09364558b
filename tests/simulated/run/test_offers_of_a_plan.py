"""A plan offers a shutdown only if that lets a node be emptied. Otherwise it says how much memory is missing."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.plan import live_scene
from pytest_pveha.run.planning.offers import Offers
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.planning.price import Rates
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.terms.permissions import Permissions
from tests.simulated.staging.moves.test_allowed_stops import sized
from tests.support.moves_kit import Moving

REFUSED: Any = SimpleNamespace(pin=Pin("pve1", emptied=True), declared=None)
OTHERS = sized(120, 40, "pve2"), sized(130, 40, "pve3")


def offers_for(site: Moving, *keep_running: str) -> Offers:
    inventory = replace(site.inventory(), asked_for=Permissions(keep_running=frozenset(keep_running)))
    observer, rates = Observer(site.site, lambda kind, data: None), Rates(live_scene(site.site), ["migrate"], {}, {})
    return Offers(inventory, observer, Plan("covering", []), [REFUSED], rates, Pace(), only="pve1")


def test_another_guest_is_offered_in_place_of_one_that_must_keep_running(tmp_path) -> None:
    site = Moving(tmp_path, sized(110, 10, ha=True), sized(111, 11), sized(112, 10), *OTHERS)
    assert [list(offer.guests) for offer in offers_for(site).to_empty_nodes()] == [["vm:111"]]
    assert [list(offer.guests) for offer in offers_for(site, "vm:111").to_empty_nodes()] == [["vm:112"]]


def test_a_node_that_no_shutdown_helps_gets_the_missing_memory_and_the_price_of_a_crash(tmp_path) -> None:
    site = Moving(tmp_path, sized(110, 20, ha=True), sized(111, 4), *OTHERS)
    assert [list(offer.guests) for offer in offers_for(site).to_empty_nodes()] == [["vm:130"]]
    offers = offers_for(site, "vm:120", "vm:130")
    (shortage,) = offers.shortages()
    assert list(offers.to_empty_nodes()) == []
    assert [words for words in ("20", "vm:110", "--production once", "2 guests") if words not in shortage] == []


def test_a_question_says_that_its_time_is_for_the_node_with_the_most_tests(tmp_path) -> None:
    """The plan that follows has the time of that node's own tests, which may be much shorter."""
    site = Moving(tmp_path, sized(110, 10, ha=True), sized(111, 11), sized(112, 10), *OTHERS)
    (offer,) = offers_for(site).to_empty_nodes()
    assert "if pve1 gets the most tests. The plan will show" in offer.question

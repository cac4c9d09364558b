"""What a site's own tests may write in their claims and markers."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.judge import recovery_time, restore_time
from pytest_pveha.scenario.claims import Claims
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import footprint_of
from pytest_pveha.scenario.objectives import Default, Objective

SHOP = SimpleNamespace(sid="vm:101", tier="gold")


def claim_line(measure=None, **limit):
    written = []
    site = SimpleNamespace(cluster=SimpleNamespace(proxmox=True))
    observer = SimpleNamespace(site=site, write=lambda kind, data: written.append(data))
    Claims(observer).claim(measure or recovery_time([SHOP]), **limit)
    return written[0]


def claimed_limit(**limit):
    return claim_line(**limit)["objective"]


@pytest.mark.parametrize(
    ("limit", "in_test"),
    [("3 min", True), (180, True), (180.0, True), (Objective("rto", {"gold": 180.0}), False), (Default(180), False)],
)
def test_the_journal_says_where_a_limit_is_written(limit, in_test):
    assert claim_line(at_most=limit).get("limit_in_test", False) is in_test


def test_a_measure_takes_one_guest_like_a_list():
    assert recovery_time(SHOP).guests == (SHOP,)


def test_only_a_restore_may_be_claimed_against_no_limit():
    line = claim_line(restore_time(SHOP, until=[]), at_most=None)
    assert (line["objective"], line["reported"]) == (None, True)
    with pytest.raises(UsageError, match="at_most"):
        claim_line(at_most=None)


@pytest.mark.parametrize("argument", ["at_most", "at_least"])
@pytest.mark.parametrize("limit", ["3 min", "2 min 60 s", 180])
def test_a_limit_may_have_a_unit(argument, limit):
    assert claimed_limit(**{argument: limit}) == 180


@pytest.mark.parametrize("limit", ["soon", [180], True, float("nan")])
def test_a_wrong_limit_never_reaches_the_journal(limit):
    with pytest.raises(UsageError, match="at_most="):
        claimed_limit(at_most=limit)


def test_an_optional_fault_counts_in_the_plan_but_needs_no_consent():
    footprint = footprint_of(Declared(breaks=("link-loss",), may=("power-cut",)))
    assert (footprint.crashes_a_node, footprint.spares_guests, footprint.families) == (True, False, ("network",))


def test_a_hand_over_of_the_master_changes_no_footprint():
    declared = Declared(breaks=("link-loss",))
    assert footprint_of(declared.with_another_master()) == footprint_of(declared)

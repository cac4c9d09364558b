"""Objectives that follow from those in the inventory."""

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.scenario.objectives import Default, Objectives

SITE = """\
site: {name: lab}
cluster: {name: lab}
nodes: {pve1: {}, pve2: {}, pve3: {}}
simulator: {}
objectives:
  tiers:
    bronze: {rto: 1 h, write_stall: 5 min}
    gold: {rto: 6 min, write_stall: STALL}
"""


@pytest.mark.parametrize(("write_stall", "limit"), [("10 s", 30), ("45 s", 45), ("10 min", 300)])
def test_a_host_returns_to_ceph_within_the_strictest_write_stall(tmp_path, write_stall, limit):
    """Ceph's status lags, so the limit is never below that for a peering."""
    inventory = tmp_path / "site.yml"
    inventory.write_text(SITE.replace("STALL", write_stall))
    assert Objectives(load(inventory), "").peering_with_election == limit


def objectives_with(tmp_path, more):
    inventory = tmp_path / "site.yml"
    inventory.write_text(SITE.replace("STALL", "1 min, restore_rpo: 2 h") + more)
    return Objectives(load(inventory), "")


@pytest.mark.parametrize(
    ("key", "text", "value"), [("jitter", "2 ms", 2), ("rtt_tiebreaker", "100 ms", 100), ("packet_loss", "0", 0)]
)
def test_our_preference_binds_a_site_only_if_the_site_writes_it(tmp_path, key, text, value):
    unset = getattr(objectives_with(tmp_path, ""), key)
    written = getattr(objectives_with(tmp_path, f"  {key}: {text}\n"), key)
    assert (unset, written) == (value, value)
    assert (isinstance(unset, Default), isinstance(written, Default)) == (True, False)


@pytest.mark.parametrize("max_age", ["", ", max_age: 26 h"])
def test_the_age_of_a_backup_fails_only_where_a_tier_promises_it(tmp_path, max_age):
    limits = objectives_with(tmp_path, f"backup: {{storage: pbs1{max_age}}}\n").restore_rpo.by_tier
    assert limits == {"bronze": 26 * 3600, "gold": 2 * 3600}
    assert {tier for tier, limit in limits.items() if isinstance(limit, Default)} == {"bronze"}

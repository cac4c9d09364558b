"""Objectives that follow from those in the inventory."""

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.scenario.objectives import Objectives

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

"""The kit for a site that outlives its commands."""

import pytest

from pytest_pveha.sim.world.world import World
from tests.support.lasting_site import SITE, lasting_site, now, skip_days, wait

pytestmark = pytest.mark.slow

INVENTORY = {
    "site": {"name": "office"},
    "cluster": {"name": "office"},
    "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
    "guests": [{"id": "vm:101", "tier": "gold"}],
    "production": "all",
    "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
    "simulator": {},
}


def test_forks_and_branches_leave_the_site_as_it_was():
    with lasting_site(INVENTORY) as site:
        before = site.truth
        site.call_in_fork(World.mains, "pve1", False)
        with site.branch():
            site.call(World.mains, "pve2", False)
            site.call(wait, 60)
            assert [line["node"] for line in site.truth if line["kind"] == "dead"] == ["pve2"]
        assert site.truth == before
        assert all(site.call(World.ssh_reachable, node) for node in INVENTORY["nodes"])


def test_nothing_happens_in_skipped_days_and_commands_know_the_date():
    with lasting_site(INVENTORY) as site:
        before = site.truth
        began = site.call(now)
        site.call(skip_days, 100)
        assert site.truth == before
        site.type("run", SITE, "suites/guests/test_each_guest.py::test_killed", healthy=True)
        today = site.call(now)
        assert (today - began).days == 100
        assert site.latest.name.startswith(f"{today:%Y%m%d}")

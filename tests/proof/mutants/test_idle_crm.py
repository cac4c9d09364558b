"""Without HA resources the CRM is idle. That isn't broken."""

from dataclasses import replace

import pytest

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.handles.cluster.cluster import NOBODY, Exchange, HaService, Lrm
from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")


@pytest.mark.slow
def test_a_cluster_before_its_first_guest_is_ready_and_its_links_are_tested() -> None:
    link = "test_slow_and_lossy_link"
    of_ha = ("test_power_loss_of_one_node", "test_killed", "rolling_restart", "pair_cut")
    with whole_run.place() as here:
        inventory = here.inventory({"guests": []}, guests=[], links=2)
        outcome = whole_run.run(inventory, here, "-k", " or ".join((link, *of_ha)))
    assert outcome.verdict["gate"]["verdict"] == "accepted", outcome.output
    found = {
        test["id"]: (test["verdict"], [one["code"] for one in test["findings"]]) for test in outcome.verdict["tests"]
    }
    assert [verdict for name, (verdict, _) in found.items() if link in name] == ["accepted"]
    for part in of_ha:
        results = [result for name, result in found.items() if part in name and result[0] != "not applicable"]
        assert results
        assert all(result == ("not proven", ["lacks-redundancy"]) for result in results), part


def test_beside_an_idle_crm_an_lrm_is_fresh_by_our_clock() -> None:
    now = Instant(mono=0, utc=90_000 * SECOND)
    lrms = {"n1": Lrm("wait_for_agent_lock", "active", 89_995), "n2": Lrm("wait_for_agent_lock", "active", 100)}
    idle = replace(NOBODY, timestamp=100, lrms=lrms, asked=Exchange(now, now, ""))
    assert (idle.idle, idle.fresh("n1"), idle.fresh("n2")) == (True, True, False)
    hanging = replace(idle, services={"vm:101": HaService("started", "n1", True, "")})
    assert (hanging.idle, hanging.fresh("n1")) == (False, False)

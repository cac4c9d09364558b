"""An HA guest without an agent or a port refuses no test. Its process is observed, and that is never called more."""

from typing import Any

import pytest

from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

APPLIANCE = "vm:104"


def site(here: whole_run.Place, probe: str, **simulator: Any) -> Any:
    """Return an inventory with an appliance that has this probe, beside two ordinary guests."""
    guests = [{"id": "vm:101", "tier": "gold"}, {"id": "vm:103", "tier": "gold"}]
    guests.append({"id": APPLIANCE, "tier": "silver", "probes": [{probe: True}]})
    played = [{"id": "vm:101", "node": "pve3"}, {"id": "vm:103", "node": "pve3"}]
    played.append({"id": APPLIANCE, "node": "pve2", "agent": False, "firewall": True})
    objectives = {"tiers": {"gold": {"rto": "10 min"}, "silver": {"rto": simulator.pop("rto", "10 min")}}}
    return here.inventory({"guests": guests, "objectives": objectives}, guests=played, boot_seconds=40, **simulator)


def claims(test: dict[str, Any], measure: str) -> dict[str, str]:
    return {claim["subject"]: claim["verdict"] for claim in test["claims"] if claim["measure"] == measure}


@pytest.mark.slow
def test_an_agent_probe_of_a_vm_without_an_agent_observes_its_process() -> None:
    """Earlier versions of `pveha init` wrote such probes."""
    with whole_run.place() as here:
        inventory = site(here, "agent")
        only = ("-k", "(test_killed or test_migrated) and 104")
        plan = whole_run.ended(inventory, here, *only, "--pveha-plan")
        outcome = whole_run.run(inventory, here, *only)
    assert (plan.returncode, outcome.exit_code) == (0, 0), outcome.output
    assert f"only the process of {APPLIANCE}" in plan.output
    assert "[process-only]" in outcome.output
    killed, migrated = (
        next(test for test in outcome.verdict["tests"] if f"{name}[{APPLIANCE}]" in test["id"])
        for name in ("test_killed", "test_migrated_there_and_back")
    )
    assert claims(killed, "recovery_time") == {APPLIANCE: "warning"}
    assert [finding["code"] for finding in killed["findings"]] == ["boot-not-measured"]
    assert migrated["verdict"] == "accepted"


@pytest.mark.slow
@pytest.mark.parametrize(("rto", "verdict"), [("10 min", "warning"), ("1 min", "rejected")])
def test_a_process_that_is_late_misses_the_rto(rto: str, verdict: str) -> None:
    with whole_run.place() as here:
        only = ("-k", "test_power_loss_of_one_node and other-1")
        outcome = whole_run.run(site(here, "process", rto=rto), here, *only)
    found = [claims(test, "recovery_time").get(APPLIANCE) for test in outcome.verdict["tests"]]
    assert set(filter(None, found)) == {verdict}, outcome.output

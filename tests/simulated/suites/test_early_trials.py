"""An acceptance makes its trials while a test only waits, and still sees all that the wait is for."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.scenario.power_loss import LONG_WATCH
from tests.support import whole_run
from tests.support.lasting_site import SITE, lasting_site
from tests.support.ordinary_site import site_to_accept

pytestmark = pytest.mark.slow

FIRST_CUT = "power_loss[other-1]"
RESETS_LATE = f"""
from pytest_pveha.sim.defects import defect

@defect("a node is reset again, near the end of the long watch after its power cut")
def resets_late(site):
    boots = []

    def booted(node):
        boots.append(node)
        if len(boots) == 2:  # its clean reboot comes first
            site.after({LONG_WATCH - 15}, lambda: site.reset(node, "a machine check"))

    site.on("node_booted", booted)
"""


def acceptance(*defects):
    """Run the acceptance of three nodes that boot so fast that their LRMs must wait for their locks."""
    inventory = site_to_accept(3, 3)
    inventory["simulator"] |= {
        "boot_seconds": 15,
        "storages": {"vms": {"type": "nfs"}},
        "defects": [*map(str, defects)],
    }
    del inventory["ceph"]
    with lasting_site(inventory) as site:
        return whole_run.outcome_of(site.type("run", SITE, "--preset", "acceptance", healthy=not defects), site)


def trials_beside(outcome):
    """Return each trial with the test or event whose observations went on meanwhile, or None."""
    watching = None
    beside = {}
    for line in outcome.journal:
        if line.kind == "scene":
            watching = line.test
        elif line.kind == "test.close" and line.test == watching:
            watching = None
        elif line.kind == "test.open" and line.data.get("trial"):
            beside[line.test] = watching and watching.rpartition("::")[2]
    return beside


def test_the_waits_of_a_healthy_site_hold_its_trials():
    outcome = acceptance()
    assert outcome.exit_code == 0, outcome.output
    beside = trials_beside(outcome)
    assert beside.pop("backup_trial[all]") == FIRST_CUT
    assert [beside.pop("network_trial[all]"), beside.pop("hardware_trial[all]")] == [None, None]
    assert sorted(beside.values()) == [
        "power_loss[crm-master]",
        "power_loss[other-2]",
        "test_minority_stops_before_majority_starts[other-1]",
    ]
    held = [line for line in outcome.journal if line.data.get("type") == "Held" and line.data["state"] == "open"]
    trips = [line.test.partition("[")[0] for line in held]
    assert trips == ["evacuation", "return", "return", "evacuation", "return"], "the second node reuses the route"

    lines = [line for line in outcome.journal if line.test == FIRST_CUT]
    back = next(line for line in lines if line.kind == "seen" and line.data["old"] == "offline")
    assert next(line for line in lines if line.kind == "audit").mono - back.mono >= (LONG_WATCH - 1) * SECOND
    tasks = next(line for line in lines if line.kind == "tasks").data["tasks"]
    assert "vzdump" not in [kind for kind, *_ in tasks], "a trial's task must excuse no guest's slowdown"


def test_a_node_that_fails_again_beside_a_trial_is_rejected(tmp_path):
    (defect := tmp_path / "resets_late.py").write_text(RESETS_LATE)
    outcome = acceptance(defect)
    (cut,) = (test for test in outcome.verdict["tests"] if test["id"].endswith("power_loss_of_one_node[other-1]"))
    assert trials_beside(outcome)["backup_trial[all]"] == FIRST_CUT
    assert cut["verdict"] == "rejected", outcome.output
    assert "node-reset-again" in [finding["code"] for finding in cut["findings"]]

"""Copies that fit only on the emptied node boot there, before its guests return."""

import pytest

from tests.support import whole_run
from tests.support.lasting_site import SITE, lasting_site
from tests.support.ordinary_site import site_to_accept

SIDS = [f"vm:10{number}" for number in range(6)]


@pytest.mark.slow
def test_each_guest_is_restored_once_and_gets_all_its_memory():
    """Each node has guests with 32 GiB, and 27 GiB to spare."""
    inventory = site_to_accept(3, 0)
    del inventory["ceph"]
    alike = {"memory": "16 GiB", "storage": "vms", "boot_seconds": 10}
    inventory["simulator"] |= {
        "node_memory": "64 GiB",
        "boot_seconds": 15,
        "shutdown_policy": "conditional",
        "storages": {"vms": {"type": "nfs"}},
        "guests": [{"id": sid, "node": f"pve{place % 3 + 1}", **alike} for place, sid in enumerate(SIDS)],
    }
    with lasting_site(inventory) as site:
        outcome = whole_run.outcome_of(site.type("run", SITE, "--preset", "acceptance"), site)

    last_step = [line.data["id"] for line in outcome.journal if line.kind == "test.open"][-1]
    plans = [line.data["params"] for line in outcome.journal if line.kind == "fault.plan"]
    copies = [(plan["sid"], plan["memory"] >> 30, f"return[{plan['node']}]") for plan in plans if "copy" in plan]
    assert sorted(copies) == [(sid, 16, last_step) for sid in SIDS], outcome.output
    assert {test["verdict"] for test in outcome.verdict["tests"] if "test_restored" in test["id"]} == {"accepted"}

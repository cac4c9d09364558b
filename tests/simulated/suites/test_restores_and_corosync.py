"""A restore has no rate limit, so it ends when corosync is disturbed."""

import pytest

from tests.simulated.suites.test_copy_groups import guest, restored, restores, verdicts

pytestmark = pytest.mark.usefixtures("file_in_process")

FULL_LINK = """
from pytest_pveha.sim.defects import defect

@defect("a restore fills corosync's link")
def full_link(site):
    def complain():
        if any(number >= 9000 for number in site.world.guests):
            for node in site.world.nodes.values():
                site.log(node, "corosync", "  [TOTEM ] Token has not been received in 2343 ms")

    site.every(10, complain)
"""


def test_a_restore_that_disturbs_corosync_is_the_last(tmp_path):
    (defect := tmp_path / "full_link.py").write_text(FULL_LINK)
    outcome = restored(guest("vm:101"), guest("vm:102", "pve2"), defects=[str(defect)], backup={"speed": "20 MiB"})
    assert verdicts(outcome) == {"vm:101": "not proven", "vm:102": "not proven"}, outcome.output
    assert restores(outcome) == ["vm:101"]
    assert "restore-shook-corosync" in [
        finding["code"] for test in outcome.verdict["tests"] for finding in test["findings"]
    ]
    assert outcome.verdict["verdict"] == "not proven", outcome.output

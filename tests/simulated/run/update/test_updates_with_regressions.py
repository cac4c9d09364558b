"""Each regression that test guests can show stops an update at its first node."""

import pytest

from tests.proof.mutants.regressions import REGRESSIONS
from tests.proof.mutants.test_regressions import inventory
from tests.simulated.run.update.update_kit import TOUCH, Shop, small_site
from tests.support import whole_run

SHOWN = [name for name, one in REGRESSIONS.items() if one.finds.endswith("-trial-failed")]
SHOWN.remove("migration_to_newer_kernel_breaks_guests")  # on one node, that is guests_stall_after_migration
NAMED_BY_A_CHECK = {"kernel_renames_nics": "it needs a link behind bridge vmbr0"}
"""The readiness checks after the reboot stop the update before any trial."""
PLANTING = """\
    from tests.proof.mutants.regressions import REGRESSIONS
    from tests.simulated.run.update.updated_nodes import OnUpdatedNodes
    REGRESSIONS[{!r}].plant(OnUpdatedNodes(site, lambda node: marked("updated", node)))
"""


@pytest.mark.proof
@pytest.mark.usefixtures("in_process")
@pytest.mark.parametrize("name", SHOWN)
def test_no_production_guest_meets_the_regression(name):
    with whole_run.place() as here:
        shop = Shop(here, inventory(REGRESSIONS[name]), PLANTING.format(name))
        assert shop.type("update", "--", *TOUCH) == 1, shop.output
        assert sorted(shop.states) == ["unproven", "waiting", "waiting"], shop.output
        cause = NAMED_BY_A_CHECK.get(name, REGRESSIONS[name].finds)
        assert cause in (here.latest / "verdict.json").read_text(), shop.output
        (failed,) = (node for node, row in shop.rows.items() if row["state"] == "unproven")
        assert f"update[{failed}]" in shop.failures
        assert failed not in {event["node"] for event in shop.of_production("guest_migrated")}


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_the_first_node_tries_a_later_nodes_local_vm_and_guards_an_undeclared_ceph():
    site = small_site()
    local = {"id": "vm:110", "node": "pve3", "ha": False, "storage": "local-lvm", "settings": {"scsihw": "megasas"}}
    ceph = {"undeclared": True, "osds_per_node": 1, "pgs": 8}
    site["simulator"] |= {"guests": [local], "boot_seconds": 30, "ceph": ceph}
    with whole_run.place() as here:
        shop = Shop(here, site, PLANTING.format("no_boot_from_megaraid"))
        assert shop.type("update", "--node", "pve2", "--", *TOUCH) == 1, shop.output
        assert shop.rows["pve2"]["state"] == "unproven", shop.output
        assert "hardware-trial-failed" in (here.latest / "verdict.json").read_text(), shop.output
        assert '"osd-noout-2"' in (here.latest / "journal.jsonl").read_text()

"""Planted defects of one node or guest that no test of another one shows."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site


@defect(
    "the hardware watchdog of the last node alone never resets it",
    "its board was replaced, and the new one's no-reboot strap is set",
    caught_by="tests/proof/mutants/test_each_node.py",
    verdict="accepted",
)
def last_watchdog_never_bites(site: Site) -> None:
    site.replace("watchdog_delay", lambda delay, node: None if node is site.last_node else delay)


@defect(
    "HA never restarts the last guest when its process dies",
    "a stale pid file makes it look alive",
    caught_by="tests/proof/mutants/test_each_node.py",
    verdict="accepted",
)
def last_guest_stays_dead(site: Site) -> None:
    site.replace("death_overlooked", lambda overlooked, guest: overlooked or guest is site.ha_guests[-1])


@defect(
    "the last guest under HA can't be migrated",
    "it has a device of its node that no setting shows",
    caught_by="tests/proof/mutants/test_each_node.py",
    verdict="accepted",
)
def last_guest_cannot_move(site: Site) -> None:
    refusal = "ERROR: online migrate failure - State blocked by non-migratable device"
    site.replace(
        "migration_error", lambda error, guest, node, target: refusal if guest is site.ha_guests[-1] else error
    )

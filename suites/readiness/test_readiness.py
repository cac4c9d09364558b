"""The readiness checks as tests. A destructive run asks nearly all of them before it breaks anything."""

import pytest

from pytest_pveha.api import backup_server_agrees, checks_about, guests_brought_home

OF_NODES = [
    pytest.param(check, marks=pytest.mark.needs(any_bmc=check.name == "bmcs")) for check in checks_about("nodes")
]


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.parametrize("check", checks_about("site"), ids=lambda check: check.name)
def test_site_is_ready(check, run):
    """The cluster is fit for destructive tests."""
    run.check(check)


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
def test_guests_are_brought_home(run):
    """Guests that HA recovered on another node return to the node that the inventory prefers."""
    run.check(guests_brought_home)


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.parametrize("check", checks_about("storages"), ids=lambda check: check.name)
def test_storages_are_sound(check, run):
    """No storage for guests or backups is nearly full, or has already lost a disk."""
    run.check(check)


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.parametrize("check", OF_NODES, ids=lambda check: check.name)
def test_nodes_are_as_they_are_meant(check, checks, run):
    """All nodes run the same versions, are configured as intended, and can take over each other's guests."""
    run.check(checks.of_nodes(check))


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.needs(any_bmc=True)
def test_nodes_come_back_after_an_outage(checks, run):
    """After a power outage every node that was on switches on by itself."""
    run.check(checks.after_outage())


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
def test_no_watchdog_fired_by_itself(checks, run):
    """Since the last run no watchdog has reset a node, or nearly, while nobody tested."""
    run.check(checks.watchdogs_quiet())


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.needs(backup=True)
@pytest.mark.parametrize("check", checks_about("backups"), ids=lambda check: check.name)
def test_backups_are_ready(check, run):
    """Every protected guest has recent, complete and verified backups, and they can be restored after a disaster."""
    run.check(check)


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.needs(pbs=True)
def test_backup_server_agrees(run):
    """The backup server itself has the backups that the cluster shows."""
    run.check(backup_server_agrees)


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.needs(services=True)
@pytest.mark.parametrize("check", checks_about("services"), ids=lambda check: check.name)
def test_services_are_ready(check, run):
    """Every service responds, and no node carries all its members or its majority."""
    run.check(check)


@pytest.mark.scenario("second-site/ready")
@pytest.mark.readiness
@pytest.mark.needs(standby=True)
def test_standby_is_ready(standby_tier, run):
    """The standby now has backups that are no older than their RPO, and all that their guests need."""
    run.check_each(standby_tier.checks)

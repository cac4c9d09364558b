"""The state that Ceph must have before a part of it is broken."""

import pytest

from pytest_pveha.api import checks_about


@pytest.mark.scenario("ceph")
@pytest.mark.readiness
@pytest.mark.needs(ceph=True)
@pytest.mark.parametrize("check", checks_about("ceph"), ids=lambda check: check.name)
def test_ceph_is_ready(check, run):
    """Ceph is in a state in which it can lose one of its parts."""
    run.check(check)


@pytest.mark.scenario("ceph")
@pytest.mark.readiness
@pytest.mark.needs(ceph=True)
def test_failure_domain(checks, run):
    """Every placement group stays served after the loss that Ceph survives according to the inventory."""
    run.check(checks.ceph_failure_domain())


@pytest.mark.scenario("ceph")
@pytest.mark.readiness
@pytest.mark.needs(ceph=True)
def test_networks_apart(checks, run):
    """Ceph's clients, its OSDs among each other, and the guests use separate networks and switches."""
    run.check(checks.ceph_networks())

"""Bonds of network cards are complete and notice failures in time. These tests break nothing."""

import pytest

from pytest_pveha.api import checks_about


@pytest.mark.scenario("readiness")
@pytest.mark.readiness
@pytest.mark.parametrize("check", checks_about("bonds"), ids=lambda check: check.name)
def test_bonds(check, run):
    """Every bond has all its members, and notices a dead partner before corosync would lose the node."""
    run.check(check)

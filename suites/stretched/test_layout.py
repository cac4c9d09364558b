"""A site in two rooms can lose one room, one switch or one UPS, by its layout. These tests break nothing."""

import pytest

from pytest_pveha.api import checks_about


@pytest.mark.scenario("stretched")
@pytest.mark.readiness
@pytest.mark.needs(rooms=2)
@pytest.mark.parametrize("check", checks_about("rooms"), ids=lambda check: check.name)
def test_laid_out_for_the_loss(check, run):
    """The site's votes, tiebreaker, switches, power feeds and memory allow the loss of one room, switch or UPS."""
    run.check(check)

"""Reading a site takes at most two requests for each guest and sixty for each node. `make bench` has larger sites."""

import pytest

from tests.support import large_sites, whole_run


@pytest.mark.slow
@pytest.mark.parametrize("command", ["check", pytest.param("readiness", marks=pytest.mark.slow)])
def test_a_site_is_read_once(command: str) -> None:
    with whole_run.place() as here:
        cost = large_sites.cost(command, large_sites.inventory(here, 3, 30), here)
    assert cost.exit_code == 0, cost.output
    assert 30 < cost.requests <= large_sites.allowed(3, 30)

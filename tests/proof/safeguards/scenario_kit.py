"""One destructive test on an in-process site, with the real consent, interlock and healing, but without probes."""

from types import SimpleNamespace
from unittest.mock import MagicMock, patch

from pytest_pveha.observe.state.snapshot import take_with_retries
from pytest_pveha.results.history import History
from pytest_pveha.run.guard import Guard
from pytest_pveha.run.permission import Permission
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.scenario import Scenario
from tests.simulated.staging.moves.night_kit import Night
from tests.support.fake_site import state


def scenario_of(night: Night, *breaks: str) -> Scenario:
    """Return the fixture ``run`` of a test whose marker names these kinds of fault."""
    state(night.site.cluster, shun=None)  # this site has no endpoints
    found = take_with_retries(night.observer)
    permission = Permission(night.inventory, found)
    permission.declare(Declared(breaks=breaks))
    with patch("pytest_pveha.scenario.scenario.Watch", MagicMock()):  # this site's clock can't run background tasks
        return Scenario(
            night.observer,
            found=found,
            before=found,
            objectives=Objectives(night.inventory, "test"),
            register=SimpleNamespace(opened=lambda: None, stop_asked=lambda: None),
            dead_men=night.changes.dead_men,
            guard=Guard(night.inventory, night.observer, permission, History()),
            seed=1,
        )

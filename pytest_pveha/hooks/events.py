"""Offer the events of ``suites/nodes`` as fixtures to the tests in every folder.

pytest would show a fixture in a test file only to the tests of that file.
"""

import inspect
from importlib.util import module_from_spec, spec_from_file_location
from typing import Any

import pytest

from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.node import Node
from pytest_pveha.hooks.event_decorator import event
from pytest_pveha.run.selection.suite_files import SUITES
from pytest_pveha.scenario.guest_homes import Homes
from pytest_pveha.scenario.played_events import EVENT_ATTRIBUTE
from pytest_pveha.scenario.power_loss import PowerLoss
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes


def _load_event(name: str) -> Any:
    """Return the fixture ``name`` from ``suites/nodes/test_NAME.py``.

    The file is loaded by its path, because a site's own folder may also be called ``suites``. It stays out of
    ``sys.modules``, so pytest collects it as usual.
    """
    path = SUITES / "nodes" / f"test_{name}.py"
    spec = spec_from_file_location(f"{__name__}.{name}", path)
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    try:
        spec.loader.exec_module(module)
        return getattr(module, name)
    except Exception as error:  # users edit this file in a clone
        raise pytest.UsageError(
            f"the fixture {name} can't be loaded from {path}: {error}. Correct or restore that file"
        ) from None


clean_reboot = _load_event("clean_reboot")
power_loss = _load_event("power_loss")


@event(blast="the guest's node and its guests", expected="10 min", breaks=("power-cut",), in_a_row=1)
def home_power_loss(
    guest: Guest,
    home: Node,
    homes: Homes,
    nodes: SiteNodes,
    guests: SiteGuests,
    faults: Faults,
    run: Scenario,
    repeated: bool,
) -> PowerLoss:
    """A guest's node loses power: HA fences it and starts its guests elsewhere, and then it returns."""
    steps = getattr(inspect.unwrap(power_loss), EVENT_ATTRIBUTE).steps
    lost = guests.placed_on(home)
    loss: PowerLoss = steps(
        victim=home, lost=lost, homes=homes, nodes=nodes, guests=guests, faults=faults, run=run, repeated=repeated
    )
    return loss

"""A run learns of ``pveha stop``, whether it was typed on this machine or on another controller."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.faults.safety.dead_man import STOP, STORE
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.run.stop_requests import ASK_NODES, StopRequests
from tests.support.fake_site import fake_observer

RUN = "0a1b2c3d"
WITHOUT_CONSENT: Any = SimpleNamespace(model=SimpleNamespace(consent=None))


@pytest.fixture
def site() -> Any:
    """Three nodes whose disks hold no request."""
    nodes: Any = [SimpleNamespace(name=name, disk=Mock(**{"names.return_value": []})) for name in ("n1", "n2", "n3")]
    clock = fake_observer(nodes=["n1"]).site.clock
    return SimpleNamespace(nodes=Nodes(nodes), clock=clock, cluster=SimpleNamespace(shunned=set()))


@pytest.fixture
def lease(tmp_path: Path) -> Lease:
    return Lease("site", {"PVEHA_STATE": str(tmp_path)})


def test_a_request_on_this_machine_is_seen_at_once(site: Any, lease: Lease) -> None:
    requests = StopRequests(WITHOUT_CONSENT, lease, site, RUN)
    assert requests.reason() is None
    lease.ask_to_stop("the shop is slow")
    assert "the shop is slow" in str(requests.reason())


def test_a_request_on_one_node_is_found_while_the_others_are_down(site: Any, lease: Lease) -> None:
    """The node that our fault took down isn't asked, and the one that doesn't respond is passed over."""
    site.cluster.shunned.add("n1")
    site.nodes["n2"].disk.names = lambda folder, deadline: {f"{STORE}/{RUN}": [STOP]}[folder]
    site.nodes["n2"].disk.read.return_value = "the shop is slow\n"
    site.nodes["n3"].disk.names.side_effect = Unreachable("n3 is down")
    requests = StopRequests(WITHOUT_CONSENT, lease, site, RUN)
    assert requests.reason() is None
    site.clock.sleep(ASK_NODES)
    assert "the shop is slow" in str(requests.reason())
    site.nodes["n1"].disk.names.assert_not_called()

"""A cluster that is larger than supported is refused after two requests. Its inventory stays usable."""

from pathlib import Path

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.commands.check import warnings
from pytest_pveha.cli.describe.access import refuse_large
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.inventory import load
from tests.support.fake_site import ManualClock, fake, membership, rows
from tests.support.large_sites import inventory
from tests.support.whole_run import Place


def cluster(nodes: int, guests: int) -> Cluster:
    """Return a cluster that has a template, too, and answers no other question."""
    listed = rows(*(f"vm:{1000 + number}" for number in range(guests))) | rows("vm:100", template=True)
    return fake(Cluster, membership=membership(*(f"n{number}" for number in range(nodes))), guests=listed)


@pytest.mark.parametrize(("nodes", "guests"), [(33, 10), (3, 1501)])
def test_one_node_or_guest_more_than_supported_is_refused(nodes: int, guests: int) -> None:
    refuse_large(cluster(min(nodes, 32), min(guests, 1500)), ManualClock())
    with pytest.raises(UsageError, match=f"has {nodes} nodes and {guests:,} guests, .* 32 nodes and 1,500 guests"):
        refuse_large(cluster(nodes, guests), ManualClock())


@pytest.mark.parametrize(("nodes", "warned"), [(32, False), (33, True)])
def test_an_inventory_that_earlier_versions_accepted_only_gets_a_warning(
    nodes: int, warned: bool, tmp_path: Path
) -> None:
    found = warnings(load(inventory(Place(tmp_path), nodes, 1)))
    assert any("supports up to" in warning for warning in found) is warned

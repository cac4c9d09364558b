"""Three nodes with one OSD each, for the tests of a mesh."""

from collections.abc import Iterable, Mapping, Sequence

from pytest_pveha.handles.ceph.maps import Osd, OsdMap
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.ceph_facts.ceph_routes import CephRoutes, read_routes
from tests.support.fake_site import ManualClock

ADDRESS = {"n1": "192.0.2.1", "n2": "192.0.2.2", "n3": "192.0.2.3"}

type Needed = Mapping[str, Sequence[tuple[str, str]]]


def routes_of(nodes: Iterable[Node]) -> CephRoutes:
    osds = {number: Osd(number, True, True, 1.0, address) for number, address in enumerate(ADDRESS.values())}
    return read_routes(Nodes(nodes), OsdMap(osds, {}, frozenset(), 0.85, 0.9, 0.95), ManualClock())


def needed_nodes(nodes: Iterable[Node]) -> Needed:
    """Return each node that Ceph can't spare, with the pairs that lack a link."""
    routes = routes_of(nodes)
    assert not routes.unread
    return {name: pairs for name in ADDRESS if (pairs := routes.cut_by([name]))}

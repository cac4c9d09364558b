"""Our reading of a routed mesh, against the real kernel and ``ip`` in network namespaces."""

import os
import subprocess
from collections.abc import Iterator, Sequence

import pytest

from pytest_pveha.handles.ceph.maps import Osd, OsdMap
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.ceph_facts.ceph_routes import CephRoutes, NodePair, read_routes
from tests.support.fake_site import fake_node, fake_site, printed

pytestmark = pytest.mark.daemons

STYLES = {
    "openfabric": ("192.0.2.{}", "via 192.0.2.{0} dev to{0} onlink"),
    "ospf6": ("2001:db8::{}", "via fe80::{0} dev to{0}"),
    "unnumbered": ("192.0.2.{}", "via inet6 fe80::{0} dev to{0}"),
}
"""The form of a node's address, and of a route through a neighbour."""


class Mesh:
    """Nodes 1, 2 and so on, with their addresses on ``lo``."""

    def __init__(self, style: str) -> None:
        self.address, self._route = (form.format for form in STYLES[style])
        self.spaces: dict[int, str] = {}

    def build(self, count: int, cables: list[tuple[int, int]]) -> None:
        for number in range(1, count + 1):
            self.spaces[number] = f"pveha-mesh-{os.getpid()}-{number}"
            subprocess.run(["ip", "netns", "add", self.spaces[number]], check=True)
            self.ip(number, "link set lo up", f"addr add {self.address(number)} dev lo")
        for near, far in cables:
            self.ip(near, f"link add name to{far} type veth peer name to{near} netns {self.spaces[far]}")
            for here, there in ((near, far), (far, near)):
                self.ip(here, f"link set dev to{there} up", f"addr add fe80::{here}/64 dev to{there} nodad")
                self.route(here, there, through=there)

    def ip(self, number: int, *commands: str) -> None:
        subprocess.run(
            ["ip", "-n", self.spaces[number], "-batch", "-"], input="\n".join(commands), text=True, check=True
        )

    def route(self, source: int, target: int, through: int) -> None:
        self.ip(source, f"route replace {self.address(target)} {self._route(through)}")

    def node(self, number: int) -> Node:
        def run(command: str) -> CommandResult:
            words = ["ip", "netns", "exec", self.spaces[number], "sh", "-c", command]
            done = subprocess.run(words, capture_output=True, check=False)
            return printed(done.stdout, done.returncode, done.stderr)

        return fake_node(f"n{number}", ssh=run)

    def routes(self) -> CephRoutes:
        osds = {number: Osd(number, True, True, 1.0, self.address(number)) for number in self.spaces}
        osd_map = OsdMap(osds, {}, frozenset(), 0.85, 0.9, 0.95)
        routes = read_routes(Nodes(map(self.node, self.spaces)), osd_map, fake_site().clock)
        assert not routes.unread
        return routes

    def cuts(self) -> list[Sequence[tuple[str, str]]]:
        routes = self.routes()
        return [routes.cut_by([f"n{number}"]) for number in self.spaces]


@pytest.fixture(params=STYLES)
def mesh(request: pytest.FixtureRequest) -> Iterator[Mesh]:
    made = Mesh(request.param)
    yield made
    for space in made.spaces.values():
        subprocess.run(["ip", "netns", "delete", space], check=True)


def test_a_dead_cable_makes_the_third_node_needed(mesh: Mesh) -> None:
    mesh.build(3, [(1, 2), (1, 3), (2, 3)])
    assert mesh.node(1).own_addresses() == {mesh.address(1)}
    assert mesh.cuts() == [[], [], []]
    mesh.ip(2, "link set dev to3 down")
    assert mesh.cuts()[1:] == [[], []]  # n2 has no route to n3 for the moment
    mesh.route(2, 3, through=1)
    mesh.route(3, 2, through=1)
    assert mesh.cuts() == [[("n2", "n3")], [], []]


def test_a_whole_ring_can_spare_any_one_node(mesh: Mesh) -> None:
    mesh.build(4, [(1, 2), (2, 3), (3, 4), (4, 1)])
    for source, target, through in [(1, 3, 2), (3, 1, 2), (2, 4, 3), (4, 2, 1)]:
        mesh.route(source, target, through)
    assert mesh.cuts() == [[], [], [], []]
    assert mesh.routes().cut_by(["n2", "n4"]) == [NodePair("n1", "n3")]


def test_a_gateway_address_that_no_node_has_is_told_by_its_mac_address(mesh: Mesh) -> None:
    mesh.build(3, [(1, 2), (1, 3)])
    for near, far in [(2, 3), (3, 2)]:
        mac = f"02:00:00:00:00:0{near}"
        mesh.ip(1, f"link set dev to{near} address {mac}")
        mesh.ip(near, f"neigh replace fe80::99 lladdr {mac} dev to1")
        mesh.ip(near, f"route replace {mesh.address(far)} via inet6 fe80::99 dev to1")
    assert mesh.cuts() == [[("n2", "n3")], [], []]

"""Planted defects between two rooms: their links, their switches, and the third place that decides between them."""

from dataclasses import replace
from typing import Any

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.spec import PathSpec
lazy from pytest_pveha.sim.world.model import Node


def _packets_meet(site: Site, source: str = "", **hardships: Any) -> None:
    """Packets between rooms meet these hardships; with a source, those from there alone."""
    device = site.world.spec.qdevice_room

    def spoil(way: PathSpec, start: str, target: str) -> PathSpec:
        spoilt = device not in (start, target) and source in ("", start)
        return replace(way, **hardships) if spoilt else way

    site.replace("way", spoil)


def _first_room(site: Site) -> list[Node]:
    """The nodes of the first node's room."""
    return [node for node in site.nodes if node.spec.room == site.nodes[0].spec.room]


@defect(
    "a packet takes 6 ms from any room to another, 12 ms there and back",
    "the provider took the fibre's long way round, or the second site is in another town than planned",
    caught_by="suites/stretched/test_latency.py::test_ways_between_the_rooms",
    verdict="rejected",
    finds="log-token-late",
    site="two rooms",
)
def rooms_far_apart(site: Site) -> None:
    _packets_meet(site, delay_ms=6.0)


@defect(
    "packets from the last room to the others take 12 ms; those the other way are fast",
    "the two directions are routed over different paths since a failure that nobody repaired",
    caught_by="suites/stretched/test_latency.py::test_ways_between_the_rooms",
    verdict="rejected",
    finds="round_trip",
    site="two rooms",
    long=True,
)
def one_direction_slow(site: Site) -> None:
    _packets_meet(site, site.last_node.spec.room, delay_ms=12.0)


@defect(
    "the ways between rooms jitter by 4 ms",
    "backups or replication share the link without a priority",
    caught_by="suites/stretched/test_latency.py::test_ways_between_the_rooms",
    verdict="rejected",
    finds="round_trip",
    site="two rooms",
    long=True,
)
def uneven_way(site: Site) -> None:
    _packets_meet(site, jitter_ms=4.0)


@defect(
    "one packet of a hundred is lost between rooms",
    "a dirty connector, or a policer that drops bursts",
    caught_by="suites/stretched/test_latency.py::test_ways_between_the_rooms",
    verdict="rejected",
    finds="packet_loss",
    site="two rooms",
    long=True,
)
def lossy_way(site: Site) -> None:
    _packets_meet(site, loss_percent=1.0)


@defect(
    "a packet takes 80 ms from any node to the quorum device's machine",
    "it is a virtual machine in a cloud on another continent",
    caught_by="suites/stretched/test_latency.py::test_ways_to_the_tiebreaker",
    verdict="rejected",
    finds="round_trip",
    site="two rooms",
    long=True,
)
def tiebreaker_far_away(site: Site) -> None:
    device = site.world.spec.qdevice_room

    def spoil(way: PathSpec, source: str, target: str) -> PathSpec:
        return replace(way, delay_ms=80.0) if device in (source, target) else way

    site.replace("way", spoil)


@defect(
    "the other rooms reach the quorum device only through the first node's room",
    "the third site's line ends in one of the two, though the plan shows it between them",
    caught_by="suites/stretched/test_site_loss.py::test_site_loss[other-room]",
    verdict="rejected",
    finds="unplanned-quorum-loss",
    site="two rooms",
)
def tiebreaker_behind_one_room(site: Site) -> None:
    def reachable(there: bool, node: Node) -> bool:
        first = _first_room(site)
        through = any(other.running and site.world.network.linked(node, other) for other in first)
        return there and (node in first or through)

    site.replace("device_reachable", reachable)


@defect(
    "the quorum device is gone when all nodes of the first node's room are",
    "it is a virtual machine that was moved into that room, or hangs on its UPS",
    caught_by="suites/stretched/test_site_loss.py::test_site_loss[other-room]",
    verdict="rejected",
    finds="unplanned-quorum-loss",
    site="two rooms",
    long=True,
    also=[
        Catch(
            "suites/stretched/test_switch_loss.py::test_feed_loss[feed-east]",
            "rejected",
            finds="unplanned-quorum-loss",
            site="two rooms",
            long=True,
        )
    ],
)
def tiebreaker_loses_room(site: Site) -> None:
    site.replace("device_reachable", lambda there, node: there and any(other.running for other in _first_room(site)))


@defect(
    "without the node that is the tiebreaker the two rooms do not hear each other",
    "the tiebreaker's site routes between the rooms: the direct line is down, or was never taken",
    caught_by="suites/stretched/test_tiebreaker_loss.py::test_tiebreaker_node_loss",
    verdict="rejected",
    finds="other-node-lost",
    naming=("pve5",),
    site="two rooms and a node",
    long=True,
)
def rooms_meet_at_the_tiebreaker(site: Site) -> None:
    rooms = [node.spec.room for node in site.nodes]
    tiebreakers = [node for node in site.nodes if rooms.count(node.spec.room) == 1]

    def up(link_up: bool, node: Node, other: Node, link: int) -> bool:
        direct = node.spec.room == other.spec.room or not tiebreakers
        return link_up and (direct or any(tiebreaker.running for tiebreaker in tiebreakers))

    site.replace("corosync_link_up", up)


@defect(
    "a node that has lost its first corosync link reaches no BMC either",
    "the BMCs' network is a VLAN of the switch that carries production",
    caught_by="suites/stretched/test_switch_loss.py::test_switch_loss[sw-ring]",
    verdict="rejected",
    finds="broken_paths",
    naming=("pve1", "pve2"),
    site="two rooms",
)
def bmcs_on_production_switch(site: Site) -> None:
    def answers(there: bool, node: Node, peer: Node | None) -> bool:
        others = [other for other in site.nodes if other is not peer and other.running]
        return there and (peer is None or any(site.world.network.link_up(peer, other, 0) for other in others))

    site.replace("bmc_answers", answers)


@defect(
    "the guests' network, said to go over several switches, has all its cables in the first of them",
    "the bond's second cable was plugged in where there was a free port",
    caught_by="suites/stretched/test_switch_loss.py::test_switch_pulled[sw-prod]",
    verdict="rejected",
    finds="downtime",
    naming=("vm:101",),
    site="two rooms",
    long=True,
)
def guests_on_one_switch(site: Site) -> None:
    site.replace("switches_of", lambda switches, network: switches[:1] if network == "guest" else switches)

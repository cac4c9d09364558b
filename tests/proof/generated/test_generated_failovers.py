"""The model of a failover against the simulator's HA manager, for each node of generated sites. No run is needed."""

import json
from pathlib import Path

import pytest

from pytest_pveha.inventory import load, simulator_spec
from pytest_pveha.observe.failover.model import LostParts
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from tests.proof.generated.healthy_site import draw
from tests.support.api_kit import observer_of
from tests.support.fake_site import fake_node
from tests.support.ha_kit import Site
from tests.support.proof import in_turn

BRIDGES = "3: vmbr0: <UP>\n4: vmbr1: <UP>\n5: dmz: <UP>"
"""What the nodes print for every command. So they have the guests' bridges, and no cache of ZFS."""


@pytest.mark.slow
@pytest.mark.parametrize("seed", in_turn(range(1, 301), lambda seed: seed in (1, 145, 177)))
def test_guests_end_where_the_model_says(seed: int) -> None:
    """Each HA guest restarts on one of the expected nodes. Only one that its rules leave no node stays down."""
    spec = simulator_spec(load(Path("site.yml"), json.dumps(draw(seed).inventory()).encode()).model)
    nodes = spec.pop("nodes")
    for node in (node["name"] for node in nodes):
        site = Site(described=nodes, **spec)
        without_cache = [fake_node(name, command=BRIDGES) for name in site.world.nodes]
        outcomes = ClusterState(observer_of(site.world, nodes=without_cache).site).failover(
            LostParts(frozenset({node}))
        )
        site.cut(node)
        site.play(300)
        for sid, outcome in outcomes.items():
            running = site.running(int(sid.partition(":")[2]))
            assert outcome.fate in ("restarts", "no-node", "not-ha"), outcome
            assert {*running} <= {*outcome.nodes}, (outcome, running)
            assert bool(running) == (outcome.fate == "restarts") or not outcome.certain, (outcome, running)

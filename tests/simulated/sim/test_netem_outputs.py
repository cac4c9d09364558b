"""The simulator's tc and corosync counters read like those of a real node (tests/daemons/test_netem.py)."""

import json
import re
from typing import Any

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.faults import traffic_shaping
from pytest_pveha.handles.cluster import ring_stats
from pytest_pveha.handles.network import nic_load
from tests.support import whole_run
from tests.support.fake_site import fake_node
from tests.support.ha_kit import Site, guest
from tests.support.servers_kit import PlayingGate, told

RECORDED = json.loads((whole_run.ROOT / "tests/daemons/recorded/netem.json").read_text())
TAG = "pveha-lab-slow"
HOOK = ("eth1", 5405, True, (("10.99.0.12", 5405),))


def simulated() -> dict[str, str]:
    """Return what a simulated node prints for the recorded commands, with the same delay."""
    gate = PlayingGate(Site(guest(101, "pve1"), links=2).world)
    ifb = traffic_shaping.device(TAG)
    adding: Any = fake_node(act=lambda words: told(gate, words[-1]))
    delay = ("delay", f"{RECORDED['delay_ms']}ms", "0ms", "loss", "1%")
    traffic_shaping.add(adding, TAG, [HOOK], delay, LiveClock().deadline(9))
    told(gate, "setsid -f timeout 1 nice ssh root@10.99.1.11; sleep 2", "pve2")
    outputs = {command: told(gate, command) for command in RECORDED["outputs"] if not command.startswith("later")}
    assert ifb in outputs["ip -j link show type ifb"]
    return {**outputs, "later: corosync-cmapctl -m stats": told(gate, "sleep 12; corosync-cmapctl -m stats")}


@pytest.mark.parametrize("source", ["recorded", "simulated"])
def test_real_and_simulated_outputs_read_alike(source: str) -> None:
    outputs = RECORDED["outputs"] if source == "recorded" else simulated()
    deadline = LiveClock().deadline(9)

    def node(when: str = "") -> Any:
        return fake_node(command=lambda words: outputs[when + re.sub(r"^timeout \d+ ", "", " ".join(words))])

    timeouts = ring_stats.timeouts(node())
    assert (timeouts.ping_interval, timeouts.ping_timeout) == (timeouts.token // 4, timeouts.token // 2)
    before = ring_stats.stats(node())
    after = ring_stats.stats(node("later: "))
    slow, calm = (after.links[2, link].round_trip_since(before.links[2, link]) or (0, 0) for link in (0, 1))
    assert calm[1] < 20 < RECORDED["delay_ms"] - 3 < slow[1] < RECORDED["delay_ms"] + 20
    assert after.used_since(before) == [(1, 0), (2, 0), (3, 0)]
    assert after.tokens_lost == before.tokens_lost
    assert traffic_shaping.counted(node(), TAG, deadline)[0] > 0
    assert len(traffic_shaping.left(node(), TAG, [HOOK], deadline)) == 2
    assert traffic_shaping.hooks(node(), [("eth1", HOOK[3][0])], deadline)[0][1:3] == (5406, False)
    assert max(nic_load.received(node()).values()) > 0

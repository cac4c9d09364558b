"""The reader of LUNs understands real multipath-tools, open-iscsi and LVM, and the simulator answers as they do.

The replies are from the node of tests/daemons/debian_node.py: multipath-tools 0.11.1, open-iscsi 2.1.11 and
lvm2 2.03.31 on Linux 6.12. `pvs` has no reply where it would hang.
"""

import json
import math
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from pytest_pveha.base.clock import Instant
from pytest_pveha.faults import packet_filter
from pytest_pveha.handles.storage import multipath
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.sim.spec import SiteSpec
from pytest_pveha.sim.timeline import Timeline
from pytest_pveha.sim.world.world import World
from tests.daemons.worlds import world_site
from tests.support.fake_site import fake_node
from tests.support.servers_kit import PlayingGate

RECORDED = json.loads((Path(__file__).parents[1] / "daemons/recorded/multipath-tools-0.11.1.json").read_text())


class State(NamedTuple):
    no_path_retry: int | None
    """0 if it isn't set; None for ``queue``."""
    working: tuple[bool, bool]
    queues: float
    silent: tuple[int, ...] = ()
    """The paths whose packets are dropped."""
    after: float = 0.0
    """Seconds since they are."""


STATES = {
    "queue": State(None, (True, True), math.inf),
    "unset": State(0, (True, True), 0),
    "6": State(6, (True, True), 30),
    "one path dead, 6": State(6, (False, True), 30, (0,), 16),
    "all paths dead, 6": State(6, (False, False), 29, (0, 1), 16),
    "queueing ended, 6": State(6, (False, False), 0, (0, 1), 60),
    "all paths dead, unset": State(0, (False, False), 0, (0, 1), 16),
    "failed by multipathd, queue": State(None, (False, True), math.inf),
}
COUNTING = ("all paths dead, 6", "queueing ended, 6")
"""The simulator's multipathd reports the configured retries, and doesn't count them down."""


def real(name: str) -> multipath.San:
    replies = RECORDED[name]
    out = "".join(f"{text}pveha  answered\n" for text in replies.values())
    node = fake_node(ssh=CommandResult(0, out.encode(), b"", Instant(0, 0), Instant(0, 0)))
    return multipath.read(node, lvm="pvs" in replies)


def simulated(name: str) -> multipath.San:
    """Return what the reader finds on a simulated node that was brought into that state."""
    state = STATES[name]
    spec = {
        "name": "lab",
        "cluster": "lab",
        "seed": 1,
        "nodes": [{"name": "pve1", "nodeid": 1}],
        "storages": [{"name": "san", "kind": "san", "no_path_retry": state.no_path_retry}],
    }
    gate = PlayingGate(World(SiteSpec.from_json(spec), Timeline(), lambda kind, data: None))
    site = world_site(gate, "lab")
    node = site.nodes["pve1"]
    deadline = site.clock.deadline(60)
    (lun,) = multipath.read(node).luns
    if silent := tuple(lun.paths[number].port.partition(":")[0] for number in state.silent):
        packet_filter.add(node, "pveha-0-loss-1", packet_filter.TrafficFilter(silent), deadline=deadline)
    elif not all(state.working):
        node.act(deadline, *multipath.set_path(lun.paths[0].device, "fail"))
    gate.play(state.after)
    return multipath.read(node, lvm=any(state.working))


@pytest.mark.parametrize(
    ("name", "read"),
    [*((name, real) for name in STATES), *((name, simulated) for name in STATES if name not in COUNTING)],
)
def test_paths_and_queueing(name: str, read: Callable[[str], multipath.San]) -> None:
    state = STATES[name]
    san = read(name)
    (lun,) = san.luns
    assert (tuple(path.works for path in lun.paths), lun.queues) == (state.working, state.queues)
    assert (len(lun.wwid), lun.device[:3], lun.holds_root) == (33, "dm-", False)
    assert [path.session for path in lun.paths] == list(san.sessions)
    assert [(one.portal[1], one.recovery, one.filtered, one.logged_in) for one in san.sessions] == [
        (3260, "5", True, number not in state.silent) for number in range(2)
    ]
    assert len({path.port for path in lun.paths}) == 2
    assert all(path.source for path in lun.working)
    if any(state.working):
        assert san.of_group("san") == (lun,)


@pytest.mark.parametrize("name", ["LVM on one path", "LVM on one path, map added later"])
def test_a_volume_on_a_single_path_bypasses_multipath(name: str) -> None:
    """`pvs` doesn't show that: it lists nothing, or the map."""
    (lun,) = real(name).of_group("san")
    assert (lun.wwid, lun.device, lun.queues, len(lun.working)) == (real("queue").luns[0].wwid, "", 0, 2)


def test_lvm_ignores_a_lun_with_two_paths_and_no_map() -> None:
    san = real("no map, volume group not found")
    assert ([(lun.device, len(lun.working)) for lun in san.luns], san.volumes) == ([("", 2)], ())

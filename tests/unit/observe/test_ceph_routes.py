"""Which node a bridged Ceph mesh can't spare. ``tests/daemons/test_bridged_mesh.py`` has recorded the replies."""

import json
from pathlib import Path

import pytest

from tests.support.ceph_mesh import ADDRESS, needed_nodes, routes_of
from tests.support.fake_site import fake_node, printed

RECORDED = Path(__file__).parents[1] / "recorded" / "bridged_mesh"
ANSWERED = "\npveha  answered\n"


def recorded(case, asked=None, **changed):
    """Return the nodes of a recording. ``changed`` has other results of a node's ``ovs-vsctl``."""

    def node(name, replies):
        def run(command):
            if asked is not None:
                asked.append(name)
            if name in changed and command.startswith("ovs-vsctl"):
                return changed[name]
            return printed(replies[command])

        return fake_node(name, ssh=run)

    recording = json.loads((RECORDED / f"{case}.json").read_text())
    return [node(name, replies) for name, replies in recording.items()]


@pytest.mark.parametrize("kind", ["stp", "rstp"])
def test_only_the_node_between_the_ends_of_a_dead_cable_is_needed(kind):
    assert needed_nodes(recorded(f"{kind}-dead-cable")) == {"n1": [("n2", "n3")]}


@pytest.mark.parametrize("kind", ["stp", "rstp"])
@pytest.mark.parametrize("case", ["whole", "root-switch", "lower-switch", "plain-switch"])
def test_a_whole_mesh_and_a_switch_spare_each_node_despite_unused_ports(kind, case):
    assert needed_nodes(recorded(f"{kind}-{case}")) == {}


def test_linux_bridges_take_one_request_for_each_node():
    asked = []
    routes_of(recorded("stp-root-switch", asked))
    assert sorted(asked) == ["n1", "n2", "n3"]


@pytest.mark.parametrize("result", [printed("", 1, "database connection failed"), printed("{}\n{}\n"), printed("")])
def test_a_spanning_tree_that_is_not_told_is_unread(result):
    assert routes_of(recorded("rstp-whole", n2=result)).unread == {"n2"}


def bonded(name, mode, *, lacks_port, is_answered):
    """Return a node with Ceph's address on a bond. ``is_answered`` is None if it must not ping."""
    links = [
        {
            "ifname": "bond0",
            "linkinfo": {"info_kind": "bond", "info_data": {"mode": mode}},
            "addr_info": [{"local": ADDRESS[name]}],
        },
        {"ifname": "eno1", "master": "bond0", "flags": ["UP", "LOWER_UP"]},
        {"ifname": "eno2", "master": "bond0", "flags": ["UP", "NO-CARRIER" if lacks_port else "LOWER_UP"]},
    ]
    routes = [[{"dev": "lo" if host == name else "bond0"}] for host in ADDRESS]

    def run(command):
        if command.startswith("python3"):
            assert is_answered is not None
            return printed(json.dumps([ADDRESS[name] if is_answered else ""]))
        return printed("".join(json.dumps(reply) + ANSWERED for reply in (links, *routes)))

    return fake_node(name, ssh=run)


@pytest.mark.parametrize(
    ("mode", "lacking", "is_answered", "needed"),
    [
        ("broadcast", {"n2", "n3"}, False, {"n1": [("n2", "n3")]}),
        ("broadcast", {"n2", "n3"}, True, {}),
        ("broadcast", {"n2"}, None, {}),
        ("broadcast", set(), None, {}),
        ("active-backup", {"n2", "n3"}, None, {}),
        ("802.3ad", {"n2", "n3"}, None, {}),
    ],
)
def test_broadcast_bonds_lack_a_cable_if_both_ends_are_down_and_no_ping_passes(mode, lacking, is_answered, needed):
    nodes = [bonded(name, mode, lacks_port=name in lacking, is_answered=is_answered) for name in ADDRESS]
    assert needed_nodes(nodes) == needed

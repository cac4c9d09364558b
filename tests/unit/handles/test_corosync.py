"""Corosync's own tools, as each version writes: links, the quorum device's line, votes."""

from typing import Any, cast

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.json_reply import JsonObject
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh

CLOCK = LiveClock()


class Shell:
    """Answers whatever is asked with this text."""

    def __init__(self, text: str, status: int = 0, errors: str = "") -> None:
        self._result = CommandResult(status, text.encode(), errors.encode(), CLOCK.now(), CLOCK.now())

    def run(self, line: str, **_: Any) -> CommandResult:
        return self._result


def node(text: str, status: int = 0, errors: str = "") -> Node:
    """A node whose shell says that."""
    return Node("n1", cast("Ssh", Shell(text, status, errors)), None, CLOCK, ())


NOW = (  # seen: corosync 3.1.7, a link over IPv6 and one of three nodes without its cable
    "Local node ID 1, transport knet\nLINK ID 0 udp\n\taddr\t= fd77::61%2\n\tstatus:\n"
    "\t\tnodeid:          1:\tlocalhost\n\t\tnodeid:          2:\tdisconnected\n\t\tnodeid:          3:\tconnected\n"
)
UDPU = (  # seen: corosync 3.1.7
    "Local node ID 1, transport udpu\nLINK ID 0 \n\taddr\t= 10.77.9.62\n\tstatus:\n"
    "\t\tnodeid:          1:\tlocalhost\n\t\tnodeid:          2:\tdisconnected\n\t\tnodeid:          3:\tconnected\n"
)
UP_TO_3_1_0 = (
    "Printing link status.\nLocal node ID 1\nLINK ID 0\n\taddr\t= 10.9.0.1\n\tstatus:\n"
    "\t\tnodeid  1:\tlocalhost\n\t\tnodeid  2:\tdisconnected\n\t\tnodeid  3:\tconnected\n"
)
UP_TO_3_0_3 = (
    "Printing link status.\nLocal node ID 1\nLINK ID 0\n\taddr\t= 10.9.0.1\n\tstatus:\n"
    "\t\tnodeid  1:\tlink enabled:1\tlink connected:1\n"
    "\t\tnodeid  2:\tlink enabled:1\tlink connected:0\n\t\tnodeid  3:\tlink enabled:1\tlink connected:1\n"
)
"""By their sources, tools/corosync-cfgtool.c, as what follows."""


@pytest.mark.parametrize(
    ("text", "status"), [(NOW, 0), (UDPU, 0), (UP_TO_3_1_0, 1), (UP_TO_3_0_3, 0)], ids=["3.1", "udpu", "3.1.0", "3.0.3"]
)
def test_a_link_is_told_for_each_other_node(text: str, status: int) -> None:
    """In the words of each version, also where the tool ends with 1 because a link is down."""
    assert corosync.links(node(text, status), CLOCK.deadline(1)) == {0: {2: False, 3: True}}
    second = text + text[text.index("LINK ID") :].replace("LINK ID 0", "LINK ID 1").replace("disconnected", "connected")
    assert set(corosync.links(node(second, status), CLOCK.deadline(1))) == {0, 1}


def test_a_link_that_is_not_in_use_is_not_up() -> None:
    """Corosync 3.0.4 says so behind the word."""
    text = UP_TO_3_1_0.replace("3:\tconnected", "3:\tconnected (not enabled)")
    assert corosync.links(node(text, 1), CLOCK.deadline(1)) == {0: {2: False, 3: False}}


def test_a_cluster_of_one_node_has_a_link_to_nobody() -> None:
    """As corosync 3.1.7 tells it."""
    text = NOW[: NOW.index("\t\tnodeid:          2")]
    assert corosync.links(node(text), CLOCK.deadline(1)) == {0: {}}


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (UP_TO_3_1_0.replace("disconnected", "knet error"), "calls its link 0 to node 2 'knet error'"),
        (
            "Local node ID 1\nLINK ID 0\n\taddr\t= 10.9.0.1\n\tstatus\t= OK\n",
            r"the nodes that link 0 reaches \(status = OK\)",
        ),
        ("LINK ID 0\n\taddr\t= x\n\tstatus:\n\t\tnode 0:\tlink enabled:1\tlink connected:1\n", "the nodes that link 0"),
        ("", "names no link .*initialize corosync.* systemctl status corosync"),
    ],
)
def test_what_does_not_tell_of_each_node_is_no_answer(text: str, said: str) -> None:
    """Links that nobody spoke of would all pass for links that are up."""
    with pytest.raises(ProtocolError, match=said):
        corosync.links(node(text, 1, "Could not initialize corosync configuration API error 2\n"), CLOCK.deadline(1))


DEVICE = (  # seen: corosync-qdevice 3.0.3 with -s and -sv
    "Qdevice-net information\n----------------------\nCluster name:\t\tlab\nQNetd host:\t\t{host}:5403\n"
    "Algorithm:\t\tFifty-Fifty split\nTie-breaker:\t\tNode with lowest node ID\n{more}State:\t\t\t{state}\n"
)
LONG = "Quorum node list:\n    0\tNode ID = 2, State = member\n"


@pytest.mark.parametrize("state", ["Connected", "Connecting", "Connect failed", "Disconnected"])
@pytest.mark.parametrize("before", ["", LONG])
def test_the_line_to_the_quorum_device(state: str, before: str) -> None:
    """Every state that the daemon knows is told, also that of a device whose machine refuses connections."""
    told = node(before + DEVICE.format(host="10.9.0.9", more="KAP Tie-breaker:\tEnabled\n", state=state))
    assert corosync.device_state(told, CLOCK.deadline(1)) == state


@pytest.mark.parametrize("host", ["10.9.0.9", "fd77::90", "qnetd.example.org"])
def test_where_the_quorum_device_is(host: str) -> None:
    """An IPv6 address stands there without brackets."""
    told = node(DEVICE.format(host=host, more="", state="Connected"))
    assert corosync.device_host(told, CLOCK.deadline(1)) == (host, 5403)


def test_votes_without_quorum_and_with_a_silent_device() -> None:
    """As corosync 3.1.7 tells them of a node that is alone: no flag, and a device that casts none of its votes."""
    head = (
        "Quorum information\n------------------\nQuorum provider:  corosync_votequorum\nNodes:            1\n"
        "Node ID:          1\nRing ID:          1.d\nQuorate:          No\n\nVotequorum information\n"
        "----------------------\nExpected votes:   3\nHighest expected: 3\nTotal votes:      1\n"
        "Quorum:           2 Activity blocked\nFlags:            {flags}\n\nMembership information\n"
        "----------------------\n"
    )
    alone = head.format(flags="") + "    Nodeid      Votes Name\n         1          1 n1 (local)\n"
    nobody: frozenset[str] = frozenset()
    assert corosync.quorum(node(alone, 2), CLOCK.deadline(1)) == corosync.Quorum(False, 1, 3, 1, 2, nobody, None)
    assert node(alone, 2).votes(CLOCK.deadline(1)).flags == nobody
    rows = "         1          1   A,NV,NMW n1 (local)\n         0          0            Qdevice (votes 1)\n"
    silent = head.format(flags="Qdevice ") + "    Nodeid      Votes    Qdevice Name\n" + rows
    said = corosync.quorum(node(silent, 2), CLOCK.deadline(1))
    assert said == corosync.Quorum(False, 1, 3, 1, 2, frozenset({"Qdevice"}), 0)


@pytest.mark.parametrize(
    ("found", "address"),
    [(["10.9.0.9"], "10.9.0.9"), (["10.9.0.9", "fd77::90"], "n2.lan"), (["127.0.1.1"], "n2.lan"), ([], "n2.lan")],
)
def test_a_name_in_the_ring_stands_for_its_one_address(found: list[str], address: str) -> None:
    """A node that doesn't know the name leaves it to the next. Later nobody is asked: the nodes may be down."""
    told = node("".join(f"{one} STREAM n2.lan\n{one} DGRAM\n" for one in found))
    cluster = Cluster(None, [node("", status=2), told])
    cluster._rows = lambda path, deadline: [
        JsonObject(path, {"name": "n2", "ring0_addr": "n2.lan", "ring1_addr": "::2"})
    ]
    assert cluster.ring_addresses(CLOCK.deadline(1)) == {"n2": (address, "::2")}
    told.ssh.run = node("", status=2).ssh.run
    assert cluster.ring_addresses(CLOCK.deadline(1)) == {"n2": (address, "::2")}

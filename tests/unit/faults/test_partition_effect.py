"""The wait for a partition's effect also times the minority's loss of quorum, so its questions must be quick."""

from collections.abc import Mapping

from pytest_pveha.faults.network import Partition
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.observer import Observer
from tests.support.fake_site import fake_node, fake_observer, printed

CUT = Partition("pveha-0a1b2c3d-partition-1", ("n3",), ("n1", "n2"), ())


def site(members: Mapping[str, int], asked: list[str]) -> Observer:
    """Return an observer of nodes that count so many members. They know no command but corosync-quorumtool."""

    def node(name: str) -> Node:
        def run(command: object) -> CommandResult:
            assert "corosync-quorumtool" in str(command)
            asked.append(name)
            count = members[name]
            quorate = "Yes" if count > 1 else "No"
            return printed(f"Nodes: {count}\nQuorate: {quorate}\nExpected votes: 3\nTotal votes: {count}\nQuorum: 2\n")

        return fake_node(name, ssh=run)

    return fake_observer(nodes=map(node, members))


def test_only_the_minority_is_asked_until_it_has_noticed_the_cut() -> None:
    """Questions to each other node would widen the bounds by their time, and more so in a large cluster."""
    asked: list[str] = []
    assert CUT.took_effect(site({"n1": 3, "n2": 3, "n3": 3}, asked)).verdict == "no"
    assert asked == ["n3"]


def test_both_halves_are_asked_each_time_because_either_may_lose_quorum() -> None:
    asked: list[str] = []
    split = Partition("pveha-0a1b2c3d-partition-1", ("n1",), ("n2",), (), halves=True)
    assert split.took_effect(site({"n1": 2, "n2": 2}, asked)).verdict == "no"
    assert sorted(asked) == ["n1", "n2"]


def test_the_minority_loses_quorum_when_it_says_so_and_the_effect_needs_all_nodes() -> None:
    members = {"n1": 2, "n2": 3, "n3": 1}
    observer = site(members, [])
    assert CUT.took_effect(observer).verdict == "no"
    assert observer.last("quorate@n3") == "no"
    members["n2"] = 2
    assert CUT.took_effect(observer).verdict == "yes"

"""Conditions and checks on a site that lies: what was not seen of the thing that was meant decides nothing."""

from typing import Any

import pytest

from pytest_pveha.handles.cluster.cluster import Lrm
from pytest_pveha.handles.node import ClockOffset, JournalLine, Node
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.condition import Condition, ask
from pytest_pveha.observe.ha import find_in_journals, membership_lost, online, quorum_whole
from pytest_pveha.readiness.checks import checks_about
from tests.support.fake_site import EPOCH, fake_node, fake_observer, manager, membership, state


def machine(name: str, *, calls_itself: str = "", id: str = "", offset: float = 0, error: float = 0) -> Node:
    return fake_node(
        name,
        host_name=calls_itself or name,
        machine_id=id or name,
        clock_offset=ClockOffset(offset, error),
        journal=[],
        boot_id="x",
    )


THREE = ("pve1", "pve2", "pve3")


def asked(condition: Condition, **cluster: Any) -> Answer:
    return ask(condition.ask, fake_observer(nodes=map(machine, THREE), cluster=dict(cluster, endpoints=THREE)))


def check(name: str, *nodes: Node) -> Answer:
    (found,) = (each for each in checks_about("site") if each.name == name)
    return found.ask(fake_observer(nodes=nodes))


def is_back(master: int, lrm: int) -> str:
    """Return whether pve2 is online if the master's and its LRM's timestamps are that far ahead."""
    status = manager(on=THREE, timestamp=EPOCH + master, lrms={"pve2": Lrm("active", "active", EPOCH + lrm)})
    return asked(online(machine("pve2")), manager=status).verdict


def test_a_node_that_is_not_listed_is_not_lost() -> None:
    """A member that is lost stays in the list; a list without it is another cluster's."""
    victim = machine("pve2")
    foreign = asked(membership_lost(victim), membership=membership("a", "b"))
    assert foreign.verdict == "cant_tell"
    assert "does not list pve2" in foreign.saw
    assert asked(membership_lost(victim), membership=membership("pve1", offline=["pve2"])).verdict == "yes"


def test_a_view_that_lacks_a_node_is_not_whole() -> None:
    """An endpoint of another cluster, quorate and whole by itself, says nothing of ours."""
    assert asked(quorum_whole()).verdict == "yes"
    part = asked(quorum_whole(), membership=membership("pve1", "other"))
    assert part.verdict == "no"
    assert "missing pve2, pve3" in part.saw


def test_a_node_is_not_back_by_the_word_of_a_dead_master() -> None:
    """Stamps of one age show nothing when that age is minutes: all nodes have been away."""
    assert is_back(-120, -120) == "no"


@pytest.mark.parametrize(("ahead", "verdict"), [(0, "yes"), (-3600, "no"), (3600, "no"), (86400 * 3650, "no")])
def test_a_node_is_back_when_its_stamp_is_of_now(ahead: int, verdict: str) -> None:
    """Neither a stamp of long ago nor one from the future shows a living LRM."""
    assert is_back(0, ahead) == verdict


@pytest.mark.parametrize(
    ("offset", "error", "verdict"),
    [
        (0.2, 0.1, "yes"),
        (-3.0, 0.1, "no"),
        (60.0 * 60 * 24 * 365 * 30, 0.1, "no"),
        (4.0, 5.0, "cant_tell"),
        (0.0, 30.0, "cant_tell"),
    ],
)
def test_a_clock_is_right_only_as_far_as_it_was_measured(offset: float, error: float, verdict: str) -> None:
    """A node that took ten seconds to say its time has not said it to one second."""
    assert check("clocks", machine("pve1"), machine("pve2", offset=offset, error=error)).verdict == verdict


@pytest.mark.parametrize(("offset", "found"), [(5.0, ["our-clock"]), (0.0, [])])
def test_nodes_that_agree_with_each_other_do_not_fail_for_our_clock(offset: float, found: list[str]) -> None:
    """An answer without findings of its own gets the check's, which fails."""
    answer = check("clocks", machine("pve1", offset=offset), machine("pve2", offset=5.0))
    assert (answer.verdict, [one.code for one in answer.findings if not one.counts]) == ("no", found)


def test_another_machine_at_the_address_is_told() -> None:
    """What calls itself otherwise is not the node; a clone is, with a warning."""
    assert check("themselves", *(machine(name) for name in THREE)).verdict == "yes"
    assert check("themselves", machine("PVE1", calls_itself="pve1")).verdict == "yes"
    other = check("themselves", machine("pve1"), machine("pve2", calls_itself="backup-7"))
    assert (other.verdict, "at the SSH address of pve2 is a machine that calls itself backup-7" in other.saw) == (
        "cant_tell",
        True,
    )
    clone = check("themselves", machine("pve1"), machine("pve2", id="pve1"))
    assert [(one.level, one.fields) for one in clone.findings] == [("warning", {"nodes": ["pve1", "pve2"]})]


@pytest.mark.parametrize(("offset", "verdict"), [(0.5, "no"), (-7200.0, "cant_tell"), (1e9, "cant_tell")])
def test_a_journal_by_a_wrong_clock_proves_nothing_by_what_it_lacks(offset: float, verdict: str) -> None:
    """A clock that was set back hides a line that is there: that is no missing fence."""
    node = machine("pve1", offset=offset)
    observer = fake_observer(nodes=[node])
    assert find_in_journals(observer, observer.site.nodes, "fencing: acknowledged").verdict == verdict
    state(node, journal=[JournalLine(1.0, "pve-ha-crm", "fencing: acknowledged - x")])
    assert find_in_journals(observer, observer.site.nodes, "fencing: acknowledged").verdict == "yes"


def test_the_journal_of_a_lost_node_is_read_last_and_briefly() -> None:
    """Two dead nodes would otherwise keep the run from watching the others for twenty seconds."""
    asked = []

    def timed(name: str) -> Node:
        return state(machine(name), journal=lambda deadline: asked.append((name, deadline.remaining() <= 2)) or [])

    observer = fake_observer(nodes=[timed("pve1"), timed("pve2")], seen={"membership/pve1": "offline"})
    assert find_in_journals(observer, observer.site.nodes, "fencing").verdict == "no"
    assert asked == [("pve2", False), ("pve1", True)]

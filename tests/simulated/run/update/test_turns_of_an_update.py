"""Which nodes a run of ``pveha update`` takes, and when it ends early."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.hooks.update import UpdateSession
from pytest_pveha.logbook.kinds import NodeUpdate, UpdateBaseline
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.selection.acceptance import is_update
from pytest_pveha.run.update import turns
from pytest_pveha.run.update.due import NodeSoftware
from pytest_pveha.run.update.record import UpdateRecord
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.terms.refusals import TOO_LATE, refusal
from pytest_pveha.terms.updates import STEPS

NODES = ("pve1", "pve2", "pve3")
KNOWN = SimpleNamespace(
    inventory=SimpleNamespace(
        model=SimpleNamespace(nodes=NODES, guests=()), never_touch=frozenset(), own_ids=frozenset()
    ),
    scene=SimpleNamespace(guests=[SimpleNamespace(id=f"vm:{node}", node=node) for node in NODES], master=""),
)
OLD = NodeSoftware({"pve-manager": "9.1.9"}, 0, boots_another_kernel=False)
NEW = replace(OLD, software={"pve-manager": "9.2.1"})


def decide(*present, **asked):
    return turns.decide(KNOWN, dict(zip(NODES, present, strict=True)), UpdateRequest(**asked), new_consent=True)


def record(**states):
    return UpdateRecord(nodes={node: NodeUpdate(node, state) for node, state in states.items()})


def test_a_node_that_is_ahead_goes_last_and_cannot_go_alone():
    assert decide(NEW, OLD, OLD).nodes == ("pve2", "pve3", "pve1")
    with pytest.raises(UnsafeTarget, match="all other nodes have older software"):
        decide(NEW, OLD, OLD, nodes=("pve1",))


@pytest.mark.parametrize(
    "due", [replace(NEW, pending=3), replace(NEW, pending=None), replace(NEW, boots_another_kernel=True), OLD]
)
def test_if_due_skips_only_what_is_known_to_be_current(due):
    assert decide(NEW, due, NEW, if_due=True) == turns.Turns(("pve2",), ("pve1", "pve3"))


def test_a_continuation_begins_with_the_failed_node_even_if_nothing_is_pending():
    earlier = record(pve1="done", pve3="harmful")
    assert decide(OLD, OLD, OLD, earlier=earlier).nodes == ("pve3", "pve2")
    assert decide(OLD, OLD, OLD, earlier=earlier, if_due=True).nodes == ("pve3",)


@pytest.mark.parametrize(("earlier", "last"), [(record(), "pve1"), (record(pve1="unproven"), "pve2")])
def test_the_sound_node_whose_loss_as_master_is_oldest_comes_last(earlier, last):
    present = dict.fromkeys(NODES, OLD)
    assert turns.decide(KNOWN, present, UpdateRequest(earlier), NODES, new_consent=True).nodes[-1] == last


def test_each_run_of_an_update_watches_a_node_until_one_with_guests_has_passed_that():
    alone = decide(OLD, OLD, OLD, nodes=("pve2",))
    assert turns.wait_after_first(alone, UpdateRequest()) == 600
    for state, watched, seconds in (("done", "", 600), ("done", "pve1", 0), ("harmful", "pve1", 600)):
        earlier = replace(record(pve1=state, pve3="done"), baseline=UpdateBaseline(watched=watched))
        assert turns.wait_after_first(turns.Turns(("pve2",)), UpdateRequest(earlier)) == seconds


@pytest.mark.parametrize(
    ("asked", "fenced"),
    [({}, ["pve1"]), ({"fence": "none"}, []), ({"fence": "every"}, [*NODES]), ({"earlier": record(pve0="done")}, [])],
)
def test_only_the_first_node_is_fenced_by_default(asked, fenced):
    class Test:
        role = "other-1"

        def __init__(self, node=""):
            self.params = {"node": node}
            self.place = STEPS if node else turns.TESTS[1]

        def barred_from(self, node):
            return False

    tests = [*map(Test, NODES), *(Test() for _ in NODES)]
    given = turns.with_nodes(tests, NODES, KNOWN, UpdateRequest(**asked), new_consent=True)
    assert [node for test, node in given.items() if not is_update(test)] == fenced


def test_the_plan_names_pending_packages_and_the_role_for_the_next_release():
    present = {node: NodeSoftware({"pve-manager": "8.4.14"}, 12) for node in NODES}
    told = " ".join(turns.announcement(turns.Turns(NODES), present, UpdateRequest()))
    assert "Pending packages: 12 on each node" in told
    assert "PVEVMAdmin" in told


@pytest.mark.parametrize(("left", "command", "ends"), [(3600, 60, False), (1200, 60, True), (3600, 3000, True)])
def test_the_update_ends_between_two_nodes_if_the_next_would_not_fit(left, command, ends):
    def require_time(seconds):
        if seconds > left:
            raise refusal(TOO_LATE, "the window ends")

    session = UpdateSession(None, None, UpdateRequest(), None)
    run = SimpleNamespace(require_time=require_time, asked=SimpleNamespace(staging=Staging()))
    session._rollout, session._steps = SimpleNamespace(run=run), [SimpleNamespace(command_seconds=command)]
    session._present = SimpleNamespace(place=STEPS, pin=SimpleNamespace(node="pve2"))
    try:
        session.before_test(600)
    except pytest.skip.Exception:
        assert ends
    else:
        assert not ends

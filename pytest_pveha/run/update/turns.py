"""The order in which an update takes the nodes, and the tests that each of them gets."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.inventory import grants
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.planning.decision import DecisionFacts
from pytest_pveha.run.selection.acceptance import is_update
from pytest_pveha.run.selection.consented_tests import granted
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.run.update.due import NodeSoftware, is_due
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.identity import SINCE, keeps_identity
from pytest_pveha.terms.production import GUEST_TRIALS
from pytest_pveha.terms.updates import DONE, EVERY, FINISHED, FIRST, STEPS, TO_REPAIR
from pytest_pveha.terms.versions import version_numbers

TESTS: Final = (STEPS, "nodes/test_power_loss.py")
"""The files of the suites that an update runs, unless it renews the record."""

_ON_BOTH_RELEASES: Final = (
    "From 8 to 9, first give the API token the built-in role PVEVMAdmin: version 8 needs VM.Monitor and version 9 "
    "needs VM.GuestAgent.*, and no role of your own can have both."
)
"""Source: pve-access-control 9, AccessControl.pm. Each node derives the built-in roles from its own privileges."""


class _Turn(NamedTuple):
    """When a node is updated, with the weightiest reason first. The lowest is first."""

    has_production_back: bool
    is_sound: bool
    age: list[tuple[int, ...]]
    """The oldest goes first, so that no guest has to leave a node for an older one."""
    is_to_be_cut: bool
    """The last node is lost as CRM master, if the update renews the record."""
    urgency: float
    guests: int
    is_master: bool


@dataclass(frozen=True, slots=True)
class Turns:
    """What this run does with each node."""

    nodes: tuple[str, ...] = ()
    """The nodes that the run updates, in their order."""
    current: tuple[str, ...] = ()
    """The nodes that ``--if-due`` skips."""
    later: tuple[str, ...] = ()
    """The nodes that stay for ``--continue``."""


def require_trials(staging: Staging) -> None:
    """Raise UnsafeTarget if the consent doesn't let test guests prove a node."""
    if any(trial.consent == GUEST_TRIALS for trial in staging.ungranted_trials):
        raise UnsafeTarget(
            f"an update must prove each node, and consent.faults lacks {GUEST_TRIALS}. "
            "`pveha update INVENTORY --consent` prints the consent that it needs"
        )


def decide(
    known: DecisionFacts,
    present: Mapping[str, NodeSoftware],
    request: UpdateRequest,
    master_turns: Sequence[str] = (),
    *,
    new_consent: bool,
) -> Turns:
    """Return which nodes this run updates, the least important first. Raises UnsafeTarget if that can't work.

    The first due node of ``master_turns`` that needs no repair comes last, unless its software is older.
    """
    inventory = known.inventory
    allowed = [node for node in inventory.model.nodes if node not in inventory.never_touch]
    unfinished = [node for node in allowed if request.earlier.state(node) not in FINISHED]
    granted_nodes = [node for node in allowed if new_consent or grants(inventory, target=node)]
    asked = _asked_nodes(request, unfinished, granted_nodes)
    due = []
    current = []
    for node in asked:
        if request.if_due and not _needs_turn(node, present, request):
            current.append(node)
        else:
            due.append(node)
    may_come_last = [node for node in due if not _was_stopped_at(node, request)]
    to_be_cut = next((node for node in master_turns if node in may_come_last), None)
    due.sort(key=lambda node: _turn(node, known, present, request, is_to_be_cut=node == to_be_cut))
    _require_targets(due, known, present)
    return Turns(tuple(due), tuple(current), later=tuple(node for node in unfinished if node not in asked))


def _asked_nodes(request: UpdateRequest, unfinished: Sequence[str], granted_nodes: Sequence[str]) -> list[str]:
    """Return the nodes that the command names, or else the unfinished ones that are granted. Raises UnsafeTarget."""
    if refused := [node for node in request.nodes if node not in granted_nodes]:
        raise UnsafeTarget(f"the inventory or its consent allows no change on {', '.join(refused)}")
    asked = list(dict.fromkeys(request.nodes)) or [node for node in unfinished if node in granted_nodes]
    if not asked:
        raise UnsafeTarget("the inventory or its consent allows no change on the nodes that aren't updated yet")
    emptied = request.earlier.left
    if emptied is not None and emptied.node not in asked:
        raise UnsafeTarget(f"{emptied.node} must come first, because its guests are away; name it too, or release it")
    return asked


def _needs_turn(node: str, present: Mapping[str, NodeSoftware], request: UpdateRequest) -> bool:
    return _was_stopped_at(node, request) or is_due(node, present)


def _was_stopped_at(node: str, request: UpdateRequest) -> bool:
    """Return whether the continued update has left the node empty, or in need of a repair."""
    earlier = request.earlier
    is_emptied = earlier.left is not None and earlier.left.node == node
    return is_emptied or earlier.state(node) in TO_REPAIR


def _turn(
    node: str, known: DecisionFacts, present: Mapping[str, NodeSoftware], request: UpdateRequest, *, is_to_be_cut: bool
) -> _Turn:
    """Return the node's sort key. The shorter its guests' RTOs, the later its turn."""
    model = known.inventory.model
    earlier = request.earlier
    production = _production_on(node, known)
    rtos = [model.objectives.tiers[guest.tier].rto for guest in model.guests if guest.tier and guest.id in production]
    return _Turn(
        has_production_back=earlier.left is None or earlier.left.node != node,
        is_sound=earlier.state(node) not in TO_REPAIR,
        age=migration_versions.age(present[node].software),
        is_to_be_cut=is_to_be_cut,
        # a shorter RTO gives a greater key, so the most important guests move last
        urgency=-min(rtos, default=math.inf),
        guests=len(production),
        is_master=node == known.scene.master,
    )


def _production_on(node: str, known: DecisionFacts) -> set[str]:
    return {guest.id for guest in known.scene.guests if guest.node == node} - known.inventory.own_ids


def _require_targets(nodes: Sequence[str], known: DecisionFacts, present: Mapping[str, NodeSoftware]) -> None:
    """Raise UnsafeTarget if the first node's guests could only leave for older software.

    ``routes.age`` is a sort key in which older software is less.
    """
    if not nodes or not _production_on(nodes[0], known):
        return
    first = nodes[0]
    others = [node for node in present if node != first and node not in known.inventory.never_touch]
    their_versions = [migration_versions.age(present[node].software) for node in others if present[node].software]
    if their_versions and max(their_versions) < migration_versions.age(present[first].software):
        raise UnsafeTarget(
            f"the guests of {first} can't leave, because all other nodes have older software; update one of those "
            "first with --node"
        )


def with_nodes(
    tests: Sequence[SuiteTest], nodes: Sequence[str], known: DecisionFacts, request: UpdateRequest, *, new_consent: bool
) -> dict[SuiteTest, str]:
    """Return the tests in their order, each with its node: its update, and its power loss if that is wanted."""
    updates = {test.params["node"]: test for test in tests if is_update(test)}
    losses = [test for test in tests if not is_update(test) and (new_consent or granted(test, known.inventory))]
    losses.sort(key=lambda test: test.role == "crm-master")  # the loss of the CRM master comes last
    # how many nodes --fence asks for in the whole update
    fences = {FIRST: 1, EVERY: len(losses)}.get(request.fence, 0)
    # skip the roles of the nodes that are done, because the acceptance record keeps only one result for each role
    losses = losses[len(request.earlier.in_state(DONE)) : fences]
    node_of_test: dict[SuiteTest, str] = {}
    for node in nodes:
        if node not in updates:
            continue
        node_of_test[updates[node]] = node
        if losses and not losses[0].barred_from(node):
            node_of_test[losses.pop(0)] = node
    return node_of_test


def refuse_together(tests: Sequence[SuiteTest]) -> None:
    """Refuse the whole update if one of its nodes can't be emptied, because it would stop half-way."""
    reasons = tuple(why for test in tests if is_update(test) for why in test.pin.refused)
    for test in tests:
        test.pin = replace(test.pin, refused=reasons or test.pin.refused)


def wait_after_first(turns: Turns, request: UpdateRequest) -> float:
    """Return the seconds for which this run watches production on the update's first node that has guests."""
    earlier = request.earlier
    has_second = len(turns.nodes) + len(turns.later) > 1 or earlier.has_done_a_node
    return request.wait if has_second and not earlier.has_watched_a_node else 0.0


def announcement(
    turns: Turns,
    present: Mapping[str, NodeSoftware],
    request: UpdateRequest,
    of_tests: Iterable[str] = (),
    *,
    rebalances: bool = False,
) -> Iterator[str]:
    """Yield what the plan and the run say about the update as a whole.

    ``turns.nodes`` are updated in this run, ``turns.current`` need no update, and ``turns.later`` weren't asked for.
    ``of_tests`` are the sentences about the tests of the updated nodes.
    """
    if not turns.nodes:
        yield f"Nothing is due on {', '.join(turns.current)}, and nothing was touched."
        return
    yield f"The update takes {', then '.join(turns.nodes)}, and stops at the first node that fails."
    yield f"Pending packages: {_pending(turns.nodes, present)}."
    yield from of_tests
    if turns.current:
        yield f"Nothing is due on {', '.join(turns.current)}."
    if turns.later:
        yield f"It leaves {', '.join(turns.later)} for --continue."
    if rebalances:
        yield "HA's automatic rebalancing stays off until all nodes have the same versions, also after this run."
    wait = wait_after_first(turns, request)
    waits = f"It waits {length(wait)} after the first node. " if wait else ""
    yield f"{waits}Your command's time comes on top of the estimate."
    versions = [node.software[migration_versions.MANAGER] for node in present.values() if node.software]
    if any(version_numbers(version)[0] < 9 for version in versions):
        yield _ON_BOTH_RELEASES
    elif not all(map(keeps_identity, versions)):
        yield f"If the update brings pve-manager {SINCE} or newer, Proxmox allows guests no way back to an older node."


def fence_announcement(node_of_test: Mapping[SuiteTest, str]) -> Iterator[str]:
    if fenced := [node for test, node in node_of_test.items() if not is_update(test)]:
        yield f"It has HA fence {', '.join(fenced)} while empty; --fence none declines that."


def _pending(nodes: Sequence[str], present: Mapping[str, NodeSoftware]) -> str:
    counts = {node: "unknown" if present[node].pending is None else str(present[node].pending) for node in nodes}
    if len(nodes) > 1 and len({*counts.values()}) == 1:
        return f"{counts[nodes[0]]} on each node"
    return ", ".join(f"{count} on {node}" for node, count in counts.items())

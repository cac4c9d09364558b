"""What a test's journal says about the site before its faults, and about whom they reached."""

from collections.abc import Mapping

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge.intervals import changes
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.terms.placement import Placement


def begin_of_faults(test: TestFacts) -> int | None:
    """Return when the first fault was injected (mono ns) that was no short trial; None if there was none."""
    return min((fault.before for fault in test.faults if fault.before is not None and not fault.trial), default=None)


def claimed(test: TestFacts, *measures: str) -> set[str]:
    """Return the subjects of the test's claims of these measures."""
    return {claim.subject for claim in test.claims if claim.measure in measures}


def left_down(test: TestFacts) -> set[str]:
    """Return the guests that stayed down during a fault, with the consent's leave."""
    return {sid for fault in test.faults for sid in fault.left_down}


def nodes(test: TestFacts) -> list[str]:
    """Return the site's nodes. Raises Inconclusive if the journal doesn't describe the site before the fault."""
    if names := list(test.scene.nodes):
        return names
    raise Inconclusive("where the guests ran before the fault is not on record")


def running(test: TestFacts) -> Mapping[str, str]:
    """Return the guests that ran before the first fault, with their nodes."""
    return test.once(("running",), lambda: _running(test))


def _running(test: TestFacts) -> dict[str, str]:
    places = {sid: Placement.of(guest.was) for sid, guest in sorted(test.scene.guests.items())}
    return {sid: was.node for sid, was in places.items() if was.state == "running"}


def canaries_on_ceph(test: TestFacts) -> list[str]:
    """Return the canaries that may have a disk on Ceph."""
    return [sid for sid, canary in test.scene.canaries.items() if canary.ceph]


def reset(test: TestFacts) -> set[str]:
    """Return the nodes that have a new boot id."""
    return {node for node in nodes(test) if test.told(f"boots/{node}") or boots(test, node)}


def reset_since(test: TestFacts, moment: int) -> set[str]:
    """Return the nodes on which a new boot id was read at that moment (mono ns) or later."""
    nodes = set()
    for seen in test.seen:
        if seen.what.startswith("boot_id/") and seen.is_change and seen.high >= moment:
            nodes.add(seen.what.removeprefix("boot_id/"))
    return nodes


def boots(test: TestFacts, node: str) -> list[Seen]:
    """Return the changes of the node's boot id."""
    return [seen for seen in changes(test, f"boot_id/{node}") if seen.is_change]


def reach_is_known(test: TestFacts) -> bool:
    """Return whether each fault names the nodes and guests that it takes down. A plan may name only a switch."""
    known = {*nodes(test), *test.scene.guests}
    return all(known.issuperset(fault.down) for fault in test.faults)


def bystanders(test: TestFacts) -> Mapping[str, str]:
    """Return guest → node for the running guests that neither a fault nor a node's reset was to take down."""
    return test.once(("bystanders",), lambda: _bystanders(test))


def _bystanders(test: TestFacts) -> dict[str, str]:
    if not reach_is_known(test):
        return {}
    rebooted = reset(test)
    taken_down = set(rebooted)
    for fault in test.faults:
        # in an even split nobody knows beforehand which half goes on, so the resets tell
        is_decided_split = fault.params.get("halves") is True and rebooted
        if not is_decided_split:
            taken_down.update(fault.down)

    spared = {}
    for sid, home in running(test).items():
        ended_on = [history.node_of(end) for end in history.ends(test, sid)]
        if taken_down.isdisjoint({sid, home, *ended_on}):
            spared[sid] = home
    return spared

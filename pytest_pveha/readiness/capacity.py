"""The check that the other nodes have the memory for the HA guests of any one node.

HA recovers a guest on a node whether or not it fits there (pve-ha-manager 5.2, Manager.pm, select_service_node). The
check doesn't block: the interlock refuses each fault for which memory is short.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache

from pytest_pveha.handles.capacity import MEMORY_SHARE, Unplaced, free_memory, never_placed, unplaced
from pytest_pveha.handles.cluster import GuestRow
from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check
from pytest_pveha.terms.finding import Finding, define

TIGHT = define(
    "capacity-tight",
    "{subject} may not find enough memory on another node if {node} fails",
    f"Add memory, or shrink or stop guests, until those of any node fit into {MEMORY_SHARE:.0%} of the others' memory",
    "warning",
)


@check(
    "capacity",
    "The other nodes have the memory for the HA guests of any node",
    "Add memory or a node, or shrink guests (`qm set VMID --memory MIB`), so that the cluster can spare any one node",
    short="Failover capacity",
    headline="{subject} fits on no other node if {node} fails",
)
def capacity(observer: Observer) -> Answer:
    """Fails if the guests don't fit even at their smallest, and warns if they don't fit as configured."""
    cluster = observer.site.cluster
    memory = cluster.memory()
    if silent := [name for name in observer.site.nodes.names if name not in memory]:
        return cant_tell(f"the API doesn't report the memory of {', '.join(silent)}")
    running = [row for row in cluster.guests().values() if not row.template and row.status != "stopped"]
    if unsized := [row.sid for row in running if not row.memory]:
        return cant_tell(f"the API doesn't report the memory of {', '.join(unsized)}")
    rules = cluster.ha_rules()
    allowed, recovered = rules.candidates(), rules.recovered()
    totals, free = {node: total for node, (total, _) in memory.items()}, free_memory(memory)

    @cache
    def reserve(node: str) -> tuple[int, int]:
        return cluster.memory_reserve(node)

    @cache
    def least(guest: GuestRow) -> int:
        """Return the bytes that a guest certainly needs. A container's memory is only a limit."""
        if guest.sid.startswith("ct:"):
            return 0
        hardware = cluster.hardware(guest.sid, guest.node)
        if hardware.huge_pages:
            return guest.memory
        return min(size for size in (guest.memory, hardware.balloon, guest.used) if size)

    def without(lost: str) -> Iterator[Finding]:
        others = sorted(memory.keys() - {lost})
        staying = {node: [row for row in running if row.node == node] for node in others}
        # a guest that may run on no other node is a matter of its rule, not of memory
        moving = [
            row
            for row in running
            if row.node == lost and row.sid in recovered and set(others).intersection(allowed.get(row.sid, others))
        ]
        sizes = {row.sid: row.memory for row in moving}
        unpromised = {node: max(0, totals[node] - sum(row.memory for row in staying[node])) for node in others}
        overcommitted = unplaced(sizes, unpromised, allowed)
        tight = {one.sid: one for one in (*overcommitted, *unplaced(sizes, {n: free[n] for n in others}, allowed))}
        if overcommitted:
            merged = reserve(lost)[1]  # the pages that KSM merges there may be merged again
            utmost = {
                node: max(0, totals[node] + sum(reserve(node)) + merged - sum(map(least, staying[node])))
                for node in others
            }
            for one in never_placed({row.sid: least(row) for row in moving}, utmost, allowed):
                tight.pop(one.sid, None)
                yield capacity.code(one.sid, _shortage(one, "even with ballooning, KSM and swap"), node=lost)
        for sid, one in sorted(tight.items()):
            yield TIGHT(sid, _shortage(one, "without overcommitting"), node=lost)

    findings = [finding for lost in sorted(memory) for finding in without(lost)]
    findings += _untold(rules.untold(), {row.sid for row in running} & recovered)
    findings.sort(key=lambda finding: not finding.counts)
    return unless(findings, yes(f"the HA guests of each of {len(memory)} nodes fit on the others"))


def _untold(untold: Mapping[str, str], moving: set[str]) -> Iterator[Finding]:
    for sid in sorted(moving & untold.keys()):
        yield TIGHT.unknown(f"we can't tell whether {sid} fits on another node", sid, untold[sid])


def _shortage(guest: Unplaced, how: str) -> str:
    left = ", ".join(f"{node} has {size / 2**30:.1f} GiB" for node, size in guest.left.items())
    return f"it needs {guest.size / 2**30:.1f} GiB; {how}, {left} left for it"

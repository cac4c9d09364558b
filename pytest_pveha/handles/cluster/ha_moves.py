"""What HA replies to a request to migrate or relocate a service.

The request is queued in any case, and the manager drops it if the reply has ``blocking-resources`` (pve-ha-manager
5.2.0, API2/HA/Resources.pm). The cause ``node-affinity`` is in a later Helpers.pm, get_resource_motion_info.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_pveha.handles.json_reply import an_object


@dataclass(frozen=True, slots=True)
class MoveRefusal:
    """Why HA won't move a service to a node."""

    by_own_rule: bool
    """Whether its node affinity forbids the node, or prefers another while failback is on. Waiting doesn't help."""
    why: str


def refusal_in(reply: object, request: str) -> MoveRefusal | None:
    """Return the reply's refusal; None if it has none. Version 8 replies with nothing."""
    if not isinstance(reply, dict) or not reply.get("blocking-resources"):
        return None
    blocking = an_object(reply, request).rows("blocking-resources")
    if any(row.word("cause", "") == "node-affinity" for row in blocking):
        return MoveRefusal(by_own_rule=True, why="its HA rule wants it on another node")
    others = ", ".join(row.word("sid", "another guest") for row in blocking)
    return MoveRefusal(by_own_rule=False, why=f"HA refuses the move because of {others}")

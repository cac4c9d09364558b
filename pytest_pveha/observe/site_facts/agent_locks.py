"""Whether a node can start an HA guest: its LRM must hold its agent lock, or be able to take it.

The CRM takes the lock to fence the node, and never releases it. An LRM without guests doesn't try to take it, so its
state doesn't show whether it could (pve-ha-manager 5.2.0, NodeStatus.pm, fence_node; LRM.pm, work).

The member with the lowest node id decides when a lock has expired. It counts from the last renewal, but anew when its
pmxcfs starts or fetches the cluster's data, as after a cut (pve-cluster 9.1.6, pmxcfs/dcdb.c, dcdb_deliver; memdb.c,
memdb_lock_expired and memdb_update_locks).
"""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.cluster.agent_lock import read_agent_lock
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.terms import ha_timers

SYNCED = 10.0
"""Seconds from a node's return to the membership until its pmxcfs has the cluster's data (seen on PVE 9.2: up to 6)."""

FREE_WITHIN = ha_timers.LOCK + SYNCED + 2 * ha_timers.ROUND
"""Seconds after which we see that a lock has expired, unless somebody renews it."""


def cannot_start(observer: Observer, manager: Manager, node: str) -> str:
    """Return why a guest that HA moves to the node would not be started there at once; empty if it would.

    Raises:
        SiteError: the lock can't be read.
    """
    lrm = manager.lrms.get(node)
    # a timestamp that looks old only because of a wrong clock doesn't count
    if lrm is None or not (manager.fresh(node) or wrong_clock(observer, manager, node)):
        return f"the LRM of {node} doesn't report to a working HA manager"
    if not lrm.guarded and (seconds := _locked_for(observer, manager, node)) > 0:
        return f"the LRM of {node} can take its lock in {seconds:.0f} s"
    return ""


def nodes_can_start() -> Condition:
    """Every node to which HA may move a guest can start it."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        online = [name for name in _members(observer) if manager.nodes.get(name) == "online"]
        reasons = (cannot_start(observer, manager, name) for name in online)
        return no(why) if (why := next(filter(None, reasons), "")) else yes("they can")

    return Condition("the nodes can start guests", ask)


def _members(observer: Observer) -> list[str]:
    return [name for name in observer.site.nodes.names if observer.last(f"membership/{name}") == "online"]


def _locked_for(observer: Observer, manager: Manager, node: str) -> float:
    """Return the most seconds until the agent lock of the node's LRM has expired; 0 or less if it is free.

    The member with the lowest node id decides that. It counts from the last renewal, but anew after its pmxcfs has
    started or rejoined, and has fetched the cluster's data (``SYNCED`` seconds later).
    """
    site = observer.site
    ids = observer.site.cluster.node_ids()
    deciding_node = min(_members(observer), key=lambda name: ids.get(name, 0), default=node)
    if (lock := read_agent_lock(site.nodes[deciding_node], node)) is None:
        return 0.0
    now = site.clock.now()
    joined = observer.change(f"membership/{deciding_node}")
    member_for = now.utc / SECOND - observer.opened
    if joined is not None:
        _, first_seen = joined
        member_for = (now.mono - first_seen) / SECOND
    # The CRM wrote the lock, so the CRM's timestamp tells its age.
    return ha_timers.LOCK - min(manager.timestamp - lock.renewed, min(member_for, lock.pmxcfs_age) - SYNCED)

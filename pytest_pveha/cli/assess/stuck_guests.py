"""Choose the ways out for the guests that HA won't start by itself. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from pytest_pveha.cli.runbook import ways_out
from pytest_pveha.cli.runbook.ways_out import WayOut
from pytest_pveha.handles.cluster.cluster import HaService, Manager


def ways_out_of(
    manager: Manager, wanted: Mapping[str, str], down: Collection[str] = (), cut_off: Collection[str] = ()
) -> Iterator[WayOut]:
    """Yield each remedy that a stuck guest needs, with the commands for its first guest. The cluster must have quorum.

    Args:
        cut_off: nodes that respond but are no members. They may still run their guests, so those get no commands.
    """
    stuck: dict[WayOut, dict[str, str]] = defaultdict(dict)  # remedy → guest → its node
    for sid, service in sorted(manager.services.items()):
        if wanted.get(sid) in ("stopped", "disabled"):
            continue
        if service.node in cut_off and service.state != "recovery":
            continue
        for way in _ways(service, node_down=service.node in down, disarmed=manager.disarmed):
            stuck[way][sid] = service.node
    for way, node_by_guest in stuck.items():
        first_guest = min(node_by_guest)
        guests = tuple(f"{sid} on {node}" for sid, node in node_by_guest.items())
        yield replace(way.filled_in(first_guest, node_by_guest[first_guest]), guests=guests)


def _ways(service: HaService, *, node_down: bool, disarmed: bool) -> list[WayOut]:
    """Return the remedies for an HA service in that state; none if HA handles it by itself."""
    if service.state == "recovery":
        return [ways_out.NO_NODE]
    if disarmed and (node_down or service.state in ("freeze", "error")):
        return [ways_out.DISARMED]
    if service.state == "freeze":
        return [ways_out.FROZEN if node_down else ways_out.LRM_STOPPED]
    if service.state == "error":
        return [ways_out.GIVEN_UP] if node_down else [ways_out.GIVEN_UP, ways_out.WITHOUT_DISK]
    return []

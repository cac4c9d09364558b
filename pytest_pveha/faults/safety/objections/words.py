"""Words that several rules use."""

from pytest_pveha.faults.fault import Reach


def only(names: frozenset[str]) -> str:
    """Return the name as a finding's subject if there is just one; else nothing."""
    return next(iter(names)) if len(names) == 1 else ""


def target(reach: Reach) -> str:
    """Name what the fault would hit: its nodes and OSDs or, if it takes no node, all the smaller things."""
    osds = [f"osd.{osd}" for osd in sorted(reach.ceph.osds)]
    if nodes := sorted(reach.nodes):
        return ", ".join([*nodes, *osds])
    units = [f"{unit} on {node}" for node, unit in sorted(reach.act.units)]
    device = ["the quorum device"] if reach.quorum.device else []
    hung = [f"the storage of {sid}" for sid in sorted(reach.guests.hung)]
    emptied = [f"HA on {node}" for node in sorted(reach.guests.emptied)]
    return ", ".join([*osds, *units, *sorted(reach.guests.down), *device, *hung, *emptied]) or "anything"

"""Whether our API token may restore a backup. PVE would refuse only after the restore has begun."""

from collections.abc import Iterable, Mapping

from pytest_pveha.base.clock import READ
from pytest_pveha.faults.safety.objections.own_machine import lacking
from pytest_pveha.handles.backup import restore_rights
from pytest_pveha.handles.site import Site
from pytest_pveha.terms.guest_id import GuestId


def not_restorable(
    site: Site, settings: Mapping[str, str], copy: str, storage: str, inside: str, nodes: Iterable[str]
) -> str:
    """Say why our token may not restore a backup with these settings to that storage; empty if it may.

    Args:
        copy: the service id that the restored guest gets.
        inside: the privilege for a VM's guest agent, our only way into a copy.
        nodes: the nodes on which it may be restored.
    """
    if keys := restore_rights.only_root(settings):
        why = f"it has {', '.join(keys)}, which PVE lets root@pam alone restore, and no API token"
        if GuestId.of(copy).is_container:
            return f"{why}: restore it by hand on a node (`pct restore`), or move that data to a volume"
        return (
            f"{why}: restore it by hand on a node (`qmrestore`), or map the device to the cluster (Datacenter, "
            "Resource Mappings)"
        )
    # each right is a pair of a path and a privilege
    needed = restore_rights.rights(settings, copy, storage)
    if restore_rights.PRIVILEGED in needed:  # only some versions ask for this right for a privileged container
        versions = [site.cluster.versions(site.clock.deadline(READ), node) for node in nodes]
        if not any(map(restore_rights.asks_for_sys_modify, versions)):
            needed -= {restore_rights.PRIVILEGED}
    if GuestId.of(copy).is_vm:
        needed |= {(f"/vms/{copy.partition(':')[2]}", inside)}
    held = {path: site.cluster.privileges(path) for path in sorted({path for path, _ in needed})}
    if "Datastore.Allocate" in held[f"/storage/{storage}"]:  # it includes the right to see every volume there
        needed -= {right for right in needed if right[1] in ("VM.Config.Disk", "Datastore.Audit")}
    return lacking(held, needed)

"""Restores guests from backups, changes and destroys them. Privileges as in the official REST schema."""

import re

from pytest_pveha.sim.servers.api_guests import guest_at
from pytest_pveha.sim.servers.api_registry import PARAMETERS, ApiError, Call, asked, route
from pytest_pveha.sim.world import bridges
from pytest_pveha.sim.world.configs import rewrite
from pytest_pveha.sim.world.model import Refused
from pytest_pveha.sim.world.restores import OPTIONS

_ROOT_ONLY = ("args", "lock", "hookscript")
"""Keys that only root may set (qemu-server), including ``delete`` of a lock."""
CONFIG = (
    "VM.Config.Disk", "VM.Config.CDROM", "VM.Config.CPU", "VM.Config.Memory", "VM.Config.Network", "VM.Config.HWType",
    "VM.Config.Options", "VM.Config.Cloudinit",
)  # fmt: skip
OF_CONTAINERS = ("VM.Config.Disk", "VM.Config.CPU", "VM.Config.Memory", "VM.Config.Network", "VM.Config.Options")


@route("POST", "/nodes/{node}/{kind:qemu|lxc}")
def restore(call: Call, node: str, kind: str) -> str:
    """Restore a guest and return the task's UPID; the simulated site makes guests only from backups."""
    vmid = call.number("vmid")
    if vmid is None or vmid < 100:
        raise ApiError(400, PARAMETERS, {"vmid": "property is missing and it is not optional"})
    archive = call.params.get("archive" if kind == "qemu" else "ostemplate")
    if archive is None or (kind == "lxc" and call.params.get("restore") != "1"):
        raise ApiError(400, PARAMETERS, {"archive": "property is missing and it is not optional"})
    storage = call.params.get("storage", "local")
    _needed(call, "VM.Allocate", f"/vms/{vmid}")
    _needed(call, "Datastore.AllocateSpace", f"/storage/{storage}")
    call.writing()
    origin = re.fullmatch(r"[^:]+:backup/(?:vm/|ct/|vzdump-qemu-|vzdump-lxc-)(\d+)[/-].*", archive)
    _needed(call, "VM.Backup", f"/vms/{origin[1] if origin else vmid}")
    for key in call.params.keys() - OPTIONS:
        _needed(call, _privilege(key), f"/vms/{vmid}")
    return asked(
        lambda: call.world.restores.begin(
            call.node, "vm" if kind == "qemu" else "ct", vmid, archive, call.params, call.user
        )
    )


@route("PUT", "/nodes/{node}/qemu/{vmid}/config", CONFIG, "/vms/{vmid}")
def change_vm(call: Call, node: str, vmid: str) -> None:
    """Change the VM's configuration."""
    _change(call, "qemu", vmid)


@route("PUT", "/nodes/{node}/lxc/{vmid}/config", OF_CONTAINERS, "/vms/{vmid}")
def change_container(call: Call, node: str, vmid: str) -> None:
    """Change the container's configuration."""
    _change(call, "lxc", vmid)


@route("DELETE", "/nodes/{node}/{kind:qemu|lxc}/{vmid}", ("VM.Allocate",), "/vms/{vmid}")
def destroy(call: Call, node: str, kind: str, vmid: str) -> str:
    """Destroy the guest and its disks; return the task's UPID."""
    guest = guest_at(call, kind, vmid)
    call.writing()
    call.only("purge", "destroy-unreferenced-disks", "force")
    purge, unreferenced = (call.params.get(name) == "1" for name in ("purge", "destroy-unreferenced-disks"))
    return asked(lambda: call.world.restores.destroy(guest, call.user, purge=purge, unreferenced=unreferenced))


@route("DELETE", "/nodes/{node}/tasks/{upid}")
def stop_task(call: Call, node: str, upid: str) -> None:
    """Stop the task's worker, as by Ctrl-C."""
    for task in call.node.tasks:
        if task.upid == upid:
            if task.user != call.user:
                _needed(call, "Sys.Modify", f"/nodes/{node}")
            call.world.restores.kill(task)
            return
    raise ApiError(400, PARAMETERS, {"upid": "no such task"})


def _change(call: Call, kind: str, vmid: str) -> None:
    guest = guest_at(call, kind, vmid)
    call.writing()
    delete = [key for key in call.params.get("delete", "").split(",") if key]
    changes = {key: value for key, value in call.params.items() if key not in ("delete", "digest")}
    for key in [*changes, *delete]:
        if key == "lock" or (key in changes and key in _ROOT_ONLY):
            raise ApiError(403, f"only root can set '{key}' config")
        _needed(call, _privilege(key), f"/vms/{vmid}")
    try:
        rewrite(call.world, guest, changes, delete, call.params.get("digest", ""))
        bridges.report_plugs(call.world, guest)
    except Refused as refused:
        raise ApiError(500, str(refused)) from None


def _privilege(key: str) -> str:
    if re.fullmatch(r"net\d+|nameserver|searchdomain", key):
        return "VM.Config.Network"
    if re.fullmatch(r"(?:scsi|virtio|sata|ide|mp|unused)\d+|rootfs", key):
        return "VM.Config.Disk"
    return "VM.Config.Options"


def _needed(call: Call, privilege: str, path: str) -> None:
    call.must(privilege, path)

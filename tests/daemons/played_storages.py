"""A pytest plugin that lets the storage suite run on the lab, which has no Proxmox API.

It plays only what the API would say: the cluster has the shared LVM storage ``vault``, and the guest of one
node has a disk there. What the nodes do and report is real.
"""

from dataclasses import replace
from pathlib import Path

import pytest
from debian_node import be_patient

from pytest_pveha.handles.cluster.corosync_only import BareCluster
from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.storage.storages import Defined, StorageOnNode, Storages
from pytest_pveha.hooks import activation
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.inventory.storage import SharedStorage
from pytest_pveha.judge.registry import MEASURES

NODE = "san3"
"""The only node that has the storage."""
VAULT = Defined("vault", "lvm", True, frozenset({"images"}), nodes=frozenset({NODE}), group="san")


def _with_storage(path: Path) -> InventoryFile:
    inventory = load(path)
    block = SharedStorage(redundant=True)  # a site without Proxmox may not have it in its file
    return replace(inventory, model=inventory.model.model_copy(update={"storages": {VAULT.name: block}}))


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main() -> None:
    patch = pytest.MonkeyPatch()
    be_patient(patch)
    disk = Drive("scsi0", VAULT.name, f"{VAULT.name}:scratch", medium=False, replicated=False)
    patch.setattr(activation, "load", _with_storage)
    patch.setattr(Storages, "defined", lambda *_: {VAULT.name: VAULT})
    patch.setattr(Storages, "found", lambda *_: {VAULT.name: StorageOnNode(True, True, 0, 0)})
    patch.setattr(BareCluster, "hardware", lambda _, sid, node, *more: Hardware((disk,) * (node == NODE), ()))
    for name in ("storage_stall", "failed_reads"):
        patch.setitem(MEASURES, name, replace(MEASURES[name], without_proxmox=True))


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.needs(proxmox=False))

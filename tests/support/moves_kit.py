"""An in-process site whose guests a test configures, and the decisions about their moves."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.results.history import History
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.staging.provision.own_guest import OwnGuest
from tests.support.provision_kit import Played

GIB = 2**30
INVENTORY = {
    "site": {"name": "unit"},
    "cluster": {"name": "orcl"},
    "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
    "objectives": {"tiers": {"gold": {"rto": "5 min"}}},
    "test_guests": {"ids": [9100, 9139]},
    "production": "spare",
    "simulator": {},
}
CONSENT = {
    "destructive": True,
    "cluster": "orcl",
    "granted_by": "Operations",
    "ticket": "CHG-1",
    "purpose": "night",
    "not_before": "2026-01-01T00:00:00Z",
    "not_after": "2099-01-01T00:00:00Z",
    "faults": ["power", "test-guests"],
    "targets": "all",
    "bystanders": "all",
}


def guest(vmid: int = 110, node: str = "pve1", **more: Any) -> dict[str, Any]:
    """Return a VM without HA on shared storage."""
    return {"vmid": vmid, "name": f"guest{vmid}", "node": node, "ha": False, **more}


def proven_in_order(*nodes: str) -> History:
    """Return a history in which these nodes were proven, the last one most recently. The others are open."""
    return History(agenda=Agenda(node_turns={node: place for place, node in enumerate(nodes, 1)}))


class Moving(Played):
    """Three equal nodes with these guests. Of equally good targets, pve2 is chosen."""

    def __init__(self, folder: Path, *guests: dict[str, Any], **spec: Any) -> None:
        super().__init__(guests=list(guests or [guest()]), **spec)
        self.file = folder / "site.yml"
        self.blocks: dict[str, Any] = {}
        self.replace = self.world.points.replace

    def configure(self, vmid: int = 110, **settings: str) -> None:
        self.replace("guest_config", lambda config, one: config | settings if one.vmid == vmid else config)

    def older_cpu(self, name: str) -> None:
        self.replace("processor_flags", lambda flags, node: flags.replace(" avx2", "") if node.name == name else flags)

    def older_qemu(self, name: str) -> None:
        self.replace("machine_versions", lambda known, node: known[1:] if node.name == name else known)

    def consent(self, **keys: Any) -> None:
        self.blocks["consent"] = CONSENT | keys

    def inventory(self) -> InventoryFile:
        self.file.write_text("".join(f"{key}: {json.dumps(one)}\n" for key, one in (INVENTORY | self.blocks).items()))
        return load(self.file)

    def evacuations(self, own: Sequence[OwnGuest] = (), **options: Any) -> Evacuations:
        return Evacuations(self.inventory(), self.site, own, **options)

    def refusals(self, node: str = "pve1", own: Sequence[OwnGuest] = ()) -> list[str]:
        return [finding.code for finding in self.evacuations(own).refusals(node)]

    def migrate(self, target: str) -> list[str]:
        """Have Proxmox migrate vm:110, and return the nodes on which it runs two minutes later."""
        self.world.requests.migrate(110, target, "root@pam")
        self.gate.park(120)
        return list(self.world.guests[110].processes)

"""A simulated standby behind the product's handles, without a network between them."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, cast

from pytest_pveha.handles.connect import site_over
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.inventory import InventoryFile, load, simulator_spec
from pytest_pveha.observe.condition import ask
from pytest_pveha.readiness.standby import checks_of
from pytest_pveha.sim.servers.programs import run_program
from pytest_pveha.sim.spec import SiteSpec
from pytest_pveha.sim.timeline import Timeline
from pytest_pveha.sim.world.pbs import BackupSnapshot
from pytest_pveha.sim.world.world import World
from pytest_pveha.terms.finding import Finding
from tests.support.api_kit import PlayedApi
from tests.support.fake_site import FakeObserver, ManualClock, fake_node, printed
from tests.support.servers_kit import PlayingGate, shell
from tests.support.standby_site import BLOCKS, PLAYED


def inventory_of(blocks: Mapping[str, Any] | None = None, **played: Any) -> InventoryFile:
    """Return the inventory of ``standby_site`` with these blocks (None omits one), and keys of ``simulator``."""
    data = {"site": {"name": "standby"}, "cluster": {"name": "munich"}, **BLOCKS, "simulator": PLAYED | played}
    data = {name: block for name, block in (data | dict(blocks or {})).items() if block is not None}
    return load(Path("standby.yml"), json.dumps(data).encode())


class Standby:
    """The site of that inventory. Its time stands still."""

    def __init__(self, blocks: Mapping[str, Any] | None = None, **played: Any) -> None:
        self.inventory = inventory_of(blocks, **played)
        spec = SiteSpec.from_json(json.loads(json.dumps(simulator_spec(self.inventory.model))))
        self.world = World(spec, Timeline(), lambda kind, data: None, run=run_program)
        self.api = cast("PveApi", PlayedApi(self.world))
        nodes = Nodes(map(self._node, self.world.nodes))
        self.site = site_over(self.inventory, self.api, nodes, ManualClock(utc=self.world.utc()))
        self.observer = FakeObserver(self.site)

    def _node(self, name: str) -> Node:
        def run(command: str, input: bytes | None = None) -> Any:
            done = shell(PlayingGate(self.world), command, name, (input or b"").decode())
            return printed(done.out, done.status, done.err)

        return fake_node(name, ssh=run)

    def backups(self, sid: str) -> list[BackupSnapshot]:
        """Return the snapshots with that name, newest first."""
        named = [one for one in self.world.pbs.snapshots if f"{one.kind}:{one.vmid}" == sid]
        return sorted(named, key=lambda one: -one.time)

    def findings(self, tier: str = "gold") -> list[Finding]:
        """Return what the tier's checks find."""
        checks = checks_of(self.site, self.inventory.model.objectives, tier)
        return [one for check in checks for one in ask(check.ask, self.observer).found(check.code, check.title)]

    def found(self, tier: str = "gold") -> set[tuple[str, str, str]]:
        """Return code, subject and effect of each finding."""
        return {(one.code, one.subject, one.verdict if one.counts else "warning") for one in self.findings(tier)}

"""The product's handles on an in-process simulated site, with the nodes' shells and the world's own time."""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.guests.agent import inside
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.pve_api import PveApi, Reply
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.observe.observer import Observer
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.ports import Silence
from pytest_pveha.sim.servers.storage_facts import configured, volumes
from pytest_pveha.staging.provision.layout import OwnGuest, lay_out
from tests.support.api_kit import PlayedApi, observer_of
from tests.support.fake_site import ManualClock
from tests.support.servers_kit import PlayingGate, shell, small_site

RUN = "0a1b2c3d"
ZFS = {"name": "tank", "kind": "zfs"}


class _Api(PlayedApi):
    endpoints = ()
    shunned = frozenset()

    post = PlayedApi.query

    def shun(self, because: str, nodes: object) -> None:
        """The first node serves all requests."""

    def put(self, path: str, /, *, deadline: object, **params: Any) -> Reply:
        return self._ask("PUT", path, params)

    def _ask(self, method: str, path: str, params: dict[str, Any]) -> Reply:
        if any(path.startswith(f"/nodes/{name}/") and not node.api_up for name, node in self.world.nodes.items()):
            raise Unreachable(f"{path}: no route to host")
        lists = {name: "\0".join(value) for name, value in params.items() if isinstance(value, list)}
        now = Instant(self.world.timeline.now, round(self.world.utc() * SECOND))
        return Reply(super()._ask(method, path, params | lists).value, "pve1", now, now)


class _WorldClock(ManualClock):
    def __init__(self, gate: PlayingGate) -> None:
        super().__init__()
        self._gate = gate

    def now(self) -> Instant:
        return Instant(self._gate.world.timeline.now, round(self._gate.world.utc() * SECOND))

    def sleep_until(self, mono: int) -> None:
        self._gate.park(max(0, mono - self.now().mono) / SECOND)

    def spawn(self, name: str, body: Callable[[], None]) -> Any:
        if name != "heartbeat":  # it never ends
            body()
        return SimpleNamespace(join=lambda: None, wake=lambda: None)


class Played:
    """Three nodes with replication in scope. ``block`` is the inventory's ``test_guests``."""

    def __init__(self, block: dict[str, Any] | None = None, **spec: Any) -> None:
        self.world = small_site(**spec)
        self.gate = PlayingGate(self.world)
        self.after_act: Callable[[], None] = lambda: None
        self.commands: list[str] = []
        """What was sent to the nodes over SSH."""
        api = cast("PveApi", _Api(self.world))
        clock = _WorldClock(self.gate)
        nodes = Nodes(Node(name, self._ssh(name), None, clock, ()) for name in self.world.nodes)
        self.site = replace(
            observer_of(self.world, api=api, clock=clock).site,
            nodes=nodes,
            inside=lambda sid, node: inside(sid, node, api, nodes),
            replica_age=1800.0,
            test_guests=OwnGuests(**{"ids": (9100, 9139), **(block or {})}),
        )
        self.observer = Observer(self.site, lambda kind, data: None)

    def _ssh(self, node: str) -> Ssh:
        def run(line: str, *, acts: bool = False, input: bytes | None = None, **_: object) -> CommandResult:
            self.commands.append(line)
            try:
                done = shell(self.gate, line, node, (input or b"").decode())
            except Silence:
                raise Unreachable(f"{node} doesn't respond") from None
            if acts:
                self.after_act()
            now = self.site.clock.now()
            return CommandResult(done.status, done.out.encode(), done.err.encode(), now, now)

        return cast("Ssh", SimpleNamespace(run=run, exists=True))

    def lay_out(self, *nodes: str) -> tuple[OwnGuest, ...]:
        return lay_out(self.site, nodes or self.world.nodes)

    def contents(self) -> dict[str, Any]:
        """Return all that test guests could leave behind or destroy, by the simulator's own record."""
        world = self.world
        store = self.world.pmxcfs.store
        views = [NodeFacts(world, node) for node in world.nodes.values()]
        return {
            "guests": {vmid: configured(views[0], guest) for vmid, guest in world.guests.items()},
            "ha": deepcopy((store.resources, store.rules, store.groups, sorted(store.manager["service_status"]))),
            "replication": (sorted(world.replication.jobs), sorted(world.replication.copies)),
            "volumes": [volumes(view, storage) for view in views for storage in world.storages],
            "backups": [snapshot.name for snapshot in world.pbs.snapshots],
            "files": [name for files in world.files.values() for name in files.names("/var/lib") if "pveha" in name],
        }

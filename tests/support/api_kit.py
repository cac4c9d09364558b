"""The product's handles on a simulated cluster's API, without a network between them."""

from types import SimpleNamespace
from typing import Any, cast
from urllib.parse import unquote

from pytest_pveha.base.clock import SECOND, Instant, LiveClock
from pytest_pveha.base.errors import AuthRefused, ProtocolError, ReplyLost
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.guests.agent import Agent
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.wire.pve_api import PveApi, Reply
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.storage import Backup, Restore
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.planning.rights import ask_rights
from pytest_pveha.sim.servers.api_routes import ApiError, Call, Listing, find
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.world.access import TOKEN
from pytest_pveha.sim.world.world import World
from tests.support.fake_site import ManualClock, fake_observer, state

CLOCK = LiveClock()
FIRST, THIRD = (Guest(f"vm:{number}", "gold", None, (), agent=True, canary=True) for number in (101, 103))
"""The HA guests of ``small_site``."""


class PlayedApi:
    """As ``PveApi``: each call is answered by the simulated node that its path names."""

    user = TOKEN
    endpoints = ()

    def __init__(self, world: World) -> None:
        self.world = world

    def get(self, path: str, /, *, deadline: object = None, at: str | None = None, **params: Any) -> Reply:
        return self._ask("GET", path, params)

    def query(self, path: str, /, *, deadline: object, at: str | None = None, **params: Any) -> Reply:
        return self._ask("POST", path, params)

    post = query

    def _ask(self, method: str, path: str, params: dict[str, Any]) -> Reply:
        asked = CLOCK.now()
        try:
            route, found = find(method, path, self.world.spec.version)
            parts = {name: unquote(part) for name, part in found.items()}
            if refusal := route.refused(self.world.access, parts):
                raise refusal
            node = self.world.nodes[parts.get("node") or next(iter(self.world.nodes))]
            texts = {name: _as_received(value) for name, value in params.items()}
            told = route.function(Call(NodeFacts(self.world, node), TOKEN, texts), **parts)
        except ApiError as error:
            if error.status == 403:
                raise AuthRefused(f"403 {error.message}") from None
            if error.status == 596:
                raise ReplyLost(f"596 {error.message}") from None
            raise ProtocolError(f"{error.status} {error.message}", status=error.status) from None
        return Reply(told.data if isinstance(told, Listing) else told, "pve1", asked, CLOCK.now())


def _as_received(value: object) -> str:
    """Return a parameter as the HTTPS server hands it to a route."""
    if isinstance(value, list | tuple):
        return "\0".join(value)
    return str(1 if value is True else value)


def observer_of(world: World, *guests: Guest, storage: str = "local-lvm", **more: Any) -> Observer:
    """Return an observer of that site, without SSH. ``more`` is for ``fake_observer``."""
    api = cast("PveApi", PlayedApi(world))
    block = Backup(storage="pbs1", restore=Restore(ids=(9000, 9009), storage=storage))
    clock = state(ManualClock(), now=lambda: Instant(world.timeline.now, round(world.utc() * SECOND)))
    more.setdefault("inside", lambda sid, node: Agent(sid, node, api))
    return fake_observer(
        **{"api": api, "clock": clock, "guests": guests, "nodes": world.nodes, "backups": Backups(api, block), **more}
    )


def said_against(observer: Observer, *, spare: bool = False) -> list[str]:
    """What ``pveha check`` says against the token's rights."""
    model = SimpleNamespace(consent=None, test_guests=SimpleNamespace(ids=(9100, 9139)) if spare else None)
    inventory = cast("InventoryFile", SimpleNamespace(simulated=True, model=model, own_ids=(), production="spare"))
    return [str(one) for one in ask_rights(inventory, observer) if one.verdict != "yes"]

"""Nodes that the site knows and the inventory does not: added since, or removed with guests of theirs left behind."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from pytest_pveha.clock import LiveClock
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.cluster import GuestRow, Rules
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.backups import outside
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.storage import replicas


def answer(check: Check, **site: Any) -> tuple[str, str]:
    """What the check says of a site with this."""
    observer = SimpleNamespace(site=SimpleNamespace(clock=LiveClock(), **site))
    manager = SimpleNamespace(services={"vm:101": SimpleNamespace(node="n4")})
    observer.look = lambda: SimpleNamespace(manager=manager)
    found = ask(check.ask, cast("Observer", observer))
    return found.verdict, found.saw


def test_a_guest_on_a_node_that_the_inventory_lacks_is_no_traceback() -> None:
    """The node was added yesterday: what it would say cannot be told, and which it is."""
    cluster = SimpleNamespace(ha_rules=lambda deadline: Rules({}, None, {"vm:101": {}}))
    replication = SimpleNamespace(jobs=lambda deadline: {})
    replicated = frozenset({"vm:101"})
    assert answer(
        replicas, cluster=cluster, replication=replication, replicated=replicated, replica_age=60.0, nodes=Nodes(())
    ) == ("cant_tell", "the inventory does not name node n4, so it cannot be asked; add nodes.n4")


def test_what_a_removed_node_left_behind_is_not_asked() -> None:
    """PVE goes on listing its guests, and finds no such host when it is to ask there."""

    def identities(deadline: object, guests: dict[str, GuestRow]) -> dict[str, str]:
        if "vm:400" in guests:
            raise ProtocolError("500 hostname lookup 'n4' failed", status=500)
        return {"bc:24:11:00:00:01": "vm:101"}

    rows = [GuestRow("vm:101", "web", "n1", "running", None, 1), GuestRow("vm:400", "old", "n4", "unknown", None, 0)]
    cluster = SimpleNamespace(
        membership=lambda deadline: SimpleNamespace(online={"n1": True}),
        guests=lambda deadline: {row.sid: row for row in rows},
        guest_identities=identities,
    )
    backups = SimpleNamespace(storage=lambda deadline: {"server": "192.0.2.7"})
    neighbour = "192.0.2.7 dev vmbr0 lladdr 3c:ec:ef:00:00:07 REACHABLE\n"
    node = SimpleNamespace(name="n1", command=lambda deadline, *words: neighbour)
    nodes = Nodes([cast("Any", node)])
    assert answer(outside, cluster=cluster, backups=backups, nodes=nodes)[0] == "yes"

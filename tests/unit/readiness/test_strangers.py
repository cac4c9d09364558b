"""Nodes that the site knows and the inventory does not: added since, or removed with guests of theirs left behind."""

from typing import Any

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.observe.condition import ask
from pytest_pveha.readiness.backups import outside
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.storage import replicas
from tests.support.fake_site import fake_node, fake_observer, manager, rows


def answer(check: Check, **site: Any) -> tuple[str, str]:
    found = ask(check.ask, fake_observer(**site))
    return found.verdict, found.saw


def test_a_guest_on_a_node_that_the_inventory_lacks_is_no_traceback() -> None:
    cluster = dict(manager=manager({"vm:101": "started"}, on=["n4"]))
    assert answer(
        replicas, cluster=cluster, replication=dict(jobs={}), replicated=frozenset({"vm:101"}), replica_age=60.0
    ) == ("cant_tell", "the inventory does not name node n4, so it cannot be asked; add nodes.n4")


def test_what_a_removed_node_left_behind_is_not_asked() -> None:
    """PVE still lists the guests of a removed node, but every request about them fails."""

    def identities(guests: dict[str, GuestRow]) -> dict[str, str]:
        if "vm:400" in guests:
            raise ProtocolError("500 hostname lookup 'n4' failed", status=500)
        return {"bc:24:11:00:00:01": "vm:101"}

    listed = rows("vm:101") | rows("vm:400", node="n4", status="unknown")
    cluster = dict(guests=listed, guest_identities=identities)
    node = fake_node(command="192.0.2.7 dev vmbr0 lladdr 3c:ec:ef:00:00:07 REACHABLE\n")
    assert answer(outside, cluster=cluster, backups=dict(storage={"server": "192.0.2.7"}), nodes=[node])[0] == "yes"

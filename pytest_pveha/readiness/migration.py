"""The check that each node can transfer guests to each other node.

Its finding refuses every fault: HA may recover a guest on any node, and it couldn't be moved home from there.
"""

from __future__ import annotations

from pytest_pveha.errors import ProtocolError, SiteError
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.answer import Answer, cant_tell, no, not_there, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check_of_nodes
from pytest_pveha.terms.guest_id import GuestId


@check_of_nodes(
    "migration",
    "Each node can migrate guests to each other node",
    "For an unknown host key, run `pvecm updatecerts` on that node. If its sshd forbids forwarding, allow that for "
    "the other nodes in its sshd_config. Otherwise check the migration network "
    "(datacenter.cfg), its cables, and that its NICs and switch ports have one MTU (`ping -M do -s 8972` for 9000)",
    short="Migration paths",
    headline="guests can't migrate between some nodes, so maintenance and failback would fail",
    blocks=True,
    after="needs",
)
def ways(observer: Observer, nodes: Nodes) -> Answer:
    """HA chooses the nodes of a migration, so an old key or an unplugged cable is only noticed when it matters.

    Tries the ways from and to these nodes.
    """
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    known = site.cluster.addresses()
    over = migration.network(site.cluster)
    addresses: dict[str, str] = {}
    wrong = []
    for name, at in site.nodes.tried(
        lambda node: migration.address(node, over) if over else known.get(node.name)
    ).items():
        if isinstance(at, ProtocolError):
            wrong.append(str(at))
        elif at is None or isinstance(at, SiteError):
            return cant_tell(str(at or f"the cluster doesn't list an address of {name}"))
        else:
            addresses[name] = at
    by_file = site.nodes.named(addresses).each(migration.known_by_file)

    has_vms = any(not GuestId.of(sid).is_container for sid in site.cluster.guests())
    needs_forwarding = has_vms and migration.is_tunnelled(site.cluster)

    def ask(node: Node) -> tuple[dict[str, str], list[str]]:
        others = [other for other in addresses if other != node.name and (node in nodes or other in nodes)]
        paths = {other: (addresses[other], by_file[other]) for other in others}
        if needs_forwarding and node.name in addresses:
            return migration.refusals_and_forwarding(node, paths, addresses[node.name])
        return migration.refusals(node, paths), []

    answers = site.nodes.each(ask)
    for other, at in addresses.items():
        for name, (refusals, _) in answers.items():
            if why := refusals.get(other):
                wrong.append(f"{name} to {other} ({at}): {why}")
    for _, forbidden in answers.values():
        wrong += forbidden
    return no("; ".join(wrong)) if wrong else yes(f"each of {len(site.nodes)} nodes can log in to each other")

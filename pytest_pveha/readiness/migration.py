"""The check that each node can transfer guests to each other node.

It only warns, but the gate refuses every fault: HA may recover a guest on any node, and it couldn't be moved home
from there.
"""

from collections.abc import Mapping

from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check_of_nodes, guard, needs_proxmox
from pytest_pveha.terms.guest_id import GuestId


@guard
@check_of_nodes(
    "migration",
    "Each node can migrate guests to each other node",
    "For an unknown host key, run `pvecm updatecerts` on that node. If its sshd forbids forwarding, allow that for "
    "the other nodes in its sshd_config. Otherwise check the migration network "
    "(datacenter.cfg), its cables, and that its NICs and switch ports have one MTU (`ping -M do -s 8972` for 9000)",
    short="Migration paths",
    headline="guests can't migrate between some nodes, so maintenance and failback would fail",
    level="warning",
    blocks=True,
    after="needs",
)
@needs_proxmox
def ways(observer: Observer, nodes: Nodes) -> Answer:
    """The nodes can log in to each other at their migration addresses. Only logins from and to ``nodes`` are tried.

    HA chooses the nodes of a migration, so an old key or an unplugged cable is only noticed when it matters.
    """
    site = observer.site
    cluster_addresses = site.cluster.addresses()
    network = migration.network(site.cluster)
    address_or_error = site.nodes.tried(
        lambda node: migration.address(node, network) if network else cluster_addresses.get(node.name)
    )
    addresses = {}
    problems = []
    for name, address in address_or_error.items():
        if isinstance(address, ProtocolError):  # the node has answered, and has no address in that network
            problems.append(str(address))
        elif address is None or isinstance(address, SiteError):
            return cant_tell(str(address or f"the cluster doesn't list an address of {name}"))
        else:
            addresses[name] = address
    problems += _failed_logins(site, addresses, nodes)
    return no("; ".join(problems)) if problems else yes(f"each of {len(site.nodes)} nodes can log in to each other")


def _failed_logins(site: Site, addresses: Mapping[str, str], nodes: Nodes) -> list[str]:
    """Let the nodes log in to each other's migration addresses, and return a sentence for each way that fails.

    Only the ways from and to ``nodes`` are tried. A VM's tunnelled migration also needs sshd's forwarding.
    """
    has_key_file = migration.all_known_by_file(site.nodes[min(addresses)], addresses) if addresses else {}
    has_vms = any(not GuestId.of(sid).is_container for sid in site.cluster.guests())
    needs_forwarding = has_vms and migration.is_tunnelled(site.cluster)

    def log_in_from(source: Node) -> tuple[dict[str, str], list[str]]:
        """Return why each target refused the login, and the sentences about forbidden forwarding."""
        targets = {}
        for target, address in addresses.items():
            if target != source.name and (source in nodes or target in nodes):
                targets[target] = address, has_key_file[target]
        if needs_forwarding and source.name in addresses:
            return migration.refusals_and_forwarding(source, targets, addresses[source.name])
        return migration.refusals(source, targets), []

    results = site.nodes.each(log_in_from)
    problems = []
    for target, address in addresses.items():
        for source, (refusals, _) in results.items():
            if why := refusals.get(target):
                problems.append(f"{source} to {target} ({address}): {why}")
    for _, forbidden_forwarding in results.values():
        problems += forbidden_forwarding
    return problems

"""From an inventory to the handles of its site, without contacting anything."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import InventoryError, UsageError
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.backup.pbs import Pbs
from pytest_pveha.handles.backup.restored_guests import RestoredGuests
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.cluster.corosync_only import BareCluster, NoApi
from pytest_pveha.handles.driver import BmcDriver, PduDriver, Place
from pytest_pveha.handles.guests.application import Client, Host, Page
from pytest_pveha.handles.guests.guest import ClusteredService, Guest, Guests, Nodes, TcpProbe
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.monitoring import monitoring_of
from pytest_pveha.handles.node import BmcIdentity, Node
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.site_parts import SiteParts
from pytest_pveha.handles.storage.replication import Replication
from pytest_pveha.handles.storage.storage_failover import Failover
from pytest_pveha.handles.storage.storage_health import HealthCommand
from pytest_pveha.handles.storage.storages import Storages
from pytest_pveha.handles.wire.bmc_login import RefusedLogins
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi, Trust, pbs_api
from pytest_pveha.handles.wire.ssh import Ssh, SshTarget
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.driver import Driver
from pytest_pveha.inventory.hardware import Node as NodeBlock
from pytest_pveha.inventory.hardware import Operator as OperatorBlock
from pytest_pveha.inventory.rooms import rooms_of
from pytest_pveha.inventory.workload import Guest as GuestBlock
from pytest_pveha.inventory.workload import Probe

API_PORT = 8006


def connect(inventory: InventoryFile, clock: Clock) -> Site:
    """Return the site's handles, each with its client."""
    return site_over(inventory, *clients(inventory, clock), clock)


class Clients(NamedTuple):
    api: PveApi
    nodes: Nodes


def clients(inventory: InventoryFile, clock: Clock) -> Clients:
    """Return the site's API and its nodes. They are the same whichever guests the inventory knows."""
    proxmox = inventory.model.cluster.proxmox
    endpoints = _endpoints(inventory) if proxmox else []
    api: PveApi = _api(inventory, endpoints, clock) if proxmox else NoApi()
    refusals = RefusedLogins(clock)
    nodes = Nodes(
        _node(inventory, name, block, clock, next((e for e in endpoints if e.name == name), None), refusals)
        for name, block in inventory.model.nodes.items()
    )
    return Clients(api, nodes)


def site_over(inventory: InventoryFile, api: PveApi, nodes: Nodes, clock: Clock) -> Site:
    """Return the site's handles, which use this API and these nodes."""
    cluster = BareCluster(nodes, api, clock) if isinstance(api, NoApi) else Cluster(api, nodes)
    site = Site(
        name=inventory.name,
        simulated=inventory.simulated,
        clock=clock,
        cluster=cluster,
        ceph=Ceph(api),
        nodes=nodes,
        inside=cluster.inside,
        without_dead_men=inventory.model.consent is not None and inventory.model.consent.without_dead_men,
        may_connect_copies=inventory.may_connect_copies,
        copies=RestoredGuests(api),
        backups=Backups(api, inventory.model.backup) if inventory.model.backup is not None else None,
        pbs=_pbs(inventory, clock),
        monitoring=monitoring_of(inventory, clock),
        storages=Storages(api),
        replication=Replication(api),
        guests=Guests(_guests(inventory, cluster, ha=True)),
        without_ha=tuple(_guests(inventory, cluster, ha=False)),
        services=_services(inventory),
        served={name: storage.redundant for name, storage in inventory.model.served.items()},
        storage_health={
            name: HealthCommand(storage.healthy, inventory.base, storage.healthy_within)
            for name, storage in inventory.model.storages.items()
            if storage.healthy
        },
        failovers=_failovers(inventory),
        replica_age=_replica_age(inventory),
        replicated=frozenset(inventory.model.replication.guests if inventory.model.replication else ()),
        replica_rpo=_replica_rpo(inventory),
        probes_per_second=inventory.model.site.probes_per_second,
        declares_ceph=inventory.model.ceph is not None,
        parts=SiteParts(Storages(api), Ceph(api)) if cluster.proxmox else None,
        ceph_networks={
            name.removeprefix("ceph_"): str(block.cidr)
            for name, block in inventory.model.networks.items()
            if name.startswith("ceph_") and block.cidr is not None
        },
        test_guests=inventory.model.test_guests,
        standby=inventory.model.standby,
        expected_version=inventory.model.site.version or "",
        kept_out=inventory.kept_out,
        layout=layout_of(inventory),
        switch_operators={
            name: _operator(switch.operator) for name, switch in inventory.model.switches.items() if switch.operator
        },
    )
    cluster.find_guest = site.guest
    return site


def _services(inventory: InventoryFile) -> tuple[ClusteredService, ...]:
    services = []
    for name, block in inventory.model.services.items():
        address = probed(f"service:{name}", block.probes, inventory.base)
        services.append(ClusteredService(block.members, block.needed, block.rto, address))
    return tuple(services)


def _failovers(inventory: InventoryFile) -> dict[str, Failover]:
    """Return how to fail over each storage for which the inventory says so."""
    failovers = {}
    for name, storage in inventory.model.storages.items():
        if block := storage.failover:
            operator = _operator(block.operator) if block.operator else None
            failovers[name] = Failover(block.outage, inventory.base, block.command or (), block.back or (), operator)
    return failovers


def _replica_age(inventory: InventoryFile) -> float | None:
    block = inventory.model.replication
    if block is None:
        return None
    return block.max_age if "max_age" in block.model_fields_set else math.inf


def _replica_rpo(inventory: InventoryFile) -> dict[str, float]:
    """Return each guest's RPO, as the test of its failover to a replica claims it."""
    model = inventory.model
    is_manual = model.replication is not None and model.replication.manual_failover
    scenario = "dr_procedure" if is_manual else "failover_to_a_replica"
    return {guest.id: model.objectives.tier(guest.tier, scenario).rpo for guest in inventory.tested}


def layout_of(inventory: InventoryFile) -> Layout:
    """Return the site's rooms, power feeds, switches and tiebreakers, as the inventory names them."""
    model = inventory.model
    layout = Layout(
        rooms={room: tuple(nodes) for room, nodes in rooms_of(inventory).items()},
        feeds={name: tuple(node.feed) for name, node in model.nodes.items()},
        ups={name: feed.ups for name, feed in model.feeds.items()},
        switches={name: tuple(network.switch) for name, network in model.networks.items()},
        cidrs={name: network.cidr for name, network in model.networks.items() if network.cidr},
        interfaces={name: network.interface for name, network in model.networks.items() if network.interface},
    )
    if device := model.quorum_device:
        layout = replace(layout, device=device.host, device_room=device.room or "", device_switch=device.switch or "")
    if ceph := model.ceph:
        layout = replace(layout, ceph_tiebreaker=ceph.stretch_tiebreaker or "", ceph_room=ceph.tiebreaker_room or "")
    return layout


def _pbs(inventory: InventoryFile, clock: Clock) -> Pbs | None:
    """Return the backup server; None if the inventory doesn't say how to reach it."""
    block = inventory.model.backup.pbs if inventory.model.backup is not None else None
    if block is None:
        return None
    trust = Trust(
        ca_file=inventory.file(block.ca_file) if block.ca_file else None,
        fingerprints=(block.fingerprint,) if block.fingerprint else (),
        shown_by="`proxmox-backup-manager cert info` there",
    )
    secret = block.token_secret
    api = pbs_api(block.server, block.port, block.token_id, lambda: secret.resolve(inventory.base), trust, clock)
    return Pbs(api, block.server, block.datastore, block.namespace or "", block.fingerprint or "")


def _endpoints(inventory: InventoryFile) -> list[Endpoint]:
    """Return the API endpoints in their order, each named after its node; then the nodes that the list leaves out."""
    api = inventory.model.cluster.api
    if api is None:
        raise InventoryError(f"{inventory.path}: cluster.api: missing, and the site is not simulated")
    nodes = inventory.model.nodes
    unlisted = dict(nodes)
    endpoints: list[Endpoint] = []
    for text in api.endpoints:
        host, port = split(text, API_PORT)
        name = _node_at(host, unlisted) or text
        unlisted.pop(name, None)
        endpoints.append(Endpoint(name, host, port))
    if api.ca_file is None:  # with pinned fingerprints only the listed endpoints can be trusted
        return endpoints

    addresses = [node.address for node in nodes.values()]
    for name, node in unlisted.items():
        # if nodes share an address, as behind a forwarder, nothing says which port is this node's
        if node.address and addresses.count(node.address) == 1:
            endpoints.append(Endpoint(name, node.address, API_PORT))
    return endpoints


def _node_at(host: str, nodes: Mapping[str, NodeBlock]) -> str | None:
    """Return the first node with that address, or else with that host name; None if there is none."""
    # several nodes at one address, told apart by port (behind a forwarder, or simulated), come in their order
    by_address = next((name for name, node in nodes.items() if node.address == host), None)
    # a host's name is read in lower case, and a node may be called PVE1
    by_name = next((name for name in nodes if host.partition(".")[0] == name.lower()), None)
    return by_address or by_name


def _api(inventory: InventoryFile, endpoints: list[Endpoint], clock: Clock) -> PveApi:
    """Return the API's client. It reads the token's secret only at its first request."""
    api = inventory.model.cluster.api
    assert api is not None
    secret = api.token_secret
    token = api.token_id
    if secret is None or token is None:
        raise InventoryError(f"{inventory.path}: cluster.api: token_id and token_secret are needed")
    trust = Trust(
        ca_file=inventory.file(api.ca_file) if api.ca_file else None, fingerprints=tuple(api.fingerprints.values())
    )
    return PveApi(endpoints, token, lambda: secret.resolve(inventory.base), trust, clock)


def _node(
    inventory: InventoryFile,
    name: str,
    block: NodeBlock,
    clock: Clock,
    endpoint: Endpoint | None,
    refusals: RefusedLogins,
) -> Node:
    """Return the node's handle, with its SSH connection, BMC, PDU and operator. It contacts none of them."""
    ssh = _ssh(inventory, name, block, clock)
    ports = [(endpoint.host, endpoint.port)] if endpoint else []  # those of its API and its SSH
    if block.address:
        if endpoint is None:  # only to see whether the node responds
            ports.append((split(block.address, API_PORT)[0], API_PORT))
        ports.append((split(block.address, 22)[0], block.ssh.port))
    declared = block.bmc.identity if block.bmc else None
    identity = BmcIdentity(declared.mac, declared.guid, declared.confirmed_by) if declared else None
    bmc_address = (block.bmc.address, block.bmc.effective_port) if block.bmc and block.bmc.address else None
    place = Place(name, inventory.base, clock, refusals)
    bmc = _bmc(inventory, block, place)
    machine = block.bmc.machine if block.bmc else ""
    node = Node(
        name,
        ssh,
        bmc,
        clock,
        ports=tuple(ports),
        bmc_identity=identity,
        room=block.room or "",
        bmc_address=bmc_address,
        bmc_system=machine,
    )
    if block.pdu is not None:
        _refuse_unusable(inventory, f"nodes.{name}.pdu", block.pdu)
        assert isinstance(block.pdu, PduDriver)
        node.pdu = block.pdu.connect(place)
    if block.operator is not None:
        node.operator = _operator(block.operator)
    return node


def _operator(block: OperatorBlock) -> RackOperator:
    return RackOperator(block.who, block.contact or "", block.answer_within, block.page or ())


def _refuse_unconfirmed(inventory: InventoryFile, node: str) -> None:
    """Raise InventoryError if nobody has confirmed the node's host key. A BMC's password may travel over SSH."""
    if line := inventory.unconfirmed_host_key(node):
        raise InventoryError(
            f"{inventory.path}:{line}: nobody has confirmed the SSH host key of {node}, so we don't log in. Compare "
            "each key marked `# confirm` with /etc/ssh/ssh_host_*_key.pub on its node, and then delete that comment"
        )


def _ssh(inventory: InventoryFile, name: str, block: NodeBlock, clock: Clock) -> Ssh | None:
    """Return the node's SSH client, through its jump host if it has one; None if the node has no address."""
    if block.address is None:
        return None
    _refuse_unconfirmed(inventory, name)
    key: Path | None = inventory.file(block.ssh.key_file) if block.ssh.key_file else None
    jump = None
    if block.ssh.jump:
        user, _, rest = block.ssh.jump.rpartition("@")
        host, port = split(rest, 22)
        jump = SshTarget(
            name=f"{name}'s jump host",
            host=host,
            port=port,
            user=user or block.ssh.user,
            key=key,
            known_hosts=inventory.file(block.ssh.known_hosts) if block.ssh.known_hosts else None,
            agent=key is None,
        )
    return Ssh(
        SshTarget(
            name=name,
            host=block.address,
            port=block.ssh.port,
            user=block.ssh.user,
            key=key,
            known_hosts=inventory.file(block.ssh.known_hosts) if block.ssh.known_hosts else None,
            host_keys=(block.ssh.host_key,) if block.ssh.host_key else (),
            agent=key is None,
            jump=jump,
            sudo=block.ssh.sudo,
        ),
        clock,
    )


def _bmc(inventory: InventoryFile, block: NodeBlock, place: Place) -> Bmc | None:
    """Return the client of the node's BMC; None if there is none, or none yet: a simulated site isn't up."""
    if block.bmc is None or next(block.bmc.incomplete(), None) is not None:
        return None
    _refuse_unusable(inventory, f"nodes.{place.node}.bmc", block.bmc)
    assert isinstance(block.bmc, BmcDriver)
    return block.bmc.connect(place)


def _refuse_unusable(inventory: InventoryFile, where: str, device: Driver) -> None:
    if lacks := device.unusable():
        raise UsageError(f"{inventory.path}: {where}.driver: {lacks}")


def _guests(inventory: InventoryFile, cluster: Cluster, *, ha: bool) -> list[Guest]:
    return [guest_of(inventory, guest, cluster) for guest in inventory.model.guests if guest.ha == ha]


def guest_of(inventory: InventoryFile, entry: GuestBlock, cluster: Cluster | None = None) -> Guest:
    """Return the handle for that entry of the inventory."""
    return replace(
        probed(entry.id, entry.probes, inventory.base),
        cluster=cluster,
        known_as=entry.name,
        tier=entry.tier,
        preferred_node=entry.preferred_node,
        canary=entry.canary,
        canary_folder=entry.canary_folder,
    )


def probed(sid: str, probes: Sequence[Probe], folder: Path) -> Guest:
    """Return a guest's handle with these probes of the inventory. A service's address gets such a handle too.

    Commands run in ``folder``. A page without a timeout of its own also gets a fast probe of its port.
    """
    new_addresses: dict[str, str] = {}  # old host → new address; shared by all probes, and filled during the run
    pages = []
    clients = []
    ports = []
    for probe in probes:
        if http := probe.http:
            pages.append(
                Page(http.url, http.expect, new_addresses, contains=probe.text, timeout=http.timeout, every=http.every)
            )
        if command := probe.command:
            client = Client(
                command.run,
                folder,
                new_addresses,
                expect=command.expect or (0,),
                contains=probe.text,
                timeout=command.timeout,
                every=command.every,
            )
            clients.append(client)
        if probe.tcp and probe.tcp.host:
            ports.append(TcpProbe(probe.tcp.host, probe.tcp.port, new_addresses, probe.tcp.timeout))
    ports += [TcpProbe(*page.place, new_addresses) for page in pages if page.timeout is None]
    return Guest(
        sid,
        tier="",
        preferred_node=None,
        probes=tuple(port for port in dict.fromkeys(ports) if port.timeout is None),
        slow_ports=tuple(port for port in ports if port.timeout is not None),
        pages=tuple(pages),
        clients=tuple(clients),
        hosts=tuple(Host(probe.icmp.host, new_addresses) for probe in probes if probe.icmp),
        agent=any(probe.agent for probe in probes),
        process=any(probe.process for probe in probes),
        moved=new_addresses,
    )


def split(text: str, port: int) -> tuple[str, int]:
    """Return host and port of ``host:port``, ``host`` or ``[v6]:port``; the port defaults to ``port``."""
    if text.startswith("["):
        host, _, rest = text[1:].partition("]")
        return host, int(rest.removeprefix(":") or port)
    host, colon, number = text.rpartition(":")
    if colon and ":" not in host:
        return host, int(number)
    return text, port

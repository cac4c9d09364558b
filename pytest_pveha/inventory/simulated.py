"""The block `simulator`, and the description of the site it asks for."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field, WithJsonSchema

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.simulated_backup import SimulatedBackup, backup_spec
from pytest_pveha.inventory.simulated_ceph import SimulatedCeph, ceph_spec
from pytest_pveha.inventory.simulated_ha import SimulatedGroup, SimulatedRule, groups_spec, rules_spec
from pytest_pveha.inventory.simulated_storage import (
    SimulatedReplication,
    SimulatedStorage,
    located,
    storages_spec,
)
from pytest_pveha.inventory.storage import Ceph
from pytest_pveha.inventory.values import (
    AclPath,
    DefectName,
    Duration,
    GuestIdText,
    Interface,
    Label,
    Machine,
    Moment,
    NetworkName,
    NodeName,
    OneOrMore,
    Pool,
    Size,
    Slug,
    StorageId,
    Tag,
    Version,
    Word,
    kind,
)
from pytest_pveha.terms.guest_id import GuestId
lazy from pytest_pveha.inventory.model import Inventory
lazy from pytest_pveha.inventory.workload import Guest, Probe


def _seconds(value: object) -> float:
    if not isinstance(value, int | float) or isinstance(value, bool) or not 0 < value <= 86400:
        what = (
            f"is {kind(value)}" if not isinstance(value, int | float) or isinstance(value, bool) else "is out of range"
        )
        raise ValueError(f"{what}; expected a number of seconds greater than 0, at most 86400")
    return float(value)


Seconds = Annotated[
    float, BeforeValidator(_seconds), WithJsonSchema({"type": "number", "exclusiveMinimum": 0, "maximum": 86400})
]


class SimulatedService(Block):
    """A further service in a simulated guest. It runs when the site begins."""

    port: Annotated[int, Field(ge=0, le=65535)]
    """Its port; 0 for a worker."""
    protocol: Literal["tcp", "udp"] = "tcp"
    """The protocol of that port."""
    held_by: Literal["docker", "systemd"] | None = None
    """Who listens on that port for it, from the end of the boot."""
    random_port: bool = False
    """It gets another port at each boot."""
    late: Annotated[float, Field(ge=0, le=86400)] = 0.0
    """Seconds from the end of the guest's boot until that port opens."""
    starts: Literal[
        "yes", "fails", "by hand", "crashes", "on loopback", "on demand", "in a session", "by cron", "not in the backup"
    ] = "yes"
    """What becomes of it at a boot."""
    needs: Annotated[tuple[Machine, ...], OneOrMore] | None = None
    """The guests, or IP addresses outside the cluster, without which it doesn't start. It asks for them in order."""
    name_servers: tuple[GuestIdText, ...] | None = None
    """It finds those by name, so one of these guests must first answer on port 53."""
    gives_up: bool = False
    """It asks only once. If a need isn't there, it stays down until the guest restarts."""
    retry: Seconds = 2.0
    """Otherwise, the time between its tries."""


class SimulatedGuest(Block):
    """How the simulator plays one guest. Guests listed here alone exist on the site, and no test is about them."""

    id: GuestIdText
    """The guest's id."""
    name: Label | None = None
    """Its name, if `guests` doesn't have it."""
    node: NodeName | None = None
    """Where it starts. Default: its preferred node."""
    ha: bool = True
    """The guest is an HA resource."""
    tags: tuple[Tag, ...] = ()
    """Its tags."""
    pool: Pool | None = None
    """Its resource pool."""
    onboot: bool = True
    """Without HA: starts with its node."""
    boot_seconds: Seconds | None = None
    """From the start of its process until its application answers."""
    start_seconds: Annotated[float, Field(ge=0, le=600)] = 0.0
    """From the request to start until the process runs."""
    answer_seconds: Annotated[float, Field(ge=0, le=600)] = 0.0
    """Response time of its application."""
    settings: dict[str, str] = Field(default_factory=dict)
    """Further lines of its configuration, such as `bios: ovmf`."""
    vlan: Annotated[int, Field(ge=1, le=4094)] | None = None
    """The VLAN tag of its NIC."""
    memory: Size | None = None
    """Its memory."""
    memory_used: Size | None = None
    """How much of that it uses. Default: 90 % for a VM, 25 % for a container."""
    state: Literal["started", "stopped", "disabled", "ignored"] = "started"
    """Requested HA state. Without HA, `stopped` means that it doesn't run."""
    template: bool = False
    """It is a template, which never runs and isn't under HA."""
    max_restart: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Attempts to restart it on its node. Default: 1."""
    max_relocate: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Attempts on other nodes. Default: 1."""
    failback: bool | None = None
    """Whether it returns to a better node (Proxmox VE 9)."""
    group: Slug | None = None
    """HA group (Proxmox VE 8)."""
    acpi: bool = True
    """`false`: it ignores shutdown requests until the timeout stops it."""
    agent: bool = True
    """A guest agent runs in it."""
    guest_exec: bool = True
    """`false`: its agent runs no programs, like that of RHEL."""
    programs: bool = True
    """`false`: it has no ordinary programs, like Talos or a distroless container."""
    services: tuple[SimulatedService, ...] = ()
    """Its services besides those of its system."""
    also_asks: tuple[Machine, ...] = ()
    """Guests, or IP addresses outside the cluster, that it asks for without needing them."""
    dhcp_server: Machine | None = None
    """The guest or IP address that its lease names. Its network doesn't wait for that."""
    first_dynamic_port: Annotated[int, Field(ge=1024, le=60999)] | None = None
    """From here on its system hands out ports. Default: 32768, and 49152 on Windows."""
    firewall: bool = False
    """Its own firewall hides every port from a stranger."""
    freeze_seconds: Annotated[float, Field(ge=0, le=600)] = 0.0
    """How long its agent is busy with the freeze for a replication or a backup."""
    storage: StorageId | None = None
    """Storage of its disk. Default: the shared one."""
    start_failures: Annotated[int, Field(ge=0, le=1000)] = 0
    """How many of its first starts fail."""
    shown: bool = True
    """The API token may see it."""


class SimulatedNode(Block):
    """What the simulator plays differently on one node."""

    name: NodeName
    """One of `nodes`."""
    missing_tools: tuple[Label, ...] = ()
    """Commands that this node lacks in addition."""
    watchdog: Literal["softdog", "iTCO_wdt"] | None = None
    """This node's watchdog driver."""
    kernel_panic: Annotated[int, Field(ge=0, le=3600)] | None = None
    """This node's `kernel.panic`."""
    clock: Annotated[float, Field(ge=-3600, le=3600)] = 0.0
    """How far this node's clock is ahead."""
    version: Version | None = None
    """This node's Proxmox VE version, in a half upgraded cluster."""


class SimulatedPath(Block):
    """What packets meet between two rooms, in both directions unless said."""

    rooms: tuple[Label, Label]
    """Names from `nodes` and `quorum_device`."""
    one_way: bool = False
    """Only from the first room to the second."""
    delay: Duration = 0.0
    """One-way delay."""
    jitter: Duration = 0.0
    """Standard deviation of additional delay."""
    loss: Annotated[float, Field(ge=0, le=100)] = 0.0
    """Share of packets that are lost one way."""


class SimulatedBond(Block):
    """A bond that every node has."""

    members: Annotated[tuple[Interface, ...], Field(min_length=2, max_length=8)]
    """The bond's network cards."""
    mode: Literal["802.3ad", "active-backup"] = "802.3ad"
    """How the cards work together."""
    lacp_rate: Literal["slow", "fast"] = "fast"
    """How often the switch is asked for LACP packets."""
    carries: tuple[NetworkName, ...] = ()
    """Networks that fail with the bond, by their names in `networks`."""


class SimulatedBmc(Block):
    """How the simulator plays the BMC of one node, or of all nodes that have no entry of their own."""

    node: NodeName | None = None
    """The node of this BMC. Default: all nodes without an entry."""
    vendor: Literal["generic", "idrac", "ilo", "supermicro"] = "generic"
    """Redfish: whose names, commands and log format to use."""
    power_seconds: Annotated[float, Field(ge=3, le=10)] = 3.0
    """Longest time from a power command to its effect. The answer comes earlier."""
    answer_seconds: Annotated[float, Field(ge=0, le=60)] = 0.0
    """Time until a request is answered."""
    late_seconds: Annotated[float, Field(ge=0, le=600)] = 0.0
    """How late it reports a change of power. It ignores "on" while it reports on."""
    busy_seconds: Annotated[float, Field(ge=0, le=600)] = 0.0
    """For how long it refuses each power command as busy, from the first try."""
    reached_by_nodes: bool = True
    """With `false`, only the test machine reaches it."""
    privilege: Literal["USER", "OPERATOR", "ADMINISTRATOR"] = "ADMINISTRATOR"
    """Highest privilege of the user."""
    sessions: Annotated[int, Field(ge=1, le=64)] = 4
    """Greatest number of sessions at the same time."""
    cipher_zero: bool = False
    """IPMI: cipher suite 0 allows logins without a password."""
    state: Literal["answering", "hung", "unreachable", "absent"] = "answering"
    """A hung BMC accepts requests and never answers. `absent`: the node has no BMC."""
    identity: Literal["own", "wrong", "blank"] = "own"
    """The MAC address and UUID that it shows."""
    owns_watchdog: bool = False
    """The node's watchdog is the BMC's, and the BMC logs its resets."""
    boot_options: bool = True
    """The BMC supports boot options."""


class SimulatedOperator(Block):
    """The person at the rack whom the simulator plays: answers by `pveha answer`, as everybody."""

    reaction_seconds: Seconds = 60.0
    """From the question to the action."""
    answer_seconds: Seconds = 20.0
    """From the action to the answer."""


class Simulator(Block):
    """Present = the site is simulated by us, behind real protocols on this machine. Nothing real is touched."""

    seed: Annotated[int, Field(ge=0, le=2**63 - 1)] = 1
    """The same seed gives the same run."""
    speed: Annotated[float, Field(gt=0, le=1000)] | None = None
    """Speed of `pveha sim` relative to real time. Test runs ignore it."""
    version: Version = "9.1.9"
    """The Proxmox VE version. 8.4 has HA groups instead of rules and lacks newer API calls. 9.3 has guest uids."""
    starts_at: Moment | None = None
    """The nodes' time when the site starts. Default: 2026-01-02T08:00:00Z; for `pveha sim`, now."""
    token_coefficient: Annotated[int, Field(ge=0, le=5000)] = 125
    """`token_coefficient` in corosync.conf: 125 for clusters made with pve-cluster 9.1 or later, 650 for older
    ones."""
    merge_rounds: Annotated[int, Field(ge=0, le=20)] = 0
    """How many consensus timeouts three or more rings need in addition to merge."""
    links: Annotated[int, Field(ge=1, le=8)] = 1
    """Number of corosync links."""
    two_node: bool = False
    """corosync's `two_node` mode: each of two nodes is quorate alone."""
    quorum_device: Literal["ffsplit", "lms"] | None = None
    """Algorithm of a quorum device that the inventory doesn't describe."""
    paths: tuple[SimulatedPath, ...] = ()
    """Connections between rooms. Others take 0.08 ms."""
    way_through: NodeName | None = None
    """The node through which the run reaches the others."""
    firewall: bool = False
    """Proxmox's firewall is on with its default rules, so nodes don't respond to pings."""
    fail2ban: bool = False
    """After two SSH connections without a login within an hour, a node bans the test machine for nine hours."""
    umask: Literal["022", "027", "077"] = "022"
    """The umask of SSH logins, in quotes."""
    ssh_forwarding: bool = True
    """`false`: sshd forbids forwarding, so no VM can migrate live."""
    ceph: SimulatedCeph = SimulatedCeph()
    """Properties of Ceph."""
    backup: SimulatedBackup = SimulatedBackup()
    """Properties of the backup server."""
    missing_tools: tuple[Label, ...] = ()
    """Commands that no node has, such as `nft`."""
    boot_seconds: Seconds = 210.0
    """From power-on until the node has booted."""
    guest_boot_seconds: Seconds = 20.0
    """From the start of a guest until its application answers."""
    boots_slow_down: Annotated[float, Field(ge=0, le=10)] = 0.0
    """How much slower a guest boots for each other one that boots on its node meanwhile; 0.25 is a quarter."""
    watchdog: Literal["softdog", "iTCO_wdt"] = "softdog"
    """Watchdog driver."""
    kernel_panic: Annotated[int, Field(ge=0, le=3600)] = 0
    """`kernel.panic`: time from a panic to the restart; 0 means no restart."""
    node_memory: Size = 64 * 2**30
    """Memory of each node."""
    guest_memory: Size = 4 * 2**30
    """Memory of each guest."""
    shutdown_policy: Literal["conditional", "freeze", "failover", "migrate"] = "conditional"
    """What happens to HA guests when their node shuts down or reboots."""
    crs: Literal["basic", "static"] = "basic"
    """Choose nodes by number of guests, or by their memory and processors."""
    rules: dict[Slug, SimulatedRule] = Field(default_factory=dict)
    """HA rules (Proxmox VE 9)."""
    groups: dict[Slug, SimulatedGroup] = Field(default_factory=dict)
    """HA groups (Proxmox VE 8). On version 9 they are converted to rules."""
    storages: dict[StorageId, SimulatedStorage] = Field(default_factory=dict)
    """Storages besides `local` and `local-lvm`. Without a shared one, there is also `shared` (NFS), or `ceph-vm` with
    Ceph."""
    replication: tuple[SimulatedReplication, ...] = ()
    """Replication jobs."""
    bonds: dict[Interface, SimulatedBond] = Field(default_factory=dict)
    """Network bonds on every node."""
    vxlan_vnets: tuple[Interface, ...] = ()
    """VNets of an SDN zone of type VXLAN. No guest uses them."""
    vlan_vnets: dict[Interface, Annotated[int, Field(ge=2, le=4094)]] = Field(default_factory=dict)
    """VNets of an SDN zone of type VLAN on `vmbr0`, each with its tag."""
    vlan_aware: bool = False
    """`vmbr0` is VLAN aware."""
    nat_bridges: tuple[Interface, ...] = ()
    """Bridges without a port. Each node has 10.10.0.1 on the first, 10.10.1.1 on the second, and so on."""
    zfs_arc_max: Size | None = None
    """ZFS's cache fills each node's unused memory up to this size. Default: there is no cache."""
    link_speed: Annotated[int, Field(ge=100, le=400_000)] | None = None
    """Mbit/s of every NIC, which a node's migrations share. Default: NICs report 10,000, and slow no migration."""
    migration_bandwidth: Size = 1000 * 2**20
    """Speed of each migration, per second. A lower one shows as the datacenter's ``bwlimit``."""
    pdus: bool = False
    """Every node has a PDU that the run can switch."""
    without_pdu: tuple[NodeName, ...] = ()
    """Nodes that `pdus` leaves out."""
    operator: SimulatedOperator | None = None
    """A person at the rack who pulls cords when asked."""
    token_lacks: tuple[Word, ...] = ()
    """Privileges that the API token lacks, such as `Sys.PowerMgmt`."""
    token_acl: dict[AclPath, tuple[Word, ...]] = Field(default_factory=dict)
    """The token's privileges by path. Deeper paths replace the ones above. Default: all privileges."""
    defects: tuple[DefectName, ...] = ()
    """Planted defects: `pveha sim defects` lists them. Python files define more."""
    nodes: tuple[SimulatedNode, ...] = ()
    """Nodes that differ."""
    removed_nodes: tuple[NodeName, ...] = ()
    """Nodes that have just been removed from the cluster. HA lists them for another hour."""
    guests: tuple[SimulatedGuest, ...] = ()
    """Guests that differ, and guests that the inventory doesn't list elsewhere."""
    first_site: tuple[SimulatedGuest, ...] = ()
    """Guests of another site that differ, or that `standby` doesn't list. Only their backups are here. Keys as in
    `guests`."""
    bmcs: tuple[SimulatedBmc, ...] = ()
    """How BMCs behave. The protocol is `nodes.NAME.bmc.driver`."""


DEFAULT_EPOCH = 1_767_340_800
"""2026-01-02T08:00:00Z."""


def simulator_spec(inventory: Inventory, folder: Path = Path()) -> dict[str, Any]:
    """Return the JSON description of the site that the simulator is started with.

    Args:
        folder: the inventory's, for the files of planted defects.

    Raises:
        ValueError: the inventory has no simulator block.
    """
    simulator = inventory.simulator
    if simulator is None:
        raise ValueError("this inventory describes a real site")
    has_ceph = inventory.ceph is not None or simulator.ceph.undeclared
    return {
        "name": inventory.site.name,
        "cluster": inventory.cluster.name,
        "version": simulator.version,
        "seed": simulator.seed,
        "epoch_utc": round(simulator.starts_at.timestamp()) if simulator.starts_at else DEFAULT_EPOCH,
        "token_coefficient": simulator.token_coefficient,
        "merge_rounds": simulator.merge_rounds,
        "links": simulator.links,
        "vxlan_vnets": list(simulator.vxlan_vnets),
        "vlan_vnets": dict(simulator.vlan_vnets),
        "vlan_aware": simulator.vlan_aware,
        "nat_bridges": list(simulator.nat_bridges),
        "arc_max_bytes": simulator.zfs_arc_max or 0,
        "removed_nodes": [name for name in simulator.removed_nodes if name not in inventory.nodes],
        "two_node": simulator.two_node,
        "firewall": simulator.firewall,
        "fail2ban": simulator.fail2ban,
        "umask": int(simulator.umask, 8),
        "ssh_forwarding": simulator.ssh_forwarding,
        "way_through": simulator.way_through or "",
        "qdevice": inventory.quorum_device.algorithm if inventory.quorum_device else simulator.quorum_device or "",
        **_qdevice(inventory),
        "paths": [way for path in simulator.paths for way in _ways(path)],
        "switches": [[name, list(network.switch)] for name, network in inventory.networks.items()],
        "bonds": [{"name": name, **bond.model_dump()} for name, bond in simulator.bonds.items()],
        "shutdown_policy": simulator.shutdown_policy,
        "crs": simulator.crs,
        "rules": rules_spec(simulator.rules),
        "groups": groups_spec(simulator.groups),
        "storages": storages_spec(simulator.storages),
        "replication": [job.model_dump() for job in simulator.replication],
        "migration_mib": simulator.migration_bandwidth / 2**20,
        "link_mbit": simulator.link_speed,
        "boots_slow_down": simulator.boots_slow_down,
        "token_lacks": list(simulator.token_lacks),
        "token_acl": [[path, list(held)] for path, held in simulator.token_acl.items()],
        "defects": [
            str(folder / Path(name).expanduser()) if name.endswith(".py") else name for name in simulator.defects
        ],
        "ceph": ceph_spec(simulator.ceph, inventory.ceph or Ceph()) if has_ceph else None,
        "backup": backup_spec(inventory, simulator.backup, _first_site(inventory, simulator)),
        "monitoring": inventory.alerts is not None,
        "operator": simulator.operator.model_dump() if simulator.operator else None,
        "nodes": _nodes_spec(inventory, simulator),
        "guests": _guests_spec(inventory, simulator),
        "services": _services_spec(inventory),
    }


def _nodes_spec(inventory: Inventory, simulator: Simulator) -> list[dict[str, Any]]:
    """Return the simulator's nodes, numbered in the order of the file."""
    differing = {node.name: node for node in simulator.nodes}
    return [
        {
            "name": name,
            "nodeid": number,
            "room": node.room or "",
            "feeds": list(node.feed),
            "boot_seconds": simulator.boot_seconds,
            "memory_bytes": simulator.node_memory,
            **_node(simulator, differing.get(name) or SimulatedNode(name=name)),
            "bmc": {
                "driver": node.bmc.driver if node.bmc and node.bmc.simulated else "ipmi",
                **simulated_bmc(simulator, name).model_dump(exclude={"node"}),
            },
        }
        for number, (name, node) in enumerate(inventory.nodes.items(), 1)
    ]


def _guests_spec(inventory: Inventory, simulator: Simulator) -> list[dict[str, Any]]:
    """Return the inventory's guests, and then those that only the simulator block has.

    A guest runs where the simulator block says, else on its preferred node, else on the nodes in turn.
    """
    nodes = tuple(inventory.nodes)
    simulated_by_id = {guest.id: guest for guest in simulator.guests}
    declared = {guest.id: guest for guest in inventory.guests}
    guests = []
    for index, sid in enumerate(dict.fromkeys([*declared, *simulated_by_id])):
        simulated = simulated_by_id.get(sid) or SimulatedGuest(id=sid)
        guest = declared.get(sid)
        preferred = guest.preferred_node if guest else None
        node = simulated.node or preferred or nodes[index % len(nodes)]
        guests.append(_guest_spec(inventory, simulator, simulated, guest, node))
    return guests


def _guest_spec(
    inventory: Inventory, simulator: Simulator, simulated: SimulatedGuest, declared: Guest | None, node: str
) -> dict[str, Any]:
    """Merge a guest's entry in the simulator block with its entry in ``guests``, if it has one, for the simulator."""
    kind, number = simulated.id.split(":")
    name = (declared.name or simulated.name or declared.found_as) if declared else simulated.name
    served = served_probes(declared.probes if declared else ())
    open_ports = 0 if declared and _only_agent(declared.probes) else max(1, len(served))
    return {
        "vmid": int(number),
        "kind": kind,
        "name": name or f"{kind}{number}",
        "node": node,
        "ha": simulated.ha and not simulated.template and (declared is None or declared.ha),
        "onboot": simulated.onboot and not simulated.template,
        "template": simulated.template,
        "tags": ";".join(simulated.tags),
        "pool": simulated.pool or "",
        "boot_seconds": simulated.boot_seconds or simulator.guest_boot_seconds,
        "memory_bytes": simulated.memory or simulator.guest_memory,
        "used_bytes": simulated.memory_used,
        **_guest_behaviour(simulated),
        "probes": open_ports,
        "tls": [index for index, probe in enumerate(served) if speaks_tls(inventory, probe)],
        **_texts(served),
    }


def _services_spec(inventory: Inventory) -> list[dict[str, Any]]:
    """Return the clustered services for the simulator: members' VMIDs, how many must run, and the ports to open."""
    return [
        {
            "name": name,
            "members": [int(member.partition(":")[2]) for member in service.members],
            "needs": service.needed,
            "probes": max(1, len(served_probes(service.probes))),
            **_texts(service.probes),
        }
        for name, service in inventory.services.items()
    ]


def _first_site(inventory: Inventory, simulator: Simulator) -> list[dict[str, Any]]:
    """Return, for a simulated standby, the main site's guests: the standby has only their backups, so no node."""
    played = {sid: SimulatedGuest(id=sid) for sid in (inventory.standby.guests if inventory.standby else ())}
    played |= {guest.id: guest for guest in simulator.first_site}
    return [
        {
            "vmid": GuestId.of(sid).vmid,
            "kind": GuestId.of(sid).kind,
            "name": inventory.names.get(sid) or play.name or f"first-{GuestId.of(sid).number}",
            "node": "",
            "memory_bytes": play.memory or simulator.guest_memory,
            **({"boot_seconds": play.boot_seconds} if play.boot_seconds else {}),
            **_guest_behaviour(play),
        }
        for sid, play in played.items()
    ]


def served_probes(probes: Iterable[Probe]) -> list[Probe]:
    """Return the probes for which the simulator opens a port."""
    return [probe for probe in probes if probe.tcp or probe.http or probe.command]


def _only_agent(probes: Sequence[Probe]) -> bool:
    """Return whether the guest has no port that this machine reaches. One that names no probe gets a port."""
    return bool(probes) and all(probe.agent or probe.process for probe in probes)


def _texts(probes: Iterable[Probe]) -> dict[str, list[str]]:
    """Return the texts that a healthy page contains, if the probes name any."""
    texts = [probe.text for probe in probes if probe.text]
    return {"texts": texts} if texts else {}


def speaks_tls(inventory: Inventory, probe: Probe) -> bool:
    """Return whether the simulator answers that probe with TLS.

    Handshakes take real time, and only a defect can change a certificate. So sites without defects speak plain HTTP.
    """
    defects = inventory.simulator is not None and inventory.simulator.defects
    return bool(defects) and probe.http is not None and probe.http.url.startswith("https:")


def _qdevice(inventory: Inventory) -> dict[str, Any]:
    """Where the quorum device's machine is, if there is one."""
    device = inventory.quorum_device
    if device is None:
        return {}
    address, name = located(device.host, "10.99.9.9")
    machine = {"qdevice_host": address, "qdevice_name": name}
    return {**machine, "qdevice_room": device.room or "", "qdevice_switch": device.switch or ""}


def _ways(path: SimulatedPath) -> list[dict[str, Any]]:
    """That path in each of its directions."""
    meets = {"delay_ms": path.delay * 1000, "jitter_ms": path.jitter * 1000, "loss_percent": path.loss}
    one, other = path.rooms
    directions = [(one, other)] if path.one_way else [(one, other), (other, one)]
    return [{"source": source, "target": target, **meets} for source, target in directions]


def _node(simulator: Simulator, play: SimulatedNode) -> dict[str, Any]:
    """Return a simulated node's settings: those in its own entry ``play``, or else the simulator's for all nodes."""
    return {
        "missing_tools": sorted({*simulator.missing_tools, *play.missing_tools}),
        "watchdog": play.watchdog or simulator.watchdog,
        "kernel_panic": simulator.kernel_panic if play.kernel_panic is None else play.kernel_panic,
        "clock": play.clock,
        "version": play.version or "",
    }


_USUAL_BMC = SimulatedBmc()


def simulated_bmc(simulator: Simulator, node: str) -> SimulatedBmc:
    """Return how that node's BMC behaves: its own entry, else the one for all."""
    entries = {entry.node: entry for entry in simulator.bmcs}
    return entries.get(node) or entries.get(None) or _USUAL_BMC


def simulates_pdu(simulator: Simulator, node: str) -> bool:
    """Return whether that node has outlets on the simulator's PDU."""
    return simulator.pdus and node not in simulator.without_pdu


def _guest_behaviour(play: SimulatedGuest) -> dict[str, Any]:
    """Return the keys of a guest's description that say how it behaves: HA settings, agent, delays and so on."""
    return {
        "state": "stopped" if play.template else play.state,
        "start_seconds": play.start_seconds,
        "max_restart": play.max_restart,
        "max_relocate": play.max_relocate,
        "failback": play.failback,
        "group": play.group or "",
        "settings": [list(setting) for setting in play.settings.items()],
        "vlan": play.vlan or 0,
        "acpi": play.acpi,
        "agent": play.agent,
        "guest_exec": play.guest_exec,
        "programs": play.programs,
        "services": [service.model_dump(exclude_none=True) for service in play.services],
        "also_asks": list(play.also_asks),
        "dhcp_server": play.dhcp_server or "",
        "first_dynamic_port": play.first_dynamic_port or 0,
        "firewall": play.firewall,
        "freeze_seconds": play.freeze_seconds,
        "storage": play.storage or "",
        "start_failures": play.start_failures,
        "answer_seconds": play.answer_seconds,
        "shown": play.shown,
    }

"""Draw a healthy site from a seed.

What is healthy comes from the Proxmox VE Administration Guide, not from our checks:

* "High Availability", "Requirements": at least three votes, and the disks of HA guests on shared storage.
* "Storage Replication": HA also works with replicas, on the nodes that have one.
* "High Availability", "Recover Fenced Services": the other nodes have the memory for a lost node's HA guests.
* "High Availability", "Rule Conflicts and Errors": the rules can be kept, and the guests are where they want them.
* "Cluster Manager", "Corosync External Vote Support": a quorum device only with an even number of nodes.
* "Deploy Hyper-Converged Ceph Cluster": at least three nodes, and 10 Gbit/s.

Don't leave out what the product can't handle: that is what these sites are there to find. A change here gives the seeds
other sites.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any

Block = dict[str, Any]

NODE_SIZES = (32, 64, 128, 192, 256, 384, 512, 768, 1024, 1536, 2048, 3072, 4096, 6144)
"""GiB."""
ZFS = "local-zfs"
UEFI = {"bios": "ovmf", "machine": "q35", "efidisk0": "{}-disk-1,efitype=4m,size=4M"}
HARDWARE: list[dict[str, str]] = [
    {},
    {"scsihw": "virtio-scsi-single", "cpu": "x86-64-v2-AES"},
    {"scsihw": "virtio-scsi-pci", "ide2": "{}-cloudinit,media=cdrom"},
    {"scsihw": "pvscsi"},
    {"scsihw": "megasas", "ostype": "win10"},
    {**UEFI, "scsihw": "virtio-scsi-single", "cpu": "host"},
    {**UEFI, "scsihw": "virtio-scsi-single", "ostype": "win11", "tpmstate0": "{}-disk-2,size=4M,version=v2.0"},
]
"""Settings of qm.conf(5). ``{}`` stands for the beginning of the guest's volumes."""
PACKAGES = {"ipmitool": "ipmitool", "curl": "curl", "nft": "nftables", "busybox": "busybox"}
"""Programs that a node may lack, with their Debian packages."""


@dataclass
class Site:
    """A site as the simulator plays it, and what its owner adds to the inventory that ``pveha init`` writes."""

    seed: int
    nodes: dict[str, Block]
    simulator: Block
    blocks: Block = field(default_factory=dict)
    """Further blocks of the simulator's inventory."""
    unreachable: set[str] = field(default_factory=set)
    """Guests without an address that the test machine reaches."""
    outlets: list[str] = field(default_factory=list)
    """Nodes whose power the owner's commands switch."""
    production: str = "spare"
    """With ``all``, the owner has an inventory from before test guests."""
    lacks: dict[str, list[str]] = field(default_factory=dict)
    """Node → the programs that it lacks until its owner follows the advice of ``pveha check``; see ``equipping``."""

    @property
    def guests(self) -> list[Block]:
        return self.simulator["guests"]

    @property
    def running(self) -> list[Block]:
        return [guest for guest in self.guests if guest["state"] == "started"]

    @property
    def kept_running(self) -> list[Block]:
        """The guests that HA keeps running."""
        return [guest for guest in self.running if guest["ha"]]

    @property
    def replicates_ha_guests(self) -> bool:
        """Whether a guest that HA keeps running has a replication job."""
        replicated = {job["guest"] for job in self.simulator["replication"]}
        return any(guest["id"] in replicated for guest in self.kept_running)

    @property
    def rto(self) -> int:
        """Minutes that the owner promises: seven for the fence and the start, and the slowest application's boot."""
        return 7 + math.ceil(max((guest["boot_seconds"] for guest in self.kept_running), default=0) * 1.1 / 60)

    def inventory(self) -> Block:
        """Return the inventory from which the simulator plays the site before anybody has described it."""
        hidden = [{"id": sid, "tier": "any", "probes": [{"process": True}]} for sid in sorted(self.unreachable)]
        return {
            "site": {"name": f"seed-{self.seed}"},
            "cluster": {"name": f"seed-{self.seed}"},
            "nodes": self.nodes,
            "guests": hidden,
            "production": "all",
            "objectives": {"tiers": {"any": {"rto": f"{self.rto} min"}}},
            **self.blocks,
            "simulator": self.simulator,
        }

    def __str__(self) -> str:
        simulator = self.simulator
        storages = "+".join(sorted(storage["type"] for storage in simulator["storages"].values()))
        return (
            f"{len(self.nodes)} nodes, {len(self.guests)} guests ({len(self.kept_running)} run under HA), {storages}, "
            f"version {simulator['version']}, {simulator['link_speed']} Mbit/s, boots of {simulator['boot_seconds']} s"
        )


Part = Callable[[Site, Random], None]


def draw(seed: int) -> Site:
    """Return the site of that seed."""
    site = draw_with(seed, {2: 4, 3: 8, 4: 3, 5: 3, 6: 1, 7: 1, 8: 1}, guests=_guests, memory=_memory)
    site.lacks = _programs(site, Random(f"programs {seed}"))
    return site


def draw_with(seed: int, node_counts: dict[int, float], *, guests: Part, memory: Part) -> Site:
    """Return a site whose guests and memory come from those functions. Their names are part of the seed."""
    chance = Random(f"site {seed}")
    count = weighted(chance, node_counts)
    stem = chance.choice(("pve", "node-", "hv0"))
    site = Site(seed, {f"{stem}{number}": {} for number in range(1, count + 1)}, {"seed": seed})
    parts = (_cluster, _power, _storages, guests, _hardware, _vlans, _replication, _rules, memory, _backups)
    for part in (*parts, _zfs_cache, _nics, _imported_hardware, _nas):
        part(site, Random(f"{part.__name__} {seed}"))
    return site


def weighted[T](chance: Random, weights: dict[T, float]) -> T:
    return chance.choices(list(weights), list(weights.values()))[0]


def _cluster(site: Site, chance: Random) -> None:
    count = len(site.nodes)
    version = weighted(chance, {"8.4.14": 3, "9.0.11": 1, "9.1.9": 4, "9.2.10": 2})
    site.simulator |= {
        "version": version,
        "token_coefficient": 650 if version < "9.1" else chance.choice((125, 650)),
        "links": chance.choice((1, 2, 2)),
        "link_speed": weighted(chance, {1000: 2, 2500: 1, 10_000: 5, 25_000: 2}),
        "boot_seconds": chance.randrange(60, 601, 10),
        "watchdog": weighted(chance, {"softdog": 4, "iTCO_wdt": 1}),
        "shutdown_policy": weighted(chance, {"conditional": 5, "migrate": 4, "failover": 1, "freeze": 1}),
        "crs": weighted(chance, {"basic": 3, "static": 1}),
    }
    if count == 2 or (count % 2 == 0 and chance.random() < 0.5):
        site.blocks["quorum_device"] = {"host": "192.0.2.9"}
    if chance.random() < 0.5:
        mode = chance.choice(("802.3ad", "active-backup"))
        site.simulator["bonds"] = {"bond0": {"members": ["eno3", "eno4"], "mode": mode, "carries": ["guest"]}}


def _power(site: Site, chance: Random) -> None:
    share = weighted(chance, {1.0: 5, 0.6: 3, 0.0: 2})
    without = [name for name in site.nodes if chance.random() >= share]
    site.simulator["bmcs"] = [{"node": name, "state": "absent"} for name in without]
    for name in site.nodes:
        if name not in without and chance.random() < 0.4:
            site.nodes[name]["bmc"] = {"driver": "redfish"}
            vendor = chance.choice(("generic", "idrac", "ilo", "supermicro"))
            site.simulator["bmcs"].append({"node": name, "vendor": vendor, "power_seconds": chance.randint(3, 10)})
    if without and chance.random() < 0.3:
        site.outlets = without


def _programs(site: Site, chance: Random) -> dict[str, list[str]]:
    """No package of Proxmox VE depends on ipmitool. An installation on top of Debian may lack the others, too."""
    shares = {"ipmitool": 0.8, "curl": 0.15, "nft": 0.15, "busybox": 0.1}
    missing = [program for program, share in shares.items() if chance.random() < share]
    is_one_reinstalled = chance.random() < 0.25
    nodes = [chance.choice(list(site.nodes))] if is_one_reinstalled else site.nodes
    return {name: list(missing) for name in nodes} if missing else {}


def _storages(site: Site, chance: Random) -> None:
    kinds: dict[str, Block] = {
        "nas": {"type": "nfs"},
        "lun": {"type": "iscsi"},
        "array": {"type": "san", "fibre": chance.random() < 0.5, "no_path_retry": chance.choice((12, 24, "queue"))},
        ZFS: {"type": "zfs"},
    }
    weights = {"nas": 3, "lun": 1, "array": 2, ZFS: 3}
    if len(site.nodes) >= 3 and site.simulator["link_speed"] >= 10_000:
        kinds["vms"] = {"type": "rbd"}
        weights["vms"] = 6
    names = dict.fromkeys(weighted(chance, weights) for _ in range(chance.choice((1, 1, 2, 3))))
    site.simulator["storages"] = {name: kinds[name] for name in names}
    if "vms" in names:
        site.blocks["ceph"] = {}
        site.simulator["ceph"] = {"osds_per_node": chance.choice((1, 2, 4)), "fill": chance.choice((0.1, 0.3, 0.4))}


def _guests(site: Site, chance: Random) -> None:
    count = chance.randint(*weighted(chance, {(0, 2): 2, (3, 8): 10, (9, 20): 5, (21, 40): 2, (41, 80): 1}))
    idle = chance.sample(list(site.nodes), chance.randint(1, len(site.nodes) // 2)) if chance.random() < 0.3 else []
    under_ha = chance.choice((0.4, 0.7, 1.0))
    containers = chance.choice((0.0, 0.3, 0.3, 0.8))
    with_agent = chance.choice((0.5, 0.9, 1.0))
    reachable = chance.choice((0.0, 0.7, 1.0, 1.0))
    sizes = (1, 2, 2, 4, 4, 4, 8, 8, 16, 32, 64, 128, 256)[: chance.choice((6, 9, 13))]
    guests = site.simulator["guests"] = []
    for number in sorted(chance.sample(range(100, 400), count)):
        ha = chance.random() < under_ha
        storage = chance.choice([*site.simulator["storages"], *["local-lvm"] * (not ha)])
        kind = "ct" if chance.random() < containers and storage != "lun" else "vm"  # a bare LUN takes only images
        state = weighted(chance, {"started": 17, "stopped": 2, "template": 1})
        ha = ha and state != "template"
        guest = {
            "id": f"{kind}:{number}",
            "name": f"{chance.choice(('web', 'db', 'app', 'dns', 'files'))}{number}",
            "node": chance.choice([name for name in site.nodes if not (ha and name in idle)]),
            "ha": ha,
            "state": "started" if state == "started" else "stopped",
            "template": state == "template",
            "onboot": chance.random() < (0.8 if state == "started" else 0.1),
            "memory": f"{chance.choice(sizes)} GiB",
            "storage": storage,
            "agent": kind == "ct" or chance.random() < with_agent,
            "boot_seconds": weighted(chance, {8: 3, 20: 8, 45: 4, 120: 2, 300: 1}),
            "answer_seconds": weighted(chance, {0.0: 12, 0.2: 2, 0.6: 1}),
        }
        guests.append(guest)
        if ha and state == "started" and chance.random() >= reachable:
            site.unreachable.add(guest["id"])


def _hardware(site: Site, chance: Random) -> None:
    """Give the VMs up to four kinds of virtual hardware."""
    kinds = chance.sample(HARDWARE, chance.randint(1, 4))
    for guest in site.guests:
        if guest["id"].startswith("vm:"):
            volume = f"{guest['storage']}:vm-{guest['id'].removeprefix('vm:')}"
            guest["settings"] = {key: value.format(volume) for key, value in chance.choice(kinds).items()}
            if guest["ha"] and guest["storage"] == ZFS:  # the defect cloud-init-drive-in-the-way
                guest["settings"].pop("ide2", None)


def _vlans(site: Site, chance: Random) -> None:
    tags = chance.sample(range(2, 4095), weighted(chance, {0: 2, 1: 2, 3: 4, 8: 2, 40: 1}))
    tagged = chance.choice((0.5, 1.0))
    for guest in site.guests:
        if tags and chance.random() < tagged:
            guest["vlan"] = chance.choice(tags)


def _replication(site: Site, chance: Random) -> None:
    """Replicate each HA guest on ZFS to one, two or all other nodes, and some of the other guests."""
    jobs = site.simulator["replication"] = []
    for guest in site.guests:
        if guest["storage"] == ZFS and (guest["ha"] or chance.random() < 0.3):
            others = [name for name in site.nodes if name != guest["node"]]
            targets = chance.sample(others, min(len(others), chance.choice((1, 1, 2, 7))))
            minutes = chance.choice((5, 15, 15, 30))
            jobs += [{"guest": guest["id"], "target": target, "minutes": minutes} for target in targets]


def _rules(site: Site, chance: Random) -> None:
    """Keep replicated guests on their replicas' nodes, and give some other guests one rule each."""
    rules: dict[str, Block] = {}
    free = []
    for guest in (guest for guest in site.guests if guest["ha"]):
        replicas = [job["target"] for job in site.simulator["replication"] if job["guest"] == guest["id"]]
        if 0 < len(replicas) < len(site.nodes) - 1:
            rules[f"on-{guest['name']}"] = _node_rule(guest, replicas, chance, strict=chance.random() < 0.7)
        else:
            free.append(guest)
    chance.shuffle(free)
    affinities = ["node"] if site.simulator["version"] < "9" else ["node", "node", "negative", "positive"]
    for number in range(chance.choice((0, 1, 2, 4))):
        affinity = chance.choice(affinities)
        if affinity == "node":
            chosen = free[:1]
        elif affinity == "negative":
            chosen = list({guest["node"]: guest for guest in free}.values())[: chance.choice((2, 2, 3))]
        else:
            chosen = [guest for guest in free if guest["node"] == free[0]["node"]][:2]
        if affinity == "node" and chosen:
            others = [name for name in site.nodes if name != chosen[0]["node"]]
            others = chance.sample(others, chance.randint(1, len(others)))
            rules[f"rule-{number}"] = _node_rule(chosen[0], others, chance, strict=chance.random() < 0.4)
        elif len(chosen) > 1:
            rules[f"rule-{number}"] = {"affinity": affinity, "guests": [guest["id"] for guest in chosen]}
        free = [guest for guest in free if guest not in chosen]
    if site.simulator["version"] >= "9":
        site.simulator["rules"] = rules
        return
    site.simulator["groups"] = {name: {"nodes": r["nodes"], "restricted": r["strict"]} for name, r in rules.items()}
    groups = {rule["guests"][0]: name for name, rule in rules.items()}
    for guest in site.guests:
        guest |= {"group": groups[guest["id"]]} if guest["id"] in groups else {}


def _node_rule(guest: Block, others: list[str], chance: Random, *, strict: bool) -> Block:
    nodes = {guest["node"]: chance.choice((1, 2, 2)), **dict.fromkeys(others, 1)}
    return {"affinity": "node", "guests": [guest["id"]], "nodes": nodes, "strict": strict}


def _memory(site: Site, chance: Random) -> None:
    """Give each node the memory for its own guests and all HA guests of any other node."""

    def gib(node: str, guests: list[Block]) -> int:
        return sum(int(guest["memory"].split()[0]) for guest in guests if guest["node"] == node)

    pairs = [(one, other) for one in site.nodes for other in site.nodes if one != other]
    needed = 8 + 1.05 * max(gib(one, site.guests) + gib(other, site.kept_running) for one, other in pairs)
    fitting = [size for size in NODE_SIZES if size >= needed]
    site.simulator["node_memory"] = f"{chance.choice(fitting[:2])} GiB"


def _backups(site: Site, chance: Random) -> None:
    if chance.random() < 0.3:
        return
    files = chance.random() < 0.25
    minutes = chance.choice((10, 45, 120, 600))
    site.blocks["backup"] = {"storage": "backups"}
    site.simulator["backup"] = {
        "files": files,
        "encrypted": not files and chance.random() < 0.3,
        "job_after": f"{minutes} min",
        "age": f"{24 * 60 - minutes} min",
        "space": "4096 GiB",
    }


def _zfs_cache(site: Site, chance: Random) -> None:
    """Only the installer of 8.1 and later limits the cache. Without that it takes half of the memory, or nearly all."""
    if ZFS in site.simulator["storages"]:
        gib = int(site.simulator["node_memory"].split()[0])
        site.simulator["zfs_arc_max"] = f"{chance.choice((min(16, gib // 10), gib // 2, gib - 1))} GiB"


def _nics(site: Site, chance: Random) -> None:
    """Give some guests a second NIC: emulated, on a trunk, in a VNet, or behind their node's NAT."""
    site.simulator["vlan_aware"] = chance.random() < 0.5
    vlans = [vlan for vlan in range(2, 100) if all(guest.get("vlan") != vlan for guest in site.guests)]
    choices = {
        "emulated": "bridge=vmbr0",
        "trunk": f"bridge=vmbr0,trunks={vlans[0]};{vlans[1]}",
        "vnet": "bridge=dmz",
        "nat": "bridge=vmbr1",
    }
    if chance.random() < 0.5:
        return
    for guest, use in zip(chance.sample(site.guests, len(site.guests)), chance.sample(list(choices), 2), strict=False):
        number = int(guest["id"].partition(":")[2])
        mac = f"BC:24:11:01:{number >> 8:02X}:{number & 255:02X}"
        model = "e1000" if use == "emulated" else "virtio"
        own = f"{model}={mac}" if guest["id"].startswith("vm:") else f"hwaddr={mac},name=eth1,type=veth"
        guest.setdefault("settings", {})["net1"] = f"{choices[use]},{own}"
        if use == "trunk":  # Proxmox VE starts no NIC with trunks on another bridge
            site.simulator["vlan_aware"] = True
        if use == "vnet":
            site.simulator["vlan_vnets"] = {"dmz": vlans[2]}
        if use == "nat":
            site.simulator["nat_bridges"] = ["vmbr1"]


def _imported_hardware(site: Site, chance: Random) -> None:
    """Give some VMs with UEFI the controller of VMware, and put the TPM of some on a NAS."""
    for settings in (guest["settings"] for guest in site.guests if "bios" in guest.get("settings", {})):
        if chance.random() < 0.2:
            settings["scsihw"] = "pvscsi"
        if "tpmstate0" in settings and "nas" in site.simulator["storages"] and chance.random() < 0.5:
            storage, _, volume = settings["tpmstate0"].partition(":")
            settings["tpmstate0"] = f"{storage if storage == ZFS else 'nas'}:{volume}"


def _nas(site: Site, chance: Random) -> None:
    """Back the containers up to a NAS, beside the VMs' backup server."""
    backup = site.simulator.get("backup")
    containers = [guest["id"] for guest in site.guests if guest["id"].startswith("ct:")]
    if backup and not (backup["files"] or backup["encrypted"]) and containers and chance.random() < 0.3:
        backup |= {"others": {"vault": containers}, "nas": "vault"}

"""The files of a node that the simulator generates: /proc, the cluster's configuration, the system's name."""

import json
import re
from collections.abc import Callable

from pytest_pveha.sim.servers import mounts
from pytest_pveha.sim.servers.accounts import FILES as ACCOUNTS
from pytest_pveha.sim.servers.facts import CPUS, KERNEL_BUILD, NodeFacts, digest
from pytest_pveha.sim.servers.links import FOLDER, bonding
from pytest_pveha.sim.servers.luns import FABRICS, fabrics
from pytest_pveha.sim.servers.node_memory import ARCSTATS, arcstats
from pytest_pveha.sim.servers.storage_facts import TYPES, configured
from pytest_pveha.sim.world import migratable
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.pbs import KEY
from pytest_pveha.sim.world.traffic import SPEED

_WATCHDOG = "/sys/class/watchdog/watchdog0/"
_KERNEL_IMAGE = "/boot/vmlinuz-"
_HUGE_PAGES = "/sys/kernel/mm/hugepages/hugepages"
_OS_RELEASE = """PRETTY_NAME="Debian GNU/Linux 13 (trixie)"
NAME="Debian GNU/Linux"
VERSION_ID="13"
VERSION="13 (trixie)"
VERSION_CODENAME=trixie
DEBIAN_VERSION_FULL=13.2
ID=debian
HOME_URL="https://www.debian.org/"
SUPPORT_URL="https://www.debian.org/support"
BUG_REPORT_URL="https://bugs.debian.org/"
"""
_FSTAB = (
    "# <file system> <mount point> <type> <options> <dump> <pass>\n/dev/pve/root / ext4 errors=remount-ro 0 1\n"
    "/dev/pve/swap none swap sw 0 0\nproc /proc proc defaults 0 0\n"
)
ROUTER = "10.99.0.1"
"""Also the nodes' name server and time server."""
SYSRQ = "/proc/sysrq-trigger"
"""Accepts root's commands to the kernel, whatever kernel.sysrq says (kernel docs, admin-guide/sysrq)."""
_POOLS = "/proc/spl/kstat/zfs"
"""A folder that exists once the kernel's ZFS module is loaded."""
_JOURNAL_IN_MEMORY = "/run/log/journal"
"""Has a folder with the machine's id unless journald writes to disk (systemd-journald.service(8))."""
_OF_USER = re.compile(r"<(\S+@\S+)> (.*)")
_PCI = "/sys/bus/pci/devices/"
_OF_GUESTS = (_PCI, "/dev/", "/mnt/", "/srv/")
_PASSED_THROUGH = re.compile(r"(?:hostpci|serial|parallel|mp)\d+")
_FOLDERS = frozenset(
    {
        "/", "/boot", "/etc", "/etc/pve", "/etc/pve/ha", "/etc/corosync", "/proc", "/run", "/run/systemd/system",
        "/root", "/tmp", _JOURNAL_IN_MEMORY,
    }
)  # fmt: skip


def content(facts: NodeFacts, path: str) -> str | None:
    """Return a file's text, or None if there is no such file."""
    return facts.world.points.ask("file", _written(facts, path), facts.node, path)


def _settings(config: dict[str, str]) -> str:
    return "".join(f"{key}: {value}\n" for key, value in sorted(config.items()))


def _written(facts: NodeFacts, path: str) -> str | None:
    if path in _GENERATED:
        return _GENERATED[path](facts)
    if path in _FIXED:
        return _FIXED[path]
    name = facts.node.name
    if match := re.fullmatch(r"/etc/pve/(?:nodes/([^/]+)/|local/)?(qemu-server|lxc)/(\d+)\.conf", path):
        guest = facts.world.guests.get(int(match[3]))
        folder = "lxc" if guest is not None and guest.kind == "ct" else "qemu-server"
        if guest is None or folder != match[2] or facts.view.config_node(guest) != (match[1] or name):
            return None
        pending = facts.world.points.ask("pending_changes", dict[str, str](), guest)
        in_image = facts.world.points.ask("cloud_init_image", dict[str, str](), guest)
        sections = {"PENDING": pending, "special:cloudinit": in_image, **migratable.snapshots(facts.world, guest)}
        more = "".join(f"\n[{title}]\n{_settings(section)}" for title, section in sections.items() if section)
        return _settings(configured(facts, guest)) + more
    if (match := re.fullmatch(r"/etc/pve/nodes/([^/]+)/lrm_status", path)) and match[1] in facts.world.nodes:
        status = facts.world.pmxcfs.read(facts.node).lrm.get(match[1])
        return None if status is None else json.dumps(status)
    if path == "/dev/ipmi0":
        return None if facts.world.bmc_spec(name).state == "absent" else ""
    if (text := mounts.content(facts, path)) is not None:
        return text
    if re.fullmatch(r"/sys/class/net/[^/]+/speed", path):
        return f"{facts.world.spec.link_mbit or SPEED}\n"
    if path.startswith(FABRICS):
        return fabrics(facts).get(path)
    if path == "/etc/pve/virtual-guest/used-guest-ids":
        return "".join(f"{number}\n" for number in sorted(facts.world.used_numbers)) or None
    if path == ARCSTATS:
        return arcstats(facts)
    if path.startswith(FOLDER):
        return bonding(facts, path)
    if match := re.fullmatch(r"/(?:var/)?run/qemu-server/(\d+)\.pid", path):
        guest = facts.world.guests.get(int(match[1]))
        process = guest.processes.get(name) if guest is not None and guest.kind == "vm" else None
        return None if process is None else f"{process.pid}\n"
    if match := re.fullmatch(r"/proc/(\d+)/status", path):
        return _process_status(facts, int(match[1]))
    if path in (f"/etc/pve/priv/storage/{storage}.enc" for storage in facts.world.pbs.storages):
        return '{"kdf":null,"fingerprint":"' + KEY + '"}\n' if facts.world.pbs.key_there else None
    # the BMC's driver is no part of the kernel's watchdog core, so it is not there (drivers/char/ipmi/ipmi_watchdog.c)
    if path.startswith(_WATCHDOG) and facts.node.spec.watchdog_driver != "ipmi_watchdog":
        values = {"identity": facts.node.spec.watchdog_identity, "timeout": "10", "state": "active", "nowayout": "0"}
        value = values.get(path.removeprefix(_WATCHDOG))
        return None if value is None else f"{value}\n"
    if path.startswith(_KERNEL_IMAGE):
        return "" if path in _kernel_images(facts) else None
    return "" if path.startswith(_OF_GUESTS) and _is_passed_through(facts, path) else None


def _is_passed_through(facts: NodeFacts, path: str) -> bool:
    """Return whether a guest that is at home on the node has that port, PCI device or folder."""
    wanted = path.removeprefix(_PCI)
    for guest in facts.world.guests.values():
        config = configured(facts, guest) if guest.spec.node == facts.node.name else {}
        if any(_PASSED_THROUGH.fullmatch(key) and value.split(",")[0] == wanted for key, value in config.items()):
            return True
    return False


def _process_status(facts: NodeFacts, pid: int) -> str | None:
    """Return the lines about memory for a guest's process (proc_pid_status(5))."""
    for guest in facts.world.guests.values():
        process = guest.processes.get(facts.node.name)
        if process is not None and process.pid == pid:
            return f"VmRSS:\t{guest.spec.uses // 1024:8} kB\nVmSwap:\t       0 kB\nHugetlbPages:\t       0 kB\n"
    return None


def _kernel_images(facts: NodeFacts) -> list[str]:
    return [f"{_KERNEL_IMAGE}{kernel}" for kernel in facts.world.points.ask("kernels", (facts.kernel,), facts.node)]


def _hardware_clock(facts: NodeFacts) -> str:
    ahead = facts.world.points.ask("hardware_clock", 0.0, facts.node)
    return f"{int(facts.now + ahead)}\n"


def known_at(facts: NodeFacts, node: Node) -> str:
    """Return the address at which this node finds the other node's name."""
    return facts.world.points.ask("address_in_hosts", facts.world.network.management(node), facts.node, node)


def _network(facts: NodeFacts) -> str:
    bonds = facts.world.bonds.specs
    port = next((bond.name for bond in bonds if "guest" in bond.carries), "eno1")
    links = {bond.name: f"bond-slaves {' '.join(bond.members)}\n\tbond-mode {bond.mode}" for bond in bonds}
    links["vmbr0"] = f"bridge-ports {port}"
    stanzas = "".join(f"\nauto {name}\niface {name} inet manual\n\t{options}\n" for name, options in links.items())
    return f"auto lo\niface lo inet loopback\n{stanzas}"


def _hosts(facts: NodeFacts) -> str:
    rows = "".join(f"{known_at(facts, node)} {node.name}\n" for node in facts.world.nodes.values())
    spec = facts.world.spec
    servers = {spec.qdevice_name: spec.qdevice_host} | {one.server_name: one.server for one in spec.storages}
    rows += "".join(f"{address} {name}\n" for name, address in servers.items() if name)
    return f"127.0.0.1 localhost.localdomain localhost\n{rows}"


def is_folder(facts: NodeFacts, path: str) -> bool:
    path = path.rstrip("/") or "/"
    if path == "/run/watchdog-mux.active":
        return facts.node.watchdog_active
    if path == _POOLS:
        return any(store.kind == "zfs" for store in facts.world.storages)
    nodes = {f"/etc/pve/nodes/{name}" for name in facts.world.nodes}
    return path in _FOLDERS or path in nodes


def names(facts: NodeFacts, path: str) -> list[str]:
    """Return the generated files in the folder, sorted."""
    if path == _JOURNAL_IN_MEMORY:
        return [] if facts.world.points.ask("journal_on_disk", True, facts.node) else [f"{facts.node.nodeid:032x}"]
    within = path.rstrip("/") + "/"
    of_nodes = [f"/etc/pve/nodes/{name}" for name in facts.world.nodes]
    there = (*_kernel_images(facts), *_FIXED, *_GENERATED, *_FOLDERS, *of_nodes)
    return sorted({name.removeprefix(within).partition("/")[0] for name in there if name.startswith(within)} - {""})


def guest_files(facts: NodeFacts) -> list[str]:
    """The paths of the guests' configurations, as this node sees them."""
    kinds = {vmid: "lxc" if guest.kind == "ct" else "qemu-server" for vmid, guest in facts.world.guests.items()}
    places = facts.view.config_nodes
    return [f"/etc/pve/nodes/{places[vmid]}/{kind}/{vmid}.conf" for vmid, kind in kinds.items() if vmid in places]


def _datacenter_cfg(facts: NodeFacts) -> str:
    def text(value: object) -> str:
        return ",".join(f"{key}={item}" for key, item in value.items()) if isinstance(value, dict) else str(value)

    return "".join(f"{key}: {text(value)}\n" for key, value in sorted(facts.view.options.items()))


def _vzdump_cron(facts: NodeFacts) -> str:
    """Return the file without jobs. pve-cluster creates it with a misprint that is gone once it is rewritten (seen)."""
    how = "Automatically" if facts.world.restores.purged else "Atomatically"
    return f'# {how} generated file - do not edit\n\nPATH="/usr/sbin:/usr/bin:/sbin:/bin"\n'


def _storage_cfg(facts: NodeFacts) -> str:
    return "\n".join(
        f"{TYPES[storage.kind].type}: {storage.name}\n\tcontent {TYPES[storage.kind].content}\n"
        for storage in facts.world.storages
    )


def _replication_cfg(facts: NodeFacts) -> str:
    replication = facts.world.replication
    jobs = {job.id: sorted(replication.configured(job).items()) for job in replication.jobs.values()}
    return "\n".join(
        f"local: {name}\n" + "".join(f"\t{key} {value}\n" for key, value in rows) for name, rows in jobs.items()
    )


def _corosync_conf(facts: NodeFacts) -> str:
    spec = facts.world.spec
    nodes = "".join(
        f"  node {{\n    name: {node.name}\n    nodeid: {node.nodeid}\n    quorum_votes: 1\n"
        + "".join(f"    ring{link}_addr: {facts.address(node, link)}\n" for link in range(spec.links))
        + "  }\n"
        for node in facts.world.nodes.values()
    )
    return (
        "logging {\n  debug: off\n  to_syslog: yes\n}\n\n"
        f"nodelist {{\n{nodes}}}\n\n"
        f"quorum {{\n{_device(facts)}  provider: corosync_votequorum\n"
        + ("  two_node: 1\n" if facts.two_node else "")
        + "}\n\n"
        f"totem {{\n  cluster_name: {spec.cluster}\n  config_version: {len(spec.nodes)}\n"
        + "".join(f"  interface {{\n    linknumber: {link}\n  }}\n" for link in range(spec.links))
        + "  ip_version: ipv4-6\n  link_mode: passive\n  secauth: on\n"
        f"  token_coefficient: {spec.token_coefficient}\n  version: 2\n}}\n\n"
    )


def _device(facts: NodeFacts) -> str:
    """Return corosync.conf's section for the quorum device, as `pvecm qdevice setup` writes it."""
    spec = facts.world.spec
    device = facts.world.corosync.device
    if not device.algorithm:
        return ""
    return (
        f"  device {{\n    model: net\n    net {{\n      algorithm: {device.algorithm}\n"
        f"      host: {spec.qdevice_name or spec.qdevice_host}\n      tls: on\n    }}\n"
        f"    votes: {device.votes}\n  }}\n"
    )


def _members(facts: NodeFacts) -> str:
    """Return the member list as pmxcfs writes it (seen on PVE 9.2)."""
    here = facts.view.members
    rows = ",\n".join(
        f'  "{node.name}": {{ "id": {node.nodeid}, "online": {int(node.nodeid in here)}, '
        f'"ip": "{facts.address(node)}"}}'
        for node in facts.world.nodes.values()
    )
    count = len(facts.world.nodes)
    return (
        f'{{\n"nodename": "{facts.node.name}",\n"version": 5,\n'
        f'"cluster": {{ "name": "{facts.world.spec.cluster}", "version": {count}, "nodes": {count}, '
        f'"quorate": {int(facts.view.quorate)} }},\n"nodelist": {{\n{rows}\n  }}\n}}\n'
    )


def _cluster_log(facts: NodeFacts) -> str:
    """Return the last 50 messages that name a user, the newest first (pve-cluster, logger.c, clog_dump_json)."""
    rows = [
        {
            "uid": 0,
            "time": int(facts.world.utc_of(line.t_ns, node)),
            "pri": 6,
            "tag": line.ident,
            "pid": line.pid,
            "node": node.name,
            "user": said[1],
            "msg": said[2],
        }
        for node in facts.world.nodes.values()
        for line in node.journal
        if (said := _OF_USER.match(line.text))
    ]
    return json.dumps({"data": sorted(rows, key=lambda row: row["time"], reverse=True)[:50]})


def _ha_manager_default(facts: NodeFacts) -> str:
    driver = facts.node.spec.watchdog_driver
    chosen = "#WATCHDOG_MODULE=" if driver == "softdog" else f"WATCHDOG_MODULE={driver}"
    return f"# select watchdog module (default is softdog)\n{chosen}\n"


def _resources_cfg(facts: NodeFacts) -> str:
    return "\n".join(
        f"{resource['type']}: {resource['sid'].partition(':')[2]}\n\tstate {resource['state']}\n"
        for resource in facts.ha_resources
    )


_FIXED: dict[str, str] = {
    **{f"/sys/devices/system/cpu/cpu{number}": "" for number in range(CPUS)},
    **{f"{_HUGE_PAGES}-{size}kB/free_hugepages": "0\n" for size in (2048, 1048576)},
    "/proc/sys/kernel/sysrq": "438\n",
    SYSRQ: "",
    "/dev/watchdog": "",
    "/proc/loadavg": "0.10 0.10 0.10 1/300 2000\n",
    "/sys/class/dmi/id/bios_version": "2.19.1\n",
    "/sys/class/dmi/id/product_name": "Simulated Server\n",
    "/proc/cpuinfo": "model name\t: Simulated Processor\n" * CPUS,
    "/etc/fstab": _FSTAB,
    "/etc/resolv.conf": f"search example.org\nnameserver {ROUTER}\n",
    "/etc/chrony/chrony.conf": f"server {ROUTER} iburst\n",
    "/etc/os-release": _OS_RELEASE,
    "/etc/debian_version": "13.2\n",
    **ACCOUNTS,
}
"""The files that are the same on every node, at any time."""

_GENERATED: dict[str, Callable[[NodeFacts], str]] = {
    "/sys/class/rtc/rtc0/since_epoch": _hardware_clock,
    "/proc/sys/kernel/random/boot_id": lambda facts: f"{facts.node.boot_id}\n",
    "/proc/uptime": lambda facts: f"{facts.uptime():.2f} {facts.uptime() * 8:.2f}\n",
    "/proc/version": lambda facts: f"Linux version {facts.kernel} {KERNEL_BUILD}\n",
    "/etc/pve/.members": _members,
    "/etc/pve/.clusterlog": _cluster_log,
    "/proc/sys/kernel/panic": lambda facts: f"{facts.node.spec.kernel_panic}\n",
    "/proc/sys/kernel/osrelease": lambda facts: f"{facts.kernel}\n",
    "/proc/sys/kernel/hostname": lambda facts: f"{facts.node.name}\n",
    "/sys/class/dmi/id/product_uuid": lambda facts: f"{facts.node.spec.system_uuid}\n",
    "/sys/class/dmi/id/product_serial": lambda facts: f"{facts.node.spec.serial}\n",
    "/etc/network/interfaces": _network,
    "/etc/hostname": lambda facts: f"{facts.node.name}\n",
    "/etc/hosts": _hosts,
    "/etc/machine-id": lambda facts: f"{digest('machine', facts.node.name)[:32]}\n",
    "/etc/pve/corosync.conf": _corosync_conf,
    "/etc/corosync/corosync.conf": _corosync_conf,
    "/etc/pve/datacenter.cfg": _datacenter_cfg,
    "/etc/pve/replication.cfg": _replication_cfg,
    "/etc/pve/jobs.cfg": lambda facts: "\n".join(f"vzdump: {job}\n\tenabled 1\n" for job in facts.world.backup_jobs),
    "/etc/pve/vzdump.cron": _vzdump_cron,
    "/etc/pve/storage.cfg": _storage_cfg,
    "/etc/pve/ha/manager_status": lambda facts: json.dumps(facts.ha_status["manager_status"], sort_keys=True),
    "/etc/pve/ha/resources.cfg": _resources_cfg,
    "/etc/default/pve-ha-manager": _ha_manager_default,
}
"""What generates each other file that every node has."""

"""Planted defects of sites that are not fit to be broken: what somebody forgot, and nobody has noticed yet."""

import re
from dataclasses import replace
from pathlib import Path

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node

_READY = "suites/readiness/test_readiness.py::test_site_is_ready"


def _guest_has(site: Site, guest: Guest, pattern: str, text: str) -> None:
    """The card of that VM is configured otherwise: the text stands where the pattern was."""

    def change(config: dict[str, str], other: Guest) -> dict[str, str]:
        changed = other is guest and guest.kind == "vm" and "net0" in config
        return config | {"net0": re.sub(pattern, text, config["net0"])} if changed else config

    site.replace("guest_config", change)


def _last_node_has(site: Site, path: str, text: str, *, more: bool = False) -> None:
    """That file on the last node has this text, or has it at its end."""

    def written(file: str | None, node: Node, name: str) -> str | None:
        return (file or "") * more + text if node is site.last_node and name == path else file

    site.replace("file", written)


@defect(
    "on the last node nothing can be written below /var, so that no undo can be left there",
    "its root file system is full, or was remounted read-only after an error",
    caught_by="tests/simulated/sim/test_node_files.py",
    verdict="not proven",
)
def undo_store_read_only(site: Site) -> None:
    def writable(there: bool, node: Node, path: str) -> bool:
        return there and not (node is site.last_node and path.startswith("/var/"))

    site.replace("disk_writable", writable)


@defect(
    "the first HA guest is paused: HA calls it started, its process is there, and nobody gets an answer",
    "its storage ran full, or somebody paused it for a snapshot and forgot",
    caught_by=f"{_READY}[answering]",
    verdict="rejected",
    finds="answering",
    naming=("vm:101",),
)
def ha_guest_paused(site: Site) -> None:
    def pause() -> None:
        guest = site.ha_guests[0]
        guest.paused = True
        for process in guest.processes.values():
            process.answering = process.agent_up = False

    site.on("started", pause)


@defect(
    "the last node's LRM runs, and is not enabled: after a reset the node guards and starts nothing",
    "it was disabled and stopped for work, and only started again",
    caught_by=f"{_READY}[daemons]",
    verdict="rejected",
    finds="daemon-not-enabled",
    naming=("pve-ha-lrm", "pve3"),
)
def lrm_not_enabled(site: Site) -> None:
    site.on("started", lambda: site.world.systemd.disable(site.last_node, "pve-ha-lrm.service"))


@defect(
    ("the last node's corosync runs with a token of a minute: cut off, it would be quorate for longer than the rest"),
    "the token was raised in a file and reloaded on that node alone, or set by hand in its running daemon",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="times",
    naming=("pve3",),
)
def ring_token_differs(site: Site) -> None:
    site.replace("token_factor", lambda factor, node: 16 if node is site.last_node else factor)


@defect(
    "failback is off for every HA guest: one that was recovered elsewhere stays there, whatever its rule prefers",
    "it was switched off for a maintenance window, or came with an old group's nofailback",
    caught_by="suites/readiness/test_readiness.py::test_guests_are_brought_home",
    verdict="accepted",
    finds="homes",
    naming=("vm:101", "pve1"),
    site="all storages",
)
def failback_forgotten(site: Site) -> None:
    def forget() -> None:
        for resource in site.world.pmxcfs.store.resources.values():
            resource["failback"] = 0

    site.on("started", forget)


@defect(
    "the last node was reset by its watchdog six hours ago, and all has been well since",
    "the nightly backups fill the network that corosync uses, and the window for tests is in the afternoon",
    caught_by="suites/readiness/test_readiness.py::test_no_watchdog_fired_by_itself",
    verdict="accepted",
    finds="watchdogs-quiet",
    naming=("client watchdog expired",),
    site="all storages",
)
def watchdog_fired_last_night(site: Site) -> None:
    def remember() -> None:
        journal = site.last_node.journal
        line = replace(
            journal[0],
            t_ns=site.world.timeline.now - 6 * 3600 * SECOND,
            unit="watchdog-mux",
            ident="watchdog-mux",
            pid=700,
            text="client watchdog expired - disable watchdog updates",
            boot_id="0d3f6a52-8c1e-4b7a-9f64-2e5b7c90a1d8",
        )
        journal.insert(0, line)

    site.on("started", remember)


@defect(
    "the last node is set to its BMC's watchdog, and has the kernel's own, which hangs with its kernel",
    "softdog was loaded by something else before the multiplexer began, which then takes what is there",
    caught_by="suites/readiness/test_readiness.py::test_nodes_are_as_they_are_meant[watchdogs]",
    verdict="accepted",
    finds="watchdogs",
    naming=("pve3", "ipmi_watchdog"),
    site="all storages",
)
def softdog_came_first(site: Site) -> None:
    text = "# select watchdog module (default is softdog)\nWATCHDOG_MODULE=ipmi_watchdog\n"
    _last_node_has(site, "/etc/default/pve-ha-manager", text)


@defect(
    "the last node's processor is older than that of the first HA guest's node, which the guest has as it is",
    "the cluster grew over the years, and `host` was the fastest type to choose",
    caught_by="suites/readiness/test_readiness.py::test_nodes_are_as_they_are_meant[processors]",
    verdict="accepted",
    finds="processors",
    naming=("vm:101", "pve1", "pve3", "avx2"),
    site="all storages",
)
def older_processor(site: Site) -> None:
    def flags(there: str, node: Node) -> str:
        return there.replace(" avx2", "") if node is site.last_node else there

    def as_it_is(config: dict[str, str], guest: Guest) -> dict[str, str]:
        return config | {"cpu": "host"} if guest is site.ha_guests[0] and guest.kind == "vm" else config

    site.replace("processor_flags", flags)
    site.replace("guest_config", as_it_is)


@defect(
    "the first HA guest is plugged into a bridge that its own node alone has: it cannot start elsewhere",
    "a bridge was added for it by hand, and the other nodes were forgotten",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "vmbr1", "pve2", "pve3"),
)
def bridge_not_everywhere(site: Site) -> None:
    _guest_has(site, site.ha_guests[0], "bridge=vmbr0", "bridge=vmbr1")
    site.replace("bridges", lambda bridges, node: [*bridges, "vmbr1"] if node is site.nodes[0] else bridges)


@defect(
    "the last node's switch port does not carry the first HA guest's VLAN: there it runs, and answers nobody",
    "the VLAN was added to the ports of the nodes that its guest had been seen on",
    caught_by="suites/guests/test_each_guest.py::test_migrated_there_and_back[vm:101]",
    verdict="rejected",
    finds="guest-not-responding",
    naming=("vm:101", "pve3"),
    site="guest with a home",
    long=True,
)
def vlan_not_everywhere(site: Site) -> None:
    def reachable(there: bool, guest: Guest, node: Node) -> bool:
        return there and not (guest is site.ha_guests[0] and node is site.last_node)

    _guest_has(site, site.ha_guests[0], "bridge=vmbr0", "bridge=vmbr0,tag=20")
    site.replace("guest_reachable", reachable)


@defect(
    "the card behind the last node's bridge has no link: what starts there answers nobody",
    "its cable was pulled while no guest ran there, and the cluster's own networks go over other cards",
    caught_by=f"{_READY}[needs]",
    verdict="rejected",
    finds="needs",
    naming=("vm:101", "vmbr0", "pve3"),
)
def guest_network_unplugged(site: Site) -> None:
    site.replace("uplink", lambda plugged_in, node: plugged_in and node is not site.last_node)


@defect(
    "the other nodes do not know the last node's SSH host key, so no guest can be moved there",
    "it was installed anew under its old name, or its keys were made anew",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="migration",
    naming=("pve1", "pve3", "pve2"),
)
def host_key_unknown(site: Site) -> None:
    site.replace("host_key_known", lambda known, node, other: known and other is not site.last_node)


@defect(
    "packets of full size reach neither the last node nor anybody from there: logins work, and nothing after them",
    "the cards were set to jumbo frames, and one port of the switch was forgotten",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="migration",
    naming=("pve3", "pve1", "pve2"),
)
def large_packets_lost(site: Site) -> None:
    site.replace("large_packets_arrive", lambda arrive, node, other: site.last_node not in (node, other))


@defect(
    "a change of the last node's network waits for its next boot, after which it has another one",
    "somebody edited it in the web interface, thought better of it, and never pressed revert",
    caught_by=f"{_READY}[boot]",
    verdict="accepted",
    finds="boot",
    naming=("pve3", "/etc/network/interfaces.new"),
)
def network_change_waits(site: Site) -> None:
    text = "auto lo\niface lo inet loopback\n\nauto vmbr0\niface vmbr0 inet manual\n\tbridge-ports eno2\n"
    _last_node_has(site, "/etc/network/interfaces.new", text)


@defect(
    "the last node's /etc/fstab names a disk that is no longer there: its next boot ends in emergency mode",
    "a disk for backups was pulled years ago, and its line has no `nofail`",
    caught_by=f"{_READY}[boot]",
    verdict="rejected",
    finds="boot-disk-missing",
    naming=("pve3", "/mnt/scratch"),
)
def boot_disk_gone(site: Site) -> None:
    line = "UUID=0b1c5d2e-7a3f-4e52-9f86-3d1e0c9a7b64 /mnt/scratch ext4 defaults 0 2\n"
    _last_node_has(site, "/etc/fstab", line, more=True)


@defect(
    "the last node's disk is full: its corosync would end as soon as another node is lost",
    "backups, images or a log filled it, and nothing that runs has minded yet",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="node-disk-full",
    naming=("pve3",),
)
def root_disk_full(site: Site) -> None:
    site.replace("free_blocks", lambda blocks, node: 0 if node is site.last_node else blocks)


@defect(
    "the last node knows its own name at 127.0.1.1 alone: it would not join the cluster again after a boot",
    "Debian's installer wrote /etc/hosts so, or somebody edited it after the node had joined",
    caught_by=f"{_READY}[own-names]",
    verdict="rejected",
    finds="own-names",
    naming=("pve3", "pve-cluster", "127.0.1.1"),
)
def own_name_at_loopback(site: Site) -> None:
    def address(found: str, node: Node, other: Node) -> str:
        return "127.0.1.1" if node is other is site.last_node else found

    site.replace("address_in_hosts", address)


@defect(
    "a backup is under way on the last node, and its first guest is locked for it",
    "the nightly backup runs late, into the maintenance window",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="guest-locked-by-task",
    naming=("vm:105",),
)
def backup_running(site: Site) -> None:
    def begin() -> None:
        node = site.last_node
        site.world.open_task(node, "vzdump", "", "root@pam").log.append("INFO: starting new backup job")
        for guest in [guest for guest in site.guests if guest.config_node == node.name][:1]:
            guest.lock = "backup"

    site.on("started", begin)


@defect(
    "the HA manager is disarmed: nothing would be fenced",
    "somebody disarmed it for work on the network and forgot to arm it again",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="armed",
)
def ha_disarmed(site: Site) -> None:
    def disarm() -> None:
        manager = site.world.pmxcfs.store.manager
        manager["disarm"] = {"mode": "freeze", "state": "disarmed"}
        for service in manager["service_status"].values():
            service["state"] = "freeze" if service["state"] == "started" else service["state"]

    site.on("started", disarm)


@defect(
    "HA moves guests by itself whenever the nodes' load is uneven",
    "somebody switched automatic rebalancing on after the update to Proxmox VE 9.2",
    caught_by=f"{_READY}[unmoved]",
    verdict="accepted",
    finds="unmoved",
)
def load_evened_out(site: Site) -> None:
    crs = {"ha": "static", "ha-auto-rebalance": 1}
    site.on("started", lambda: site.world.pmxcfs.store.options.update(crs=crs))


@defect(
    "the last node is asked to stay in maintenance",
    "somebody serviced it and forgot to give it back",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="lrms",
    naming=("pve3",),
)
def maintenance_forgotten(site: Site) -> None:
    def forget() -> None:
        site.world.pmxcfs.store.manager["node_request"] = {site.last_node.name: {"maintenance": 1}}
        site.world.timeline.run_until(120 * SECOND)  # long ago: its guests are elsewhere

    site.on("started", forget)


@defect(
    "the last node's clock is five seconds ahead",
    "its time server is unreachable, or virtual machines' clocks were trusted",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="clocks",
    naming=("pve3",),
)
def clock_off(site: Site) -> None:
    site.last_node.clock_offset += 5.0


@defect(
    "corosync expects one vote less than is configured",
    "somebody typed `pvecm expected` in an emergency",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="expected-votes-overridden",
    naming=("pve1",),
)
def expected_votes_lowered(site: Site) -> None:
    def lower() -> None:
        site.world.corosync.expected_votes -= 1

    site.on("started", lower)


@defect(
    "corosync.conf says two_node on a cluster of three, which needs its majority all the same",
    "the cluster began with two nodes, and the line was forgotten when the third one joined",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="two-node-left-on",
)
def two_node_left_on(site: Site) -> None:
    site.replace("two_node_configured", lambda configured: True)


@defect(
    "the last node's daemon reads an older corosync.conf than the cluster's",
    "it was down, or its disk was full, while the configuration was changed",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="corosync-conf-differs",
    naming=("pve3",),
)
def corosync_config_differs(site: Site) -> None:
    version = len(site.nodes)

    def older(text: str | None, node: Node, path: str) -> str | None:
        if text is None or node is not site.last_node or path != "/etc/corosync/corosync.conf":
            return text
        return text.replace(f"config_version: {version}\n", f"config_version: {version - 1}\n")

    site.replace("file", older)


@defect(
    "the first guest has the network card of the machine that runs the tests",
    "the tests run in a VM of the very cluster",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="run-inside-cluster",
    naming=("vm:101",),
)
def controller_is_a_guest(site: Site) -> None:
    # the simulator runs on the machine that the run is on
    addresses = [path.read_text().strip() for path in sorted(Path("/sys/class/net").glob("*/address"))]
    own = next((address for address in addresses if address.strip("0:")), None)
    if own is not None:
        _guest_has(site, site.guests[0], "virtio=[0-9A-F:]+", f"virtio={own.upper()}")


@defect(
    "the guests without HA of the last node are paused",
    "their storage was full, or somebody looked into them with a debugger",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[crm-master]",
    verdict="not proven",
    finds="paused-guest-at-risk",
    naming=("vm:107",),
)
def guest_paused(site: Site) -> None:
    def pause() -> None:
        for guest in site.guests:
            if guest.config_node == site.last_node.name and not guest.spec.ha:
                guest.paused = True

    site.on("started", pause)

"""Planted defects that show at the next boot: nodes run well, and do not come back as they are."""

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Node

_NODES = "suites/readiness/test_readiness.py::test_nodes_are_as_they_are_meant"
_READY = "suites/readiness/test_readiness.py::test_site_is_ready"


@defect(
    "the last node's next boot may drop its LRM: it is to start before and after a script of the site's own",
    "somebody had the LRM wait for a script of the site's own, which waits for all that is started",
    caught_by=f"{_READY}[boot-units]",
    verdict="rejected",
    finds="boot-units",
    naming=("pve3", "site-ready.service", "pve-ha-lrm.service"),
)
def boot_drops_lrm(site: Site) -> None:
    cycle = ("pve-ha-lrm.service", "site-ready.service")
    site.replace("ordering_cycle", lambda units, node: cycle if node is site.last_node else units)


@defect(
    "the card behind the last node's bridge gets another name at the next boot, and the bridge is then cut off",
    "an update of systemd, or of the firmware, tells more about the card, and its name is made of that",
    caught_by=f"{_READY}[boot-cards]",
    verdict="accepted",
    finds="boot-cards",
    naming=("pve3", "vmbr0", "eno1", "enp3s0"),
)
def card_renamed_at_boot(site: Site) -> None:
    site.replace("card_name", lambda name, node, card: "enp3s0" if node is site.last_node else name)


@defect(
    "the last node's bridge is configured with a card that isn't there, and was given its present one by hand",
    "its network card was replaced, and `ip link set master` brought the guests back in a hurry",
    caught_by=f"{_READY}[boot-cards]",
    verdict="rejected",
    finds="boot-nic-set-by-hand",
    naming=("pve3", "vmbr0", "enp5s0"),
)
def bridge_port_set_by_hand(site: Site) -> None:
    def written(text: str | None, node: Node, path: str) -> str | None:
        changed = node is site.last_node and path == "/etc/network/interfaces" and text is not None
        return text.replace("eno1", "enp5s0") if changed and text is not None else text

    site.replace("file", written)


@defect(
    "the last node has a ZFS pool that nothing imports when it boots",
    "it was imported by hand after a repair, and is not in /etc/zfs/zpool.cache",
    caught_by=f"{_READY}[boot-pools]",
    verdict="rejected",
    finds="boot-pools",
    naming=("pve3",),
    site="all storages",
)
def pool_not_in_cache(site: Site) -> None:
    site.replace("pools", lambda pools, node: {**pools, "tank": False} if node is site.last_node else pools)


@defect(
    "the last node has a newer kernel that it never booted: the next reset is the first try",
    "updates were installed, and the reboot was put off",
    caught_by=f"{_NODES}[boot-kernel]",
    verdict="accepted",
    finds="boot-kernel",
    naming=("pve3", "6.17.2-1-pve", "6.17.13-2-pve"),
    site="all storages",
)
def kernel_never_booted(site: Site) -> None:
    site.replace("kernels", lambda there, node: (*there, "6.17.13-2-pve") if node is site.last_node else there)


@defect(
    "the last node's hardware clock is an hour slow",
    "it keeps the local time of last winter, or its battery is empty",
    caught_by=f"{_NODES}[hardware-clock]",
    verdict="accepted",
    finds="hardware-clock",
    naming=("pve3",),
    site="all storages",
)
def hardware_clock_slow(site: Site) -> None:
    site.replace("hardware_clock", lambda ahead, node: ahead - 3600 if node is site.last_node else ahead)


@defect(
    "the last node's system disk is encrypted, and its /etc/crypttab asks for a passphrase",
    "Proxmox VE was installed on top of an encrypted Debian",
    caught_by=f"{_READY}[boot]",
    verdict="accepted",
    finds="boot-needs-passphrase",
    naming=("pve3", "sda3_crypt"),
)
def boot_needs_passphrase(site: Site) -> None:
    def written(text: str | None, node: Node, path: str) -> str | None:
        if node is site.last_node and path == "/etc/crypttab":
            return "sda3_crypt /dev/sda3 none luks,discard\n"
        return text

    site.replace("file", written)


@defect(
    "a node that is still alone some seconds after its boot gives itself quorum",
    "a unit runs `pvecm expected 1`, so that one node starts its guests after a power failure",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="isolated-node-quorate",
    site="small PCs",
    long=True,
    also=[
        Catch(
            "suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
            "rejected",
            finds="isolated-node-quorate",
            site="small PCs",
            long=True,
        )
    ],
)
def gives_itself_quorum(site: Site) -> None:
    """Only the node's own tools show it, because all simulated nodes share one cluster file system."""
    forced: set[str] = set()

    def force(node: Node) -> None:
        if len(node.members) == 1:
            forced.add(node.name)
            follow(node)

    def follow(node: Node) -> None:
        """Corosync expects all votes again as soon as another node joins."""
        if node.running and len(node.members) == 1:
            site.tell_truth("quorate_alone", node=node.name)
            site.after(1, lambda: follow(node))
        else:
            forced.discard(node.name)

    site.on("node_booted", lambda node: site.after(15, lambda: force(node), on=node))
    site.replace("expects_one_vote", lambda expects, node: node.name in forced)

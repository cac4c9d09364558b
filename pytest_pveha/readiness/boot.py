"""Checks that a node's next boot doesn't change it.

Most block destructive tests: an old change takes effect at the first reset, and then a test couldn't heal the node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pytest_pveha.clock import Deadline
from pytest_pveha.handles import boot
from pytest_pveha.handles.card_names import lost_cards
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.answer import Answer, no, not_there, yes
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.readiness.check import check_of_nodes

HARDWARE_CLOCK = 60
"""Seconds by which a node's hardware clock may be wrong. A node that boots lives by it until a time server answers:
Ceph's mons refuse it, and certificates and tickets are not valid yet, or no longer."""

ASKED = 30.0
"""Seconds that a node may take to read all its units, or its devices."""


@check_of_nodes(
    "boot",
    "Each node is the same after a reboot",
    "apply the network's pending changes, or revert them; mount the disk, or give it `nofail` in /etc/fstab",
    blocks=True,
    after="own-names",
)
def comes_back(observer: Observer, nodes: Nodes) -> Answer:
    site, deadline = observer.site, observer.site.clock.deadline
    if not site.cluster.proxmox:
        return not_there()
    wrong = []
    for node in nodes:
        other_network, lost = boot.pending(node, deadline(READ))
        if other_network:
            wrong.append(f"{node.name} will apply another network configuration at its next boot ({boot.NETWORK}.new)")
        if lost:
            wrong.append(
                f"{node.name} waits for {', '.join(lost)} at boot, which isn't mounted, and ends in emergency mode"
            )
    return no("; ".join(wrong)) if wrong else yes("no network change is pending, and no disk is missing")


def _of_each_node(
    observer: Observer,
    nodes: Nodes,
    ask: Callable[[Node, Deadline], Iterable[str]],
    otherwise: str,
    patience: float = ASKED,
) -> Answer:
    """No, with what ``ask`` finds wrong on the nodes; yes if that is nothing."""
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    wrong = [f"{node.name}: {trouble}" for node in nodes for trouble in ask(node, site.clock.deadline(patience))]
    return no("; ".join(wrong)) if wrong else yes(otherwise)


@check_of_nodes(
    "boot-units",
    "Each node's next boot starts all its units",
    "take out one `After=` or `Before=` of the circle; `systemd-analyze --generators=yes verify default.target` there",
    blocks=True,
    after="boot",
)
def starts_all(observer: Observer, nodes: Nodes) -> Answer:
    """Where the order of units is a circle, systemd drops one of them, and says so in the log alone."""

    def dropped(node: Node, deadline: Deadline) -> Iterable[str]:
        circles = boot.circles(node, deadline)
        if circles:
            more = f", and of {len(circles) - 1} more such circles" if circles[1:] else ""
            yield f"each boot drops one of {', '.join(circles[0])}, whose order is a circle{more}"

    return _of_each_node(observer, nodes, dropped, "the order of all units is one that can be kept")


@check_of_nodes(
    "boot-cards",
    "Each node's next boot finds its network cards by their names",
    "`pve-network-interface-pinning generate` there, or a .link file, pins them; or correct /etc/network/interfaces",
    blocks=True,
    after="boot-units",
)
def finds_cards(observer: Observer, nodes: Nodes) -> Answer:
    """Cards are named anew at each boot, and a newer systemd, kernel or firmware names some of them otherwise.

    A name that can't be predicted is reported, but blocks nothing.
    """
    unknown: list[str] = []

    def lost(node: Node, deadline: Deadline) -> Iterable[str]:
        certain, uncertain = lost_cards(node, deadline)
        unknown.extend(f"{card} of {node.name}" for card in uncertain)
        return certain

    answer = _of_each_node(observer, nodes, lost, "every card that a network needs keeps its name")
    if unknown and answer.verdict == "yes":
        return yes(f"no card is known to lose its name; udev can't predict the next name of {', '.join(unknown)}")
    return answer


@check_of_nodes(
    "boot-pools",
    "Each node's next boot imports its ZFS pools",
    "`zpool set cachefile=/etc/zfs/zpool.cache POOL` there; `zpool export` what was only plugged in for a while",
    blocks=True,
    after="boot-cards",
)
def imports_pools(observer: Observer, nodes: Nodes) -> Answer:
    """A pool that was imported by hand without the cache, or whose cache was lost, is not there after a reset."""
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    defined = site.storages.defined(site.clock.deadline(READ)).values()

    def lost(node: Node, deadline: Deadline) -> Iterable[str]:
        own = {one.pool.partition("/")[0] for one in defined if one.type == "zfspool" and one.on(node.name)}
        pools = boot.lost_pools(node, own, deadline)
        return (f"nothing imports the pool {pool} at a boot, since zpool.cache lacks it" for pool in pools)

    return _of_each_node(observer, nodes, lost, "no ZFS pool is missing after a boot")


@check_of_nodes(
    "boot-kernel",
    "Each node runs the kernel that its next boot takes",
    "reboot it before the tests, when it suits you; or keep its kernel: `proxmox-boot-tool kernel pin VERSION`",
    about="nodes",
)
def same_kernel(observer: Observer, nodes: Nodes) -> Answer:
    """What is installed and was never booted there is tried for the first time when the node is broken."""

    def other(node: Node, deadline: Deadline) -> Iterable[str]:
        running, coming = boot.kernels(node, deadline)
        if running != coming:
            yield f"runs {running}, and the next boot takes {coming}, with which its cards may have other names"

    return _of_each_node(observer, nodes, other, "every node runs what its next boot takes", READ)


@check_of_nodes(
    "hardware-clock",
    "Each node's hardware clock is right",
    "`hwclock --systohc` there; `rtcsync` in /etc/chrony/chrony.conf keeps it right; is its battery empty?",
    about="nodes",
)
def hardware_clocks(observer: Observer, nodes: Nodes) -> Answer:
    """A node that boots has its time from there, and after a power cut there may be no time server yet."""

    def wrong(node: Node, deadline: Deadline) -> Iterable[str]:
        ahead = boot.hardware_clock(node, deadline)
        if abs(ahead) >= HARDWARE_CLOCK:
            yield f"its hardware clock is {abs(ahead)} s {'fast' if ahead > 0 else 'slow'}"

    return _of_each_node(observer, nodes, wrong, f"none is wrong by {HARDWARE_CLOCK} s", READ)

"""Checks that a node's next boot doesn't change it.

Most are asked before the first fault: an old change takes effect at the first reset, and then a test couldn't heal the
node. Their findings concern only the faults that take that node down.
"""

from collections.abc import Callable, Iterable

from pytest_pveha.base.clock import READ, Deadline
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network.nic_names import lost_cards
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import boot
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import by_subject, check_of_nodes, guard, needs_proxmox
from pytest_pveha.terms.finding import Finding, define

HARDWARE_CLOCK = 60
"""Seconds by which a node's hardware clock may be wrong. A node that boots lives by it until a time server answers:
Ceph's mons refuse it, and certificates and tickets are not valid yet, or no longer."""

ASKED = 30.0
"""Seconds that a node may take to read all its units, or its devices."""

_VITAL = ("pve", "corosync", "watchdog-mux", "networking", "ssh", "ceph", "zfs", "lvm", "iscsi", "open-iscsi", "multip")
"""Prefixes of the units without which a node is unreachable, or can't run HA guests."""

MISSING_DISK = define(
    "boot-disk-missing",
    "{subject} would stop in emergency mode at its next boot, waiting for {mounts}",
    "Mount it on {subject}, or remove it from /etc/fstab, or give it the option `nofail` there",
)
PASSPHRASE = define(
    "boot-needs-passphrase",
    "{subject} would stay down after each reboot or reset, until somebody types the passphrase of {volumes}",
    "Let a TPM or Clevis unlock it. Or have somebody at its console during a run, and add "
    "`levels: {{boot-needs-passphrase: {{level: warning, reason: WHY}}}}` to the inventory",
    "warning",
)
MAYBE_PASSPHRASE = define(
    "boot-may-need-passphrase",
    "{subject} stays down after a reboot or reset, unless Clevis or a script unlocks {volumes}",
    "Reboot {subject} once before the tests, and see that it comes back by itself",
    "warning",
)
ABSENT_NIC = define(
    "boot-nic-absent",
    "the network configuration of {subject} names a NIC that doesn't exist",
    "Correct /etc/network/interfaces on {subject}, or put that NIC back",
    "warning",
)
SET_BY_HAND = define(
    "boot-nic-set-by-hand",
    "{subject} would come back from a reboot with a bridge or bond that has no NIC",
    "Write the NIC that it uses now into /etc/network/interfaces on {subject}, and run `ifreload -a` there",
)
UNKNOWN_NAME = define(
    "boot-nic-unknown",
    "udev can't predict the names that {nics} of {subject} will have after a reboot",
    "Pin the names with `pve-network-interface-pinning generate` or a .link file on {subject}",
    "warning",
)
OTHER_CYCLE = define(
    "boot-order",
    "each boot of {subject} skips a service because of an ordering cycle",
    "Run `systemd-analyze --generators=yes verify default.target` on {subject}, and remove one `After=` or `Before=` "
    "of the cycle",
    "warning",
)


@guard
@check_of_nodes(
    "boot",
    "Each node is the same after a reboot",
    "Apply or revert the pending changes on the node: System, Network in the web interface",
    short="Pending boot changes",
    headline="{subject} would come back from a reboot with an untested network configuration",
    level="warning",
    blocks=True,
    after="own-names",
)
@needs_proxmox
def comes_back(observer: Observer, nodes: Nodes) -> Answer:
    """No node has a pending network change, lacks a disk of its /etc/fstab, or needs a passphrase to boot."""
    findings = []
    for name, (has_pending_network, missing_mounts) in nodes.each(boot.pending).items():
        if has_pending_network:
            findings.append(comes_back.code(name, f"{boot.NETWORK}.new is pending"))
        if missing_mounts:
            findings.append(MISSING_DISK(name, mounts=list(missing_mounts)))
    for name, volumes in nodes.each(boot.locked_volumes).items():
        if volumes:
            code = MAYBE_PASSPHRASE if boot.has_unlocker(nodes[name]) else PASSPHRASE
            findings.append(code(name, volumes=volumes))
    return unless(findings, yes("no network change is pending, and no disk is missing"))


@needs_proxmox
def _of_each_node(
    observer: Observer,
    nodes: Nodes,
    ask: Callable[[Node, Deadline], Iterable[Finding]],
    otherwise: str,
    patience: float = ASKED,
) -> Answer:
    """Ask each node, within ``patience`` seconds. Return the findings, or else yes with the text ``otherwise``."""
    site = observer.site
    found = nodes.each(lambda node: list(ask(node, site.clock.deadline(patience))))
    return unless((finding for findings in found.values() for finding in findings), yes(otherwise))


@check_of_nodes(
    "boot-units",
    "Each node's next boot starts all its units",
    "Run `systemd-analyze --generators=yes verify default.target` on the node, and remove one `After=` or `Before=` "
    "of the cycle",
    short="Boot order",
    headline="{subject} may come back from a reboot without a service that the cluster needs",
    blocks=True,
    after="boot",
)
def starts_all(observer: Observer, nodes: Nodes) -> Answer:
    """systemd breaks an ordering cycle by dropping one of its units, and says so only in the log."""

    def dropped(node: Node, deadline: Deadline) -> Iterable[Finding]:
        cycles = boot.ordering_cycles(node, deadline)
        if not cycles:
            return
        vital = [units for units in cycles if any(unit.startswith(_VITAL) for unit in units)]
        code, shown = (starts_all.code, vital[0]) if vital else (OTHER_CYCLE, cycles[0])
        details = f"systemd drops one of {', '.join(shown)}"
        if len(cycles) > 1:
            details += f", and there are {len(cycles) - 1} more cycles"
        yield code(node.name, details)

    return _of_each_node(observer, nodes, dropped, "no node has an ordering cycle")


@check_of_nodes(
    "boot-cards",
    "Each node's next boot finds its NICs by their names",
    "Pin the names with `pve-network-interface-pinning generate` or a .link file on the node, or correct "
    "/etc/network/interfaces",
    short="NIC names",
    headline="{subject} would come back from a reboot without its network, because a NIC's name will change",
    level="warning",
    blocks=True,
    after="boot-units",
)
def finds_cards(observer: Observer, nodes: Nodes) -> Answer:
    """Every NIC that a node's network configuration names will have that name after the next boot.

    NICs are named anew at each boot, and a newer systemd, kernel or firmware gives some of them other names.
    """

    def lost(node: Node, deadline: Deadline) -> Iterable[Finding]:
        next_boot = lost_cards(node, deadline)
        yield from by_subject(SET_BY_HAND, [(node.name, nic) for nic in next_boot.by_hand])
        yield from by_subject(finds_cards.code, [(node.name, nic) for nic in next_boot.lost])
        yield from by_subject(ABSENT_NIC, [(node.name, nic) for nic in next_boot.absent])
        if next_boot.uncertain:
            yield UNKNOWN_NAME(node.name, nics=next_boot.uncertain)

    return _of_each_node(observer, nodes, lost, "every NIC that a network needs keeps its name")


WOULD_NOT_RETURN = frozenset({PASSPHRASE.name, finds_cards.code.name})
"""The warnings for which we don't take their node down. They are predictions, so they never reject a site."""


@check_of_nodes(
    "boot-pools",
    "Each node's next boot imports its ZFS pools",
    "Run `zpool set cachefile=/etc/zfs/zpool.cache POOL` on the node, or `zpool export POOL` if it was only attached "
    "for a while",
    short="ZFS import",
    headline="{subject} would come back from a reboot without a ZFS pool",
    blocks=True,
    after="boot-cards",
)
@needs_proxmox
def imports_pools(observer: Observer, nodes: Nodes) -> Answer:
    """A pool that was imported by hand without the cache, or whose cache was lost, is not there after a reset."""
    site = observer.site
    on_zfs = [storage for storage in site.storages.defined().values() if storage.type == "zfspool"]

    def lost(node: Node, deadline: Deadline) -> Iterable[Finding]:
        used_by_storages = {storage.pool.partition("/")[0] for storage in on_zfs if storage.on(node.name)}
        pools = boot.lost_pools(node, used_by_storages, deadline)
        return by_subject(imports_pools.code, [(node.name, f"zpool.cache lacks {pool}") for pool in pools])

    return _of_each_node(observer, nodes, lost, "no ZFS pool is missing after a boot")


@check_of_nodes(
    "boot-kernel",
    "Each node runs the kernel that its next boot takes",
    "Reboot the node at a convenient time before the tests, or keep its kernel with `proxmox-boot-tool kernel pin "
    "VERSION`",
    short="Next kernel",
    headline="{subject} would boot a kernel that it isn't running now",
    level="warning",
    about="nodes",
)
def same_kernel(observer: Observer, nodes: Nodes) -> Answer:
    """A kernel that is installed and was never booted would be tried for the first time when a test resets the node."""

    def other(node: Node, deadline: Deadline) -> Iterable[Finding]:
        running, coming = boot.kernels(node, deadline)
        if running != coming:
            yield same_kernel.code(node.name, f"it runs {running}, and its next boot takes {coming}")

    return _of_each_node(observer, nodes, other, "every node runs what its next boot takes", READ)


@check_of_nodes(
    "hardware-clock",
    "Each node's hardware clock is right",
    "Run `hwclock --systohc` on the node, and keep `rtcsync` in /etc/chrony/chrony.conf; if it happens again, replace "
    "the board's battery",
    short="Hardware clock",
    headline="{subject} would boot with the wrong time",
    level="warning",
    about="nodes",
)
def hardware_clocks(observer: Observer, nodes: Nodes) -> Answer:
    """Each node's hardware clock is right. A boot takes its time from it, maybe before any time server responds."""

    def wrong(node: Node, deadline: Deadline) -> Iterable[Finding]:
        ahead = boot.hardware_clock(node, deadline)
        if abs(ahead) >= HARDWARE_CLOCK:
            off = f"its hardware clock is {abs(ahead)} s {'fast' if ahead > 0 else 'slow'}"
            yield hardware_clocks.code(node.name, off)

    return _of_each_node(observer, nodes, wrong, f"none is wrong by {HARDWARE_CLOCK} s", READ)

"""Checks that an HA guest would start on another node as it runs now: huge pages, MTU, and pending changes."""

from collections.abc import Collection, Iterable, Iterator
from functools import cache, cached_property

from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.guests import cloud_init, guest_volumes
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network import underlying_nics
from pytest_pveha.handles.nodes import huge_pages
from pytest_pveha.handles.nodes.huge_pages import LARGE, SMALL
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check
from pytest_pveha.readiness.possible_nodes import Places, allowed_nodes, moved_guests, wherever_allowed
from pytest_pveha.terms.counts import guests_are
from pytest_pveha.terms.finding import Finding, define

NO_HUGE_PAGES = define(
    "huge-pages-missing",
    "{subject} can't start on {nodes}, where the kernel has no huge pages of {size} MiB",
    "Choose a size that all nodes have (`qm set VMID --hugepages 2`), or keep the guest away with a strict HA rule",
)
FEW_HUGE_PAGES = define(
    "huge-pages-unreserved",
    "{subject} may not start on {nodes}, where fewer than its {pages} huge pages of 1 GiB are reserved and free",
    "Reserve them on the kernel's command line there (`hugepagesz=1G hugepages=N`), and reboot the node",
    "warning",
)
SMALL_MTU = define(
    "bridge-mtu-too-small",
    "{subject} can't start on {nodes}, where bridge {bridge} doesn't allow its MTU of {mtu}",
    "Set `mtu {mtu}` for {bridge} and its ports in /etc/network/interfaces there, and run `ifreload -a`",
)
OTHER_MTU = define(
    "bridge-mtu-differs",
    "bridge {subject} has different MTUs on the nodes, so its guests may fail to migrate or lose large packets",
    "Give {subject} and its ports the same `mtu` in /etc/network/interfaces of all nodes, and run `ifreload -a`",
    "warning",
)


@check(
    "pages-and-mtu",
    "HA guests find their huge pages and their MTU wherever they may run",
    "Configure huge pages and bridges alike on all nodes, or name the nodes that have them in a strict HA rule",
    short="Huge pages and MTU",
    headline="an HA guest doesn't find its huge pages or its MTU on another node",
    blocks=True,
)
def pages_and_mtu(observer: Observer) -> Answer:
    """Every node that may run an HA guest has its huge pages, and bridges with a large enough MTU.

    A guest that can't start where HA places it ends in state ``error``, which a test couldn't heal. So this blocks.
    A guest doesn't start if its MTU is above the bridge's (qemu-server 9.2.6, QemuServer.pm, print_netdevice_full;
    pve-container 6.1.10, LXC.pm, update_lxc_config).
    """
    site = observer.site
    guests = _started(observer)
    hardware = site.cluster.hardware_of({guest.sid: guest.node for guest in guests})
    facts = _NodeFacts(site)

    def ask(may: Places) -> Answer:
        findings: list[Finding] = []
        differing: dict[str, dict[str, int]] = {}  # bridge → node → MTU
        for guest in guests:
            allowed = allowed_nodes(may, guest.sid, site.nodes.names) | {guest.node}
            nodes = [name for name in site.nodes.names if name in allowed]
            findings += _huge_page_findings(guest, hardware[guest.sid].huge_pages, nodes, facts)
            for bridge, mtu in sorted(hardware[guest.sid].mtus):
                mtus = facts.mtus(bridge, nodes)
                inherits_mtu = not mtu
                if too_small := [name for name in mtus if mtus[name] < mtu]:
                    findings.append(SMALL_MTU(guest.sid, _listed(mtus), nodes=too_small, bridge=bridge, mtu=mtu))
                elif inherits_mtu and len(set(mtus.values())) > 1:
                    differing.setdefault(bridge, {}).update(mtus)
        findings += [OTHER_MTU(bridge, _listed(mtus)) for bridge, mtus in sorted(differing.items())]
        return unless(findings, yes(f"{len(guests)} HA guests find their huge pages and MTU wherever they may run"))

    return wherever_allowed(observer, ask)


class _NodeFacts:
    """The nodes' huge pages and MTUs. Each is read once, and only if a guest needs it."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._free_pages = cache(lambda node, size: huge_pages.free_pages(site.nodes[node], size))
        self._mtu = cache(lambda node, bridge: self._wiring[node].mtu(bridge))

    @cached_property
    def _wiring(self) -> dict[str, underlying_nics.RingWiring]:
        return self._site.nodes.each(underlying_nics.wiring)

    def free_pages(self, size: int, nodes: Iterable[str]) -> dict[str, int]:
        """Return the free pages of that size (MiB) on each of these nodes whose kernel has the size."""
        counts = {node: self._free_pages(node, size) for node in nodes}
        return {node: count for node, count in counts.items() if count is not None}

    def mtus(self, bridge: str, nodes: Iterable[str]) -> dict[str, int]:
        """Return the bridge's MTU on each of these nodes that has it. The check "needs" finds a missing bridge."""
        mtus = {node: self._mtu(node, bridge) for node in nodes}
        return {node: mtu for node, mtu in mtus.items() if mtu}


def _huge_page_findings(guest: GuestRow, setting: str, nodes: Collection[str], facts: _NodeFacts) -> Iterator[Finding]:
    """Yield a finding if nodes lack the guest's size of huge pages, and one if they have too few large ones reserved.

    ``setting`` is the guest's ``hugepages``: a size in MiB, or ``any`` for large pages if node and guest allow
    (qemu-server 9.2.6, Memory.pm). Large pages need a reserve, because free memory rarely has a gibibyte in one piece.
    """
    if not setting:
        return
    if setting not in ("any", str(SMALL), str(LARGE)):
        headline = f"we can't tell which huge pages {guest.sid} needs"
        yield FEW_HUGE_PAGES.unknown(headline, guest.sid, f"hugepages is {setting!r}")
        return
    size = SMALL if setting == "any" else int(setting)
    having_size = facts.free_pages(size, nodes)
    if lacking := [name for name in nodes if name not in having_size]:
        yield NO_HUGE_PAGES(guest.sid, nodes=lacking, size=size)

    large_pages, remainder = divmod(guest.memory, LARGE * 2**20)
    if setting == str(SMALL) or remainder:  # the guest uses no large pages
        return
    free = facts.free_pages(LARGE, [name for name in nodes if name != guest.node])
    if too_few := [name for name, count in free.items() if count < large_pages]:
        yield FEW_HUGE_PAGES(guest.sid, f"free pages: {_listed(free)}", nodes=too_few, pages=large_pages)


@check(
    "pending-changes",
    "No guest that may be restarted has pending changes",
    "Apply them while you watch (`qm reboot VMID`), or drop them (`qm set VMID --revert KEY`); `pct` for a container",
    short="Pending guest changes",
    headline="{subject} would start again with changes that were never tried ({settings})",
    level="warning",
)
def pending_changes(observer: Observer) -> Answer:
    """No guest that a test may move has pending changes, because its next start would apply them.

    Sources: qemu-server 9.2.6, QemuServer.pm, vm_start_nolock; pve-container 6.1.10, LXC.pm.
    """
    site = observer.site
    homes = {sid: row.node for sid, row in moved_guests(site).items()}
    # one command for each node saves a request for each guest
    with_shell = Nodes(node for node in site.nodes.named(homes.values()) if node.has_shell)
    files: dict[str, str] = {}
    for files_of_node in with_shell.answering(guest_volumes.files).values():
        files |= files_of_node
    to_ask = [sid for sid in homes if sid not in files or guest_volumes.has_pending(files[sid])]
    pending = in_parallel(to_ask, lambda sid: site.cluster.pending(sid, homes[sid]))
    findings = []
    for sid in homes:
        if settings := {*pending.get(sid, ()), *cloud_init.unapplied(files.get(sid, ""))}:
            findings.append(pending_changes.code(sid, settings=sorted(settings)))
    return unless(findings, yes(f"{guests_are(len(homes))} running as configured"))


def _started(observer: Observer) -> list[GuestRow]:
    """Return the guests that HA keeps running."""
    cluster = observer.site.cluster
    wanted = cluster.wanted()
    return [row for sid, row in sorted(cluster.guests().items()) if wanted.get(sid) == "started"]


def _listed(figures: dict[str, int]) -> str:
    return ", ".join(f"{node} {figure}" for node, figure in figures.items())

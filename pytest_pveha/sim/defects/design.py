"""Planted defects of a site's design, which the readiness checks find without a fault."""

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node

_SITE = "suites/readiness/test_readiness.py::test_site_is_ready"
_BONDS = "suites/readiness/test_bonds.py::test_bonds"
_LARGE_PAGES = "/sys/kernel/mm/hugepages/hugepages-1048576kB/"


def _first_guest_uses_large_pages(site: Site) -> None:
    def tuned(config: dict[str, str], guest: Guest) -> dict[str, str]:
        return config | {"numa": "1", "hugepages": "1024"} if guest in site.ha_guests[:1] else config

    site.replace("guest_config", tuned)


def _last_node_lacks_jumbo_frames(site: Site) -> None:
    site.replace("bridge_mtu", lambda mtu, node: mtu if node is site.last_node else 9000)


def _first_guest_does_not_start_on_last_node(site: Site, why: str) -> None:
    def refuse(error: str, guest: Guest, node: Node) -> str:
        return why if guest in site.ha_guests[:1] and node is site.last_node else error

    site.replace("start_error", refuse)


@defect(
    "each node has the memory for its own guests, and for no others",
    "guests were added and enlarged one by one, and nobody kept a node's worth of memory free",
    caught_by=f"{_SITE}[capacity]",
    verdict="rejected",
    finds="capacity",
    naming=("vm:101", "vm:106"),
)
def no_memory_to_spare(site: Site) -> None:
    def full(size: int, node: Node) -> int:
        return 2**30 + sum(guest.spec.memory_bytes for guest in site.guests if guest.spec.node == node.name)

    site.replace("node_memory", full)


@defect(
    "the first HA guest needs huge pages of 1 GiB, which the last node's kernel doesn't have",
    "the database was tuned on the newest server; the oldest one's processor lacks that size",
    caught_by=f"{_SITE}[pages-and-mtu]",
    verdict="rejected",
    finds="huge-pages-missing",
    naming=("vm:101", "pve3"),
)
def huge_pages_missing(site: Site) -> None:
    def pages(content: str | None, node: Node, path: str) -> str | None:
        return content if not path.startswith(_LARGE_PAGES) else None if node is site.last_node else "16\n"

    _first_guest_uses_large_pages(site)
    site.replace("file", pages)
    _first_guest_does_not_start_on_last_node(site, "your system doesn't support hugepages of 1024 MB")


@defect(
    "the first HA guest uses huge pages of 1 GiB, and no other node has reserved any",
    "only its own node's kernel command line was changed",
    caught_by=f"{_SITE}[pages-and-mtu]",
    verdict="accepted",
    finds="huge-pages-unreserved",
    naming=("vm:101", "pve2", "pve3"),
)
def huge_pages_unreserved(site: Site) -> None:
    _first_guest_uses_large_pages(site)


@defect(
    "the first HA guest's NIC has an MTU of 9000, and the last node's bridge one of 1500",
    "the last node was installed later, and nobody set jumbo frames on it",
    caught_by=f"{_SITE}[pages-and-mtu]",
    verdict="rejected",
    finds="bridge-mtu-too-small",
    naming=("vm:101", "vmbr0", "pve3"),
)
def bridge_mtu_too_small(site: Site) -> None:
    def jumbo(config: dict[str, str], guest: Guest) -> dict[str, str]:
        return config | {"net0": f"{config['net0']},mtu=9000"} if guest in site.ha_guests[:1] else config

    site.replace("guest_config", jumbo)
    _last_node_lacks_jumbo_frames(site)
    _first_guest_does_not_start_on_last_node(site, "netdev net0: MTU '9000' is bigger than the bridge MTU '1500'")


@defect(
    "the guests take their MTU from a bridge that has 1500 on the last node and 9000 on the others",
    "the last node was installed later, and nobody set jumbo frames on it",
    caught_by=f"{_SITE}[pages-and-mtu]",
    verdict="accepted",
    finds="bridge-mtu-differs",
    naming=("vmbr0", "pve3"),
)
def bridge_mtu_differs(site: Site) -> None:
    _last_node_lacks_jumbo_frames(site)


@defect(
    "the first HA guest's next start switches it from BIOS to UEFI",
    "somebody changed the setting months ago, and the guest has not been stopped since",
    caught_by=f"{_SITE}[pending-changes]",
    verdict="accepted",
    finds="pending-changes",
    naming=("vm:101", "bios"),
)
def change_is_pending(site: Site) -> None:
    site.replace("pending_changes", lambda changes, guest: {"bios": "ovmf"} if guest in site.ha_guests[:1] else changes)


@defect(
    "the NICs of all corosync links are plugged into one switch, as LLDP shows",
    "the second switch was ordered later, and the cables were never moved",
    caught_by=f"{_SITE}[corosync-redundancy]",
    verdict="accepted",
    finds="corosync-one-switch",
    naming=("core-1", "pve1"),
    site="two links",
)
def links_plugged_into_one_switch(site: Site) -> None:
    nics = [f"enp{link + 1}s0" for link in range(site.world.spec.links)]
    site.replace("lldp_switches", lambda switches, node: switches | dict.fromkeys(nics, "core-1"))


@defect(
    "both members of each bond of the last node are plugged into one switch, as LLDP shows",
    "after a repair, its cables were put back into neighbouring ports",
    caught_by=f"{_BONDS}[bond-switches]",
    verdict="accepted",
    finds="bond-switches",
    naming=("bond0", "pve3", "core-1"),
    site="bonds",
)
def bond_plugged_into_one_switch(site: Site) -> None:
    def plugged(switches: dict[str, str], node: Node) -> dict[str, str]:
        return switches | {
            member: f"core-{1 if node is site.last_node else number}"
            for bond in site.world.spec.bonds
            for number, member in enumerate(bond.members, 1)
        }

    site.replace("lldp_switches", plugged)


@defect(
    "corosync goes over a bond in mode balance-rr",
    "that mode needs no setting on the switch, and promised twice the bandwidth",
    caught_by=f"{_BONDS}[corosync-bond-mode]",
    verdict="accepted",
    finds="corosync-bond-mode",
    naming=("bond1", "balance-rr"),
    site="bonds",
)
def corosync_over_round_robin(site: Site) -> None:
    site.replace("bond_mode", lambda mode, bond: "balance-rr" if "corosync0" in bond.carries else mode)


@defect(
    "corosync's first link is a VLAN on the NIC of Ceph's public network",
    "the fast NIC seemed the best place for the most important traffic",
    caught_by=f"{_SITE}[corosync-dedicated]",
    verdict="accepted",
    finds="corosync-dedicated",
    naming=("Ceph", "ceph0"),
    site="ceph",
)
def corosync_beside_ceph(site: Site) -> None:
    site.replace("corosync_card", lambda card, node, link: card if link else "ceph0.50")


@defect(
    "CephFS has one metadata server",
    "it was created for ISO images, and guests' backups and snippets followed",
    caught_by="suites/readiness/test_ceph_readiness.py::test_ceph_is_ready[ceph-mds]",
    verdict="accepted",
    finds="ceph-mds",
    naming=("pve1",),
    site="ceph",
)
def no_standby_mds(site: Site) -> None:
    site.replace("metadata_servers", lambda hosts: [site.nodes[0].name])

"""A guest as seen by its node's shell: its process, and the node's ends of its network cards.

Sources: qemu-server (``/run/qemu-server/ID.pid``, cards ``tapIDiN``), pve-container (cards ``vethIDiN``), lxc-info(1),
ip(8) with -o.
"""

import re

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.terms.guest_id import GuestId

_LINK = re.compile(
    r"^\d+: (?P<name>[^:@\s]+)(?:@\S+)?: <(?P<flags>[^>]*)>(?:.*? master (?P<master>\S+))?", re.MULTILINE
)
_GUESTS_END = re.compile(r"(?:tap|veth)\d+i\d+|fwpr\d+p\d+")
"""A port of a bridge that belongs to a guest's card or to its firewall (pve-common, Network.pm)."""
_HELD = re.compile(r"^(VmRSS|VmSwap|HugetlbPages):\s+(\d+) kB$", re.MULTILINE)


def pid(node: Node, sid: str, deadline: Deadline | None = None) -> int:
    """Return the process that ends with the guest: QEMU, or the container's init. ProtocolError if it isn't running."""
    kind, vmid = GuestId.of(sid)
    if kind == "vm":
        number = node.command(deadline, "cat", f"/run/qemu-server/{vmid}.pid")
    else:  # killing the monitor would leave the container running
        number = node.command(deadline, "lxc-info", "-n", vmid, "-p", "-H")
    if not number.strip().isdigit():
        raise ProtocolError(f"node {node.name}: the process id of {sid} is {number.strip()[:60]!r}")
    return int(number)


def held_memory(node: Node, sid: str) -> int:
    """Return the bytes that a VM's process holds in RAM, in swap and in huge pages (proc_pid_status(5)).

    The API's figures are too low for a migration. Its ``mem`` is the guest's own count if it has a balloon driver, and
    ``memhost`` lacks swapped and shared pages (qemu-server 9, vmstatus; pve-common 9, CGroup.pm, get_memory_stat).
    """
    sizes = dict(_HELD.findall(node.command(None, "cat", f"/proc/{pid(node, sid)}/status")))
    if "VmRSS" not in sizes:
        raise ProtocolError(f"node {node.name} doesn't tell how much memory {sid} holds")
    return 1024 * sum(map(int, sizes.values()))


def cards(node: Node, sid: str, deadline: Deadline | None = None) -> dict[str, bool]:
    """Return whether each of the guest's network cards is up, by the name of its end on the node."""
    kind, number = GuestId.of(sid)
    own = re.compile(rf"{'tap' if kind == 'vm' else 'veth'}{number}i\d+")
    return {link["name"]: "UP" in _flags(link) for link in _read(node, deadline) if own.fullmatch(link["name"])}


def links(node: Node, deadline: Deadline | None = None) -> dict[str, bool]:
    """Return all links of the node, each with whether a card that isn't a guest's connects it to the outside."""
    return _connected(_read(node, deadline))


def unconnected(node: Node, deadline: Deadline | None = None) -> frozenset[str]:
    """Return the node's links that have no port to the outside, such as a bridge for its own guests only."""
    all_links = _read(node, deadline)
    names = frozenset(name for name, connected in _connected(all_links).items() if not connected)
    masters = {link["master"] for link in all_links}
    has_open_vswitch = "ovs-system" in masters or "ovs-netdev" in names  # its datapath in the kernel, or in user space
    if has_open_vswitch:  # its bridges show no ports here, so judge only the links that do
        return names.intersection(masters)
    return names


def _connected(cards: list[re.Match[str]]) -> dict[str, bool]:
    """Return for each link whether one of its ports has a carrier and belongs to no guest."""
    with_uplink = {
        link["master"] for link in cards if "LOWER_UP" in _flags(link) and not _GUESTS_END.fullmatch(link["name"])
    }
    return {link["name"]: link["name"] in with_uplink for link in cards}


def _read(node: Node, deadline: Deadline | None) -> list[re.Match[str]]:
    return list(_LINK.finditer(node.command(deadline, "ip", "-o", "link", "show")))


def _flags(link: re.Match[str]) -> list[str]:
    return link["flags"].split(",")

"""Delay and drop some of the UDP packets that a node sends, without touching its own qdiscs.

Filters on the egress hook of a clsact qdisc redirect the chosen packets to an ifb device of ours, which has netem. From
there they return to their interface and pass its own qdisc as usual. So the root qdisc stays, be it mq or a hand-made
tree, and the interface may be a NIC, bond, VLAN or bridge. A reboot removes everything.

Sources: tc-flower(8), tc-mirred(8), tc-netem(8).
"""

import re
from collections.abc import Sequence
from hashlib import sha256
from ipaddress import ip_address
from itertools import count

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.network.nic_load import rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.leftovers import TAG
from pytest_pveha.handles.shell import ShellLine, all_of, each_of, ignoring_errors, one_of, piped, quote
from pytest_pveha.handles.shell_reading import Reading

MODULES = ("sch_netem", "ifb", "sch_ingress", "cls_flower", "act_mirred")

FIRST_PRIORITY = 5405
"""Where the search for a free priority of filters begins. Hand-made filters usually come before, and keep their say."""

QUEUE = 10_000
"""Packets that netem may hold back. It drops any more."""

Flow = tuple[str, int]
"""An address and a UDP port that packets go to."""

Hook = tuple[str, int, bool, tuple[Flow, ...]]
"""An interface, the priority of our filters there, whether its clsact qdisc is ours, and flows of one IP version."""

_PRIORITY = re.compile(r"^filter .*?\bpref (\d+)\b", re.M)


def device(tag: str) -> str:
    """Return the name of a fault's ifb device, which may have only 15 characters."""
    return TAG + sha256(tag.encode()).hexdigest()[:8]


def missing_modules(node: Node, deadline: Deadline) -> list[str]:
    """Return the kernel modules that the node has neither loaded nor installed. Loads none."""
    readings = {name: _available(name) for name in MODULES}
    answers = node.ask_all(deadline, *readings.values())
    return [name for name, reading in readings.items() if not answers.of(reading)]


def _available(module: str) -> Reading[bool]:
    line = one_of(quote("test", "-d", f"/sys/module/{module}"), quote("modprobe", "-n", "-q", module))
    return Reading(lambda _: line, lambda node, result: result.exit_status == 0)


def hooks(node: Node, flows: Sequence[tuple[str, Flow]], deadline: Deadline) -> tuple[Hook, ...]:
    """Return a hook for each interface and IP version of these (interface, flow) pairs, with a free filter priority.

    A hook is (interface, filter priority, whether we must add the clsact qdisc, flows), and a flow is (address, port).

    Raises:
        ProtocolError: an interface has an ingress qdisc, which takes the place of clsact.
    """
    by_interface_and_version: dict[str, dict[int, list[Flow]]] = {}
    for interface, flow in flows:
        by_interface_and_version.setdefault(interface, {}).setdefault(ip_address(flow[0]).version, []).append(flow)
    result: list[Hook] = []
    for interface, versions in by_interface_and_version.items():
        qdiscs = _qdiscs(node, interface, deadline)
        if "ingress" in qdiscs:
            raise ProtocolError(
                f"{interface} of {node.name} has an ingress qdisc, beside which Linux allows no filter for outgoing "
                f"packets; move its filters to a clsact qdisc"
            )
        taken = _priorities(node, interface, deadline)
        free = (number for number in count(FIRST_PRIORITY) if number not in taken)
        result += [(interface, next(free), "clsact" not in qdiscs, tuple(group)) for group in versions.values()]
    return tuple(result)


def add(node: Node, tag: str, at: Sequence[Hook], netem: Sequence[str], deadline: Deadline) -> None:
    """Create our ifb device with these netem options, and redirect the hooks' flows to it.

    The filters come last, because one that redirects to a device that isn't ready drops the packets.
    """
    ifb = device(tag)
    lines = [
        ("ip", "link", "set", "dev", ifb, "up"),
        ("tc", "qdisc", "add", "dev", ifb, "root", "netem", "limit", str(QUEUE), *netem),
        *(("tc", "qdisc", "add", "dev", interface, "clsact") for interface in _with_our_qdisc(at)),
    ]
    # a flow is a destination's address and UDP port
    for interface, priority, _, flows in at:
        for address, port in flows:
            protocol = "ip" if ip_address(address).version == 4 else "ipv6"
            filter_place = ("dev", interface, "egress", "pref", str(priority), "protocol", protocol)
            match = ("flower", "skip_hw", "ip_proto", "udp", "dst_ip", address, "dst_port", str(port))
            lines.append(
                ("tc", "filter", "add", *filter_place, *match, "action", "mirred", "egress", "redirect", "dev", ifb)
            )
    script = each_of(
        ignoring_errors(quote("modprobe", "ifb", "numifbs=0")),  # by default the module creates two devices of its own
        quote("ip", "link", "add", "name", ifb, "type", "ifb"),
        ignoring_errors(quote("ip", "link", "set", "dev", ifb, "addrgenmode", "none")),  # so it sends nothing itself
        all_of(*(quote(*words) for words in lines)),
    )
    node.act(deadline, "sh", "-c", script)


def undo_script(tag: str, at: Sequence[Hook]) -> tuple[ShellLine, ...]:
    """Return shell lines that remove what ``add`` made. They are correct in any state.

    The device goes after the filters, because a filter drops what it can't redirect. A clsact qdisc of ours stays if
    somebody else has added filters to it meanwhile.
    """
    lines = [
        ignoring_errors(quote("tc", "filter", "del", "dev", interface, "egress", "pref", str(priority)))
        for interface, priority, _, _ in at
    ]
    for interface in _with_our_qdisc(at):
        shown = (quote("tc", "filter", "show", "dev", interface, side) for side in ("egress", "ingress"))
        in_use = (piped(line, quote("grep", "-q", "filter")) for line in shown)
        lines.append(ignoring_errors(one_of(*in_use, quote("tc", "qdisc", "del", "dev", interface, "clsact"))))
    return (*lines, ignoring_errors(quote("ip", "link", "del", "dev", device(tag))))


def devices(node: Node, deadline: Deadline) -> list[str]:
    """Return the ifb devices of all faults on the node."""
    links = rows(node, deadline, "ip", "-j", "link", "show", "type", "ifb")
    return [name for link in links if (name := str(link.get("ifname", ""))).startswith(TAG)]


def left(node: Node, tag: str, at: Sequence[Hook], deadline: Deadline) -> list[str]:
    """Describe each of the fault's filters, and its device, that is still on the node."""
    filters = [
        f"filters with priority {priority} on {interface}"
        for interface, priority, _, _ in at
        if priority in _priorities(node, interface, deadline)
    ]
    return [*filters, *(f"the device {name}" for name in devices(node, deadline) if name == device(tag))]


def counted(node: Node, tag: str, deadline: Deadline) -> tuple[int, int]:
    """Return how many packets netem has passed on, and how many it has dropped."""
    for row in rows(node, deadline, "tc", "-j", "-s", "qdisc", "show", "dev", device(tag)):
        passed = row.get("packets")
        dropped = row.get("drops")
        if row.get("kind") == "netem" and isinstance(passed, int) and isinstance(dropped, int):
            return passed, dropped
    raise ProtocolError(f"node {node.name}: {device(tag)} has no netem qdisc that counts packets")


def _with_our_qdisc(at: Sequence[Hook]) -> list[str]:
    return list(dict.fromkeys(interface for interface, _, ours, _ in at if ours))


def _qdiscs(node: Node, interface: str, deadline: Deadline) -> set[str]:
    return {str(row.get("kind")) for row in rows(node, deadline, "tc", "-j", "qdisc", "show", "dev", interface)}


def _priorities(node: Node, interface: str, deadline: Deadline) -> set[int]:
    return set(map(int, _PRIORITY.findall(node.command(deadline, "tc", "filter", "show", "dev", interface, "egress"))))

"""Corosync as a node's own tools report it: votes, links and quorum device; and whether pmxcfs accepts writes there.

Sources: corosync-quorumtool(8), corosync-qdevice-tool(8); wording recorded on PVE 9.1.9, and as corosync 3.0.0 to
3.1.10 (tools/corosync-cfgtool.c) and corosync-qdevice 3.0.4 (qdevices/qdevice-net-ipc-cmd.c) write it.
"""

import re
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.network.used_servers import one_address
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import all_of, ending_by, quote
from pytest_pveha.handles.shell_reading import Reading
from pytest_pveha.handles.wire.ssh import CommandResult
lazy from pytest_pveha.handles.cluster.cluster import Cluster, Totem

CONSENSUS = 1.2
"""Default consensus timeout in tokens, corosync.conf(5)."""

MARGIN = 4.0
"""Seconds beyond token and consensus until we see a new membership: for the join and for our polling.

Measured: 8.0 to 8.5 s with 3.65 s of token and 4.38 s of consensus.
"""

REJOIN = 4.0
"""Seconds that nodes need to rejoin after a cut, if the token timeout is short. We measured 2.2 to 4.1 s."""

DEVICE_WAIT = 30.0
"""Seconds that votequorum waits for a quorum device in a new membership (corosync-qdevice(8), sync_timeout)."""

ENOUGH = 20.0
"""Longest short cut, in seconds. A longer one wouldn't prove more."""

UNHARMED = 40.0
"""Seconds without quorum that no watchdog reacts to, with ten to spare."""

WATCHDOG_GIVES_UP = 50.0
"""Seconds without quorum after which a watchdog-mux may give up: 60 after its last feed, up to 10 s ago."""

LATE = 2.0
"""Seconds by which a node's own timer, and so the removal of its rules, may be late."""

_FIGURE = re.compile(r"^(?P<key>Nodes|Quorate|Expected votes|Total votes|Quorum|Flags):[ \t]+(?P<value>\S.*)$", re.M)
_DEVICE = re.compile(r"^\s*0(?:x0+)?\s+(?P<votes>\d+)\s.*\bQdevice\b", re.M)
_STATE = re.compile(r"^[ \t]*State:[ \t]+(?P<state>\S.*?)[ \t]*$", re.M)
_HOST = re.compile(r"^\s*QNetd host:\s+(?P<host>\S+):(?P<port>\d+)\s*$", re.M)
_OWN_ID = re.compile(r"^Local node ID (?P<id>\d+)")
_LINK = re.compile(r"^LINK ID (?P<link>\d+)")
_TIME = re.compile(r"^runtime\.config\.totem\.(?P<key>token|consensus) \(u32\) = (?P<ms>\d{1,9})$", re.M)
_PEER = re.compile(r"^\s*nodeid:?\s*(?P<id>\d+):\s*(?P<state>\S.*?)\s*$")
_UP = {
    "connected": True,
    "connected (not enabled)": False,
    "disconnected": False,
    "disconnected (not enabled)": False,
    "link enabled:1 link connected:1": True,
    "link enabled:1 link connected:0": False,
    "link enabled:0 link connected:1": False,
    "link enabled:0 link connected:0": False,
}
"""States of a link to a node: the plain words since corosync 3.1.1, the last four up to 3.0.3."""
DENIED = "Permission denied"
"""What pmxcfs answers to a write without quorum (recorded on PVE 9.1.9)."""


@dataclass(frozen=True, slots=True)
class Ring:
    """The times of a membership change in seconds, as they follow from the configuration."""

    token: float
    device: bool = False
    """Whether a quorum device votes."""
    agreement: float | None = None
    """``totem.consensus``, if configured."""

    @classmethod
    def of(cls, totem: Totem, *, device: bool = False) -> Ring:
        return cls(totem.token, device, totem.consensus)

    @property
    def consensus(self) -> float:
        """Return how long the remaining nodes wait for agreement after the loss of the token."""
        return CONSENSUS * self.token if self.agreement is None else self.agreement

    @property
    def forms(self) -> float:
        """Return the seconds within which nodes that count votes by themselves notice a cut."""
        return self.token + self.consensus + MARGIN

    @property
    def settles(self) -> float:
        """Return the seconds within which both sides notice a cut. Until then both may report that they are quorate."""
        return self.forms + (DEVICE_WAIT if self.device else 0.0)

    @property
    def gives_up(self) -> float:
        """Return the seconds after which nodes that are cut off notice it, and stop feeding their watchdogs."""
        return self.settles - MARGIN

    @property
    def rejoins(self) -> float:
        """Return the seconds from the end of a cut until the nodes find each other again.

        knet pings four times per token timeout (corosync.conf(5)), and uses a link again after the third answer.
        """
        return max(REJOIN, self.token)

    @property
    def blip(self) -> float:
        """Return the length of a cut that resets no node, because quorum returns before a watchdog reacts."""
        left = max(0.0, UNHARMED - self.consensus - self.rejoins)
        return min(ENOUGH, left)

    @property
    def undone_by(self) -> float:
        """Return the seconds after which the nodes heal a short cut by themselves, still without a reset."""
        return WATCHDOG_GIVES_UP - self.consensus - self.rejoins - LATE

    def harmless(self, seconds: float) -> bool:
        """Return whether a cut of that length is healed before a watchdog reacts."""
        return seconds <= self.undone_by


def device_votes(algorithm: str, of_nodes: int) -> int:
    """Return a quorum device's votes: one with ffsplit, and with lms one less than all nodes have together."""
    return 1 if algorithm == "ffsplit" else of_nodes - 1


def ring(cluster: Cluster, deadline: Deadline | None = None, *, device: bool = False) -> Ring:
    """Return the times of the cluster's membership, from its configuration and the number of its nodes."""
    return Ring.of(cluster.totem(deadline, len(cluster.votes(deadline))), device=device)


@dataclass(frozen=True, slots=True)
class Quorum:
    """Quorum as one node's votequorum counts it."""

    quorate: bool
    nodes: int
    expected: int
    total: int
    quorum: int
    flags: frozenset[str]
    device: int | None
    """The quorum device's votes; None if no device is listed."""


def quorum(node: Node, deadline: Deadline | None = None) -> Quorum:
    """Return what the node's own corosync counts. ProtocolError if corosync isn't running."""
    return node.ask(deadline, QUORUM)


def _quorum(node: str, result: CommandResult) -> Quorum:
    """Parse the output of ``corosync-quorumtool -s``."""
    text = result.stdout.decode(errors="replace")
    figures = {line["key"]: line["value"] for line in _FIGURE.finditer(text)}
    device = _DEVICE.search(text)
    try:
        return Quorum(
            figures["Quorate"] == "Yes",
            int(figures["Nodes"]),
            int(figures["Expected votes"]),
            int(figures["Total votes"]),
            int(figures["Quorum"].partition(" ")[0]),  # "2 Activity blocked" without quorum
            frozenset(figures.get("Flags", "").split()),
            int(device["votes"]) if device else None,
        )
    except (KeyError, ValueError) as error:
        shown = (result.stdout + result.stderr).decode(errors="replace").strip()[:200]
        raise ProtocolError(f"node {node}: `corosync-quorumtool -s` lists no votes: {shown}") from error


QUORUM: Reading[Quorum] = Reading(lambda seconds: quote("timeout", seconds, "corosync-quorumtool", "-s"), _quorum)
"""The command's exit status is 2 without quorum."""


def links(node: Node, deadline: Deadline | None = None) -> dict[int, dict[int, bool]]:
    """Return, for each corosync link by number, whether it reaches each other node (by id).

    ProtocolError if corosync isn't running, or doesn't report each node.
    """
    return node.ask(deadline, LINKS)


def _links(node: str, result: CommandResult) -> dict[int, dict[int, bool]]:
    """Parse ``corosync-cfgtool -s``: link number → id of each other node → whether the link to it is up."""
    text = result.stdout.decode(errors="replace")
    links: dict[int, dict[int, bool]] = {}
    own_id = ""
    link = -1
    for line in text.split("\n"):
        if local := _OWN_ID.match(line):
            own_id = local["id"]
        elif heading := _LINK.match(line):
            link = int(heading["link"])
            links[link] = {}
        elif (peer := _PEER.match(line)) and links:
            state = " ".join(peer["state"].split())
            if state == "localhost" or peer["id"] == own_id:
                continue
            if state not in _UP:
                raise ProtocolError(f"node {node}: corosync calls its link {link} to node {peer['id']} {state[:60]!r}")
            links[link][int(peer["id"])] = _UP[state]
        elif links and (line.startswith("\tstatus\t=") or line.startswith("\t\tnode ")):
            raise ProtocolError(
                f"node {node}: `corosync-cfgtool -s` doesn't list the nodes that link {link} reaches "
                f"({' '.join(line.split())[:60]}); corosync 3.1 does, and from 3.0.2 on with the transport knet"
            )
    if not links or result.exit_status not in (0, 1):  # older versions end with 1 if a link is down
        text += result.stderr.decode(errors="replace")
        raise ProtocolError(f"node {node}: `corosync-cfgtool -s` names no link{_output_and_hint(text)}")
    return links


LINKS: Reading[dict[int, dict[int, bool]]] = Reading(
    lambda seconds: quote("timeout", seconds, "corosync-cfgtool", "-s"), _links
)
"""Up to corosync 3.1.0 the command's exit status is 1 if a link is down."""


def _output_and_hint(text: str) -> str:
    """Return the output for a message, and the command to type on the node."""
    return f" ({' '.join(text.split())[:200] or 'no output'}); type there: systemctl status corosync"


def times(node: Node, deadline: Deadline | None = None) -> tuple[float, float]:
    """Return token and consensus in seconds that the node's corosync uses now, not its files' (cmap_keys(7))."""
    text = node.command(deadline, *ending_by(deadline), "corosync-cmapctl", "runtime.config.totem.")
    timeouts = {row["key"]: int(row["ms"]) / 1000 for row in _TIME.finditer(text)}
    if timeouts.keys() != {"token", "consensus"}:
        raise ProtocolError(
            f"node {node.name}: `corosync-cmapctl` tells no token and consensus{_output_and_hint(text)}"
        )
    return timeouts["token"], timeouts["consensus"]


def device_state(node: Node, deadline: Deadline | None = None) -> str:
    """Return the state of the quorum device: ``Connected``, ``Connecting``, ``Connect failed`` or ``Disconnected``."""
    text = node.command(deadline, *ending_by(deadline), "corosync-qdevice-tool", "-s")
    state = _STATE.search(text)
    if state is None:
        raise ProtocolError(f"node {node.name}: `corosync-qdevice-tool -s` names no state: {text.strip()[:200]}")
    return state["state"]


def device_host(node: Node, deadline: Deadline | None = None) -> tuple[str, int]:
    """Return qnetd's address and port as this node uses them; its name if that has no single address."""
    text = node.command(deadline, *ending_by(deadline), "corosync-qdevice-tool", "-s")
    host = _HOST.search(text)
    if host is None:
        raise ProtocolError(f"node {node.name}: `corosync-qdevice-tool -s` names no host: {text.strip()[:200]}")
    return one_address([node], host["host"].strip("[]"), deadline), int(host["port"])


def write_refused(node: Node, path: str, deadline: Deadline | None = None) -> str | None:
    """Return pmxcfs' message if it refuses to create a file there; None if it accepts, after removing the file again.

    ProtocolError if the attempt failed for another reason.
    """
    line = all_of(quote("touch", path), quote("rm", "-f", path))
    result = node.ssh.run(line, deadline=deadline, acts=True)
    error = result.stderr.decode(errors="replace").strip()
    if result.exit_status == 0 or error.startswith("rm:"):  # if only ``rm`` failed, the write succeeded
        return None
    if DENIED in error:
        return error
    raise ProtocolError(f"node {node.name}: `{line}` ended with status {result.exit_status}: {error[:200]}")

"""Round-trip times: by a node's own ping, and as its corosync measures its links.

ping runs in the C locale; its wording: iputils 20240905 and 20221126 (Debian 13 and 12). The stats map's keys:
cmap_keys(7); a link's latency there is the round trip in microseconds.
"""

import re
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline, Instant
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote

PING_TIMEOUT = 2
"""Seconds that ping waits for the last answer."""

_ANSWER = re.compile(r"^\d+ bytes from .*\bicmp_seq=(?P<number>\d+)\b.*\btime=(?P<time>\d+(?:\.\d+)?) ms\s*$", re.M)
_SENT = re.compile(r"^(?P<sent>\d+) packets transmitted, (?P<heard>\d+) received, .*packet loss", re.M)
_LINK = re.compile(r"^stats\.knet\.node(\d+)\.link(\d+)\.(\w+) \(\w+\) = (\d+)\s*$", re.M)


@dataclass(frozen=True, slots=True)
class Echoes:
    """The pings from one node to one machine."""

    sent: int
    times: tuple[float, ...]
    """Milliseconds of each answered ping, in the order of sending."""
    asked_at: Instant
    answered_at: Instant


@dataclass(frozen=True, slots=True)
class LinkLatency:
    """Round trips on a link in milliseconds, as the node's corosync measured them since its start."""

    average: float
    longest: float
    samples: int


def echoes(node: Node, host: str, count: int, interval: float, deadline: Deadline | None = None) -> Echoes:
    """Ping that address ``count`` times from the node. ProtocolError if ping doesn't work there."""
    words = ("env", "LC_ALL=C", "ping", "-n", "-c", str(count), "-i", f"{interval:g}", "-W", str(PING_TIMEOUT), host)
    result = node.ssh.run(quote(*words), deadline=deadline, reads=True)
    output = result.stdout.decode(errors="replace")
    sent = _SENT.search(output)
    if result.exit_status not in (0, 1) or sent is None:  # ping(8): 1 means that no answer came
        message = (output + result.stderr.decode(errors="replace")).strip()[-200:]
        raise ProtocolError(
            f"node {node.name}: `ping {host}` counts no packets (status {result.exit_status}): {message}"
        )
    # count a duplicated answer once
    times = {int(line["number"]): float(line["time"]) for line in reversed(list(_ANSWER.finditer(output)))}
    if len(times) != int(sent["heard"]):
        raise ProtocolError(
            f"node {node.name}: `ping {host}` counts {sent['heard']} answers and shows {len(times)}; can't parse its "
            f"output"
        )
    in_order = tuple(times[number] for number in sorted(times))
    return Echoes(int(sent["sent"]), in_order, result.asked_at, result.answered_at)


def link_keys(output: str) -> dict[tuple[int, int], dict[str, int]]:
    """Return the keys of each link in corosync's stats map, by the other node's id and the link's number."""
    stats: dict[tuple[int, int], dict[str, int]] = {}
    for peer, link, key, value in _LINK.findall(output):
        stats.setdefault((int(peer), int(link)), {})[key] = int(value)
    return stats


def latencies(node: Node, deadline: Deadline | None = None) -> dict[int, LinkLatency]:
    """Return the slowest link to each other node (by id), as this node's corosync measured it."""
    stats = link_keys(node.command(deadline, "corosync-cmapctl", "-m", "stats"))
    slowest: dict[int, LinkLatency] = {}
    for (peer, _), keys in sorted(stats.items()):
        if not keys.get("latency_samples") or not {"latency_ave", "latency_max"} <= keys.keys():
            continue
        link = LinkLatency(keys["latency_ave"] / 1000, keys["latency_max"] / 1000, keys["latency_samples"])
        if peer not in slowest or link.average > slowest[peer].average:
            slowest[peer] = link
    return slowest


def links_down(node: Node, deadline: Deadline | None = None) -> set[tuple[int, int]]:
    """Return the links that this node's corosync says are down, each as the other node's id and the link's number."""
    stats = link_keys(node.command(deadline, "corosync-cmapctl", "-m", "stats"))
    return {link for link, keys in stats.items() if keys.get("connected") == 0}

"""What a node's corosync counts about its links and its token, and how much delay its timeouts tolerate.

Sources: cmap_keys(7) and corosync.conf(5) of corosync 3.1; kronosnet 1.25, threads_heartbeat.c and threads_rx.c.
"""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.network.link_latency import link_keys
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ending_by

TICK: Final = 200.0
"""Milliseconds between two rounds of knet's heartbeat thread. A ping may be that late."""

TOKEN_SENDS: Final = 4.2
"""A node sends the token again after this part of the token timeout (corosync.conf(5), token_retransmit)."""

TOKEN_WARNING: Final = 0.75
"""The share of the token timeout after which corosync warns (corosync.conf(5), token_warning)."""

_TOTEM = re.compile(r"^stats\.srp\.(\w+) \(\w+\) = (\d{1,20})\s*$", re.M)
_SETTING = re.compile(r"^runtime\.config\.totem\.(?:interface\.\d+\.)?(\w+) \(u32\) = (\d{1,9})$", re.M)
_OF_LINK = ("connected", "latency_ave", "latency_samples", "rx_pong_packets", "tx_data_packets")
_OF_TOTEM = ("time_since_token_last_received", "operational_token_lost", "mcast_retx")
_TOKEN_CLOCK_WRAP = 2**32
"""Before 3.1.9, corosync keeps the token's arrival in 32 bits of milliseconds, and subtracts that from a clock with 64.
So its token wait grows by this much every 49.7 days of uptime (corosync, exec/totemsrp.c, commit 37858299). The other
counters here have 64 bits, and knet's latencies are no differences of such moments (3.1.7, exec/stats.c)."""


@dataclass(frozen=True, slots=True)
class Timeouts:
    """The timeouts that a running corosync uses, in milliseconds. Of several links the strictest count."""

    token: float
    ping_interval: float
    ping_timeout: float

    @property
    def round_trip(self) -> float:
        """Return half of the sudden rise in a link's round trip at which knet calls the link down."""
        return max(0.0, self.ping_timeout - self.ping_interval - TICK) / 2

    def tolerated(self, nodes: int) -> float:
        """Return the one-way delay, with its jitter, that a ring of so many nodes takes with a reserve of one half.

        Its links stay up, and the token goes round before anybody sends it again.
        """
        return min(self.round_trip / 2, self.token / TOKEN_SENDS / nodes / 2)


def timeouts(node: Node, deadline: Deadline | None = None) -> Timeouts:
    """Return the timeouts in force on that node. ProtocolError if its corosync doesn't use knet."""
    text = node.command(deadline, *ending_by(deadline), "corosync-cmapctl", "runtime.config.totem.")
    values: dict[str, list[int]] = {}
    for key, value in _SETTING.findall(text):
        values.setdefault(key, []).append(int(value))
    try:
        return Timeouts(min(values["token"]), max(values["knet_ping_interval"]), min(values["knet_ping_timeout"]))
    except KeyError as error:
        raise ProtocolError(f"node {node.name}: corosync has no {error.args[0]}; its transport must be knet") from None


@dataclass(frozen=True, slots=True)
class LinkStats:
    """The counters of one link to one node."""

    connected: bool
    average: int
    """Microseconds of a round trip, on average over the last ``samples`` pings."""
    samples: int
    pongs: int
    data: int
    """Packets with corosync's own messages that it sent."""

    def round_trip_since(self, before: LinkStats) -> tuple[float, float] | None:
        """Return the bounds in ms of the mean round trip since an earlier reading; None without an answered ping.

        knet reports no single round trip: ``latency_max`` is only the highest average. So this solves its formula
        ``average = (average * (samples - 1) + new) / samples`` for the new values. That formula rounds down to
        microseconds, which hides up to ``samples`` microseconds, usually 2 ms.
        """
        answered = self.pongs - before.pongs
        if answered <= 0 or not 0 < before.samples <= self.samples:
            return None
        # knet's window of samples grows up to its limit; from then on, each ping dilutes the older ones
        while_growing = min(answered, self.samples - before.samples)
        # the share of the present average that still comes from the earlier one
        old_weight = (
            before.samples / (before.samples + while_growing) * math.pow(1 - 1 / self.samples, answered - while_growing)
        )
        low = (self.average - before.average * old_weight) / (1 - old_weight)
        return max(0.0, low) / 1000, max(0.0, low + self.samples) / 1000


@dataclass(frozen=True, slots=True)
class Stats:
    """One reading of a node's counters."""

    links: Mapping[tuple[int, int], LinkStats]
    """By the other node's id and the link's number."""
    token_wait: int
    """Milliseconds since the token last came. Corosync renews this figure every 1.5 s."""
    tokens_lost: int
    retransmits: int

    def used_since(self, before: Stats) -> list[tuple[int, int]]:
        """Return (peer, link number) of the links that carried corosync's messages since a reading, or would have.

        An idle node sends only the token, to the next node. For the others, the links with the same number count.
        """
        known = sorted(self.links.keys() & before.links.keys())
        # links that have sent data since
        busy = {key for key in known if self.links[key].data > before.links[key].data}
        busy_peers = {peer for peer, _ in busy}
        busy_numbers = {number for _, number in busy}
        # a peer to which nothing was sent would have been reached over the same link numbers as the others
        standing_by = {(peer, number) for peer, number in known if peer not in busy_peers and number in busy_numbers}
        return sorted(busy | standing_by)


def stats(node: Node, deadline: Deadline | None = None) -> Stats:
    """Return the counters of that node's corosync. ProtocolError if it doesn't report them all."""
    text = node.command(deadline, *ending_by(deadline), "corosync-cmapctl", "-m", "stats")
    totem = {key: int(value) for key, value in _TOTEM.findall(text)}
    try:
        rows = {link: [keys[name] for name in _OF_LINK] for link, keys in link_keys(text).items()}
        links = {link: LinkStats(bool(connected), *counts) for link, (connected, *counts) in rows.items()}
        token_wait, tokens_lost, retransmits = (totem[name] for name in _OF_TOTEM)
        # before corosync 3.1.9, the wait grows by 2**32 ms with every 49.7 days of uptime
        return Stats(links, token_wait % _TOKEN_CLOCK_WRAP, tokens_lost, retransmits)
    except KeyError as error:
        raise ProtocolError(f"node {node.name}: `corosync-cmapctl -m stats` lacks {error.args[0]}") from None

"""ping, ssh to another node, sshd's settings, and corosync's statistics of its links.

Wording of ping: iputils 20240905 (Debian 13). Keys and types of the stats map: cmap_keys(7), corosync 3.1; a link's
latency is the round trip in microseconds (libknet.h, struct knet_link_stats).
"""

import math
from collections.abc import Iterator

from pytest_pveha.sim.servers.commands.pings import guest_with
from pytest_pveha.sim.servers.commands.registry import command, option
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.model import Node

_PATIENCE = 10.0
"""Seconds that ping waits for the last answer (ping(8), -W)."""
_SMALL = 1400
"""Bytes of a packet that passes any network."""
_FOR_GOOD = 7200.0
"""Seconds for which TCP repeats unacknowledged data (ssh(1), ServerAliveInterval being 0)."""
_TOKEN_HELD = 200.0
"""Milliseconds since a calm ring's token last came."""
_DAYS = 86400 * 5
_PINGS_A_SECOND = 1.28
"""knet pings once in a quarter of the token timeout."""


@command("ping")
def _ping(call: Invocation) -> Result:
    wanted = {name: option(call.args, name) for name in ("-c", "-i", "-W", "-s")}
    host = call.args[-1] if call.args else ""
    if not host or host.startswith("-"):
        return Result(1, err="ping: usage error: Destination address required\n")
    count = int(wanted["-c"] or 5)
    interval = float(wanted["-i"] or 1.0)
    world = call.facts.world
    paths = call.facts.world.paths
    ceph = call.facts.world.ceph
    if host in world.nodes:
        host = world.network.address(world.nodes[host])
    elif host == world.spec.qdevice_name:
        host = world.spec.qdevice_host
    if ceph is not None and (holder := ceph.network.holder(host)):
        room = world.nodes[holder].spec.room
        heard = ceph.network.echoed(call.facts.node.name, host)
    elif world.network.node_at(host) is not None or host == world.spec.qdevice_host:
        room = paths.room(host)
        heard = world.network.echoed(call.facts.node, host)
    elif guest := guest_with(call.facts, host)[0]:
        room = call.facts.node.spec.room
        heard = world.guest_answering(guest.vmid) and world.points.ask("answers_pings", True, guest)
    else:
        return Result(2, err=f"ping: {host}: Name or service not known\n")
    if world.spec.firewall and _answering(call.facts, host) not in (None, call.facts.node):
        heard = False
    rooms = call.facts.node.spec.room, room
    times = [paths.round_trip(*rooms) if heard else None for _ in range(count)]
    return _told(host, int(wanted["-s"] or 56), times, interval, float(wanted["-W"] or _PATIENCE))


@command("ssh")
def _ssh(call: Invocation) -> Result:
    """Run ssh to another node, which can only say its name or count the bytes it gets; wording of OpenSSH 10.0."""
    host = next((arg.partition("@")[2] for arg in call.args if "@" in arg), "")
    world = call.facts.world
    if call.args[-2:] != ["wc", "-c"] and call.args[-1:] != ["hostname"]:
        return Result(255, err="ssh: only hostname and wc -c are played\n")
    node = _answering(call.facts, host)
    if node is None:
        return Result(255, err=f"ssh: connect to host {host} port 22: Connection timed out\n", wait=5.0)
    if not world.points.ask("host_key_known", True, call.facts.node, node):
        return Result(255, err="Host key verification failed.\n")
    if call.args[-1] == "hostname":
        return Result(out=f"{node.name}\n")
    sent = len(call.input)
    if sent > _SMALL and not world.points.ask("large_packets_arrive", True, call.facts.node, node):
        return Result(wait=_FOR_GOOD)
    return Result(out=f"{sent}\n")


@command("sshd")
def _sshd(call: Invocation) -> Result:
    """Print some of the effective settings, as ``sshd -T`` does (sshd(8))."""
    if "-T" not in call.args:
        return Result(255, err="sshd: only -T is played\n")
    allowed = "yes" if call.facts.world.spec.ssh_forwarding else "no"
    lines = [
        "port 22",
        f"allowtcpforwarding {allowed}",
        "disableforwarding no",
        "allowstreamlocalforwarding yes",
        "permitopen any",
    ]
    return Result(out="\n".join(lines) + "\n")


def _answering(facts: NodeFacts, host: str) -> Node | None:
    """Return the node that answers at that address of a corosync link, of Ceph or of its management network."""
    world = facts.world
    network = facts.world.network
    if (node := network.node_at(host)) is not None:
        return node if network.echoed(facts.node, host) else None
    if world.ceph is not None and (holder := world.ceph.network.holder(host)):
        return world.nodes[holder] if world.ceph.network.echoed(facts.node.name, host) else None
    return next((node for node in world.nodes.values() if node.running and network.management(node) == host), None)


def _told(host: str, size: int, times: list[float | None], interval: float, patience: float) -> Result:
    lines = [f"PING {host} ({host}) {size}({size + 28}) bytes of data."]
    for number, time in enumerate(times, 1):
        if time is not None:
            lines.append(f"{size + 8} bytes from {host}: icmp_seq={number} ttl=64 time={_figure(time)} ms")
    good = [time for time in times if time is not None]
    last = times[-1]
    took = (len(times) - 1) * interval + (patience if last is None else last / 1000)
    lost = f"{100 * (len(times) - len(good)) / len(times):g}% packet loss"
    sent = f"{len(times)} packets transmitted, {len(good)} received"
    lines += ["", f"--- {host} ping statistics ---", f"{sent}, {lost}, time {(len(times) - 1) * interval * 1000:.0f}ms"]
    if good:
        mean = sum(good) / len(good)
        deviation = math.sqrt(max(0.0, sum(time * time for time in good) / len(good) - mean * mean))
        figures = "/".join(f"{figure:.3f}" for figure in (min(good), mean, max(good), deviation))
        lines.append(f"rtt min/avg/max/mdev = {figures} ms")
    else:
        lines.append("")
    return Result(0 if good else 1, "\n".join(lines) + "\n", wait=took)


def _figure(milliseconds: float) -> str:
    """Return a number as ping writes it, with three digits."""
    digits = sum(milliseconds < limit for limit in (1, 10, 100))
    return f"{milliseconds:.{digits}f}"


@command("corosync-cmapctl")
def _cmapctl(call: Invocation) -> Result:
    if not call.facts.node.corosync_up:
        return Result(1, err="Failed to initialize the cmap API. Error CS_ERR_LIBRARY\n")
    args = [arg for arg in call.args if arg != "-g"]
    if option(args, "-m") == "stats":
        rows = list(_stats(call.facts))
        args = [arg for arg in args if arg not in ("-m", "stats")]
    else:
        rows = [(f"runtime.config.totem.{key}", "u32", value) for key, value in _totem(call.facts)]
    chosen = [row for row in rows if not args or row[0].startswith(args[0])]
    if not chosen:
        return Result(1, err=f"Can't get key {args[0]}. Error CS_ERR_NOT_EXIST\n")
    return Result(out="".join(f"{key} ({kind}) = {value}\n" for key, kind, value in chosen))


def _totem(facts: NodeFacts) -> Iterator[tuple[str, int]]:
    ring = facts.world.corosync
    world = facts.world
    slow = world.points.ask("token_factor", 1, facts.node)
    yield "consensus", round(ring.consensus * 1000 * slow)
    for link in range(world.spec.links):
        yield f"interface.{link}.knet_ping_interval", int(ring.token * 1000 * slow / 4)
        yield f"interface.{link}.knet_ping_timeout", int(ring.token * 1000 * slow / 2)
    yield "token", round(ring.token * 1000 * slow)


def _stats(facts: NodeFacts) -> Iterator[tuple[str, str, int]]:
    facts.world.network.traffic.settle()
    for node in sorted(facts.world.nodes.values(), key=lambda node: node.nodeid):
        for link in range(facts.world.spec.links):
            for name, kind, value in _link(facts, node, link):
                yield f"stats.knet.node{node.nodeid}.link{link}.{name}", kind, value
    yield "stats.srp.mcast_retx", "u64", 0
    yield "stats.srp.operational_token_lost", "u64", 0
    wait = facts.world.points.ask("token_wait_ms", _TOKEN_HELD, facts.node)
    yield "stats.srp.time_since_token_last_received", "u64", round(wait)


def _link(facts: NodeFacts, other: Node, link: int) -> Iterator[tuple[str, str, int]]:
    """Return one link's statistics on this node's daemon, in the order of the map."""
    own = other is facts.node
    up = own or facts.world.corosync.calls_up(facts.node, other, link)
    paths = facts.world.paths
    rooms = (facts.node.spec.room, other.spec.room)
    mean, worst = (0, 0) if own else (round(1000 * paths.mean(*rooms)), round(1000 * paths.worst(*rooms)))
    least = 0 if own else round(1000 * (paths.way(*rooms).delay_ms + paths.way(*rooms[::-1]).delay_ms))
    traffic = facts.world.network.traffic
    mean += round(1000 * traffic.raised(facts.node, other, link))
    used = up and not any(facts.world.corosync.calls_up(facts.node, other, better) for better in range(link))
    yield "connected", "u8", int(up)
    yield "down_count", "u32", 0
    yield "enabled", "u8", 1
    yield "latency_ave", "u32", mean
    yield "latency_max", "u32", max(worst, mean)
    yield "latency_min", "u32", least
    yield "latency_samples", "u32", 0 if own else min(2048, round((_DAYS + facts.uptime()) * _PINGS_A_SECOND))
    yield "mtu", "u32", 1397
    yield "rx_pong_packets", "u64", traffic.pongs() if up and not own else 0
    yield "tx_data_packets", "u64", 20 * traffic.pongs() if used else 0
    yield "up_count", "u32", 0 if own else 1

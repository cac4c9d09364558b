"""Slow and full networks under real corosync. Only the Debian node has netem, so only its packets are delayed.

With RECORD=1 the first test writes ``recorded/netem.json``, for tests/simulated/sim/test_netem_outputs.py.
"""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import astuple, replace
from pathlib import Path
from typing import Any

import pytest
from clusters import CLOCK, TOKEN, Cluster, eventually, host_key
from debian_node import TOOLS, MixedCluster
from lab import AMPLE, Lab, needs, tool

from pytest_pveha.base.errors import HarmSeen, PreflightRefused, ProtocolError
from pytest_pveha.faults import traffic_shaping
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.saturation import FULL, Saturation, streams_in
from pytest_pveha.faults.slow_network import SlowNetwork, impairment
from pytest_pveha.handles.cluster import ring_stats
from pytest_pveha.handles.network.link_latency import echoes
from pytest_pveha.handles.network.underlying_nics import wiring
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import carried_by

pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs("corosync", "sshd", *TOOLS)]

TAG = "pveha-lab-slow"
NAMES = ("slow1", "slow2", "slow3")
GUEST = NAMES[-1]
IDS = tuple((name, number) for number, name in enumerate(NAMES, 1))
RECORDED = Path(__file__).parent / "recorded" / "netem.json"

Lines = list[dict[str, Any]]


@pytest.fixture(scope="module")
def cluster(lab: Lab, key: Path) -> Iterator[MixedCluster]:
    cluster = MixedCluster(lab, NAMES, 21, key=key)
    with lab.inside("controller"):
        cluster.start()
        yield cluster
    for machine in cluster.machines.values():
        machine.cut_power()


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """The Debian node's CPU is emulated, so its commands are slow."""
    for name in ("slow_network.READ", "saturation.READ", "safety.ring_guard.PATIENCE"):
        monkeypatch.setattr(f"pytest_pveha.faults.{name}", AMPLE)


@contextmanager
def in_force(cluster: Cluster, fault: Fault, lines: Lines) -> Iterator[Observer]:
    """Take the steps of a session, and collect the journal's lines. Afterwards the cluster is whole."""
    observer = Observer(cluster.site, lambda kind, data: lines.append({"kind": kind, **data}))
    fault.preflight(observer)
    try:
        with fault.watching(observer):
            fault.inject(observer)
            eventually(lambda: fault.took_effect(observer).verdict == "yes", AMPLE, "the fault took effect")
            assert fault.healed(observer).verdict == "no"
            yield observer
    finally:
        fault.heal(observer)
        eventually(lambda: fault.healed(observer).verdict == "yes", what="the fault is healed")
        eventually(cluster.whole, what="the cluster is whole")


def hold(observer: Observer, seconds: float) -> None:
    end = CLOCK.deadline(seconds)
    while not end.expired():
        observer.look()
        CLOCK.sleep(2)


def slow(cluster: MixedCluster, links: tuple[int, ...], delay: float, jitter: float, loss: float) -> SlowNetwork:
    """Return the fault for the guest's packets on these links, with that delay, jitter and loss."""
    node = cluster.node(GUEST)
    rings = dict(cluster.rings)
    ways = tuple((GUEST, peer, link) for peer in NAMES[:2] for link in links)
    flows = [(f"eth{link + 1}", (rings[peer][link], 5405 + link)) for _, peer, link in ways]
    hooks = ((GUEST, traffic_shaping.hooks(node, flows, CLOCK.deadline(AMPLE))),)
    return SlowNetwork(TAG, (GUEST,), ways, hooks, IDS, astuple(ring_stats.timeouts(node)), delay, jitter, loss)


def test_corosync_tolerates_the_default_and_measures_it(cluster: MixedCluster) -> None:
    """Only corosync's packets are late, by what was asked for, and no membership changes."""
    node = cluster.node(GUEST)
    guest = cluster.debian
    lines = Lines()
    timeouts = ring_stats.timeouts(node)
    assert timeouts == ring_stats.Timeouts(1000 * TOKEN, 781, 1562)
    delay, jitter, loss = impairment(timeouts.tolerated(3), None, None, 1)
    cluster.mark()
    with in_force(cluster, slow(cluster, (0,), 2 * delay, jitter, loss), lines) as observer:  # one direction for two
        commands = [
            "corosync-cmapctl runtime.config.totem.",
            "corosync-cmapctl -m stats",
            f"tc -j -s qdisc show dev {traffic_shaping.device(TAG)}",
            "tc -j qdisc show dev eth1",
            "tc filter show dev eth1 egress",
            "ip -j link show type ifb",
            "ip -j -s link show",
        ]
        outputs = {command: guest.run(*command.split()) for command in commands}
        hold(observer, 12)
        outputs["later: corosync-cmapctl -m stats"] = guest.run("corosync-cmapctl", "-m", "stats")
        assert min(echoes(node, dict(cluster.rings)["slow1"][0], 5, 0.2).times) < delay
    timed = [line for line in lines if line["kind"] == "ring" and line["node"] == GUEST and line["least"]]
    middle = sorted(line["least"] for line in timed)[len(timed) // 2]
    print(f"asked for {2 * delay} ms, seen {[(line['least'], line['token_wait']) for line in timed]}")
    assert 2 * delay - jitter - 2 < middle < 8 * delay  # the emulated CPU adds its own
    assert not any("A new membership" in cluster.log(name)[cluster.marks[name] :] for name in NAMES)
    if os.environ.get("RECORD"):
        about = f"{guest.run('tc', '-V').strip()}; {guest.run('corosync', '-v').splitlines()[0]}"
        RECORDED.write_text(json.dumps({"about": about, "delay_ms": 2 * delay, "outputs": outputs}, indent=1) + "\n")


def test_the_limit_of_the_tolerated_delay_is_tolerated(cluster: MixedCluster) -> None:
    """On all links of a node: none goes down, and no token is late."""
    tolerated = ring_stats.timeouts(cluster.node(GUEST)).tolerated(3)
    cluster.mark()
    fault = slow(cluster, (0, 1), 1.6 * tolerated, 0.4 * tolerated, 0.0)
    with in_force(cluster, replace(fault, excess="corosync alone decides here"), []) as observer:
        hold(observer, 8)
    for name in NAMES:
        log = cluster.log(name)[cluster.marks[name] :]
        assert not [words for words in ("is down", "Token has not", "A new membership") if words in log]


def test_a_shrinking_margin_ends_the_fault(cluster: MixedCluster) -> None:
    """A delay that was meant to be tolerated, and isn't, ends before any node leaves."""
    cluster.mark()
    with pytest.raises(HarmSeen) as harm, in_force(cluster, slow(cluster, (0, 1), 500.0, 0.0, 0.0), []) as observer:
        hold(observer, 10)
    assert "corosync-margin-shrank" in {finding.code for finding in carried_by(harm.value)}
    assert "Members left" not in cluster.log("slow1")[cluster.marks["slow1"] :]


def test_a_loss_alone_is_seen_by_netem(cluster: MixedCluster) -> None:
    with in_force(cluster, replace(slow(cluster, (0,), 0.0, 0.0, 30.0), excess="much loss"), []):
        assert traffic_shaping.counted(cluster.node(GUEST), TAG, CLOCK.deadline(AMPLE))[1] > 0


STACK = """
ip link add nic0 numtxqueues 4 type veth peer name far0; ip link add bond0 type bond mode active-backup
ip link set nic0 master bond0; ip link add link bond0 name bond0.50 type vlan id 50
ip link add vmbr0 type bridge; ip link set bond0.50 master vmbr0
for link in far0 bond0 bond0.50 vmbr0; do ip link set $link up; done
tc qdisc add dev nic0 root handle 5: mq
tc qdisc add dev bond0.50 root handle 1: htb default 20
tc class add dev bond0.50 parent 1: classid 1:10 htb rate 10mbit quantum 1514
tc class add dev bond0.50 parent 1: classid 1:20 htb rate 1mbit quantum 1514
tc filter add dev bond0.50 parent 1: pref 1 protocol ip u32 match ip dport 5405 0xffff flowid 1:10
tc qdisc add dev bond0 clsact
tc filter add dev bond0 egress pref 5405 protocol ip flower ip_proto tcp action pass
"""
"""A bridge on a VLAN on a bond, with mq, a hand-made tree, and a filter where ours would go."""
SHOWN = "tc qdisc show; for l in nic0 bond0 bond0.50 vmbr0; do tc class show dev $l; tc filter show dev $l; "
SHOWN += "tc filter show dev $l egress; done; ip -br link | cut -d' ' -f1"


def test_existing_qdiscs_stay(cluster: MixedCluster) -> None:
    """Delayed packets still pass the site's own classes, and the undo, even twice, leaves everything as it was."""
    node = cluster.node(GUEST)
    guest = cluster.debian
    deadline = CLOCK.deadline(4 * AMPLE)
    guest.run("sh", "-ec", STACK)
    before = guest.run("sh", "-c", SHOWN)
    targets = {"vmbr0": "192.0.2.2", "bond0.50": "192.0.2.3", "bond0": "2001:db8::2"}
    guest.run("ip", "address", "add", "192.0.2.1/24", "dev", "vmbr0")
    guest.run("ip", "address", "add", "2001:db8::1/64", "dev", "bond0", "nodad")
    for address, link in (("192.0.2.2", "vmbr0"), ("192.0.2.3", "vmbr0"), ("2001:db8::2", "bond0")):
        guest.run("ip", "neigh", "add", address, "lladdr", "02:00:00:00:00:01", "dev", link)
    hooks = traffic_shaping.hooks(node, [(link, (address, 5405)) for link, address in targets.items()], deadline)
    assert [hook[1:3] for hook in hooks] == [(5405, True), (5405, True), (5406, False)]

    traffic_shaping.add(node, TAG, hooks, ("delay", "5ms"), deadline)
    sends = "; ".join(f"echo >/dev/udp/{address}/{port}" for address in targets.values() for port in (5405, 5406))
    guest.run("bash", "-c", sends)
    eventually(
        lambda: traffic_shaping.counted(node, TAG, deadline) == (3, 0), 10, "netem has passed on the chosen packets"
    )
    assert " 2 pkt" in guest.run("tc", "-s", "class", "show", "dev", "bond0.50", "classid", "1:10")
    for _ in range(2):
        guest.run("sh", "-c", "\n".join(traffic_shaping.undo_script(TAG, hooks)))
        assert guest.run("sh", "-c", SHOWN) == before

    guest.run("tc", "qdisc", "add", "dev", "vmbr0", "ingress")
    with pytest.raises(ProtocolError, match="has an ingress qdisc"):
        traffic_shaping.hooks(node, [("vmbr0", ("192.0.2.2", 5405))], deadline)


# --- saturation -------------------------------------------------------------------------------------------------------


SENDERS = ("full1", "full2")
RECEIVER = "full3"
FAST = "rate 50mbit latency 20ms"
DEEP = "rate 10mbit latency 2s"


@pytest.fixture(scope="module")
def peers(lab: Lab, key: Path) -> Iterator[Cluster]:
    """Three nodes that can log in to each other, as the nodes of Proxmox VE can. An emulated CPU sends too slowly."""
    cluster = Cluster(lab, (*SENDERS, RECEIVER), 25, key=key)
    for machine in cluster.machines.values():
        machine.path("/etc/ssh/ssh_config").write_text("IdentityFile /etc/ssh/cluster_key\n")
        machine.path("/etc/ssh/cluster_key").write_bytes(key.read_bytes())
        machine.path("/etc/ssh/cluster_key").chmod(0o600)
        for name, other in cluster.machines.items():
            known = machine.path(f"/etc/pve/nodes/{name}/ssh_known_hosts")
            known.parent.mkdir(parents=True)
            known.write_text(f"{name} {host_key(other)}\n")
    with lab.inside("controller"):
        cluster.start()
        for machine in cluster.machines.values():  # as on Proxmox VE; the host's own may keep queues short
            machine.run("ip", "route", "change", "10.77.1.0/24", "dev", "eth1", "congctl", "cubic")
        yield cluster
    for machine in cluster.machines.values():
        machine.cut_power()


@contextmanager
def full(cluster: Cluster, link: int, nic: str, port: str, seconds: float = 40.0) -> Iterator[Saturation]:
    """Yield the fault on that link, whose NICs and switch ports have these tbf options."""
    lab = cluster.lab
    nodes = cluster.site.nodes
    ring = f"ring{link}"
    places = [(machine.namespace, f"eth{link + 1}", nic) for machine in cluster.machines.values()]
    places += [(lab.switch, lab.port(name, ring), port) for name in cluster.machines]
    for namespace, device, options in places:
        tool("tc", "qdisc", "add", "dev", device, "root", "tbf", "burst", "32kb", *options.split(), within=namespace)
    try:
        addresses = {name: machine.addresses[ring] for name, machine in cluster.machines.items()}
        streams = streams_in([addresses], nodes, nodes.each(wiring))
        ids = tuple((name, number) for number, name in enumerate(nodes.names, 1))
        timeouts = astuple(ring_stats.timeouts(nodes[RECEIVER]))
        yield Saturation(TAG, nodes.names, "migration", streams, ids, timeouts, seconds)
    finally:
        for namespace, device, _ in places:
            tool("tc", "qdisc", "del", "dev", device, "root", within=namespace)


def test_a_full_spare_link_leaves_the_margin(peers: Cluster) -> None:
    lines = Lines()
    with full(peers, 1, FAST, FAST) as fault, in_force(peers, fault, lines) as observer:
        hold(observer, 10)
    (load,) = [line for line in lines if line["kind"] == "nic.load"]
    print(load)
    assert (load["node"], tuple(load["senders"]), load["speed"]) == (RECEIVER, SENDERS, 50)
    assert FULL <= 2 * load["sent"] <= 102
    assert {line["link"] for line in lines if line["kind"] == "ring"} - {None} == {0}


def test_a_link_that_was_not_filled_proves_nothing(peers: Cluster) -> None:
    with (
        full(peers, 1, FAST, "rate 10mbit latency 20ms") as fault,
        pytest.raises(PreflightRefused, match="of 50 Mbit/s over eth2"),
        in_force(peers, fault, []) as observer,
    ):
        hold(observer, 3)


def test_the_load_ends_when_corosync_queues_behind_it(peers: Cluster) -> None:
    """The switch has deep buffers, and corosync shares them. All ports are as fast as the NICs, so one sender alone
    would fill none."""
    peers.mark()
    with (
        full(peers, 0, "rate 10mbit latency 20ms", DEEP) as fault,
        pytest.raises(HarmSeen) as harm,
        in_force(peers, fault, []) as observer,
    ):
        hold(observer, 25)
    print(harm.value)
    assert "Members left" not in peers.log(RECEIVER)[peers.marks[RECEIVER] :]


def test_the_load_ends_by_itself(peers: Cluster) -> None:
    """Nobody heals it, and no process of it stays on either side."""
    with full(peers, 1, FAST, FAST, seconds=4) as fault:
        fault.inject(peers.observer)
        assert fault.healed(peers.observer).verdict == "no"
        assert eventually(lambda: fault.healed(peers.observer).verdict == "yes", 15) > 2
        eventually(lambda: not peers.machines[RECEIVER].run("pgrep", "-x", "wc", check=False), 10)

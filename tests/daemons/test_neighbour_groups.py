"""Copies reach each other only through their programs, and give way to production. The kernel is real."""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from bridge_node import NODE, PlayedNode
from clusters import CLOCK, eventually
from lab import AMPLE, needs, tool

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.backup import neighbour
from pytest_pveha.handles.backup.closed_network import ClosedBridges
from pytest_pveha.handles.backup.isolation import isolated

pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs("busybox")]

SHOP = "10.5.0.5"
DATABASE = "10.5.0.6"
"""Each program probes its copy from the other address of the same /30, and so from the peer's."""
REFUSED = "ConnectionRefusedError"
SILENT = "TimeoutError"
BULK = 8_000_000

ECHO = """
import socket, threading
def echo(client):
    try:
        while data := client.recv(1 << 16):
            client.sendall(data)
    except OSError:
        pass
def datagrams():
    while True:
        udp.sendto(*udp.recvfrom(1 << 16))
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.bind(("::", 5432))
threading.Thread(target=datagrams).start()
server = socket.create_server(("::", 5432), family=socket.AF_INET6, dualstack_ipv6=True)
print("ready", flush=True)
while True:
    threading.Thread(target=echo, args=server.accept()[:1]).start()
"""
CALL = """
import os, socket, sys, threading
protocol, address, (port, size, own_port, times) = sys.argv[1], sys.argv[2], map(int, sys.argv[3:])
kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
client = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
client.settimeout(4)
client.bind(("", own_port))
def send(data):
    while data:  # each part has its own timeout
        data = data[client.send(data[: 1 << 20]) :]
try:
    client.connect((address, port))
    for _ in range(times):
        sent, received = os.urandom(size), bytearray()
        threading.Thread(target=send, args=(memoryview(sent),), daemon=True).start()
        while len(received) < size and (data := client.recv(1 << 20)):
            received += data
        assert received == sent
    print("echoed")
except OSError as error:
    print(type(error).__name__)
"""
QEMU = """
import fcntl, os, select, struct, sys
def tap(name, offloads):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, 0x400454CA, struct.pack("16sH22x", name.encode(), 0x5002))  # a tap with virtio's header
    fcntl.ioctl(device, 0x400454D0, offloads)
    return device
def retagged(frame, old, new):
    if frame[22 : 22 + len(old)] != old:
        return b""
    flags, kind, _, size, start, offset = struct.unpack_from("=BBHHHH", frame)
    start += (len(new) - len(old)) * (flags & 1)
    return struct.pack("=BBHHHH", flags & 1, kind, 0, size, start, offset) + frame[10:22] + new + frame[22 + len(old) :]
vlan, offloads = int(sys.argv[3]), int(sys.argv[4])
outer, inner = tap(sys.argv[1], offloads), tap(sys.argv[2], offloads)
tag = struct.pack("!HH", 0x8100, vlan) if vlan else b""
print("ready", flush=True)
while True:
    for device in select.select([outer, inner], [], [])[0]:
        other, old, new = (inner, tag, b"") if device == outer else (outer, b"", tag)
        try:
            os.write(other, retagged(os.read(device, 1 << 17), old, new))
        except OSError:
            pass
"""
"""Joins a tap on the node to one in the copy, as QEMU and a virtio NIC do. It can tag the copy's frames."""
CHECKSUMS_AND_SEGMENTS = 0x07


class Copy:
    """A copy with its own bridges and its own program. ``addresses`` has one entry for each NIC."""

    def __init__(self, node: PlayedNode, number: int, *addresses: str, kind: str = "ct", told: str = "") -> None:
        self._node = node
        self.number = number
        self._addresses = addresses
        self.space = node.namespace()
        self.bridges = [f"pveha00{number}n{index}" for index in range(len(addresses))]
        self.ports = [f"{'veth' if kind == 'ct' else 'tap'}{number}i{index}" for index in range(len(addresses))]
        self.network = ClosedBridges("pve1", {name: name for name in self.bridges}, frozenset({f"{kind}:{number}"}))
        for bridge in self.bridges:
            node.add_bridge(bridge)
        before = self._processes()
        neighbour.start(node.node, self.network, dict.fromkeys(self.ports, ""), [told], CLOCK.deadline(AMPLE))
        (self.program,) = self._processes() - before

    def _processes(self) -> set[int]:
        return set(map(int, tool("ip", "netns", "pids", self._node.space).split()))

    def boot(self, gateway: str = "", vlan: int = 0, offloads: int = CHECKSUMS_AND_SEGMENTS) -> Copy:
        node = self._node
        for index, (port, bridge, address) in enumerate(zip(self.ports, self.bridges, self._addresses, strict=True)):
            inner = f"in{self.number}i{index}"
            if port.startswith("veth"):
                node.ip(node.space, f"link add name {port} type veth peer name {inner}")
            else:
                self._wait_for(node.space, QEMU, port, inner, str(vlan), str(offloads))
            node.ip(node.space, f"link set {inner} netns {self.space} name eth{index}")
            node.ip(node.space, f"link set {port} master {bridge} up")
            node.ip(self.space, f"link set eth{index} up")
            if address:
                self.ip(f"addr add {address} dev eth{index}" + " nodad" * (":" in address))
        if gateway:
            self.ip(f"route add default via {gateway} dev eth0")
        eventually(self._is_heard)
        return self

    def _is_heard(self) -> bool:
        sockets = tool("cat", "/proc/net/packet", within=self._node.space).splitlines()[1:]
        indexes = tool("cat", *(f"/sys/class/net/{port}/ifindex" for port in self.ports), within=self._node.space)
        return set(indexes.split()) <= {line.split()[4] for line in sockets}

    def _wait_for(self, space: str, program: str, *words: str) -> None:
        output = self._node.spawn(space, sys.executable, "-c", program, *words).stdout
        assert output is not None
        assert output.readline() == "ready\n"

    def ip(self, commands: str) -> None:
        self._node.ip(self.space, commands)

    def serve(self) -> Copy:
        self._wait_for(self.space, ECHO)
        return self

    def unplug(self) -> None:
        self._node.ip(self._node.space, f"link del {self.ports[0]}")
        eventually(lambda: not self.heard().addresses)

    def connect(self, peers: dict[str, Copy]) -> None:
        networks = {address: peer.network for address, peer in peers.items()}
        neighbour.connect(self._node.node, self.network, networks, CLOCK.deadline(AMPLE))

    def call(
        self, address: str, protocol: str = "tcp", *, port: int = 5432, size: int = 9, own_port: int = 0, times: int = 1
    ) -> str:
        words = map(str, (protocol, address, port, size, own_port, times))
        return tool(sys.executable, "-c", CALL, *words, within=self.space).strip()

    def heard(self, *wanted: int) -> neighbour.Heard:
        return neighbour.heard(self._node.node, self.network, wanted or [5432], CLOCK.deadline(AMPLE))

    def counter(self, name: str) -> int:
        return int(tool("cat", f"/sys/class/net/eth0/statistics/{name}", within=self.space))


@pytest.fixture
def node(tmp_path: Path) -> Iterator[PlayedNode]:
    with ExitStack() as stack:
        yield PlayedNode(stack, tmp_path)


def pair(node: PlayedNode) -> tuple[Copy, Copy]:
    return Copy(node, 9000, f"{SHOP}/24").boot().serve(), Copy(node, 9001, f"{DATABASE}/24").boot().serve()


def test_a_copy_reaches_a_peer_only_while_it_is_connected_and_only_in_that_direction(node: PlayedNode) -> None:
    shop, database = pair(node)
    assert [shop.call(DATABASE), shop.call(DATABASE, "udp")] == [REFUSED] * 2
    shop.connect({DATABASE: database})
    assert [shop.call(DATABASE), shop.call(DATABASE, "udp")] == ["echoed"] * 2
    tool("busybox", "ping", "-c", "1", "-W", "4", DATABASE, within=shop.space)
    assert [shop.call(DATABASE, port=81), shop.call(DATABASE, "udp", port=81)] == [REFUSED] * 2
    assert database.heard().asked == {}
    assert [database.call(SHOP), database.call(SHOP, "udp")] == [REFUSED] * 2
    assert "0 packets received" in tool(
        "busybox", "ping", "-c", "1", "-W", "1", SHOP, within=database.space, check=False
    )
    database.connect({SHOP: shop})
    assert [database.call(SHOP), shop.call(DATABASE)] == ["echoed"] * 2
    shop.connect({})
    assert [database.call(SHOP), shop.call(DATABASE)] == ["echoed", REFUSED]


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("kinds", "vlans", "offloads"),
    [
        (("ct", "ct"), (0, 0), CHECKSUMS_AND_SEGMENTS),
        (("ct", "vm"), (0, 20), CHECKSUMS_AND_SEGMENTS),
        (("vm", "vm"), (10, 20), CHECKSUMS_AND_SEGMENTS),
        (("ct", "vm"), (0, 20), 0),
    ],
    ids=["containers", "into a VLAN", "between VLANs", "NIC without offloads"],
)
def test_bulk_data_passes_between_subnets(
    node: PlayedNode, version: int, kinds: tuple[str, str], vlans: tuple[int, int], offloads: int
) -> None:
    form, prefix = ("10.{}.0.{}", 24) if version == 4 else ("2001:db8:{}::{}", 64)
    own = form.format(5, 7)
    gateway = form.format(5, 1)
    address = form.format(6, 7)
    shop = Copy(node, 9000, f"{own}/{prefix}", kind=kinds[0]).boot(gateway, vlans[0])
    database = (
        Copy(node, 9001, f"{address}/{prefix}", kind=kinds[1]).boot(form.format(6, 1), vlans[1], offloads).serve()
    )
    shop.connect({address: database})
    assert shop.call(address, size=BULK) == "echoed"
    assert shop.counter("tx_bytes") / shop.counter("tx_packets") > 1514, "no frame was left to its NIC to cut"
    assert shop.call(address, "udp", size=8000) == "echoed", "fragments"
    assert shop.heard().asked[address].via == gateway


def test_a_packet_doesnt_wait_for_the_programs_next_tick(node: PlayedNode) -> None:
    shop, database = pair(node)
    shop.connect({DATABASE: database})
    began = CLOCK.now().mono
    assert shop.call(DATABASE, times=500) == "echoed"
    assert (CLOCK.now().mono - began) / 1e9 < 500 * 0.025


def test_a_packet_goes_to_the_nic_that_has_its_address(node: PlayedNode) -> None:
    shop = Copy(node, 9000, "10.9.0.5/24", f"{SHOP}/24").boot()
    database = Copy(node, 9001, "10.8.0.6/24", f"{DATABASE}/24").boot().serve()
    tool(
        "nft", "add table inet own; add chain inet own in { type filter hook input priority 0; }", within=database.space
    )
    tool("nft", "add rule inet own in iifname eth0 drop", within=database.space)
    assert database.heard().ports <= {5432}
    shop.connect({DATABASE: database})
    assert shop.call(DATABASE, size=100_000) == "echoed"


def test_probes_from_a_peers_address_stay_apart_from_the_peers_connections(node: PlayedNode) -> None:
    shop, database = pair(node)
    shop.connect({DATABASE: database})
    assert shop.call(DATABASE, own_port=61999) == "echoed"
    eventually(lambda: shop.heard(5432, 81).ports == database.heard(5432, 81).ports == {5432})
    assert shop.call(DATABASE) == "echoed"
    assert (shop.heard().asked[DATABASE].tries, database.heard().asked) == (2, {})


def test_requests_are_counted_without_time_logs_and_broadcasts(node: PlayedNode) -> None:
    shop = Copy(node, 9000, f"{SHOP}/24", told=DATABASE).boot("10.5.0.254")
    database = Copy(node, 9001, f"{DATABASE}/24").boot().serve()
    for port in (123, 162, 514):
        assert shop.call("10.5.0.20", "udp", port=port) == REFUSED
    tool("busybox", "arping", "-c", "1", "-I", "eth0", "10.5.0.21", within=shop.space)
    shop.ip("route add 224.0.0.0/4 dev eth0")
    assert shop.call("224.0.0.251", "udp") == SILENT
    assert [shop.call("203.0.113.1", "udp", port=53), shop.call(DATABASE)] == [REFUSED] * 2
    CLOCK.sleep(1)
    shop.connect({DATABASE: database})
    shop.call(DATABASE)
    pause = shop.heard().asked[DATABASE].pause
    CLOCK.sleep(pause + 0.5)
    shop.call(DATABASE)
    assert pause > 1
    expected = {"203.0.113.1": neighbour.Request(1, 0, "10.5.0.254"), DATABASE: neighbour.Request(3, pause, "")}
    assert shop.heard().asked == expected


def test_the_router_and_name_server_of_our_lease_are_no_machines_of_production(node: PlayedNode) -> None:
    shop = Copy(node, 9000, "", told=SHOP).boot()
    tool("busybox", "udhcpc", "-i", "eth0", "-nqf", "-t", "3", "-T", "1", "-s", "/bin/true", within=shop.space)
    shop.ip(f"addr add {SHOP}/24 dev eth0; route add default via 10.5.0.1")
    assert [shop.call("10.5.0.1", "udp", port=53), shop.call("10.5.7.7")] == [REFUSED] * 2
    assert shop.heard().asked == {"10.5.7.7": neighbour.Request(1, 0, "")}


def test_a_connection_waits_for_a_peer_that_boots_and_lasts_through_restarts(node: PlayedNode) -> None:
    shop = Copy(node, 9000, f"{SHOP}/24").boot()
    database = Copy(node, 9001, f"{DATABASE}/24")
    shop.connect({DATABASE: database})
    assert shop.call(DATABASE) == SILENT
    database.boot().serve()
    assert shop.call(DATABASE, "udp") == "echoed"
    eventually(lambda: database.heard().ports == {5432})
    for copy in (database, shop):
        copy.unplug()
        assert not copy.heard().ports
        copy.boot()
        assert shop.call(DATABASE) == "echoed"


@pytest.mark.parametrize("killed", [0, 1], ids=["the caller's", "the peer's"])
def test_nothing_reaches_the_node_or_production_even_after_a_program_was_killed(node: PlayedNode, killed: int) -> None:
    def received() -> list[str]:
        links = [f"/sys/class/net/{name}/statistics/rx_packets" for name in ("vmbr0", *shop.bridges, *database.bridges)]
        other = tool("cat", "/sys/class/net/eth0/statistics/rx_packets", within=node.other)
        return [other, tool("cat", *links, within=node.space), tool("ip", "neigh", within=node.space)]

    for space in (node.space, node.other):
        tool("sysctl", "-w", "net.ipv6.conf.all.disable_ipv6=1", within=space)
    node.ip(node.space, "link set vmbr0 type bridge mcast_snooping 0")
    copies = shop, database = [Copy(node, 9000 + n, f"192.0.2.{102 + n}/24").boot().serve() for n in range(2)]
    CLOCK.sleep(2)  # the node's own bridge has announced itself by then
    before = received()
    shop.connect({"192.0.2.103": database, "192.0.2.53": database})
    assert shop.call("192.0.2.103", size=BULK) == "echoed"
    assert [shop.call(NODE), shop.call("192.0.2.53", "udp")] == [REFUSED, SILENT]
    os.kill(copies[killed].program, signal.SIGKILL)
    assert shop.call("192.0.2.103") == [SILENT, REFUSED][killed]
    assert copies[killed].call(NODE, "udp") != "echoed"
    assert received() == before
    assert copies[1 - killed].heard().addresses
    with pytest.raises(ProtocolError):
        copies[killed].connect({})


def test_another_users_socket_gets_no_packet_and_can_send_none(node: PlayedNode) -> None:
    stranger = """
import os, socket, sys
os.setuid(65534)
own, caller = (socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in range(2))
own.bind("\\0pveha009001n0-packets"), own.listen()
caller.connect("\\0pveha009000n0-packets")
print(caller.recv(99), flush=True)
print(own.accept()[0].recv(99), flush=True)
"""
    shop = Copy(node, 9000, f"{SHOP}/24").boot()
    output = node.spawn(node.space, sys.executable, "-c", stranger).stdout
    assert output is not None
    assert output.readline() == "b''\n"
    peers = {DATABASE: ClosedBridges("pve1", {"vmbr0": "pveha009001n0"})}
    neighbour.connect(node.node, shop.network, peers, CLOCK.deadline(AMPLE))
    assert (shop.call(DATABASE), output.readline()) == (REFUSED, "b''\n")


def arrive(node: PlayedNode, name: str, settings: str) -> None:
    (node.folder / "etc/pve/local" / name).write_text(settings)


def stopped(node: PlayedNode) -> str:
    path = node.folder / "stopped"
    return path.read_text() if path.exists() else ""


def test_a_copy_gives_way_when_the_nodes_memory_runs_short(node: PlayedNode) -> None:
    kill = node.folder / "cgroup/lxc/9000/cgroup.kill"
    kill.parent.mkdir(parents=True)
    shop = Copy(node, 9000, f"{SHOP}/24").boot()
    node.set_available(1100)
    CLOCK.sleep(1)
    assert (shop.heard().gave_way, kill.exists()) == (False, False)
    node.set_available(1000)
    eventually(lambda: stopped(node) == "pct stop 9000\n", within=20)
    assert (shop.heard().gave_way, kill.read_text()) == (True, "1")


def test_a_guest_with_the_copys_number_on_another_bridge_is_left_alone(node: PlayedNode) -> None:
    shop = Copy(node, 9000, f"{SHOP}/24")
    node.ip(node.space, "link add name veth9000i0 master vmbr0 type veth peer name theirs")
    node.set_available(10)
    CLOCK.sleep(1.5)
    assert (shop.heard().gave_way, stopped(node)) == (False, "")


def test_a_copy_gives_way_to_production_that_arrives_and_wouldnt_fit(node: PlayedNode) -> None:
    arrive(node, "qemu-server/100.conf", "memory: 99000\n")
    node.set_available(8192)
    shop = Copy(node, 9000, f"{SHOP}/24", kind="vm").boot()
    arrive(node, "qemu-server/9001.conf", f"#{isolated({}, 'pveha-1')['description']}\nmemory: 99000\n")
    arrive(node, "qemu-server/9002.conf", "lock: create\nmemory: 99000\n")
    (migrated := node.folder / "cgroup/qemu.slice/101.scope").mkdir(parents=True)
    (migrated / "memory.current").write_text(f"{32 << 30}\n")
    arrive(node, "qemu-server/101.conf", "memory: 32768\n")
    arrive(node, "qemu-server/102.conf", "memory: current=4096\n\n[before]\nmemory: 99000\n")
    CLOCK.sleep(1.5)
    assert (shop.heard().gave_way, stopped(node)) == (False, "")
    arrive(node, "lxc/103.conf", "memory: 4096\n")
    eventually(lambda: stopped(node).startswith("qm stop 9000\n"), within=20)
    assert shop.heard().gave_way

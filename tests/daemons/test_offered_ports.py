"""The program that tries a production guest's ports, on a real kernel. Namespaces are the node, a VM and their router.

The VM's network is 10.5.0.0/24, in which the node has no address.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from bridge_node import PlayedNode
from clusters import CLOCK, eventually
from lab import AMPLE, needs, tool

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.network import offered_ports
from pytest_pveha.handles.network.offered_ports import PortTries, Report
from pytest_pveha.handles.nodes import leftovers

pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs("nft")]

PORT = "tap101i0"
SECOND_PORT = "tap101i1"
VM = "10.5.0.7"
ROUTER = "10.5.0.1"
LISTEN = """
import select, socket, sys
places = [word.rpartition(":") for word in sys.argv[1:]]
servers = [socket.create_server((address, int(port))) for address, _, port in places]
print("listening", flush=True)
select.select(servers, [], [], 300)
"""
"""Ends at its first connection."""
SEND = "import socket, sys; socket.socket(type=socket.SOCK_DGRAM).sendto(b'?', (sys.argv[1], 9))"
OURS = """
table netdev counted { chain seen { type filter hook ingress device eth0 priority 0
    ether saddr 02:74:c0:00:00:08 counter; ether daddr 02:74:c0:00:00:08 counter
    arp daddr ip 192.0.0.8 counter; ip protocol { tcp, icmp } counter
}; }
"""
"""Counts what another machine gets of our frames, and of their replies."""
TRUNK = """
import socket
port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
port.setsockopt(263, 8, 1)
port.bind(("eth0", 3))
own, mac, tag = socket.inet_aton("10.20.0.7"), b"\\2" + bytes(4) + b"\\7", b"\\x81\\0\\0\\x14"
arp = b"\\x08\\6\\0\\1\\x08\\0\\6\\4\\0"
port.send(b"\\xff" * 6 + mac + tag + arp + b"\\1" + mac + own + bytes(6) + socket.inet_aton("10.20.0.1"))
while True:
    frame, auxiliary, _, _ = port.recvmsg(128, 64)
    head = frame[6:12] + mac + tag
    if auxiliary[0][2][16] != 20:
        continue
    if frame[12:14] == b"\\x08\\6" and frame[38:42] == own:
        port.send(head + arp + b"\\2" + mac + own + frame[22:32])
    elif frame[12:14] == b"\\x08\\0" and frame[36:38] == b"\\0\\x19" and frame[47] == 2:
        acknowledged = (int.from_bytes(frame[38:42]) + 1).to_bytes(4)
        tcp = frame[36:38] + frame[34:36] + bytes(4) + acknowledged + b"\\x50\\x12" + bytes(6)
        port.send(head + frame[12:26] + own + frame[26:30] + tcp)
"""
"""Plays a machine in VLAN 20 that accepts on port 25. Not every kernel has the module 8021q."""


class Production(PlayedNode):
    """A node with one running VM. ``other`` is its router."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        super().__init__(stack, folder)
        stack.callback(self.kill_programs)
        (folder / "bin" / "systemctl").symlink_to("/bin/true")
        self.vm = self.namespace()
        self.tries = PortTries(self.node, "pveha-ports-test")
        self.nics = [PORT]
        self.ip(self.space, f"link add name {PORT} up master vmbr0 type veth peer name eth0 netns {self.vm}")
        self.ip(self.other, f"addr add {ROUTER}/24 dev eth0")
        self.ip(self.vm, "link set lo up; link set eth0 up")
        tool("nft", OURS, within=self.other)

    def boot(self, address: str = VM) -> None:
        self.ip(self.vm, f"addr add {address}/24 dev eth0; route add default via {ROUTER} dev eth0 onlink")

    def listen(self, *places: int | str, space: str = "") -> subprocess.Popen[str]:
        server = self.spawn(space or self.vm, sys.executable, "-c", LISTEN, *map(str, places))
        assert server.stdout is not None
        assert server.stdout.readline() == "listening\n"
        return server

    def send(self, space: str, address: str) -> None:
        tool(sys.executable, "-c", SEND, address, within=space)

    def firewall(self, rules: str, hook: str = "filter hook input") -> None:
        name = hook.split()[-1]
        tool("nft", f"table ip own {{ chain {name} {{ type {hook} priority 0; {rules}; }}; }}", within=self.vm)

    def search(self, *told: str) -> None:
        self.tries.search(self.nics, told, CLOCK.deadline(AMPLE))

    def report(self) -> Report:
        return self.tries.report(CLOCK.deadline(AMPLE))

    def result(self) -> set[tuple[str, int]]:
        while not (report := self.report()).is_done:
            CLOCK.sleep(2)
        return set(report.sockets)

    def programs(self) -> list[int]:
        """Return the processes in the node's namespace, which only our test has started."""
        return list(map(int, tool("ip", "netns", "pids", self.space).split()))

    def kill_programs(self) -> None:
        for pid in self.programs():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def leaked(self, space: str = "") -> bool:
        counters = tool("nft", "list", "table", "netdev", "counted", within=space or self.other)
        return counters.count("counter packets 0 ") < counters.count("counter packets")

    def received(self) -> int:
        return int(tool("cat", "/sys/class/net/eth0/statistics/rx_packets", within=self.vm))


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Production]:
    """All but one test search only the first ports, which takes a second."""
    monkeypatch.setattr(offered_ports, "ALL_PORTS", range(1, 1025))
    monkeypatch.setattr(offered_ports, "LISTENS", 3.0)
    with ExitStack() as stack:
        yield Production(stack, tmp_path)


def test_all_ports_take_about_a_minute_and_nobody_else_notices(
    site: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.undo()
    site.boot()
    server = site.listen(1, 443, 50000, 65535, "127.0.0.1:5432")
    began = CLOCK.now().mono
    site.search(VM)
    CLOCK.sleep(66)
    assert site.result() == {(VM, port) for port in (1, 443, 50000, 65535)}
    seconds = (CLOCK.now().mono - began) / 1e9
    assert seconds < 100
    assert 65535 < site.received() < 1250 * seconds
    assert (site.leaked(), server.poll()) == (False, None)
    cached = {line.split()[0] for line in tool("ip", "-4", "neigh", within=site.vm).splitlines()}
    assert cached <= {ROUTER, "192.0.0.8"}
    router_mac = tool("cat", "/sys/class/net/eth0/address", within=site.other).strip()
    assert router_mac in tool("ip", "neigh", "show", ROUTER, within=site.vm)
    assert "192.0.0.8" not in tool("ip", "neigh", within=site.other) + tool("ip", "neigh", within=site.space)


@pytest.mark.parametrize("sign", ["its ARP request", "its traffic", "another's broadcast", "the node's subnet"])
def test_an_address_is_found_that_nobody_has_told(site: Production, sign: str) -> None:
    address = "192.0.2.107" if sign == "the node's subnet" else VM
    site.boot(address)
    site.listen(22)
    if sign == "its traffic":
        site.send(site.vm, ROUTER)  # now it needs no ARP for a while
    site.search()
    if sign == "another's broadcast":
        site.send(site.other, "10.5.0.99")
    elif sign != "the node's subnet":
        site.send(site.vm, ROUTER)
    assert site.result() == {(address, 22)}
    assert site.report().untagged == {PORT: address}


def test_a_silent_guest_in_a_silent_network_ends_the_search_without_a_port(site: Production) -> None:
    site.boot()
    site.listen(22)
    site.search()
    assert (site.result(), site.report().addresses) == (set(), ())


def test_each_address_of_each_nic_has_its_own_ports(site: Production) -> None:
    site.boot()
    site.ip(site.space, f"link add name {SECOND_PORT} up master vmbr0 type veth peer name eth1 netns {site.vm}")
    site.ip(site.vm, "link set eth1 up; addr add 10.6.0.7/24 dev eth1; addr add 10.5.0.8/24 dev eth0")
    site.nics.append(SECOND_PORT)
    site.listen("10.5.0.8:443", "10.6.0.7:873")
    site.search(VM)
    site.send(site.vm, "10.6.0.1")
    assert site.result() == {("10.5.0.8", 443), ("10.6.0.7", 873)}
    assert (site.report().untagged[SECOND_PORT], site.leaked()) == ("10.6.0.7", False)


def test_an_address_in_a_vlan_of_the_guest_is_asked_with_its_tag(site: Production) -> None:
    site.search()
    site.spawn(site.vm, sys.executable, "-c", TRUNK)
    assert (site.result(), site.report().untagged, site.leaked()) == ({("10.20.0.7", 25)}, {}, False)


def test_a_firewall_that_drops_costs_no_time_and_its_limit_isnt_reached(site: Production) -> None:
    site.boot()
    site.listen(22, 443, 873)
    site.firewall("tcp dport 22 limit rate 1/minute burst 5 packets accept; tcp dport != 443 drop")
    began = CLOCK.now().mono
    site.search(VM)
    assert site.result() == {(VM, 22), (VM, 443)}
    assert (CLOCK.now().mono - began) / 1e9 < 15


def test_a_guest_that_hangs_during_the_search_hides_no_port(site: Production, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(offered_ports, "ALL_PORTS", range(1, 4001))
    site.boot()
    site.listen(*range(1000, 4001, 500))
    site.search(VM)
    CLOCK.sleep(0.5)
    hang = "table netdev hangs { chain every { type filter hook ingress device eth0 priority 0; drop; }; }"
    tool("nft", hang, within=site.vm)
    CLOCK.sleep(3)
    tool("nft", "delete table netdev hangs", within=site.vm)
    assert site.result() == {(VM, port) for port in range(1000, 4001, 500)}


def test_a_port_that_closes_again_isnt_offered(site: Production) -> None:
    site.boot()
    site.listen(22)
    transfer = site.listen(20)
    site.search(VM)
    eventually(lambda: 20 in site.report().ports)
    transfer.kill()
    assert site.result() == {(VM, 22)}


def test_an_address_that_accepts_on_every_port_shows_none(site: Production) -> None:
    site.boot()
    site.listen(22)
    site.firewall("tcp dport 1-65535 redirect to :22", "nat hook prerouting")
    site.search(VM)
    assert site.result() == set()


@pytest.mark.parametrize("masquerades", [False, True])
def test_an_appliance_offers_neither_its_forwards_nor_the_addresses_it_answers_for(
    site: Production, masquerades: bool
) -> None:
    site.boot()
    server = site.namespace()
    site.ip(site.space, "link add name lan up type bridge")
    site.ip(site.space, f"link add name {SECOND_PORT} up master lan type veth peer name eth1 netns {site.vm}")
    site.ip(site.space, f"link add name tap102i0 up master lan type veth peer name eth0 netns {server}")
    site.ip(site.vm, "link set eth1 up; addr add 10.6.0.1/24 dev eth1; route add 10.5.0.80/32 via 10.6.0.80")
    site.ip(server, "link set eth0 up; addr add 10.6.0.80/24 dev eth0; addr add 10.5.0.80/32 dev eth0")
    site.ip(server, "route add default via 10.6.0.1")
    tool("sysctl", "-w", "net.ipv4.ip_forward=1", "net.ipv4.conf.eth0.proxy_arp=1", within=site.vm)
    tool("nft", OURS, within=server)
    site.listen(80, space=server)
    site.nics.append(SECOND_PORT)
    site.listen(443)
    site.firewall("tcp dport 80 dnat to 10.6.0.80", "nat hook prerouting")
    if masquerades:
        site.firewall("masquerade", "nat hook postrouting")
    site.search(VM, "10.5.0.80")
    assert {port for _, port in site.result()} == {443}
    assert (site.leaked(), site.leaked(server)) == (False, False)


def test_after_a_restart_the_same_ports_are_awaited_also_at_a_new_address(site: Production) -> None:
    site.tries.watch(site.nics, [VM], [22, 443, 40001], [range(40000, 41000)], CLOCK.deadline(AMPLE))
    assert site.report().addresses == ()
    site.listen(22, 80, 40900)
    site.boot("10.5.0.9")
    eventually(lambda: bool(site.report().addresses))
    assert ("10.5.0.9", 22) in site.report().sockets
    site.listen(443)
    CLOCK.sleep(7)
    eventually(lambda: site.report().ports == {22, 443, 40900})
    assert not site.leaked()


@pytest.mark.parametrize("ending", ["stop", "kill", "the guest leaves", "nobody asks"])
def test_its_table_is_no_leftover_and_ends_with_it(
    site: Production, ending: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(offered_ports, "_WATCHES_ALONE", 3.0 if ending == "nobody asks" else AMPLE)
    site.tries.watch(site.nics, [VM], [22], [], CLOCK.deadline(AMPLE))
    assert "pveha" in tool("nft", "list", "tables", within=site.space)
    if ending == "stop":
        assert leftovers.read(site.node).ours[leftovers.TABLE] == frozenset()
        site.tries.stop(CLOCK.deadline(AMPLE))
    elif ending == "kill":
        site.kill_programs()
    elif ending == "the guest leaves":
        site.ip(site.space, f"link del {PORT}")
    eventually(lambda: not site.programs() and tool("nft", "list", "tables", within=site.space) == "", within=10)
    with pytest.raises(ProtocolError):
        site.report()


def test_it_sends_nothing_unless_it_can_keep_the_replies_off_the_bridge(
    site: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    without_nftables = offered_ports.PROGRAM.text.replace("libnftables.so.1", "libmissing.so.1")
    monkeypatch.setattr(offered_ports, "PROGRAM", type(offered_ports.PROGRAM)("it", without_nftables))
    with pytest.raises(ProtocolError):
        site.search(VM)
    assert site.programs() == []

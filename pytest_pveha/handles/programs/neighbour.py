# pveha-neighbour 1
"""Play every other machine in a restored copy's closed network: python3 - start|expect|connect|report JOB.

It answers DHCP, ARP and neighbour solicitations, finds the copy's addresses, and tries its TCP ports. It notes which
addresses the copy asks for, and refuses each connection unless another copy has been connected at that address. It
needs no address and no link of its own: it exchanges raw frames with the copy's NICs (packet(7)), and only while they
are ports of our bridges. It stores no frame, and it ends when the bridges are gone. It stops the copy if the node runs
short of memory.

Each job has ``bridges``. That of ``start`` also has ``copy``, the guest's id; ``nics``, the names of its ports;
``addresses``, which the original is said to have; ``leases``, its address for each port; and ``nearby``, the node's own
addresses with their prefixes. That of ``expect`` has further ``addresses`` and ``leases``. That of ``connect`` has
``peers``: addresses, each with the first bridge of the copy that has it. That of ``report`` has the ``ports`` to try
from now on, and ``swept``, the first and last ports of ranges to go through. Those that are ``spoken_to`` get a
request, and count only if data comes back. No port is tried before the first report.
"""

import contextlib
import itertools
import json
import select
import socket
import sys
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from pytest_pveha.handles.programs.background import detach, require_own_user
from pytest_pveha.handles.programs.neighbour_nic import Nic
from pytest_pveha.handles.programs.neighbour_packets import TICK, TICKS_A_ROUND, Packet, ports_in
from pytest_pveha.handles.programs.neighbour_peers import Peers, packets_point
from pytest_pveha.handles.programs.neighbour_room import Room

MOST_HELD = 32
HELD_FOR = 1.0
"""How many packets of other copies wait, and for how many seconds, until the copy answers for their address."""


class Neighbour:
    """Serves one copy."""

    def __init__(self, job: dict[str, Any], orders: socket.socket, packets: socket.socket) -> None:
        self._bridges = job["bridges"]
        self._orders = orders
        self._peers = Peers(packets, self._deliver)
        self._nics = [Nic(name, number, job, self._peers) for number, name in enumerate(job["nics"])]
        self._room = Room(job["copy"], lambda: any(nic.port_index() for nic in self._nics))
        self._wanted: list[int] = []
        self._swept: list[int] = []
        self._held: deque[tuple[float, Packet]] = deque(maxlen=MOST_HELD)

    def serve(self) -> None:
        self._room.watch()
        for tick in itertools.count():
            if not any(Path("/sys/class/net", bridge).exists() for bridge in self._bridges):
                return
            for nic in self._nics:
                with contextlib.suppress(OSError):  # the port has just gone
                    nic.follow_port()
                if nic.socket is not None:
                    nic.ask(self._wanted, self._swept, begins_round=tick % TICKS_A_ROUND == 0)
            self._deliver_held()
            next_tick = time.monotonic() + TICK
            while (left := next_tick - time.monotonic()) > 0:
                self._handle_sockets(left)

    def _handle_sockets(self, seconds: float) -> None:
        """Wait at most so long until a socket has something, and handle it."""
        handlers: dict[int, Callable[[], None]] = {}
        handlers |= {nic.socket.fileno(): nic.receive for nic in self._nics if nic.socket is not None}
        handlers |= {link.fileno(): partial(self._peers.receive, link) for link in self._peers.links()}
        handlers |= {self._peers.listener.fileno(): self._peers.accept, self._orders.fileno(): self._obey}
        waiting = select.poll()
        for descriptor in handlers:
            waiting.register(descriptor, select.POLLIN)
        for descriptor, _ in waiting.poll(seconds * 1000):
            with contextlib.suppress(OSError):  # the other end has gone
                handlers[descriptor]()

    def _deliver(self, packet: Packet) -> None:
        if not self._pass_in(packet):
            self._held.append((time.monotonic(), packet))

    def _pass_in(self, packet: Packet) -> bool:
        """Send another copy's packet to the NIC that has its target. Return False if none has answered for that."""
        address = packet.target
        nics = [nic for nic in self._nics if nic.has(address)]
        if not nics:
            return False
        nic = max(nics, key=lambda nic: (nic.hosts[address].is_used, nic.lease == address))
        nic.pass_in(nic.hosts[address].mac, nic.hosts[address].tag, packet)
        return True

    def _deliver_held(self) -> None:
        held = [(since, packet) for since, packet in self._held if time.monotonic() - since < HELD_FOR]
        self._held = deque(((since, packet) for since, packet in held if not self._pass_in(packet)), MOST_HELD)
        for address in {packet.target for _, packet in self._held}:
            for nic in self._nics:
                nic.look_for(address)

    def _obey(self) -> None:
        with contextlib.suppress(ValueError, KeyError, TypeError), self._orders.accept()[0] as client:
            require_own_user(client)
            client.settimeout(1)
            verb, job = json.loads(client.makefile().readline())
            if verb == "connect":
                self._peers.connect(job["peers"])
            elif verb == "expect":
                for nic in self._nics:
                    nic.expect(job["addresses"], job["leases"])
            else:
                self._wanted = job["ports"]
                self._swept = ports_in(job["swept"])
                for nic in self._nics:
                    nic.spoken_to = job["spoken_to"]
            client.sendall(json.dumps(self._summary()).encode())

    def _summary(self) -> dict[str, Any]:
        asked = {}
        for address, one in self._peers.asked.items():
            asked[str(ip_address(address))] = [one.tries, one.pause, str(ip_address(one.via)) if one.via else ""]
        sockets = {place for nic in self._nics for place in nic.open_sockets()}
        return {
            "addresses": [str(ip_address(host.address)) for nic in self._nics for host in nic.targets()],
            "sockets": [[str(ip_address(address)), port] for address, port in sorted(sockets)],
            "asked": asked,
            "asked_ports": {str(ip_address(address)): sorted(one.ports) for address, one in self._peers.asked.items()},
            "gave_way": self._room.gave_way,
            "leased": [nic.name for nic in self._nics if nic.router],
        }


def main(verb: str, job: dict[str, Any]) -> None:
    meeting_point = "\0" + job["bridges"][0]  # an abstract socket vanishes with its process (unix(7))
    with socket.socket(socket.AF_UNIX) as orders, socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as packets:
        if verb != "start":
            orders.connect(meeting_point)
            require_own_user(orders)
            orders.sendall(json.dumps([verb, job]).encode() + b"\n")
            if not (summary := orders.makefile().read()):
                sys.exit("it has not taken the order")
            print(summary)
            return
        socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0).close()  # fail now if we may not have one
        neighbour = Neighbour(job, orders, packets)
        for listener, name in ((orders, meeting_point), (packets, packets_point(job["bridges"][0]))):
            listener.bind(name)
            listener.listen()
        if detach():
            neighbour.serve()


if __name__ == "__main__":
    try:
        main(sys.argv[1], json.loads(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))

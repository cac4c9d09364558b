# pveha-offered-ports 1
"""Find the TCP ports that a running guest offers to the network: python3 - start|report|stop JOB.

It sends the guest ARP requests and bare SYNs from an address that no machine may have, and resets each connection
before it is open. No other machine gets these frames or their replies, so the node needs no address in the guest's
network, and Proxmox's firewall doesn't apply. It stores no frame and writes no file.

Each job has the ``name`` of the process. That of ``start`` also has ``nics``, the guest's ports on the node;
``addresses``, which the guest is said to have; ``nearby``, the node's own addresses with their prefixes; and ``swept``,
a list of first and last ports. Without ``ports``, it tries the swept ones once, and listens for at least ``listens``
seconds. With ``ports``, it keeps trying those, and sweeps only while one of them that is in ``swept`` stays closed.

It ends after ``seconds`` of work, when a NIC is gone, or when nobody has asked for a report for ``waits`` seconds.
"""

import contextlib
import itertools
import json
import select
import socket
import sys
import time
from abc import ABC, abstractmethod
from collections import deque
from typing import Any

from pytest_pveha.handles.programs.background import detach, require_own_user
from pytest_pveha.handles.programs.neighbour_packets import GENTLY, SWEPT_A_TICK, TICK, TICKS_A_ROUND, ports_in
from pytest_pveha.handles.programs.offered_ports_hosts import Guest, Host, Way
from pytest_pveha.handles.programs.offered_ports_wire import Wire, drop_our_traffic

MOST_SWEPT = 4
"""On so many addresses we try all ports. The others get those that are open on these."""
RESPONDS_IN = 1.0
"""Seconds after which we take a SYN or an ARP request for unanswered."""
STILL_OPEN_AFTER = 3.0
CONFIRMATIONS = 3
STAYS = 2 * GENTLY + 2 * RESPONDS_IN
"""Seconds for which an address or a port counts after its last response, so that one packet may be lost."""


class Sweep:
    """Tries these ports of one address, as fast as the guest reads its NIC.

    An ARP request follows each batch, and the batch is repeated until that is answered. So a guest that hangs hides no
    port, and a firewall that drops our SYNs costs no time.
    """

    def __init__(self, host: Host, ports: list[int]) -> None:
        self._host = host
        self._ports = ports
        self._position = 0
        self._sent_at: float | None = None
        self._answers_before = 0

    @property
    def is_done(self) -> bool:
        return self._position >= len(self._ports)

    def step(self) -> None:
        host = self._host
        if self._sent_at is not None:
            if host.answers > self._answers_before or not host.answers_on:
                self._position += SWEPT_A_TICK
            elif time.monotonic() - self._sent_at < RESPONDS_IN:
                return
        way = host.ways[0]
        for port in self._ports[self._position : self._position + SWEPT_A_TICK]:
            host.knock(way, port)
        self._sent_at = time.monotonic()
        self._answers_before = host.answers
        host.ask_arp(way)


class Tries(ABC):
    """Sends at most ``SWEPT_A_TICK`` SYNs in each tick: first to single ports, and otherwise those of a sweep."""

    def __init__(self, guest: Guest, job: dict[str, Any]) -> None:
        self.guest = guest
        self.is_done = False
        self._swept = ports_in(job["swept"])
        self._sweeps: dict[Host, Sweep] = {}
        self._single: deque[tuple[Host, Way, int]] = deque()

    def step(self) -> None:
        if not self._single:
            self._go_on()
            return
        for _ in range(min(SWEPT_A_TICK, len(self._single))):
            host, way, port = self._single.popleft()
            host.knock(way, port)

    @abstractmethod
    def found(self) -> dict[Host, list[int]]:
        """Return the guest's addresses with their open ports."""

    @abstractmethod
    def _go_on(self) -> None:
        """Choose the next single ports, or sweep."""

    def _try(self, host: Host, ports: set[int]) -> None:
        for way in host.ways:
            host.ask_arp(way)
            self._single.extend((host, way, port) for port in sorted(ports))

    def _sweep(self) -> bool:
        """Try the next batch. Return False if none is left."""
        for host in self.guest.hosts()[:MOST_SWEPT]:
            sweep = self._sweeps.setdefault(host, Sweep(host, self._swept))
            if not sweep.is_done:
                sweep.step()
                return True
        return False


class Search(Tries):
    """Tries all ports once. Those count that still accept a little later, which leaves out a transfer's port."""

    def __init__(self, guest: Guest, job: dict[str, Any]) -> None:
        super().__init__(guest, job)
        self._next_at = time.monotonic() + job["listens"]
        self._candidates: set[int] | None = None
        self._confirmations = 0

    def found(self) -> dict[Host, list[int]]:
        return {host: sorted(host.accepted) for host in self.guest.hosts()}

    def _go_on(self) -> None:
        now = time.monotonic()
        if self._candidates is None and self._sweep():
            self._next_at = max(self._next_at, now + STILL_OPEN_AFTER)
        elif now >= self._next_at:
            self._next_at = now + RESPONDS_IN
            self._confirm()

    def _confirm(self) -> None:
        hosts = self.guest.hosts()
        if self._candidates is None:
            self._candidates = set()
            for host in hosts:
                self._candidates.update(host.accepted)
                host.accepted.clear()
        self.is_done = self._confirmations == CONFIRMATIONS
        self._confirmations += 1
        for host in () if self.is_done else hosts:
            self._try(host, self._candidates - host.accepted.keys())


class Watch(Tries):
    """Keeps trying the ports that a guest had before its restart."""

    def __init__(self, guest: Guest, job: dict[str, Any]) -> None:
        super().__init__(guest, job)
        self._wanted = set(job["ports"])
        self._may_change = self._wanted.intersection(self._swept)
        self._first_tried: dict[Host, float] = {}
        self._last_tried: dict[Host, float] = {}

    def found(self) -> dict[Host, list[int]]:
        """An address counts only once its ports have had time to respond, because they would seem closed."""
        now = time.monotonic()
        found = {}
        for host in self.guest.hosts():
            if now - self._first_tried.get(host, now) > RESPONDS_IN and now - host.heard_at < STAYS:
                found[host] = sorted(port for port, seen in host.accepted.items() if now - seen < STAYS)
        return found

    def _go_on(self) -> None:
        now = time.monotonic()
        for host in self.guest.hosts():
            if host not in self._last_tried or now - self._last_tried[host] >= GENTLY:
                self._first_tried.setdefault(host, now)
                self._last_tried[host] = now
                self._try(host, self._wanted.union(host.accepted))
        found = self.found()
        if found and self._may_change.difference(*found.values()) and not self._sweep():
            self._sweeps.clear()


def summary(tries: Tries) -> dict[str, Any]:
    addresses = {}
    for host, ports in tries.found().items():
        way = host.ways[0]
        addresses[socket.inet_ntoa(host.address)] = {"nic": way.wire.name, "tagged": bool(way.tag), "ports": ports}
    return {"done": tries.is_done, "addresses": addresses}


def obey(orders: socket.socket, tries: Tries) -> str:
    """Answer one order, and return its verb; empty if it has failed."""
    with contextlib.suppress(OSError), orders.accept()[0] as client:
        require_own_user(client)
        client.settimeout(1)
        verb = client.makefile().readline().strip()
        client.sendall(json.dumps(summary(tries)).encode())
        return verb
    return ""


def serve(job: dict[str, Any], wires: list[Wire], orders: socket.socket) -> None:
    guest = Guest(wires, job["addresses"], job["nearby"])
    tries = Watch(guest, job) if job["ports"] else Search(guest, job)
    began = asked_at = time.monotonic()
    for tick in itertools.count():
        now = time.monotonic()
        if now - asked_at > job["waits"] or (now - began > job["seconds"] and not tries.is_done):
            return
        if not tries.is_done:
            work(tries, wires, begins_round=tick % TICKS_A_ROUND == 0)
        while (left := now + TICK - time.monotonic()) > 0 and select.select([orders], [], [], left)[0]:
            asked_at = time.monotonic()
            if obey(orders, tries) == "stop":
                return


def work(tries: Tries, wires: list[Wire], *, begins_round: bool) -> None:
    for wire in wires if begins_round else ():
        wire.require_same_port()
    tries.guest.listen()
    tries.guest.ask(begins_round=begins_round)
    tries.step()
    for wire in wires if tries.is_done else ():
        wire.close()


def main(verb: str, job: dict[str, Any]) -> None:
    meeting_point = "\0" + job["name"]  # an abstract socket vanishes with its process (unix(7))
    with socket.socket(socket.AF_UNIX) as orders:
        if verb != "start":
            orders.connect(meeting_point)
            require_own_user(orders)
            orders.sendall(f"{verb}\n".encode())
            print(orders.makefile().read())
            return
        orders.bind(meeting_point)
        orders.listen()
        wires = [Wire(name) for name in job["nics"]]
        drop_our_traffic(job["nics"])
        if detach():
            serve(job, wires, orders)


if __name__ == "__main__":
    try:
        main(sys.argv[1], json.loads(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))

"""The program with which test guests exchange raw frames, and the networks between them."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.configs import NETWORK, config_of
from pytest_pveha.sim.world.model import Guest, GuestProcess, Node
lazy from pytest_pveha.sim.world.bonds import Bonds
lazy from pytest_pveha.sim.world.core import Core

MARK: Final = "# pveha-frames 1"
"""The program's first line."""
_SMALL: Final = 64
_LONG: Final = 2.0
"""Seconds from which the program reports a gap."""
_PULSE: Final = 0.2


class _Nic(NamedTuple):
    mac: str
    mtu: int
    setting: str
    gateways: Sequence[str]


class _Stream(NamedTuple):
    receiver: str
    sender: str
    size: int


@dataclass(slots=True)
class _Gaps:
    over: list[float] = field(default_factory=list)
    silent_since: int | None = None


@dataclass(frozen=True, slots=True)
class _Sender:
    guest: Guest
    process: GuestProcess
    node: Node
    nics: Sequence[_Nic]
    began: int
    rounds: int
    gaps: dict[_Stream, _Gaps] | None
    """Of what it receives; None unless it pulses."""


class Frames:
    """The running programs of one world."""

    def __init__(self, world: Core, bonds: Bonds, has_link: Callable[[Node], bool]) -> None:
        self._world = world
        self._bonds = bonds
        self._has_link = has_link
        bonds.listeners.append(self._note_gaps)
        self._senders: dict[int, _Sender] = {}

    def run(self, guest: Guest, process: GuestProcess, words: Sequence[str]) -> tuple[int, str, str]:
        """Run the program in the guest; return its status, output and errors."""
        verb, path, *more = words
        if verb in ("send", "pulse"):
            return self._send(guest, process, int(more[0]), more[1:], pulses=verb == "pulse")
        sender = self._senders.get(guest.vmid)
        if sender is None or sender.process is not process:
            return 2, "", f"{path}: No such file or directory\n"
        heard = [f"heard {own} {other} {size}\n" for own, other, size in self._heard(sender)]
        lines = [f"rounds {self._rounds(sender)}\n", *heard, *self._answers(sender), *self._gaps(sender)]
        return 0, "".join(lines), ""

    def _note_gaps(self) -> None:
        """Note which streams begin or end now. That is seen when a bond changes, and at each report."""
        now = self._world.timeline.now
        for receiver in self._senders.values():
            if receiver.gaps is None or not self._is_sending(receiver):
                continue
            largest = set(self._heard(receiver))
            arriving = largest | {stream._replace(size=_SMALL) for stream in largest}
            for stream in sorted({*arriving, *receiver.gaps}):
                gaps = receiver.gaps.setdefault(stream, _Gaps())
                if stream in arriving and gaps.silent_since is not None:
                    gaps.over.append(_PULSE + (now - gaps.silent_since) / SECOND)
                    gaps.silent_since = None
                elif stream not in arriving and gaps.silent_since is None:
                    gaps.silent_since = now

    def _gaps(self, receiver: _Sender) -> Iterator[str]:
        if receiver.gaps is None:
            return
        self._note_gaps()
        for (own, other, size), gaps in receiver.gaps.items():
            found = [(seconds, "over") for seconds in gaps.over]
            if gaps.silent_since is not None:
                found.append((_PULSE + (self._world.timeline.now - gaps.silent_since) / SECOND, "open"))
            for number, (seconds, state) in enumerate(gap for gap in found if gap[0] >= _LONG):
                yield f"gap {own} {other} {size} {number} {seconds:.2f} {state}\n"
        yield "stalls 0\n"

    def _send(
        self, guest: Guest, process: GuestProcess, rounds: int, given: Sequence[str], *, pulses: bool
    ) -> tuple[int, str, str]:
        world = self._world
        nics = []
        settings = [value for key, value in config_of(world, guest).items() if NETWORK.fullmatch(key)]
        for mac, mtu, *gateways in (word.split("/") for word in given):
            if (setting := next((one for one in settings if mac in one), None)) is None:
                return 2, "", f"no NIC has the address {mac}\n"
            nics.append(_Nic(mac, int(mtu), setting, gateways))
        node = world.nodes[guest.config_node]
        self._senders[guest.vmid] = _Sender(
            guest, process, node, nics, world.timeline.now, rounds, {} if pulses else None
        )
        return 0, "", ""

    def _rounds(self, sender: _Sender) -> int:
        return min(sender.rounds, (self._world.timeline.now - sender.began) // SECOND)

    def _heard(self, receiver: _Sender) -> Iterator[_Stream]:
        own = {_network(nic.setting): nic for nic in self._connected(receiver)}
        for sender in (one for one in self._senders.values() if one is not receiver):
            large = self._world.points.ask("large_packets_arrive", True, sender.node, receiver.node)
            for theirs in self._connected(sender):
                if nic := own.get(_network(theirs.setting)):
                    fits = theirs.mtu <= nic.mtu and all(
                        self._passes(end, nic, theirs.mtu) for end in (sender, receiver)
                    )
                    yield _Stream(nic.mac, theirs.mac, theirs.mtu if large and fits else _SMALL)

    def _passes(self, sender: _Sender, nic: _Nic, size: int = _SMALL) -> bool:
        """Return whether frames of that size pass the node's uplink in the NIC's VLAN."""
        bridge, tag = _network(nic.setting)
        vlan = self._world.spec.vlan_vnets.get(bridge, tag)
        return self._has_link(sender.node) and self._bonds.carries(sender.node, "guest", vlan, size)

    def _is_sending(self, sender: _Sender) -> bool:
        return sender.guest.processes.get(sender.node.name) is sender.process and self._rounds(sender) > 0

    def _answers(self, sender: _Sender) -> Iterator[str]:
        """Each subnet's first address is a router behind the uplink, whether the network is switched or routed."""
        for nic in sender.nics:
            if nic.gateways and self._passes(sender, nic) and self._carries(sender, nic):
                yield from (f"answered {nic.mac} {address}\n" for address in nic.gateways if address.endswith(".1"))

    def _connected(self, sender: _Sender) -> list[_Nic]:
        """Return the NICs whose frames get to the other nodes' switch."""
        world = self._world
        if not self._is_sending(sender):
            return []
        switched = (nic for nic in sender.nics if not world.points.ask("routed", False, *_network(nic.setting)))
        return [nic for nic in switched if self._passes(sender, nic) and self._carries(sender, nic)]

    def _carries(self, sender: _Sender, nic: _Nic) -> bool:
        """``guest_reachable`` is about a guest's first NIC, and a defect may know a network only by its guests.

        So it is asked about the sender with only this NIC, and about the site's guests in that network.
        """
        world = self._world
        if not world.points.replaces("guest_reachable"):
            return True

        def reachable(guest: Guest) -> bool:
            return world.points.ask("guest_reachable", True, guest, sender.node)

        rest = {key: value for key, value in config_of(world, sender.guest).items() if not NETWORK.fullmatch(key)}
        if not reachable(replace(sender.guest, config=rest | {"net0": nic.setting})):
            return False
        running = (guest for guest in world.guests.values() if guest.processes and not guest.created)
        users = [one for one in running if _network(config_of(world, one).get("net0", "")) == _network(nic.setting)]
        return not users or any(map(reachable, users))


def _network(setting: str) -> tuple[str, int]:
    options = dict(part.partition("=")[::2] for part in setting.split(","))
    return options.get("bridge", ""), int(options.get("tag", 0))

"""What the gaps between the test guests' frames say about a member of a bond that carried alone. Pure.

The guests send all the time, and we don't know to the second when the member carried alone. We needn't: if no gap is as
long as that time, a frame that was sent within it has arrived.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple, Self

from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging.trials.networks import GuestNetwork

SMALL: Final = 64
"""Bytes of the small frames of ``programs/frames.pl``."""
_MARGIN: Final = 0.1
"""Seconds by which a gap must be shorter than the member's time. A frame needs less to leave its guest."""
_HEARD: Final = re.compile(r"^heard (\S+) (\S+) (\d+)$", re.MULTILINE)
_GAP: Final = re.compile(r"^gap (\S+) (\S+) (\d+) (\d+) ([\d.]+) (open|over)$", re.MULTILINE)
_STALLS: Final = re.compile(r"^stalls (\d+)$", re.MULTILINE)


class Stream(NamedTuple):
    """The frames of one size between two MAC addresses."""

    receiver: str
    sender: str
    size: int


@dataclass(frozen=True, slots=True)
class Gaps:
    """What the test guests have reported at one moment."""

    arriving: frozenset[Stream]
    seconds: Mapping[tuple[Stream, int], float]
    """Each long gap so far, by its stream and its number."""
    stalls: int
    """How often a guest was held up, so that it neither sent nor read."""

    @classmethod
    def of(cls, reports: Iterable[str]) -> Self:
        text = "".join(reports)
        arriving = set[Stream]()
        seconds = {}
        for receiver, sender, size in _HEARD.findall(text):  # full frames go only to a NIC whose small ones arrive
            arriving |= {Stream(receiver, sender, int(size)), Stream(receiver, sender, SMALL)}
        for receiver, sender, size, number, length, state in _GAP.findall(text):
            stream = Stream(receiver, sender, int(size))
            seconds[stream, int(number)] = float(length)
            if state == "open":
                arriving.discard(stream)
        return cls(frozenset(arriving), seconds, sum(map(int, _STALLS.findall(text))))


class Seen(Enum):
    """What became of a network while one member carried alone."""

    PASSES = auto()
    LOSES_ALL = auto()
    LOSES_FULL_FRAMES = auto()
    RECEIVES_NOTHING = auto()
    """Frames left the node, but none arrived. The switch may have gone on using a member that we set down."""
    STALLED = auto()
    SILENT_BEFORE = auto()

    @property
    def is_loss(self) -> bool:
        return self in (Seen.LOSES_ALL, Seen.LOSES_FULL_FRAMES)


class _Route(NamedTuple):
    """The frames of one size between the node and one other node."""

    outgoing: Stream
    incoming: Stream


@dataclass(frozen=True, slots=True)
class Turn:
    """The reports from before and after the seconds in which a member carried alone."""

    before: Gaps
    after: Gaps
    seconds: float
    switch_chooses: bool
    """Whether the switch spreads its frames over the members. With active-backup it follows the node."""

    def size(self, network: GuestNetwork, node: str) -> int:
        """Return the largest size at which the network passed before; 0 if it didn't."""
        return next((size for size in (network.ports[node].mtu, SMALL) if self._routes(network, node, size)), 0)

    def seen(self, network: GuestNetwork, node: str) -> Seen:
        if not (size := self.size(network, node)):
            return Seen.SILENT_BEFORE
        routes = self._routes(network, node, size)
        if self._any_passes(routes):
            return Seen.PASSES
        if self.after.stalls > self.before.stalls:
            return Seen.STALLED
        if self.switch_chooses and any(self._arrived(route.outgoing) for route in routes):
            return Seen.RECEIVES_NOTHING
        return Seen.LOSES_FULL_FRAMES if self._any_passes(self._routes(network, node, SMALL)) else Seen.LOSES_ALL

    def _routes(self, network: GuestNetwork, node: str, size: int) -> list[_Route]:
        """Return those that worked in both directions before."""
        own = network.ports[node].mac
        routes = [_Route(Stream(port.mac, own, size), Stream(own, port.mac, size)) for port in network.ports.values()]
        return [route for route in routes if self.before.arriving.issuperset(route)]

    def _any_passes(self, routes: Iterable[_Route]) -> bool:
        return any(all(map(self._arrived, route)) for route in routes)

    def _arrived(self, stream: Stream) -> bool:
        new_gaps = [gap for gap in self.after.seconds.keys() - self.before.seconds.keys() if gap[0] == stream]
        return all(self.after.seconds[gap] < self.seconds - _MARGIN for gap in new_gaps)


_DOUBTS: Final = {
    Seen.RECEIVES_NOTHING: "frames left over it, but none arrived; the switch may not notice a member that is set down",
    Seen.STALLED: "frames were missing, but a test guest was held up meanwhile",
    Seen.SILENT_BEFORE: "no frames passed with all members either",
}


def judge(network: GuestNetwork, node: str, turns: Mapping[str, Sequence[Turn]]) -> list[Trial]:
    """Return the network's result for each member, from that member's turns.

    A member fails only if it has lost the same frames twice, and another one has carried them alone. If none can, the
    cause may be our method: a switch may need two members, or longer than we wait.
    """
    seen = {member: [turn.seen(network, node) for turn in its_turns] for member, its_turns in turns.items()}
    carriers = [member for member in turns if Seen.PASSES in seen[member]]
    results = []
    for member, its_turns in turns.items():
        subject = str(network.link)
        outcome = Trial.UNKNOWN
        last = seen[member][-1]
        size = its_turns[-1].size(network, node)
        seconds = its_turns[-1].seconds
        if member in carriers:
            size = its_turns[seen[member].index(Seen.PASSES)].size(network, node)
            outcome = Trial.PASSED
            detail = f"frames of {size} bytes pass {member} alone"
            if size < network.ports[node].mtu:
                outcome = Trial.UNKNOWN
                detail = "small frames pass it alone, but no full ones passed with all members"
        elif not last.is_loss:
            detail = _DOUBTS[last]
        elif seen[member] != [last, last]:
            detail = "frames were missing once, and we couldn't repeat that"
        elif not carriers:
            detail = "no member carried it alone; the switch may need two members, or longer than we wait"
        else:
            outcome = Trial.FAILED
            lost = "no frames passed"
            if last is Seen.LOSES_FULL_FRAMES:
                subject = f"{subject} at its MTU of {size}"
                lost = "only small frames passed"
            detail = f"{lost} while it carried alone, twice for {seconds:g} s; they do pass {', '.join(carriers)}"
        results.append(Trial("cable", subject, node, outcome, tuple(network.guests), detail, member=member))
    return results

"""What the owner of a cluster without HA guests can count on: the time of a failover, memory, and networks."""

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.recovery import longest_failover
from pytest_pveha.judge.stored_come_back import ComeBack
from pytest_pveha.logbook.kinds import Timed, Trial
from pytest_pveha.terms import words
from pytest_pveha.terms.crashed_disks import LONGEST_MOUNT
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.ha_timers import LOCKS_ANEW
from pytest_pveha.terms.lists import listed

_MOST_NAMED: Final = 4


@dataclass(frozen=True, slots=True)
class HandOver:
    """What runs have found out while no guest was under HA."""

    memory: int = 0
    """The bytes that HA guests may use in all; 0 if unknown."""
    networks: Mapping[str, str] | None = None
    """Each network → the worst outcome of its trial."""
    rto: float | None = None
    """The inventory's shortest."""
    memory_on_each_node: int = 0
    """The bytes that they may use on each node, whatever their sizes."""

    @classmethod
    def of(cls, oldest_first: Iterable[ComeBack | None]) -> HandOver:
        """Return the newest facts that these runs have."""
        memory = 0
        networks = None
        rto = None
        on_each_node = 0
        for come_back in filter(None, oldest_first):
            memory = come_back.guest_memory or memory
            networks = come_back.networks or networks
            rto = come_back.shortest_rto or rto
            on_each_node = come_back.memory_on_each_node or on_each_node
        return cls(memory, networks, rto, on_each_node)

    def times(self, failovers: Mapping[str, Timed], it_restarts: str) -> str:
        """Return how soon HA restarts a guest, and what that leaves of the RTO. Forecasts begin with that time."""
        seconds = math.ceil(longest_failover(failovers) + LOCKS_ANEW)
        restart = f"{it_restarts} within {length(seconds)}."
        if self.rto is None:
            return restart
        left = math.floor(self.rto - seconds)
        return f"{restart} An RTO of {limit(self.rto)} leaves {length(left) if left > 0 else 'no time'} for its boot."

    @property
    def room(self) -> str:
        """The sentences about memory and the networks that work."""
        passed = [name for name, outcome in (self.networks or {}).items() if outcome == Trial.PASSED]
        gib = self.memory // 2**30
        each = self.memory_on_each_node // 2**30
        return words.joined(
            f"Any node can fail if guests use at most {each} GiB of memory on each." if each else "",
            f"Only many small, evenly spread guests come close to the limit of {gib} GiB in all." if gib else "",
            f"Frames pass between all nodes in {listed(passed, _MOST_NAMED)}." if passed else "",
        )

    def limits(self) -> Iterator[str]:
        if self.networks is None:
            yield "We tried none of the guests' networks."
        elif unproven := [name for name, outcome in self.networks.items() if outcome != Trial.PASSED]:
            yield f"The network trial hasn't proven {listed(unproven, _MOST_NAMED)}."
        yield f"Guests that start together need longer, and a container up to {length(LONGEST_MOUNT)} for each disk."
        if self.memory:
            yield "Ceph and ZFS need more memory as they fill."

"""What the owner of a cluster without HA guests can count on: the time of a failover, memory, and networks."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.recovery import longest_failover
from pytest_pveha.judge.stored_come_back import ComeBack
from pytest_pveha.logbook.kinds import Timed, Trial
from pytest_pveha.terms import words
from pytest_pveha.terms.durations import length, limit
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

    @classmethod
    def of(cls, oldest_first: Iterable[ComeBack | None]) -> HandOver:
        """Return the newest facts that these runs have."""
        memory, networks, rto = 0, None, None
        for come_back in filter(None, oldest_first):
            memory, networks = come_back.guest_memory or memory, come_back.networks or networks
            rto = come_back.shortest_rto or rto
        return cls(memory, networks, rto)

    def times(self, failovers: Mapping[str, Timed], it_restarts: str) -> str:
        """Return how soon HA restarts a guest, and what that leaves of the RTO. Forecasts begin with that time."""
        seconds = math.ceil(longest_failover(failovers))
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
        return words.joined(
            f"Any node can fail if evenly spread guests use at most {gib} GiB of memory." if gib else "",
            f"Frames pass between all nodes in {listed(passed, _MOST_NAMED)}." if passed else "",
        )

    def limits(self) -> Iterator[str]:
        if self.networks is None:
            yield "We tried none of the guests' networks."
        elif unproven := [name for name, outcome in self.networks.items() if outcome != Trial.PASSED]:
            yield f"The network trial hasn't proven {listed(unproven, _MOST_NAMED)}."
        yield "Guests that start together need longer."
        if self.memory:
            yield "Ceph and ZFS need more memory as they fill."

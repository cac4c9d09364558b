"""Asks once a second whether guests' networks still lead out of their nodes. A guest's agent doesn't show that."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.clock import SECOND, Task
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.handles.guests.application import Host
from pytest_pveha.handles.network import pings
from pytest_pveha.handles.network.pings import Ping
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import GuestNetworkLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.sampler import PortTarget, asked_once
from pytest_pveha.observe.watchers.streaks import Streaks

NETWORK: Final = GuestNetworkLine.KIND
HERE: Final = ""
"""Stands for the test machine among the names of nodes."""
EVERY: Final = SECOND
ANSWER: Final = 1.5
"""Seconds in which an address must respond to the test machine."""
ROUND: Final = 4.0
"""Seconds that one round may take, in which up to three nodes ping for a second each."""


@dataclass(frozen=True, slots=True)
class Crossing:
    """A question that enters a node over one of its guests' networks."""

    source: str
    """The other node that asks, or ``HERE``."""
    witness: str
    """The guest that responds, or its node."""
    pings: tuple[Ping, ...] = ()
    """All must be answered, because a floating address may move to another node."""
    port: tuple[str, int] | None = None
    """Where the test machine connects, if it doesn't ping."""


def responding(site: Site, source: str, crossings: Collection[Crossing]) -> set[Crossing]:
    """Return those of this source's crossings that respond now. Raises SiteError if the source can't ask."""
    if source == HERE:
        with one_pass(site.clock):
            answers = in_parallel(crossings, lambda crossing: _responds_here(site, crossing))
        return {crossing for crossing, responds in answers.items() if responds}
    wanted = [ping for crossing in crossings for ping in crossing.pings]
    answered = pings.answered(site.nodes[source], wanted, site.clock.deadline(ROUND))
    return {crossing for crossing in crossings if answered.keys() >= set(crossing.pings)}


def _responds_here(site: Site, crossing: Crossing) -> bool:
    if crossing.port is None:
        return all(Host(ping.address).echoes(site.clock, site.clock.deadline(ANSWER)) for ping in crossing.pings)
    answer, saw = asked_once(site.clock, [PortTarget(NETWORK, NETWORK, *crossing.port)], ANSWER)[NETWORK]
    if answer == "unknown":
        raise SiteError(saw)
    return answer == "good" or saw == "ECONNREFUSED"  # a refusal has crossed the network too


class NetworkProbes:
    """Has one probe for each network of a node. Its answer is good if any of its crossings responds."""

    def __init__(self, observer: Observer) -> None:
        self._site = observer.site
        period = round(ROUND * SECOND)
        self._streaks = Streaks(observer.write, period, apart=2 * period, probe="{}", subject="{}", what=NETWORK)
        self._crossings: Mapping[str, Sequence[Crossing]] = {}
        """By the probe's name. The task reads it, so it is replaced and never changed."""
        self._task: Task | None = None
        self._over = False

    def watch(self, probes: Mapping[str, Sequence[Crossing]]) -> None:
        """Ask these probes too, until ``stop``."""
        for name in probes:
            self._streaks.expect(name, ROUND)
        self._crossings = {**self._crossings, **probes}
        if self._crossings and self._task is None:
            self._task = self._site.clock.spawn("guest-networks", self._loop)

    def stop(self) -> None:
        """Ask no more, and write the last answers."""
        self._over = True
        if self._task is not None:
            self._task.wake()
            self._task.join()
        self._streaks.stop()

    def _loop(self) -> None:
        clock = self._site.clock
        while not self._over:
            began = clock.now().mono
            self._round(self._crossings)
            if not self._over:
                clock.sleep_until(began + EVERY)

    def _round(self, probes: Mapping[str, Sequence[Crossing]]) -> None:
        """Record an answer for each probe. A further source asks only for those that are still silent."""
        clock = self._site.clock
        began = clock.now().mono
        silent = dict(probes)
        asked = set[str]()
        for source in _sources(probes.values()):
            own = {name: _of_source(crossings, source) for name, crossings in silent.items()}
            sent = clock.now().mono
            try:
                responded = responding(self._site, source, set[Crossing]().union(*own.values()))
            except SiteError:  # another source may ask; otherwise the answer is "unknown"
                continue
            for name, crossings in own.items():
                if crossings & responded:
                    del silent[name]
                    self._streaks.add(name, "good", sent, clock.now().mono)
                elif crossings:
                    asked.add(name)
        for name in silent:
            self._streaks.add(name, "bad" if name in asked else "unknown", began, clock.now().mono)


def _of_source(crossings: Iterable[Crossing], source: str) -> set[Crossing]:
    return {crossing for crossing in crossings if crossing.source == source}


def _sources(probes: Iterable[Sequence[Crossing]]) -> list[str]:
    return sorted({crossing.source for crossings in probes for crossing in crossings})

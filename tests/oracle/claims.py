"""Promise 3: the bounds of each recovery time and downtime that a test claims contain the truth, for any guest.

Source of the definitions: contributing/judging.md, "Time to recover".
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from math import inf

from tests.oracle.figures import FAILS, ROUNDING, is_timed_to_its_services, may_only_seem_down, watches_network
from tests.oracle.records import Command, Run
from tests.oracle.truth import NANOSECONDS, Line, Spell, is_crash
from tests.oracle.violation import Violation

_MEASURES = ("downtime", "recovery_time", "recovery_in_turn", "time_after_return")
_TIMES = {
    "tcp": ["port"],
    "connect": ["port"],
    "http": ["port", "agent"],
    "command": ["port", "agent"],
    "icmp": ["port", "agent", "process"],
    "agent": ["agent"],
    "process": ["process"],
}
"""A kind of probe → the outages that it may time. The first kind that a guest has times it."""
_JOINS = 10
"""Seconds after a node has joined corosync within which the cluster lists it as online."""


@dataclass(frozen=True)
class Claim:
    """A measured duration, and the least and the most that the simulator's record allows for it."""

    test: str
    measure: str
    guest: str
    low: float
    high: float
    truths: list[tuple[float, float]]
    """One for each outage that it may be about."""

    @property
    def is_true(self) -> bool:
        return any(self.low <= most + ROUNDING and least <= self.high + ROUNDING for least, most in self.truths)

    def __str__(self) -> str:
        true = " or ".join(f"{least:.3f} to {most:.3f} s" for least, most in self.truths) or "no outage"
        return f"{self.test} claims a {self.measure} of {self.low} to {self.high} s for {self.guest}. True is {true}."


def check(command: Command) -> Iterator[Violation]:
    return (Violation("claim-untrue", str(claim)) for claim in measured(command) if not claim.is_true)


def measured(command: Command) -> Iterator[Claim]:
    """Yield each duration that a test of the command has measured."""
    for result in command.run.results if command.run else ():
        test = _Test(command, command.run, result["id"])
        for row in result.get("claims", ()):
            if row["measure"] not in _MEASURES or row["low"] is None:
                continue
            if not command.truth.of_guest(row["subject"], "guest_is"):
                continue
            high = inf if row["high"] is None else row["high"]
            truths = test.truths(row["measure"], row["subject"])
            yield Claim(result["id"], row["measure"], row["subject"], row["low"], high, truths)


@dataclass
class _Test:
    """One test, together with its event."""

    command: Command
    run: Run
    id: str

    def truths(self, measure: str, guest: str) -> list[tuple[float, float]]:
        truths = []
        for watched in self._watched(guest):
            outages = [one for one in self.command.truth.spells(guest, FAILS[watched]) if one.touches(self._time)]
            if measure == "downtime":
                most = sum(outage.seconds for outage in outages)
                truths.append((self._surely_down(guest, outages), most))
                continue
            origins = [self._return()] if measure == "time_after_return" else self._effects
            ends = [outage.end for outage in outages if outage.end >= self._injected[0]]
            truths += [(max(0, end - since.end), max(0, end - since.begin)) for end in ends for since in origins]
        if may_only_seem_down(self.command, guest):
            return [(least, inf) for least, _ in truths or [(0, 0)]]
        return truths

    @cached_property
    def _lines(self) -> list[Line]:
        names = (self.id, self.run.event_of(self.id))
        return [line for line in self.run.journal if line["test"] in names]

    def _of(self, kind: str) -> list[Line]:
        return [line for line in self._lines if line["kind"] == kind]

    @cached_property
    def _time(self) -> Spell:
        return self.run.time_of(self.id)

    @cached_property
    def _probes(self) -> list[Line]:
        return self._of("watch")

    def _probes_of(self, guest: str) -> list[Line]:
        return [line for line in self._probes if line["data"]["subject"] == guest]

    def _watched(self, guest: str) -> list[str]:
        if self.command.truth.of_guest(guest, "guest_address"):  # another machine may respond at its address
            return list(FAILS)
        if is_timed_to_its_services(self._lines, guest):
            return ["port"]
        kinds = {line["data"]["what"] for line in self._probes_of(guest)}
        if guest.startswith("ct:"):  # it has no agent; a command in it works as soon as it runs
            kinds = {"process" if kind == "agent" else kind for kind in kinds}
        takes_down = any(line["data"].get("about", {}).get("down") for line in self._of("fault.plan"))
        if not takes_down and any(watches_network(line, guest) for line in self._of("network")):
            return ["port"]
        return next((times for kind, times in _TIMES.items() if kind in kinds), list(FAILS))

    @cached_property
    def _injections(self) -> list[Line]:
        """Some faults only prepare the one that the test is about."""
        return self._of("fault.inject")

    @cached_property
    def _injected(self) -> list[float]:
        return list(map(self._before, self._injections)) or [self._time.begin]

    def _before(self, injection: Line) -> float:
        return self.run.at(injection) + (injection["data"]["before"] - injection["mono"]) / NANOSECONDS

    @cached_property
    def _effects(self) -> list[Spell]:
        return list(map(self._effect, self._injections)) or [self._time]

    def _effect(self, injection: Line) -> Spell:
        """Return between which moments the fault took effect. For a power cut, the simulator's record has that."""
        fault = injection["data"]["fault"]
        effects = [line for line in self._of("fault.effect") if line["data"]["fault"] == fault]
        window = Spell(self._before(injection), max(map(self.run.at, [injection, *effects])))
        deaths = [line["at"] for line in self.command.truth.of("dead") if window.has(line["at"])]
        if fault.rpartition("-")[0] == "power-cut" and len(deaths) == 1 and not self.command.truth.is_disturbed:
            return Spell(deaths[0], deaths[0])
        return window

    def _return(self) -> Spell:
        """Return between which moments the node was back."""
        after = Spell(self._injected[0], self._time.end)
        returns = [line["at"] for line in self.command.truth.of("booted", "joined") if after.has(line["at"])]
        if not returns or self.command.truth.is_disturbed:
            return after
        return Spell(returns[0], returns[-1] + _JOINS)

    def _surely_down(self, guest: str, outages: list[Spell]) -> float:
        """Return the longest outage that the downtime must count. A failover and the way home don't add up."""
        probes = self._probes_of(guest)
        begin = max([self._injected[0], *map(self.run.at, probes)])
        end = min(map(self.run.at, self._of("claim")), default=self._time.end)
        healed = max(map(self.run.at, self._of("fault.heal")), default=end)
        counted = [outage for outage in outages if begin <= outage.begin < min(healed, end)]
        if self.command.truth.is_disturbed:  # other people's work doesn't count, and it crashes no guest
            stops = self.command.truth.of_guest(guest, "guest_process_stop")
            crashes = [stop["at"] for stop in stops if is_crash(stop) and "actor" not in stop]
            counted = [outage for outage in counted if any(map(outage.has, crashes))]
        longest = max((min(outage.end, end) - outage.begin for outage in counted), default=0)
        period = max((line["data"]["period_ms"] / 1000 for line in probes), default=0)
        return longest if longest > 2 * period else 0

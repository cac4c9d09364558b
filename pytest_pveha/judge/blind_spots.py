"""Finds the times in which we couldn't ask a guest. A question that failed then says nothing about the guest.

A probe can't see why it got no answer, so the journal calls such a question bad. The judge reads it as unknown.
Method: docs/explanation/method.md, "When we can't ask".
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Protocol

from pytest_pveha.record.kinds import NEVER, Samples, Seen, WatchLine
from pytest_pveha.terms.placement import node_in, seen_name

THROUGH_ITS_NODE: Final = ("agent", "process")
"""The kinds of probes that ask a guest's node about the guest."""

_DIRECT: Final = ("tcp", "connect", "http", "icmp")

RECONNECTS: Final = 5_000_000_000
"""After a loss of its network that lasted this long (ns), the test machine may need as long to reach every guest."""

_API_DAEMONS: Final = ("pveproxy", "pvedaemon")
"""A question to a guest's agent passes through these daemons of the guest's node."""

_NO_NETWORK: Final = "the test machine reached nothing"
_NODE_CUT_OFF: Final = "we couldn't ask its node"


class RecordedFault(Protocol):
    """What matters here of a ``FaultRecord``."""

    params: Mapping[str, Any]
    down: tuple[str, ...]
    means: str
    before: int | None
    healed_at: int | None


@dataclass(frozen=True, slots=True)
class BlindSpots:
    """Looks for them in one test's records."""

    faults: Sequence[RecordedFault]
    watched: Mapping[str, WatchLine]
    runs: Mapping[str, Sequence[Samples]]
    """Each probe's streaks, as the journal has them."""
    seen: Mapping[str, Sequence[Seen]]

    def corrected(self, without_network: Sequence[tuple[int, int]]) -> dict[str, list[Samples]]:
        """Return each probe's streaks. Those of guests and services are unknown where we couldn't ask."""
        offline = [
            (begin, end + RECONNECTS if end - begin >= RECONNECTS else end, _NO_NETWORK)
            for begin, end in without_network
        ]
        result = {}
        for probe, recorded in self.runs.items():
            subject, runs = recorded[0].subject, list(recorded)
            spots = [] if subject.startswith("node:") else list(offline)
            if self._kind(probe) in THROUGH_ITS_NODE:
                spots += [(begin, end, _NODE_CUT_OFF) for begin, end in self._behind_its_node(subject)]
            for spot in spots:
                runs = [part for run in runs for part in _unknown_between(run, *spot)]
            result[probe] = runs
        return result

    def without_network(self) -> list[tuple[int, int]]:
        """Return the times (mono ns) in which the test machine reached no node and no guest.

        A site whose nodes are all down looks the same. So a node must have been silent that had no reason for it.
        """
        streaks = [run for runs in self.runs.values() for run in runs]
        answers = sorted((run.first, run.first_end, run.last_end) for run in streaks if self._came_from_the_site(run))
        if not answers:
            return []
        silences, heard_until = [], answers[0][2]
        for asked, answered, last_end in [*answers, (NEVER, NEVER, NEVER)]:
            if asked > heard_until:
                silences.append((heard_until, answered))
            heard_until = max(heard_until, last_end)
        nodes = [probe.removeprefix("node:") for probe in self.runs if probe.startswith("node:")]
        return [span for span in silences if any(self._fell_silent_without_cause(node, *span) for node in nodes)]

    def _came_from_the_site(self, run: Samples) -> bool:
        """Return whether the streak shows that the network worked all the time.

        SSH is asked too seldom for that, and a command may not use the network.
        """
        kind = self._kind(run.probe)
        if kind in THROUGH_ITS_NODE:
            return run.answer != "unknown"
        return kind in _DIRECT and (run.answer == "good" or run.saw == "ECONNREFUSED")

    def _fell_silent_without_cause(self, node: str, begin: int, end: int) -> bool:
        """Return whether the node fell silent in that time, though no fault took it down and it didn't reboot."""
        near = [run for run in self.runs[f"node:{node}"] if run.last_end >= begin - RECONNECTS and run.first < end]
        was_there = any(run.first <= begin and self._came_from_the_site(run) for run in near)
        if not was_there or all(run.last <= begin or self._came_from_the_site(run) for run in near):
            return False
        boots = [*self.seen.get(f"boots/{node}", ()), *self.seen.get(f"boot_id/{node}", ())]
        if any(boot.old not in (None, boot.new) and boot.low <= end and begin <= boot.high for boot in boots):
            return False
        # in an even split one half goes on, although the fault names both
        aimed = [fault for fault in self.faults if node in fault.down and fault.params.get("halves") is not True]
        return not any(since <= end and begin <= until for since, until in map(_in_force, aimed))

    def _behind_its_node(self, sid: str) -> Iterator[tuple[int, int]]:
        """Yield the times in which the guest may have run on a node that our questions didn't reach.

        Its users reach it there until the node resets.
        """
        changes = self.seen.get(seen_name("runs", sid), ())
        for start in (seen for seen in changes if seen.new == "running"):
            node = node_in(start.what)
            elsewhere = [seen.high for seen in changes if seen.old == "gone" and seen.high > start.high]
            ended = min([self._ended_by(start, node), *elsewhere])
            for begin, end in self._out_of_reach(node, ended):
                if (since := max(begin, start.low)) < (until := min(end, ended)):
                    yield since, until

    def _out_of_reach(self, node: str, ran_until: int) -> Iterator[tuple[int, int]]:
        """Yield the times in which a fault hid the node's API, or the cluster missed the node while it still ran."""
        yield from (_in_force(fault) for fault in self.faults if node in fault.down and _hides_agents(fault))
        membership = self.seen.get(f"membership/{node}", ())
        answers = [run for run in self._of_node(node) if run.answer == "good"]
        for left in (seen for seen in membership if seen.new == "offline"):
            if any(run.first <= left.high <= run.last for run in answers) and left.high < ran_until:
                back = (seen.high for seen in membership if seen.new == "online" and seen.high > left.high)
                yield left.low, min(back, default=NEVER)

    def _ended_by(self, start: Seen, node: str) -> int:
        """Return by when that process had ended, or its node had died; ``NEVER`` if it may still run."""
        ends = [seen for seen in self.seen[start.what] if seen.new == "gone" and seen.high >= start.high]
        if ends:
            lived, ended = ends[0].low, ends[0].high
            if not any(boot.low <= ended and lived <= boot.high for boot in self.seen.get(f"boots/{node}", ())):
                return ended
        else:
            reads = (run.last for run in self.runs.get(f"processes:{node}", ()) if run.answer == "good")
            lived, ended = max(reads, default=start.high), NEVER
        silent = (run.first_end for run in self._of_node(node) if run.answer == "bad" and run.first_end >= lived)
        return min([ended, *silent])

    def _kind(self, probe: str) -> str:
        return self.watched.get(probe, WatchLine()).what

    def _of_node(self, node: str) -> list[Samples]:
        return [*self.runs.get(f"node:{node}", ()), *self.runs.get(f"processes:{node}", ())]


def _in_force(fault: RecordedFault) -> tuple[int, int]:
    return NEVER if fault.before is None else fault.before, fault.healed_at or NEVER


def _hides_agents(fault: RecordedFault) -> bool:
    """Return whether the fault cuts its node off from the others, or halts its API."""
    units = fault.params.get("units")
    halts_api = isinstance(units, list | tuple) and any(unit in units for unit in _API_DAEMONS)
    return fault.means == "isolation" or halts_api


def _unknown_between(run: Samples, begin: int, end: int, why: str) -> list[Samples]:
    """Split a bad streak, so that its questions between these moments are unknown.

    The journal has the moments of a streak's first and last question. Each other one followed within its worst gap.
    """
    if run.answer != "bad" or run.last_end <= begin or run.first >= end:
        return [run]
    took = max(run.first_end - run.first, run.last_end - run.last)
    before, after = [], []
    unknown = replace(run, answer="unknown", saw=why, first_out=None)
    if run.first_end <= begin:
        last = max(run.first, begin - run.worst_gap - took)
        before = [replace(run, last=last, last_end=max(run.first_end, min(begin, last + took)))]
        first = min(run.last, begin)
        unknown = replace(unknown, first=first, first_end=min(run.last_end, first + took))
    if run.last >= end:
        first = min(run.last, end + run.worst_gap)
        after = [replace(run, first=first, first_end=min(run.last_end, first + took), first_out=first)]
        unknown = replace(unknown, first_end=min(unknown.first_end, end), last=end, last_end=end)
    return [*before, unknown, *after]

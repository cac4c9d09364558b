"""Finds the times in which we couldn't ask a guest. A question that failed then says nothing about the guest.

A probe can't see why it got no answer, so the journal calls such a question bad. The judge reads it as unknown.
Method: contributing/judging.md, "When we can't ask".
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import Any, Final, Protocol

from pytest_pveha.logbook.kinds import NEVER, Samples, Seen, WatchLine
from pytest_pveha.terms.placement import node_in, seen_name

THROUGH_ITS_NODE: Final = ("agent", "process")
"""The kinds of probes that ask a guest's node about the guest."""

_DIRECT: Final = ("tcp", "connect", "http", "icmp")

RECONNECTS: Final = 5_000_000_000
"""After a loss of its network that lasted this long (ns), the test machine may need as long to reach every guest."""

_API_DAEMONS: Final = ("pveproxy", "pvedaemon")
"""A question to a guest's agent passes through these daemons of the guest's node."""

NO_NETWORK: Final = "the test machine reached nothing"
_NODE_CUT_OFF: Final = "we couldn't ask its node"


class RecordedFault(Protocol):
    """The fields of a ``FaultRecord`` that this module reads."""

    params: Mapping[str, Any]
    down: tuple[str, ...]
    means: str
    before: int | None
    healed_at: int | None


@dataclass(frozen=True, slots=True)
class BlindSpots:
    """Finds the blind spots in one test's records. A *streak* (``Samples``) is a series of equal answers."""

    faults: Sequence[RecordedFault]
    watched: Mapping[str, WatchLine]
    runs: Mapping[str, Sequence[Samples]]
    """Each probe's streaks, as the journal has them."""
    seen: Mapping[str, Sequence[Seen]]

    def corrected(self, without_network: Sequence[tuple[int, int]]) -> dict[str, list[Samples]]:
        """Return each probe's streaks, with "bad" changed to "unknown" where we couldn't ask a guest or service.

        That is while the test machine had no network, and while a probe that needs the guest's node couldn't reach it.
        """
        offline = []
        for begin, end in without_network:
            # after a longer loss of its network, the test machine may need ``RECONNECTS`` to reach every guest
            reconnected = end + RECONNECTS if end - begin >= RECONNECTS else end
            offline.append((begin, reconnected))

        corrected = {}
        for probe, recorded in self.runs.items():
            subject = recorded[0].subject
            streaks = list(recorded)
            if not subject.startswith("node:"):
                streaks = _unknown_during(streaks, offline, NO_NETWORK)
            if self._kind(probe) in THROUGH_ITS_NODE:
                streaks = _unknown_during(streaks, self._times_on_unreachable_node(subject), _NODE_CUT_OFF)
            corrected[probe] = streaks
        return corrected

    def without_network(self) -> list[tuple[int, int]]:
        """Return the times (mono ns) in which the test machine reached no node and no guest.

        A site whose nodes are all down looks the same. So a node must have been silent that had no reason for it.
        """
        nodes = [probe.removeprefix("node:") for probe in self.runs if probe.startswith("node:")]
        spans = []
        for begin, end in self._total_silences():
            if any(self._fell_silent_without_cause(node, begin, end) for node in nodes):
                spans.append((begin, end))
        return spans

    def _total_silences(self) -> Iterator[tuple[int, int]]:
        """Yield each gap between the site's answers to all probes. The time after the last answer ends at ``NEVER``.

        A streak is a series of equal answers, from its ``first`` question to its last answer (``last_end``).
        """
        answers = [streak for streak in chain(*self.runs.values()) if self._came_from_the_site(streak)]
        if not answers:
            return
        answers.sort(key=lambda streak: (streak.first, streak.first_end, streak.last_end))
        answered_until = answers[0].last_end
        for streak in answers:
            if streak.first > answered_until:
                yield answered_until, streak.first_end
            answered_until = max(answered_until, streak.last_end)
        if answered_until < NEVER:
            yield answered_until, NEVER

    def _came_from_the_site(self, streak: Samples) -> bool:
        """Return whether the streak shows that the network worked all the time.

        SSH is asked too seldom for that, and a command may not use the network.
        """
        kind = self._kind(streak.probe)
        if kind in THROUGH_ITS_NODE:
            return streak.answer != "unknown"
        return kind in _DIRECT and (streak.answer == "good" or streak.saw == "ECONNREFUSED")

    def _fell_silent_without_cause(self, node: str, begin: int, end: int) -> bool:
        """Return whether the node answered until ``begin`` and then fell silent, without a fault or a reboot."""
        answered_before = missed_a_question = False
        for streak in self.runs[f"node:{node}"]:
            # look only at the silence and the last seconds before it
            if streak.last_end < begin - RECONNECTS or streak.first >= end:
                continue
            if self._came_from_the_site(streak):
                answered_before = answered_before or streak.first <= begin
            elif streak.last > begin:
                missed_a_question = True
        return answered_before and missed_a_question and not self._had_cause_for_silence(node, begin, end)

    def _had_cause_for_silence(self, node: str, begin: int, end: int) -> bool:
        """Return whether the node rebooted in that time, or a fault was aimed at it."""
        for boot in [*self.seen.get(f"boots/{node}", ()), *self.seen.get(f"boot_id/{node}", ())]:
            if boot.is_change and boot.low <= end and begin <= boot.high:
                return True
        for fault in self.faults:
            is_even_split = fault.params.get("halves") is True  # one half goes on, although the fault names both
            since, until = _in_force(fault)
            if node in fault.down and not is_even_split and since <= end and begin <= until:
                return True
        return False

    def _times_on_unreachable_node(self, sid: str) -> Iterator[tuple[int, int]]:
        """Yield the times in which the guest may have run on a node that our questions didn't reach.

        Its users reach it there until the node resets.
        """
        changes = self.seen.get(seen_name("runs", sid), ())
        for start in changes:
            if start.new != "running":
                continue
            node = node_in(start.what)
            # "gone" before means that a new process began, on any node
            later_starts = [seen.high for seen in changes if seen.old == "gone" and seen.high > start.high]
            process_ended = min([self._ended_by(start, node), *later_starts])
            for begin, end in self._out_of_reach(node, process_ended):
                since = max(begin, start.low)
                until = min(end, process_ended)
                if since < until:
                    yield since, until

    def _out_of_reach(self, node: str, ran_until: int) -> Iterator[tuple[int, int]]:
        """Yield the times in which we couldn't ask through the node, although it still ran.

        Either a fault hid its API, or the cluster lost the node before ``ran_until`` while the node still answered us.
        """
        for fault in self.faults:
            if node in fault.down and _hides_agents(fault):
                yield _in_force(fault)

        membership = self.seen.get(f"membership/{node}", ())
        for departure in membership:
            if departure.new != "offline" or departure.high >= ran_until:
                continue
            still_answered = any(
                streak.first <= departure.high <= streak.last for streak in self._of_node(node, "good")
            )
            if still_answered:
                returns = [seen.high for seen in membership if seen.new == "online" and seen.high > departure.high]
                yield departure.low, min(returns, default=NEVER)

    def _ended_by(self, start: Seen, node: str) -> int:
        """Return by when the process seen in ``start`` had ended, or its node had died; ``NEVER`` if it may run on."""
        end = next((seen for seen in self.seen[start.what] if seen.new == "gone" and seen.high >= start.high), None)
        if end is None:  # its end was never seen, so it lived until we last read the node's processes
            readings = [streak.last for streak in self.runs.get(f"processes:{node}", ()) if streak.answer == "good"]
            lived_until = max(readings, default=start.high)
            ended = NEVER
        else:
            lived_until, ended = end.span
            boots = self.seen.get(f"boots/{node}", ())
            died_with_node = any(boot.low <= ended and lived_until <= boot.high for boot in boots)
            if not died_with_node:
                return ended
        # a process that is missed only after its node's boot, or never, ended when that node fell silent
        node_silences = [streak.first_end for streak in self._of_node(node, "bad") if streak.first_end >= lived_until]
        return min([ended, *node_silences])

    def _kind(self, probe: str) -> str:
        return self.watched.get(probe, WatchLine()).what

    def _of_node(self, node: str, answer: str) -> list[Samples]:
        """Return the streaks with that answer of the probes that ask the node itself."""
        streaks = [*self.runs.get(f"node:{node}", ()), *self.runs.get(f"processes:{node}", ())]
        return [streak for streak in streaks if streak.answer == answer]


def _in_force(fault: RecordedFault) -> tuple[int, int]:
    return NEVER if fault.before is None else fault.before, fault.healed_at or NEVER


def _hides_agents(fault: RecordedFault) -> bool:
    """Return whether the fault cuts its node off from the others, or halts its API."""
    units = fault.params.get("units")
    halts_api = isinstance(units, list | tuple) and any(unit in units for unit in _API_DAEMONS)
    return fault.means == "isolation" or halts_api


def _unknown_during(streaks: list[Samples], spans: Iterable[tuple[int, int]], why: str) -> list[Samples]:
    """Return the streaks with their bad answers in these spans changed to unknown."""
    for begin, end in spans:
        parts = []
        for streak in streaks:
            parts += _unknown_between(streak, begin, end, why)
        streaks = parts
    return streaks


def _unknown_between(streak: Samples, begin: int, end: int, why: str) -> list[Samples]:
    """Split a bad streak (a series of bad answers) into up to three, so that those between these moments are unknown.

    ``first`` and ``last`` are when its first and last question were sent, and ``*_end`` when these failed. Of the
    others we know only that each followed within ``worst_gap``, so the parts that stay bad give up that much.
    """
    if streak.answer != "bad" or streak.last_end <= begin or streak.first >= end:
        return [streak]
    question_time = max(streak.first_end - streak.first, streak.last_end - streak.last)
    before = []
    after = []
    unknown = replace(streak, answer="unknown", saw=why, first_out=None)

    if streak.first_end <= begin:  # the questions before the span stay bad
        last_bad = max(streak.first, begin - streak.worst_gap - question_time)
        last_bad_end = max(streak.first_end, min(begin, last_bad + question_time))
        before = [replace(streak, last=last_bad, last_end=last_bad_end)]
        first_unknown = min(streak.last, begin)
        unknown = replace(unknown, first=first_unknown, first_end=min(streak.last_end, first_unknown + question_time))

    if streak.last >= end:  # and so do those after it
        first_bad = min(streak.last, end + streak.worst_gap)
        first_bad_end = min(streak.last_end, first_bad + question_time)
        after = [replace(streak, first=first_bad, first_end=first_bad_end, first_out=first_bad)]
        unknown = replace(unknown, first_end=min(unknown.first_end, end), last=end, last_end=end)
    return [*before, unknown, *after]

"""When a probe's subject gave no good answer, with bounds for begin and end.

Method: docs/explanation/method.md, "Outages".

A *streak* (``Samples``, often ``run``) is a series of equal answers of one probe. ``first`` and ``last`` are when its
first and last question were sent, and ``first_end`` and ``last_end`` when these were answered (mono ns).
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, pairwise, zip_longest
from typing import Final

from pytest_pveha.judge.blind_spots import THROUGH_ITS_NODE
from pytest_pveha.judge.intervals import Span, ValuePeriod, touches, union
from pytest_pveha.judge.records import SECOND, TestFacts, known
from pytest_pveha.logbook.kinds import NEVER, Samples
from pytest_pveha.terms.placement import seen_name

NOTICED: Final = 5 * SECOND
"""An outage of this length (ns) is an interruption by itself. The suites allow less where nothing is to happen."""


LASTING: Final = 10 * SECOND
"""Good answers for this long (ns), or until the samples end, are a lasting recovery."""

OUTAGE_MEASURES: Final = ("downtime", "recovery_time", "recovery_in_turn", "time_after_return")
"""Measures of how long a guest is away. A test that claims one has a time of its own for the guest."""

OBSERVES: Final = {
    "process": "process",
    "agent": "process",
    "icmp": "process",
    "tcp": "port",
    "connect": "port",
    "http": "application",
    "command": "application",
}
"""What a good answer to each kind of probe shows to be there, from the least to the most."""


@dataclass(frozen=True, slots=True)
class Outage:
    """A time without a good answer (mono ns).

    It began between ``start_low`` and ``start_high``, and ended between ``end_low`` and ``end_high``. ``start_low`` is
    None if the first sample was bad already, ``end_high`` if nobody saw the end. ``low`` is the time (ns) of the outage
    that is certain: between bad answers that are never further apart than the limit. ``noticed`` is when its first
    question had failed.
    """

    start_low: int | None
    start_high: int
    end_low: int
    end_high: int | None
    low: int
    covered_start: bool
    covered_end: bool
    noticed: int

    @property
    def surely(self) -> Span:
        """The time from its latest begin to its earliest end."""
        return self.start_high, self.end_low

    @property
    def period(self) -> ValuePeriod:
        """Its begin and end. An unseen begin is 0, and an unseen end is ``NEVER``."""
        return ValuePeriod((self.start_low or 0, self.start_high), (self.end_low, self.end_high or NEVER))

    @property
    def high(self) -> int | None:
        """Its greatest possible length (ns); None if an end was not seen."""
        if self.start_low is None or self.end_high is None:
            return None
        return self.end_high - self.start_low


def outages(runs: Sequence[Samples], limit: int) -> list[Outage]:
    """Return one probe's outages in order, without merging any.

    Args:
        runs: one probe's streaks of equal answers, in order of sending.
        limit: the longest gap (ns) that still counts as watching.
    """
    outages_seen: list[Outage] = []
    bad_streaks: list[Samples] = []
    last_good: Samples | None = None
    for streak in known(runs):
        if streak.answer == "bad":
            bad_streaks.append(streak)
            continue
        if bad_streaks:
            outages_seen.append(_outage(last_good, bad_streaks, streak, runs, limit))
            bad_streaks = []
        last_good = streak
    if bad_streaks:
        outages_seen.append(_outage(last_good, bad_streaks, None, runs, limit))
    return outages_seen


def always_responded(test: TestFacts, sid: str) -> bool:
    """Return whether all answers to the guest's probes were good. Rules then needn't search for its outages."""
    return all(streak.answer == "good" for streak in chain(*test.probes(sid).values()))


def outages_of(test: TestFacts, probe: str) -> list[Outage]:
    """Return the outages that this probe of the test saw."""
    return outages(test.sampled(probe), test.limit(probe))


def _outage(
    before: Samples | None,
    bad: list[Samples],
    after: Samples | None,
    all_streaks: Sequence[Samples],
    limit: int,
) -> Outage:
    """Return the outage that consists of the ``bad`` streaks, between the good streaks ``before`` and ``after`` it.

    A streak is a series of equal answers. ``low`` is the outage's certain length. An end is ``covered`` if the probe
    kept asking there, without a gap above ``limit`` (ns).
    """
    first = bad[0]
    last = bad[-1]
    return Outage(
        start_low=None if before is None else before.last,
        start_high=away_by(before, first),
        end_low=last.last,
        end_high=None if after is None else after.first_end,
        low=_surely_down_for(bad, all_streaks, limit, away_by(before, first)),
        covered_start=before is not None and kept_asking(all_streaks, before, first, limit),
        covered_end=after is None or kept_asking(all_streaks, last, after, limit),
        noticed=first.first_end,
    )


def kept_asking(runs: Sequence[Samples], earlier: Samples, later: Samples, limit: int) -> bool:
    """Return whether the probe was at work between two of its streaks, even if it couldn't reach its subject."""
    tried = any(run.answer == "unknown" and earlier.last <= run.first <= later.first for run in runs)
    return tried or later.first - earlier.last_end <= limit


def unasked(runs: Sequence[Samples]) -> list[Span]:
    """Return each span (mono ns) of "unknown" answers: from the last real answer to the next, or to the probe's end."""
    spans: list[Span] = []
    last_answer: int | None = None
    for streak, following in zip_longest(runs, runs[1:]):
        if streak.answer != "unknown":
            last_answer = streak.last
        elif last_answer is None:  # the probe hasn't begun to work yet
            continue
        elif following is None:
            spans.append((last_answer, streak.last_end))
        elif following.answer != "unknown":
            spans.append((last_answer, following.first_end))
    return spans


def seen_down(runs: Sequence[Samples], span: Span) -> int:
    """Return the length (ns) of a time of bad answers, without the parts in which the probe couldn't ask."""
    begin, end = span
    length = end - begin
    for since, until in unasked(runs):
        length -= max(0, min(end, until) - max(begin, since))
    return length


def away_by(before: Samples | None, first: Samples) -> int:
    """Return by when the subject was surely down, given its last good streak and its first bad one.

    That is when the first bad answer came. If the question only timed out, it is earlier: when the question had reached
    the subject, which takes no longer than the last good round trip.
    ``first_out`` is when that question went out, and ``last_end - last`` is the last good round trip.
    """
    if before is None or first.first_out is None:
        return first.first_end
    return min(first.first_end, first.first_out + before.last_end - before.last)


def _surely_down_for(bad: Sequence[Samples], all_streaks: Sequence[Samples], limit: int, down_since: int) -> int:
    """Return how long (ns) the subject was surely down: the sum of the stretches of bad answers without a gap.

    A streak with a gap inside doesn't count at all, since nobody knows where the gap was.
    """
    unknown_since = [streak.first for streak in all_streaks if streak.answer == "unknown"]

    def has_gap(earlier: Samples, later: Samples) -> bool:
        if later.first - earlier.last > limit:
            return True
        return any(earlier.last <= moment <= later.first for moment in unknown_since)

    stretches: list[Span] = []
    previous: Samples | None = None
    for streak in bad:
        if _has_gap_inside(streak, limit):
            previous = None
            continue
        if previous is not None and not has_gap(previous, streak):
            begin, _ = stretches.pop()  # this streak continues the last stretch
        else:
            begin = down_since if streak is bad[0] else streak.first_end
        stretches.append((begin, streak.last))
        previous = streak
    return sum(max(0, end - begin) for begin, end in stretches)


def _has_gap_inside(run: Samples, limit: int) -> bool:
    return run.worst_gap > limit


def hidden(runs: Sequence[Samples], limit: int) -> list[tuple[int, int]]:
    """Return the spans (mono ns) in which an outage could hide: gaps longer than ``limit`` between good answers.

    If such a gap lies within a streak, the whole streak counts, since nobody knows where it was.
    """
    spans = []
    answers = known(runs)
    for run in answers:
        if run.answer == "good" and _has_gap_inside(run, limit):
            spans.append((run.first, run.last_end))
    for left, right in pairwise(answers):
        if left.answer == right.answer == "good" and right.first - left.last_end > limit:
            spans.append((left.last, right.first_end))
    return sorted(spans)


def asked_by(test: TestFacts, probe: str) -> str:
    """Return the probe's kind, such as one of ``OBSERVES``."""
    return test.watch(probe).what


def observed(test: TestFacts, subject: str) -> str:
    """Return the most that the subject's probes saw of it: ``process``, ``port`` or ``application``; else nothing."""
    kinds = {asked_by(test, name) for name, streaks in test.probes(subject).items() if known(streaks)}
    for kind, level in reversed(OBSERVES.items()):
        if kind in kinds:
            return level
    return ""


def only_its_process_returned(test: TestFacts, subject: str) -> bool:
    """Return whether the subject was away, and no probe could see more of its return than its process."""
    probes = test.probes(subject)
    if any(asked_by(test, name) != "process" for name in probes):
        return False
    return any(streak.answer == "bad" for streak in chain(*probes.values()))


def timing_probes(test: TestFacts, sid: str) -> dict[str, list[Samples]]:
    """Return the probes that time the guest's outages, each with its streaks.

    Users don't notice a late agent. So beside a probe of a port or an application, the agent counts only if that probe
    went on responding while the guest's process was gone.
    """
    probes = test.probes(sid)
    service_streaks = []
    for name, streaks in probes.items():
        if OBSERVES.get(asked_by(test, name)) in ("port", "application"):
            service_streaks.append(streaks)

    timing = {}
    for name, streaks in probes.items():
        is_redundant_agent = service_streaks and asked_by(test, name) == "agent"
        if not is_redundant_agent or _gone_unnoticed(test, sid, name, service_streaks):
            timing[name] = streaks
    return timing


def downtime_probes(test: TestFacts, probes: Mapping[str, Sequence[Samples]]) -> dict[str, list[Outage]]:
    """Return those of a guest's probes that its downtime is computed from, each with the outages that count.

    Beside another probe, an agent adds only its outages of five seconds or more.
    """
    counted = {}
    for name, runs in probes.items():
        all_outages = outages(runs, test.limit(name))
        if not is_secondary(test, name, probes):
            counted[name] = all_outages
        elif long_outages := [outage for outage in all_outages if outage.low >= NOTICED]:
            counted[name] = long_outages
    return counted


def is_secondary(test: TestFacts, probe: str, probes: Collection[str]) -> bool:
    """Return whether the probe asks an agent or looks for a process, while the guest has other probes."""
    return len(probes) > 1 and asked_by(test, probe) in THROUGH_ITS_NODE


def longest_gap(runs: Sequence[Samples]) -> int:
    """Return the longest time (ns) between two questions with equal answers. A shorter outage may have gone unseen."""
    return max((run.worst_gap for run in known(runs)), default=0)


def _gone_unnoticed(test: TestFacts, sid: str, agent: str, service_streaks: Sequence[Sequence[Samples]]) -> bool:
    """Return whether the guest's process ended and its agent was silent for long, but no other probe failed."""
    silences = [outage.period.possibly for outage in outages_of(test, agent) if outage.low >= LASTING]
    ends = [seen.span for seen in test.told(seen_name("runs", sid)) if seen.new == "gone"]
    failures = [(streak.first, streak.last_end) for streak in chain(*service_streaks) if streak.answer == "bad"]
    return any(touches(silence, ends) and not touches(silence, failures) for silence in silences)


def readdressed(test: TestFacts, sid: str, outage: tuple[int, int]) -> bool:
    """Return whether a change of the guest's IP address explains all but less than five seconds of the outage."""
    begin, end = outage
    for change in test.told(f"address/{sid}"):
        if not touches(change.span, [outage]):
            continue
        explained = min(end, change.high) - max(begin, change.low)
        if end - begin - explained < NOTICED:
            return True
    return False


def covered_time(spans: Sequence[tuple[int, int]]) -> int:
    """Return how much time (ns) the spans cover together."""
    return sum(end - begin for begin, end in union(spans))

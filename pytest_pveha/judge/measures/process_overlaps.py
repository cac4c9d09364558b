"""Whether a guest ran on two nodes at the same time, by the nodes' own process tables.

Method: contributing/judging.md, "The two sides of a cut".
"""

from collections.abc import Iterable, Mapping
from functools import partial
from itertools import combinations, product
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.deaths import death_if_seen
from pytest_pveha.judge.intervals import Span, ValuePeriod, spells_of, touches
from pytest_pveha.judge.measured import Measured, counted, seconds_up
from pytest_pveha.judge.observed_during_fault import answered_since, inside
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure, names
from pytest_pveha.judge.tested_fault import cut_of
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import seen_name
from pytest_pveha.terms.poll_intervals import BLIND


def judge_overlaps(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many pairs of nodes ran the guest at the same time during the cut.

    The upper bound adds the pairs for which this can't be excluded. The count ends with the heal: guests are moved back
    afterwards, and a live migration has two processes.

    Raises:
        Inconclusive: no pair was seen, and a node's processes were not read, or not for long while it lived.
    """
    _, begin, heal = cut_of(test)
    nodes = strings(params.get("nodes"))
    if not nodes:
        raise Inconclusive("the claim names no nodes")
    for node in nodes:
        # ``once`` caches the result for all guests
        if not test.once(("asked", node), partial(answered_since, test, node, begin)):
            raise Inconclusive(f"nobody looked at the processes of {node}")
    stays_by_node = [ran_on(test, subject, node, begin, heal) for node in nodes]
    if not any(stays_by_node):
        raise Inconclusive(f"{subject} was not seen running anywhere")
    sure_pairs = possible_pairs = 0
    for here, there in combinations(stays_by_node, 2):
        if any(_meet(first.surely, second.surely) for first, second in product(here, there)):
            sure_pairs += 1
        elif any(_meet(first.possibly, second.possibly) for first, second in product(here, there)):
            possible_pairs += 1
    if not sure_pairs:
        _require_watched(test, nodes, begin, heal)
    return counted(sure_pairs, sure_pairs + possible_pairs)


def _require_watched(test: TestFacts, nodes: Iterable[str], begin: int, heal: int) -> None:
    """Raise Inconclusive if a node that may have lived gave no answer for longer than ``BLIND``."""
    for node in nodes:
        unseen = test.once(("unseen", node), partial(_longest_silence, test, node, begin, heal))
        if unseen > BLIND:
            raise Inconclusive(f"nobody looked at the processes of {node} for {seconds_up(unseen):.1f} s of the cut")


@Definition(
    judge_overlaps,
    "count",
    above="{subject} ran on two nodes at the same time",
    without_proxmox=True,
    remedy="Find out why the guest's old node wasn't reset in time. If the guest is yours, check its disks for damage",
    disproves=Premise.WATCHDOG | Premise.TESTED,
)
def overlaps(guests: Iterable[HasSid], nodes: Iterable[HasName]) -> Measure:
    """How many pairs of these nodes ran each guest at the same time."""
    return Measure(guests=tuple(guests), params={"nodes": names(nodes)})


def _longest_silence(test: TestFacts, node: str, begin: int, end: int) -> int:
    """Return the longest time (ns) between those moments in which the node gave no answer and may have lived.

    A node that died counts as dead until it answers again.
    """
    death = death_if_seen(test, node)
    answers = sorted((streak.first, streak.last_end) for streak in inside(test, node) if streak.answer == "good")
    longest = 0
    silent_since = begin
    # the made-up answer at ``end`` closes the last silence
    for answered_from, answered_until in [*answers, (end, end)]:
        silent_until = min(answered_from, end)
        if death is not None and silent_since <= death.high <= silent_until:
            silent_until = death.high
        longest = max(longest, silent_until - silent_since)
        silent_since = max(silent_since, answered_until)
    return longest


def ran_on(test: TestFacts, subject: str, node: str, begin: int, end: int) -> list[ValuePeriod]:
    """Return when the guest's processes ran on that node between those moments. The node's death ends a process.

    Each stay has two bounds for its start and two for its end, and is cut off at ``end``.
    """
    start_spans = [seen.span for seen in test.told(seen_name("process_start", subject, node))]
    stays = []
    for spell in spells_of(test, seen_name("process", subject, node), "running", end):
        (start_low, start_high), (end_low, end_high) = spell.begin, spell.end
        if end_high < begin or start_low >= end:
            continue
        # the process's age narrows the bounds of its start
        fitting_starts = [span for span in start_spans if touches(span, [spell.begin])]
        age_low, age_high = max(fitting_starts, default=spell.begin)
        start = max(start_low, age_low), min(start_high, age_high)
        death = death_if_seen(test, node)
        if death is not None and end_low <= death.high <= end_high:
            end_high = death.high
        stays.append(ValuePeriod(start, (min(end, end_low), min(end, end_high))))
    return stays


def _meet(first: Span, second: Span) -> bool:
    """Return whether the spans share more than a moment."""
    return max(first[0], second[0]) < min(first[1], second[1])

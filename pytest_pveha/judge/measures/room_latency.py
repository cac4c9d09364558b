"""Latency, jitter and packet loss between the rooms of a stretched site. All ways must have been measured.

Method: contributing/judging.md, "The ways between rooms".

A *way* leads from a node to another machine, and an *echo* is a ping over it.
"""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import pairwise
from statistics import median_high
from typing import Any, Final, NamedTuple

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, greatest, number
from pytest_pveha.judge.records import TestFacts, strings, text
from pytest_pveha.judge.registry import Definition, Measure
from pytest_pveha.logbook.kinds import Echo
from pytest_pveha.terms.lists import abridged

NAMED: Final = 3
"""How many ways a reason names. The journal has all."""

SURE: Final = 0.95
"""The probability that a value is within the bounds that a sample gives."""


Way = tuple[str, str]
"""The names of a node and of another machine."""


class _Estimate(NamedTuple):
    """A figure of one way in ms, with its bounds. ``high`` is None if the sample is too small."""

    low: float
    value: float
    high: float | None


def _worst_of(estimates: Collection[_Estimate], about: str) -> Measured:
    """Return the greatest value and the greatest bounds, which may be those of different ways."""
    high = greatest(estimate.high for estimate in estimates)
    value = None if high is None else max(estimate.value for estimate in estimates)
    return Measured(value, max(estimate.low for estimate in estimates), high, "ms", about=about)


def _ways(ways: Iterable[Way]) -> dict[str, Any]:
    return {"ways": [list(way) for way in ways]}


def judge_round_trip(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the ms within which 99 of 100 echoes came back on the slowest way, with bounds by order statistics.

    Raises:
        Inconclusive: a way was not measured, or nothing came back on it.
    """
    percentiles = {}
    medians = {}
    for echo in _echoes_of_ways(test, params):
        if not echo.times:
            raise _unanswered(echo)
        percentiles[_name(echo)] = _percentile(sorted(echo.times), 0.99)
        medians[_name(echo)] = median_high(echo.times)
    slowest = max(percentiles, key=lambda way: percentiles[way].value)
    about = f"{slowest}, half of them within {number(medians[slowest])} ms; the slowest of {len(percentiles)} ways"
    return _worst_of(percentiles.values(), about)


@Definition(
    judge_round_trip,
    "ms",
    above="a round trip between the rooms takes {value}, which is too long for corosync (objective: {objective})",
    remedy="Give corosync a link of its own, or a shorter path between the rooms",
)
def round_trip(ways: Iterable[Way]) -> Measure:
    """The 99th percentile of the round trips on the slowest of these paths, in ms."""
    return Measure(params=_ways(ways))


def judge_jitter(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the mean difference in ms between successive round trips on the most uneven way; ± two standard errors.

    Raises:
        Inconclusive: a way was not measured, or too little came back on it.
    """
    jitters = {_name(echo): _jitter_of(echo) for echo in _echoes_of_ways(test, params)}
    most_uneven = max(jitters, key=lambda way: jitters[way].value)
    return _worst_of(jitters.values(), f"{most_uneven}, the most uneven of {len(jitters)} ways")


def _jitter_of(echo: Echo) -> _Estimate:
    """Return the mean difference between one way's successive round trips, ± two standard errors."""
    if not echo.times:
        raise _unanswered(echo)
    steps = [abs(earlier - later) for earlier, later in pairwise(echo.times)]
    if len(steps) < 2:
        raise Inconclusive(f"{_name(echo)}: {len(echo.times)} of {echo.sent} echoes came back, too few to compare")
    mean = sum(steps) / len(steps)
    variance = sum((step - mean) ** 2 for step in steps) / (len(steps) - 1)
    error = 2 * math.sqrt(variance / len(steps))
    return _Estimate(max(0.0, mean - error), mean, mean + error)


@Definition(
    judge_jitter,
    "ms",
    above="the latency between the rooms varies by {value}, which harms corosync (objective: {objective})",
    remedy="Give corosync a link of its own, or priority on the shared one",
)
def jitter(ways: Iterable[Way]) -> Measure:
    """The mean difference between successive round trips on the worst of these paths, in ms."""
    return Measure(params=_ways(ways))


def judge_packet_loss(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the percentage of echoes that didn't come back on the worst way. It is exact for those that were sent.

    A way without any reply counts only if corosync says that its link is down. Otherwise a firewall may drop pings, and
    the other ways give only a lower bound.

    Raises:
        Inconclusive: a way was not measured, or pings may be blocked and no other way lost any.
    """
    blocked = []
    measured = []
    for echo in _echoes_of_ways(test, params):
        if echo.times or echo.link_down:
            measured.append(echo)
        else:
            blocked.append(echo)
    if blocked and not any(_lost(echo) for echo in measured):
        raise _unanswered(blocked[0])
    worst = max(measured, key=lambda echo: _lost(echo) / echo.sent)
    percent = 100 * _lost(worst) / worst.sent
    about = f"{_name(worst)}, {_lost(worst)} of {worst.sent}; the worst of {len(measured)} ways"
    if blocked:
        return Measured(None, percent, None, "%", about=f"{about}; {_unanswered(blocked[0])}")
    return Measured(percent, percent, percent, "%", about=about)


@Definition(
    judge_packet_loss,
    "%",
    above="the link between the rooms loses {value} of its packets, and each loss delays corosync (objective: "
    "{objective})",
    remedy="Look for errors and drops on the ports between the rooms",
)
def packet_loss(ways: Iterable[Way]) -> Measure:
    """The percentage of lost pings on the worst of these paths."""
    return Measure(params=_ways(ways))


def judge_ring_latency(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the average round trip in ms that corosync measured since its start on the slowest way.

    Raises:
        Inconclusive: a node's corosync did not say it of another one.
    """
    echoes: dict[str, Echo] = {}
    for echo in _echoes_of_ways(test, params):
        if echo.ring_average is None:
            raise Inconclusive(f"corosync on {echo.source} does not say how far {echo.target} is")
        echoes[f"{echo.source} → {echo.target}"] = echo
    slowest = max(echoes, key=lambda way: echoes[way].ring_average or 0.0)
    average = echoes[slowest].ring_average or 0.0
    longest = echoes[slowest].ring_longest
    about = slowest if longest is None else f"{slowest}, the highest average {number(longest)} ms"
    return Measured(average, average, average, "ms", about=f"{about}; the slowest of {len(echoes)} ways")


@Definition(
    judge_ring_latency,
    "ms",
    above="corosync itself measures a round trip of {value} (objective: {objective})",
    remedy="Give corosync a link of its own, or a shorter path between the rooms",
)
def ring_latency(ways: Iterable[Way]) -> Measure:
    """Corosync's own average round trip on the slowest of these paths, in ms."""
    return Measure(params=_ways(ways))


def _echoes_of_ways(test: TestFacts, params: Mapping[str, Any]) -> list[Echo]:
    """Return the pings' results for each of the claim's ways, which are pairs of a source and a target node.

    Raises Inconclusive if a way wasn't measured.
    """
    given = params.get("ways")
    pairs = given if isinstance(given, list) else []
    ways = [(text(way[0]), text(way[1])) for way in pairs if len(strings(way)) == 2]
    if not ways:
        raise Inconclusive("the claim names no way between rooms")

    echoes = []
    unmeasured = []
    for source, target in ways:
        on_way = [echo for echo in test.echoes if (echo.source, echo.target) == (source, target)]
        if not on_way:
            unmeasured.append(f"{source} → {target}: was not asked")
        echoes += on_way
    for echo in echoes:
        if not echo.sent:
            unmeasured.append(f"{_name(echo)}: {echo.saw or 'nothing was sent'}")
    if unmeasured:
        raise Inconclusive(abridged(unmeasured, NAMED, clauses=True))
    return echoes


def _unanswered(echo: Echo) -> Inconclusive:
    """Return why a way without any reply has no figures. Proxmox's default rules accept no ping (pve-firewall)."""
    silence = f"{_name(echo)}: none of {echo.sent} echoes came back"
    if echo.link_down:
        return Inconclusive(f"{silence}, and corosync says that this link is down")
    return Inconclusive(
        f"{silence}. A firewall may drop pings, as Proxmox's does by default. Allow the macro Ping from the nodes"
    )


def _name(echo: Echo) -> str:
    return f"{echo.source} → {echo.target} ({echo.address})"


def _lost(echo: Echo) -> int:
    return echo.sent - len(echo.times)


def _percentile(ordered: Sequence[float], share: float) -> _Estimate:
    """Return the value that this share doesn't exceed, between bounds that hold in 95 of 100 samples.

    If the sample is too small, there is no upper bound. For a share of 99 % it needs 368 values.
    """
    count = len(ordered)
    risk_per_side = (1 - SURE) / 2
    low = ordered[0]
    high = None
    chance = 0.0  # that at most ``rank`` of the values lie below the true percentile
    for rank, value in enumerate(ordered):
        chance += _binomial(count, rank, share)
        # each bound is the nearest value that is wrong with no more than that risk
        if chance <= risk_per_side:
            low = value
        if chance >= 1 - risk_per_side:
            high = value
            break
    return _Estimate(low, ordered[math.ceil(share * count) - 1], high)


def _binomial(count: int, hits: int, share: float) -> float:
    logs = math.lgamma(count + 1) - math.lgamma(hits + 1) - math.lgamma(count - hits + 1)
    return math.exp(logs + hits * math.log(share) + (count - hits) * math.log(1 - share))

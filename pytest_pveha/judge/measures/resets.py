"""How long after a fault, or after its watchdog was last fed, a node was reset.

Method: contributing/judging.md, "Deaths" and "The two sides of a cut".

``test.told(NAME)`` returns the observed changes of a value, each between ``low`` and ``high`` (mono ns).
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from typing import Any, Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.deaths import death_of
from pytest_pveha.judge.intervals import Span
from pytest_pveha.judge.measured import Measured, between, counted
from pytest_pveha.judge.observed_during_fault import answered_since
from pytest_pveha.judge.records import SECOND, TestFacts, strings, text
from pytest_pveha.judge.registry import Definition, HasName, Measure, names
from pytest_pveha.judge.scene import reset_since
from pytest_pveha.judge.tested_fault import begin_of, effect_of
from pytest_pveha.logbook.kinds import Seen

STAMP_AFTER_FEED: Final = round(0.3 * SECOND)
"""How long after an LRM fed its watchdog its status is in the cluster's file system (LRM.pm: lock, feed, status)."""

MUX_TIMEOUT: Final = 60 * SECOND
"""watchdog-mux stops feeding the hardware this long after a client's last update (pve-ha-manager watchdog-mux.c)."""
HARDWARE_TIMEOUT: Final = 10 * SECOND
"""The hardware watchdog resets the node this long after the mux stops feeding (pve-ha-manager watchdog-mux.c)."""
LRM_ROUND: Final = 10 * SECOND
"""An active LRM renews its lock and feeds its watchdog at least once in a round of this length (pve-ha-manager LRM.pm).
"""
WARNS_AFTER: Final = (50 * SECOND, 52 * SECOND)
"""watchdog-mux warns of a client that has not fed it for so long: it counts whole seconds, and looks once a second
(pve-ha-manager watchdog-mux.c)."""
EXPIRES_AFTER: Final = (MUX_TIMEOUT, MUX_TIMEOUT + 2 * SECOND)
"""The same for the line that it has given the client up, which is the only one on Proxmox VE 8."""

SOFTDOG: Final = "Software Watchdog"
"""What softdog calls itself (softdog.c)."""


def which_watchdog(test: TestFacts, params: Mapping[str, Any]) -> str:
    """Return in words which watchdog the node had: a software one ends with the kernel that it watches."""
    node = text(params.get("node"))
    watchdogs = [seen.new for seen in test.told(f"watchdog/{node}")]
    if not watchdogs:
        return "which watchdog it has was not seen"
    kind = "the kernel's own timer" if watchdogs[-1] == SOFTDOG else "hardware"
    return f"watchdog: {watchdogs[-1]}, {kind}{_bmc_logs(test, [node])}"


def _bmc_logs(test: TestFacts, nodes: Sequence[str]) -> str:
    """Return what the BMCs' own logs say of the nodes, as the end of a sentence. It decides nothing."""
    logs = []
    for node in dict.fromkeys(nodes):
        events = dict.fromkeys(seen.new for seen in test.told(f"bmc_log/{node}"))
        if events:
            logs.append(f"{node} {', '.join(events)}")
    return f"; in its BMC's log: {'; '.join(logs)}" if logs else ""


def victim_of(test: TestFacts, params: Mapping[str, Any]) -> str:
    """Return the node that the claim names as the fault's victim, or else the node that the fault names.

    Raises:
        Inconclusive: neither names one, or the test has no fault that took effect.
    """
    fault, _, _ = effect_of(test)
    node = text(params.get("node")) or fault.node
    if not node:
        raise Inconclusive("the claim names no node that died")
    return node


def judge_reset_after(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the fault taking effect to the node's death."""
    _, low, high = effect_of(test)
    return _until_death(test, victim_of(test, params), low, high)


@Definition(
    judge_reset_after,
    "s",
    above="the watchdog of {subject} fired only {value} after the fault, so its guests could run twice (objective: "
    "{objective})",
    title="reset after the fault",
    remark=which_watchdog,
    remedy="Check which watchdog the node uses (/etc/default/pve-ha-manager), and its timeout",
)
def reset_after(victim: HasName) -> Measure:
    """From the fault taking effect to the victim's reset, in seconds."""
    return Measure(params={"node": victim.name}, subject=victim.name)


def judge_reset_after_last_feed(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the LRM's last feed to the node's death.

    The LRM writes its status right after it feeds. That status was read until the moment of the fault.
    """
    _, _, high = effect_of(test)
    node = victim_of(test, params)
    begin = begin_of(test)
    feeds = [seen for seen in test.told(f"lrm_stamp/{node}") if seen.old is not None and begin <= seen.high <= high]
    if not feeds:
        raise Inconclusive(f"when the LRM of {node} fed its watchdog last was not seen")
    last = max(feeds, key=lambda seen: seen.high)
    # the feed came up to ``STAMP_AFTER_FEED`` before the status
    return _until_death(test, node, last.low - STAMP_AFTER_FEED, last.high)


@Definition(
    judge_reset_after_last_feed,
    "s",
    above="the watchdog of {subject} fired only {value} after its last feed, so its guests could run twice "
    "(objective: {objective})",
    title="reset after the last feed of its watchdog",
    remark=which_watchdog,
    remedy="Check which watchdog the node uses (/etc/default/pve-ha-manager), and its timeout",
)
def reset_after_last_feed(victim: HasName) -> Measure:
    """From the victim's LRM feeding its watchdog for the last time to the victim's reset, in seconds."""
    return Measure(params={"node": victim.name}, subject=victim.name)


def _until_death(test: TestFacts, node: str, low: int, high: int) -> Measured:
    death = death_of(test, node, by_api=False)
    return between(max(0, death.low - high), max(0, death.high - low))


def judge_starved_for(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the shortest time, of the claim's nodes, from the last feed of a node's watchdog to that node's death.

    watchdog-mux logs a warning 50 s after the last feed, and the expiry after 60 s. A node that died without either
    line was last fed one LRM round before the cut, or later.

    Raises:
        Inconclusive: the claim names no node, or nobody saw the death of one.
    """
    begin = begin_of(test)
    spans = {}
    for node in nodes_to_die(params):
        death = death_of(test, node)
        feed = _last_feed(test, node, begin, death.low)
        if feed is None:
            # watchdog-mux logged nothing, so the feed may have come at any time up to the death
            spans[node] = 0, death.high - (begin - LRM_ROUND)
        else:
            fed_low, fed_high = feed
            spans[node] = death.low - fed_high, death.high - fed_low
    measured = least_of(spans)
    return replace(measured, about=measured.about + _bmc_logs(test, sorted(spans)))


@Definition(
    judge_starved_for,
    "s",
    below="a node was reset only {value} after the last feed of its watchdog, by something that doesn't wait for "
    "quorum (expected: {objective})",
    remedy="Look for a second watchdog or another program that resets the node",
)
def starved_for(nodes: Iterable[HasName]) -> Measure:
    """Seconds from the last feed of a node's watchdog to its death; the shortest of these nodes."""
    return Measure(params={"nodes": names(nodes)})


def _last_feed(test: TestFacts, node: str, begin: int, died: int) -> Span | None:
    """Return the bounds of the last feed of the node's watchdog, by watchdog-mux's log; None if that logs nothing.

    It is calculated back from the first warning ("starving") after which the watchdog wasn't fed again, or else from
    the line about the expiry.
    """

    def logged(word: str) -> list[Seen]:
        return [seen for seen in test.told(f"{word}/{node}") if begin <= seen.low <= died]

    warnings = []
    for warning in logged("starving"):
        was_fed_again = any(feed.new == warning.new and feed.high >= warning.high for feed in logged("fed"))
        if not was_fed_again:
            warnings.append(warning)
    log_lines = warnings or logged("expired")
    least_delay, most_delay = WARNS_AFTER if warnings else EXPIRES_AFTER  # from the last feed to such a line
    feeds = [(line.low - most_delay, line.high - least_delay) for line in log_lines]
    return min(feeds, default=None)


def nodes_to_die(params: Mapping[str, Any]) -> list[str]:
    """Return the nodes whose death the claim expects. Raises Inconclusive if it names none."""
    nodes = strings(params.get("nodes"))
    if not nodes:
        raise Inconclusive("the claim names no node that was to die")
    return nodes


def least_of(spans: Mapping[str, Span]) -> Measured:
    """Return the least of the nodes' durations (ns), with each node's own duration in words."""
    least = between(min(low for low, _ in spans.values()), min(high for _, high in spans.values()))
    return replace(least, about="; ".join(f"{node} {between(*span)}" for node, span in sorted(spans.items())))


def judge_last_reset(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the cut to the death of the last of the nodes.

    Raises:
        Inconclusive: the claim names no node, or nobody saw the death of one.
    """
    fault, _, high = effect_of(test)
    deaths = [death_of(test, node) for node in nodes_to_die(params)]
    # the cut was in force when its injection had returned
    cut_by = high if fault.after is None else fault.after
    last_lived = max(death.low for death in deaths)
    all_dead = max(death.high for death in deaths)
    return between(max(0, last_lived - cut_by), all_dead - begin_of(test))


@Definition(
    judge_last_reset,
    "s",
    above="a node without quorum kept running for {value} (objective: {objective})",
    remedy="Check the watchdog of the node that was reset last",
)
def last_reset(nodes: Iterable[HasName]) -> Measure:
    """Seconds from the cut to the death of the last of these nodes."""
    return Measure(params={"nodes": names(nodes)})


def judge_sides_reset(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return on how many sides of the cut a node was reset."""
    begin = begin_of(test)
    sides = [strings(params.get("one")), strings(params.get("other"))]
    for node in chain(*sides):
        if not answered_since(test, node, begin):
            raise Inconclusive(f"{node} was not asked for its boot id")
    reset = reset_since(test, begin)
    count = sum(not reset.isdisjoint(side) for side in sides)
    return counted(count, count)


@Definition(
    judge_sides_reset,
    "count",
    above="nodes were reset on {value} sides of the cut (objective: {objective})",
    remedy="Check the votes of both sides, and that both reach the quorum device",
)
def sides_reset(one: Iterable[HasName], other: Iterable[HasName]) -> Measure:
    """On how many sides of a cut a node was reset."""
    return Measure(params={"one": names(one), "other": names(other)})


def judge_power_spread(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the first to the last of the nodes losing power.

    Raises:
        Inconclusive: the claim names no node, or the BMC of one was not seen to say off.
    """
    begin = begin_of(test)
    losses = [_power_loss(test, node, begin) for node in strings(params.get("nodes"))]
    if not losses:
        raise Inconclusive("the claim names no node that was to lose power")
    lows = [max(begin, loss.low) for loss in losses]
    highs = [loss.high for loss in losses]
    return between(max(0, max(lows) - min(highs)), max(highs) - min(lows))


def _power_loss(test: TestFacts, node: str, begin: int) -> Seen:
    """Return when the node lost power: when it fell silent, if that was seen, or else when its BMC said off."""
    off = [seen for seen in test.told(f"chassis/{node}") if seen.new == "off" and seen.high >= begin]
    if not off:
        raise Inconclusive(f"the BMC of {node} was not seen to say off")
    by_bmc = min(off, key=lambda seen: seen.high)
    for seen in reversed(test.told(f"answering/{node}")):
        if (seen.old, seen.new) == ("yes", "no") and begin <= seen.high and seen.low <= by_bmc.high:
            return seen
    return by_bmc


@Definition(
    judge_power_spread,
    "s",
    above="the nodes lost power {value} apart, so this was no loss of a whole room (objective: {objective})",
    remedy="Check why a BMC was slow, and repeat the test",
)
def power_spread(nodes: Iterable[HasName]) -> Measure:
    """From the first to the last of these nodes losing power, in seconds."""
    return Measure(params={"nodes": names(nodes)})

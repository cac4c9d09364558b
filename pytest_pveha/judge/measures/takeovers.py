"""Whether the survivors took over a dead node's guests after its death, and not before.

Method: contributing/judging.md, "Deaths" and "The two sides of a cut".
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, Protocol

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.deaths import death_if_seen, death_of
from pytest_pveha.judge.measured import Measured, between, counted, seconds_down, seconds_up
from pytest_pveha.judge.measures.resets import (
    HARDWARE_TIMEOUT,
    LRM_ROUND,
    MUX_TIMEOUT,
    least_of,
    nodes_to_die,
    victim_of,
)
from pytest_pveha.judge.observed_during_fault import inside, watched_since
from pytest_pveha.judge.phases import first_start
from pytest_pveha.judge.records import SECOND, TestFacts, known, mapping, strings, text
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure
from pytest_pveha.judge.tested_fault import begin_of, effect_of
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement

LOCK_LIFETIME: Final = 120 * SECOND
"""The survivors may take over a node's guests this long after it last renewed its lock (pve-cluster, pmxcfs)."""


class HasHomes(Protocol):
    """Guests whose nodes were noted before the fault: service id → node."""

    @property
    def homes(self) -> Mapping[str, str]: ...


def judge_not_before_death(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many seconds after the victim's watchdog must have fired the guest started; negative if before.

    The survivors can't see a death. They may start the guest only when the victim's watchdog has surely reset it:
    60 s + 10 s after its last feed, which came at most one LRM round before the fault took effect.
    """
    fault, effect_low, effect_high = effect_of(test)
    if not fault.ends_feeding:
        raise Inconclusive(f"when the victim of a {fault.type} fed its watchdog last is not known")
    victim = victim_of(test, params)
    # the bounds of the moment at which its watchdog has surely reset the victim
    dead_low = effect_low - LRM_ROUND + MUX_TIMEOUT + HARDWARE_TIMEOUT
    dead_high = effect_high + MUX_TIMEOUT + HARDWARE_TIMEOUT
    start_low, start_high = _new_start(test, subject, effect_high, victim)
    if start_low is None:  # only a response shows that it ran, which can prove a start too early but no other
        if start_high < dead_low:
            return Measured(None, seconds_down(effect_low - dead_high), seconds_up(start_high - dead_low), "s")
        raise Inconclusive(f"where and since when {subject} runs was not seen on the nodes themselves")
    margin_low = start_low - dead_high
    margin_high = start_high - dead_low
    middle = seconds_down((margin_low + margin_high) // 2)
    return Measured(middle, seconds_down(margin_low), seconds_up(margin_high), "s")


@Definition(
    judge_not_before_death,
    "s",
    below="{subject} was started elsewhere before the watchdog of {node} could have fired, so it could run twice "
    "(margin: {value})",
    title="start after the victim's death",
    remedy="Check the nodes' clocks and the versions of pve-ha-manager, and read the log of pve-ha-crm",
)
def not_before_death(guests: Iterable[HasSid], victim: HasName) -> Measure:
    """Seconds from when the victim's watchdog has surely reset it to each guest's start elsewhere."""
    return Measure(guests=tuple(guests), params={"node": victim.name})


def _new_start(test: TestFacts, subject: str, node_dead_by: int, victim: str) -> tuple[int | None, int]:
    """Return between which moments the guest first ran elsewhere; the first is None if only an upper bound is known.

    An answer proves only that the guest ran by then.

    Raises:
        Inconclusive: neither a new process nor an answer was seen.
    """
    start = first_start(test, subject, begin_of(test), victim)
    answered_by = _first_answer(test, subject, node_dead_by)
    if start is None:
        if answered_by is None:
            raise Inconclusive(f"{subject} was not seen running elsewhere")
        return None, answered_by
    high = start.high if answered_by is None else min(start.high, answered_by)
    if start.low is None or start.low > high:  # a guest that answered before that process began had an earlier one
        return None, high
    return start.low, high


def _first_answer(test: TestFacts, subject: str, node_dead_by: int) -> int | None:
    """Return by when the guest first responded again after an outage that followed its node's death; None if never.

    A bad answer before the death is a lost packet, and the next good one still comes from the old node.
    """
    ends = []
    for streaks in test.probes(subject).values():
        was_down = False
        for streak in known(streaks):
            was_down = was_down or (streak.answer == "bad" and streak.last >= node_dead_by)
            if was_down and streak.answer == "good":
                ends.append(streak.first_end)
                break
    return min(ends, default=None)


def judge_start_after_death(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the observed death of the guest's node to the guest's start elsewhere.

    Raises:
        Inconclusive: nobody saw the death, or since when the guest runs elsewhere.
    """
    home = text(mapping(params.get("homes")).get(subject))
    if not home:
        raise Inconclusive(f"on which node {subject} ran before is not on record")
    start = first_start(test, subject, begin_of(test), home)
    if start is None or start.low is None:
        raise Inconclusive(f"where and since when {subject} runs was not seen on the nodes themselves")
    death = death_of(test, home)
    return between(start.low - death.high, start.high - death.low)


@Definition(
    judge_start_after_death,
    "s",
    below="{subject} was started elsewhere while its node was still running (margin: {value})",
    remedy="Check the watchdog of the guest's old node. If the guest is yours, check its disks for damage",
)
def start_after_death(guests: Iterable[HasSid], at: HasHomes) -> Measure:
    """Seconds from the observed death of each guest's node to the guest's start elsewhere."""
    return Measure(guests=tuple(guests), params={"homes": dict(sorted(at.homes.items()))})


def judge_half_alive(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many of the guests surely, and how many possibly, started elsewhere while the victim still ran."""
    node = victim_of(test, params)
    begin = begin_of(test)
    guests = strings(params.get("guests"))
    if not guests:
        raise Inconclusive("the claim names no guest")
    # the fault may silence the API of a node that lives on, so that silence shows no death
    death = death_if_seen(test, node, by_api=False)
    lived_until = max(_last_seen_alive(test, node), death.low if death else 0)
    sure_count = possible_count = 0
    for sid in guests:
        start = first_start(test, sid, begin, node)
        if start is None:
            continue  # it came back where it was
        if start.high <= lived_until:
            sure_count += 1
        elif death is None:
            raise Inconclusive(f"whether {node} was reset was not seen, and {sid} runs elsewhere")
        earliest_start = begin if start.low is None else start.low
        if death is None or earliest_start < death.high:
            possible_count += 1
    return counted(sure_count, max(sure_count, possible_count))


@Definition(
    judge_half_alive,
    "count",
    above="{value} of the guests of {subject} were started elsewhere while it was still running, so they may have "
    "run twice",
    title="guests started elsewhere before its death",
    remedy="Give the node a hardware watchdog. If guests of yours ran on it, check their disks for damage",
    disproves=Premise.WATCHDOG | Premise.TESTED,
)
def half_alive(guests: Iterable[HasSid], victim: HasName) -> Measure:
    """How many of the victim's guests started elsewhere before the victim was reset."""
    params = {"node": victim.name, "guests": sorted(guest.sid for guest in guests)}
    return Measure(params=params, subject=victim.name)


def _last_seen_alive(test: TestFacts, node: str) -> int:
    """Return the last moment (mono ns) at which the node was seen with its old boot id; 0 if it never was."""
    moments = [seen.new for seen in test.told(f"lives/{node}") if seen.new.isdigit()]
    return max(map(int, moments), default=0)


def judge_fence_margin(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from a cut-off node's death until HA could take over its guests; the least of the nodes.

    The survivors take over 120 s after the last lock renewal that they saw. It came at most one LRM round before the
    cut; later renewals don't reach them.

    Raises:
        Inconclusive: the claim names no node, or nobody saw the death of one.
    """
    fault, _, high = effect_of(test)
    begin = begin_of(test)
    cut_by = high if fault.after is None else fault.after
    margins = {}
    for node in nodes_to_die(params):
        death = death_of(test, node)
        # bounds: the earliest expiry of its lock minus its latest death, and the other way round
        margins[node] = begin - LRM_ROUND + LOCK_LIFETIME - death.high, cut_by + LOCK_LIFETIME - death.low
    return least_of(margins)


@Definition(
    judge_fence_margin,
    "s",
    below="an isolated node was reset only {value} before other nodes may take over its guests (objective: "
    "{objective})",
    remedy="Check the node's watchdog, and that corosync's token and consensus timeouts aren't too long",
)
def fence_margin(at: HasHomes) -> Measure:
    """The shortest time from the death of these guests' nodes until HA could take them over, in seconds."""
    return Measure(params={"nodes": sorted(set(at.homes.values()))})


def judge_fences(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many nodes the HA manager fenced, or wanted to fence, since the fault.

    A fence can pass between two looks, so zero counts only if the nodes' journals name none either.
    """
    fault = test.fault()
    begin = fault.before if fault is not None and fault.before is not None else 0
    if inside(test, "api"):  # if the test watched the API throughout, that watch must have no gaps
        begin = watched_since(test, "api")
    fenced = {_fenced_node(seen) for seen in test.seen if seen.high >= begin} - {None}
    # the audit ``bad_news`` searches the nodes' journals
    journals_are_clean = {audit.answer for audit in test.audits if audit.audit == "bad_news"} == {"yes"}
    return counted(len(fenced), len(fenced) if journals_are_clean else None)


def _fenced_node(seen: Seen) -> str | None:
    """Return the node that HA has fenced or wants to fence by this observation; None if it is about no fence."""
    kind, _, name = seen.what.partition("/")
    if kind == "acknowledged" or (kind == "node_status" and seen.new == "fence"):
        return name
    if kind == "service" and Placement.of(seen.new).state == "fence":
        return Placement.of(seen.new).node
    return None


@Definition(
    judge_fences,
    "count",
    above="HA fenced {value} of the nodes that should have stayed up",
    title="nodes fenced",
    remedy="Read the log of pve-ha-crm, and check the corosync links of the fenced node",
)
def fences() -> Measure:
    """How many nodes HA fenced or wanted to fence. A result of zero also needs the nodes' logs to show none."""
    return Measure()

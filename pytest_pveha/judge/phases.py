"""The phases of an incident, each with the moment at which it began, in seconds since the fault took effect."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge import old_lines
from pytest_pveha.judge.incident import begin_of, effect_of
from pytest_pveha.judge.measures.durations import recovery
from pytest_pveha.judge.records import FaultRecord, TestFacts, strings
from pytest_pveha.record.kinds import Seen
from pytest_pveha.terms.expectations import WHOLE_QUORUM
from pytest_pveha.terms.placement import Placement, node_in, seen_name

NAMES: Final = (
    "fault", "membership lost", "node unknown", "fence", "acknowledged", "recovery", "start", "running", "agent",
    "application", "node back", "quorum whole",
)  # fmt: skip
"""Every phase, in order."""

AIMED_AT: Final = ("nodes", "cut_off", "rest")
"""Parameters in which faults of several nodes name them: all of them, or those on either side of a cut."""


@dataclass(frozen=True, slots=True)
class Phase:
    """A phase began ``start`` seconds after the fault took effect; the true value is between ``low`` and ``high``."""

    name: str
    start: float
    low: float
    high: float
    source: str


@dataclass(frozen=True, slots=True)
class _Moment:
    low: int
    high: int
    source: str


def zero_of(test: TestFacts) -> int | None:
    """Return the moment (mono ns) from which phases count: the middle of the bounds of the fault's effect."""
    try:
        _, low, high = effect_of(test)
    except Inconclusive:
        return None
    return (low + high) // 2


def phases(test: TestFacts) -> list[Phase]:
    """Return the observed phases in order; none if no fault took effect.

    A phase begins for the incident when it has begun for the last node or guest.
    """
    zero = zero_of(test)
    if zero is None:
        return []
    moments = _moments(test)
    return [
        Phase(
            name=name,
            start=_seconds((moments[name].low + moments[name].high) // 2 - zero),
            low=_seconds(moments[name].low - zero),
            high=_seconds(moments[name].high - zero),
            source=moments[name].source,
        )
        for name in NAMES
        if name in moments
    ]


def _seconds(nanoseconds: int) -> float:
    return nanoseconds // 1000 / 1_000_000


def _moments(test: TestFacts) -> dict[str, _Moment]:
    fault, low, high = effect_of(test)
    begin = begin_of(test)
    victims = _victims(test, fault, begin)
    services = [
        what for what in _names(test, "service/") if any(_was_on(seen, victims) for seen in _since(test, what, begin))
    ]
    moments: dict[str, _Moment | None] = {"fault": _Moment(low, high, f"{fault.type} took effect")}

    def last(kind: str, names: Iterable[str], fits: Callable[[Seen], bool]) -> _Moment | None:
        return _latest(_first(_since(test, f"{kind}{name}", begin), fits) for name in names)

    moments["membership lost"] = last("membership/", victims, lambda seen: seen.new == "offline")
    moments["node unknown"] = last(
        "node_status/", victims, lambda seen: seen.new == "unknown" and seen.old not in (None, "fence")
    )
    moments["fence"] = last("node_status/", victims, lambda seen: seen.new == "fence")
    moments["acknowledged"] = _latest(_acknowledged(test, node, begin) for node in victims)
    moments["recovery"] = last("", services, lambda seen: _state(seen.new) == "recovery")
    managed = [what for what in services if not _was_left_to_people(test, what, begin)]
    moments["start"] = last("", managed, lambda seen: _placed(seen, victims))
    moments["running"] = _latest(_started(test, what.partition("/")[2], begin, victims) for what in services)
    moments["agent"] = last("", _names(test, "agent/"), lambda seen: seen.new in ("yes", "up", "good"))
    moments["application"] = _application(test)
    moments["node back"] = _latest(_back(_since(test, f"membership/{node}", begin)) for node in victims)
    moments["quorum whole"] = _quorum_whole(test, begin)
    return {name: moment for name, moment in moments.items() if moment is not None}


def _victims(test: TestFacts, fault: FaultRecord, begin: int) -> list[str]:
    """Return the nodes that the cluster missed, of those that the fault was aimed at; else the fault's own node."""
    aimed = {fault.node or "", *(name for key in AIMED_AT for name in strings(fault.params.get(key)))} - {""}
    missed = [
        node
        for node in sorted(aimed)
        if any(seen.new == "offline" for seen in _since(test, f"membership/{node}", begin))
        or any(seen.new in ("unknown", "fence") for seen in _since(test, f"node_status/{node}", begin))
    ]
    return missed or ([fault.node] if fault.node else [])


def _names(test: TestFacts, kind: str) -> list[str]:
    """Return the sorted names of that kind for which something was seen."""
    return test.once(("names", kind), lambda: sorted({seen.what for seen in test.seen if seen.what.startswith(kind)}))


def _since(test: TestFacts, what: str, begin: int) -> list[Seen]:
    """Return the changes of ``what`` since the fault, without the first look at it."""
    return [seen for seen in test.told(what) if seen.high >= begin and seen.old not in (None, seen.new)]


def _first(seen: Iterable[Seen], fits: Callable[[Seen], bool]) -> _Moment | None:
    """Return the first such change. If several sources saw it, return the one with the closest bounds."""
    changes = sorted((change for change in seen if fits(change)), key=lambda change: (change.high, change.low))
    if not changes:
        return None
    same = [change for change in changes if change.low <= changes[0].high]
    return _moment(min(same, key=lambda change: (change.high - change.low, change.high, change.source)))


def _latest(moments: Iterable[_Moment | None]) -> _Moment | None:
    """Return the last of these moments; None if there is none."""
    known = [moment for moment in moments if moment is not None]
    return max(known, key=lambda moment: (moment.high, moment.low, moment.source), default=None)


def _acknowledged(test: TestFacts, node: str, begin: int) -> _Moment | None:
    """Return when the HA manager called the node fenced: in its own log, or else by the node's state."""
    lines = [
        change for change in test.told(f"acknowledged/{node}") if change.high >= begin and change.old != change.new
    ]
    return _first(lines, lambda change: True) or _first(
        _since(test, f"node_status/{node}", begin), lambda change: (change.old, change.new) == ("fence", "unknown")
    )


def _moment(seen: Seen) -> _Moment:
    return _Moment(seen.low, seen.high, seen.source)


def _state(value: str) -> str:
    return Placement.of(value).state


def _was_on(seen: Seen, victims: Sequence[str]) -> bool:
    """Return whether the service was on a victim until then. Others may move later for other reasons."""
    return Placement.of(seen.old).node in victims


def _placed(seen: Seen, victims: Sequence[str]) -> bool:
    """Return whether the HA manager gave the service to a node that is no victim."""
    state, node = Placement.of(seen.new)
    return state in ("started", "starting") and node not in ("", *victims)


def _was_left_to_people(test: TestFacts, service: str, begin: int) -> bool:
    """Return whether HA ignored the service during the fault: the manager's status was read, and didn't list it."""
    looks = [seen.low for what in _names(test, "node_status/") for seen in test.told(what) if seen.source == "api"]
    gaps = [seen for seen in _since(test, service, begin) if seen.low < begin]
    return any(gap.low < look < gap.high for gap in gaps for look in looks)


def reassigned(test: TestFacts, subject: str) -> tuple[str, int] | None:
    """Return the lost node of a guest, and by when (mono ns) HA had given it another; None if it didn't fail over."""
    begin = begin_of(test)
    victims = _victims(test, effect_of(test)[0], begin)
    changes = _since(test, f"service/{subject}", begin)
    lost = next((Placement.of(seen.old).node for seen in changes if _was_on(seen, victims)), None)
    placed = _first(changes, lambda seen: _placed(seen, victims))
    if not lost or placed is None or _was_left_to_people(test, f"service/{subject}", begin):
        return None
    moved = any(_state(seen.new) in ("migrate", "relocate") for seen in changes if seen.high <= placed.high)
    return None if moved else (lost, placed.high)


def _started(test: TestFacts, subject: str, begin: int, victims: Sequence[str]) -> _Moment | None:
    start = first_start(test, subject, begin, *victims)
    return None if start is None or start[0] is None else _Moment(start[0], start[1], start[2])


def first_start(test: TestFacts, subject: str, begin: int, *victims: str) -> tuple[int | None, int, str] | None:
    """Return between which moments the guest's process first began on a node that is no victim, and the source.

    The first moment is None if there is no lower bound. ``process_start/SID@NODE`` lines have bounds from the process's
    own age. ``process/SID@NODE`` lines bound a start only if the process was seen to be absent before.
    """
    aged: dict[str, Seen] = {}
    looked: dict[str, Seen] = {}
    lines = [*test.told(seen_name("process_start", subject)), *test.told(seen_name("process", subject))]
    for line in sorted(lines, key=lambda seen: (seen.high, seen.low)):
        kind, node = line.what.partition("/")[0], node_in(line.what)
        if node in ("", *victims) or line.high < begin:
            continue
        if kind == "process_start":
            aged.setdefault(node, line)
        elif line.new == "running":
            looked.setdefault(node, line)
    starts = [aged.get(node) or looked[node] for node in sorted(aged.keys() | looked.keys())]
    if not starts:
        return None
    blind = any(line.old is None and line.what.startswith("process/") for line in starts)
    earliest = min(starts, key=lambda line: (line.high, line.low))
    return None if blind else min(line.low for line in starts), earliest.high, earliest.source


def _application(test: TestFacts) -> _Moment | None:
    """Return when the last guest that went away gave lasting good answers again; None if one of them never did."""
    moments = []
    for subject in sorted({run.subject for run in test.runs if not run.subject.startswith("node:")}):
        try:
            recovered = recovery(test, subject)
        except Inconclusive:
            continue
        if recovered.high is None:
            return None
        moments.append(_Moment(recovered.low, recovered.high, "samples"))
    return max(moments, key=lambda recovered: (recovered.high, recovered.low), default=None)


def _back(seen: Sequence[Seen]) -> _Moment | None:
    lost = _first(seen, lambda change: change.new == "offline")
    if lost is None:
        return None
    later = [change for change in seen if change.low >= lost.low and change.high > lost.high]
    return _first(later, lambda change: change.new == "online")


def _quorum_whole(test: TestFacts, begin: int) -> _Moment | None:
    seen = _since(test, "quorate", begin)
    lost = _first(seen, lambda row: row.new != "yes")
    if lost is not None:
        regained = _first([row for row in seen if row.low >= lost.low], lambda row: row.new == "yes")
        if regained is not None:
            return regained
    for row in test.expects:
        low, high = row.low, row.high
        if low is None or high is None or low > high or high < begin or row.outcome != "met":
            continue
        if row.code == WHOLE_QUORUM if row.code else old_lines.is_whole_quorum(row):
            return _Moment(low, high, "every node's view")
    return None

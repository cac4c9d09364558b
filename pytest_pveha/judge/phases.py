"""The phases of an incident, each with the moment at which it began, in seconds since the fault took effect.

``test.told(NAME)`` returns the observed changes of a value, each between ``low`` and ``high`` (mono ns). A *victim* is
a node that the fault took down.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import seconds_down
from pytest_pveha.judge.measures.durations import recovery
from pytest_pveha.judge.records import FaultRecord, TestFacts, strings
from pytest_pveha.judge.stored_tests import PHASES, Phase
from pytest_pveha.judge.tested_fault import begin_of, effect_of
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.terms.expectations import WHOLE_QUORUM
from pytest_pveha.terms.placement import Placement, node_in, seen_name

AIMED_AT: Final = ("nodes", "cut_off", "rest")
"""Parameters in which faults of several nodes name them: all of them, or those on either side of a cut."""


@dataclass(frozen=True, slots=True)
class _Moment:
    low: int
    high: int
    source: str


class ProcessStart(NamedTuple):
    """A guest's process began between ``low`` and ``high`` (mono ns). ``low`` is None without a lower bound."""

    low: int | None
    high: int
    source: str


class Reassignment(NamedTuple):
    """HA had given a guest of ``lost_node`` another node by the moment ``by`` (mono ns)."""

    lost_node: str
    by: int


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
    observed = []
    for name in PHASES:
        if moment := moments.get(name):
            low = moment.low - zero
            high = moment.high - zero
            start = seconds_down((low + high) // 2)
            observed.append(Phase(name, start, seconds_down(low), seconds_down(high), moment.source))
    return observed


def _moments(test: TestFacts) -> dict[str, _Moment | None]:
    """Return when each phase had begun for the last node or guest; None if it wasn't seen."""
    fault, low, high = effect_of(test)
    begin = begin_of(test)
    victims = _victims(test, fault, begin)
    memberships = [f"membership/{node}" for node in victims]
    node_states = [f"node_status/{node}" for node in victims]
    services = _services_of(test, victims, begin)
    # without the services that HA ignored during the fault
    managed = [service for service in services if not _was_left_to_people(test, service, begin)]

    def last_to_change(names: Iterable[str], fits: Callable[[Seen], bool]) -> _Moment | None:
        return _latest(_first(_since(test, name, begin), fits) for name in names)

    return {
        "fault": _Moment(low, high, f"{fault.type} took effect"),
        "membership lost": last_to_change(memberships, lambda seen: seen.new == "offline"),
        "node unknown": last_to_change(node_states, lambda seen: seen.new == "unknown" and seen.old != "fence"),
        "fence": last_to_change(node_states, lambda seen: seen.new == "fence"),
        "acknowledged": _latest(_acknowledged(test, node, begin) for node in victims),
        "recovery": last_to_change(services, lambda seen: Placement.of(seen.new).state == "recovery"),
        "start": last_to_change(managed, lambda seen: _placed(seen, victims)),
        "running": _latest(_started(test, name.removeprefix("service/"), begin, victims) for name in services),
        "agent": last_to_change(_names(test, "agent/"), lambda seen: seen.new in ("yes", "up", "good")),
        "application": _application(test),
        "node back": _latest(_back(_since(test, name, begin)) for name in memberships),
        "quorum whole": _quorum_whole(test, begin),
    }


def _services_of(test: TestFacts, victims: Sequence[str], begin: int) -> list[str]:
    """Return the names, such as ``service/vm:101``, of the services that changed on a victim since the fault."""
    services = []
    for name in _names(test, "service/"):
        if any(_was_on(seen, victims) for seen in _since(test, name, begin)):
            services.append(name)
    return services


def _victims(test: TestFacts, fault: FaultRecord, begin: int) -> list[str]:
    """Return the fault's target nodes that the cluster lost; if it lost none, the node that the fault names."""
    aimed_at = {fault.node or ""}
    for key in AIMED_AT:
        aimed_at.update(strings(fault.params.get(key)))
    missed = []
    for node in sorted(aimed_at - {""}):
        left_corosync = any(seen.new == "offline" for seen in _since(test, f"membership/{node}", begin))
        missed_by_ha = any(seen.new in ("unknown", "fence") for seen in _since(test, f"node_status/{node}", begin))
        if left_corosync or missed_by_ha:
            missed.append(node)
    if not missed and fault.node:
        return [fault.node]
    return missed


def _names(test: TestFacts, kind: str) -> list[str]:
    """Return the sorted names of that kind for which something was seen."""
    return test.once_per_event(
        ("names", kind), lambda: sorted({seen.what for seen in test.seen if seen.what.startswith(kind)})
    )


def _since(test: TestFacts, what: str, begin: int) -> list[Seen]:
    """Return the changes of ``what`` since the fault, without the first look at it."""
    return [seen for seen in test.told(what) if seen.high >= begin and seen.is_change]


def _first(seen: Iterable[Seen], fits: Callable[[Seen], bool]) -> _Moment | None:
    """Return when the first change that ``fits`` happened, by the most exact source; None if none fits."""
    changes = sorted((change for change in seen if fits(change)), key=lambda change: (change.high, change.low))
    if not changes:
        return None
    # several sources may have seen that same change; the one with the narrowest bounds wins
    same = [change for change in changes if change.low <= changes[0].high]
    most_exact = min(same, key=lambda change: (change.high - change.low, change.high, change.source))
    return _Moment(most_exact.low, most_exact.high, most_exact.source)


def _latest(moments: Iterable[_Moment | None]) -> _Moment | None:
    """Return the last of these moments; None if there is none."""
    known = [moment for moment in moments if moment is not None]
    return max(known, key=lambda moment: (moment.high, moment.low, moment.source), default=None)


def _acknowledged(test: TestFacts, node: str, begin: int) -> _Moment | None:
    """Return when the HA manager called the node fenced: in its own log, or else by the node's state."""
    logged = _first(test.told(f"acknowledged/{node}"), lambda line: line.high >= begin and line.old != line.new)
    if logged is not None:
        return logged
    states = _since(test, f"node_status/{node}", begin)
    return _first(states, lambda change: (change.old, change.new) == ("fence", "unknown"))


def _was_on(seen: Seen, victims: Sequence[str]) -> bool:
    """Return whether the service was on a victim until then. Others may move later for other reasons."""
    return Placement.of(seen.old).node in victims


def _placed(seen: Seen, victims: Sequence[str]) -> bool:
    """Return whether the HA manager gave the service to a node that is no victim."""
    state, node = Placement.of(seen.new)
    return state in ("started", "starting") and node not in ("", *victims)


def _was_left_to_people(test: TestFacts, service: str, begin: int) -> bool:
    """Return whether HA ignored the service during the fault, as it does in the state "ignored".

    HA's status doesn't list such a service. So it was ignored if the status was read between two sightings of the
    service, of which the first came before the fault.
    """
    status_readings = []
    for name in _names(test, "node_status/"):
        status_readings += [seen.low for seen in test.told(name) if seen.source == "api"]
    for change in _since(test, service, begin):
        was_unseen_since_before_fault = change.low < begin
        if was_unseen_since_before_fault and any(change.low < look < change.high for look in status_readings):
            return True
    return False


def reassigned(test: TestFacts, subject: str) -> Reassignment | None:
    """Return the lost node of a guest, and by when HA had given it another; None if it didn't fail over."""
    fault, _, _ = effect_of(test)
    begin = begin_of(test)
    victims = _victims(test, fault, begin)
    changes = _since(test, f"service/{subject}", begin)
    lost_node = next((Placement.of(seen.old).node for seen in changes if _was_on(seen, victims)), None)
    placed = _first(changes, lambda seen: _placed(seen, victims))
    if not lost_node or placed is None or _was_left_to_people(test, f"service/{subject}", begin):
        return None
    was_moved = any(
        Placement.of(seen.new).state in ("migrate", "relocate") for seen in changes if seen.high <= placed.high
    )
    return None if was_moved else Reassignment(lost_node, placed.high)


def _started(test: TestFacts, subject: str, begin: int, victims: Sequence[str]) -> _Moment | None:
    start = first_start(test, subject, begin, *victims)
    if start is None or start.low is None:
        return None
    return _Moment(start.low, start.high, start.source)


def first_start(test: TestFacts, subject: str, begin: int, *victims: str) -> ProcessStart | None:
    """Return when the guest's process first began since ``begin`` on a node that is no victim; None if it didn't.

    ``process_start/SID@NODE`` lines have bounds from the process's own age. ``process/SID@NODE`` lines give a lower
    bound only if the process was seen to be absent before.
    """
    aged_start_by_node = _first_on_each_node(test.told(seen_name("process_start", subject)), begin)
    sightings = [seen for seen in test.told(seen_name("process", subject)) if seen.new == "running"]
    start_by_node = _first_on_each_node(sightings, begin) | aged_start_by_node  # the age is more exact, and wins
    starts = [start_by_node[node] for node in sorted(start_by_node) if node not in ("", *victims)]
    if not starts:
        return None
    earliest = min(starts, key=lambda seen: (seen.high, seen.low))
    ran_at_first_look = any(seen.old is None and seen.what.startswith("process/") for seen in starts)
    low = None if ran_at_first_look else min(seen.low for seen in starts)
    return ProcessStart(low, earliest.high, earliest.source)


def _first_on_each_node(lines: Iterable[Seen], begin: int) -> dict[str, Seen]:
    first: dict[str, Seen] = {}
    for seen in sorted(lines, key=lambda seen: (seen.high, seen.low)):
        if seen.high >= begin:
            first.setdefault(node_in(seen.what), seen)
    return first


def _application(test: TestFacts) -> _Moment | None:
    """Return when the last guest that was down responded again for good; None if one of them never did."""
    fault, _, _ = effect_of(test)
    # only a killed guest can recover without a bad answer
    subjects = {run.subject for run in test.runs if run.answer == "bad" or fault.proves == "guest-killed"}
    moments = []
    for subject in sorted(subjects):
        if subject.startswith(("node:", "network:")):
            continue
        try:
            recovered = recovery(test, subject)
        except Inconclusive:
            continue
        if recovered.high is None:
            return None
        moments.append(_Moment(recovered.low, recovered.high, "samples"))
    return max(moments, key=lambda recovered: (recovered.high, recovered.low), default=None)


def _back(seen: Sequence[Seen]) -> _Moment | None:
    """Return when a node was online again after its first loss, by the changes of its membership."""
    lost = _first(seen, lambda change: change.new == "offline")
    if lost is None:
        return None
    later = [change for change in seen if change.low >= lost.low and change.high > lost.high]
    return _first(later, lambda change: change.new == "online")


def _quorum_whole(test: TestFacts, begin: int) -> _Moment | None:
    """Return when the cluster regained quorum; if that wasn't seen, when the test saw all nodes quorate together."""
    changes = _since(test, "quorate", begin)
    lost = _first(changes, lambda seen: seen.new != "yes")
    if lost is not None:
        regained = _first(changes, lambda seen: seen.low >= lost.low and seen.new == "yes")
        if regained is not None:
            return regained
    for expectation in test.expects:
        low = expectation.low
        high = expectation.high
        if low is None or high is None or low > high or high < begin:
            continue
        if expectation.code == WHOLE_QUORUM and expectation.outcome == "met":
            return _Moment(low, high, "every node's view")
    return None

"""What a result covers: its tests, the nodes and guests that are proven, and what it has cost production."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from pytest_pveha.results.report import come_back, results, stalls, words
from pytest_pveha.results.report.downtime import length, middle, our_outages, our_stops
from pytest_pveha.results.report.values import forecasts_of
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness, Kind, State
from pytest_pveha.terms.lists import listed

Json = Mapping[str, Any]

NODES: Final = "Nodes tested"

_STATES: Final = {results.PROVEN: State.PROVEN, results.FAILED: State.FAILED}
_SEVERAL: Final = "A classic test may consist of several."
_FORECAST: Final = "This is a forecast from each guest's own boot."
_NOT_PROVEN: Final = (State.FAILED, State.MISSING, State.UNPROVABLE, State.EXCEPTED)


class Fact(NamedTuple):
    """A line of the answer, and sentences that explain it."""

    label: str
    value: str
    note: str = ""


def facts(
    tests: Sequence[str], classics: int, needs: Sequence[AcceptanceCriterion], source: Json, names: Mapping[str, str]
) -> Iterator[Fact]:
    """Yield the lines that have something to say.

    Args:
        tests: the word of each test. Steps don't count.
        classics: how many classic tests page one lists.
        source: verdict.json or acceptance.json.
    """
    if tests:
        yield Fact("Tests", results.counted(tests), _SEVERAL if 1 < classics < len(tests) else "")
    if nodes := [one for one in needs if one.kind == Kind.NODE]:
        tested = sum(one.state in (State.PROVEN, State.FAILED) for one in nodes)
        yield Fact(NODES, f"{tested} of {len(nodes)}", _not_proven(nodes))
    guests = [one for one in needs if one.kind == Kind.GUEST]
    without_ha = [guest["name"] for guest in (source.get("come_back") or {}).get("guests", ()) if not guest["ha"]]
    if guests or without_ha:
        proven = sum(one.state == State.PROVEN for one in guests)
        others = f"HA doesn't restart {listed(without_ha)}." if without_ha else ""
        value = f"{proven} of {len(guests)}" if guests else "no guest is under HA"
        tests_ha = nodes or source.get("come_back")  # a standby's drill measures each guest, and forecasts nothing
        forecast = _FORECAST if proven and tests_ha else ""
        yield Fact("Guests proven to return", value, words.joined(forecast, _not_proven(guests), others))
    if source.get("stops") or source.get("stalls"):
        yield _production(source, names)


def requirements(verdict: Json, environment: Json) -> Sequence[AcceptanceCriterion]:
    """Return the nodes and guests with their states after this run; by itself, if the site's others aren't known."""
    if stored := environment.get("completeness"):
        return Completeness.from_json(stored).requirements
    nodes = {node: results.word(result) for node, result in verdict.get("nodes", {}).items()}
    if set(nodes.values()) == {results.OPEN}:
        nodes = {}
    rows = [(Kind.NODE, node, node, word) for node, word in nodes.items()]
    rows += [(Kind.GUEST, guest.sid, guest.name, come_back.word(guest)) for guest in forecasts_of(verdict) if guest.ha]
    return [
        AcceptanceCriterion(kind, key, name, _STATES.get(word, State.MISSING), "") for kind, key, name, word in rows
    ]


def _not_proven(needs: Sequence[AcceptanceCriterion]) -> str:
    named = {state: [one.name for one in needs if one.state == state] for state in _NOT_PROVEN}
    return " ".join(f"{state.capitalize()}: {listed(names)}." for state, names in named.items() if names)


def _production(source: Json, names: Mapping[str, str]) -> Fact:
    """What wasn't watched throughout is never called unharmed."""
    stops = our_stops(source)
    crashes, restarts, migrations = (sum(row[key] for row in stops) for key in ("crashes", "restarts", "migrations"))
    unwatched = {row["guest"] for row in stops if not row["complete"]}
    uncounted = _uncounted_runs(source)
    no_crash = "no crash seen" if unwatched or uncounted or not stops else "no crash"
    parts = [
        words.count(crashes, "crash", "crashes") if crashes else no_crash,
        words.count(restarts, "clean restart") if restarts else "",
        words.count(migrations, "live migration") if migrations else "",
        stalls.in_short(source.get("stalls", ())),
    ]
    silenced = [row["guest"] for row in stops if row.get("silences")]
    by_others = sorted({row["guest"] for row in stops if row.get("by_others")})
    notes = [
        _longest_outage(our_outages(source)),
        f"Somebody else stopped {listed(by_others)}, which isn't counted here." if by_others else "",
        f"{listed(silenced)} froze or lost the network after a move." if silenced else "",
        f"We couldn't watch {listed(sorted(unwatched))} all the time." if unwatched else "",
        f"These figures lack {words.count(len(uncounted), 'run')} of an earlier version." if uncounted else "",
        stalls.exceptions(source.get("stalls", ())),
    ]
    note = words.named(words.joined(*notes), names, with_ids=False)
    return Fact("Production", ", ".join(filter(None, parts)), note)


def _uncounted_runs(source: Json) -> set[str]:
    """Return a record's runs whose faults hit production, and which didn't count its stops."""
    on_nodes = [row for row in source.get("results", ()) if not {*row["targets"]}.isdisjoint(source["nodes"])]
    hit = {row["run"] for row in on_nodes if not row["test_guests"]}
    return hit - {row.get("run") for row in source.get("stops") or ()}


def _longest_outage(outages: Sequence[Json]) -> str:
    """Only an outage that surely happened is named."""
    if not (certain := [row for row in outages if row["low"]]):
        return ""
    longest = max(certain, key=middle)
    return f"The longest outage was that of {longest['guest']}: {length([longest])}."

"""What a result covers: its tests, the nodes and guests that are proven, and what it has cost production."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_verdict import GuestStops, Outage, Stall, Verdict
from pytest_pveha.results.report import come_back, downtime, result_texts, stalls
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.lists import listed

NODES: Final = "Nodes tested"

_GUESTS: Final = "Guests proven to return"
_PRODUCTION: Final = "Production"
_STATES: Final = {result_texts.PROVEN: State.PROVEN, result_texts.FAILED: State.FAILED}
_SEVERAL: Final = "A classic test may consist of several, and each counts once for each node or guest."
_FORECAST: Final = "This is calculated from each guest's own boot."
_EARLIER_RUNS: Final = "The numbers of nodes and guests include earlier runs."
_NOT_PROVEN: Final = (State.FAILED, State.MISSING, State.UNPROVABLE, State.EXCEPTED)


class Fact(NamedTuple):
    """A line of the answer, and sentences that explain it."""

    label: str
    value: str
    note: str = ""

    @property
    def is_about_production(self) -> bool:
        return self.label == _PRODUCTION

    @property
    def is_about_guests(self) -> bool:
        return self.label == _GUESTS

    @property
    def heading(self) -> str:
        """Its label on a page, where nobody may take the tests' outages for those of a failure."""
        return "Production during the tests" if self.is_about_production else self.label


@dataclass(frozen=True, slots=True)
class Harm:
    """What one run, or all runs of a record, did to production."""

    stops: Sequence[GuestStops] = ()
    outages: Sequence[Outage] = ()
    stalls: Sequence[Stall] = ()
    uncounted_runs: int = 0
    """How many runs of earlier versions hit production without counting its stops."""

    @classmethod
    def of(cls, verdict: Verdict) -> Harm:
        return cls(verdict.stops, verdict.downtime, verdict.stalls)


def facts(
    tests: Sequence[str],
    classics: int,
    needs: Sequence[AcceptanceCriterion],
    forecasts: Sequence[GuestRecovery],
    *,
    is_dirty: bool = False,
    nodes_of_run: Collection[str] | None = None,
) -> Iterator[Fact]:
    """Yield page one's lines about how many tests, nodes and guests are covered, leaving out the empty ones.

    Args:
        tests: the word of each test. Steps don't count.
        classics: how many classic tests page one lists.
        is_dirty: whether the run has left guests away or something broken. HA may then choose other nodes.
        nodes_of_run: on a run's page, the nodes that this run itself has tested.
    """
    if tests:
        yield Fact("Tests", result_texts.counted(tests), _SEVERAL if 1 < classics < len(tests) else "")
    if nodes := [need for need in needs if need.kind is Kind.NODE]:
        tested = [node for node in nodes if node.state in (State.PROVEN, State.FAILED)]
        has_earlier = nodes_of_run is not None and any(node.id not in nodes_of_run for node in tested)
        note = words.joined(_EARLIER_RUNS if has_earlier else "", _not_proven(nodes))
        yield Fact(NODES, f"{len(tested)} of {len(nodes)}", note)
    guests = [need for need in needs if need.kind is Kind.GUEST]
    without_ha = [guest.outlook.name for guest in forecasts if not guest.outlook.ha]
    if is_dirty and forecasts and any(guest.state is State.PROVEN for guest in guests):
        yield Fact(_GUESTS, "can't tell", "The forecasts are for the cluster as this run found it. Repair it first.")
    elif guests or without_ha:
        # a standby's drill measures each guest, and forecasts nothing
        yield _about_guests(guests, without_ha, is_forecast=bool(nodes or forecasts))


def _about_guests(guests: Sequence[AcceptanceCriterion], without_ha: Sequence[str], *, is_forecast: bool) -> Fact:
    proven = [guest for guest in guests if guest.state is State.PROVEN]
    value = f"{len(proven)} of {len(guests)}" if guests else "no guest is under HA"
    forecast = _FORECAST if proven and is_forecast else ""
    others = f"HA doesn't restart {listed(without_ha)}." if without_ha else ""
    return Fact(_GUESTS, value, words.joined(forecast, _not_proven(guests), others))


def requirements(run: StoredRun) -> Sequence[AcceptanceCriterion]:
    """Return the requirements with their states after this run; without stored ones, from its own results."""
    if run.completeness:
        return run.completeness.requirements
    needs = []
    nodes = {node: result_texts.word(verdict) for node, verdict in run.verdict.nodes.items()}
    if set(nodes.values()) != {result_texts.OPEN}:  # a run that tested no node lists none
        needs += [AcceptanceCriterion(Kind.NODE, node, node, _state(word)) for node, word in nodes.items()]
    for guest in run.forecasts:
        if guest.outlook.ha:
            needs.append(AcceptanceCriterion(Kind.GUEST, guest.sid, guest.outlook.name, _state(come_back.word(guest))))
    return needs


def _state(word: str) -> State:
    return _STATES.get(word, State.MISSING)


def _not_proven(needs: Sequence[AcceptanceCriterion]) -> str:
    sentences = []
    for state in _NOT_PROVEN:
        if names := [need.name for need in needs if need.state is state]:
            sentences.append(f"{state.capitalize()}: {listed(names)}.")
    return " ".join(sentences)


def production(harm: Harm, names: Mapping[str, str]) -> list[Fact]:
    """Return page one's line about the harm to production, in a list that is empty if nothing was recorded.

    It says “no crash” only if every guest was watched throughout, and otherwise “no crash seen”.
    """
    if not harm.stops and not harm.stalls:
        return []
    crashes = sum(row.ours.crashes for row in harm.stops)
    restarts = sum(row.ours.restarts for row in harm.stops)
    migrations = sum(row.ours.migrations for row in harm.stops)
    was_watched = harm.stops and all(row.complete for row in harm.stops) and not harm.uncounted_runs
    parts = ["no crash" if was_watched else "no crash seen"]
    if crashes:
        parts = [counted(crashes, "crash", "crashes")]
    if restarts:
        parts.append(counted(restarts, "clean restart"))
    if migrations:
        parts.append(counted(migrations, "live migration"))
    if stalled := stalls.in_short(harm.stalls):
        parts.append(stalled)
    note = words.named(words.joined(*_about_production(harm)), names, with_ids=False)
    return [Fact(_PRODUCTION, ", ".join(parts), note)]


def _was_only_moved(outage: Outage, stops: Sequence[GuestStops]) -> bool:
    """Return whether the outage began during a planned move, and its guest was never stopped in any other way."""
    if outage.cause not in ("evacuation", "healing"):
        return False
    rows = [row for row in stops if row.guest == outage.guest]
    return any(row.ours.restarts for row in rows) and not any(row.ours.crashes or row.silences for row in rows)


def _longest_outage(harm: Harm) -> Iterator[str]:
    """Yield the sentences about the longest outage that surely happened, and about those of unknown length."""
    outages = downtime.ours(harm.outages)
    # ``low`` and ``high`` are the least and most seconds that an outage lasted
    if certain := [outage for outage in outages if outage.low]:
        longest = max(certain, key=downtime.middle)
        boot = ", plus the rest of its boot" if downtime.lacks_its_boot(longest) else ""
        yield f"The longest measured outage was that of {longest.guest}: {downtime.length([longest])}{boot}."
        if _was_only_moved(longest, harm.stops):
            yield "It began during a planned move, and was no failover."
    if late := [outage for outage in outages if outage.last_service]:
        latest = max(late, key=lambda outage: outage.last_service)
        yield f"A service of {latest.guest} was down for at least {length(int(latest.last_service))}."
    untimed = {outage.guest for outage in outages if outage.high is None and outage.observed != "migration"}
    if certain:  # another guest's boot may have made its outage the longer one
        untimed |= {outage.guest for outage in certain if downtime.lacks_its_boot(outage)} - {longest.guest}
    if untimed:
        yield f"We couldn't time the whole outage of {listed(sorted(untimed))}."
        if certain:
            yield "It may have been longer."


def _about_production(harm: Harm) -> Iterator[str]:
    """Yield the sentences about production: crashes, the longest outage, and what the figures leave out."""
    if crashed := sorted({row.guest for row in harm.stops if row.ours.crashes}):
        yield f"{listed(crashed)} crashed."
    yield from _longest_outage(harm)
    if by_others := sorted({row.guest for row in harm.stops if row.by_others}):
        yield f"Somebody else stopped {listed(by_others)}, which isn't counted here."
    if silenced := [row.guest for row in harm.stops if row.silences]:
        yield f"{listed(silenced)} froze or lost the network after a move."
    if unwatched := sorted({row.guest for row in harm.stops if not row.complete}):
        yield f"We couldn't watch {listed(unwatched)} all the time."
    if harm.uncounted_runs:
        yield f"These figures lack {counted(harm.uncounted_runs, 'run')} of an earlier version."
    yield stalls.exceptions(harm.stalls)

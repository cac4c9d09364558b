"""The guests' outcomes as sentences. Guests with the same outcome share one, and long lists are cut short."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import chain
from typing import Final

from pytest_pveha.run.forecast.node_loss import TimedOutcome
from pytest_pveha.terms.durations import length, span
from pytest_pveha.terms.lists import listed

MOST_NAMES: Final = 5
MOST_SENTENCES: Final = 4
"""How many sentences of one kind are printed. More are summed up."""

_DOWN: Final = {
    "may-stay-down": ("{guests} may stay down ({why}).", "{guests} may stay down ({why})."),
    "no-memory": (
        "{guests} doesn't fit where HA puts it ({why}).",
        "{guests} don't fit where HA puts them (for each: {why}).",
    ),
    "cannot-start": (
        "{guests} can't start where HA puts it ({why}).",
        "{guests} can't start where HA puts them ({why}).",
    ),
    "no-node": ("{guests} stays down ({why}).", "{guests} stay down ({why})."),
    "not-recovered": ("{guests} stays down ({why}).", "{guests} stay down ({why})."),
    "not-ha": ("{guests} stays down ({why}).", "{guests} stay down ({why})."),
}
"""Fate → its sentence for one guest and for several."""


def about(names: Sequence[str], one: str, several: str, **fields: str) -> str:
    """Return the sentence for one name or for several. It has them as ``{guests}`` or ``{nodes}``."""
    return (one if len(names) == 1 else several).format(guests=listed(names), nodes=listed(names), **fields)


def sentences(outcomes: Sequence[TimedOutcome]) -> list[str]:
    """Return what happens to the guests of a lost node."""
    return [*_restarts(outcomes), *_data_loss(outcomes), *_down(outcomes), *_objectives(outcomes)]


def _groups(outcomes: Iterable[TimedOutcome], key: Callable[[TimedOutcome], Hashable]) -> list[list[TimedOutcome]]:
    groups: dict[Hashable, list[TimedOutcome]] = {}
    for outcome in outcomes:
        groups.setdefault(key(outcome), []).append(outcome)
    return list(groups.values())


def _names(outcomes: Iterable[TimedOutcome]) -> list[str]:
    return [outcome.name for outcome in outcomes]


def _restarts(outcomes: Sequence[TimedOutcome]) -> Iterator[str]:
    """Yield the sentences about restarting guests. Too many groups of target nodes are merged."""
    restarting = [outcome for outcome in outcomes if outcome.fate == "restarts"]
    groups = _groups(restarting, lambda outcome: (outcome.nodes, outcome.responds is None))
    summed_up = len(groups) > MOST_SENTENCES
    if summed_up:
        groups = _groups(restarting, lambda outcome: outcome.responds is None)
    for group in groups:
        yield _restart_of(group, summed_up=summed_up)
    for why in dict.fromkeys(outcome.why_unsure for outcome in restarting if len(outcome.nodes) > 1):
        yield f"HA's choice of node can't be known: {why}."
    if overfilling := [outcome for outcome in restarting if outcome.overfills]:
        where = listed(sorted({outcome.overfills for outcome in overfilling}))
        yield f"HA puts {listed(_names(overfilling))} on {where}, and overcommits the memory there."


def _restart_of(group: Sequence[TimedOutcome], *, summed_up: bool) -> str:
    """Return the sentence that says where and when these guests restart."""
    nodes: set[str] = set()
    for outcome in group:
        nodes.update(outcome.nodes)
    if summed_up and len(nodes) > 1:
        where = f"{len(nodes)} nodes"
    elif len(nodes) > MOST_NAMES:
        where = f"any of {len(nodes)} nodes"
    else:
        where = listed(sorted(nodes), conjunction="or")
    times = list(filter(None, (outcome.responds or outcome.starts for outcome in group)))
    when = span(min(earliest for earliest, _ in times), max(latest for _, latest in times))
    if group[0].responds is None:
        one = "{guests} restarts on {where} in {when}, plus its boot."
        several = "{guests} restart on {where} in {when}, plus their boot."
    else:
        one = "{guests} restarts on {where} and responds after {when}."
        several = "{guests} restart on {where} and respond after {when}."
    return about(_names(group), one, several, where=where, when=when)


def _data_loss(outcomes: Sequence[TimedOutcome]) -> Iterator[str]:
    """Yield a sentence for each group of replicated guests, with the most data that one of them loses."""
    losing = [outcome for outcome in outcomes if outcome.loses is not None]
    for group in _groups(losing, _kept_interval):
        most = max(outcome.loses or 0 for outcome in group)
        interval = _kept_interval(group[0])
        why = "replication is behind" if interval is None else f"replication every {length(interval)}"
        yield about(
            _names(group),
            "{guests} loses up to {most} of data ({why}).",
            "{guests} lose up to {most} of data ({why}).",
            most=length(most if most < 300 else round(most / 60) * 60),  # whole minutes from 5 minutes on
            why=why,
        )


def _kept_interval(outcome: TimedOutcome) -> float | None:
    """Return the seconds between the guest's replications; None if its replica is over two intervals behind."""
    interval = outcome.replicated_every
    if interval is None or (outcome.loses or 0) > 2 * interval + 60:
        return None
    return interval


def _down(outcomes: Sequence[TimedOutcome]) -> Iterator[str]:
    """Yield the sentences about guests that stay down, grouped by fate and reason."""
    for fate, (one, several) in _DOWN.items():
        groups = _groups((outcome for outcome in outcomes if outcome.fate == fate), lambda outcome: outcome.why)
        shown = groups if len(groups) <= MOST_SENTENCES else groups[: MOST_SENTENCES - 1]
        for group in shown:
            yield about(_names(group), one, several, why=group[0].why)
        if rest := list(chain(*groups[len(shown) :])):
            yield f"The same goes for {listed(_names(rest))}, for similar reasons."


def _objectives(outcomes: Sequence[TimedOutcome]) -> Iterator[str]:
    """Say which guests miss their RTO, and then which guests may miss it."""
    late = (outcome for outcome in outcomes if outcome.misses_rto)
    for group in _groups(late, lambda outcome: outcome.rto):
        one = "{guests} misses its RTO of {rto}."
        several = "{guests} miss their RTO of {rto}."
        yield about(_names(group), one, several, rto=length(group[0].rto or 0))
    maybe_late = (outcome for outcome in outcomes if outcome.misses_rto is None and _may_be_late(outcome))
    for group in _groups(maybe_late, lambda outcome: outcome.rto):
        one = "{guests} may miss its RTO of {rto}."
        several = "{guests} may miss their RTO of {rto}."
        yield about(_names(group), one, several, rto=length(group[0].rto or 0))


def _may_be_late(outcome: TimedOutcome) -> bool:
    times = outcome.responds or outcome.starts
    if outcome.rto is None or times is None:
        return False
    _, latest = times
    return latest > outcome.rto

"""A run's worst figure of each kind, with its trend. The overview and the metrics store them by their names."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.judge.classic import NOT_TESTED
from pytest_pveha.judge.rules import RULES
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.comparison_text import day
from pytest_pveha.results.report.stored_run import Baseline, StoredComparison, StoredRun
from pytest_pveha.results.report.verdict_values import worst_claims
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.pytest_ids import target_of
from pytest_pveha.terms.updates import UPDATE

NODE_LOSS: Final = "Recovery after losing a node"

_RECOVERY: Final = ("recovery_time", "downtime")
_TWICE: Final = ("runs_on_two_nodes", "double_runs", "overlaps")
_OTHER_NODE: Final = re.compile(r"others?-\d")
"""Roles in test ids that any node but the CRM master plays."""


@dataclass(frozen=True, slots=True)
class TrendPoint:
    """A key figure in one of the last runs."""

    value: float | None
    finished: str
    updates: Sequence[str]
    """The software that changed since the run before."""


@dataclass(frozen=True, slots=True)
class KeyFigure:
    """A figure that decides about a site, against its objective."""

    name: str
    verdict: str
    figure: str
    objective: str = ""
    about: str = ""
    """Whose figure it is, or why there is none."""
    value: float | None = None
    change: str = ""
    """How it differs from the run that this one is compared with; empty if there is none, or it didn't measure this."""
    measure: str = ""
    limit: float | None = None
    """The objective as a number."""
    trend: tuple[TrendPoint, ...] = ()
    """The figure in the last runs and this one, oldest first; empty if fewer than two measured it."""

    @property
    def heading(self) -> str:
        """The name with what it leaves out. Metrics and stored runs have only the name."""
        return f"{self.name} other than the CRM master" if self.name == NODE_LOSS else self.name


def key_figures(run: StoredRun) -> list[KeyFigure]:
    """Return the figures that the run has tried to measure."""
    comparison = run.environment.comparison or StoredComparison()
    measured = _measured(run.verdict, run.environment.guests)
    return [_with_past(figure, comparison) for figure in measured if figure.verdict != NOT_TESTED]


def figures(verdict: Verdict) -> dict[str, float]:
    """Return the values of those figures by their names."""
    return {figure.name: figure.value for figure in _measured(verdict, {}) if figure.value is not None}


def _measured(verdict: Verdict, names: Mapping[str, str]) -> Iterator[KeyFigure]:
    """Yield the run's key figures. A watched update has other ones than a run of tests."""
    tests = verdict.counted_tests
    if verdict.is_watched:
        yield _slowest("Downtime of a guest", "downtime", tests, names)
        yield _slowest("Longest write stall", "write_stall", tests, names)
    else:
        of_other_nodes = [test for test in tests if _OTHER_NODE.match(target_of(test.id))]
        of_master = [test for test in tests if target_of(test.id).startswith("crm-master")]
        yield _slowest(NODE_LOSS, "recovery_time", of_other_nodes, names)
        yield _slowest("Recovery after losing the CRM master", "recovery_time", of_master, names)
    # a warning's long downtime, as after a reset of the whole site, must not hide one that fails
    without_warnings = [_without_warnings(test) for test in tests]
    if any(test.claims_of("service_downtime") for test in without_warnings):
        yield _slowest("Downtime of a service", "service_downtime", without_warnings, names)
    yield _lost_or_twice(tests, names)
    if not verdict.is_watched:
        yield _slowest("Restore from backup", "restore_time", tests, names)


def _without_warnings(test: JudgedTest) -> JudgedTest:
    return replace(test, claims=[claim for claim in test.claims if claim.verdict != "warning"])


def _with_past(figure: KeyFigure, comparison: StoredComparison) -> KeyFigure:
    """Return the figure with its change since the baseline, and with its values in the last runs."""
    points = []
    change = ""
    for run in comparison.trend:
        is_this_run = run is comparison.trend[-1]
        value = figure.value if is_this_run else run.figures.get(figure.name)
        points.append(TrendPoint(value, run.finished, run.updates))
        if run.run == comparison.baseline.run:
            change = _change(figure, run.figures.get(figure.name), comparison.baseline)
    measured = [point for point in points if point.value is not None]
    return replace(figure, change=change, trend=tuple(points) if len(measured) > 1 else ())


def _change(figure: KeyFigure, before: float | None, baseline: Baseline) -> str:
    """Return the change since the baseline: ``12 s slower than on 2 January 2026``."""
    if before is None or figure.value is None:
        return ""
    change = figure.value - before
    then = day(baseline.finished)
    if abs(change) < 1:
        return f"as on {then}"
    text = f"{durations.length(abs(change))} {'slower' if change > 0 else 'faster'} than on {then}"
    if figure.measure in _RECOVERY and abs(change) <= baseline.timers:
        return f"{text}, which Proxmox's timers can explain"
    return text


def _judged_claims(tests: Sequence[JudgedTest], *measures: str) -> list[Claim]:
    claims = []
    for test in tests:
        claims += [claim for claim in test.claims_of(*measures) if claim.verdict != "not proven"]
    return claims


def _slowest(name: str, measure: str, tests: Sequence[JudgedTest], names: Mapping[str, str]) -> KeyFigure:
    """Return the worst value of a measure in these tests. A pass is inconclusive if another test ended too early."""
    claims = _judged_claims(tests, measure)
    ended_early = measure in _RECOVERY and any(map(_ended_early, tests))
    if not claims and ended_early:
        return KeyFigure(name, "inconclusive", "not measured", about="a test ended before it could measure it")
    if not claims:
        return KeyFigure(name, NOT_TESTED, "not measured", about="no test of this run measured it")
    ((worst, count),) = worst_claims(claims)
    verdict = worst.verdict
    about = result_texts.subject_name(worst, names)
    if count > 1:
        about += f", the worst of {count}"
    if worst.observed:
        about += f"; observed: {worst.observed}"
    if ended_early and verdict == "accepted":
        verdict = "inconclusive"
        about = f"{about}; another test ended before it could measure it"
    figure = KeyFigure(name, verdict, worst.figure, worst.objective_text, about, worst.value)
    return replace(figure, measure=measure, limit=worst.objective)


def _lost_or_twice(tests: Sequence[JudgedTest], names: Mapping[str, str]) -> KeyFigure:
    """Return how many guests never answered again after a fault, or ran on two nodes at the same time."""
    name = "Guests lost or running twice"
    recoveries = _judged_claims(tests, *_RECOVERY)
    double_run_claims = _judged_claims(tests, *_TWICE)
    # a recovery without an upper bound means that the guest never responded again
    lost = {claim.subject for claim in recoveries if claim.verdict == "rejected" and claim.high is None}
    twice = {claim.subject for claim in double_run_claims if claim.verdict == "rejected"}
    if lost or twice:
        return KeyFigure(name, "rejected", str(len(lost | twice)), about=_which_guests(lost, twice, names))
    if not recoveries or not double_run_claims:
        return KeyFigure(name, NOT_TESTED, "not measured", about="no test of this run measured both")
    unknown = any(claim.low is None or claim.high is None for claim in (*recoveries, *double_run_claims))
    if unknown or any(map(_ended_early, tests)):
        return KeyFigure(name, "inconclusive", "none seen", about="not every test could tell")
    watched = len({claim.subject for claim in recoveries})
    during = "the update" if any(test.id == UPDATE for test in tests) else "a fault"
    return KeyFigure(name, "accepted", "none", about=f"{watched} watched during {during}")


def _which_guests(lost: set[str], twice: set[str], names: Mapping[str, str]) -> str:
    parts = []
    for guests, state in ((lost, "lost"), (twice, "running twice")):
        if guests:
            parts.append(f"{', '.join(names.get(sid, sid) for sid in sorted(guests))} {state}")
    return words.short("; ".join(parts))


def _ended_early(test: JudgedTest) -> bool:
    """Return whether a test lost a node and then ended before its own claims."""
    lost = any(phase.name == "membership lost" for phase in test.phases)
    own = [claim for claim in test.claims if claim.measure not in (*RULES, "service_downtime")]
    return lost and not test.is_accepted and not own

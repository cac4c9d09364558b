"""A run's worst figure of each kind, with its trend. The overview and the metrics store them by their names."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.judge.classic import NOT_TESTED
from pytest_pveha.judge.rules import RULES
from pytest_pveha.results.report import words
from pytest_pveha.results.report.compared import day
from pytest_pveha.terms import durations
from pytest_pveha.terms.figures import figure, objective
from pytest_pveha.terms.pytest_ids import target_of
from pytest_pveha.terms.updates import UPDATE, WATCH
from pytest_pveha.terms.verdicts import UNCOUNTED

_RECOVERY: Final = ("recovery_time", "downtime")
_TWICE: Final = ("runs_on_two_nodes", "double_runs", "overlaps")
_OTHER_NODE: Final = re.compile(r"others?-\d")
"""Roles in test ids that any node but the CRM master plays."""


@dataclass(frozen=True, slots=True)
class TrendPoint:
    """A key figure in one of the last runs."""

    value: float | None
    about: str
    updated: bool
    """Whether the site's software changed since the run before."""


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
    trend: tuple[TrendPoint, ...] = ()
    """The figure in the last runs and this one, oldest first; empty if fewer than two measured it."""


def key_figures(verdict: Mapping[str, Any], environment: Mapping[str, Any]) -> list[KeyFigure]:
    """Return the figures that the run has tried to measure. Its verdict.json may be of any version."""
    tests = [test for test in verdict["tests"] if test["verdict"] not in UNCOUNTED]
    measured = _measured(verdict, tests, environment.get("guests") or {})
    return [_with_past(one, environment.get("comparison") or {}) for one in measured if one.verdict != NOT_TESTED]


def figures(verdict: Mapping[str, Any]) -> dict[str, float]:
    """Return the values of those figures by their names."""
    return {figure.name: figure.value for figure in key_figures(verdict, {}) if figure.value is not None}


def _measured(
    verdict: Mapping[str, Any], tests: Sequence[Mapping[str, Any]], names: Mapping[str, str]
) -> Iterator[KeyFigure]:
    others = [test for test in tests if _OTHER_NODE.match(target_of(test["id"]))]
    master = [test for test in tests if target_of(test["id"]).startswith("crm-master")]
    watched = verdict.get("scope") == WATCH
    if watched:
        yield _slowest("Downtime of a guest", "downtime", tests, names)
        yield _slowest("Longest write stall", "write_stall", tests, names)
    else:
        yield _slowest("Recovery after losing a node", "recovery_time", others, names)
        yield _slowest("Recovery after losing the CRM master", "recovery_time", master, names)
    # a warning's long downtime, as after a reset of the whole site, must not hide one that fails
    judged = [{**test, "claims": [one for one in test["claims"] if one["verdict"] != "warning"]} for test in tests]
    if any(claim["measure"] == "service_downtime" for test in judged for claim in test["claims"]):
        yield _slowest("Downtime of a service", "service_downtime", judged, names)
    yield _lost_or_twice(tests, names)
    if not watched:
        yield _slowest("Restore from backup", "restore_time", tests, names)


def _with_past(figure: KeyFigure, comparison: Mapping[str, Any]) -> KeyFigure:
    """Return the figure with its change since the baseline, and with its values in the last runs."""
    runs = comparison.get("trend") or []
    baseline = comparison.get("baseline") or {}
    before = next((run["figures"].get(figure.name) for run in runs if run["run"] == baseline.get("run")), None)
    points = [
        TrendPoint(
            value=figure.value if run is runs[-1] else run["figures"].get(figure.name),
            about="; ".join([day(run["finished"]), *run["updates"]]),
            updated=bool(run["updates"]),
        )
        for run in runs
    ]
    measured = sum(point.value is not None for point in points)
    return replace(figure, change=_change(figure, before, baseline), trend=tuple(points) if measured > 1 else ())


def _change(figure: KeyFigure, before: float | None, baseline: Mapping[str, Any]) -> str:
    """Return the change since the baseline: ``12 s slower than on 2 January 2026``."""
    if before is None or figure.value is None:
        return ""
    change, then = figure.value - before, day(baseline["finished"])
    if abs(change) < 1:
        return f"as on {then}"
    timers = figure.measure in _RECOVERY and abs(change) <= baseline["timers"]
    explained = ", which Proxmox's timers can explain" if timers else ""
    return f"{durations.length(abs(change))} {'slower' if change > 0 else 'faster'} than on {then}{explained}"


def _slowest(name: str, measure: str, tests: Sequence[Mapping[str, Any]], names: Mapping[str, str]) -> KeyFigure:
    """Return the worst value of a measure in these tests."""
    claims = [claim for test in tests for claim in test["claims"] if claim["measure"] == measure]
    claims = [claim for claim in claims if claim["verdict"] != "not proven"]
    ended_early = measure in _RECOVERY and any(_ended_early(test) for test in tests)
    if not claims:
        why = "a test ended before it could measure it" if ended_early else "no test of this run measured it"
        return KeyFigure(name, "inconclusive" if ended_early else NOT_TESTED, "not measured", about=why)
    ((worst, count),) = words.worst(claims)
    subject = words.subject(worst, names)
    about = subject if count == 1 else f"{subject}, the worst of {count}"
    about += f"; observed: {worst['observed']}" if worst.get("observed") else ""
    unsure = ended_early and worst["verdict"] == "accepted"
    return KeyFigure(
        name,
        "inconclusive" if unsure else worst["verdict"],
        figure(worst),
        objective(worst),
        f"{about}; another test ended before it could measure it" if unsure else about,
        worst["value"],
        measure=measure,
    )


def _lost_or_twice(tests: Sequence[Mapping[str, Any]], names: Mapping[str, str]) -> KeyFigure:
    """Return how many guests never answered again after a fault, or ran on two nodes at the same time."""
    name = "Guests lost or running twice"
    claims = [claim for test in tests for claim in test["claims"] if claim["verdict"] != "not proven"]
    recovered = [claim for claim in claims if claim["measure"] in _RECOVERY]
    placed = [claim for claim in claims if claim["measure"] in _TWICE]
    lost = {claim["subject"] for claim in recovered if claim["verdict"] == "rejected" and claim["high"] is None}
    twice = {claim["subject"] for claim in placed if claim["verdict"] == "rejected"}
    if lost or twice:
        kinds = ((lost, "lost"), (twice, "running twice"))
        about = [
            f"{', '.join(names.get(sid, sid) for sid in sorted(guests))} {kind}" for guests, kind in kinds if guests
        ]
        return KeyFigure(name, "rejected", str(len(lost | twice)), about=words.short("; ".join(about)))
    if not recovered or not placed:
        return KeyFigure(name, NOT_TESTED, "not measured", about="no test of this run measured both")
    unknown = any(claim["low"] is None or claim["high"] is None for claim in (*recovered, *placed))
    if unknown or any(_ended_early(test) for test in tests):
        return KeyFigure(name, "inconclusive", "none seen", about="not every test could tell")
    watched = len({claim["subject"] for claim in recovered})
    during = "the update" if any(test["id"] == UPDATE for test in tests) else "a fault"
    return KeyFigure(name, "accepted", "none", about=f"{watched} watched during {during}")


def _ended_early(test: Mapping[str, Any]) -> bool:
    """Return whether a test lost a node and then ended before its own claims."""
    lost = any(phase["name"] == "membership lost" for phase in test["phases"])
    own = [claim for claim in test["claims"] if claim["measure"] not in (*RULES, "service_downtime")]
    return lost and test["verdict"] != "accepted" and not own

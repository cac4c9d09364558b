"""Judges a run again if it missed a limit that the inventory has raised since. Its measurements stay what they were."""

import json
from collections.abc import Mapping
from dataclasses import replace
from math import inf
from typing import Any, Final

from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Json
from pytest_pveha.inventory.objectives import tier_of_test_guest
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import dump, judge
from pytest_pveha.logbook.evidence.manifest import read_as_sealed
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import ClaimLine, OutlookLine
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.results.history.entry import entry
from pytest_pveha.terms.pytest_ids import function_of
from pytest_pveha.terms.verdicts import Outcome

_OF_A_TIER: Final = {
    **dict.fromkeys(("recovery_time", "recovery_in_turn", "downtime", "takeover_time"), "rto"),
    **dict.fromkeys(("data_loss", "lost_span", "worst_lost_span", "worst_loss"), "rpo"),
    "write_stall": "write_stall",
    "backup_age": "restore_rpo",
}
_OF_THE_SITE: Final = {
    "restore_time": "restore_rto",
    **dict.fromkeys(("write_slowdown", "answer_slowdown"), "slowdown"),
    **dict.fromkeys(("load_slowdown", "rebuild_slowdown"), "rebuild_slowdown"),
    **{key: key for key in ("rebuild_time", "host_rebuild_time")},
}
"""Measure → the key of ``objectives`` that limits it in our suites."""
_FORECAST_SCENARIO: Final = "power_loss_of_one_node"

_Limits = Mapping[tuple[str, str, str, float | None], float]
"""A claim's test, measure, subject and former limit → its present limit; infinite if it has none now."""


def with_present_limits(run: SourceRun, objectives: Json) -> SourceRun:
    """Return the run as it would have been judged with these objectives, if one of its misses meets them.

    A run of other rules stays as it is, because today's judge might change more than that.
    """
    has_limits = run.objectives.keys() >= {"tiers", "scenarios", "guests"}
    if run.opened.rules != RULES or not has_limits or run.objectives == objectives:
        return run
    limits = _met_limits(run, objectives)
    rtos = _raised_rtos(run, objectives)
    late = [forecast for forecast in run.forecasts.values() if forecast.in_time in (InTime.NO, InTime.MAYBE)]
    now_in_time = [forecast for forecast in late if forecast.latest <= rtos.get(forecast.sid, 0)]
    if not limits and not now_in_time:  # no missed claim and no late forecast would meet its present limit
        return run
    lines = [_corrected(line, limits, rtos) for line in read_as_sealed(run.path)]
    verdict = json.loads(dump(judge(lines)))
    summary = replace(
        entry(run.folder, lines, Verdict.from_json(verdict)), past=run.entry.past, appended=run.entry.appended
    )
    return replace(run, entry=summary, stored=verdict, as_sealed=run)


def _met_limits(run: SourceRun, objectives: Json) -> _Limits:
    """Return the present limits that the run's unaccepted claims would meet.

    The keys are the test's id, and the claim's measure, subject and old limit.
    """
    limits = {}
    for result in run.results:
        if not result.id.startswith("suites/"):  # nobody knows where an own test takes its limit from
            continue
        scenario = function_of(result.id).removeprefix("test_")
        for claim in result.claims:
            if claim.verdict == Outcome.ACCEPTED or claim.high is None or claim.is_minimum:
                continue
            limit = _present_limit(run, objectives, claim, scenario)
            if limit is not None and limit != claim.objective and not claim.may_miss(limit):
                limits[result.test.id, claim.measure, claim.subject, claim.objective] = limit
    return limits


def _present_limit(run: SourceRun, objectives: Json, claim: Claim, scenario: str) -> float | None:
    """Return today's value of the objective that limited the claim: infinite if removed, None if unknown.

    An objective counts as the claim's limit only if it had the same value in that run.
    """
    if claim.objective is None:
        return None
    if key := _OF_THE_SITE.get(claim.measure):
        if run.objectives.get(key) != claim.objective:
            return None
        return inf if objectives[key] is None else float(objectives[key])
    if claim.measure not in _OF_A_TIER:
        return None
    key = _OF_A_TIER[claim.measure]
    limits = []
    for old_tier, new_tier in zip(_tiers(run, run.objectives, claim), _tiers(run, objectives, claim), strict=False):
        if _of_tier(run.objectives, old_tier, scenario, key) == claim.objective:
            limits.append(_of_tier(objectives, new_tier, scenario, key) or 0.0)
    return min(limits, default=None)  # a test guest has two possible tiers, so take the stricter


def _tiers(run: SourceRun, objectives: Json, claim: Claim) -> list[str]:
    """Return the tier of the claim's guest. A test guest has one of two, and the journal doesn't say which."""
    if claim.subject in run.test_guests:
        return [tier_of_test_guest(objectives["tiers"], replicated=replicated) for replicated in (False, True)]
    tier = objectives["guests"].get(claim.subject)
    return [tier] if tier else []


def _of_tier(objectives: Json, tier: str, scenario: str, key: str) -> float | None:
    """Return the tier's limit with that key. The scenario's own value overrides it."""
    of_scenario = objectives["scenarios"].get(scenario, {}).get(tier, {})
    limits: dict[str, float | None] = objectives["tiers"][tier] | of_scenario
    return limits.get(key)


def _raised_rtos(run: SourceRun, objectives: Json) -> dict[str, float]:
    """Return guest → its present RTO, if that is longer than the one in the run's forecast."""
    rtos = {}
    for sid, forecast in run.forecasts.items():
        if sid in objectives["guests"] and forecast.outlook.rto is not None:
            rto = _of_tier(objectives, objectives["guests"][sid], _FORECAST_SCENARIO, "rto")
            if rto is not None and rto > forecast.outlook.rto:
                rtos[sid] = rto
    return rtos


def _corrected(line: Line, limits: _Limits, rtos: Mapping[str, float]) -> Line:
    """Return the journal's line as it would have been written with the present limits."""
    data: dict[str, Any] = dict(line.data)
    if line.kind == OutlookLine.KIND:  # it has the RTO for each guest's forecast
        data["guests"] = dict(data["guests"])
        for sid in rtos.keys() & data["guests"].keys():
            data["guests"][sid] = {**data["guests"][sid], "rto": rtos[sid]}
        return replace(line, data=data)
    if line.kind != ClaimLine.KIND:
        return line
    claim = ClaimLine.from_json(data)
    limit = limits.get((line.test or "", claim.measure, claim.subject, claim.objective))
    if limit is None or claim.limit_in_test:  # the inventory can't change a limit in the test's code
        return line
    if limit == inf:
        return replace(line, data=data | {"objective": None, "reported": True})  # only reported, not judged
    return replace(line, data=data | {"objective": limit})

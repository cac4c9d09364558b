"""What the site asks less of than it did: relaxed objectives and lowered levels."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final

from pytest_pveha.acceptance.results import ResultInRun, function, same_id
from pytest_pveha.acceptance.sources import SourceRun
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.records import dicts, mapping
from pytest_pveha.results.report import words
from pytest_pveha.scenario.objectives import as_json, tier_of_test_guest
from pytest_pveha.terms import figures
from pytest_pveha.terms.levels import chosen_by_site

_FLOORS: Final = ("fence_margin", "migrate_before_reboot")
"""The objectives that ask less when their value falls."""
_UNITS: Final = {"slowdown": "times", "rebuild_slowdown": "times", "packet_loss": "%", "migrate_before_reboot": ""}
_NO_RUN: Final = {"run": None, "at": None}
"""Stands for the inventory as it is now."""


@dataclass(frozen=True, slots=True)
class ObjectiveChange:
    """An objective with two values. None means that there is no limit."""

    name: str
    key: str
    old: float | None
    new: float | None
    guests: frozenset[str] | None = None
    """The guests that it applies to; None if it isn't a tier's."""
    scenario: str = ""

    @property
    def relaxes(self) -> bool:
        if self.old is None or self.new is None:
            return self.new is None
        return (self.new < self.old) == (self.key in _FLOORS)


def relaxed(runs: Sequence[SourceRun], inventory: InventoryFile) -> list[dict[str, Any]]:
    """Return each relaxation with the first run that had it, oldest first."""
    states: list[tuple[Mapping[str, Any], Mapping[str, Any]]] = [(_objectives(run), run.stamp()) for run in runs]
    rows = [
        {"objective": one.name, "old": one.old, "new": one.new, "unit": _UNITS.get(one.key, "s"), **stamp}
        for (before, _), (after, stamp) in pairwise([*states, (as_json(inventory), _NO_RUN)])
        for one in _changes(before, after)
        if one.relaxes
    ]
    olds, news = {row["old"] for row in rows}, {row["new"] for row in rows}
    return [*rows, *(row for row in _relaxed_claims(runs) if row["old"] not in olds or row["new"] not in news)]


def tightened(result: ResultInRun, inventory: InventoryFile) -> list[str]:
    """Return the objectives that the result met, and wouldn't meet with the inventory's present value."""
    before, after = _objectives(result.run), as_json(inventory)
    return [
        change.name
        for change in (*_changes(before, after), *_of_test_guests(result, before, after))
        if change.old is not None and change.new is not None and not change.relaxes
        if not change.scenario or function(result.id).endswith(f"::test_{change.scenario}")
        if any(
            claim["verdict"] == "accepted" and claim["objective"] == change.old and _misses(claim, change.new)
            for claim in result.test["claims"]
            if change.guests is None or claim["subject"] in change.guests
        )
    ]


def _of_test_guests(result: ResultInRun, before: Mapping[str, Any], after: Mapping[str, Any]) -> list[ObjectiveChange]:
    """Return how the objectives of test guests differ. They stand for the strictest tier, which may be another now."""
    guests, scenario = result.run.test_guests, function(result.id).rpartition("::test_")[2]
    if not guests:
        return []
    changes = []
    for replicated in (False, True):  # the journal doesn't say which they were, but their claims have the old value
        was, is_ = (tier_of_test_guest(state["tiers"], replicated=replicated) for state in (before, after))
        for key, old, new in _differing(_limits(before, was, scenario), _limits(after, is_, scenario)):
            changes.append(ObjectiveChange(f"the {key} of tier {is_}", key, old, new, guests))
    return list(dict.fromkeys(changes))


def _limits(objectives: Mapping[str, Any], tier: str, scenario: str) -> dict[str, Any]:
    return {**objectives["tiers"][tier], **objectives["scenarios"].get(scenario, {}).get(tier, {})}


def lowered(runs: Sequence[SourceRun], inventory: InventoryFile) -> list[dict[str, Any]]:
    """Return the findings that were lowered to warnings, or are no longer raised, each with the first such run."""
    states: list[tuple[Any, Mapping[str, Any]]] = [(chosen_by_site(run.verdict), run.stamp()) for run in runs]
    rows: dict[str, dict[str, Any]] = {}
    raised: set[str] = set()
    low: dict[str, str] = {}
    for levels, stamp in [*states, (inventory.levels.to_json(), _NO_RUN)]:
        failing = {row["code"] for row in dicts(levels) if row["level"] == "fail"}
        low = dict.fromkeys(raised - failing, "An earlier inventory had raised it to a failure.")
        low |= {row["code"]: row["reason"] for row in dicts(levels) if row["level"] == "warning"}
        raised |= failing
        for code, reason in low.items():
            rows.setdefault(code, {"code": code, **stamp})["reason"] = reason
    return [{**row, "in_force": code in low} for code, row in sorted(rows.items())]


def _objectives(run: SourceRun) -> Mapping[str, Any]:
    recorded = mapping(run.opened.get("objectives"))
    guests = {guest: tier for guest, tier in mapping(recorded.get("guests")).items() if guest not in run.test_guests}
    return {**recorded, "guests": guests} if "guests" in recorded else recorded


def _changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterator[ObjectiveChange]:
    """Yield what differs. Version 0.1.0 recorded only the tiers and ``settle``, and the rest isn't compared then."""
    if before == after:
        return
    both = before.keys() & after.keys()
    old, new, guests = mapping(before.get("tiers")), mapping(after.get("tiers")), mapping(after.get("guests"))
    scenarios = sorted({*before["scenarios"], *after["scenarios"]}) if "scenarios" in both else []
    for tier in sorted(old.keys() & new.keys()):
        members = frozenset(guest for guest in guests if guests[guest] == tier)
        for key, was, now in _differing(old[tier], new[tier]):
            yield ObjectiveChange(f"objectives.tiers.{tier}.{key}", key, was, now, members)
        for name in scenarios:
            first, second = (state["scenarios"].get(name, {}).get(tier, {}) for state in (before, after))
            for key, was, now in _differing(old[tier] | first, new[tier] | second):
                if key in first | second:
                    yield ObjectiveChange(f"objectives.scenarios.{name}.{tier}.{key}", key, was, now, members, name)
    for guest, tier in before["guests"].items() if "guests" in both else ():
        if "in_use" in after and guest not in after["in_use"]:  # it was retired or switched off
            continue
        if guest not in guests:
            yield ObjectiveChange(f"rto of {guest}, which is no longer tested", "rto", old[tier]["rto"], None)
        elif guests[guest] != tier:
            for key, was, now in _differing(old[tier], new[guests[guest]]):
                name = f"{key} of {guest}, moved from tier {tier} to {guests[guest]}"
                yield ObjectiveChange(name, key, was, now, frozenset({guest}))
    for key, was, now in _differing(before, after):
        if not isinstance(was, Mapping):
            yield ObjectiveChange(f"objectives.{key}", key, was, now)
    if "others" in both:
        for key, was, now in _differing(before["others"], dict.fromkeys(before["others"]) | after["others"]):
            yield ObjectiveChange(key, key, was, now)


def _differing(old: Mapping[str, Any], new: Mapping[str, Any]) -> list[tuple[str, Any, Any]]:
    return [(key, old[key], new[key]) for key in sorted(old.keys() & new.keys()) if old[key] != new[key]]


def _relaxed_claims(runs: Sequence[SourceRun]) -> Iterator[dict[str, Any]]:
    """Yield the limits that grew where the old one was missed: also those in a test's code, or in released runs."""
    last: dict[tuple[str, str, str, str], Mapping[str, Any]] = {}
    for run in runs:
        claims = {
            (function(same_id(test["id"])), claim["measure"], claim["subject"], figures.direction(claim)): claim
            for test in sorted(dicts(run.verdict.get("tests")), key=lambda test: test["verdict"] != "accepted")
            for claim in test["claims"]
            if claim["objective"] is not None and claim["low"] is not None
        }
        for key in sorted(claims.keys() & last.keys()):
            test, measure, subject, direction = key
            old, new = last[key]["objective"], claims[key]["objective"]
            looser = new < old if direction == "at_least" else new > old
            if looser and (_misses(last[key], old) or _misses(claims[key], old)):
                name = f"{words.measure(measure)} of {subject} in the test “{words.scenario(test)}”"
                yield {"objective": name, "old": old, "new": new, "unit": claims[key]["unit"], **run.stamp()}
        last |= claims


def _misses(claim: Mapping[str, Any], limit: float) -> bool:
    """Return whether any part of the measured interval lies beyond the limit."""
    if figures.direction(claim) == "at_least":
        return bool(claim["low"] < limit)
    return claim["high"] is None or bool(claim["high"] > limit)

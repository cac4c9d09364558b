"""What the site asks less of than it did: relaxed objectives and lowered levels."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any, Final, NamedTuple

from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Json
from pytest_pveha.acceptance.stored_record import Lowered, Relaxed, stamp
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.objectives import as_json, tier_of_test_guest
from pytest_pveha.judge.records import mapping
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.judge.stored_verdict import ChangedLevel
from pytest_pveha.results.report import result_texts
from pytest_pveha.terms import words
from pytest_pveha.terms.found_guests import WITHOUT_HA, found_from_json
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.replaced_guests import is_replaced
from pytest_pveha.terms.verdicts import Outcome

_FLOORS: Final = ("fence_margin", "migrate_before_reboot")
"""The objectives that ask less when their value falls."""
_UNITS: Final = {"slowdown": "times", "rebuild_slowdown": "times", "packet_loss": "%", "migrate_before_reboot": ""}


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
        if self.key in _FLOORS:
            return self.new < self.old
        return self.new >= self.old


def relaxed(runs: Sequence[SourceRun], inventory: InventoryFile) -> list[Relaxed]:
    """Return each objective that was eased, such as a longer RTO, with the first run that had it, oldest first."""
    rows = []
    # the present inventory's objectives come last, and have no run
    objectives = [*map(_objectives, runs), as_json(inventory)]
    for last_run, run, (older, newer) in zip(runs, [*runs[1:], None], pairwise(objectives), strict=True):
        for change in _changes(_without(older, _replaced_guests(last_run, run, inventory)), newer):
            if change.relaxes:
                rows.append(Relaxed(change.name, change.old, change.new, _UNITS.get(change.key, "s"), **stamp(run)))
    # a claim with the same two limits would repeat one of these rows
    old_values = {row.old for row in rows}
    new_values = {row.new for row in rows}
    of_claims = [row for row in _relaxed_claims(runs) if row.old not in old_values or row.new not in new_values]
    return rows + of_claims


def _replaced_guests(older: SourceRun, newer: SourceRun | None, inventory: InventoryFile) -> set[str]:
    """Return the guests whose numbers belong to others in the newer run, or else today. They have left no promise."""
    then = found_from_json(older.entry.guests) or {}
    now = (found_from_json(newer.entry.guests) if newer else inventory.found) or {}
    replaced = set()
    for sid in then.keys() & now.keys():
        identities = older.entry.identities.get(sid, ""), newer.entry.identities.get(sid, "") if newer else ""
        # between runs, we know only the name of a guest without HA
        is_other_by_name = not all(identities) and now[sid].state == WITHOUT_HA and then[sid].name != now[sid].name
        if is_replaced(*identities) or is_other_by_name:
            replaced.add(sid)
    return replaced


def conceded(relaxed_rows: Iterable[Json], lowered_rows: Iterable[Json]) -> tuple[str, ...]:
    """Return a text for each of a record's rows. It stays the same when a first run has had that concession."""
    objectives = [f"{row['objective']}: {row['new']}" for row in relaxed_rows]
    return (*objectives, *(row["code"] for row in lowered_rows if row["in_force"]))


def tightened(result: Result, objectives: Mapping[str, Any]) -> list[str]:
    """Return the objectives that the result met, and wouldn't meet with these present values."""
    before = _objectives(result.run)
    changes = (*_changes(before, objectives), *_of_test_guests(result, before, objectives))
    return [change.name for change in changes if _may_miss(result, change)]


def _may_miss(result: Result, change: ObjectiveChange) -> bool:
    """Return whether the change tightens an objective that one of the result's claims met, and may now miss."""
    if change.old is None or change.new is None or change.relaxes:
        return False
    # an objective for one scenario concerns only the test of that name
    if change.scenario and not without_target(result.id).endswith(f"::test_{change.scenario}"):
        return False
    for claim in result.claims:
        has_met = claim.verdict == Outcome.ACCEPTED and claim.objective == change.old
        applies = change.guests is None or claim.subject in change.guests
        if has_met and applies and claim.may_miss(change.new):
            return True
    return False


def other_drills(result: Result, objectives: Mapping[str, Any]) -> list[str]:
    """Return the guests of a standby's drill that would be restored or checked in another way now."""
    then = mapping(result.run.objectives.get("drills"))
    now = mapping(objectives.get("drills"))
    taken_over = then.keys() & now.keys() & {claim.subject for claim in result.claims}
    return [sid for sid in taken_over if then[sid] != now[sid]]


def _of_test_guests(result: Result, before: Mapping[str, Any], after: Mapping[str, Any]) -> list[ObjectiveChange]:
    """Return how the test guests' limits differ between the run's objectives and the present ones.

    Test guests take the strictest tier, which may be another one now.
    """
    guests = result.run.test_guests
    scenario = without_target(result.id).rpartition("::test_")[2]
    if not guests:
        return []
    changes = []
    for replicated in (False, True):  # the journal doesn't say which they were, but their claims have the old value
        old_tier = tier_of_test_guest(before["tiers"], replicated=replicated)
        new_tier = tier_of_test_guest(after["tiers"], replicated=replicated)
        for key, old, new in _differing(_limits(before, old_tier, scenario), _limits(after, new_tier, scenario)):
            changes.append(ObjectiveChange(f"the {key} of tier {new_tier}", key, old, new, guests))
    return list(dict.fromkeys(changes))


def _limits(objectives: Mapping[str, Any], tier: str, scenario: str) -> dict[str, Any]:
    return {**objectives["tiers"][tier], **objectives["scenarios"].get(scenario, {}).get(tier, {})}


def lowered(runs: Sequence[SourceRun], inventory: InventoryFile) -> list[Lowered]:
    """Return the findings that were lowered to warnings, or no longer raised to failures, each with its first run."""
    rows: dict[str, Lowered] = {}
    ever_raised: set[str] = set()
    lowered_now: dict[str, str] = {}
    for run in (*runs, None):  # None stands for the present inventory
        levels = ChangedLevel.each(inventory.levels.to_json())
        if run:
            levels = run.verdict.levels_of_site
        # the codes that this run's inventory raised to failures
        failing = {row.code for row in levels if row.level == "fail"}
        lowered_now = dict.fromkeys(ever_raised - failing, "An earlier inventory had raised it to a failure.")
        lowered_now |= {row.code: row.reason for row in levels if row.level == "warning"}
        ever_raised |= failing
        for code, reason in lowered_now.items():
            first_row = rows.get(code, Lowered(code, reason, in_force=True, **stamp(run)))
            rows[code] = replace(first_row, reason=reason)
    return [replace(rows[code], in_force=code in lowered_now) for code in sorted(rows)]


def _objectives(run: SourceRun) -> Mapping[str, Any]:
    """Return the objectives that the run recorded, without the tiers of its test guests."""
    return _without(run.objectives, run.test_guests)


def _without(objectives: Mapping[str, Any], guests: Collection[str]) -> Mapping[str, Any]:
    tiers = {guest: tier for guest, tier in mapping(objectives.get("guests")).items() if guest not in guests}
    return {**objectives, "guests": tiers} if "guests" in objectives else objectives


def _changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterator[ObjectiveChange]:
    """Yield the objectives that differ. Those that only one of the runs has recorded aren't compared."""
    if before == after:
        return
    for tier in sorted(mapping(before.get("tiers")).keys() & mapping(after.get("tiers")).keys()):
        yield from _changes_of_tier(tier, before, after)
    if "guests" in before and "guests" in after:
        yield from _changes_of_guests(before, after)
    for key, was, now in _differing(before, after):
        if not isinstance(was, Mapping):
            yield ObjectiveChange(f"objectives.{key}", key, was, now)
    if "others" in before and "others" in after:
        without_limits = dict.fromkeys(before["others"])  # an objective that was removed changes to None
        for key, was, now in _differing(before["others"], without_limits | after["others"]):
            yield ObjectiveChange(key, key, was, now)


def _changes_of_tier(tier: str, before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterator[ObjectiveChange]:
    """Yield how the tier's limits differ, and then its limits in single scenarios."""
    old = before["tiers"][tier]
    new = after["tiers"][tier]
    members = frozenset(guest for guest, its_tier in mapping(after.get("guests")).items() if its_tier == tier)
    for key, old_limit, new_limit in _differing(old, new):
        yield ObjectiveChange(f"objectives.tiers.{tier}.{key}", key, old_limit, new_limit, members)
    if "scenarios" not in before or "scenarios" not in after:
        return
    for scenario in sorted({*before["scenarios"], *after["scenarios"]}):
        old_overrides = before["scenarios"].get(scenario, {}).get(tier, {})
        new_overrides = after["scenarios"].get(scenario, {}).get(tier, {})
        for key, old_limit, new_limit in _differing(old | old_overrides, new | new_overrides):
            if key in old_overrides or key in new_overrides:
                yield ObjectiveChange(
                    f"objectives.scenarios.{scenario}.{tier}.{key}", key, old_limit, new_limit, members, scenario
                )


def _changes_of_guests(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterator[ObjectiveChange]:
    """Yield the limits that differ because a guest is in another tier, or in none."""
    old_tiers = mapping(before.get("tiers"))
    new_tiers = mapping(after.get("tiers"))
    tier_of = mapping(after["guests"])
    for guest, old_tier in before["guests"].items():
        if "in_use" in after and guest not in after["in_use"]:  # it was retired or switched off
            continue
        if guest not in tier_of:
            yield ObjectiveChange(f"rto of {guest}, which is no longer tested", "rto", old_tiers[old_tier]["rto"], None)
        elif tier_of[guest] != old_tier:
            for key, was, now in _differing(old_tiers[old_tier], new_tiers[tier_of[guest]]):
                name = f"{key} of {guest}, moved from tier {old_tier} to {tier_of[guest]}"
                yield ObjectiveChange(name, key, was, now, frozenset({guest}))


def _differing(old: Mapping[str, Any], new: Mapping[str, Any]) -> list[tuple[str, Any, Any]]:
    """Return key, old and new value of each item that both have, and that differs."""
    return [(key, old[key], new[key]) for key in sorted(old.keys() & new.keys()) if old[key] != new[key]]


class _ClaimKey(NamedTuple):
    """Identifies the same claim in different runs."""

    test: str
    measure: str
    subject: str
    is_minimum: bool


def _relaxed_claims(runs: Sequence[SourceRun]) -> Iterator[Relaxed]:
    """Yield each claim whose limit was eased between runs, if one of its figures may miss the old limit.

    This also finds the limits in a test's code, and those that a run didn't record as objectives.
    """
    previous: dict[_ClaimKey, Claim] = {}
    for run in runs:
        claims = _claims_with_limits(run)
        for key, claim in claims.items():
            if key in previous and _is_relaxed(previous[key], claim):
                measure = result_texts.measure_name(claim.measure)
                name = f"{measure} of {claim.subject} in the test “{words.scenario(key.test)}”"
                yield Relaxed(name, previous[key].objective, claim.objective, claim.unit, **stamp(run))
        previous |= claims


def _claims_with_limits(run: SourceRun) -> dict[_ClaimKey, Claim]:
    """Return the tests' measured claims that have an objective. Of equal ones, that of an unaccepted test wins.

    The run's own moves are left out, because their limit depends on whether the run chose to restart the guest.
    """
    claims = {}
    tests = [result for result in run.results if not result.is_step]
    for result in sorted(tests, key=lambda result: not result.is_accepted):
        for claim in result.claims:
            if claim.objective is not None and claim.low is not None:
                claims[_ClaimKey(without_target(result.id), claim.measure, claim.subject, claim.is_minimum)] = claim
    return claims


def _is_relaxed(old: Claim, new: Claim) -> bool:
    """Return whether the limit became looser, and either claim's figure may miss the old limit."""
    if old.objective is None or new.objective is None:
        return False
    is_looser = new.objective < old.objective if new.is_minimum else new.objective > old.objective
    return is_looser and (old.may_miss(old.objective) or new.may_miss(old.objective))

"""Rules 1 and 2: the newest result of each test counts, and so does a rejection until the same test has answered it."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from pytest_pveha.acceptance.counting import reasons
from pytest_pveha.acceptance.counting.result_history import ResultHistory
from pytest_pveha.acceptance.counting.site_as_seen import SiteAsSeen
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.inventory.standby import ALL_TIERS
from pytest_pveha.inventory.waivers import waives
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import in_order
from pytest_pveha.terms.pytest_ids import target_of, without_target
from pytest_pveha.terms.verdicts import COME_BACK, GATE, Outcome


@dataclass(slots=True)
class SiteResults:
    """All tests of a site."""

    counted: dict[Result, Finding | None] = field(default_factory=dict)
    """Each with the reason if it counts although there is a newer one."""
    earlier: dict[Result, str] = field(default_factory=dict)
    """Rejections that no longer count, each with the reason."""
    left_out: dict[str, Result] = field(default_factory=dict)
    """Tests that are waived or don't apply."""
    never: dict[str, str] = field(default_factory=dict)
    """Test without any result → why it didn't run."""
    removed: list[Result] = field(default_factory=list)
    """Unclear results of own tests that no longer exist."""
    selected: set[str] = field(default_factory=set)
    """The tests that a run has set out to do."""

    def end_rejections(self, results: Iterable[Result], why: str) -> None:
        """Note why the rejections among these results no longer count."""
        for result in results:
            if result.outcome.is_failure:
                self.earlier[result] = why

    def remark(self, result: Result) -> str:
        """Return what a record prints beside a result that counts although there is a newer one."""
        why = self.counted.get(result)
        return why.text if why else ""


class NewestResults(SiteAsSeen):
    """Sorts the results of all runs by whether a later one has replaced them."""

    @cached_property
    def _history(self) -> ResultHistory:
        """Each test's results from all runs but watched updates."""
        history = ResultHistory()
        # no run injects a fault before the earlier ones are healed, so all runs before this one are
        last_fault = max((run.folder for run in self.runs if run.entry.targets and not run.watched), default="")
        for run in self.runs:
            if not run.watched:
                history.add(run, is_healed=run.is_healed or run.folder < last_fault)
        history.finish(self._described_parts)
        return history

    @property
    def _described_parts(self) -> set[str]:
        """The inventory's optional blocks that tests depend on."""
        model = self.inventory.model
        blocks = {
            "ceph": model.ceph,
            "backup.restore": model.backup.restore if model.backup else None,
            "quorum_device": model.quorum_device,
            "replication": model.replication,
            "storages": model.served or None,
        }
        return {name for name, block in blocks.items() if block is not None}

    @cached_property
    def tests(self) -> SiteResults:
        """Every test of the site, sorted by whether its results count.

        ``counted`` has the results that do, and ``earlier`` the rejections that have ended, each with the reason.
        ``left_out`` has the waived and inapplicable tests, and ``never`` those without any result.
        """
        history = self._history
        tests = SiteResults(selected=history.selected)
        tests.earlier = dict.fromkeys(history.met_rebalancing, "Ceph only rebalanced, which is no defect")
        tests.earlier |= dict.fromkeys(history.healed, "the cluster was healed")
        tests.earlier |= dict.fromkeys(self._corrected(), "its measurements meet the present objectives")
        for name in sorted({*history.results, *history.excused, *history.absent}):
            results = history.results.get(name, [])
            scenario = self.scenario_of(name)
            if waiver := next((waiver for waiver in self.waivers if waives(waiver, name)), None):
                tests.left_out[name] = Result.implied(self.runs[-1], name, Outcome.WAIVED, waiver.reason, scenario)
                tests.end_rejections(results, f"waived until {waiver.expires}")
            elif self._is_retired(name):
                tests.end_rejections(results, f"{target_of(name)} is no longer in the inventory")
            elif name in history.excused:
                reason = history.excused[name]
                tests.left_out[name] = Result.implied(self.runs[-1], name, Outcome.NOT_APPLICABLE, reason, scenario)
                tests.end_rejections(results, f"no longer applies: {reason}")
            elif not results:
                tests.never[name] = history.absent[name]
            elif self._was_checked_again(name, results[-1]):
                tests.end_rejections(results, "the readiness checks were repeated for this record")
            elif everywhere := history.later_trial(results[-1]):
                tests.end_rejections(results, f"accepted for all nodes in run {everywhere.run.id}")
            elif _is_removed(results, self.runs[-1]):
                tests.removed.append(results[-1])
            else:
                self._count(results, tests)
        return tests

    def why_never(self, part: str) -> str:
        """Return why that part has no result: what stopped its test if a run selected it, or else why none did."""
        never = self.tests.never
        names = [name for name in never if self.scenario_of(name) == part]
        for name in names:
            if name in self.tests.selected:
                return never[name]
        return never[names[0]] if names else ""

    def _was_checked_again(self, name: str, last: Result) -> bool:
        """Return whether that test is a readiness check that didn't pass, and was repeated outside a run since."""
        is_repeated_by_a_look = name == GATE or last.scenario == scenarios.STANDBY_CHECKS
        return is_repeated_by_a_look and not last.is_accepted and self._was_looked_at_after(last.run)

    def _corrected(self) -> Iterator[Result]:
        """Yield the results that failed in their sealed verdict, but no longer fail with today's eased objectives."""
        for run in self.runs:
            if run.as_sealed is None:
                continue
            still_failing = {result.id for result in run.results if result.outcome.is_failure}
            for result in run.as_sealed.results:
                if result.outcome.is_failure and result.id not in still_failing:
                    yield result

    def _count(self, results: Sequence[Result], tests: SiteResults) -> None:
        """Add a test's newest result to ``tests.counted``, and each older rejection that no later one replaces."""
        *older, newest = results
        tests.counted[newest] = None
        for result in older:
            if not result.outcome.is_failure:
                continue
            later = self._history.clear_results_after(result.run, newest.id)
            if why := self._why_unanswered(result, later):
                tests.counted[result] = why
            else:
                tests.earlier[result] = f"{newest.outcome} in run {newest.run.id}"

    def _why_unanswered(self, failure: Result, later: Sequence[Result]) -> Finding | None:
        """Return why the later results of the same test don't replace this rejection; None if they do.

        A later result must have timed or hit what failed. ``harmed`` are the production guests that the failure names.
        """
        if not later:
            return reasons.NO_LATER_RESULT()
        if later[-1].takeovers:  # a standby's drill
            still_down = _not_taken_over_since(failure, later)
            return reasons.NOT_TAKEN_OVER(guests=in_order(still_down)) if still_down else None
        if failure.id == COME_BACK:  # the forecast of the guests' recovery
            still_late = failure.harmed & _late_without_finding(later[-1])
            if still_late:
                return reasons.STILL_LATE(guests=in_order(still_late))
        harmed = failure.harmed & self._present_targets
        # a fault has harmed production, so only results that measured production replace it
        if harmed and failure.targets and not failure.run.spared:
            later = list(filter(_measured_production, later))
            if not later:
                return reasons.ONLY_TEST_GUESTS(guests=in_order(harmed))
        return self._why_not_repeated(failure, later)

    def _why_not_repeated(self, failure: Result, later: Sequence[Result]) -> Finding | None:
        """Return which of the rejection's late guests or targets no later result covers; None if none.

        An id such as ``[other-1]`` names a role, so a repetition may hit another node and other guests.
        """
        timed_later: set[str] = set()
        hit_later: set[str] = set()
        for result in later:
            timed_later |= result.timed(Outcome.ACCEPTED, Outcome.REJECTED)
            hit_later |= result.targets
        slow = failure.timed(Outcome.REJECTED) & self.rtos.keys()
        if untimed := slow - timed_later:
            return reasons.NOT_TIMED_AGAIN(guests=in_order(untimed))
        if slow and failure.failed_subjects <= slow:  # only these guests failed, so the node doesn't matter
            return None
        if untested := (failure.targets & self._present_targets) - hit_later:
            return reasons.NOT_REPEATED(targets=in_order(untested))
        return None

    @cached_property
    def _present_targets(self) -> set[str]:
        """The nodes and guests that the inventory has now."""
        return {*self.inventory.model.nodes, *(guest.id for guest in self.inventory.model.guests)}

    @cached_property
    def _former_targets(self) -> set[str]:
        return set[str]().union(*(run.nodes | run.production for run in self.runs)) - self._present_targets

    def _is_retired(self, test: str) -> bool:
        """Return whether the test's target is no longer in the inventory."""
        standby = self.inventory.model.standby
        if standby is not None and "test_standby" in test:
            # a drill of one tier is retired once the drill of all tiers has a result, or the tier is gone
            has_successor = f"{without_target(test)}[{ALL_TIERS}]" in self._history.results
            return target_of(test) != ALL_TIERS and (has_successor or target_of(test) not in standby.tiers)
        return target_of(test) in self._former_targets


def _measured_production(result: Result) -> bool:
    """Return whether the test measured production guests. A restore does that even in a run that spares them."""
    return not result.run.spared or (bool(result.targets) and result.targets <= result.run.production)


def _not_taken_over_since(failure: Result, drills: Sequence[Result]) -> set[str]:
    """Return the guests that failed in a drill, are still part of the newest one, and came back in none of these."""
    guests = failure.failed_subjects & {turn.guest for turn in drills[-1].takeovers}
    for drill in drills:
        guests -= {turn.guest for turn in drill.takeovers if turn.back is not None}
    return guests


def _is_removed(results: Sequence[Result], newest: SourceRun) -> bool:
    """Return whether an own test ended without a clear result, and was renamed or deleted. A rejection always stays."""
    last = results[-1]
    if "::" not in last.id or last.id.startswith("suites/") or last.run is newest:
        return False
    if last.is_accepted or any(result.outcome.is_failure for result in results):
        return False
    return not newest.has_test(last.id)


def _late_without_finding(result: Result) -> set[str]:
    """Return the guests that would still miss their RTO, but have no finding because that run didn't time them."""
    late = {sid for sid, forecast in result.run.forecasts.items() if forecast.in_time is InTime.NO}
    return late - {finding.subject for finding in result.findings}

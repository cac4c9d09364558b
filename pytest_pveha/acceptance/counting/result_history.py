"""Each test's results from all runs, and why the other tests have none."""

from collections.abc import Iterable, Iterator

from pytest_pveha.acceptance.counting.check_answers import is_only_rebalancing
from pytest_pveha.acceptance.refusal_codes import is_caused_by_cluster
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import ListedTest
from pytest_pveha.judge import classic
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.terms import left_out
from pytest_pveha.terms.pytest_ids import target_of, without_file, without_target
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, END, GATE, Outcome
from pytest_pveha.terms.words import is_readiness_check


class ResultHistory:
    """Collects each test's results from the runs, oldest first."""

    def __init__(self) -> None:
        self.results: dict[str, list[Result]] = {}  # test → its results, oldest first
        self.refused: dict[str, Result] = {}
        """Test → its newest refusal by the cluster, unless it has had a result since."""
        self.excused: dict[str, str] = {}
        """Test → why it doesn't apply. ``finish`` fills it."""
        self.absent: dict[str, str] = {}
        """Test → why it last didn't run."""
        self.selected: set[str] = set()  # the tests that a run has set out to do
        self.met_rebalancing: list[Result] = []  # checks that failed only because Ceph was rebalancing
        self.healed: list[Result] = []
        """The steps that had found nothing but a dirty site."""
        self._excuses: dict[str, ListedTest] = {}
        """Test → its row in the selection that found that it doesn't apply."""
        self._ruled_out: dict[str, str] = {}
        """Test → why the live site rules it out. Only a run that selects the test asks that."""

    def add(self, run: SourceRun, *, is_healed: bool) -> None:
        """Add the run's selection and results. ``is_healed`` says that the site was repaired after it."""
        not_applicable = self._add_selection(run)
        results: Iterable[Result] = [*run.results, *self._implied(run)]
        if is_healed:
            results = self._without_dirt(results)
        for result in results:
            if _only_met_rebalancing(result):
                self.met_rebalancing.append(result)
            else:
                self._add_test(result, applies=result.id not in not_applicable)

    def _add_test(self, result: Result, *, applies: bool) -> None:
        """Keep the result, or note why the test has none. ``applies`` is what the run's selection had found."""
        name = result.id
        self.selected.add(name)
        self._ruled_out.pop(name, None)
        has_run = result.outcome is not Outcome.NOT_PROVEN and not result.outcome.is_left_out
        if result.is_accepted and not result.is_pass:  # it has a classic test's mark, but not its fault
            self.absent[name] = classic.WITHOUT_ITS_FAULT
        elif result.has_a_slip:  # a mistake in the test's own code
            self.absent[name] = result.explanation
        # a test for which the site lacks the redundancy counts as a result too
        elif has_run or result.has_found(left_out.UNPROVABLE):
            self._add_result(result)
        elif result.outcome is not Outcome.NOT_APPLICABLE:  # it was refused, skipped or waived
            self.absent[name] = result.explanation
            if any(map(is_caused_by_cluster, result.findings)):
                self.refused[name] = result
        elif not all(result.run.updated_nodes.values()):  # an update that ends early skips the tests that are left
            self.absent[name] = result.explanation
        elif name not in self.results and (applies or result.has_found(left_out.RULED_OUT)):
            # it found only during the run that it doesn't apply, which excuses no earlier result
            self._ruled_out[name] = result.explanation

    def _without_dirt(self, results: Iterable[Result]) -> Iterator[Result]:
        """Yield the results as they count after a heal, and note those of which nothing is left."""
        for result in results:
            if result.outcome is not Outcome.DIRTY:
                yield result
            elif left := result.once_healed():
                yield left
            else:
                self.healed.append(result)

    def finish(self, blocks: set[str]) -> None:
        """Settle which tests don't apply. One that only lacked one of the inventory's ``blocks`` is absent."""
        self.excused = dict(self._ruled_out)
        for name, row in self._excuses.items():
            if row.missing_block in blocks:
                self.excused.pop(name, None)
                self.absent[name] = f"at the last run, {row.reason}"
            else:
                self.excused[name] = row.reason

    def _add_selection(self, run: SourceRun) -> dict[str, ListedTest]:
        """Update ``absent`` and ``_excuses`` from the run's selection. Return test → why it didn't apply.

        ``absent`` says why a test that applies has no result, and ``_excuses`` why a test needs none. An excuse ends
        once the test applies to any target.
        """
        for test in run.applicable:
            # "not due" and "not continued" say less than the reason that an earlier run gave
            keeps_earlier_reason = test.code in (left_out.NOT_CONTINUED.name, left_out.NOT_DUE.name)
            if test.id not in self.absent or not keeps_earlier_reason:
                self.absent[test.id] = test.reason
        not_applicable = self._not_applicable_in(run)
        applying = {without_target(test.id) for test in run.applicable}
        self._excuses = {name: why for name, why in self._excuses.items() if without_target(name) not in applying}
        for name, why in not_applicable.items():
            if not (run.spared and name in self.results):  # a run with test guests excuses no earlier result
                self._excuses[name] = why
        return not_applicable

    def _not_applicable_in(self, run: SourceRun) -> dict[str, ListedTest]:
        """Return test → why it didn't apply. A reason without a target holds for all known targets of its test."""
        reasons = {test.id: test for test in run.not_applicable}
        for_all_targets = {}
        for name, why in reasons.items():
            if target_of(name) in ("", "NOTSET"):  # pytest's placeholder, if the inventory has no target
                for_all_targets[without_target(name)] = why
        for name in (*self.results, *self.absent):
            if without_target(name) in for_all_targets:
                reasons[name] = for_all_targets[without_target(name)]
        return reasons

    def _add_result(self, result: Result) -> None:
        if result.id not in self.results:
            self.results[result.id] = self._take_from_former_file(result)
        self.results[result.id].append(result)
        self._excuses.pop(result.id, None)
        self.refused.pop(result.id, None)

    def _take_from_former_file(self, result: Result) -> list[Result]:
        """Remove and return the results that a test had in its former file. A classic one must have kept its mark."""
        for name in self.results:
            has_left_its_file = without_file(name) == without_file(result.id) and not result.run.has_test(name)
            former = self.results[name][-1].scenario
            if has_left_its_file and (former == result.scenario or not classic.classic_of(former)):
                self.absent.pop(name, None)
                return self.results.pop(name)
        return []

    def _implied(self, run: SourceRun) -> Iterator[Result]:
        """Yield what verdict.json omits: a pass of a run-wide check that has earlier results, and a dirty end."""
        in_time = {forecast.in_time for forecast in run.forecasts.values()}
        passed_by_check = {
            COME_BACK: bool(in_time) and in_time.isdisjoint({InTime.NO, InTime.MAYBE}),
            END: bool(run.entry.targets) and run.verdict.left.compared,
            ALERTS: run.has_seen_an_alert,
        }
        for name, has_passed in passed_by_check.items():
            if has_passed and name in self.results and all(result.id != name for result in run.results):
                yield Result.implied(run, name, Outcome.ACCEPTED)
        if run.outcome is Outcome.DIRTY and all(result.outcome is not Outcome.DIRTY for result in run.results):
            yield Result.implied(run, END, Outcome.DIRTY, "a fault was not healed when the run ended")

    def clear_results_after(self, run: SourceRun, test: str) -> list[Result]:
        """Return the later passes and failures of that test, for any target. A standby's drill always counts."""
        later = []
        for name, results in self.results.items():
            if without_target(name) == without_target(test):
                later += [result for result in results if result.run.folder > run.folder]
        return [result for result in later if result.is_accepted or result.outcome.is_failure or result.takeovers]

    def later_trial(self, trial: Result) -> Result | None:
        """Return the later trial of all nodes that replaces this one of a single node. It must have left no doubt."""
        for later in self.results.get(f"{without_target(trial.id)}[all]", ()):
            if trial.is_step and later.run.folder > trial.run.folder and later.is_accepted and not later.findings:
                return later
        return None


def _only_met_rebalancing(result: Result) -> bool:
    """Return whether a gate or a readiness test failed for nothing else. After a fault, Ceph must settle in time."""
    is_check = result.outcome.is_failure and (result.id == GATE or is_readiness_check(result.id))
    return is_check and is_only_rebalancing(result.findings)

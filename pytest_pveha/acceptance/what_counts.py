"""Which results count. ``requirements.py`` decides what they prove. Neither reads a file, a clock or the site.

``Evidence`` is built in layers, each in a file of ``counting/``. The numbers are those of "What counts as proven" in
contributing/record.md:

* ``site_as_seen.py``: the inputs
* ``newest_results.py``: rules 1 and 2
* ``expiry.py``: rules 3 and 4
* ``objections.py``: rules 5 and 6
* ``forecasts.py``: each guest's forecast
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from pytest_pveha.acceptance.counting.forecasts import GuestForecasts
from pytest_pveha.acceptance.counting.objections import Objections
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.judge import classic
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.verdicts import Outcome

_SHOWN_ONCE: Final = (Caveat.NO_POWER_CUT, Caveat.NO_CONTENT, Caveat.NO_FAILBACK)
"""What a classic test needs to show for only one of its targets."""


@dataclass(frozen=True, slots=True)
class ClassicResult:
    """A classic test over all runs. One without a fresh result has its stale one."""

    taken: classic.ClassicOutcome
    sources: Sequence[Result]
    """The results that it rests on, the worst first."""
    outcome: Outcome
    note: str


@dataclass(frozen=True)
class Evidence(Objections, GuestForecasts):
    """All that decides what is proven. ``SiteAsSeen`` has its fields."""

    @cached_property
    def classics(self) -> list[ClassicResult]:
        """Each classic test, judged by its fresh results, or else by its stale ones.

        Its ``sources`` are the results behind it, the worst first. Its note says why that one counts, is stale, or is
        missing.
        """
        fresh = list(dict.fromkeys(map(self._most_complete, self.fresh)))
        # the judge returns the tests that ran, so find each one's result by its identity
        result_by_identity = {id(result.test): result for result in (*fresh, *self.stale)}
        by_fresh = classic.results(result.test for result in (*fresh, *self._excused(fresh)))
        by_stale = classic.results(result.test for result in self.stale)
        classics = []
        for of_fresh, of_stale in zip(by_fresh, by_stale, strict=True):
            sources = [result_by_identity[id(test)] for test in of_fresh.tests or of_stale.tests]
            if of_fresh.tests:
                note = self.tests.remark(sources[0]) or sources[0].reason or of_fresh.note
                classics.append(ClassicResult(of_fresh, sources, Outcome.of(of_fresh.verdict), note))
            elif of_stale.tests:
                classics.append(ClassicResult(of_stale, sources, Outcome.STALE, self.stale[sources[0]].text))
            else:
                note = of_fresh.note or self.why_never(of_fresh.classic.parts[0])
                classics.append(ClassicResult(of_fresh, sources, Outcome.of(of_fresh.verdict), note))
        return classics

    def _excused(self, fresh: Sequence[Result]) -> list[Result]:
        """Return the waived and inapplicable tests, unless their function has no result and a target still to test."""
        untested = set(map(without_target, self.tests.never)) - {without_target(result.id) for result in fresh}
        # another test with the same mark doesn't excuse it either
        open_parts = set(map(self.scenario_of, untested)) - {result.scenario for result in fresh}
        excused = []
        for name, result in self.tests.left_out.items():
            if without_target(name) not in untested and result.scenario not in open_parts:
                excused.append(result)
        return excused

    def shows(self, shown: classic.Classic) -> Callable[[str], bool]:
        """Return a function that says whether the test with an id is meant to show that classic test."""
        return lambda test: shown.is_shown_by(self.scenario_of(test))

    def _most_complete(self, result: Result) -> Result:
        """Prefer a pass that has shown more, such as a real power cut, to one that could only isolate its node."""
        if len(result.caveats) == 1 and result.caveats[0] in _SHOWN_ONCE:
            for other in self.passes:
                if without_target(other.id) == without_target(result.id) and not other.caveats:
                    return other
        return result

    # --- which runs met the site as it is now; no state depends on that

    def would_repeat(self, run: SourceRun) -> bool:
        """Return whether a run like that one would meet the same inventory and the same cluster now."""
        is_same_inventory = run.entry.inventory == self.inventory.sha256
        return is_same_inventory and not self.expires_soon(run) and not self.has_changed_since(run)

    @cached_property
    def tries(self) -> list[SourceRun]:
        """The runs that disturbed the site, and that another run would only repeat. An aborted one may get further."""
        return [run for run in self.runs if run.has_disturbed and self.would_repeat(run) and not run.was_aborted]

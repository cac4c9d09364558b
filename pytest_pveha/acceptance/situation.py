"""What all runs of a site amount to now. The record, its completeness and ``--if-due`` read the same one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Any, Final

from pytest_pveha.acceptance import come_back
from pytest_pveha.acceptance.results import ResultInRun, SiteResults, function, results_of, standing
from pytest_pveha.acceptance.sources import MissingRun, SourceRun
from pytest_pveha.acceptance.staleness import Staleness
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge import classic
from pytest_pveha.judge.caveats import NO_POWER_CUT, caveat
from pytest_pveha.run.present import PresentSite

STALE: Final = "stale"


@dataclass(frozen=True, slots=True)
class ClassicResult:
    """A classic test over all runs. One without a fresh result has its stale one."""

    taken: classic.ClassicOutcome
    sources: Sequence[ResultInRun]
    """The results that it rests on, the worst first."""
    verdict: str
    shown: str
    note: str


@dataclass(frozen=True)
class SiteRuns:
    """A site with its runs, which are given oldest first."""

    inventory: InventoryFile
    runs: Sequence[SourceRun]
    gaps: Sequence[MissingRun]
    present: PresentSite
    now: datetime

    @cached_property
    def tests(self) -> SiteResults:
        return standing(self.runs, self.inventory, self.now.astimezone().date())

    @cached_property
    def staleness(self) -> Staleness:
        return Staleness(self.inventory, self.runs, self.gaps, self.present, self.now)

    @cached_property
    def stale(self) -> dict[ResultInRun, str]:
        """The accepted results that no longer count, each with the reason."""
        accepted = (result for result in self.tests.counted if result.verdict == "accepted")
        return {result: why for result in accepted if (why := self.staleness.of(result))}

    @cached_property
    def fresh(self) -> list[ResultInRun]:
        """The results that count."""
        return [result for result in self.tests.counted if result not in self.stale]

    @cached_property
    def fresh_runs(self) -> list[SourceRun]:
        """The runs that still describe the site, oldest first."""
        return [run for run in self.runs if not run.watched and not self.staleness.of_runs[run]]

    @cached_property
    def answers(self) -> dict[str, Any] | None:
        """The answers to "Would it come back?"."""
        return come_back.newest(self.staleness.of_runs, self.inventory)

    @cached_property
    def rtos(self) -> dict[str, float]:
        """Each HA guest's RTO for the loss of its node."""
        return come_back.present_rtos(self.inventory)

    def was_different(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found this HA guest without HA, or another guest under its number."""
        now, answer = (self.present.guests or {}).get(sid), run.answer(sid)
        if now is None:
            return False
        is_another = bool(now.identity) and run.identities.get(sid, now.identity) != now.identity
        return is_another or (answer is not None and not answer["ha"])

    def untried(self, sid: str, answer: Mapping[str, Any]) -> list[str]:
        """Return the networks and storages that this HA guest uses now, and didn't at the time of that answer."""
        now = (self.present.guests or {}).get(sid)
        return come_back.untried(now.outlook.uses, answer) if now and now.outlook else []

    @cached_property
    def classics(self) -> list[ClassicResult]:
        fresh = [self._with_power_cut(result) for result in self.fresh]
        # a target that is waived or doesn't apply is no excuse for the untested ones
        untested = set(map(function, self.tests.never)) - {function(result.id) for result in fresh}
        left_out = [test for name, test in self.tests.left_out.items() if function(name) not in untested]
        origin = {id(result.test): result for result in (*fresh, *self.stale)}
        new = classic.results([*(result.test for result in fresh), *left_out])
        old = classic.results(result.test for result in self.stale)
        return [self._classic(*pair, origin) for pair in zip(new, old, strict=True)]

    def _classic(
        self, new: classic.ClassicOutcome, old: classic.ClassicOutcome, origin: Mapping[int, ResultInRun]
    ) -> ClassicResult:
        if old.tests and not new.tests:
            sources = [origin[id(test)] for test in old.tests]
            return ClassicResult(old, sources, STALE, STALE, self.stale[sources[0]])
        sources = [origin[id(test)] for test in new.tests]
        if sources:
            note = self.tests.counted.get(sources[0]) or sources[0].reason or new.note
        else:
            note = new.note or self.tests.why_never(new.classic.tests[0])
        return ClassicResult(new, sources, new.verdict, new.shown, note)

    def _with_power_cut(self, result: ResultInRun) -> ResultInRun:
        """Prefer an earlier real power cut to a test that could only isolate its node."""
        if NO_POWER_CUT not in caveat(result.test):
            return result
        for run in reversed(self.fresh_runs):
            for other in results_of(run):
                is_whole = other.verdict == "accepted" and not caveat(other.test)
                if other.id == result.id and is_whole and not self.staleness.of(other):
                    return other
        return result

"""The rules for what counts. ``requirements.py`` has the rules for what that proves. Neither reads a file or a clock.

The rules are numbered as in docs/reference/acceptance.md, "What counts as proven".
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import cache, cached_property
from typing import Final

from pytest_pveha.acceptance.changes import Versions, is_older
from pytest_pveha.acceptance.concessions import other_drills, tightened
from pytest_pveha.acceptance.refusal_codes import CANNOT_BE_EMPTIED, is_caused_by_cluster, is_obstacle
from pytest_pveha.acceptance.rows import Incident
from pytest_pveha.acceptance.sealed_runs import MissingRun, Result, SourceRun
from pytest_pveha.acceptance.stored import Json, Setting, Topic, settings_of
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.inventory.standby import ALL_TIERS
from pytest_pveha.inventory.waivers import waivers_on, waives
from pytest_pveha.inventory.workload import Waiver
from pytest_pveha.judge import classic, old_lines, shown_on_nodes
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.recovery_times import SUDDEN_LOSSES
from pytest_pveha.judge.statements import is_named
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.results.comparison.changes import digests_differ
from pytest_pveha.results.history.present_site import CheckAnswer, PresentSite
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.results.report.values import Forecast, InTime, Outcome
from pytest_pveha.results.report.words import is_readiness_check
from pytest_pveha.terms import left_out, refusals
from pytest_pveha.terms.boot_settings import changed_settings
from pytest_pveha.terms.come_back import may_lack_memory
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pytest_ids import target_of, without_file, without_target
from pytest_pveha.terms.replaced_guests import is_replaced
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, END, GATE, INTERLOCK, ONLY_REBALANCES
from pytest_pveha.terms.watched_packages import Proofs

EARLY: Final = 0.9
"""The part of the interval after which a job renews a proof. A weekly job then renews a quarter's before it expires."""

LOSSES: Final = SUDDEN_LOSSES.union(
    ("power-cut-by-peer", "daemon-killed", "daemons-frozen", "service-stopped"),
    ("room-cut", "room-power-cut", "feed-cut"),
)
"""The kinds of fault that can take a node down without warning."""
OF_A_FAILOVER: Final = (Topic.COROSYNC, Topic.FENCING, Topic.WATCHDOG)
OF_A_FORECAST: Final = (Topic.COROSYNC, Topic.FENCING, Topic.SCHEDULER, Topic.WORKERS)
DEPENDS_ON: Final[Mapping[str, tuple[Topic, ...]]] = {
    **dict.fromkeys(LOSSES, OF_A_FAILOVER),
    **dict.fromkeys(("link-loss", "qdevice-loss"), (Topic.COROSYNC,)),
    **dict.fromkeys(("clean-reboot", "clean-power-off"), (Topic.SHUTDOWN_POLICY, Topic.MIGRATION)),
    **dict.fromkeys(("guest-moved", "maintenance"), (Topic.MIGRATION,)),
    **dict.fromkeys(("osd-killed", "osd-lost", "ceph-network-cut"), (Topic.CEPH, Topic.CEPH_POOL)),
    "guest-restored": (Topic.BACKUP_STORAGE,),
}
"""Kind of fault → the settings that its proof depends on."""
_REOPENED_WITH: Final[Mapping[str, Proofs]] = {
    **dict.fromkeys((*LOSSES, "link-loss", "qdevice-loss"), Proofs.FAILOVER),
    **dict.fromkeys(("clean-reboot", "clean-power-off", "guest-moved", "maintenance"), Proofs.MIGRATION),
    **dict.fromkeys(("osd-killed", "osd-lost"), Proofs.OSD),
    "guest-restored": Proofs.RESTORE,
}
"""Kind of fault → the proofs whose packages its own proof depends on. Any other kind depends on all packages."""

_MEMORY_DRIFT: Final = 2**30
"""The bytes by which a node's free memory may shrink without anybody changing anything."""


_FAIL_WHILE_GUESTS_MOVE: Final = ("lrms", "services", "answering", "capacity", "services-respond", "services-apart")
_SHOWN_ONCE: Final = (Caveat.NO_POWER_CUT, Caveat.NO_CONTENT, Caveat.NO_FAILBACK)
"""What a classic test needs to show for only one of its targets."""


@dataclass(slots=True)
class SiteResults:
    """All tests of a site."""

    counted: dict[Result, str] = field(default_factory=dict)
    """Each with a remark if it counts although there is a newer one."""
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

    def why_never(self, path: str) -> str:
        """Return why that test has no result: what stopped it if a run selected it, or else why none did."""
        names = [name for name in self.never if is_named(path, name)]
        for name in names:
            if name in self.selected:
                return self.never[name]
        return self.never[names[0]] if names else ""


@dataclass(frozen=True, slots=True)
class Objection:
    """A finding of a readiness check, or a refusal, whose cause nobody has seen to be gone."""

    finding: Finding
    blocks: bool
    """Whether no failover can be relied on meanwhile."""
    restore: Result | None = None
    """The restore that it refused. Only another restore can see that the cause is gone."""

    @property
    def is_failure(self) -> bool:
        return self.finding.level == "fail"


@dataclass(frozen=True, slots=True)
class ClassicResult:
    """A classic test over all runs. One without a fresh result has its stale one."""

    taken: classic.ClassicOutcome
    sources: Sequence[Result]
    """The results that it rests on, the worst first."""
    outcome: Outcome
    note: str


@dataclass(frozen=True, slots=True)
class GuestAnswer:
    """A guest's newest forecast, with what earlier runs saw work on the same recovery nodes."""

    forecast: Forecast
    run: SourceRun
    since: SourceRun
    """The oldest of those runs."""

    def completed_by(self, earlier: Forecast, run: SourceRun) -> GuestAnswer:
        """Return a copy in which the guest's unseen needs, such as a network, count if an earlier run saw them work.

        ``earlier`` is the forecast of that ``run``, which must have seen them on all of the guest's recovery nodes, and
        with the same hardware. The answer then also expires with that run (``since``).
        """
        forecast, main_run, since = self.forecast, self.run, self.since
        if not self.run.entry.targets and earlier.ha and earlier.latest is not None:
            # the newest run injected no fault, so the answer rests on the earlier run and its recovery nodes
            main_run = run
            forecast = replace(forecast, nodes=earlier.nodes)
        passed_needs = [need for need in forecast.unseen if earlier.shown.get(need) == shown_on_nodes.PASSED]
        if "hardware" in passed_needs and changed_settings(earlier.settings, forecast.settings):
            passed_needs.remove("hardware")
        if passed_needs and set(forecast.nodes) <= set(earlier.nodes):  # it has no new recovery node
            forecast = replace(forecast, shown={**forecast.shown, **dict.fromkeys(passed_needs, shown_on_nodes.PASSED)})
            since = run
        if forecast.outcome is Outcome.IN_PART and forecast.lacks_nothing:
            forecast = replace(forecast, outcome=Outcome.ACCEPTED)
        return GuestAnswer(forecast, main_run, since)


@dataclass(frozen=True)
class Evidence:
    """A site's sealed runs, oldest first, with its inventory, its present state and the date."""

    inventory: InventoryFile
    runs: Sequence[SourceRun]
    gaps: Sequence[MissingRun]
    present: PresentSite
    now: datetime
    incidents: Sequence[Incident] = ()
    unusable_incidents: Sequence[MissingRun] = ()
    zone: tzinfo | None = None
    """The time zone in which days end; None for this machine's. A record seals it."""

    @property
    def today(self) -> date:
        return self.now.astimezone(self.zone).date()

    @cached_property
    def waivers(self) -> list[Waiver]:
        """The waivers that hold today."""
        return waivers_on(self.today, self.inventory)

    # --- 1 and 2: the newest result counts, and so does a rejection until the same test has answered it

    @cached_property
    def _history(self) -> _TestHistory:
        """Each test's results from all runs but watched updates."""
        history = _TestHistory()
        # no run injects a fault before the earlier ones are healed, so all runs before this one are
        last_fault = max((run.folder for run in self.runs if run.entry.targets and not run.watched), default="")
        for run in self.runs:
            if not run.watched:
                history.add(run, is_healed=run.is_healed or run.folder < last_fault)
        history.finish(self._described_parts)
        return history

    @property
    def _described_parts(self) -> set[str]:
        """Which of the blocks that a classic test needs the inventory has now."""
        model = self.inventory.model
        blocks = {"ceph": model.ceph, "backup.restore": model.backup.restore if model.backup else None}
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
        tests.earlier |= dict.fromkeys(history.healed, "the site was healed")
        tests.earlier |= dict.fromkeys(self._corrected(), "its measurements meet the present objectives")
        for name in sorted({*history.results, *history.excused, *history.absent}):
            results = history.results.get(name, [])
            if waiver := next((waiver for waiver in self.waivers if waives(waiver, name)), None):
                tests.left_out[name] = Result.implied(self.runs[-1], name, Outcome.WAIVED, waiver.reason)
                tests.end_rejections(results, f"waived until {waiver.expires}")
            elif self._is_retired(name):
                tests.end_rejections(results, f"{target_of(name)} is no longer in the inventory")
            elif name in history.excused:
                reason = history.excused[name]
                tests.left_out[name] = Result.implied(self.runs[-1], name, Outcome.NOT_APPLICABLE, reason)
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

    def _was_checked_again(self, name: str, last: Result) -> bool:
        """Return whether that test is a readiness check that didn't pass, and was repeated outside a run since."""
        return _is_repeated_by_a_look(name) and not last.is_accepted and self._was_looked_at_after(last.run)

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
        tests.counted[newest] = ""
        for result in older:
            if not result.outcome.is_failure:
                continue
            later = self._history.clear_results_after(result.run, newest.id)
            if why := self._why_unanswered(result, later):
                tests.counted[result] = why
            else:
                tests.earlier[result] = f"{newest.outcome} in run {newest.run.id}"

    def _why_unanswered(self, failure: Result, later: Sequence[Result]) -> str:
        """Return why the later results of the same test don't replace this rejection; empty if they do.

        A later result must have timed or hit what failed. ``harmed`` are the production guests that the failure names.
        """
        if not later:
            return "No later run has a clear result."
        if later[-1].takeovers:  # a standby's drill
            still_down = _not_taken_over_since(failure, later)
            return f"No later drill has brought {_listed(still_down)} back." if still_down else ""
        if failure.id == COME_BACK:  # the forecast of the guests' recovery
            still_late = failure.harmed & _late_without_finding(later[-1])
            if still_late:
                return f"No later run measured {_listed(still_late)} again."
        harmed = failure.harmed & self._present_targets
        # a fault has harmed production, so only results that measured production replace it
        if harmed and failure.targets and not failure.run.spared:
            later = list(filter(_measured_production, later))
            if not later:
                return f"Later runs measured test guests, not {_listed(harmed)}."
        return self._why_not_repeated(failure, later)

    def _why_not_repeated(self, failure: Result, later: Sequence[Result]) -> str:
        """Return which of the rejection's late guests or targets no later result covers; empty if none.

        An id such as ``[other-1]`` names a role, so a repetition may hit another node and other guests.
        """
        timed_later: set[str] = set()
        hit_later: set[str] = set()
        for result in later:
            timed_later |= result.timed(Outcome.ACCEPTED, Outcome.REJECTED)
            hit_later |= result.targets
        slow = failure.timed(Outcome.REJECTED) & self.rtos.keys()
        if untimed := slow - timed_later:
            return f"No later run measured {_listed(untimed)} in this test."
        if slow and failure.failed_subjects <= slow:  # only these guests failed, so the node doesn't matter
            return ""
        if untested := (failure.targets & self._present_targets) - hit_later:
            return f"No later run repeated this test on {_listed(untested)}."
        return ""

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

    # --- 3 and 4: a pass goes stale with time, or if something changes that it depends on

    def why_stale(self, result: Result) -> str:
        """Return why a passed test no longer counts; empty if it does."""
        # The flags say which packages' updates make it stale. A test without a fault goes stale like a failover.
        proofs = Proofs(0) if result.faults else Proofs.FAILOVER
        for fault in result.faults:
            proofs |= _REOPENED_WITH.get(fault, Proofs.ALL)
        if why := self._why_outdated(result.run, proofs):
            return why
        if why := self.why_reconfigured(result.run, self.depends_on(result)):
            return why
        if changed := other_drills(result, self._objectives):
            return f"The inventory has changed how the standby restores or checks {_listed(changed)}."
        if missed := tightened(result, self._objectives):
            return f"It misses the present value of {', '.join(missed)}."
        return ""

    def why_loss_is_stale(self, node: str, run: SourceRun) -> str:
        """Return why that run's test of the node's loss no longer counts; empty if it does."""
        for result in run.results:
            if is_loss(result, node) and (why := self.why_stale(result)):
                return why
        return self.stale_runs[run]

    def last_test(self, node: str) -> SourceRun | None:
        """Return the newest run that took the node down, or failed at it."""
        return next((run for run in reversed(self.runs) if node in run.tested_nodes), None)

    @cached_property
    def stale_runs(self) -> dict[SourceRun, str]:
        """Run → why its failovers and forecasts no longer count; empty if they do."""
        return {run: self._why_outdated(run, Proofs.FAILOVER) for run in self.runs}

    @cached_property
    def _why_outdated(self) -> Callable[[SourceRun, Proofs], str]:
        """A cached function that returns why these proofs of a run no longer count; empty if they do."""

        @cache
        def why(run: SourceRun, proofs: Proofs) -> str:
            return (
                self._change_of_nodes(run)
                or self._change_of_versions(run, proofs)
                or self.why_old(run)
                or self._doubt_from_missing_runs(run)
            )

        return why

    @cached_property
    def interval(self) -> timedelta:
        return timedelta(seconds=DeclaredSite.by(self.inventory).every)

    def expiry(self, run: SourceRun) -> datetime:
        return run.began + self.interval

    def expires_soon(self, run: SourceRun) -> bool:
        return self.now >= run.began + self.interval * EARLY

    def why_old(self, run: SourceRun) -> str:
        if self.now > self.expiry(run):
            return f"It is older than the {self.interval / timedelta(days=1):g} days for which a proof holds."
        return ""

    def _change_of_nodes(self, run: SourceRun) -> str:
        if added := self.nodes - run.nodes:
            return f"The cluster was tested without {_listed(added)}."
        if gone := run.nodes - self.members:
            return f"The cluster was tested before {_listed(gone)} left it."
        return ""

    def _change_of_versions(self, run: SourceRun, proofs: Proofs = Proofs.ALL) -> str:
        """Return a sentence if a known or possible update since the run makes these proofs stale; else empty."""
        if updates := self.versions.updates_since(self._proven_versions(run), proofs):
            return f"Updated since: {'; '.join(updates)}."
        declared, tested = self.inventory.model.site.version, run.entry.past.versions.values()
        if declared and not self.present.is_live and any(is_older(version, declared) for version in tested):
            return f"The inventory says that the nodes run Proxmox VE {declared} now."
        newest = self.runs[-1]
        # a run that watched an update read the versions before it, so we need today's versions of every node
        if newest.watched and not self.present.software.keys() >= self.nodes:
            return f"Run {newest.id} watched an update, and no run has read the versions since."
        return ""

    def _proven_versions(self, run: SourceRun) -> Versions:
        """Return the versions for which the run's proofs hold.

        If it was an update that stopped early, a node that it left out has the versions of the run that finished it.
        """
        versions = Versions.of(run.opened)
        for node, is_done in run.updated_nodes.items():
            finishing = [later for later in self.runs if later.folder > run.folder and later.updated_nodes.get(node)]
            if finishing and not is_done:
                versions = versions.updated_by(Versions.of(finishing[0].opened), [node])
        return versions

    def _doubt_from_missing_runs(self, run: SourceRun) -> str:
        later = [gap for gap in self.gaps if run.folder < gap.doubts]
        for gap in later:
            if Outcome.of(gap.verdict).is_failure:
                return f"The later run {gap.name} was {gap.verdict}, and its evidence is missing or unusable."
        return f"The later run {later[0].name} can't be used, and may have rejected it." if later else ""

    def depends_on(self, result: Result) -> list[Setting]:
        """Return the settings whose change makes this pass stale.

        Of the watchdogs only those of its targets count, and of the storages only the inventory's backup storage.
        """
        topics = set[Topic]().union(*(DEPENDS_ON.get(fault, ()) for fault in result.faults))
        backup = self.inventory.model.backup
        settings = []
        for setting in result.run.settings:
            if setting.topic is Topic.WATCHDOG and setting.subject not in result.targets:
                continue
            if setting.topic is Topic.BACKUP_STORAGE and (backup is None or setting.subject != backup.storage):
                continue
            if setting.topic in topics:
                settings.append(setting)
        return settings

    def why_reconfigured(self, run: SourceRun, settings: Iterable[Setting]) -> str:
        """Return which of these settings have changed since the run. What it didn't read isn't compared."""
        changed = []
        for setting in settings:
            if setting in run.settings and digests_differ(run.settings[setting], self.settings[setting]):
                changed.append(str(setting))
        return f"Changed since: {'; '.join(changed)}." if changed else ""

    def untried(self, forecast: Forecast) -> list[str]:
        """Return the networks, storages and possible nodes that a guest has got since that forecast."""
        now = self._guest_now(forecast.sid)
        return _gained(forecast, now) if now else []

    def changed_hardware(self, sid: str, then: Mapping[str, str] | None) -> list[str]:
        """Return which settings of the guest's virtual hardware are no longer those of a boot or a forecast."""
        now = self._guest_now(sid)
        return changed_settings(then, now.settings) if now else []

    def waits_too_long(self, forecast: Forecast) -> bool:
        """Return whether the forecast was in time, but today's longer wait for start tasks exceeds the RTO."""
        now, rto = self._guest_now(forecast.sid), self.rtos.get(forecast.sid)
        if now is None or now.waits is None or forecast.waits is None or forecast.latest is None or rto is None:
            return False
        return forecast.latest <= rto < forecast.latest + (now.waits - forecast.waits)

    def setback_since(self, sid: str, run: SourceRun) -> str:
        """Return how the guest has failed to come back after that run, as a sentence; empty if it hasn't."""
        guest = (self.present.guests or {}).get(sid)
        failed_starts = guest.failed_starts if guest else {}
        nodes = {node for node, at in failed_starts.items() if datetime.fromtimestamp(at, UTC) > run.finished}
        if nodes:
            return f"It failed to start on {_listed(nodes)} after it was tested."
        for outage in self.incidents:
            if outage.is_unplanned and sid in outage.rto_missed and datetime.fromisoformat(outage.at) > run.finished:
                return "It missed its RTO in a real outage after it was tested."
        return ""

    def _guest_now(self, sid: str) -> GuestOutlook | Forecast | None:
        guest = (self.present.guests or {}).get(sid)
        if guest is not None and guest.outlook is not None:
            return guest.outlook
        return self.answers[sid].forecast if sid in self.answers else None

    def has_changed_since(self, run: SourceRun) -> bool:
        """Return whether the cluster has other nodes, software or settings than that run found."""
        if run.nodes != self.members:
            return True
        return bool(self._change_of_versions(run) or self.why_reconfigured(run, run.settings))

    # --- 5 and 6: readiness checks and refusals speak against the site until their cause is seen to be gone

    @cached_property
    def objections(self) -> list[Objection]:
        """What speaks against the site: failed checks, blocking checks that can't tell, and lasting refusals.

        An objection ``blocks`` if no failover can be relied on while it lasts.
        """
        objections = []
        for check in self.checks:
            for finding in self.inventory.levels.of(check.findings):
                is_unclear = finding.level == "unknown" and check.blocks
                if finding.level == "fail" or is_unclear:
                    objections.append(Objection(finding, check.blocks))
                elif is_caused_by_cluster(finding):
                    objections.append(Objection(finding, blocks=True))
        for refused in self._history.refused.values():
            objections += self._objections_of(refused)
        return list(dict.fromkeys(objections))

    @cached_property
    def checks(self) -> list[CheckAnswer]:
        """The newest answer of each readiness check. If that is "can't tell", its last real answer is added."""
        rounds = self._rounds_of_checks()
        answers = list(next(rounds, ()))
        unanswered = {check.id for check in answers if not check.is_answered}
        for earlier in rounds:
            if not unanswered:
                break
            answered = [check for check in earlier if check.id in unanswered and check.is_answered]
            answers += answered
            unanswered -= {check.id for check in answered}
        return answers

    def _rounds_of_checks(self, after: SourceRun | None = None) -> Iterator[Sequence[CheckAnswer]]:
        """Yield the checks of each run and of the last look at the site, newest first, back to just after ``after``."""
        of_last_look = list(map(lasting_answer, self.present.checks))
        for run in reversed(self.runs):
            if of_last_look and self._was_looked_at_after(run):
                yield of_last_look
                of_last_look = []
            if run is after:
                return
            if run.checks:
                yield list(map(lasting_answer, run.checks))
        if of_last_look:
            yield of_last_look

    def _was_looked_at_after(self, run: SourceRun) -> bool:
        return bool(self.present.checks) and self.present.is_newer_than(run.folder)

    def _objections_of(self, refused: Result) -> list[Objection]:
        """Return the causes for which a test was refused, as far as they still speak against the site."""
        if refused.id in self.tests.left_out or self._is_retired(refused.id):
            return []
        causes = [finding for finding in refused.findings if is_caused_by_cluster(finding)]
        if "suites/backup/" in refused.id:  # a refused restore says nothing against failovers
            lasting = [cause for cause in causes if self._still_refuses(refused, cause)]
            return [Objection(cause, blocks=False, restore=refused) for cause in lasting]
        if classic.named_like(refused.id) is None and _has_answer(refused.run.checks, INTERLOCK):
            return []  # the safety check allowed a node's loss, so it refused only this test's own fault
        if any(_has_answer(checks, INTERLOCK) for checks in self._rounds_of_checks(after=refused.run)):
            return []  # a later safety check has answered, and counts instead
        return [Objection(cause, blocks=True) for cause in causes]

    def _still_refuses(self, restore: Result, cause: Finding) -> bool:
        """Return whether the cause for which that restore was refused still speaks against the site."""
        if cause.code == refusals.NO_BACKUP.name and restore.id not in self._history.results:
            return False  # nothing was lost: it was never restored
        if cause.code != refusals.SITE_UNREADABLE.name:
            return True
        # the backups couldn't be read then; a later listing ends that
        for checks in self._rounds_of_checks(after=restore.run):
            if any(check.has_listed_backups for check in checks):
                return False
        return True

    def why_backups_are_unseen(self, run: SourceRun) -> str:
        """Return why the newest checks couldn't list the backups, although that run's could; empty if they could."""
        listing = {check.id for check in run.checks if check.has_listed_backups}
        for check in self.checks:
            if check.id in listing and not check.is_answered:
                return check.saw
        return ""

    def obstacle(self, is_meant: Callable[[str], bool]) -> Finding | None:
        """Return why the site rules out the tests whose ids ``is_meant`` matches; None if nothing does.

        The answer comes from the newest fresh run that either met an obstacle or ran such a test.
        """
        for run in reversed(self.fresh_runs):
            obstacle = None
            for result in _considered_results(run, is_meant):
                if result.cause is not None and is_obstacle(result.cause):
                    obstacle = result.cause
                elif result.outcome is not Outcome.NOT_PROVEN:  # the test could run
                    return None
            if obstacle is not None:
                return obstacle
            for test in run.not_asked:
                if is_meant(test.id) and is_obstacle(test.finding):
                    return test.finding
        return None

    def why_not_emptied(self, is_meant: Callable[[str], bool]) -> Finding | None:
        """Return why no node could be emptied for those tests, by the newest fresh run that could pick any node."""
        for run in reversed(self.fresh_runs):
            selected = [result for result in run.results if result.id in run.selected and is_meant(result.id)]
            causes = [result.cause for result in selected if not result.outcome.is_left_out]
            if causes and not run.is_for_one_node:
                none_was_emptied = all(cause and cause.code in CANNOT_BE_EMPTIED for cause in causes)
                return causes[0] if none_was_emptied else None
        return None

    def why_untestable(self, node: str) -> Finding | None:
        """Return what the newest fresh run that considered the node found against testing its loss; None if nothing."""
        for run in reversed(self.fresh_runs):
            if node in run.tested_nodes:
                break
            # an obstacle is void if the node only lacked guests to measure, and has some now
            if why := run.obstacles.get(node):
                return None if self._has_got_guests(node, run, why) else why
            if run.could_choose(node):  # it considered the node, and found nothing against it
                break
        return None

    @cached_property
    def failed_shutdowns(self) -> dict[str, Finding]:
        """Node → the finding that one of its guests didn't shut down, until a run has got past that."""
        obstacles = filter(None, map(self.why_untestable, self.nodes))
        return {why.subject: why for why in obstacles if why.code == refusals.NOT_SHUT_DOWN.name}

    def _has_got_guests(self, node: str, run: SourceRun, obstacle: Finding) -> bool:
        """Return whether the run had nothing to measure on the node, and guests with an RTO run there now."""
        if run.test_guests or obstacle.code != "needs-ha-guest":
            return False
        return any(guest.node == node and sid in self.rtos for sid, guest in (self.present.guests or {}).items())

    # --- what runs have tried in vain

    def would_repeat(self, run: SourceRun) -> bool:
        """Return whether a run like that one would meet the same inventory and the same cluster now."""
        is_same_inventory = run.entry.inventory == self.inventory.sha256
        return is_same_inventory and not self.expires_soon(run) and not self.has_changed_since(run)

    @cached_property
    def tries(self) -> list[SourceRun]:
        """The runs that disturbed the site, and that another run would only repeat."""
        return [run for run in self.runs if run.has_disturbed and self.would_repeat(run)]

    # --- the site as it was seen last

    @cached_property
    def members(self) -> frozenset[str]:
        """The nodes that the cluster has."""
        if self.present.nodes:
            return self.present.nodes
        for run in reversed(self.runs):
            if run.nodes:
                return run.nodes
        return frozenset(self.inventory.model.nodes)

    @cached_property
    def nodes(self) -> frozenset[str]:
        """The nodes that the cluster has, or that the inventory claims."""
        return self.members.union(self.inventory.model.nodes)

    @cached_property
    def versions(self) -> Versions:
        """The versions that were read last from each node."""
        versions = Versions()
        for run in self.runs:
            versions = versions.updated_by(Versions.of(run.opened), self.nodes)
        return versions.updated_by(Versions(self.present.pve, self.present.software), self.nodes)

    @cached_property
    def settings(self) -> dict[Setting, str]:
        """The value that was read last of each setting."""
        values: dict[Setting, str] = {}
        for run in self.runs:
            values |= run.settings
        return values | settings_of(self.present.settings, self.present.configuration)

    @cached_property
    def undescribed(self) -> dict[str, str]:
        """Id of a classic test → why it wasn't made, if the cluster has its part and the inventory leaves that out."""
        model = self.inventory.model
        if model.standby is not None:
            return {}
        files = self._last_configuration()
        reasons = {}
        if "ceph.conf" in files and model.ceph is None:
            reasons["osd-failure"] = "Ceph wasn't tested, because the inventory has no block “ceph”."
        sections = (*files.get("jobs.cfg", ()), *files.get("storage.cfg", ()))
        has_backups = model.backup is not None or any(section.startswith(("vzdump:", "pbs:")) for section in sections)
        if has_backups and (model.backup is None or model.backup.restore is None):
            reasons["restore"] = "The backups weren't tested, because the inventory has no block “backup.restore”."
        return reasons

    def _last_configuration(self) -> Mapping[str, Mapping[str, str]]:
        """Return the sections of each configuration file, as they were read last."""
        if self.present.configuration:
            return self.present.configuration
        for run in reversed(self.runs):
            if run.state.configuration:
                return run.state.configuration
        return {}

    @cached_property
    def _objectives(self) -> Json:
        return as_json(self.inventory)

    @cached_property
    def rtos(self) -> dict[str, float]:
        """Each HA guest's RTO for the loss of its node."""
        model = self.inventory.model
        rtos = {tier: model.objectives.tier(tier, "power_loss_of_one_node").rto for tier in model.objectives.tiers}
        return {guest.id: rtos[guest.tier] for guest in model.ha_guests}

    def findings(self, code: str) -> list[Finding]:
        """Return what the readiness checks have observed under that code, also as a warning."""
        found = []
        for check in self.checks:
            found += [finding for finding in check.findings if (finding.code, finding.verdict) == (code, "rejected")]
        return found

    def is_another_guest(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found another guest under this number."""
        guest = (self.present.guests or {}).get(sid)
        return is_replaced(run.entry.identities.get(sid, ""), guest.identity if guest else "")

    def was_different(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found this HA guest without HA, or another guest under its number."""
        return self.is_another_guest(sid, run) or (sid in run.forecasts and not run.forecasts[sid].ha)

    def lack_of_memory(self, sid: str) -> Finding | None:
        """Return why the guest may not fit where HA would start it; None if it fits, or was seen to come back."""
        now = self._guest_now(sid)
        if now is None or not (size := self._missing_bytes(sid, now)):
            return None
        return may_lack_memory(sid, now.nodes, size)

    def _missing_bytes(self, sid: str, now: GuestOutlook | Forecast) -> int:
        """Return the bytes of memory that the guest's recovery node lacks now.

        Returns 0 if a failover has brought the guest back on these nodes despite about the same lack. That run has the
        bytes that were lacking then in ``came_back_lacking``.
        """
        for run in self.fresh_runs:
            then = run.forecasts.get(sid)
            if then is None or not then.came_back_lacking or self.is_another_guest(sid, run):
                continue
            if {*now.nodes} <= {*then.nodes} and now.lacks_memory <= then.came_back_lacking + _MEMORY_DRIFT:
                return 0
        return now.lacks_memory

    def is_repaired_since(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found that HA might not bring the guest back, and the cause is seen to be gone."""
        then, guest = run.forecasts.get(sid), (self.present.guests or {}).get(sid)
        if then is None or guest is None or guest.outlook is None or guest.outlook.why:
            return False
        return bool(then.why) or not then.ha

    # --- what is left after these rules

    @cached_property
    def stale(self) -> dict[Result, str]:
        """The newest passes that no longer count, each with the reason."""
        reasons = {}
        for result in self.tests.counted:
            if result.is_accepted and (why := self.why_stale(result)):
                reasons[result] = why
        return reasons

    @cached_property
    def fresh(self) -> list[Result]:
        """The results that count."""
        return [result for result in self.tests.counted if result not in self.stale]

    @cached_property
    def fresh_runs(self) -> list[SourceRun]:
        """The runs that still describe the site, oldest first."""
        return [run for run in self.runs if not run.watched and not self.stale_runs[run]]

    @cached_property
    def passes(self) -> list[Result]:
        """The passed faults that count: of each test the newest for each target and role, the newest first."""
        newest: dict[tuple[str, frozenset[str], bool], Result] = {}
        for counted in self.tests.counted:
            for result in self._history.results.get(counted.id, ()):
                key = without_target(result.id), result.targets, result.hit_master
                is_newest = key not in newest or result.run.folder >= newest[key].run.folder  # folders sort by date
                if result.targets and is_newest:
                    newest[key] = result
        passed = [result for result in newest.values() if result.is_accepted and not self.why_stale(result)]
        return sorted(passed, key=lambda result: result.run.folder, reverse=True)

    @cached_property
    def classics(self) -> list[ClassicResult]:
        """Each classic test, judged by its fresh results, or else by its stale ones.

        Its ``sources`` are the results behind it, the worst first. Its note says why that one counts, is stale, or is
        missing.
        """
        fresh = list(dict.fromkeys(map(self._most_complete, self.fresh)))
        # the judge returns the stored dicts of the tests that ran, so find each one's result by its identity
        result_by_identity = {id(result.stored): result for result in (*fresh, *self.stale)}
        by_fresh = classic.results(result.stored for result in (*fresh, *self._excused(fresh)))
        by_stale = classic.results(result.stored for result in self.stale)
        classics = []
        for of_fresh, of_stale in zip(by_fresh, by_stale, strict=True):
            sources = [result_by_identity[id(test)] for test in of_fresh.tests or of_stale.tests]
            if of_fresh.tests:
                note = self.tests.counted.get(sources[0]) or sources[0].reason or of_fresh.note
                classics.append(ClassicResult(of_fresh, sources, Outcome.of(of_fresh.verdict), note))
            elif of_stale.tests:
                classics.append(ClassicResult(of_stale, sources, Outcome.STALE, self.stale[sources[0]]))
            else:
                note = of_fresh.note or self.tests.why_never(of_fresh.classic.tests[0])
                classics.append(ClassicResult(of_fresh, sources, Outcome.of(of_fresh.verdict), note))
        return classics

    def _excused(self, fresh: Sequence[Result]) -> list[Result]:
        """Return the waived and inapplicable tests, unless their function has no result and a target still to test."""
        untested = set(map(without_target, self.tests.never)) - {without_target(result.id) for result in fresh}
        return [result for name, result in self.tests.left_out.items() if without_target(name) not in untested]

    def _most_complete(self, result: Result) -> Result:
        """Prefer a pass that has shown more, such as a real power cut, to one that could only isolate its node."""
        if len(result.caveats) == 1 and result.caveats[0] in _SHOWN_ONCE:
            for other in self.passes:
                if without_target(other.id) == without_target(result.id) and not other.caveats:
                    return other
        return result

    @cached_property
    def answers(self) -> dict[str, GuestAnswer]:
        """The answer for each guest of the newest run that has forecasts."""
        runs = [run for run in reversed(self.runs) if run.forecasts]
        answers = {sid: self._answer(sid, runs) for sid in runs[0].forecasts} if runs else {}
        return {sid: self._with_present_memory(self._with_present_starts(answer)) for sid, answer in answers.items()}

    def _with_present_memory(self, answer: GuestAnswer) -> GuestAnswer:
        """Return the answer with the memory that its recovery node lacks today."""
        forecast, guest = answer.forecast, (self.present.guests or {}).get(answer.forecast.sid)
        now = guest.outlook if guest is not None and guest.outlook is not None else forecast
        return replace(answer, forecast=forecast.lacking(self._missing_bytes(forecast.sid, now)))

    def _with_present_starts(self, answer: GuestAnswer) -> GuestAnswer:
        """Return the forecast with today's wait for start tasks, if the guest is still in time with that.

        Otherwise it keeps its old wait, so that ``waits_too_long`` notices the difference and asks for a new run.
        """
        forecast, guest = answer.forecast, (self.present.guests or {}).get(answer.forecast.sid)
        if guest is None or guest.outlook is None:
            return answer
        forecast = replace(forecast, start_unseen=forecast.start_unseen and guest.outlook.start_unseen)
        slower, rto = forecast.waiting(guest.outlook.waits), self.rtos.get(forecast.sid)
        is_in_time = rto is not None and slower.latest is not None and slower.latest <= rto
        return replace(answer, forecast=slower if is_in_time else forecast)

    def _answer(self, sid: str, runs: Sequence[SourceRun]) -> GuestAnswer:
        """Return the guest's newest forecast, with the needs that earlier runs saw work. ``runs`` are newest first."""
        newest, *earlier = runs
        is_outdated = not newest.entry.targets and self.is_repaired_since(sid, newest)
        if is_outdated and earlier and sid in earlier[0].forecasts:  # it only saw a defect, and tested nothing
            return self._answer(sid, earlier)
        answer = GuestAnswer(newest.forecasts[sid], run=newest, since=newest)
        for run in _of_the_same_guest(sid, runs)[1:]:
            completed, earlier_forecast = answer.forecast, run.forecasts.get(sid)
            if completed.outcome is Outcome.REJECTED or completed.why or not completed.unseen:  # nothing to add
                break
            if earlier_forecast is None or self.stale_runs[run]:
                continue
            if shown_on_nodes.FAILED in earlier_forecast.shown.values():  # passes before a failure don't count
                break
            # the earlier run counts only if the guest has got no new network, storage or possible node since
            if not _gained(earlier_forecast, completed):
                answer = answer.completed_by(earlier_forecast, run)
        return answer


class _TestHistory:
    """Collects each test's results from the runs, oldest first."""

    def __init__(self) -> None:
        self.results: dict[str, list[Result]] = {}  # test → its results, oldest first
        self.refused: dict[str, Result] = {}
        """Test → its newest refusal by the cluster, unless it has had a result since."""
        self.excused: dict[str, str] = {}
        """Test → why it doesn't apply."""
        self.absent: dict[str, str] = {}
        """Test → why it last didn't run."""
        self.selected: set[str] = set()  # the tests that a run has set out to do
        self.met_rebalancing: list[Result] = []  # checks that failed only because Ceph was rebalancing
        self.healed: list[Result] = []
        """The steps that had found nothing but a dirty site."""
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
        if result.is_accepted and not result.is_pass:  # it has a classic test's name, but not its fault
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
        excused = self._ruled_out | self.excused
        self.excused = {}
        for name, why in excused.items():
            if old_lines.missing_block(why) in blocks:
                self.absent[name] = f"at the last run, {why}"
            else:
                self.excused[name] = why

    def _add_selection(self, run: SourceRun) -> dict[str, str]:
        """Update ``absent`` and ``excused`` from the run's selection. Return test → why it didn't apply.

        ``absent`` says why a test that applies has no result, and ``excused`` why a test needs none. An excuse ends
        once the test applies to any target.
        """
        for test in run.applicable:
            # "not due" and "not continued" say less than the reason that an earlier run gave
            keeps_earlier_reason = test.code in (left_out.NOT_CONTINUED.name, left_out.NOT_DUE.name)
            if test.id not in self.absent or not keeps_earlier_reason:
                self.absent[test.id] = test.reason
        not_applicable = self._not_applicable_in(run)
        applying = {without_target(test.id) for test in run.applicable}
        self.excused = {name: why for name, why in self.excused.items() if without_target(name) not in applying}
        for name, why in not_applicable.items():
            if not (run.spared and name in self.results):  # a run with test guests excuses no earlier result
                self.excused[name] = why
        return not_applicable

    def _not_applicable_in(self, run: SourceRun) -> dict[str, str]:
        """Return test → why it didn't apply. A reason without a target holds for all known targets of its test."""
        reasons = {test.id: test.reason for test in run.not_applicable}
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
        self.excused.pop(result.id, None)
        self.refused.pop(result.id, None)

    def _take_from_former_file(self, result: Result) -> list[Result]:
        """Remove and return the results that a site's own test had before it moved to another file."""
        for name in self.results:
            has_left_its_file = without_file(name) == without_file(result.id) and not result.run.has_test(name)
            if has_left_its_file and not classic.named_like(name):
                self.absent.pop(name, None)
                return self.results.pop(name)
        return []

    def _implied(self, run: SourceRun) -> Iterator[Result]:
        """Yield what verdict.json omits: a pass of a run-wide check that has earlier results, and a dirty end."""
        in_time = {forecast.in_time for forecast in run.forecasts.values()}
        passed_by_check = {
            COME_BACK: bool(in_time) and in_time.isdisjoint({InTime.NO, InTime.MAYBE}),
            END: bool(run.entry.targets) and run.has_compared_site,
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


def is_loss(result: Result, node: str) -> bool:
    """Return whether the result is a pass whose fault took that node down without warning."""
    return result.is_accepted and node in result.targets and not result.faults.isdisjoint(LOSSES)


def _measured_production(result: Result) -> bool:
    """Return whether the test measured production guests. A restore does that even in a run that spares them."""
    return not result.run.spared or (bool(result.targets) and result.targets <= result.run.production)


def _not_taken_over_since(failure: Result, drills: Sequence[Result]) -> set[str]:
    """Return the guests that failed in a drill, are still part of the newest one, and came back in none of these."""
    guests = failure.failed_subjects & {turn.guest for turn in drills[-1].takeovers}
    for drill in drills:
        guests -= {turn.guest for turn in drill.takeovers if turn.back is not None}
    return guests


def _of_the_same_guest(sid: str, runs: Sequence[SourceRun]) -> Sequence[SourceRun]:
    """Return the runs, which are given newest first, up to the first that saw another guest under that number."""
    newer_identity = ""
    for place, run in enumerate(runs):
        identity = run.entry.identities.get(sid, "")
        if is_replaced(identity, newer_identity):
            return runs[:place]
        newer_identity = identity or newer_identity
    return runs


def _gained(then: Forecast, now: GuestOutlook | Forecast) -> list[str]:
    """Return the networks, storages and possible nodes that are new. What a run didn't record isn't compared."""
    gained = []
    if then.uses:
        gained += [used for used in now.uses if used not in then.uses]
    if then.hosts:
        gained += [f"node {node}" for node in now.hosts if node not in then.hosts]
    return gained


def lasting_answer(answer: CheckAnswer) -> CheckAnswer:
    """Return a readiness check's answer without what a temporary condition explains.

    Ceph's rebalancing is no finding. During maintenance or a migration, a failed check that needs all nodes only can't
    tell. If moving guests alone would fail it, its last real answer counts; any other keeps the record open.
    """
    if _is_only_rebalancing(answer.findings):
        return CheckAnswer(answer.id, saw=answer.saw)
    if answer.doubt_during_work is None or not any(finding.counts for finding in answer.findings):
        return answer
    if answer.id in _FAIL_WHILE_GUESTS_MOVE:
        return CheckAnswer(answer.id, is_answered=False)
    if not answer.is_answered:
        return answer
    return replace(answer, findings=(answer.doubt_during_work,), is_answered=False, blocks=True)


def _is_only_rebalancing(findings: Iterable[Finding]) -> bool:
    counting = [finding for finding in findings if finding.counts]
    return bool(counting) and all(finding.fields.get(ONLY_REBALANCES) for finding in counting)


def _only_met_rebalancing(result: Result) -> bool:
    """Return whether a gate or a readiness test failed for nothing else. After a fault, Ceph must settle in time."""
    is_check = result.outcome.is_failure and (result.id == GATE or is_readiness_check(result.id))
    return is_check and _is_only_rebalancing(result.findings)


def _is_repeated_by_a_look(test: str) -> bool:
    """Return whether each look at the site repeats the checks of that test."""
    return test == GATE or without_target(test) == "suites/readiness/test_readiness.py::test_standby_is_ready"


def _has_answer(checks: Iterable[CheckAnswer], name: str) -> bool:
    return any(check.id == name and check.is_answered for check in checks)


def _considered_results(run: SourceRun, is_meant: Callable[[str], bool]) -> Iterator[Result]:
    """Yield the run's results whose ids match, except those that were ruled not applicable before their turn."""
    for result in run.results:
        if is_meant(result.id) and (result.outcome is not Outcome.NOT_APPLICABLE or result.had_its_turn):
            yield result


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


def _listed(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))

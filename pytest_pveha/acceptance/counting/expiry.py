"""Rules 3 and 4: a pass goes stale with time, or if something changes that it depends on."""

from collections.abc import Callable, Iterable
from datetime import date, datetime, timedelta
from functools import cache, cached_property
from typing import Final

from pytest_pveha.acceptance.changes import Versions, is_older
from pytest_pveha.acceptance.concessions import other_drills, tightened
from pytest_pveha.acceptance.counting import reasons
from pytest_pveha.acceptance.counting.newest_results import NewestResults
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Setting
from pytest_pveha.results.comparison.changes import digests_differ
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.terms.configuration import Topic
from pytest_pveha.terms.fault_kinds import KINDS, fault_kind
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import in_order, listed
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.requests import GUESTS
from pytest_pveha.terms.verdicts import Outcome
from pytest_pveha.terms.watched_packages import Proofs

EARLY: Final = 0.9
"""The part of the interval after which a job renews a proof. A weekly job then renews a quarter's before it expires."""
OF_A_FORECAST: Final = (Topic.COROSYNC, Topic.FENCING, Topic.SCHEDULER, Topic.WORKERS)
_OF_TARGETS: Final = (Topic.WATCHDOG, Topic.NETWORK, Topic.STORAGE)


class FreshResults(NewestResults):
    """Sorts the newest results into the fresh ones, which count, and the stale ones."""

    @cached_property
    def stale(self) -> dict[Result, Finding]:
        """The newest passes that no longer count, each with the reason."""
        stale = {}
        for result in self.tests.counted:
            if result.is_accepted and (why := self.why_stale(result)):
                stale[result] = why
        return stale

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

    def why_stale(self, result: Result) -> Finding | None:
        """Return why a passed test no longer counts; None if it does."""
        # The flags say which packages' updates make it stale. A test without a fault goes stale like a failover.
        proofs = Proofs(0) if result.faults else Proofs.FAILOVER
        for fault in result.faults:
            proofs |= fault_kind(fault).packages
        return self._why_outdated(result.run, proofs) or self._why_terms_differ(result)

    def _why_terms_differ(self, result: Result) -> Finding | None:
        """Return which setting or objective has changed so that the pass no longer counts; None if none has."""
        if why := self.why_reconfigured(result.run, self.depends_on(result)):
            return why
        if changed := other_drills(result, self._objectives):
            return reasons.DRILL_CHANGED(guests=in_order(changed))
        if missed := tightened(result, self._objectives):
            return reasons.OBJECTIVE_TIGHTENED(objectives=list(missed))
        return None

    def why_loss_is_stale(self, node: str, run: SourceRun) -> Finding | None:
        """Return why that run's test of the node's loss no longer counts; None if it does."""
        for result in run.results:
            if is_loss(result, node) and (why := self.why_stale(result)):
                return why
        return self.stale_runs[run]

    def why_own_proof_ended(self, node: str, run: SourceRun) -> Finding | None:
        """Return why that loss no longer proves what belongs to the node; None if it does. Updates don't end that."""
        if changed := self.versions.of_node(node).own_changes_since(run.versions.of_node(node)):
            return reasons.NODE_CHANGED(node, parts=listed(changed))
        differences = [self._why_terms_differ(result) for result in run.results if is_loss(result, node)]
        return self._why_outdated(run, Proofs(0)) or next(filter(None, differences), None)

    def last_test(self, node: str) -> SourceRun | None:
        """Return the newest run that took the node down, or failed at it."""
        return next((run for run in reversed(self.runs) if node in run.tested_nodes), None)

    @cached_property
    def stale_runs(self) -> dict[SourceRun, Finding | None]:
        """Run → why its failovers and forecasts no longer count; None if they do."""
        return {run: self._why_outdated(run, Proofs.FAILOVER) for run in self.runs}

    @cached_property
    def _why_outdated(self) -> Callable[[SourceRun, Proofs], Finding | None]:
        """A cached function that returns why these proofs of a run no longer count; None if they do."""

        @cache
        def why(run: SourceRun, proofs: Proofs) -> Finding | None:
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

    def last_day(self, run: SourceRun) -> date:
        """Return the last whole day on which the run's proofs count."""
        return (self.expiry(run) - timedelta(days=1)).astimezone(self.zone).date()

    def expires_soon(self, run: SourceRun) -> bool:
        return self.now >= run.began + self.interval * EARLY

    def why_old(self, run: SourceRun) -> Finding | None:
        if self.now > self.expiry(run):
            return reasons.EXPIRED(days=self.interval / timedelta(days=1))
        return None

    def _change_of_nodes(self, run: SourceRun) -> Finding | None:
        if added := self.nodes - run.nodes:
            return reasons.NODES_ADDED(nodes=in_order(added))
        if gone := run.nodes - self.members:
            return reasons.NODES_GONE(nodes=in_order(gone))
        return None

    def _change_of_versions(self, run: SourceRun, proofs: Proofs = Proofs.ALL) -> Finding | None:
        """Return the known or possible update since the run that makes these proofs stale; None without one."""
        if updates := self.versions.updates_since(self._proven_versions(run), proofs):
            return reasons.UPDATED(updates="; ".join(updates))
        declared = self.inventory.model.site.version
        tested = run.entry.past.pve.values()
        if declared and not self.present.is_live and any(is_older(version, declared) for version in tested):
            return reasons.UPDATE_DECLARED(version=declared)
        newest = self.runs[-1]
        if newest.lacks_new_versions and not self.present.software.keys() >= self.nodes:
            return reasons.UPDATE_WATCHED(run=newest.id)
        return None

    def _proven_versions(self, run: SourceRun) -> Versions:
        """Return the versions for which the run's proofs hold.

        If it was an update that stopped early, a node that it left out has the versions of the run that finished it.
        """
        versions = run.versions
        for node, is_done in run.updated_nodes.items():
            finishing = [later for later in self.runs if later.folder > run.folder and later.updated_nodes.get(node)]
            if finishing and not is_done:
                versions = versions.updated_by(finishing[0].versions, [node])
        return versions

    def _doubt_from_missing_runs(self, run: SourceRun) -> Finding | None:
        later = [gap for gap in self.gaps if run.folder < gap.doubts]
        for gap in later:
            if Outcome.of(gap.verdict).is_failure:
                return reasons.FAILED_RUN_MISSING(run=gap.name, verdict=gap.verdict)
        return reasons.RUN_UNUSABLE(run=later[0].name) if later else None

    def depends_on(self, result: Result) -> list[Setting]:
        """Return the settings whose change makes this pass stale.

        Of the nodes' and storages' own settings, only its targets' count. A fault that isn't ours depends on all.
        """
        if not result.faults <= KINDS.keys():
            return list(result.run.settings)
        topics = set[Topic]().union(*(KINDS[fault].settings for fault in result.faults))
        subjects = set(result.targets)
        if result.targets.isdisjoint(result.run.nodes):  # a switch or a storage serves all nodes
            subjects |= result.run.nodes
        if (backup := self.inventory.model.backup) and any(sid.startswith(GUESTS) for sid in result.targets):
            subjects.add(backup.storage)  # a guest is restored from there
        settings = []
        for setting in result.run.settings:
            if setting.topic in topics and (setting.topic not in _OF_TARGETS or setting.subject in subjects):
                settings.append(setting)
        return settings

    def why_reconfigured(self, run: SourceRun, settings: Iterable[Setting]) -> Finding | None:
        """Return which of these settings have changed since the run. What it didn't read isn't compared."""
        changed = []
        for setting in settings:
            if setting in run.settings and digests_differ(run.settings[setting], self.settings[setting]):
                changed.append(str(setting))
        return reasons.RECONFIGURED(settings="; ".join(changed)) if changed else None

    def has_changed_since(self, run: SourceRun) -> bool:
        """Return whether the cluster has other nodes, software or settings than that run found."""
        if run.nodes != self.members:
            return True
        return bool(self._change_of_versions(run) or self.why_reconfigured(run, run.settings))


def is_loss(result: Result, node: str) -> bool:
    """Return whether the result is a pass whose fault took that node down without warning."""
    return result.is_accepted and node in result.targets and any(fault_kind(name).loses_node for name in result.faults)

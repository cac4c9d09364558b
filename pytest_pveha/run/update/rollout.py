"""One run's part of an update: it keeps the record, and decides when production may return to a node."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import EvidenceError, SiteError
from pytest_pveha.handles.nodes import boot, software
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import GateLine, LineData, NodeUpdate, Trial
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.state.at_the_end import WhatDiffers
from pytest_pveha.observe.state.snapshot import Snapshot, lost_storages
from pytest_pveha.readiness.check import with_guards_counting
from pytest_pveha.run.run import Run
from pytest_pveha.run.update import node_facts, proof
from pytest_pveha.run.update.record import UpdateRecord, has_left_rebalancing_off
from pytest_pveha.staging.moves import rebalancing
from pytest_pveha.staging.trials.baseline import still_required
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import RUN_ENDED, refusal
from pytest_pveha.terms.updates import CURRENT, DONE, HARMFUL, MAIN_PARTS, PROVEN, UNPROVEN, WAITING


class Rollout:
    """Each change of its ``record`` goes into the run's journal."""

    def __init__(self, run: Run, earlier: UpdateRecord) -> None:
        self.run = run
        self.record = earlier
        self._earlier = earlier
        self._installed: dict[str, Mapping[str, str]] = {}
        """Each node's packages before the command."""
        self._untouched: dict[str, NodeUpdate] = {}
        """The row to go back to if the node's command never begins."""

    # --- before the first node -----------------------------------------------------------------------------------

    def inherit_rebalancing(self) -> None:
        """Take over the duty to switch HA's rebalancing on again, also without ``--continue``. Raises SiteError."""
        run = self.run
        with run.observer.tolerating("we can't tell whether the last update has left a setting off", EvidenceError):
            if has_left_rebalancing_off(run.folder.parent, but=run.folder):
                rebalancing.inherit(run.observer)

    def begin(self, current: Collection[str] = ()) -> None:
        """Make this run the one that ``--continue`` finds. ``current`` are the nodes that need no update."""
        run = self.run
        record = self.record
        nodes = run.site.nodes.names
        goal = [node for node in nodes if node not in run.declared.never_touch]
        rows = {node: record.nodes.get(node) or NodeUpdate(node, WAITING) for node in nodes}
        rows |= {node: NodeUpdate(node, CURRENT) for node in current}
        self.record = replace(record, baseline=replace(record.baseline, nodes=goal), nodes=rows)
        self._write(*self.record.lines)

    def fix_baseline(self, nodes: Collection[str]) -> None:
        """Record the trials' results on the old software, and the checks that fail before the first command.

        Nodes in the states WAITING and CURRENT still have the old software.

        Raises:
            PreflightRefused: the trials wouldn't show whether production can return to one of these nodes.
        """
        run = self.run
        baseline = self.record.baseline
        today = [result for _, result in of_kind(run.journal.lines, Trial)]
        trials = proof.merged(baseline.trials, today, self.record.in_state(WAITING, CURRENT))
        if not self._earlier.awaits_repair:  # a run that may repair a node is never refused here
            places = [Placement.of(place) for place in run.found.guests.values()]
            busy = {place.node for place in places if place.state == "running"}
            waiting = [node for node in nodes if self.record.state(node) in (WAITING, CURRENT)]
            proof.require_evidence(run.asked.staging.trials, trials, waiting, busy)
        failing = baseline.failing if self._has_begun else self._failing_checks()
        self.record = replace(self.record, baseline=replace(baseline, trials=trials, failing=failing))
        self._write(self.record.baseline)

    @property
    def _has_begun(self) -> bool:
        return any(row.state not in (WAITING, CURRENT) for row in self.record.nodes.values())

    def _failing_checks(self) -> list[str]:
        findings: list[Finding] = []
        for _, gate in of_kind(self.run.journal.lines, GateLine):
            for check in (*gate.checks, *gate.others):
                findings += check.findings
        return node_facts.names_of(self.run.declared.levels.of(with_guards_counting(findings)))

    # --- one node ------------------------------------------------------------------------------------------------

    def command_begins(self, node: str) -> None:
        """Record the node's packages and state, mark it unproven, and keep production off it. Raises SiteError."""
        run = self.run
        row = self.record.nodes[node]
        before_earlier_runs = row.before or {}  # if a run has begun this node's update, its older versions count
        self._installed[node] = installed = {**software.every_version(run.site.nodes[node]), **before_earlier_runs}
        if row.state in (WAITING, CURRENT):
            before = node_facts.read_before(run.observer, run.found_by_test, node)
            self.record = replace(self.record, before={**self.record.before, node: before})
            self._write(before)
        # only a node that was trusted can get its old row back
        if node not in run.stage.servicing.distrusted:
            self._untouched[node] = row
        self.run.stage.servicing.distrust(node)
        main_versions = {part: installed.get(part, "") for part in MAIN_PARTS}
        self._set(NodeUpdate(node, UNPROVEN, {**main_versions, **before_earlier_runs}))

    def command_never_began(self, node: str) -> None:
        """Restore the node's earlier row and trust it again, unless it was distrusted before this run's command."""
        if (row := self._untouched.get(node)) is None:
            self.note_versions(node)
            return
        self.run.stage.servicing.trust(node)
        self._set(row)

    def note_versions(self, node: str) -> None:
        """Record the old and new versions of the main packages and of all changed ones. A failed read is tolerated."""
        with self.run.observer.tolerating(f"the versions of {node} remain unknown", SiteError):
            old = self._installed[node]
            new = software.every_version(self.run.site.nodes[node])
            parts = [part for part in old.keys() | new.keys() if old.get(part) != new.get(part) or part in MAIN_PARTS]
            before, after = ({part: known.get(part, "") for part in sorted(parts)} for known in (old, new))
            self._set(replace(self.record.nodes[node], before=before, after=after))

    def waiting_kernel(self, node: str) -> str:
        """Return the kernel of the node's next boot, unless the node runs it already. Raises SiteError."""
        site = self.run.site
        running, coming = boot.kernels(site.nodes[node], site.clock.deadline(READ))
        return "" if coming == running else coming

    def why_behind(self, node: str) -> str:
        """Say which node has newer software, of those that are done or hold its guests. Raises SiteError."""
        observer = self.run.observer
        for other in self.record.in_state(DONE):
            if why := migration_versions.against(observer, other, node):
                return why
        return self.run.stage.servicing.way_home_barred(node)

    def lost_since_baseline(self, node: str) -> list[str]:
        """Return what an earlier run's command has cost the node, in words. Raises SiteError."""
        if self._earlier.state(node) in (WAITING, CURRENT) or node not in self.record.before:
            return []
        run = self.run
        record = self.record
        return node_facts.losses(run.observer, record.before[node], record.baseline.failing, run.declared.levels)

    def prove(self, node: str) -> None:
        """Prove the updated node: run its trials, end its maintenance, and let HA start its test guest there.

        Raises:
            PreflightRefused: harm was seen, or a trial that passed before the update no longer does.
        """
        stage = self.run.stage
        baseline = self.record.baseline.trials
        required = still_required(self.run.site, baseline)
        results = stage.run_trials(node)
        shown = proof.passed(results, node)
        untried = proof.untried(baseline, results, node)
        self._set(replace(self.record.nodes[node], proof=shown, untried=untried))
        if why := stage.harm or proof.unshown(node, baseline, required, results):
            raise refusal(RUN_ENDED, why)
        if kernel := self.waiting_kernel(node):
            self.add_result(node, f"the kernel {kernel} of its next boot", has_passed=False)
        self.add_result(node, "the start of an HA guest", has_passed=stage.servicing.put_back(node))

    def add_result(self, node: str, what: str, *, has_passed: bool) -> None:
        """Add something to the node's proof, or to what remains untried on it."""
        row = self.record.nodes[node]
        self._set(replace(row, proof=[*row.proof, what]) if has_passed else replace(row, untried=[*row.untried, what]))

    def bring_back(self, node: str) -> None:
        """Return production to the proven node. Raises as ``Stage.empty`` does."""
        stage = self.run.stage
        stage.repeat_trials(node)  # a fence has booted it once more
        stage.require_unharmed()
        stage.servicing.trust(node)
        self._set(replace(self.record.nodes[node], state=PROVEN))
        stage.empty(None)
        self._set(replace(self.record.nodes[node], state=DONE))

    def note_watched(self, node: str) -> None:
        """Record that production has worked on the node for the whole wait, so that no continuation repeats that."""
        self.record = replace(self.record, baseline=replace(self.record.baseline, watched=node))
        self._write(self.record.baseline)

    def note_harm(self) -> None:
        """Withdraw the proof of each updated node on which a guest or a trial has failed since."""
        self._withdraw_proofs(self.run.stage.harmed_on)

    def note_losses(self, left: Snapshot, comparison: WhatDiffers) -> None:
        """Withdraw the proof of each updated node that ends the run without a storage in use, a service or a mount."""
        nodes = {finding.subject for finding in comparison.lost.values()}
        for node, storages in self.run.found.storages.items():
            if set(lost_storages({node: storages}, left.storages)).intersection(comparison.unhealed):
                nodes.add(node)
        self._withdraw_proofs(nodes)

    def _withdraw_proofs(self, nodes: Collection[str]) -> None:
        for node in self.record.in_state(PROVEN, DONE):
            if node in nodes:
                self._set(replace(self.record.nodes[node], state=HARMFUL))

    def _set(self, row: NodeUpdate) -> None:
        self.record = self.record.with_row(row)
        self._write(row)

    def _write(self, *lines: LineData) -> None:
        for line in lines:
            self.run.journal.write_for(None, line.KIND, line.to_json())

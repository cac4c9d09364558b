"""Ask the site, for a plan, everything that a run would ask before each test. Nothing is changed."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import pytest

from pytest_pveha.base.errors import UnsafeTarget, UsageError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.window import Window
from pytest_pveha.judge import recorded_findings
from pytest_pveha.judge.one_test import causes_of
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.renewals import renewals
from pytest_pveha.readiness.capacity import capacity
from pytest_pveha.readiness.silent_nodes import each_node_asked
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.backup_jobs import ComingBackup
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.plan import PlanScene, declared_scene, live_scene
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.planning.free_capacity import room_for_drill, room_for_groups
from pytest_pveha.run.planning.future_test_guests import armed_watchdogs, scene_with
from pytest_pveha.run.planning.gaps import foreseen_gaps
from pytest_pveha.run.planning.handover import Offer
from pytest_pveha.run.planning.live_facts import live_facts, with_storage_facts
from pytest_pveha.run.planning.new_kernels import KernelChange, kernel_change
from pytest_pveha.run.planning.notices import (
    avoided_nodes,
    backups_to_wait_for,
    left_stopped_by_a_boot,
    next_backup,
    replication_mails,
    services_not_enabled,
)
from pytest_pveha.run.planning.offers import Offers
from pytest_pveha.run.planning.other_runs import ask_others
from pytest_pveha.run.planning.pace import Pace, read_pace
from pytest_pveha.run.planning.permission_options import given_guests
from pytest_pveha.run.planning.planned_tests import (
    any_destructive,
    decide_all,
    injecting_tests,
    running_tests,
    subjects_of,
)
from pytest_pveha.run.planning.planner import Planner, rates_of
from pytest_pveha.run.planning.prerequisites import ask_trials
from pytest_pveha.run.planning.readiness import risks_of_versions, with_failovers
from pytest_pveha.run.planning.rights import ask_rights
from pytest_pveha.run.planning.trials import risks_of
from pytest_pveha.run.read_only import unrecorded_observer, visited
from pytest_pveha.run.ready_checks import ask_readiness
from pytest_pveha.run.selection.selection_inputs import preset_of
from pytest_pveha.run.selection.suite_test import NODE_OPTION, SuiteTest
from pytest_pveha.staging.moves.liveness import unseen
from pytest_pveha.staging.moves.ring_watch import shared_link
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.run_plan import RunPlan

UNSTAGED = "Only the cluster tells where test guests run and what spares production, so this plan shows neither."
RUN_LIST = "one file stays on the cluster: pveha-runs, beside the lock, lists the last runs and verdicts"


@dataclass(slots=True)
class PlanFindings:
    """The plan's document, and everything else that a survey has found out."""

    scene: PlanScene
    document: RunPlan
    """It has no tests until they are decided."""
    decisions: Mapping[str, Decision] = field(default_factory=dict)
    troubles: list[PreflightAnswer] = field(default_factory=list)
    """Answers about other runs, our rights and missing papers that aren't yes."""
    rejections: list[Finding] = field(default_factory=list)
    """The findings of the readiness checks that will reject the run."""
    warnings: Sequence[Finding] = ()
    advice: set[Finding] = field(default_factory=set)
    """The warnings that don't bear on the run's tests."""
    notices: list[str] = field(default_factory=list)
    pace: Pace = field(default_factory=Pace)
    hands_over: bool = True
    """Whether a run may have to make another node CRM master."""
    risks: list[str] = field(default_factory=list)
    """Sentences about harm to production, which the plan prints first."""
    remarks: list[str] = field(default_factory=list)
    """Notices that a full screen can do without."""
    gaps: Mapping[str, Finding] | None = None
    """Of a whole acceptance: the requirements that its tests won't reach."""
    kernel_change: KernelChange | None = None
    """Of a whole acceptance: the update that its own faults would bring about."""
    offers: list[Offer] = field(default_factory=list)
    """The permissions that would remove an obstacle, if a consent is asked for."""
    shortages: list[str] = field(default_factory=list)
    """A sentence about each node for which no permission makes enough room."""
    withheld_restarts: Mapping[str, str] = field(default_factory=dict)
    """VM → a sentence about why its restart isn't offered."""
    backups: Sequence[ComingBackup] = ()
    """The jobs that a proposed window must allow for."""

    @property
    def expects_trouble(self) -> bool:
        """Whether the site is expected to refuse or fail a test, or the whole run."""
        if any(decision.doubts or decision.predicted or decision.refused for decision in self.decisions.values()):
            return True
        return bool(self.rejections) or any(answer.blocks for answer in self.troubles)


class PlanSurvey:
    """Collects the ``PlanFindings`` for one selection of tests."""

    def __init__(
        self, config: pytest.Config, inventory: InventoryFile, asked: Plan, tests: Sequence[SuiteTest]
    ) -> None:
        """Prepare to gather the facts for a plan of these tests. ``asked`` is the selection, with its staging."""
        self._config = config
        self._preset = preset_of(config)
        self._inventory = inventory
        self._asked = asked
        self._staging = asked.staging
        self._tests = tests
        self._planner = Planner(config, inventory)

    def from_inventory(self) -> PlanFindings:
        """Plan without a connection to the site."""
        scene = declared_scene(self._inventory)
        document = self._planner.document(self._asked, self._tests, scene)
        facts = DecisionFacts(self._inventory, self._asked.history, scene)
        decisions = decide_all(facts, document, self._tests)
        document = self._planner.priced(document, self._tests, facts, Pace(), decisions, self._staging)
        missing_papers = self._planner.missing_papers()
        risks = [UNSTAGED] if self._inventory.model.test_guests else []
        return PlanFindings(scene, document, decisions, missing_papers, risks=risks)

    def from_site(self, standing: Window | None) -> PlanFindings:
        """Plan with the live site's answers. Raises SiteError, and UnsafeTarget if the site is another cluster.

        Args:
            standing: the window of the standing consent that the plan is for.
        """
        with visited(self._inventory) as site:
            scene = scene_with(live_scene(site), self._staging.guests)
            self._refuse_other_cluster(scene)
            findings = PlanFindings(scene, self._planner.document(self._asked, (), scene))
            missing_papers = self._planner.missing_papers()
            if any_destructive(self._tests):
                observer = unrecorded_observer(site)
                with each_node_asked(observer):
                    findings.notices += next_backup(self._inventory, standing, observer)
                    if self._inventory.asks_for_consent:
                        findings.backups = backups_to_wait_for(self._inventory, observer)
                    self._add_side_effects(findings, observer)
                    self._add_prerequisites(findings, observer)
                    gate = self._add_readiness(findings, observer)
                    self._add_tests(findings, observer, gate)
                    self._add_offers(findings, observer, gate)
            else:
                findings.document = self._planner.document(self._asked, self._tests, findings.scene)
            findings.troubles += missing_papers
            return findings

    def _refuse_other_cluster(self, scene: PlanScene) -> None:
        declared = self._inventory.model.cluster.name
        if scene.cluster != declared:
            raise UnsafeTarget(
                f"the API answers for cluster {scene.cluster!r}, the inventory is for {declared!r}: "
                "wrong endpoint, or wrong inventory"
            )

    def _add_side_effects(self, findings: PlanFindings, observer: Observer) -> None:
        """Add upcoming e-mails and expiries, and the risks of boots, test guests, moves and a standby's drill."""
        site = observer.site
        findings.notices += replication_mails(observer, self._tests)
        findings.notices += renewals(self._inventory, site)
        if any(test.footprint.may_boot for test in self._tests):
            findings.remarks += left_stopped_by_a_boot(site)
        findings.risks += armed_watchdogs(site, findings.scene, self._staging.guests)
        findings.risks += unseen(observer, self._staging.emptied)
        findings.risks += shared_link(observer, self._staging.emptied)
        findings.risks += risks_of(site, self._staging)
        findings.risks += room_for_groups(self._inventory, site, self._tests, self._staging.lent_node)
        if any("standby_drill" in test.params for test in self._tests):
            findings.risks += room_for_drill(self._inventory, site)
        if not self._inventory.simulated:
            findings.remarks.append(RUN_LIST)

    def _add_prerequisites(self, findings: PlanFindings, observer: Observer) -> None:
        """Add problems with other runs, with our privileges, and with the needs of the trials."""
        answers = [ask_others(self._inventory, observer.site, self._staging.continued_run)]
        answers += ask_rights(self._inventory, observer)
        answers += ask_trials(self._inventory, observer.site, self._staging.guests, self._staging.trials)
        findings.troubles += [answer for answer in answers if answer.verdict in ("no", "cant_tell")]

    def _add_readiness(self, findings: PlanFindings, observer: Observer) -> Gate:
        """Add the results of the readiness checks, and return the gate that a run would meet."""
        readiness = ask_readiness(self._inventory, observer)
        rows = [result.row for result in readiness.results]
        findings.rejections += causes_of("rejected", recorded_findings.of_checks(rows, self._inventory.levels))
        findings.scene = with_failovers(findings.scene, self._inventory, observer)
        findings.warnings = [finding for finding in readiness.findings if not finding.counts]
        for finding, check in readiness.findings.items():
            if not check.blocks and check is not capacity:
                findings.advice.add(finding)
        if not self._inventory.updating:
            findings.risks += risks_of_versions(readiness.findings)
        return readiness.gate

    def _add_tests(self, findings: PlanFindings, observer: Observer, gate: Gate) -> None:
        """Add the priced document, and a decision about each test."""
        tests = self._tests
        scene = with_storage_facts(findings.scene, observer, tests)
        facts = live_facts(
            self._inventory, self._asked.history, observer, scene, gate, coming_guests=self._staging.guests
        )
        document = self._planner.document(self._asked, tests, findings.scene, facts)
        findings.scene = scene
        findings.hands_over = self._may_change_master(facts)
        findings.remarks += avoided_nodes(facts, document, tests)
        self._add_untested_nodes(findings)

        findings.decisions = decide_all(facts, document, tests)
        findings.pace = read_pace(observer.site, self._staging.guests, self._staging.trial_seconds)
        findings.document = self._planner.priced(
            document, tests, facts, findings.pace, findings.decisions, self._staging
        )
        findings.risks += services_not_enabled(observer, findings.document, scene)
        # a full acceptance run also says what it will leave unproven; after an update, that depends on its packages
        if self._preset.ends_with_record and not self._inventory.updating:
            findings.gaps = foreseen_gaps(observer, facts, self._asked, tests, findings.decisions, document)
            findings.kernel_change = kernel_change(observer.site, document, running_tests(tests, findings.decisions))

    def _add_offers(self, findings: PlanFindings, observer: Observer, gate: Gate) -> None:
        """Add what further permissions would achieve, and why some that were given have no effect."""
        for evacuation in self._staging.emptied:
            for sid, why in evacuation.not_restarted.items():
                findings.notices.append(f"{sid} isn't restarted, because {why}")
        option = self._config.option
        if not option.pveha_plan_consent or self._inventory.updating:
            return
        self._refuse_unknown_guests(findings.scene)
        offers = Offers(
            self._inventory,
            observer,
            self._asked,
            injecting_tests(self._tests, findings.scene),
            rates_of(findings.scene, findings.pace, self._asked.history),
            findings.pace,
            only=self._config.getoption(NODE_OPTION),
            has_all_shutdowns=option.pveha_plan_shutdowns,
        )
        findings.offers += offers.to_empty_nodes()
        findings.shortages += offers.shortages()
        if self._preset.ends_with_record and never_crashes(self._inventory.production):
            # a yes lasts as long as the consent, so count on the restores that only wait for the cluster to be ready
            waiting = {name for name, decision in findings.decisions.items() if decision.is_refused_only_by(gate)}
            running_later = [test for test in self._tests if test.id in waiting]
            restarts = offers.to_time_boots([*running_tests(self._tests, findings.decisions), *running_later])
            findings.offers += restarts.offers
            findings.withheld_restarts = restarts.withheld

    def _refuse_unknown_guests(self, scene: PlanScene) -> None:
        running = {guest.id for guest in scene.guests}
        for option, sids in given_guests(self._config).items():
            if unknown := [sid for sid in sids if sid not in running]:
                raise UsageError(f"{option} {unknown[0]}: no such guest runs on {scene.cluster}; remove it")

    def _may_change_master(self, facts: DecisionFacts) -> bool:
        """Return whether a run may have to make another node CRM master.

        That can happen if some nodes suit a test better than others, or if a preset gives the master its turn.
        """
        for subject in subjects_of(self._tests, facts):
            fits = {subject.fit(node) for node in self._inventory.model.nodes}
            if len(fits) > 1:
                return True
        return bool(self._preset.name)

    def _add_untested_nodes(self, findings: PlanFindings) -> None:
        """Add a notice about the nodes that no run can empty and test, with reason and remedy for each."""
        reasons = self._staging.without_turn
        if reasons:
            findings.notices.append(f"No run can empty {len(reasons)} of the other nodes, so those stay untested.")
        for reason in reasons:
            findings.remarks.append(f"a node gets no turn: {reason.text}")
            findings.remarks.append(f"  what to do: {reason.remedy}")

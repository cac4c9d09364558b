"""The output of ``pveha plan``: what the tests would break, whether they are granted, and what to do next."""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import chain
from pathlib import Path
from typing import NamedTuple

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PvehaError, SiteError
from pytest_pveha.base.whole_files import rewrite
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.consent import price_refusal, purpose_refusal
from pytest_pveha.inventory.one_off import needs_copy
from pytest_pveha.inventory.window import Window
from pytest_pveha.results.report.plan import PlanPage
from pytest_pveha.results.report.repairs import repair_lines
from pytest_pveha.run.approval import needed
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.consent_owners import note_proposal
from pytest_pveha.run.evacuations import MOVES_NOT_GRANTED
from pytest_pveha.run.folder import reports
from pytest_pveha.run.found_guests import unmatched
from pytest_pveha.run.plan import canonical, digest, refusals
from pytest_pveha.run.planning import watchdogs
from pytest_pveha.run.planning.consent_block import as_yaml
from pytest_pveha.run.planning.decision import GUESTS_NOT_GRANTED, Decision, DecisionFacts
from pytest_pveha.run.planning.estimate import Estimate, estimate
from pytest_pveha.run.planning.gaps import RecordOutlook
from pytest_pveha.run.planning.handover import Handover, Offer
from pytest_pveha.run.planning.limits import exceeded_limits
from pytest_pveha.run.planning.next_steps import NextSteps
from pytest_pveha.run.planning.notices import (
    also_approved,
    also_granted,
    fencing_mails,
    first_loss_notice,
    guest_remarks,
    known_losses,
    newly_stopped,
    port_search,
    short_window,
)
from pytest_pveha.run.planning.planned_tests import (
    any_destructive,
    has_work,
    injecting_tests,
    running_tests,
    suits_scene,
)
from pytest_pveha.run.planning.planner import Planner
from pytest_pveha.run.planning.proposed_consent import (
    ALL,
    ConsentRequest,
    ProposedConsent,
    lacks_stops,
    proposed_consent,
)
from pytest_pveha.run.planning.survey import PlanFindings, PlanSurvey
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.next_step import notice_of_next_node
from pytest_pveha.run.selection.remaining_tests import CONSENT_FILE
from pytest_pveha.run.selection.selection_inputs import preset_of
from pytest_pveha.run.selection.suite_test import NODE_OPTION, SuiteTest
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.found_guests import left_ha
from pytest_pveha.terms.permissions import KEEP_RUNNING, MAY_RESTART
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.purposes import UPDATE, UPDATE_AND_ACCEPTANCE
from pytest_pveha.terms.repairs import Repair
from pytest_pveha.terms.run_plan import Gap, RunPlan
from pytest_pveha.terms.updates import USUAL_COMMAND


class ToldPlan(NamedTuple):
    lines: list[str]
    can_run: bool
    """Whether the whole plan can run now, and isn't known to fail."""
    handover: Handover | None
    """With this, the ``pveha`` command prints the lines itself, after its questions."""


class Preview:
    """Says before a run what its tests will break, and whether consent, approval and site allow it."""

    def __init__(
        self, config: pytest.Config, inventory: InventoryFile, asked: Plan, tests: Sequence[SuiteTest]
    ) -> None:
        """Survey the site. Raises pytest.UsageError or pytest.exit.Exception if no plan can be made."""
        self._config = config
        self._inventory = inventory
        self._asked = asked
        self._tests = tests
        self._planner = Planner(config, inventory)
        self._proposes_consent = bool(config.getoption("--pveha-plan-consent")) and any_destructive(tests)
        self._is_for_copy = needs_copy(self._inventory) and not self._config.getoption("--pveha-plan-standing")
        """Whether a new consent would be for this one crash, and leave the standing one alone."""
        self._standing_window = self._read_standing_window()
        self._findings = self._survey()
        self._running = running_tests(tests, self._findings.decisions)
        self._injecting = injecting_tests(self._running, self._findings.scene)
        self._proposal = self._propose_consent() if self._proposes_consent else None
        self._is_narrowed = False

    @property
    def may_narrow(self) -> bool:
        """Whether the plan can tell what is due, and no standing consent or its signature needs the whole plan."""
        inventory = self._inventory
        proposal = self._proposal
        if self._findings.gaps is None:  # it is no whole acceptance, or the site wasn't read
            return False
        if self._standing_window is not None and (self._proposes_consent or needed(inventory)):
            return False
        if proposal is None:
            return True
        # more may be due under a consent that grants more
        targets = [*inventory.model.nodes, *(guest.id for guest in inventory.model.ha_guests)]
        if proposal.targets != ALL:
            targets = list(proposal.targets)
        has_targets = all(grants(inventory, target=name) or name in inventory.never_touch for name in targets)
        return has_targets and all(grants(inventory, fault=family) for family in proposal.faults)

    def narrow(self, asked: Plan, tests: Sequence[SuiteTest]) -> None:
        """Show, price and time only these due tests.

        Gaps and offers stay those of the whole acceptance. So does the proposed consent, except for its window.
        """
        whole = self._findings
        self._asked = asked
        self._tests = tests
        self._is_narrowed = True
        self._findings = replace(
            self._survey(), gaps=whole.gaps, offers=whole.offers, withheld_restarts=whole.withheld_restarts
        )
        self._running = running_tests(tests, self._findings.decisions)
        self._injecting = injecting_tests(self._running, self._findings.scene)
        if self._proposal is not None and (shorter := self._propose_consent()):
            self._proposal = replace(
                self._proposal, not_after=shorter.not_after, window=shorter.window, is_for_nights=shorter.is_for_nights
            )

    def tell(self, width: int | None, foresee_record: Callable[[Mapping[str, Finding]], RecordOutlook]) -> ToldPlan:
        """Return the plan for its reader.

        Writes the plan to the file that ``--pveha-plan-json`` names, and notes the guests of a proposed consent.

        Args:
            foresee_record: predicts the acceptance record from the requirements that the tests won't reach.

        Raises:
            pytest.UsageError: the file cannot be written.
        """
        findings = self._findings
        history = self._asked.history
        risks = self._risks()
        approval_risks = also_approved(findings.document, self._tests, findings.decisions, history)
        document = replace(findings.document, risks=(*risks, *approval_risks))
        only_due = False
        hindered = findings.expects_trouble
        gaps: Sequence[Gap] = ()  # without those of a new kernel, which no permission closes
        repairs: Sequence[Repair] = ()
        will_reject = False
        if findings.gaps is not None:
            record = foresee_record(findings.gaps)
            gaps = record.gaps
            reopened = findings.kernel_change.gaps(record.proven) if findings.kernel_change else []
            document = replace(document, stays_unproven=(*reopened, *gaps))
            only_due = record.is_begun
            repairs = record.repairs
            will_reject = record.will_reject
            hindered = hindered or will_reject
        checksum = self._save(document)

        consent_check = self._check_consent(document)
        if self._proposes_consent and self._proposal is not None and self._proposal.is_for_nights:
            only_due = True  # the same command then serves every night
        steps = NextSteps(self._config, self._inventory, self._asked.purpose, only_due=only_due)
        page = self._page(document, checksum, risks, consent_check)
        next_step = self._next_step(consent_check, steps, hindered=hindered)
        page = replace(page, repairs=repairs, will_reject=will_reject, next_step=next_step)
        page = replace(page, awaiting_repairs={gap.id for gap in gaps if gap.remedy and repairs})
        the_list = repair_lines(repairs, width, rejects=will_reject or bool(page.rejections))
        proposal = []
        handover = None
        if self._proposes_consent:
            proposal = ["", *as_yaml(self._proposal)]
            if self._proposal is not None and document.connected:
                self._note_guests(self._proposal)
            offers = self._useful_offers(gaps)
            handover = self._handover(steps, document, offers, page.next_step, hindered=hindered)
            questions = _offer_lines([] if handover else offers, steps)
            page = replace(page, offers=[*findings.shortages, *self._withheld_restarts(gaps), *questions])
        if handover:  # the next step depends on the owner's answer
            page = replace(page, next_step="")
            handover = replace(handover, repairs=the_list)
            the_list = []
        lines = page.lines(
            details=self._config.get_verbosity() > 0, width=width, following=[*the_list, *proposal], asks=bool(handover)
        )
        can_run = not (consent_check.approval_problem or consent_check.lacks_consent or hindered)
        return ToldPlan([*the_list, *lines, *proposal], can_run, handover)

    def _read_standing_window(self) -> Window | None:
        """Return the window of the standing consent that is asked for; by default that of the present consent.

        An update doesn't inherit the window of tests, nor the other way round. Nor does a single crash.
        """
        text = self._config.getoption("--pveha-plan-standing")
        if not text:
            consent = self._inventory.model.consent
            if consent is None or not consent.is_standing or self._is_for_copy:
                return None
            if consent.purpose == UPDATE_AND_ACCEPTANCE:
                return consent.window
            is_for_updates = consent.purpose == UPDATE
            return consent.window if is_for_updates == self._inventory.updating else None
        try:
            return Window.parse(text)
        except ValueError:
            raise pytest.UsageError(
                f'--standing "{text}" is no window; expected days (mon to sun, or daily), hours and a time zone, like '
                '"sat,sun 22:00-04:00 Europe/Berlin"'
            ) from None

    def _survey(self) -> PlanFindings:
        """Gather the plan's facts from the site, or from the inventory alone. An error ends pytest with a message."""
        survey = PlanSurvey(self._config, self._inventory, self._asked, self._tests)
        try:
            if self._config.getoption("--pveha-no-connect"):
                return survey.from_inventory()
            return survey.from_site(self._standing_window)
        except SiteError as error:
            pytest.exit(f"not planned: {error}; --pveha-no-connect plans from the inventory alone", returncode=6)
        except PvehaError as error:
            raise pytest.UsageError(str(error)) from None

    def _risks(self) -> list[str]:
        """Return the sentences about possible harm to production, beginning with untried watchdogs."""
        tests = self._injecting
        if not self._proposes_consent:  # a new consent would grant every test
            tests = watchdogs.counted_on(tests, self._inventory)
        document = self._findings.document
        history = self._asked.history
        return [*watchdogs.untried(document, tests, history), *known_losses(document, history), *self._findings.risks]

    def _save(self, document: RunPlan) -> str:
        """Write the plan to the file of ``--pveha-plan-json``, if one is given. Return the plan's checksum."""
        raw = canonical(document.to_json())
        if given := self._config.getoption("--pveha-plan-json"):
            path = self._config.invocation_params.dir / Path(given).expanduser()
            try:
                rewrite(path, raw)
            except OSError as error:
                raise pytest.UsageError(f"--pveha-plan-json {path}: {error.strerror}") from None
        return digest(raw)

    # --- consent and approval --------------------------------------------------------------------------------------

    def _check_consent(self, document: RunPlan) -> _ConsentCheck:
        """Return how far the inventory's present consent and second signature cover the plan.

        If the user asks for a proposal, the present consent must also allow each planned shutdown of a guest.
        """
        now = LiveClock().utc()
        refused = self._consent_refusals(document, now)
        lacks_consent = any(refused.values())
        if self._proposes_consent and not lacks_consent:
            lacks_consent = lacks_stops(self._inventory, document)
        return _ConsentCheck(now, refused, lacks_consent, self._planner.approval_problem(document))

    def _consent_refusals(self, document: RunPlan, now: datetime) -> dict[str, list[str]]:
        """Return the present consent's objections to each destructive test."""
        skipped = set()
        for test in self._tests:
            decision = self._findings.decisions.get(test.id, Decision())
            if decision.skipped or not has_work(test, self._findings.scene):
                skipped.add(test.id)
        refused = refusals(document, self._inventory, now, skipped)
        if wrong_purpose := purpose_refusal(self._inventory, self._asked.purpose, self._asked.scope):
            for test_id in refused:
                refused[test_id] = [wrong_purpose]
        elif too_costly := self._price_refusal():
            for test_id in refused:
                refused[test_id] = [*refused[test_id], too_costly]
        return refused

    def _price_refusal(self) -> str | None:
        """Return why the consent refuses the price. All tests count, because a run checks its price before its gate."""
        consent = self._inventory.model.consent
        findings = self._findings
        if consent is None or consent.max_downtime is None or findings.document.price is None:
            return None
        facts = DecisionFacts(self._inventory, self._asked.history, findings.scene)
        price = self._planner.price(self._tests, facts, findings.pace, {}, self._asked.staging)
        return price_refusal(self._inventory, price)

    def _propose_consent(self) -> ProposedConsent | None:
        """Return the proposed consent. Its window fits all tests, because a refusal may be resolved before the run."""
        findings = self._findings
        expected = estimate(self._tests, self._asked.history.seconds, findings.pace, findings.scene)
        seconds = expected.seconds
        if self._asked.staging.update:
            seconds += USUAL_COMMAND * len(self._asked.staging.emptied)
        request = ConsentRequest(
            self._asked.purpose,
            seconds,
            LiveClock().utc().astimezone(),
            only=self._config.getoption(NODE_OPTION),
            longest_step=expected.longest_step(self._tests),
            hands_over=findings.hands_over,
            standing=self._standing_window,
            is_for_copy=self._is_for_copy,
            later_faults=self._asked.staging.later_faults,
            backups=findings.backups,
            own_tests={acceptance.own_name(test) for test in acceptance.with_own_faults(self._tests)},
        )
        return proposed_consent(self._inventory, findings.document, findings.scene, request)

    def _note_guests(self, proposal: ProposedConsent) -> None:
        stops = (*proposal.clean_stops, *proposal.stops_for_memory, *proposal.restart_once)
        entries = (*proposal.targets, *(proposal.bystanders or ()), *proposal.stay_down, *stops)
        note_proposal(self._inventory, reports(self._config), entries, proposal.not_before)

    def _plan_understates_proposal(self) -> bool:
        """Return whether tests are refused for guests that the present consent lacks, and that a new one would name.

        The plan then omits the harm of those tests, although the proposed consent would allow them.
        """
        for decision in self._findings.decisions.values():
            for reason in decision.refused:
                is_about_guests = reason.code in (GUESTS_NOT_GRANTED.name, MOVES_NOT_GRANTED.name)
                if is_about_guests and self._inventory.never_touch.isdisjoint(reason.fields["guests"]):
                    return True
        return False

    def _handover(
        self, steps: NextSteps, document: RunPlan, offers: Sequence[Offer], by_hand: str, *, hindered: bool
    ) -> Handover | None:
        """Return the proposal for the ``pveha`` command; None unless that waits for one."""
        if not os.environ.get(CONSENT_FILE) or self._proposal is None or self._plan_understates_proposal():
            return None
        needs_approval = needed(self._inventory)
        change = self._findings.kernel_change
        if self._is_for_copy:
            steps = steps.with_copy()
        return Handover(
            block="\n".join(as_yaml(self._proposal)),
            next_step=steps.after_grant(unsigned=needs_approval, hindered=hindered, is_new=True),
            suffices=not (needs_approval or hindered),
            short_window=self._short_window(document, self._proposal),
            offers=offers,
            kernel_change=change and f"{change.why} {change.remedy}",
            next_step_by_hand=by_hand,
            production_of_copy=self._inventory.production if self._is_for_copy else "",
        )

    def _useful_offers(self, gaps: Sequence[Gap]) -> list[Offer]:
        """Return the offers, without restarts that neither save time nor close a gap of the acceptance record.

        A guest that rejects the site needs its repair, and no permission.
        """
        unproven = {gap.id for gap in gaps}
        rejected = {finding.subject for finding in self._findings.rejections}
        useful = []
        for offer in self._findings.offers:
            if offer.guests and rejected.issuperset(offer.guests):
                continue
            if offer.option != MAY_RESTART or offer.saves_time or unproven.intersection(offer.guests):
                useful.append(offer)
        return useful

    def _withheld_restarts(self, gaps: Sequence[Gap]) -> list[str]:
        """Return why no restart is offered, for the VMs that stay unproven."""
        withheld = self._findings.withheld_restarts
        return [withheld[gap.id] for gap in gaps if gap.id in withheld]

    # --- the page --------------------------------------------------------------------------------------------------

    def _page(self, document: RunPlan, checksum: str, risks: Sequence[str], consent_check: _ConsentCheck) -> PlanPage:
        """Assemble the page that ``pveha plan`` prints. A proposed consent adds the risks that it would allow."""
        findings = self._findings
        guests_before = self._asked.history.guests(when_tested=True)
        expected = self._estimate(document)
        all_risks = list(risks)
        if self._is_narrowed:
            all_risks.append("This is only what is due now. A consent for an acceptance also grants its other tests.")
        if self._proposes_consent and self._standing_window and findings.gaps is not None:
            all_risks.append(
                "This plan prices a whole acceptance. A job with --if-due runs only the tests that are due."
            )
        if self._proposes_consent:
            hands_over = findings.hands_over or self._standing_window is not None
            all_risks += also_granted(
                self._inventory, self._asked, findings.document, findings.decisions, hands_over=hands_over
            )
            all_risks += newly_stopped(self._inventory, self._proposal)
            if self._inventory.asked_for.keep_running and not never_crashes(self._inventory.production):
                all_risks.append(f"{KEEP_RUNNING} protects no guest from a CRASH. Only consent.never_touch does that.")
        proposed = self._proposal if self._advises_proposal(consent_check) else None
        return PlanPage(
            document,
            checksum,
            consent_check.refusals,
            approval=consent_check.approval_problem,
            expected=str(expected),
            seconds=expected.each,
            trouble=findings.troubles,
            decisions=findings.decisions,
            rejections=findings.rejections,
            exceeded_limits=list(exceeded_limits(self._inventory, self._running, findings.pace)),
            warnings=[*findings.warnings, *left_ha(guests_before, self._inventory.found)],
            advice=findings.advice,
            risks=all_risks,
            short_window=self._short_window(document, proposed),
            notices=list(self._notices(document)),
            remarks=[*guest_remarks(self._inventory, guests_before), *findings.remarks],
            replaces_window=proposed is not None,
            proposes=self._proposes_consent and consent_check.lacks_consent,
        )

    def _estimate(self, document: RunPlan) -> Estimate:
        findings = self._findings
        return estimate(self._running, self._asked.history.seconds, findings.pace, findings.scene, document)

    def _short_window(self, document: RunPlan, proposed: ProposedConsent | None) -> str | None:
        seconds = longest(self._estimate(document).seconds)
        return short_window(preset_of(self._config), self._inventory, seconds, proposed)

    def _notices(self, document: RunPlan) -> Iterator[str]:
        """Yield the plan's practical notes, such as fencing e-mails, or a question during the run."""
        yield from fencing_mails(document, self._injecting)
        if not self._inventory.updating:  # an update stops at such a node
            yield from notice_of_next_node(self._running)
        yield from self._findings.notices
        yield from port_search(self._inventory, document, self._running)
        tests = [test for test in self._running if suits_scene(test, self._findings.scene)]
        if notice := first_loss_notice(self._inventory, self._asked.history, tests):
            yield notice
        yield from unmatched(self._inventory)

    def _advises_proposal(self, consent_check: _ConsentCheck) -> bool:
        """Return whether the run needs a new consent, or the user has asked for a recurring one."""
        return consent_check.lacks_consent or bool(self._config.getoption("--pveha-plan-standing"))

    def _next_step(self, consent_check: _ConsentCheck, steps: NextSteps, *, hindered: bool) -> str:
        """Return the advice with which the plan ends; empty if no test needs consent.

        If the user asked for a new consent and needs one, or asked for a recurring (standing) one, the advice is about
        that proposal. Otherwise it says how to start the run, or what to do about the present consent's objections. A
        missing signature, and tests that the site would refuse or fail, are named as things to settle first.
        """
        if not consent_check.needs_consent:
            return ""
        if self._proposes_consent:
            if self._plan_understates_proposal():
                return steps.after_limited_proposal()
            if self._is_for_copy:
                return steps.after_proposal_for_copy(hindered=hindered)
            if self._advises_proposal(consent_check):
                return steps.after_proposal(standing=self._standing_window is not None, hindered=hindered)
        unsigned = bool(consent_check.approval_problem)
        if not consent_check.lacks_consent:
            return steps.after_grant(unsigned=unsigned, hindered=hindered)
        reasons = list(chain(*consent_check.refusals.values()))
        return steps.after_refusal(reasons, consent_check.checked_at, unsigned=unsigned, hindered=hindered)


def _offer_lines(offers: Sequence[Offer], steps: NextSteps) -> Iterator[str]:
    """Yield the questions for a reader without a terminal, and the command that answers all of them with yes."""
    for offer in offers:
        yield f"question: {offer.obstacle} {offer.question}"
    if offers:
        yield steps.allow_all(offers)


@dataclass(frozen=True, slots=True)
class _ConsentCheck:
    """How far the present consent and approval cover a plan."""

    checked_at: datetime
    refusals: dict[str, list[str]]
    """Each destructive test's id → the consent's objections; an empty list if the test is granted."""
    lacks_consent: bool
    approval_problem: str | None
    """Empty if the second signature is valid, and None if the site needs none."""

    @property
    def needs_consent(self) -> bool:
        """Whether the plan has any destructive test."""
        return bool(self.refusals)

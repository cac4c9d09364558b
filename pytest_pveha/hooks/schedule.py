"""Put the selected tests in their order, and have them pinned to the nodes that production leaves."""

from collections.abc import Collection
from dataclasses import replace
from functools import cached_property

from pytest_pveha.acceptance.next_update import record_needs
from pytest_pveha.acceptance.passed_trials import passed_trials
from pytest_pveha.hooks.pinned_tests import PinnedTests
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.site_look import SiteLook
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.run import approval
from pytest_pveha.run.planning.pins import hits_production
from pytest_pveha.run.planning.unseen_needs import untried_hardware
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.copy_groups import before_the_return, in_groups, stays_empty, with_groups
from pytest_pveha.run.selection.first_night import first_night
from pytest_pveha.run.selection.order import in_order
from pytest_pveha.run.selection.result import Selection
from pytest_pveha.run.selection.selection_inputs import Given
from pytest_pveha.run.selection.suite_test import Pin, SuiteTest
from pytest_pveha.terms import left_out as why
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.purposes import OF_UPDATES
from pytest_pveha.terms.updates import RecordNeeds


class Schedule:
    """Each method returns a new selection. It also sets the tests' pins, and the ``staging`` of ``PinnedTests``."""

    def __init__(self, given: Given, look: SiteLook, pinned: PinnedTests, progress: Progress) -> None:
        self._given = given
        self._look = look
        self._pinned = pinned
        self._progress = progress

    def ordered(self, selection: Selection) -> Selection:
        """Sort the tests, the least risky first. With ``--pveha-within``, keep only those of the first night."""
        if within := self._given.request.within:
            return first_night(self._able_to_run(selection), self._given, within)
        return selection.with_tests(in_order(selection.tests, self._given.turns.accepted))

    def staged(self, selection: Selection) -> Selection:
        """Pin the tests to their nodes, reorder them accordingly, and fit the run's trials to them."""
        request = self._given.request
        selection = self._by_node(selection)
        if request.preset.restores_last and request.campaign is None:
            tests = acceptance.restores_last(selection.tests, self._look.longest, self._given.inventory)
            selection = selection.with_tests(tests)
        if self._pinned.completes_record and self._given.inventory.may_group_copies and request.campaign is None:
            selection = selection.with_tests(in_groups(selection.tests, lambda: self._look.homes))
            selection = self._with_lent_node(selection)
        self._pinned.fit_trials(selection.tests, lambda: self._passed_trials)
        return selection

    def narrowed(self, selection: Selection, due: Collection[SuiteTest]) -> Selection:
        """Leave out the tests that aren't due, and plan the moves of production again."""
        self._pinned.only_what_is_due = True
        self._pinned.reuses_boots = True  # a plan begins with the whole acceptance
        due = with_groups(due)
        others = {test: why.NOT_DUE() for test in selection.tests if test not in due}
        return self.staged(selection.without("not selected", others))

    def _with_lent_node(self, selection: Selection) -> Selection:
        """Let the copies that fit nowhere else run on the last emptied node, before its guests return."""
        staging = self._pinned.staging
        node = staging.lendable_node
        early = []
        if stays_empty(selection.tests, node):
            early = self._look.for_empty_node(selection.tests, node, untried_hardware(staging))
        self._pinned.staging = replace(staging, lent_node=node if early else "")
        return selection.with_tests(before_the_return(selection.tests, early)) if early else selection

    def _able_to_run(self, selection: Selection) -> Selection:
        """Leave out the tests that no night can take, so that these use up none of its time.

        If the consent refuses all destructive tests, they stay, and the run says why it refuses them.
        """
        able = self._by_node(selection.with_tests(in_order(selection.tests, {})), one_run=False)
        refused = list(filter(self._pinned.refused_by_consent, able.tests))
        for test in selection.tests:
            test.pin = Pin()  # each night chooses its own nodes
        if all(test.only_looks or test in refused for test in able.tests):
            return able
        return able.without("not selected", dict.fromkeys(refused, why.IN_NO_NIGHT()))

    def _by_node(self, selection: Selection, *, one_run: bool = True) -> Selection:
        """Group the tests by the node that is emptied for them, and leave out those that can't spare production."""
        if never_crashes(self._given.inventory.production) and self._given.inventory.model.test_guests is None:
            return self._without_crashes(selection)
        if not self._pinned.staging.guests:
            return selection
        history = self._look.history
        may_reorder = self._given.request.campaign is None
        with self._progress.busy("choosing the nodes, and planning the moves of production"):
            if self._given.inventory.updating:
                kept, left_out = self._pinned.arrange_update(selection.tests, history, self._record_needs())
            else:
                kept, left_out = self._pinned.arrange(selection.tests, history, reorder=may_reorder, one_run=one_run)
        for test, reason in left_out.items():
            applies = reason.verdict != why.NOT_APPLICABLE.verdict
            selection = selection.without("not granted" if applies else "not applicable", {test: reason})
        return selection.with_tests(kept)

    def _without_crashes(self, selection: Selection) -> Selection:
        """Leave out the tests that take a node or a guest down while guests run, and say what the inventory lacks."""
        destructive = [test for test in selection.tests if test.declared]
        inventory = self._given.inventory
        harmful = [test for test in destructive if test.footprint.hits_a_node or hits_production(test, inventory)]
        if not harmful or self._given.request.only_lists or not self._look.may_run_guests:
            return selection
        reason = why.NO_TEST_GUESTS()
        if not self._pinned.only_what_is_due:  # the whole selection has had the warning
            self._progress.prose(f"warning: No node will go down, because {reason.text}. {reason.remedy}.", "yellow")
        return selection.without("not granted", dict.fromkeys(harmful, reason))

    @cached_property
    def _passed_trials(self) -> dict[str, list[Trial]]:
        return passed_trials(self._look.status.evidence)

    def _record_needs(self) -> RecordNeeds:
        """Return what the record needs of this update. A standing consent and its signature cover any later one too."""
        request = self._given.request
        inventory = self._given.inventory
        if not inventory.renewing:
            return RecordNeeds()
        needs = record_needs(self._look.status)
        consent = inventory.model.consent
        stays_standing = consent is not None and consent.purpose in OF_UPDATES and consent.window is not None
        is_for_approval = request.asks_for_consent or (request.only_plans and approval.needed(inventory))
        if (stays_standing or request.asks_for_standing) and is_for_approval:
            return needs.at_worst(guest.id for guest in inventory.model.ha_guests)
        return needs

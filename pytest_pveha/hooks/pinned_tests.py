"""Fit a session's tests to its test guests, and to how it treats production."""

from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import replace
from functools import partial

import pytest

from pytest_pveha.base.errors import PvehaError
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, grants, production_refusal
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.failover.evacuation import Allowance
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.results.history import History
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.consent_owners import with_consent_guests
from pytest_pveha.run.evacuations import NOT_GRANTED, Evacuations
from pytest_pveha.run.folder import reports
from pytest_pveha.run.planning.cables import with_cables
from pytest_pveha.run.planning.decision import DecisionFacts
from pytest_pveha.run.planning.future_test_guests import homes_on
from pytest_pveha.run.planning.live_facts import studied
from pytest_pveha.run.planning.pace import read_pace
from pytest_pveha.run.planning.permission_options import asked_permissions
from pytest_pveha.run.planning.pins import (
    Pins,
    by_node,
    hits_production,
    why_spared,
    with_homes_last,
    with_test_guests,
    without_network,
)
from pytest_pveha.run.planning.planner import Planner, only_plans
from pytest_pveha.run.planning.trials import with_trials, without_needless
from pytest_pveha.run.planning.unseen_needs import left_out_by_trials, tried_without_loss, untried_hardware
from pytest_pveha.run.selection import preset, remaining_tests
from pytest_pveha.run.selection.acceptance import is_update
from pytest_pveha.run.selection.consented_tests import granted
from pytest_pveha.run.selection.copy_groups import with_neighbours
from pytest_pveha.run.selection.selection_inputs import preset_of
from pytest_pveha.run.selection.suite_test import NODE_OPTION, Pin, SuiteTest
from pytest_pveha.run.update import due, renewal, turns
from pytest_pveha.run.update.renewal import Renewal
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.staging.moves import held_settings
from pytest_pveha.terms import left_out as why_left_out
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.updates import RecordNeeds

OPTION = "--pveha-production"


def only_restores(tests: Sequence[SuiteTest], test_guests: Set[str]) -> bool:
    """Return whether all destructive tests only restore production's backups, and so need no test guest."""
    families = {test.footprint.families for test in tests if test.declared}
    return families == {("restore",)} and test_guests.isdisjoint(test.footprint.guest for test in tests)


class PinnedTests:
    """Plans the test guests, and pins each test to a node that production leaves. It may read the site for that."""

    def __init__(self, config: pytest.Config, inventory: InventoryFile, update: UpdateRequest | None = None) -> None:
        """Apply the command line to the inventory, and plan the test guests if the session may break something.

        Raises:
            pytest.UsageError: the inventory or its consent doesn't allow the mode in ``--pveha-production``.
        """
        self._config = config
        self._new_consent = only_plans(config) and bool(config.getoption("--pveha-plan-consent"))
        self._update = update
        self.turns = turns.Turns()
        """What an update does with each node, once its tests are arranged."""
        if update is not None:
            inventory = replace(inventory, updating=True, renewing=update.renews, kept_out=update.earlier.kept_out)
        if self._new_consent:
            inventory = replace(inventory, asks_for_consent=True, asked_for=asked_permissions(config))
        self.inventory = inventory = replace(inventory, chosen=config.getoption(OPTION))
        """The session's inventory, which knows the test guests."""
        self.staging = Staging()
        self._staging_at_first = Staging()
        self.only_what_is_due = False
        """Whether ``--pveha-if-due`` has narrowed the tests, or only their nodes."""
        self.reuses_boots = bool(config.getoption("--pveha-if-due")) and not only_plans(config)
        """Whether a VM whose boot the record has migrates live, although it may restart."""
        self.tried_nodes = frozenset[str]()
        self._trouble: PvehaError | None = None
        """Why the site couldn't be read. It is reported only once a test needs the site."""
        if inventory.chosen and empties_nodes(inventory.chosen) and inventory.model.test_guests is None:
            raise pytest.UsageError(
                f"{OPTION} {inventory.production} needs test guests; add a line with free guest numbers to "
                f"{inventory.path}, such as: test_guests: {{ids: [9100, 9139]}}"
            )
        if inventory.chosen and not self._new_consent and (why := production_refusal(inventory)):
            raise pytest.UsageError(why)
        if not self._may_break:
            return
        try:
            self.inventory = with_consent_guests(inventory, reports(config))
            if inventory.model.test_guests is not None:
                self._plan_test_guests()
        except PvehaError as error:
            self._trouble = error

    def _plan_test_guests(self) -> None:
        """Plan the test guests and their trials."""
        inventory = self.inventory
        only_nodes = self._config.getoption(NODE_OPTION) if self._new_consent else None
        self.inventory, guests = with_test_guests(inventory, only_nodes)
        tried_before = tuple(self._update.earlier.baseline.trials) if self._update else ()
        staging = Staging(guests, tried_before=tried_before)
        self.staging = with_trials(staging, inventory, new_consent=self._new_consent)
        self._staging_at_first = self.staging

    @property
    def _preset(self) -> preset.Preset:
        return preset_of(self._config)

    @property
    def _may_break(self) -> bool:
        """Whether the session may plan or run faults: it neither only lists nor only reads, and it may connect."""
        option = self._config.option
        lists = option.help or option.showfixtures or (option.collectonly and not only_plans(self._config))
        return not (lists or option.markexpr == "readiness" or self._config.getoption("--pveha-no-connect"))

    @property
    def completes_record(self) -> bool:
        """Whether the run is to answer "Would it come back?" for the record. That answer needs this run's trials."""
        if self.only_what_is_due or self._preset.follows_record:
            return True
        return any(map(self._config.getoption, (preset.RESTORE_ALL, remaining_tests.OPTION)))

    def arrange(
        self, tests: Sequence[SuiteTest], history: History, *, reorder: bool, one_run: bool = True
    ) -> tuple[list[SuiteTest], dict[SuiteTest, Finding]]:
        """Pin the tests to their nodes. Return those that stay, in their new order, and why the others don't.

        This updates ``staging``. An error in reading the site isn't raised, but kept for ``trouble``.

        Args:
            one_run: False if they are still to be distributed over several runs, so that they have no price yet.
        """
        inventory = self.inventory
        test_guests = self.staging.guests
        # restores need no test guests, unless the acceptance record needs this run's trials
        if only_restores(tests, inventory.own_ids) and not self.completes_record:
            self.staging = Staging()
            return list(tests), {}
        left_out = {test: why for test in tests if (why := without_network(test, test_guests))}
        if empties_nodes(inventory.production) and test_guests and any(test.declared for test in tests):
            try:
                with studied(inventory, history, test_guests) as (site, facts):
                    # without production, no node needs emptying
                    if any(guest.id not in inventory.own_ids for guest in facts.scene.guests):
                        hitting = (test for test in tests if hits_production(test, inventory))
                        left_out |= {test: why_spared(test, inventory) for test in hitting}
                        tests = by_node(tests, inventory.production) if reorder else tests
                        staying = [test for test in tests if test not in left_out]
                        pins = self._pinned(staying, site, facts, one_run=one_run)
                        tests = with_homes_last(tests, inventory)
                        left_out |= pins.left_out
                        self._stage(pins)
                        self._note_tried_nodes(site, pins)
            except PvehaError as error:
                self._trouble = error
        tests = [test for test in tests if test not in left_out]
        self._note_uses_of_test_guests(tests)
        return tests, left_out

    def fit_trials(self, tests: Sequence[SuiteTest], passed: Callable[[], Mapping[str, Sequence[Trial]]]) -> None:
        """Fit ``staging`` to the run's final tests. ``passed`` returns the results of earlier trials that still count.

        Only a run that adds to earlier ones reuses those. A consent that is being asked for must allow every trial.
        """
        proves_nodes = self.completes_record or self._config.getoption(NODE_OPTION)
        self.staging = with_cables(self.staging, self._staging_at_first, tests if proves_nodes else (), self.inventory)
        if self._update is not None or self._new_consent:
            return
        adds_to_earlier_runs = self.reuses_boots or bool(self._config.getoption(remaining_tests.OPTION))
        earlier = passed() if adds_to_earlier_runs and self.staging.trials else {}
        staging = without_needless(self.staging, earlier, only_restores=only_restores(tests, self.inventory.own_ids))
        self.staging = replace(staging, restores_last=any(test.pin.all_at_home for test in tests))

    def _pinned(self, tests: list[SuiteTest], site: Site, known: DecisionFacts, *, one_run: bool) -> Pins:
        """Give each test its node. The tests of one run must also fit the price that the consent allows."""
        pins = self._pins(site, known, self._to_restart(known.history.agenda))
        pins.give(tests)
        return self._affordable(pins, tests, site) if one_run else pins

    def _note_uses_of_test_guests(self, tests: Sequence[SuiteTest]) -> None:
        """Note in ``staging`` which test guests the tests restore, so that they need a backup, and which they move."""
        test_guests = self.inventory.own_ids
        restored = {test.footprint.guest for test in tests if "restore" in test.footprint.families}
        moved = {test.footprint.guest for test in tests if GuestMoved.kind in test.footprint.kinds}
        self.staging = replace(self.staging, to_back_up=test_guests & restored, to_move=test_guests & moved)

    def _stage(self, pins: Pins) -> None:
        """Note in ``staging`` which nodes this run empties, and which must wait."""
        self.staging = replace(
            self.staging,
            emptied=tuple(pins.emptied),
            later_turns=tuple(pins.later_turns),
            without_turn=self._without_turn(pins),
            reuses_trials=self._preset.follows_record,
        )

    def _note_tried_nodes(self, site: Site, pins: Pins) -> None:
        """Set ``tried_nodes`` while all tests are selected. The node that stands for them must become CRM master."""
        if self._preset.ends_with_record and not self.only_what_is_due and pins.why_master_stays() is None:
            self.tried_nodes = tried_without_loss(ClusterState.of_pass(site), self.inventory, self.staging)

    def _without_turn(self, pins: Pins) -> tuple[Finding, ...]:
        """Return why nodes can't be emptied. A run that leaves out what isn't due still records that for each node."""
        earlier = self.staging.without_turn if self.only_what_is_due else ()
        return tuple({why.subject: why for why in (*earlier, *pins.without_turn)}.values())

    def _affordable(self, pins: Pins, tests: Sequence[SuiteTest], site: Site) -> Pins:
        """Return pins that avoid the nodes whose guests' downtime exceeds the consent's ``max_downtime``.

        Pins say which test hits which node. Without such a limit, or while a plan proposes a new consent, they stay.
        """
        consent = self.inventory.model.consent
        if self._new_consent or consent is None or consent.max_downtime is None:
            return pins
        planner = Planner(self._config, self.inventory)
        pace = read_pace(site, self.staging.guests)
        facts = DecisionFacts(self.inventory, pins.known.history, pins.known.scene)  # as a run has it for its price

        def downtimes(tried: Pins) -> dict[str, int]:
            """Return the seconds for which each guest would be down with these pins."""
            kept = [test for test in tests if test not in tried.left_out]
            staging = replace(self.staging, emptied=tuple(tried.emptied))
            return planner.price(kept, facts, pace, {}, staging).downtimes

        return pins.within(consent.max_downtime, tests, downtimes)

    def arrange_update(
        self, tests: Sequence[SuiteTest], history: History, needs: RecordNeeds
    ) -> tuple[list[SuiteTest], dict[SuiteTest, Finding]]:
        """Choose the update's nodes, and set ``turns`` and ``staging``. Return as ``arrange`` does.

        A PvehaError while choosing is kept for ``trouble``. All tests then stay as they are.
        """
        update = self._update
        assert update is not None
        if self._trouble is not None:
            return list(tests), {}
        left_out = self._beyond_an_update(tests) if update.renews else {}
        try:
            turns.require_trials(self.staging)
            with studied(self.inventory, history, self.staging.guests) as (site, facts):
                software = due.read(site)
                rebalances = held_settings.rebalances(site)
                self.turns = turns.decide(facts, software, update, needs.master_turns, new_consent=self._new_consent)
                if update.renews:
                    possible = [test for test in tests if test not in left_out]
                    restores = needs.restores | untried_hardware(self.staging)
                    if self.inventory.may_group_copies:
                        restores = with_neighbours(restores, {guest.id: guest.node for guest in facts.scene.guests})
                    chosen = renewal.arrange(possible, self.turns, update, replace(needs, restores=restores))
                else:
                    nodes = self.turns.nodes
                    chosen = Renewal(turns.with_nodes(tests, nodes, facts, update, new_consent=self._new_consent))
                restarts = self._restarts_without(needs.lasting_boots)
                pins = replace(self._pins(site, facts, restarts), chosen=chosen.on_nodes)
                pins.give(list(chosen.on_nodes))
        except PvehaError as error:
            self._trouble = error
            return list(tests), {}
        on_nodes = {test: node for test, node in chosen.on_nodes.items() if test not in pins.left_out}
        for test in chosen.afterwards:
            test.pin = Pin(all_at_home=True)
        kept = [*on_nodes, *chosen.afterwards]
        turns.refuse_together(kept)
        of_tests = renewal.announcement(on_nodes, self.turns) if update.renews else turns.fence_announcement(on_nodes)
        self.staging = replace(
            self.staging,
            emptied=tuple(pins.emptied),
            update=tuple(turns.announcement(self.turns, software, update, of_tests, rebalances=rebalances)),
            taken_over=update.earlier.left,
            awaits_repair=update.earlier.awaits_repair,
            wait=turns.wait_after_first(self.turns, update),
            any_order=needs.is_worst_case,
            later_faults=chosen.later_faults,
        )
        self._note_uses_of_test_guests(kept)
        return kept, left_out | pins.left_out

    def _beyond_an_update(self, tests: Sequence[SuiteTest]) -> dict[SuiteTest, Finding]:
        """Return the acceptance's tests that can't spare production, or that the consent lacks, each with why."""
        reasons = {}
        for test in tests:
            if is_update(test):
                continue
            if why := without_network(test, self.staging.guests):
                reasons[test] = why
            elif hits_production(test, self.inventory):
                reasons[test] = why_spared(test, self.inventory)
            elif lacking := self._ungranted_faults(test):
                reasons[test] = why_left_out.NOT_GRANTED(kind=lacking[0])
        return reasons

    def _ungranted_faults(self, test: SuiteTest) -> list[str]:
        if self._new_consent:
            return []
        return [family for family in test.footprint.families if not grants(self.inventory, fault=family)]

    def refused_by_consent(self, test: SuiteTest) -> bool:
        """Return whether the consent refuses an arranged test at any time. One that is being asked for refuses none."""
        if self._new_consent:
            return False
        return any(why.code in NOT_GRANTED for why in test.pin.refused) or not granted(test, self.inventory)

    def _pins(self, site: Site, known: DecisionFacts, restarts: frozenset[str]) -> Pins:
        """Return the ``Pins`` that will give the tests their nodes, set up by the options and the consent.

        On a simulated site without a consent, guests may be shut down, unless the plan proposes a consent that doesn't
        ask for that. Only a run that somebody chooses by hand asks a guest again that didn't shut down.
        """
        test_guests = self.staging.guests
        asks_for_shutdowns = only_plans(self._config) and bool(self._config.getoption("--pveha-plan-shutdowns"))
        chosen = self._preset if self._update is None else preset.NONE  # an update chooses its nodes itself
        follows_the_record = chosen.follows_record or self._config.getoption("--pveha-if-due")
        evacuations = Evacuations(
            self.inventory,
            site,
            test_guests,
            assume_shutdowns=asks_for_shutdowns or not self._new_consent,
            allowed=Allowance(self.inventory.may_stop_for_memory, restarts),
            failed_shutdowns=known.history.agenda.failed_shutdowns if follows_the_record else None,
        )
        consent_is_unwritten = self._new_consent or self.inventory.model.consent is None
        return Pins(
            known,
            evacuations,
            partial(homes_on, site, test_guests),
            consent_is_unwritten,
            asks_for_shutdowns=asks_for_shutdowns,
            master_last=chosen.loses_every_node,
        )

    def _to_restart(self, agenda: Agenda) -> frozenset[str]:
        """Return the VMs that restart when their node is emptied. A due run takes only those that the record needs."""
        if not self.reuses_boots:
            return self.inventory.may_restart
        needed_anyway = left_out_by_trials(self.staging, agenda.timed_boots - agenda.proven_guests)
        return self.inventory.may_restart - (agenda.timed_boots - needed_anyway)

    def _restarts_without(self, lasting_boots: frozenset[str]) -> frozenset[str]:
        """Return the VMs that restart in an update. It reopens what a restart has shown on a recovery node."""
        return self.may_restart - (lasting_boots - left_out_by_trials(self.staging, lasting_boots))

    @property
    def may_restart(self) -> frozenset[str]:
        """The VMs whose restart may replace their restore.

        In an update, one whose hardware no test guest can have may not: its boot on the old software would count.
        """
        return self.inventory.may_restart - (untried_hardware(self.staging) if self._update else frozenset())

    @property
    def trouble(self) -> str:
        """Why no destructive test can be planned, with what to do; empty if they can."""
        if self._trouble is None:
            return ""
        return ". ".join([str(self._trouble), *dict.fromkeys(why.remedy for why in carried_by(self._trouble))])

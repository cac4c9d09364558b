"""Which tests run, on which targets, and why each other test of the suites does not."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Generator, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from functools import cached_property
from itertools import chain, pairwise
from math import ceil
from pathlib import Path
from typing import Any, Literal, cast

import pytest

from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.next_update import record_needs
from pytest_pveha.acceptance.passed_trials import passed_trials
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.whose_turn import with_agenda
from pytest_pveha.clock import LiveClock
from pytest_pveha.errors import PvehaError
from pytest_pveha.faults.crash import DaemonKilled
from pytest_pveha.hooks.pinned_tests import PinnedTests
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.unsafe_plugins import ONE_BY_ONE
from pytest_pveha.inventory import InventoryFile, grants, parse_duration
from pytest_pveha.inventory.people import OPTIONAL_KINDS
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.site_facts.guest_systems import identities
from pytest_pveha.results.history import History, history, plain
from pytest_pveha.run import approval
from pytest_pveha.run.assignment import Plan, Staging
from pytest_pveha.run.folder import reports
from pytest_pveha.run.planning import watchdogs
from pytest_pveha.run.planning.estimate import seconds_of
from pytest_pveha.run.planning.pace import Pace, read_pace
from pytest_pveha.run.planning.planned_tests import to_prove
from pytest_pveha.run.planning.planner import only_plans
from pytest_pveha.run.planning.room import restores_without_room
from pytest_pveha.run.planning.targets import Targets, targets_asked
from pytest_pveha.run.planning.trials import ungranted_rows
from pytest_pveha.run.present import look
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.selection import acceptance, covering, one_node, preset, rest
from pytest_pveha.run.selection.granted import granted, grants_more_tests, proposal_grants_more_tests
from pytest_pveha.run.selection.hazards import restore_required, to_repeat
from pytest_pveha.run.selection.order import in_order, nights
from pytest_pveha.run.selection.random_tests import DrawRequest, step_of
from pytest_pveha.run.selection.rotation import (
    Suits,
    in_turn,
    is_due,
    of_each_tier,
    riskiest_first,
    with_typed,
    within_budget,
)
from pytest_pveha.run.selection.suite_files import every_test, installed_id, parametrised_again
from pytest_pveha.run.selection.suite_test import (
    NODE_OPTION,
    Pin,
    SuiteTest,
    add_missing_mark,
    needs_of,
    only_reads,
    suite_test,
    uses_our,
)
from pytest_pveha.run.selection.targets import ROLES, left_out, targets
from pytest_pveha.run.selection.waivers import deleted_tests, refusal, waiver_of, without_test
from pytest_pveha.run.update import renewal
from pytest_pveha.scenario.footprint import PARAMETRISED, Risk
from pytest_pveha.scenario.roles import place_of
from pytest_pveha.scenario.target_needs import backup, ha_guests
from pytest_pveha.terms import left_out as why
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.purposes import (
    ACCEPTANCE,
    NIGHT,
    OF_ACCEPTANCES,
    OF_UPDATES,
    QUICK,
    SCOPES,
    UPDATE,
    UPDATE_AND_ACCEPTANCE,
    Purpose,
)
from pytest_pveha.terms.pytest_ids import file_of, without_target
from pytest_pveha.terms.system import System
from pytest_pveha.terms.updates import STEPS, RecordNeeds

_Heading = Literal["not applicable", "waived", "unprovable", "covered", "not granted", "not selected", "not collected"]
"""Under which heading a plan lists a test that is left out."""

_MOST_LISTED = 5
"""If no test is left, a terminal names at most so many that can't run."""


def _time(text: str) -> float:
    """Return the seconds of ``--pveha-within``."""
    try:
        return parse_duration(text)
    except ValueError as error:
        raise pytest.UsageError(f"--pveha-within {text}: {error}") from None


def suite_tests(items: list[pytest.Item]) -> list[SuiteTest]:
    """Return the suite tests among these items."""
    return [test for item in items if (test := suite_test(item)) is not None]


def _mistakes(tests: list[SuiteTest]) -> Iterator[str]:
    """Yield what is wrong in the marks and the code of each test function, so that one attempt shows it all."""
    seen = set()
    for test in tests:
        name = without_target(test.id)
        if name in seen:
            continue
        seen.add(name)
        if test.wrong_mark:
            yield test.wrong_mark
        for typo in (*test.typos, *test.mistakes.likely):
            yield f"{name}: {typo}"


def mistakes_of_own_tests(tests: list[SuiteTest]) -> Iterator[str]:
    """Yield a sentence for each mistake in the code of the site's own test functions."""
    lines = []
    for test in tests:
        name = without_target(test.id)
        lines += [f"your test {name} will be refused: {typo}" for typo in test.typos]
        lines += [f"your test {name} may go wrong: {doubt}" for doubt in test.mistakes.likely]
    yield from dict.fromkeys(lines)


def _take_places(items: list[pytest.Item], old: list[SuiteTest], new: list[SuiteTest]) -> None:
    """Put the new tests, which may be fewer, into the places of the old ones. Other items stay where they are."""
    places = {test.item for test in old}
    new_tests = iter(new)
    arranged = []
    for item in items:
        if item not in places:
            arranged.append(item)
        elif (test := next(new_tests, None)) is not None:
            arranged.append(test.item)
    items[:] = arranged


def _has_only_first_role(tests: list[SuiteTest]) -> bool:
    """Return whether no test has another role than ``other-1``, which goes to the node that is most due."""
    return all(test.role in ("", "other-1") for test in tests)


class SelectedTests:
    """Parametrises and selects the suite tests. It reads the site only to choose targets and for ``--pveha-within``."""

    def __init__(self, config: pytest.Config, staged: PinnedTests | None, progress: Progress) -> None:
        self._config = config
        self._pinned = staged
        self._inventory = staged.inventory if staged else None
        self._progress = progress
        self.campaign = DrawRequest.asked_for(config)
        """How ``--pveha-campaign`` draws tests at random; None without this option."""
        self.steps: dict[str, int] = {}
        """Test of the campaign → its step."""
        self.not_all_collected = False
        """Whether a file of tests could not be collected."""
        self._not_drawn: set[str] = set()
        """The ids of the tests that the campaign can't draw, because the consent doesn't grant them."""
        self._asked: list[SuiteTest] = []
        """The selected tests, before they are distributed over nights and fitted to the site."""
        self._own_tests: set[str] = set()
        """The ids, without targets, of the tests that the site has written itself."""
        self._deselected: list[SuiteTest] = []
        self._wrongly_marked: dict[str, SuiteTest] = {}
        """Id → each unselected test whose mark has a mistake."""
        self._left_out: dict[_Heading, list[dict[str, Any]]] = defaultdict(list)
        """A heading such as “waived” → the plan's rows of the tests that are left out under it."""
        self._unsuited: dict[str, set[str]] = {}
        """A test's id without its target → the guests that were found to lack what it needs."""
        self._systems: dict[str, dict[str, System]] = {}
        """A restore test's id without its target → guest → its identity and system, once the site was asked."""
        self._every_target = False
        """Whether tests get the targets of the widest scope."""

    @property
    def scope(self) -> str:
        """Which targets the parametrised tests get."""
        scope: str | None = self._config.getoption("--pveha-scope")
        return scope or self._default_scope

    @property
    def _default_scope(self) -> str:
        if self.campaign is not None:  # it draws the targets, too
            return "all"
        if acceptance.is_chosen(self._config):
            return "covering"
        return "one-per-role" if self._inventory is not None and self._inventory.simulated else "covering"

    @property
    def _renews_in_update(self) -> bool:
        return self._inventory is not None and self._inventory.renewing

    @property
    def _only_lists(self) -> bool:
        return bool(self._config.option.collectonly) and not only_plans(self._config)

    @property
    def _may_connect(self) -> bool:
        return not self._only_lists and not self._config.getoption("--pveha-no-connect")

    # --- collecting --------------------------------------------------------------------------------------------

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        """Parametrise a test with the targets that the inventory names."""
        names = self._targets(metafunc, self._inventory) if self._inventory is not None else {}
        for fixture in PARAMETRISED:
            if uses_our(metafunc, fixture):
                metafunc.parametrize(fixture, names.get(fixture, []), indirect=True)

    def _targets(self, metafunc: pytest.Metafunc, inventory: InventoryFile) -> dict[str, list[str]]:
        """Return the ids that each parametrised fixture gets in that test."""
        function = metafunc.definition
        roles_marker = function.get_closest_marker("roles")
        takes_all_targets = self._every_target or only_reads(function) or function.path.match(STEPS)
        # ``_leave_out_surplus`` thins the nodes out later
        takes_widest_scope = takes_all_targets or self._takes_every_node(metafunc)
        scope = "all" if takes_widest_scope else self.scope
        targets_by_fixture = targets(inventory, scope, roles_marker.args if roles_marker else ROLES)
        if uses_our(metafunc, "guest"):
            if scope != "all":
                unsuited = self._unsuited.get(function.nodeid, set())
                targets_by_fixture["guest"] = self._guests(function, lambda sid: sid not in unsuited)
            targets_by_fixture["guest"] = [
                *self._test_guests(function, inventory, every=takes_widest_scope),
                *targets_by_fixture["guest"],
            ]
        if uses_our(metafunc, "node") and not takes_all_targets:
            targets_by_fixture["node"] = self._nodes(function, inventory) or targets_by_fixture["node"]
        return targets_by_fixture

    def _takes_every_node(self, metafunc: pytest.Metafunc) -> bool:
        """Return whether the test gets a role for each node, although the scope is smaller."""
        if metafunc.definition.name == covering.WATCHDOG and self._inventory is not None:
            return self.scope in ("covering", self._default_scope) and empties_nodes(self._inventory.production)
        return self.scope == "covering" and covering.EVENT in metafunc.fixturenames

    def _guests(self, function: pytest.Function, suits: Suits) -> list[str]:
        """Return the ids of the guests whose turn it is in that test, among the granted ones that ``suits`` accepts.

        A test gets one VM and one container of each tier, and the guests that the command line names. A restore test
        has rules of its own.
        """
        inventory, test = self._inventory, without_target(function.nodeid)
        assert inventory is not None
        typed = self._typed(function)
        history = History() if self._only_lists else self._history

        def is_allowed(sid: str) -> bool:
            return grants(inventory, target=sid) and suits(sid)

        guests = inventory.model.ha_guests
        if backup not in needs_of(function):
            return with_typed(guests, of_each_tier(in_turn(guests, test, history.agenda), is_allowed), typed)
        if self._config.getoption(preset.RESTORE_ALL):
            return [guest.id for guest in guests]
        systems = self._systems.get(test, {})
        # ``history.about`` drops the proofs of former guests that had the same VMIDs
        return self._to_restore(
            riskiest_first(guests, systems), test, history.about(identities(systems)), typed, is_allowed
        )

    def _to_restore(
        self, guests: Sequence[Guest], test: str, history: History, typed: str, is_allowed: Suits
    ) -> list[str]:
        """Return the ids of the guests that a restore test gets.

        The quick preset takes one. Otherwise the restore budget decides; without one, an acceptance takes every guest,
        and another run one of each tier. ``typed`` is the command line's words, which may name further guests.
        """
        assert self._pinned is not None
        inventory = self._pinned.inventory
        is_acceptance, has_typed = acceptance.is_chosen(self._config), bool(typed.strip())
        # an acceptance times each guest's boot, by its restart if that is permitted, and otherwise by its restore
        restarting = self._pinned.may_restart if is_acceptance and not has_typed else frozenset()
        # so these need no restore, unless the record lacks it, as after a rejection
        needless = {sid for sid in restarting if not is_due(sid, test, history.agenda)}
        # leave them out, as long as another guest remains to be restored
        if needless and any(guest.id not in restarting and is_allowed(guest.id) for guest in guests):
            guests = [guest for guest in guests if guest.id not in needless]
        guests_in_turn = in_turn(guests, test, history.agenda)
        waived = {guest.id for guest in guests if waiver_of(inventory, f"{test}[{guest.id}]")}
        if self._config.getoption("--pveha-preset") == QUICK and not has_typed:
            for guest in guests_in_turn:
                if guest.id not in waived and is_allowed(guest.id):
                    return [guest.id]

        # this is also reached if no guest suits the quick preset; the tests of those chosen below then say why
        if in_budget := self._in_restore_budget(guests_in_turn, waived, test, history, is_allowed):
            return with_typed(guests, in_budget, typed)

        one_per_tier = with_typed(guests, of_each_tier(guests_in_turn, is_allowed), typed)
        if not is_acceptance:
            return one_per_tier
        to_restore = [guest.id for guest in guests if guest.id not in needless or guest.id in one_per_tier]
        return list(filter(is_allowed, to_restore)) or one_per_tier

    def _in_restore_budget(
        self, queue: Sequence[Guest], waived: set[str], test: str, history: History, is_allowed: Suits
    ) -> set[str]:
        """Return the guests that fit into ``backup.restore.budget``, and the waived ones; none without a budget.

        ``queue`` has the guests in the order of their turns. A waived guest isn't restored, so it takes no time.
        """
        assert self._inventory is not None
        block = self._inventory.model.backup
        if block is None or block.restore is None or block.restore.budget is None:
            return set()
        sids = [guest.id for guest in queue if not block.tiers or guest.tier in block.tiers]
        earlier_seconds = {}
        for sid in sids:
            if seconds := history.seconds.get(f"{test}[{sid}]"):
                earlier_seconds[sid] = seconds
        unwaived = [sid for sid in sids if sid not in waived]
        chosen = within_budget(
            unwaived, block.restore.budget, earlier_seconds, lambda sid: self._pace.restores.get(sid, 0.0), is_allowed
        )
        # no guest suits, so the caller chooses as it would without a budget
        if unwaived and not chosen:
            return set()
        return chosen | waived.intersection(sids)

    def _test_guests(self, function: pytest.Function, inventory: InventoryFile, *, every: bool) -> list[str]:
        """Return the test guests that a destructive test gets. A restore gets none if the site has HA guests."""
        if only_reads(function) or (backup in needs_of(function) and inventory.model.ha_guests):
            return []
        # those in ``only_write`` only measure Ceph, on nodes that the consent doesn't name
        test_guests = [guest for guest in inventory.own if guest.id not in inventory.only_write]
        if every or self.scope == "all" or not test_guests:
            return [guest.id for guest in test_guests]
        queue = in_turn(test_guests, without_target(function.nodeid), self._history.agenda)
        return with_typed(test_guests, of_each_tier(queue, lambda sid: True), self._typed(function))

    def _typed(self, function: pytest.Function) -> str:
        """Return the words of the command line, or of a continued run, that may name guests for that test."""
        named = [*self._config.args]
        with suppress(pytest.UsageError):  # raised once, after the collection
            named += [name for name in self._left_by_earlier_run or () if function.originalname in name]
        return " ".join([self._config.option.keyword, *(str(word).partition("::")[2] for word in named)])

    def _nodes(self, function: pytest.Function, inventory: InventoryFile) -> list[str]:
        """Return the nodes for a destructive test's fixture ``node``; none if the scope's usual nodes apply.

        Only the site tells which nodes have what a test needs, so such a test gets all that the consent grants.
        """
        if only := self._config.getoption(NODE_OPTION):
            return [only] if only in inventory.model.nodes else []
        if self.scope == "all" or not any(need.of == "node" for need in needs_of(function)):
            return []
        return [name for name in inventory.model.nodes if grants(inventory, target=name)]

    def pytest_pycollect_makemodule(self, module_path: Path, parent: pytest.Collector) -> pytest.Module | None:
        """Give the tests of installed suites the same ids however they are asked for.

        Waivers, questions and the history of earlier runs name tests by their ids.
        """
        name = installed_id(module_path, self._config.rootpath)
        return None if name is None else pytest.Module.from_parent(parent, path=module_path, nodeid=name)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Note each file whose tests are unknown. If it failed, the run fails even if all other tests are accepted."""
        self.not_all_collected = self.not_all_collected or report.failed
        if not report.passed:
            reason = why.NOT_COLLECTED() if report.failed else why.FILE_SKIPPED()
            self._left_out["not collected"].append(why.row(report.nodeid, report.nodeid, reason))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> Generator[None, object, object]:
        """Mark the suite tests before ``-m`` and ``-k`` select. Then narrow, order and pin those that are left."""
        _ = self._left_by_earlier_run  # raises now if --pveha-continue names a wrong folder
        self._mark_and_filter(config, items)
        with pytest.MonkeyPatch.context() as patch:
            if acceptance.is_chosen(config) and config.option.markexpr == "destructive":  # it needs readiness tests too
                patch.setattr(config.option, "markexpr", "destructive or readiness")
                unneeded = {test.item for test in acceptance.asked_elsewhere(suite_tests(items))}
                items[:] = [item for item in items if item not in unneeded]
            result = yield
        if any(test.wrong_mark for test in suite_tests(items)):  # an error now, and not in the middle of a run
            raise pytest.UsageError(*_mistakes(suite_tests(items)))
        self._keep_node(items)
        self._take_suitable_guests(items)
        self._keep_preset(items)
        self._leave_out_unlisted(items)
        self._leave_out_not_granted(items)
        self._leave_out_unprovable(items)
        self._leave_out_site_resets(items)
        self._leave_out_surplus(items)
        self._keep_rest(items)
        self._leave_out_without_room(items)
        self._add_watchdog_tests(items)
        self._asked = suite_tests(items)
        if self.campaign is not None and self._inventory is not None:
            self._draw(items, self.campaign, self._inventory)
        elif self._inventory is not None:
            self._put_in_order(items)
        self._stage(items)
        for stranger in self._inventory.consent_guests.strangers if self._inventory is not None else ():
            self._progress.prose(f"warning: {stranger}.", "yellow")
        return result

    def _leave_out(self, items: list[pytest.Item], heading: _Heading, reasons: Mapping[SuiteTest, Finding]) -> None:
        self._left_out[heading] += [test.row(reason) for test, reason in reasons.items()]
        removed = {test.item for test in reasons}
        items[:] = [item for item in items if item not in removed]

    def _mark_and_filter(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        """Mark tests as destructive unless they only look, and remove those that do not apply or are waived."""
        tests = suite_tests(items)
        self._own_tests.update(without_target(test.id) for test in tests if acceptance.is_own(test))
        for test in tests:
            add_missing_mark(test)
        reasons = {test: excuse for test in tests if not test.wrong_mark and (excuse := test.excuse)}
        self._leave_out(items, "not applicable", reasons)
        self._leave_out(items, "waived", {test: test.waived for test in suite_tests(items) if test.waived})
        plans_or_runs = only_plans(config) or not config.option.collectonly
        if plans_or_runs and any(test.item.get_closest_marker("flaky") for test in tests):
            raise pytest.UsageError(f"{ONE_BY_ONE}; take away the mark flaky (it would break the site again)")

    def _keep_node(self, items: list[pytest.Item]) -> None:
        """Remove the destructive tests that aren't about the node of ``--pveha-node``."""
        if (name := self._config.getoption(NODE_OPTION)) and self._inventory is not None:
            tests = one_node.outside(suite_tests(items), name, list(self._inventory.model.nodes))
            self._leave_out(items, "not selected", dict.fromkeys(tests, why.OTHER_NODE(node=name)))

    def _take_suitable_guests(self, items: list[pytest.Item]) -> None:
        """Ask the site whether the chosen guests suit their tests, and replace the tests of those that don't."""
        by_function: dict[str, list[SuiteTest]] = {}
        for test in suite_tests(items):
            if not test.only_looks and "guest" in test.params and any(need.of == "guest" for need in test.needs):
                by_function.setdefault(without_target(test.id), []).append(test)
        inventory = self._inventory
        if inventory is None or self.scope == "all" or not self._may_connect:
            return
        with suppress(PvehaError), targets_asked(inventory, "guest") as site:  # the plan or the run says what is wrong
            for name, tests in by_function.items():
                self._replace_guests(items, name, tests, site)

    def _replace_guests(self, items: list[pytest.Item], name: str, tests: list[SuiteTest], site: Targets) -> None:
        """Choose the guests of the test function ``name`` again with the site's answers, and swap the changed tests."""
        assert self._inventory is not None
        function, needs = cast("pytest.Function", tests[0].item), tests[0].needs
        unsuited: set[str] = set()

        def suits(sid: str) -> bool:
            if not site.has(needs, sid):
                unsuited.add(sid)
            return sid not in unsuited

        chosen_before = self._guests(function, lambda sid: True)
        # if all guests are taken, none could replace another
        if len(chosen_before) == len(self._inventory.model.ha_guests) and not acceptance.is_chosen(self._config):
            return
        if backup in needs_of(function):
            self._systems[name] = site.systems()
        chosen_now = self._guests(function, suits)
        dropped, added = set(chosen_before) - set(chosen_now), set(chosen_now) - set(chosen_before)
        old_items = [test.item for test in tests if test.params["guest"] in dropped]
        if not old_items:
            return
        self._unsuited[name] = unsuited
        new_items = [test.item for test in suite_tests(parametrised_again(function)) if test.params["guest"] in added]
        self._mark_and_filter(self._config, new_items)
        place = items.index(old_items[0])
        items[place:] = new_items + [item for item in items[place:] if item not in old_items]

    def _keep_preset(self, items: list[pytest.Item]) -> None:
        """Remove the destructive tests that aren't part of the preset."""
        name = self._config.getoption("--pveha-preset")
        if name is None:
            return
        if name == ACCEPTANCE:
            tests = acceptance.outside(suite_tests(items))
            if self._renews_in_update:
                tests = [test for test in tests if not renewal.is_added(test)]
        else:
            tests = preset.outside(suite_tests(items), restore_all=self._config.getoption(preset.RESTORE_ALL))
        self._leave_out(items, "not selected", dict.fromkeys(tests, why.OUTSIDE_PRESET(preset=name)))

    def _leave_out_unlisted(self, items: list[pytest.Item]) -> None:
        """Remove the site's own tests that the approver of an acceptance hasn't seen."""
        consent = self._inventory.model.consent if self._inventory is not None else None
        if consent is None or consent.purpose not in OF_ACCEPTANCES or self._asks_for_consent:
            return
        for test in acceptance.with_own_faults(suite_tests(items)):
            name = acceptance.own_name(test)
            if name not in consent.own_tests:
                self._leave_out(items, "not granted", {test: why.OWN_TEST_NOT_GRANTED(test=name)})

    @property
    def _asks_for_consent(self) -> bool:
        return only_plans(self._config) and bool(self._config.getoption("--pveha-plan-consent"))

    def _leave_out_not_granted(self, items: list[pytest.Item]) -> None:
        """Remove the tests of optional kinds of fault that the site's consent lacks. The run is whole without them."""
        consent = self._inventory.model.consent if self._inventory is not None else None
        if consent is None:
            return
        ungranted_kinds = OPTIONAL_KINDS.difference(consent.faults)
        for test in suite_tests(items):
            if kinds := ungranted_kinds.intersection(test.footprint.families):
                self._leave_out(items, "not granted", {test: why.NOT_GRANTED(kind=min(kinds))})

    def _leave_out_site_resets(self, items: list[pytest.Item]) -> None:
        """Remove the tests that may reset the whole site, unless somebody asked for them. The run is whole without.

        To select nothing else is to ask for them.
        """
        breaking = [test for test in suite_tests(items) if test.declared is not None]
        resetting = [test for test in breaking if test.footprint.site_reset]
        if not self._takes_site_resets and len(resetting) < len(breaking):
            self._leave_out(items, "not granted", dict.fromkeys(resetting, why.RESET_NOT_GRANTED()))

    @property
    def _takes_site_resets(self) -> bool:
        """Whether the options or the consent ask for such tests. A new consent doesn't inherit that from an old one."""
        if only_plans(self._config):
            if self._config.getoption("--pveha-plan-site-reset"):
                return True
            if self._config.getoption("--pveha-plan-consent"):
                return False
        consent = self._inventory.model.consent if self._inventory is not None else None
        return consent is None or consent.site_reset

    def _leave_out_unprovable(self, items: list[pytest.Item]) -> None:
        """Remove the selected tests that the site can't pass for want of redundancy."""
        tests = [test for test in suite_tests(items) if test.unprovable is not None]
        self._leave_out(items, "unprovable", {test: why.UNPROVABLE(why=test.unprovable) for test in tests})

    def _leave_out_surplus(self, items: list[pytest.Item]) -> None:
        """Remove the tests that a small scope doesn't need, because others inject their faults."""
        # only the two smallest scopes leave tests out
        if self.scope not in SCOPES[:2] or self._inventory is None or self.campaign is not None:
            return
        tests = covering.repeated(suite_tests(items))
        # a run that empties nodes gives several roles to one node, so that production moves seldom
        roles_share_a_node = empties_nodes(self._inventory.production)
        if self.scope == "covering" and not roles_share_a_node and not acceptance.is_chosen(self._config):
            tests += covering.surplus(
                suite_tests(items), len(self._inventory.model.nodes), lambda: len(self._busy_nodes)
            )
        self._leave_out(items, "covered", dict.fromkeys(tests, why.COVERED()))

    def _leave_out_without_room(self, items: list[pytest.Item]) -> None:
        """Remove an acceptance's restores whose copies don't fit. Plan and record name the gaps that this leaves."""
        inventory = self._inventory
        if inventory is None or inventory.model.standby is not None or not acceptance.is_whole(self._config):
            return
        restores = [test for test in suite_tests(items) if test.footprint.risk is Risk.RESTORE and test.footprint.guest]
        if not restores or not self._may_connect:
            return
        test_guests = self._pinned.staging.guests if self._pinned else ()
        with suppress(PvehaError):  # the plan or the run says what is wrong
            without_room = restores_without_room(inventory, restores, test_guests)
            # if a restore is required and none fits, they all stay, so that they refuse the run
            if len(without_room) < len(restores) or not restore_required(inventory):
                self._leave_out(items, "not granted", without_room)

    @cached_property
    def _busy_nodes(self) -> set[str]:
        """The nodes that run HA guests; all, if the site can't be asked or if the run will add test guests."""
        assert self._inventory is not None
        nodes = self._inventory.model.nodes
        if self._may_connect and not self._inventory.own:
            with suppress(PvehaError), targets_asked(self._inventory, "node") as site:
                return {node for node in nodes if site.has([ha_guests], node)}
        return set(nodes)

    def _tries_watchdogs(self) -> bool:
        """Return whether to add watchdog tests: production relies on an untried one, and the consent allows it."""
        inventory, option = self._inventory, self._config.getoption
        # an emptied node has no production that relies on its watchdog
        if inventory is None or empties_nodes(inventory.production) or self._only_lists:
            return False
        if self.campaign is not None or option("--pveha-preset"):  # these choose their tests themselves
            return False
        is_new_consent = self._asks_for_consent
        if is_new_consent and not proposal_grants_more_tests(inventory, standing=bool(option("--pveha-plan-standing"))):
            return False
        if not is_new_consent and not grants_more_tests(inventory, DaemonKilled.family):
            return False
        tried = self._history.agenda.tried_watchdogs  # the nodes that their watchdog has reset in an earlier test
        # add them if no watchdog was ever tried, or a node with HA guests has an untried one and may be hit
        return not tried or any(is_new_consent or grants(inventory, target=node) for node in self._busy_nodes - tried)

    def _add_watchdog_tests(self, items: list[pytest.Item]) -> None:
        """Add the deselected watchdog tests that others rely on, unless the command line may exclude them by name."""
        excludes = self._config.option.deselect or re.search(r"\bnot\b", self._config.option.keyword)
        possible = [test for test in self._deselected if test.unprovable is None]
        added = watchdogs.to_come_first(suite_tests(items), possible)
        if added and not excludes and self._tries_watchdogs():
            items += [test.item for test in added]
            self._progress.line("a selected test relies on an untried watchdog, so the watchdog's test comes first")

    @cached_property
    def _left_by_earlier_run(self) -> set[str] | None:
        """The ids of the tests that the continued run has left; None if this run continues none."""
        run = self._config.getoption(rest.OPTION)
        if run is None or self._inventory is None:
            return None
        return rest.left_by(self._config.invocation_params.dir / run, self._inventory.name)

    def _keep_rest(self, items: list[pytest.Item]) -> None:
        """Deselect the tests that the continued run hasn't left."""
        if self._left_by_earlier_run is not None:
            self._config.hook.pytest_deselected(
                items=[item for item in items if item.nodeid not in self._left_by_earlier_run]
            )
            items[:] = [item for item in items if item.nodeid in self._left_by_earlier_run]

    def nodes_to_lose(self, tests: list[SuiteTest]) -> set[str]:
        """Return the nodes that these tests can take down without warning. In an acceptance, only power cuts count."""
        inventory = self._inventory
        assert inventory is not None
        losses = [test for test in tests if test.footprint.crashes_a_node and not test.pin.refused]
        if acceptance.is_whole(self._config):
            losses = [test for test in losses if covering.EVENT in test.fixtures]
        nodes = {test.pin.node or test.footprint.node for test in losses} - {""}
        roles = {test.role for test in losses if test.role and not test.pin.node}
        if not roles:
            return nodes
        # a role gets its node only later; count all granted nodes with HA guests if the roles can reach each
        busy = {node for node in self._busy_nodes if grants(inventory, target=node)}
        if acceptance.is_whole(self._config) or _has_only_first_role(tests) or len(roles) >= len(busy):
            return nodes | busy
        return nodes

    @property
    def tried_nodes(self) -> frozenset[str]:
        """The nodes that an acceptance's test guests can try, while another node is lost in their place."""
        return self._pinned.tried_nodes if self._pinned else frozenset()

    def keep_due(self, items: list[pytest.Item], ids: Collection[str], nodes: Collection[str]) -> None:
        """Keep only the tests in ``ids``, which are due, and restrict their roles to the due ``nodes``.

        If ``ids`` is empty, all tests stay, unless the run is an acceptance.
        """
        tests = suite_tests(items)
        if acceptance.is_whole(self._config):
            self._keep_only(items, [test.id for test in acceptance.only_due(tests, ids, nodes)])
        elif ids:
            self._keep_only(items, ids)
        elif _has_only_first_role(tests):  # the only role is other-1, which can go to any node that is due
            for test in tests:
                if test.role and test.footprint.hits_a_node and not test.pin.node:
                    test.due_nodes = frozenset(nodes)

    def _keep_only(self, items: list[pytest.Item], ids: Collection[str]) -> None:
        """Leave out all other suite tests, because they aren't due, and plan the moves of production again."""
        others = [test for test in suite_tests(items) if test.id not in ids]
        self._leave_out(items, "not selected", dict.fromkeys(others, why.NOT_DUE()))
        if self._pinned is not None:
            self._pinned.only_what_is_due = True
            self._pinned.reuses_boots = True  # a plan begins with the whole acceptance
        self._stage(items)

    def _put_in_order(self, items: list[pytest.Item]) -> None:
        """Sort the suite tests, the least risky first. With ``--pveha-within``, keep only those of the first night."""
        tests = suite_tests(items)
        if within := self._config.getoption("--pveha-within"):
            this_run = self._first_night(tests, within)
        else:
            this_run = in_order(tests, {} if self._only_lists else self._history.accepted)
        _take_places(items, tests, this_run)

    def _first_night(self, tests: list[SuiteTest], within: str) -> list[SuiteTest]:
        """Distribute the tests over runs of that length. Return the first run's, and record the others as left out."""
        fitting = self._fitting(self._able_to_run(tests), within)
        requires_restore = self._inventory is not None and restore_required(self._inventory)
        if repeated := to_repeat(fitting, self._history, requires_restore=requires_restore):
            self._progress.line(f"other tests rely on what {repeated[0].id} disproved, so this run repeats it")
        all_nights = nights(fitting, self._history.tried, self._longest, _time(within), repeated)
        for number, night in enumerate(all_nights[1:], start=2):
            self._left_out["not selected"] += [test.row(why.LATER(within=within, number=number)) for test in night]
        return all_nights[0] if all_nights else []

    def _able_to_run(self, tests: list[SuiteTest]) -> list[SuiteTest]:
        """Return the tests without those that no night can take, so that these use up none of its time.

        If the consent refuses all destructive tests, they stay, and the run says why it refuses them.
        """
        assert self._pinned is not None
        kept = self._arranged(in_order(tests, {}), one_run=False)
        refused = list(filter(self._pinned.refused_by_consent, kept))
        for test in tests:
            test.pin = Pin()  # each night chooses its own nodes
        if all(test.only_looks or test in refused for test in kept):
            return kept
        self._left_out["not selected"] += [test.row(why.IN_NO_NIGHT()) for test in refused]
        return [test for test in kept if test not in refused]

    def _stage(self, items: list[pytest.Item]) -> None:
        """Pin the tests to their nodes, and reorder ``items`` accordingly. An acceptance has its restores last."""
        tests = suite_tests(items)
        arranged = self._arranged(tests)
        if acceptance.is_chosen(self._config) and self._inventory is not None and self.campaign is None:
            # in an update, a restore before the first node would try the old software
            one_first = restore_required(self._inventory) and not self._inventory.updating
            arranged = acceptance.restores_last(arranged, self._longest, one_first=one_first)
        if self._pinned is not None:
            self._pinned.fit_trials(arranged, lambda: self._passed_trials)
        _take_places(items, tests, arranged)

    @cached_property
    def _passed_trials(self) -> dict[str, list[Trial]]:
        return passed_trials(self.status.evidence)

    def _arranged(self, tests: list[SuiteTest], *, one_run: bool = True) -> list[SuiteTest]:
        """Group the tests by the node that is emptied for them, and leave out those that can't spare production."""
        if self._pinned is None or not self._pinned.staging.guests:
            return tests
        earlier_runs = self._history
        with self._progress.busy("choosing the nodes, and planning the moves of production"):
            if self._pinned.inventory.updating:
                kept, left_out_tests = self._pinned.arrange_update(tests, earlier_runs, self._record_needs())
            else:
                kept, left_out_tests = self._pinned.arrange(
                    tests, earlier_runs, reorder=self.campaign is None, one_run=one_run
                )
        for test, reason in left_out_tests.items():
            applies = reason.verdict != why.NOT_APPLICABLE.verdict
            self._left_out["not granted" if applies else "not applicable"].append(test.row(reason))
        return kept

    def _record_needs(self) -> RecordNeeds:
        """Return what the record needs of this update. A standing consent and its signature cover any later one too."""
        inventory = self._inventory
        if inventory is None or not inventory.renewing:
            return RecordNeeds()
        needs, consent = record_needs(self.status), inventory.model.consent
        stays_standing = consent is not None and consent.purpose in OF_UPDATES and consent.window is not None
        is_standing = stays_standing or self._config.getoption("--pveha-plan-standing")
        is_for_approval = self._asks_for_consent or (only_plans(self._config) and approval.needed(inventory))
        if is_standing and is_for_approval:
            return needs.at_worst(guest.id for guest in inventory.model.ha_guests)
        return needs

    @property
    def unstaged(self) -> str:
        """Why there can be no test guests, or production can't be planned for; empty if nothing is wrong."""
        return self._pinned.trouble if self._pinned else ""

    def _fitting(self, tests: list[SuiteTest], within: str) -> list[SuiteTest]:
        """Return the tests that fit into a run of that length. Record and announce the others as left out."""
        limit = _time(within)
        durations = {test: self._longest(test) for test in tests}
        too_long = {test: seconds for test, seconds in durations.items() if seconds > limit}
        for test, seconds in too_long.items():
            self._left_out["not selected"].append(test.row(why.TOO_LONG(takes=seconds, within=within)))
        if too_long:
            self._progress.line(
                f"tests that may take longer than {within} are left out of every run: {len(too_long)}; "
                f'--pveha-within "{ceil(max(too_long.values()) / 60)} min" would include them'
            )
        return [test for test in tests if test not in too_long]

    def _longest(self, test: SuiteTest) -> float:
        return longest(seconds_of(test, self._history.seconds, self._pace))

    @cached_property
    def _pace(self) -> Pace:
        """How long boots and migrations take on the site, if it may be asked."""
        assert self._inventory is not None
        if self._may_connect:
            with suppress(PvehaError), visited(self._inventory) as site:  # the plan or the run says what is wrong
                return read_pace(site)
        return Pace()

    @cached_property
    def status(self) -> Status:
        """The state of the site's acceptance before this run. Whatever chooses tests or targets reads this one."""
        assert self._inventory is not None
        _ = self._earlier_runs  # the first reading may take long, and shows its progress
        present = None
        if self._needs_a_look:
            with self._progress.busy("reading the cluster, to see what is due"):
                present = look(self._inventory)
        return read_status(reports(self._config), self._inventory, present, LiveClock().utc())

    @property
    def _needs_a_look(self) -> bool:
        """Whether the acceptance's status needs the cluster's present state, and not only the stored runs.

        It does for the plan of a whole acceptance, for ``--pveha-if-due`` and ``--pveha-continue``, for an update
        that renews the record, and for the readiness test that checks whether earlier faults were repeated in time. The
        stored runs suffice to choose whose turn it is.
        """
        assert self._inventory is not None
        option = self._config.option
        if not self._may_connect:
            return False
        if self._config.getoption(rest.OPTION) or self._renews_in_update:
            return True
        if only_plans(self._config):
            return acceptance.is_whole(self._config)
        may_check_repetition = self._inventory.model.organisation is not None and option.markexpr != "destructive"
        return option.pveha_if_due or (may_check_repetition and any(run.targets for run in self._earlier_runs.entries))

    @cached_property
    def _history(self) -> History:
        """What earlier runs of the site proved, and what should run next."""
        return with_agenda(self._earlier_runs, self.status)

    @cached_property
    def _earlier_runs(self) -> History:
        """The history of the site's earlier runs. Reading it may take long, so it shows its progress."""
        assert self._inventory is not None
        model = self._inventory.model
        earlier = history(
            reports(self._config),
            model.site.name,
            model.cluster.name,
            simulated=self._inventory.simulated,
            tell=lambda done, of: self._progress.count("reading earlier runs", done, of),
        )
        self._progress.clear()
        return earlier

    def _draw(self, items: list[pytest.Item], campaign: DrawRequest, inventory: InventoryFile) -> None:
        """Replace the destructive tests by those that the campaign draws from them."""
        breaking = [test for test in suite_tests(items) if test.declared is not None]
        self._not_drawn = {test.id for test in breaking if not granted(test, inventory)}
        candidates = [test.item for test in breaking if test.id not in self._not_drawn]
        drawn = [(step, step_of(item, step)) for step, item in campaign.of(candidates)]
        self.steps = {item.nodeid: step for step, item in drawn}
        replaced = {test.item for test in breaking}
        items[:] = [item for item in items if item not in replaced] + [item for _, item in drawn]

    def pytest_deselected(self, items: list[pytest.Item]) -> None:
        """Note the suite tests that the command line leaves out."""
        self._deselected += self._readable(suite_tests(items))

    def _readable(self, unselected: list[SuiteTest]) -> list[SuiteTest]:
        """Return the tests without those whose marks are wrong. These refuse no run, but it reports them as lacking."""
        self._wrongly_marked.update((test.id, test) for test in unselected if test.wrong_mark)
        return [test for test in unselected if not test.wrong_mark]

    # --- what was selected -------------------------------------------------------------------------------------

    def refuse_unasked(self, tests: list[SuiteTest]) -> None:
        """Refuse destructive tests on a real site unless somebody typed ``-m`` with this word.

        A setting in a file or an omitted option is not enough.

        Raises:
            pytest.UsageError: destructive tests are selected, and nobody asked for them.
        """
        assert self._inventory is not None
        words = [str(word) for word in self._config.invocation_params.args]
        mark_expressions = [following for word, following in pairwise([*words, ""]) if word == "-m"]
        mark_expressions += [word.removeprefix("-m") for word in words if word.startswith("-m")]
        if self._inventory.simulated or any("destructive" in expression for expression in mark_expressions):
            return
        if any(not test.only_looks for test in tests):
            raise pytest.UsageError(
                f"{self._inventory.path}: this is a real cluster, and tests that break things are selected without "
                f"being asked for; nothing was touched. Type -m destructive to break things, or -m readiness "
                "only to read"
            )

    @property
    def lacks_redundancy(self) -> bool:
        """Whether selected tests are not proven for that reason. They get a verdict even if no other test is left."""
        return bool(self._left_out["unprovable"])

    def own_tests_left_out(self, selected: list[SuiteTest]) -> Iterator[str]:
        """Yield a sentence for each of the site's own tests that won't run, although no option has deselected it."""
        missing = self._own_tests - {without_target(test.id) for test in selected}
        for rows in self._left_out.values():
            for row in rows:
                name = without_target(row["id"])
                if name in missing:
                    missing.remove(name)
                    yield f"your test {name} is left out: {row['reason']}"

    def explain_empty(self, progress: Progress) -> None:
        """Print why no test is left to run: a run that ends with pytest's exit code 5 has no report."""
        if self._pinned is not None and self._pinned.staging.update:
            for line in self._pinned.staging.update:
                progress.prose(line)
            return
        headings: tuple[_Heading, ...] = ("not applicable", "waived", "not granted")
        rows_by_reason: dict[str, list[dict[str, Any]]] = {heading: self._left_out[heading] for heading in headings}
        lines = []
        for word, rows in rows_by_reason.items():
            lines += [f"{word}: {row['id']}: {row['reason']}" for row in rows if self._may_be_meant(row["id"])]
        if progress.width and len(lines) > _MOST_LISTED and not progress.verbose:
            lines = [f"Add -v to see why {len(lines)} tests can't run on this cluster."]
        if self._left_by_earlier_run is not None and not self._left_by_earlier_run:
            lines = ["The earlier run has no test to repeat."]
        for line in lines:
            progress.prose(line)
        counts = {word: len(rows) for word, rows in rows_by_reason.items()}
        counts["left out"] = len(self._deselected)
        if reasons := ", ".join(f"{count} {word}" for word, count in counts.items() if count):
            progress.prose(f"no test is left to run ({reasons}): nothing was broken, and nothing is proven")

    def _may_be_meant(self, test_id: str) -> bool:
        """Return whether ``-k`` may have selected the test, if it applied to the site."""
        words = set(re.findall(r"[^\s()]+", self._config.option.keyword.lower())) - {"and", "or"}
        return not words or "not" in words or any(word in test_id.lower() for word in words)

    def plan(self, session: pytest.Session, selected: list[SuiteTest]) -> Plan:
        """Return what this run is asked to do, and which tests it leaves out for which reason.

        A row is a dict with a test's id, and the reason if it is left out. ``_left_out`` has those that our own
        selection has made, by heading. The other tests that apply and aren't selected (``omitted``) get theirs here.
        """
        assert self._inventory is not None
        destructive = any(not test.only_looks for test in selected)
        left_out_rows = self._left_out
        selected_ids = {plain(test.id) for test in selected}
        ids_with_a_row = selected_ids | {row["id"] for row in chain(*left_out_rows.values())}
        all_tests = self._readable(suite_tests(list(every_test(session))))
        tests_by_id = {test.id: test for test in [*self._deselected, *all_tests]}
        self._refuse_waivers(session, self._inventory, {*selected_ids, *tests_by_id, *self._wrongly_marked})
        omitted = [
            test for test in tests_by_id.values() if test.id not in ids_with_a_row and test.not_applicable is None
        ]
        # the gate asks what the readiness tests ask, so a destructive run may do without them
        makes_run_partial = [test for test in omitted if not test.only_looks or test.is_unmarked or not destructive]
        not_selected = [test.row(self._why_omitted(test)) for test in makes_run_partial]
        not_selected += [test.row(why.DESELECTED()) for test in self._wrongly_marked.values()]
        not_selected += left_out_rows["not collected"] + left_out_rows["not selected"]
        not_selected += self._targets_left_out(selected, self._inventory)
        ids_with_a_row |= {row["id"] for row in not_selected}
        left_to_the_gate = [test.row(why.ONLY_LOOKS()) for test in omitted if test.id not in ids_with_a_row]
        tests_with_selected = tests_by_id | {test.id: test for test in selected}
        campaign_steps = [(step, name) for name, step in self.steps.items()]
        staging = self._pinned.staging if self._pinned and destructive else Staging()
        return Plan(
            scope=self.scope,
            selected=[test.row() for test in selected],
            not_selected=not_selected,
            not_applicable=left_out_rows["not applicable"],
            waived=left_out_rows["waived"],
            unprovable=left_out_rows["unprovable"],
            not_asked=[*left_to_the_gate, *left_out_rows["covered"]],
            not_granted=[*left_out_rows["not granted"], *ungranted_rows(staging)],
            wanted=to_prove(self._wanted(tests_with_selected.values()), self._inventory),
            history=self._history,
            destructive=destructive,
            draw=None if self.campaign is None else self.campaign.to_json(campaign_steps),
            staging=staging,
            purpose=self._purpose(all_tests, self._inventory),
        )

    def _targets_left_out(self, selected: list[SuiteTest], inventory: InventoryFile) -> Iterator[dict[str, Any]]:
        """Yield a row for each target that the usual scope has and this one lacks, or that the consent keeps out."""
        # SCOPES goes from the narrowest to the widest
        if SCOPES.index(self.scope) < SCOPES.index(self._default_scope):
            for target in left_out(inventory, self.scope):
                yield why.row(f"scope: {target}", target, why.OUTSIDE_SCOPE(scope=self.scope))
        if any(place_of(test.role) for test in selected):  # roles such as other-2, which any node could play
            for name in inventory.model.nodes:
                if not grants(inventory, target=name):
                    yield why.row(f"consent: node {name}", f"node {name}", why.NODE_NOT_GRANTED(node=name))

    def _wanted(self, tests: Iterable[SuiteTest]) -> list[SuiteTest]:
        """Return the tests that apply to the site, without those that were left out as not granted."""
        not_granted = {row["id"] for row in self._left_out["not granted"]}
        return [test for test in tests if test.id not in not_granted and test.not_applicable is None]

    def _purpose(self, all_tests: list[SuiteTest], inventory: InventoryFile) -> Purpose:
        """Return what the run is for, which the consent's ``purpose`` must allow.

        It is an update, or else a preset that includes all selected tests. NIGHT stands for any other selection.
        """
        if inventory.updating:
            return UPDATE_AND_ACCEPTANCE if self._renews_in_update else UPDATE
        if self.campaign is not None:  # it may draw a test again and again
            return NIGHT
        tests = {test.id: test for test in [*all_tests, *self._deselected, *self._asked]}.values()
        applying = [test for test in tests if test.not_applicable is None and test.waived is None]
        if node := self._config.getoption(NODE_OPTION):
            elsewhere = set(one_node.outside(applying, node, list(inventory.model.nodes)))
            applying = [test for test in applying if test not in elsewhere]
        has_small_scope = self.scope in SCOPES[:2]  # one-per-role or covering
        fits_acceptance = has_small_scope and acceptance.covers(self._asked, applying)
        if fits_acceptance and acceptance.is_chosen(self._config):
            return ACCEPTANCE
        if preset.covers(self._asked, applying):
            return QUICK
        if fits_acceptance and acceptance.has_consent(inventory) and not self._asks_for_consent:
            return ACCEPTANCE
        return NIGHT

    def _refuse_waivers(self, session: pytest.Session, inventory: InventoryFile, known: Set[str]) -> None:
        """Refuse active waivers that name no test: the test that they were meant for would break the site.

        Args:
            known: the ids of the tests of the suites, with the targets of this scope.

        Raises:
            pytest.UsageError: there is such a waiver.
        """
        if not without_test(inventory, known):
            return
        files = [file_of(waiver.test) for waiver in inventory.model.waivers]
        self._every_target = True  # before refusing, collect the waivers' files too, and with every target
        try:
            more = every_test(session, [session.config.rootpath / file for file in files])
            known = known | {test.id for test in suite_tests(list(more))}
        finally:
            self._every_target = False
        unreadable = {row["id"] for row in self._left_out["not collected"]}
        for index in without_test(inventory, known | deleted_tests(self._history, known)):
            if files[index] not in unreadable:
                raise pytest.UsageError(str(refusal(inventory, index, known)))

    def _why_omitted(self, test: SuiteTest) -> Finding:
        if self.campaign is not None:
            return why.NOT_DRAWN("", "the consent doesn't grant it" if test.id in self._not_drawn else "")
        if self._left_by_earlier_run is not None and test.id not in self._left_by_earlier_run:
            return why.NOT_CONTINUED()
        return why.DESELECTED()

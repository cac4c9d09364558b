"""Translate between pytest's collection and the choice of tests, which ``run/selection/rules.py`` makes."""

from collections import defaultdict
from collections.abc import Collection, Generator, Iterator, Sequence, Set
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import cast

import pytest

from pytest_pveha.base.errors import PvehaError
from pytest_pveha.hooks.head_start import IN_DEMO
from pytest_pveha.hooks.pinned_tests import PinnedTests
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.schedule import Schedule
from pytest_pveha.hooks.selection_notices import all_mistakes, files_left_out, own_tests_left_out, why_no_test_is_left
from pytest_pveha.hooks.site_look import SiteLook
from pytest_pveha.hooks.unsafe_plugins import ONE_BY_ONE
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.planning.selection_to_assignment import Collected, assignment_of
from pytest_pveha.run.planning.targets import Targets, targets_asked
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.consented_tests import granted
from pytest_pveha.run.selection.due import due_tests
from pytest_pveha.run.selection.parameters import SeenGuests, guests_in_turn, parameters
from pytest_pveha.run.selection.preset import Preset, Restores
from pytest_pveha.run.selection.random_tests import DrawRequest, step_of
from pytest_pveha.run.selection.result import LeftOut, Selection
from pytest_pveha.run.selection.rules import of_other_nodes, select, without_excused
from pytest_pveha.run.selection.selection_inputs import Given, Request
from pytest_pveha.run.selection.suite_files import every_test, installed_id, parametrised_again, unsearched_files
from pytest_pveha.run.selection.suite_test import SuiteTest, add_missing_mark, suite_test, uses_our
from pytest_pveha.run.selection.waivers import deleted_tests, refusal, without_test
from pytest_pveha.scenario.footprint import PARAMETRISED
from pytest_pveha.scenario.target_needs import backup
from pytest_pveha.terms import left_out as why
from pytest_pveha.terms.pytest_ids import file_of, plain, without_target


def suite_tests(items: Sequence[pytest.Item]) -> list[SuiteTest]:
    """Return the suite tests among these items."""
    return [test for item in items if (test := suite_test(item)) is not None]


def _put(items: list[pytest.Item], tests: Sequence[SuiteTest]) -> None:
    """Make these the suite tests in pytest's list, in their order. The items of other projects keep their places."""
    wanted = {test.item for test in tests}
    in_order = (test.item for test in tests)
    staying = [item for item in items if item in wanted or suite_test(item) is None]
    items[:] = [next(in_order) if item in wanted else item for item in staying]
    items += in_order


class SelectedTests:
    """Parametrises the suite tests, and gives pytest those that are selected."""

    def __init__(self, config: pytest.Config, pinned: PinnedTests | None, progress: Progress) -> None:
        """``pinned`` is None without an inventory. There are no suite tests then."""
        self._config = config
        self._pinned = pinned
        self._progress = progress
        self.campaign = DrawRequest.asked_for(config)
        """How ``--pveha-campaign`` draws tests at random; None without this option."""
        self.steps: dict[str, int] = {}
        """Test of the campaign → its step."""
        self.not_all_collected = False
        """Whether a file of tests could not be collected."""
        self._selection = Selection()
        self._asked: Sequence[SuiteTest] = ()
        """The selected tests, before they are drawn, distributed over nights, or fitted to the site."""
        self._own_tests: set[str] = set()
        """The ids, without targets, of the tests that the site has written itself."""
        self._seen: dict[str, SeenGuests] = defaultdict(SeenGuests)
        """A test's id without its target → what the site has told about its guests."""
        self._every_target = False
        """Whether tests get the targets of the widest scope."""

    @cached_property
    def _request(self) -> Request:
        assert self._pinned is not None
        return Request.of(self._config, self._pinned.inventory.name)

    @cached_property
    def look(self) -> SiteLook:
        assert self._pinned is not None
        return SiteLook(self._config, self._request, self._pinned, self._progress)

    @cached_property
    def given(self) -> Given:
        assert self._pinned is not None
        return Given(self._request, self._pinned.inventory, self.look, self._pinned.may_restart)

    @cached_property
    def _schedule(self) -> Schedule:
        assert self._pinned is not None
        return Schedule(self.given, self.look, self._pinned, self._progress)

    # --- collecting --------------------------------------------------------------------------------------------

    def pytest_collection(self) -> None:
        """Read the command line, once other plugins can't change it any more. A mistake in it ends the session."""
        if self._pinned is not None:
            _ = self._request

    def pytest_pycollect_makemodule(self, module_path: Path, parent: pytest.Collector) -> pytest.Module | None:
        """Give the tests of installed suites the same ids however they are asked for.

        Waivers, questions and the history of earlier runs name tests by their ids.
        """
        name = installed_id(module_path, self._config.rootpath)
        return None if name is None else pytest.Module.from_parent(parent, path=module_path, nodeid=name)

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        """Parametrise a test with its targets."""
        names = {}
        if self._pinned is not None:
            names = parameters(metafunc, self.given, self._seen[metafunc.definition.nodeid], every=self._every_target)
        for fixture in PARAMETRISED:
            if uses_our(metafunc, fixture):
                metafunc.parametrize(fixture, names.get(fixture, []), indirect=True)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Note each file whose tests are unknown. If it failed, the run fails even if all other tests are accepted."""
        self.not_all_collected = self.not_all_collected or report.failed
        if not report.passed:
            row = why.row(report.nodeid, report.nodeid, why.NOT_COLLECTED() if report.failed else why.FILE_SKIPPED())
            left_out = (*self._selection.left_out, LeftOut("not collected", row))
            self._selection = replace(self._selection, left_out=left_out)

    def pytest_deselected(self, items: Sequence[pytest.Item]) -> None:
        """Note the suite tests that the command line leaves out."""
        deselected = dict.fromkeys([*self._selection.deselected, *suite_tests(items)])
        self._selection = replace(self._selection, deselected=tuple(deselected))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> Generator[None, object, object]:
        """Mark the suite tests before ``-m`` and ``-k`` select. Then choose among those that are left."""
        tests = suite_tests(items)  # raises if they lack an inventory
        if self._pinned is None:
            return (yield)
        tests = self._marked(tests)
        with pytest.MonkeyPatch.context() as patch:
            if config.option.markexpr == "destructive" and (is_needed := self.preset.needs_readiness_test):
                patch.setattr(config.option, "markexpr", "destructive or readiness")
                tests = [test for test in tests if not test.only_looks or is_needed(test)]
            _put(items, tests)
            result = yield
        if any(test.wrong_mark for test in suite_tests(items)):  # an error now, and not in the middle of a run
            raise pytest.UsageError(*all_mistakes(suite_tests(items)))
        self._take_suitable_guests(items)
        self._select(items)
        for note in self._selection.notes:
            self._progress.line(note)
        for stranger in self._pinned.inventory.consent_guests.strangers:
            self._progress.prose(f"warning: {stranger}.", "yellow")
        return result

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Warn if ``--lf`` finds no failure among the tests, because pytest then runs all destructive ones."""
        cache = session.config.pluginmanager.get_plugin("lfplugin")
        if cache is None or not session.config.getoption("lf") or cache._previously_failed_count:
            return
        if count := sum(not test.only_looks for test in suite_tests(session.items)):
            # pytest ignores --lfnf as long as it remembers any failure
            advice = "name the tests with -k" if cache.lastfailed else "add --lfnf none"
            self._progress.line(
                f"warning: --lf knows no failure among these tests, so it selects ALL destructive ones ({count}). "
                f"If you don't want that, press Ctrl-C and {advice}",
                yellow=True,
                bold=True,
            )

    def _marked(self, tests: list[SuiteTest]) -> list[SuiteTest]:
        """Give each test the mark by which ``-m`` selects it. Return those that apply and aren't waived."""
        self._own_tests.update(without_target(test.id) for test in tests if acceptance.is_own(test))
        for test in tests:
            add_missing_mark(test)
        if not self._request.only_lists and any(test.item.get_closest_marker("flaky") for test in tests):
            raise pytest.UsageError(f"{ONE_BY_ONE}; take away the mark flaky (it would break the cluster again)")
        self._selection = without_excused(self._selection.with_tests(tests))
        return list(self._selection.tests)

    def _select(self, items: list[pytest.Item]) -> None:
        """Replace the suite tests in pytest's list by those that run."""
        self._selection = select(self._selection.with_tests(suite_tests(items)), self.given)
        self._asked = self._selection.tests
        if (rest := self._request.continued) is not None:  # this also goes for the items of other projects
            accounted_for = rest | {row["id"] for _, row in self._selection.left_out}
            self._config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in accounted_for])
            items[:] = [item for item in items if item.nodeid in rest]
        if self.campaign is None:
            ordered = self._schedule.ordered(self._selection)
        else:
            ordered = self._selection.with_tests(self._drawn(self.campaign))
        self._selection = self._schedule.staged(ordered)
        _put(items, self._selection.tests)

    def _drawn(self, campaign: DrawRequest) -> list[SuiteTest]:
        """Return the asked tests that only read, and a new item for each step that the campaign draws."""
        breaking = [test for test in self._asked if test.declared is not None]
        candidates = [test.item for test in breaking if granted(test, self.given.inventory)]
        drawn = {step_of(item, step): step for step, item in campaign.of(candidates)}
        self.steps = {item.nodeid: step for item, step in drawn.items()}
        return [test for test in self._asked if test.declared is None] + suite_tests(list(drawn))

    def _take_suitable_guests(self, items: list[pytest.Item]) -> None:
        """Ask the site whether the guests of the selected tests suit them, and parametrise those tests again if not.

        That waits until ``-k`` and ``-m`` have selected, so that the site is asked only for tests that run.
        """
        if self.given.scope == "all" or not self.look.may_connect:
            return
        elsewhere = of_other_nodes(suite_tests(items), self.given)
        by_function = defaultdict(list)
        for test in suite_tests(items):
            needs_something = "guest" in test.params and any(need.of == "guest" for need in test.needs)
            if needs_something and not test.only_looks and test not in elsewhere:
                by_function[without_target(test.id)].append(test)
        # the plan or the run says what is wrong with a site that can't be read
        with suppress(PvehaError), targets_asked(self.given.inventory, "guest") as site:
            for name, tests in by_function.items():
                self._replace_guests(items, name, tests, site)

    def _replace_guests(self, items: list[pytest.Item], name: str, tests: list[SuiteTest], site: Targets) -> None:
        """Choose the guests of the test function ``name`` again with the site's answers, and swap the changed tests."""
        function = cast("pytest.Function", tests[0].item)
        needs = tests[0].needs
        given = self.given
        unsuited: set[str] = set()

        def suits(sid: str) -> bool:
            if not site.has(needs, sid):
                unsuited.add(sid)
            return sid not in unsuited

        before = set(guests_in_turn(function, given, lambda sid: True, {}))
        none_could_replace = len(before) == len(given.inventory.model.ha_guests)
        if none_could_replace and self.preset.restores is not Restores.EVERY_GUEST:
            return
        systems = site.systems() if backup in needs else {}
        now = set(guests_in_turn(function, given, suits, systems))
        old_items = [test.item for test in tests if test.params["guest"] in before - now]
        self._seen[name] = SeenGuests(unsuited if old_items else frozenset(), systems)
        if not old_items:
            return
        added = [test for test in suite_tests(parametrised_again(function)) if test.params["guest"] in now - before]
        place = items.index(old_items[0])
        later_items = [item for item in items[place:] if item not in old_items]
        items[place:] = [test.item for test in self._marked(added)] + later_items

    def keep_due(self, items: list[pytest.Item], ids: Collection[str], nodes: Collection[str]) -> None:
        """Keep only the tests that the record needs, if the tests ``ids`` and these nodes are due."""
        tests = suite_tests(items)
        due = due_tests(tests, ids, nodes, self.given)
        if due is not None:
            self._selection = self._schedule.narrowed(self._selection.with_tests(tests), due)
            _put(items, self._selection.tests)

    # --- what was selected -------------------------------------------------------------------------------------

    @property
    def preset(self) -> Preset:
        return self._request.preset

    @property
    def tried_nodes(self) -> frozenset[str]:
        """The nodes that an acceptance's test guests can try, while another node is lost in their place."""
        return self._pinned.tried_nodes if self._pinned else frozenset()

    @property
    def unstaged(self) -> str:
        """Why there can be no test guests, or production can't be planned for; empty if nothing is wrong."""
        return self._pinned.trouble if self._pinned else ""

    @property
    def lacks_redundancy(self) -> bool:
        """Whether selected tests are not proven for that reason. They get a verdict even if no other test is left."""
        return bool(self._selection.rows("unprovable"))

    def refuse_unasked(self, tests: list[SuiteTest]) -> None:
        """Raise pytest.UsageError for destructive tests on a real site, unless somebody typed ``-m`` with this word.

        A setting in a file or an omitted option is not enough.
        """
        inventory = self.given.inventory
        words = [str(word) for word in self._config.invocation_params.args]
        mark_expressions = [following for word, following in pairwise([*words, ""]) if word == "-m"]
        mark_expressions += [word.removeprefix("-m") for word in words if word.startswith("-m")]
        if inventory.simulated or any("destructive" in expression for expression in mark_expressions):
            return
        if any(not test.only_looks for test in tests):
            raise pytest.UsageError(
                f"{inventory.path}: this is a real cluster, and tests that break things are selected without "
                f"being asked for; nothing was touched. Type -m destructive to break things, or -m readiness "
                "only to read"
            )

    def own_tests_left_out(self, selected: list[SuiteTest]) -> Iterator[str]:
        yield from own_tests_left_out(self._own_tests, self._selection.with_tests(selected))
        if IN_DEMO not in self._config.stash:  # the demo runs only the suites
            files = unsearched_files(self._config, self.given.inventory.path)
            yield from files_left_out(files, self._config.invocation_params.dir.resolve())

    def explain_empty(self, progress: Progress) -> None:
        """Print why no test is left to run."""
        if self._pinned is None:
            return
        is_brief = bool(progress.width) and not progress.verbose
        nodes = self.given.inventory.model.nodes
        reasons = why_no_test_is_left(self._selection, self._request, nodes, is_brief=is_brief)
        for line in self._pinned.staging.update or reasons:
            progress.prose(line)

    def plan(self, session: pytest.Session, selected: list[SuiteTest]) -> Plan:
        """Return what this run is asked to do, and which tests it leaves out for which reason."""
        assert self._pinned is not None
        every = suite_tests(list(every_test(session)))
        known = {plain(test.id) for test in selected} | {test.id for test in (*every, *self._selection.deselected)}
        self._refuse_waivers(session, known)
        collected = Collected(every, self._asked, self.steps)
        return assignment_of(self._selection.with_tests(selected), collected, self.given, self._pinned.staging)

    def _refuse_waivers(self, session: pytest.Session, known: Set[str]) -> None:
        """Raise pytest.UsageError for an active waiver that names no test: the one that it meant would break the site.

        Args:
            known: the ids of the tests of the suites, with the targets of this scope.
        """
        inventory = self.given.inventory
        if not without_test(inventory, known):
            return
        files = [file_of(waiver.test) for waiver in inventory.model.waivers]
        self._every_target = True  # before refusing, collect the waivers' files too, and with every target
        try:
            more = every_test(session, [session.config.rootpath / file for file in files])
            known = known | {test.id for test in suite_tests(list(more))}
        finally:
            self._every_target = False
        unreadable = {row["id"] for row in self._selection.rows("not collected")}
        for index in without_test(inventory, known | deleted_tests(self.look.history, known)):
            if files[index] not in unreadable:
                raise pytest.UsageError(str(refusal(inventory, index, known)))

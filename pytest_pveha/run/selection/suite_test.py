"""A test of the suites as its marks and fixtures describe it: interpreted once, and kept on the pytest item."""

import inspect
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.process import ServiceRestarted, ServiceStopped
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.selection.needs import (
    not_applicable,
    of_target,
    ruled_out,
    unprovable,
    within_reach,
    without_means,
)
from pytest_pveha.run.selection.site_needs import NoBlock
from pytest_pveha.run.selection.stopped_units import names_vital_unit, restarts_only_other_units
from pytest_pveha.run.selection.suite_files import is_built_in
from pytest_pveha.run.selection.targets import ROLE
from pytest_pveha.run.selection.waivers import waiver_of
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import Footprint, footprint_of
from pytest_pveha.scenario.mistakes.named_guests import NamedGuests
from pytest_pveha.scenario.mistakes.typos import Mistakes, mistakes_in
from pytest_pveha.scenario.played_events import EVENT_ATTRIBUTE, Event
from pytest_pveha.scenario.roles import LED, is_single, place_of
from pytest_pveha.scenario.target_needs import Need
from pytest_pveha.terms import left_out, scenarios
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.similar_names import closest

FIXTURES = "pytest_pveha.hooks.fixtures"
"""The module of our fixtures. A test that uses one of these fixtures is a suite test."""

INVENTORY = pytest.StashKey[InventoryFile]()
"""On pytest's config: the inventory of this session."""

NODE_OPTION = "--pveha-node"

_OF_FAULTS = frozenset({"faults", "victim", "minority", "room", "standby_drill", "copy_of", "operator"})
"""The fixtures that only a test with a fault needs."""

_COMMON_FIXTURES = (*_OF_FAULTS, "run", "cluster", "node", "nodes", "guest", "guests", "residents", "objectives")

_STEP = re.compile(r"step-\d+(?=\]$)")

_KEPT = pytest.StashKey["SuiteTest | None"]()


@dataclass(frozen=True, slots=True)
class Pin:
    """The node that a test must hit in a run that spares production."""

    node: str = ""
    """Empty if the run chooses it when the test begins."""
    emptied: bool = False
    """Whether the node's production guests leave first."""
    refused: tuple[Finding, ...] = ()
    """Why the node can't be emptied."""
    moves: tuple[str, ...] = ()
    """The guests that migrate live for this test, because it is the first one on the node."""
    stops: tuple[str, ...] = ()
    """The guests that are restarted elsewhere, or shut down, for the same reason."""
    restarts: int = field(default=0, kw_only=True)
    """How many of ``moves`` restart on their way out, one after the other."""
    routes: int = 0
    """The number of nodes to which the guests go."""
    all_at_home: bool = False
    """Whether production returns to the emptied node before this test, which hits no node."""
    event: str = ""
    """Another test's event, which this one judges in place of its own: its node may lose power only once."""


def _parameters(item: pytest.Item, inventory: InventoryFile) -> dict[str, Any]:
    """Return the test's parameters. A guest's name becomes its id, for the fixture ``guest`` too."""
    params: dict[str, Any] = getattr(getattr(item, "callspec", None), "params", {})
    if isinstance(name := params.get("guest"), str):
        sids = [guest.id for guest in inventory.model.guests if guest.name == name]
        if len(sids) == 1:
            params["guest"] = sids[0]
    return params


class SuiteTest:
    """What one suite test breaks, whom it hits, and whether it applies and counts on this site."""

    def __init__(self, item: pytest.Item, inventory: InventoryFile) -> None:
        self.item = item
        self._inventory = inventory
        self.params: Mapping[str, Any] = _parameters(item, inventory)
        """The values that the test is parametrised with, by fixture."""
        self.fixtures = frozenset[str](getattr(item, "fixturenames", ()))
        self.is_unmarked = not (item.get_closest_marker("readiness") or item.get_closest_marker("destructive"))
        """Whether its author gave it neither of these marks."""
        self.pin = Pin()
        """The node that is fixed for the test beforehand, and whether it is emptied; the plan sets it."""
        self.planned_refusal: Sequence[Finding] = ()
        """Why the run's plan expects the test to be refused."""
        self.due_nodes: Set[str] = frozenset()
        """If there are any, only these nodes may play its role."""
        self.group: tuple[SuiteTest, ...] = ()
        """The restore tests, with this one, whose copies boot together. They get an ``event`` when the first begins."""

    @property
    def id(self) -> str:
        """The id as pytest prints it. Other plugins may change it after the collection."""
        return self.item.nodeid

    @property
    def place(self) -> str:
        """The test's folder, file and function, which are the same in every copy of the suites."""
        path = self.item.path
        return f"{path.parent.name}/{path.name}::{without_target(self.item.name)}"

    @cached_property
    def title(self) -> str:
        """What the test promises: the first line of its docstring."""
        function = getattr(self.item, "function", None)
        text: str = getattr(function, "__doc__", None) or without_target(self.item.name)
        return text.strip().splitlines()[0]

    @cached_property
    def scenario(self) -> str:
        """What its mark ``scenario`` names; empty without one, or if that is wrong."""
        mark = self.item.get_closest_marker("scenario")
        if mark is None or len(mark.args) != 1 or mark.kwargs:
            return ""
        return str(mark.args[0]) if str(mark.args[0]) in scenarios.NAMES else ""

    def _check_scenario(self) -> None:
        """Raise pytest.UsageError if the mark ``scenario`` names nothing that we know."""
        mark = self.item.get_closest_marker("scenario")
        if mark is None or self.scenario:
            return
        meant = " or ".join(closest("/".join(map(str, mark.args)), sorted(scenarios.NAMES)))
        instead = f"write {meant}" if meant else "docs/reference/fixtures.md says which there are"
        raise pytest.UsageError(f"{self.id}: the mark scenario takes the name of one scenario; {instead}")

    @cached_property
    def only_looks(self) -> bool:
        """Whether the test may break nothing."""
        return only_reads(self.item)

    @cached_property
    def mistakes(self) -> Mistakes:
        """The mistakes in a test of the site's own. They would show only after a migration or a fault."""
        function = getattr(self.item, "function", None)
        may_not_count = any(map(self.item.get_closest_marker, ("skip", "skipif", "xfail")))
        if function is None or may_not_count or is_built_in(self.item.path):
            return Mistakes()
        fixtures = _fixture_functions(self.item)
        found = mistakes_in(function, self._inventory, fixtures, None if self.wrong_mark else self._marked)
        named = NamedGuests(function, self._inventory, fixtures, self.params)
        likely = [*found.likely, *named.spared_targets(), *named.undecidable_claims()]
        likely += named.unwritten(has_commits=self.item.get_closest_marker("commits") is not None)
        return Mistakes([*self._unknown_fixtures(fixtures), *found.certain], likely)

    @property
    def typos(self) -> Sequence[str]:
        """The mistakes for which the test is refused."""
        return self.mistakes.certain

    @cached_property
    def wrong_mark(self) -> str | None:
        """What is wrong in the test's marks; None if we can read them. Most other properties raise that error."""
        try:
            self._check_scenario()
            _ = self.commits
            _ = self.not_applicable or self.declared
        except pytest.UsageError as error:
            return str(error)
        return None

    @cached_property
    def commits(self) -> tuple[str, str] | None:
        """The commands of its mark ``commits`` that write and read; None without that mark.

        Raises:
            pytest.UsageError: the mark is wrong.
        """
        mark = self.item.get_closest_marker("commits")
        if mark is None:
            return None
        if "home_power_loss" not in self.fixtures:
            raise pytest.UsageError(f"{self.id}: the mark commits needs the fixture home_power_loss")
        match mark.kwargs:
            case {"write": str(write), "read": str(read), **others} if "{number}" in write and not others:
                return write, read
        raise pytest.UsageError(
            f"{self.id}: the mark commits takes two shell commands: write=, with {{number}} in it, and read="
        )

    def _unknown_fixtures(self, found: Collection[str]) -> Iterator[str]:
        """Name each fixture that doesn't exist. pytest would do so only after the test's node was emptied."""
        manager = self.item.session._fixturemanager
        for name in sorted(self.fixtures - {"request", *found}):
            if not self.only_looks and not manager.getfixturedefs(name, self.item):
                meant = " or ".join(closest(name, _COMMON_FIXTURES))
                instead = f"write {meant}" if meant else "docs/reference/fixtures.md lists ours"
                yield f"there is no fixture {name}; {instead}"

    @cached_property
    def declared(self) -> Declared | None:
        """What the test breaks on this site; None if it only looks.

        For the best node to get the test's role, the run may first make another one CRM master.

        Raises:
            pytest.UsageError: the mark ``destructive`` has an unknown word or value.
        """
        if self._marked is None:
            return None
        declared = self._marked.on_site(self._inventory.model)
        guests = self._restored_guests()
        if guests is not None:  # the mark has the time for one guest
            return replace(declared, expected=declared.expected * guests)
        if self.role in LED or (place_of(self.role) and empties_nodes(self._inventory.production)):
            return declared.with_another_master()
        return declared

    def _restored_guests(self) -> int | None:
        """Return how many guests the test restores, if it is about a whole tier or a standby; else None."""
        model = self._inventory.model
        if "whole_tier" in self.params:
            return len([guest for guest in model.ha_guests if guest.tier == self.params["whole_tier"]])
        if "standby_drill" in self.params and model.standby:
            return len(model.standby.guests)
        if "standby_tier" in self.params and model.standby:
            return len(model.standby.of_tier(self.params["standby_tier"]))
        return None

    @cached_property
    def footprint(self) -> Footprint:
        """What the test takes away, tries and relies on."""
        footprint = footprint_of(
            self.declared,
            self.params,
            self.needs,
            self._losses,
            stops_vital_unit=self._stops_vital_unit,
            restarts_vital_unit=self._restarts_vital_unit,
        )
        return self._with_migration(footprint) if footprint.kinds == {GuestMoved.kind} else footprint

    def _with_migration(self, footprint: Footprint) -> Footprint:
        """Return the footprint with what the source of a site's own test adds: it only migrates, and which guest."""
        function = getattr(self.item, "function", None)
        if function is None or is_built_in(self.item.path):
            return footprint
        migration = NamedGuests(function, self._inventory, _fixture_functions(self.item), self.params).live_migration()
        if migration is None or footprint.guest not in ("", migration.guest):
            return footprint
        named = {"guest": migration.guest} if migration.guest else {}
        return replace(footprint, only_migrates=True, targets={**footprint.targets, **named})

    @property
    def cuts_home(self) -> bool:
        """Whether its only fault is one power cut of its guest's node."""
        marked = self._marked
        if marked is None or "home" not in self.fixtures or self.footprint.targets.keys() != {"guest"}:
            return False
        goes_further = marked.may or marked.combined or marked.site_reset or self._losses > 1
        return marked.breaks == (PowerCut.kind,) and marked.in_a_row == 1 and not goes_further

    @property
    def has_no_limit(self) -> bool:
        """Whether the site's own code injects the faults, and doesn't say how many. A plan can't limit their cost."""
        footprint = self.footprint
        event = self._kind_of_event
        if footprint.in_a_row or "faults" not in self.fixtures or not (footprint.on_nodes or footprint.on_guests):
            return False
        return not is_built_in(Path(inspect.getfile(event.steps)) if event else self.item.path)

    @property
    def _stops_vital_unit(self) -> bool:
        """Whether the test stops a service without which its node resets itself, by its marks or its code."""
        marked = self._marked
        if marked is None or ServiceStopped.kind not in (*marked.breaks, *marked.may):
            return False
        # a test that stops a service, and says that it loses a node, stops such a service
        if self._losses and ServiceStopped.kind in marked.breaks:
            return True
        return self._names_vital_unit

    @property
    def _restarts_vital_unit(self) -> bool:
        """Whether the test restarts such a service, by its marks and its code."""
        marked = self._marked
        if marked is None or ServiceRestarted.kind not in (*marked.breaks, *marked.may):
            return False
        return self._names_vital_unit and not restarts_only_other_units(getattr(self.item, "function", None))

    @property
    def _names_vital_unit(self) -> bool:
        fixtures = _fixture_functions(self.item).values()
        return names_vital_unit(getattr(self.item, "function", None), *fixtures, *self.params.values())

    @cached_property
    def _marked(self) -> Declared | None:
        """What the test's marker, or its event, says that it breaks."""
        if self.only_looks:
            return None
        marker = self.item.get_closest_marker("destructive")
        kind = self._kind_of_event
        try:
            return kind.declared if kind else Declared.of(marker.kwargs if marker is not None else {})
        except UsageError as error:
            raise pytest.UsageError(f"{self.id}: {error}") from None

    @property
    def role(self) -> str:
        """The role of the nodes that the test hits, such as ``other-1``; empty if it has none."""
        for fixture in ("victim", "minority", "room"):
            if fixture in self.params:
                value = str(self.params[fixture])
                return value if ROLE.fullmatch(value) else ""
        return ""

    @property
    def of_all_roles(self) -> str:
        """What the test's instances for all roles have in common: the id of the test or its event without the role."""
        return event_of(self).replace(self.role, "", 1) if self.role else self.id

    @cached_property
    def needs(self) -> tuple[Need, ...]:
        """What its target must have.

        Raises:
            pytest.UsageError: the mark ``needs`` names something unknown, or of a target that the test doesn't have.
        """
        return needs_of(self.item)

    def barred_from(self, node: str) -> Finding | None:
        """Return why the node can't play the test's role, whatever the site's state; None if it can."""
        fixed_node = self.pin.node or self.item.config.getoption(NODE_OPTION)
        if fixed_node and node != fixed_node:
            return left_out.OTHER_NODE(node=fixed_node)
        if self.due_nodes and node not in self.due_nodes:
            return left_out.NOT_DUE()
        why = self._without_means({node})
        return None if why is None else left_out.NOT_APPLICABLE(why=why)

    def _without_means(self, victims: Set[str]) -> str | None:
        return without_means(self.item, self._marked.breaks if self._marked else (), victims, self._inventory)

    def marked(self, word: str) -> bool:
        """Return whether its mark ``needs`` has that argument."""
        return any(mark.kwargs.get(word) for mark in self.item.iter_markers("needs"))

    @cached_property
    def _losses(self) -> int:
        """How many nodes the site must survive losing at the same time, by the mark ``needs``."""
        return max((int(mark.kwargs.get("losses", 0)) for mark in self.item.iter_markers("needs")), default=0)

    @property
    def by_operator(self) -> bool:
        """Whether an operator moves the guests instead of HA, by the mark ``needs``."""
        return self.marked("manual_failover")

    @cached_property
    def repeats(self) -> frozenset[str]:
        """The names of the tests that together inject this test's faults, by the mark ``repeats``."""
        victim = str(self.params.get("victim", ""))
        names = (name for mark in self.item.iter_markers("repeats") for name in mark.args)
        return frozenset(str(name).replace("{victim}", victim) for name in names)

    @property
    def event(self) -> str | None:
        """The id of the event that the test judges; None if it judges none."""
        return self.pin.event or self._own_event

    @event.setter
    def event(self, event: str) -> None:
        self._own_event = event

    @cached_property
    def _own_event(self) -> str | None:
        kind = self._kind_of_event
        return kind.id_for(self.params, "".join(_STEP.findall(self.id))) if kind else None

    @cached_property
    def _kind_of_event(self) -> Event | None:
        """The event's description.

        Raises:
            pytest.UsageError: the test judges several events.
        """
        events = _events_of(self.item)
        names = sorted(events)
        if len(names) > 1:
            raise pytest.UsageError(f"{self.id}: a test judges one event, not {' and '.join(names)}; make two tests")
        return events[names[0]] if names else None

    @cached_property
    def not_applicable(self) -> str | None:
        """Why the test does not apply to this site; None if it does."""
        _ = self.needs  # a wrong mark is an error on every site
        if (why := not_applicable(self.item, self._inventory)) is not None:
            return why
        nodes = within_reach(self.params, self._inventory)
        # a test that loses two nodes takes the second one beside its victim and the CRM master
        enough = 3 if self._losses > 1 else 1
        if is_single(self.role):
            with_means = [node for node in nodes if self._without_means({node}) is None]
            if len(with_means) >= enough:
                return None
        return self._without_means(nodes)

    @property
    def excuse(self) -> Finding | None:
        """The same as a finding, for the plan and the journal."""
        why = self.not_applicable
        if not why:
            return None
        if isinstance(why, NoBlock):
            return left_out.NOT_APPLICABLE(why=str(why), block=why.block)
        return (left_out.RULED_OUT if self.ruled_out else left_out.NOT_APPLICABLE)(why=why)

    @cached_property
    def unprovable(self) -> str | None:
        """Which redundancy the site lacks to pass the test; None if it lacks none."""
        return unprovable(self.item, self._inventory)

    @cached_property
    def ruled_out(self) -> bool:
        """Whether the test does not apply because the site isn't built to survive its fault."""
        return ruled_out(self.item, self._inventory) is not None

    @cached_property
    def waived(self) -> Finding | None:
        """Why the test is waived today, by whom, and until when; None if it counts."""
        if waiver := waiver_of(self._inventory, self.id):
            return left_out.WAIVED(why=waiver.reason, owner=waiver.owner, until=waiver.expires.isoformat())
        return None

    def row(self, why: Finding | None = None) -> dict[str, Any]:
        """Return the test as the journal lists it, with the reason if it is left out."""
        return {"id": self.id, "title": self.title} if why is None else left_out.row(self.id, self.title, why)


def suite_test(item: pytest.Item) -> SuiteTest | None:
    """Return what the marks and fixtures of a suite test say; None for one without our fixtures and ``readiness``.

    A fixture of another project may have the same name, such as ``site`` or ``cluster``.
    """
    if _KEPT not in item.stash:
        ours = bool(_our_fixtures(item))
        inventory = item.config.stash.get(INVENTORY, None)
        if ours and inventory is None:
            raise pytest.UsageError(
                "these tests need a cluster. Name one with --inventory FILE, "
                "or try the embedded one: pytest --inventory inventories/sim-3node.yml -m destructive"
            )
        ours = ours or item.get_closest_marker("readiness") is not None
        item.stash[_KEPT] = SuiteTest(item, inventory) if ours and inventory is not None else None
    return item.stash[_KEPT]


def event_of(test: SuiteTest) -> str:
    """Return the id of the event that the test shares with others, or else the test's own id."""
    return test.event or test.id


def only_reads(test: pytest.Item) -> bool:
    """Return whether a test has the mark ``readiness``, or has no mark, fault or event."""
    if test.get_closest_marker("readiness") is not None:
        return True
    if test.get_closest_marker("destructive") is not None:
        return False
    return _OF_FAULTS.isdisjoint(_our_fixtures(test)) and not _events_of(test)


def _our_fixtures(test: pytest.Item) -> set[str]:
    return {name for name, function in _fixture_functions(test).items() if function.__module__ == FIXTURES}


def _fixture_functions(test: pytest.Item) -> dict[str, Callable[..., Any]]:
    info = getattr(test, "_fixtureinfo", None)
    definitions = info.name2fixturedefs if info is not None else {}
    return {name: same_name[-1].func for name, same_name in definitions.items() if same_name}


def _events_of(test: pytest.Item) -> dict[str, Event]:
    """Return the events that the test uses, by fixture name. The definition closest to the test wins, as in pytest."""
    info = getattr(test, "_fixtureinfo", None)
    if info is None:
        return {}
    events = {}
    for name, definitions in info.name2fixturedefs.items():
        for definition in definitions:
            if hasattr(definition.func, EVENT_ATTRIBUTE):
                events[name] = getattr(definition.func, EVENT_ATTRIBUTE)
    return events


def _own_parameters(test: pytest.Item) -> set[str]:
    """Return the arguments that the test's own marks ``parametrize`` give values to."""
    parameters: set[str] = set()
    for mark in test.iter_markers("parametrize"):
        names = mark.args[0] if mark.args else mark.kwargs.get("argnames", ())
        if isinstance(names, str):
            names = names.split(",")
        parameters.update(name.strip() for name in names)
    return parameters


def needs_of(test: pytest.Item) -> tuple[Need, ...]:
    """Return what a test, or a function that isn't parametrised yet, needs of its target."""
    return of_target(test, _our_fixtures(test))


def uses_our(metafunc: pytest.Metafunc, name: str) -> bool:
    """Return whether a test uses our fixture of that name, and neither another project's nor a parameter of its own."""
    return name in _our_fixtures(metafunc.definition) - _own_parameters(metafunc.definition)


def add_missing_mark(test: SuiteTest) -> None:
    """Let ``-m`` select a test that has neither the mark ``readiness`` nor ``destructive``."""
    item = test.item
    if not test.is_unmarked:
        return
    if test.only_looks:
        item.add_marker(pytest.mark.readiness())
    # `-m destructive` has always selected the tests without a mark
    if not test.only_looks or item.config.option.markexpr == "destructive":
        item.add_marker(pytest.mark.destructive())

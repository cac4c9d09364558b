"""All that the choice of tests depends on: the command line, the inventory with its consent, and a look at the site."""

import re
from collections.abc import Sequence, Set
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol

import pytest

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.results.history import History
from pytest_pveha.run.selection import acceptance, preset, remaining_tests
from pytest_pveha.run.selection.preset import Preset
from pytest_pveha.run.selection.random_tests import DrawRequest
from pytest_pveha.run.selection.result import Reasons
from pytest_pveha.run.selection.suite_test import NODE_OPTION, SuiteTest
from pytest_pveha.terms.purposes import ACCEPTANCE, QUICK


def preset_of(config: pytest.Config) -> Preset:
    """Return the preset that the command line names, or that the consent has chosen for it."""
    option = config.option
    if option.pveha_preset == QUICK:
        return replace(preset.QUICK, outside=partial(preset.outside, restore_all=bool(option.pveha_restore_all)))
    if option.pveha_preset != ACCEPTANCE:
        return preset.NONE
    chosen = acceptance.WHOLE if option.pveha_update is None else acceptance.IN_AN_UPDATE
    return replace(chosen, ends_with_record=not _chooses_tests(config))


def is_bare(config: pytest.Config) -> bool:
    """Return whether the command line asks for the destructive tests, and doesn't choose among them."""
    return not config.option.pveha_preset and not _chooses_tests(config)


def _chooses_tests(config: pytest.Config) -> bool:
    option = config.option
    if option.markexpr != "destructive" or config.args_source is config.ArgsSource.ARGS:
        return True
    return any((option.keyword, option.pveha_scope, option.pveha_node, option.pveha_campaign))


@dataclass(frozen=True, slots=True)
class Request:
    """What the command line asks for. The defaults are those of a run without options."""

    preset: Preset = preset.NONE
    scope: str | None = None
    node: str | None = None
    """The only node to test."""
    campaign: DrawRequest | None = None
    within: str | None = None
    """How long the run may take, as it was typed."""
    restores_all: bool = False
    continued: Set[str] | None = None
    """The ids of the tests that the continued run has left; None if this run continues none."""
    arguments: Sequence[str] = ()
    """The paths and test ids."""
    keyword: str = ""
    excludes_by_name: bool = False
    only_lists: bool = False
    only_plans: bool = False
    asks_for_consent: bool = False
    """Whether the plan proposes a new consent. The present one then doesn't narrow the tests."""
    asks_for_standing: bool = False
    asks_for_site_reset: bool = False

    @classmethod
    def of(cls, config: pytest.Config, site: str) -> Request:
        """Read the command line. Raises pytest.UsageError if the run to continue isn't one of that site."""
        option = config.option
        only_plans = bool(option.pveha_plan)
        earlier_run = config.getoption(remaining_tests.OPTION)
        return cls(
            preset=preset_of(config),
            scope=option.pveha_scope,
            node=config.getoption(NODE_OPTION),
            campaign=DrawRequest.asked_for(config),
            within=option.pveha_within,
            restores_all=bool(config.getoption(preset.RESTORE_ALL)),
            continued=None
            if earlier_run is None
            else remaining_tests.left_by(config.invocation_params.dir / earlier_run, site),
            arguments=[str(word) for word in config.args],
            keyword=option.keyword,
            excludes_by_name=bool(option.deselect or re.search(r"\bnot\b", option.keyword)),
            only_lists=bool(option.collectonly) and not only_plans,
            only_plans=only_plans,
            asks_for_consent=only_plans and bool(option.pveha_plan_consent),
            asks_for_standing=bool(option.pveha_plan_standing),
            asks_for_site_reset=only_plans and bool(option.pveha_plan_site_reset),
        )


class Look(Protocol):
    """One look at the site and its record. An answer costs time, so it is read when it is first needed.

    Nothing here raises for a site that can't be read: the plan or the run says what is wrong.
    """

    @property
    def history(self) -> History:
        """What earlier runs have proven. Its agenda is the record's status: what is due, and whose turn it is."""

    @property
    def busy_nodes(self) -> Set[str]:
        """The nodes that run HA guests; all, if the site can't be asked or if the run will add test guests."""

    @property
    def has_hardware_watchdog(self) -> bool:
        """Whether a node is known to have a hardware watchdog."""

    def restore_seconds(self, sid: str) -> float:
        """Return the seconds that the size of the guest's backup adds to a usual restore."""

    def longest(self, test: SuiteTest) -> float:
        """Return the seconds that the test may take on this site."""

    def without_room(self, restores: Sequence[SuiteTest]) -> Reasons:
        """Return the restores whose copies don't fit."""


@dataclass(frozen=True, slots=True)
class Given:
    """The inputs of each choice."""

    request: Request
    inventory: InventoryFile
    look: Look
    may_restart: frozenset[str] = frozenset()
    """The VMs whose permitted restart may replace their restore."""

    @property
    def scope(self) -> str:
        """Which targets the parametrised tests get."""
        return self.request.scope or self.usual_scope

    @property
    def usual_scope(self) -> str:
        if self.request.campaign is not None:  # it draws the targets, too
            return "all"
        return self.request.preset.scope or ("one-per-role" if self.inventory.simulated else "covering")

    @property
    def resets_every_node(self) -> bool:
        """Whether the preset has each node's watchdog reset it, because no node can stand for another's hardware."""
        return self.request.preset.loses_every_node and self.look.has_hardware_watchdog

    @property
    def turns(self) -> History:
        """The history that decides whose turn it is. A mere list of the tests reads none."""
        return History() if self.request.only_lists else self.look.history

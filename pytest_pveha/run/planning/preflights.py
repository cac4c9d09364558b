"""What a test's faults will refuse themselves, found by making them as the test does, without injecting them."""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from functools import partial
from typing import Any, NamedTuple

import pytest

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import NotMet, PreflightRefused, RuledOut, SiteError
from pytest_pveha.base.passes import once_per_plan
from pytest_pveha.faults.backup_restore import GuestRestored, planned_restore
from pytest_pveha.faults.catalogue import Faults, by_kind
from pytest_pveha.faults.fault import Fault, Reach
from pytest_pveha.faults.power_methods import POWER_CUT
from pytest_pveha.faults.rooms import FeedCut, RoomPowerCut
from pytest_pveha.faults.verbs import DRY_RUNS, Broken, Target
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storage_server import served
from pytest_pveha.inventory.power import means_of
from pytest_pveha.judge.endings import REFUSED
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.planning.equipment import Equipment
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.target_needs import disks_of_one_node, paths_of_one_node
from pytest_pveha.scenario.unsuitable_site import reason_of
from pytest_pveha.terms.fault_kinds import KINDS
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.refusals import POWER_CONTROL_UNUSABLE

TAG = "pveha-plan-dry"
"""Has the form of a real tag. No node ever gets it."""


class _Question(NamedTuple):
    """A dry run with all that it depends on."""

    make: Callable[..., Any]
    of: Target
    target: str
    arguments: tuple[tuple[str, Hashable], ...]
    losing_node: str | None
    """The one node that loses a storage or a path: its name, or empty for the busiest. None if all nodes do."""

    def calls(self, faults: Faults) -> list[AbstractContextManager[object]]:
        """Call the verb with the target's handles, and return what each call has returned."""
        site = faults.run.site
        make = partial(self.make, faults, **dict(self.arguments))
        if self.of == "cluster":
            return [make()]
        if self.of == "node":
            return [make(site.nodes[self.target])]
        if self.of == "guest":
            return [make(_guest(site, self.target))]
        storage = served(site, self.target, lambda: site.clock.deadline(READ))
        nodes = SiteNodes(site, site.nodes)
        if self.of == "storage":
            return [make(storage)]
        node = None
        if self.losing_node is not None:
            node = nodes[self.losing_node] if self.losing_node else nodes.busiest_on(storage)
        if self.of == "disks":
            return [make(storage, node=node)]
        return [make(storage, link=link, node=node) for link in nodes.links_to(storage, node)]


def _guest(site: Site, sid: str) -> Guest:
    if site.standby is not None:
        return Guest(sid, site.standby.guests[sid].tier, None, ())
    return site.guests[sid]


def _losing_node(test: SuiteTest, of: Target) -> str | None:
    if of == "disks" and disks_of_one_node in test.needs:
        return test.pin.node
    return "" if of == "path" and paths_of_one_node in test.needs else None


def _injected_on(node: Node, test: SuiteTest) -> list[str]:
    """Return the kinds of fault that the test injects on this node. Of the ways to cut its power, only one applies."""
    kinds = test.footprint.kinds
    unused: set[str] = set()
    if (its_power_cut := POWER_CUT[means_of(node)]) in kinds:
        unused = set(POWER_CUT.values()) - {its_power_cut}
    if FeedCut.kind in kinds:  # its prerequisites include those of its stand-in
        unused.add(RoomPowerCut.kind)
    return sorted(kinds - unused)


class _DryRun:
    """Stands in for a scenario, and keeps the faults instead of injecting them."""

    def __init__(self, observer: Observer) -> None:
        self.observer = observer
        self.site: Site = observer.site
        self.reached = observer.site.nodes
        self.faults: list[Fault] = []

    def break_with(self, make: Callable[[str], Fault], *about: object, **how: object) -> Broken:
        self.faults.append(make(TAG))
        return nullcontext()

    def expect(self, condition: Condition, *, within: str) -> None:
        """Wait for nothing."""

    def hold(self, duration: str) -> None:
        """Wait for nothing."""

    hold_broken = hold


class Preflights:
    """Asks each fault once whether it would refuse now. Changes nothing on the site."""

    def __init__(self, observer: Observer, objections: Callable[[Reach], Sequence[Finding]]) -> None:
        self._observer = observer
        self._objections = objections
        self._equipment = Equipment(observer.site)
        self._found: dict[_Question, tuple[Finding, ...]] = {}
        self._hardware_in_backups: dict[str, Mapping[str, str]] = {}

    def refusals(self, test: SuiteTest, target: str) -> tuple[Finding, ...]:
        """Return why the test's faults would refuse that target: by a dry run, and for a node by what it lacks."""
        by_dry_run = self._dry_run_refusals(test, target)
        nodes = self._observer.site.nodes
        if target not in nodes:
            return by_dry_run
        with_unusable_bmc = [target] if any(why.code == POWER_CONTROL_UNUSABLE.name for why in by_dry_run) else []
        missing_equipment = []
        for kind in _injected_on(nodes[target], test):
            missing_equipment += self._equipment.lacks(by_kind()[kind].prerequisites, nodes[target], with_unusable_bmc)
        certain = [why for why in missing_equipment if why.level == "unsafe"]  # an unanswered question refuses nothing
        return tuple(dict.fromkeys([*by_dry_run, *certain]))

    def hardware_in_backup(self, test: SuiteTest) -> Mapping[str, str]:
        """Return the ``boot_settings`` of the backup that the test would restore; nothing if it can't be read."""
        guest = test.footprint.guest
        self._dry_run_refusals(test, guest)  # the dry run reads the backup, unless it has done so before
        return self._hardware_in_backups.get(guest, {})

    def _dry_run_refusals(self, test: SuiteTest, target: str) -> tuple[Finding, ...]:
        """Return what the dry run of the test's fault has against that target. Each such question is asked once."""
        dry_run = next((DRY_RUNS[kind] for kind in KINDS if kind in test.footprint.kinds and kind in DRY_RUNS), None)
        if dry_run is None or not self._is_of_kind(target, dry_run.of, test):
            return ()
        arguments = {name: read(test) for name, read in dry_run.arguments.items()}
        if None in arguments.values():
            return ()
        subject = "" if dry_run.of == "cluster" else target  # it needs the same of all nodes, and is asked only once
        question = _Question(dry_run.make, dry_run.of, subject, (*arguments.items(),), _losing_node(test, dry_run.of))
        if question not in self._found:
            self._found[question] = tuple(self._dry_run(question))
        return self._found[question]

    def _is_of_kind(self, target: str, kind: Target, test: SuiteTest) -> bool:
        site = self._observer.site
        if kind == "guest":
            return target in (site.guests if site.standby is None else site.standby.guests)
        if kind == "node":
            return target in site.nodes
        return kind == "cluster" or target == test.params.get("served")

    def _dry_run(self, question: _Question) -> Iterator[Finding]:
        """Build the faults without injecting them, and yield their refusals. Also notes a backup's boot settings."""
        try:
            for fault in self._faults(question):
                if isinstance(fault, GuestRestored):
                    self._hardware_in_backups[question.target] = dict(fault.boot_settings)
                # only the fault knows the backup, its size and its storage, or the guests that hang with a storage
                if fault.reach.restoring is not None or fault.reach.guests.hung:
                    yield from self._objections(fault.reach)
                fault.preflight(self._observer)
        except RuledOut as error:
            yield reason_of(error)
        except PreflightRefused as refusal:
            yield from carried_by(refusal) or [REFUSED(message=str(refusal))]
        except SiteError, NotMet, pytest.skip.Exception:  # the readiness checks, or the test, say why
            return

    def _faults(self, question: _Question) -> list[Fault]:
        """Return the faults that the test would inject.

        A plan asks about each restore twice: when it selects, and when it decides. Only the test guests differ then,
        and a restore doesn't depend on them.
        """

        def build() -> list[Fault]:
            dry = _DryRun(self._observer)
            with ExitStack() as in_force:
                for call in question.calls(Faults(dry)):
                    in_force.enter_context(call)
                return dry.faults

        return once_per_plan(question, build) if question.make is planned_restore else build()

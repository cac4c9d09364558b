"""What stands between a test and its faults: the consent, the interlock, the notice to people, and the forecast."""

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial

from pytest_pveha.base.clock import heed_interrupt
from pytest_pveha.base.errors import (
    CantTell,
    NotMet,
    SiteError,
)
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.crash import KernelCrash
from pytest_pveha.faults.fault import Fault, Reach
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.safety.interlock import SiteSurvey, interlock, losses
from pytest_pveha.faults.safety.objections import storages
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.handles.rack_operator import call
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.kinds import ForecastGuest, Note, ProductionLine
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.ha import PASSING, nobody_moves
from pytest_pveha.observe.observer import Observer
from pytest_pveha.results.history import History
from pytest_pveha.run.announced_targets import AnnouncedTargets
from pytest_pveha.run.forecast.before_fault import Forecaster
from pytest_pveha.run.forecast.track_record import measured
from pytest_pveha.run.gate import Gate, site_terms
from pytest_pveha.run.permission import Permission
from pytest_pveha.scenario.footprint import Footprint
from pytest_pveha.staging.moves.emptying import who_brought
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import MODES, empties_nodes, never_crashes
from pytest_pveha.terms.refusals import PRODUCTION_THERE, refusal

PASSES = 60.0
"""Seconds to wait before a fault for HA services that are moving or starting."""

ENDS = 600.0
"""Seconds to wait before a fault for a backup or migration to end. While another fault is active, ``PASSES``."""

_TAKE_TEST_GUEST = "Break the fixture `guest`, which then is a test guest, or have `production: all` granted"
_TAKE_VICTIM = (
    "Production leaves only the node of the fixture `victim`, and only for a fault that the test's mark and source "
    "show. Break that node, and write the name of a service into the test itself"
)


def _nobody_works(terms: Terms, observer: Observer) -> Answer:
    """Check that no backup, migration or similar task is running."""
    cluster = observer.site.cluster
    tasks = cluster.running_tasks() if cluster.proxmox else ()
    work = [f"{task.type} {task.id} on {task.node}" for task in tasks if terms.waits_for(task)]
    return no(", ".join(work)) if work else yes("none")


def _resynced(storage: str) -> Condition:
    """The storage is healthy. The wait ends at once if its command can't be run."""

    def ask(observer: Observer) -> Answer:
        found = storages.asked(observer.site, storage)
        if found is None:
            return yes("its command ended with status 0")
        may_recover = cause_of(found) is ObjectionKind.PASSING
        return no(found.details) if may_recover else never(found.details)

    return Condition(f"storage {storage} is healthy", ask)


class Guard:
    """Decides for one run whether a fault may be injected now."""

    def __init__(self, inventory: InventoryFile, observer: Observer, permission: Permission, history: History) -> None:
        """Prepare the checks that each fault must pass: the consent, the plan, production's safety, the interlock."""
        self._forecaster = Forecaster(observer.site, measured(history))
        self._inventory = inventory
        self._observer = observer
        self._permission = permission
        self.takes = 0.0
        """Seconds that the present test or event takes."""
        self.gate = Gate()
        """What the readiness checks found when they were last asked."""
        self.endangered: tuple[Finding, ...] = ()
        """What earlier tests found about single guests, which the present test therefore must not take down."""
        self.may_crash = False
        """Whether the present test is the one power loss of its node that ``production: once`` allows."""
        self.emptied = ""
        """The node that production has left for the present test."""
        self._crashed: set[str] = set()
        """The production guests that a fault of this run was allowed to crash. None may crash twice."""
        self._announced: AnnouncedTargets | None = None
        """Holds the present test's faults to what the plan has announced."""
        self._finishing = ""
        """The node that ``pveha update`` is rebooting with new packages; empty at any other time."""

    @contextlib.contextmanager
    def finishing(self, node: str) -> Iterator[None]:
        """While open, the emptied node has new packages, and its reboot doesn't wait for work on other nodes."""
        self._finishing = node
        try:
            yield
        finally:
            self._finishing = ""

    def allow(self, fault: Fault, target: str) -> None:
        """Raise UnsafeTarget unless the test names that fault, and the consent grants it on that target."""
        self._permission.allow(fault, target)

    def begin_test(self, footprint: Footprint, targets: Callable[[], frozenset[str]]) -> None:
        """Hold the following faults to what the plan has announced for this test; see ``AnnouncedTargets``."""
        self._announced = AnnouncedTargets(footprint, targets, self._production_of)

    def keep_to_plan(self, fault: Fault, active_faults: Sequence[Reach]) -> None:
        """Raise PreflightRefused if the fault would cost the guests more than the plan has announced."""
        if self._announced is not None:
            self._announced.admit(fault, active_faults)

    def _production_of(self, nodes: Collection[str], guests: Collection[str]) -> set[str]:
        """Return the production guests among these, and those that run on these nodes by their process tables."""
        reached = set(guests)
        for node in self._observer.site.nodes.named(nodes):
            reached.update(self._observer.processes(node).ages)
        return reached - self._inventory.own_ids

    def interlock(self, reach: Reach, active_faults: Sequence[Reach]) -> SiteSurvey:
        """Check that the site can survive this loss on top of the active faults, and return the survey.

        Raises:
            PreflightRefused: it can't, or that is unknown. Nothing was touched.
        """
        self._permission.allow_reach(reach)
        # no resync ends while an active fault keeps a copy away
        if storages.may_cost_copies(reach) and not any(map(storages.may_cost_copies, active_faults)):
            self._await_storages()
        terms = self.terms
        if reach.restoring is not None:
            copies = [other.restoring.copy for other in active_faults if other.restoring is not None]
            terms = replace(terms, own_copies=frozenset(GuestId.of(copy).number for copy in copies))
        quiet = Condition("no backup or migration is under way", partial(_nobody_works, terms))
        with contextlib.suppress(NotMet, CantTell):  # the interlock says why
            # wait only briefly while another fault keeps something away
            is_urgent = any(other.restoring is None for other in active_faults)
            wait_until(quiet, PASSES if is_urgent else ENDS, self._observer, every=5.0)
        with one_pass(self._observer.site.clock):  # a new one: nothing that was read before counts
            survey = interlock(partial(self._survey, terms), reach, active_faults)
        if (text := losses(survey, reach)) is not None:
            Note(f"expected losses: {text}").write_to(self._observer.write)
            self._observer.tell("", f"expected losses: {text}")
        return survey

    def spare(self, fault: Fault) -> None:
        """Refuse a fault that would hit a protected production guest, and remember the guests that it may crash.

        Raises:
            PreflightRefused: the fault would hit such a guest.
            SiteError: we couldn't read which guests run on a node.
        """
        inventory = self._inventory
        reach = fault.reach
        site = self._observer.site
        # a run that doesn't empty nodes may crash any guest, so none is protected
        if not empties_nodes(inventory.production):
            return
        if isinstance(fault, GuestMoved) and fault.alive and GuestId.of(fault.sid).is_vm:
            return  # a live migration stops nothing
        nodes = site.nodes.named(reach.nodes | reach.guests.emptied)
        running_there = {sid for node in nodes for sid in self._observer.processes(node).ages}
        frozen = reach.guests.hung if isinstance(fault, StorageCut) else ()
        reached = running_there.union(reach.guests.down, frozen) - inventory.own_ids
        protected = reached
        if self.may_crash:  # this test has the power loss that ``production: once`` allows, but no guest crashes twice
            protected = reached & self._crashed
        if protected:
            guests = ", ".join(sorted(protected))
            why = f"{fault.kind} would reach {guests}, and {MODES[inventory.production]} in this run"
            if self.emptied in nodes and protected <= running_there:
                why += f" ({who_brought(self._observer, protected)})"
            # a fault that is aimed at one guest could take a test guest instead
            if fault.hits == "sid":
                raise refusal(replace(PRODUCTION_THERE, remedy=_TAKE_TEST_GUEST), why)
            if not self.may_crash and set(nodes.names) - {self.emptied}:  # nobody has emptied that node
                raise refusal(replace(PRODUCTION_THERE, remedy=_TAKE_VICTIM), why)
            raise refusal(PRODUCTION_THERE, why)
        self._crashed |= reached

    def production(self) -> ProductionLine:
        """Return the journal's line about the test guests, with a forecast for production if that is never crashed."""
        inventory = self._inventory
        guests: dict[str, ForecastGuest] = {}
        if never_crashes(inventory.production):
            for node in inventory.model.nodes:
                with self._observer.tolerating(f"no forecast for {node}", SiteError):
                    guests |= self._forecaster.line("", [node], lives_on=0.0, gone=(), alone=True).guests
        return ProductionLine(inventory.production, sorted(inventory.own_ids), guests, inventory.granted_restarts)

    def announce(self, fault: Fault) -> None:
        """Call the site's command before the loss of a node, once for each. If it fails, the run goes on."""
        site = self._inventory.model.site
        if self._inventory.simulated or not site.notify or not fault.reach.costs_membership:
            return
        for node in sorted(fault.reach.nodes):
            heed_interrupt(self._observer.site.clock)
            about = {
                "PVEHA_SITE": site.name,
                "PVEHA_NODE": node,
                "PVEHA_FAULT": fault.kind,
                "PVEHA_EXPECTED_SECONDS": f"{self.takes or fault.takes:.0f}",
            }
            try:
                call(
                    site.notify,
                    "the command site.notify",
                    self._observer.site.clock,
                    key="site.notify",
                    environment=about,
                )
            except SiteError as error:
                self._observer.tolerate(f"the loss of {node} wasn't announced", error)
                self._observer.tell("", str(error))

    def forecast(self, fault: Fault, name: str, active_faults: Sequence[Reach]) -> None:
        """Write the forecast for a fault that takes known nodes away without warning, and leaves the rest to HA."""
        reach = fault.reach
        orderly = fault.family == "maintenance" or reach.guests.moved_by_operator
        # after a split, a deliberate loss of quorum or a short cut, we can't know beforehand which nodes go, if any
        open_ended = reach.sides or reach.quorum.intended or reach.act.undone_by
        if not reach.nodes or orderly or open_ended or not self._observer.site.cluster.proxmox:
            return
        # after a fault of its daemons, a node stays a member until its watchdog resets it
        lives_on = ha_timers.RESET if fault.family == "process" and not isinstance(fault, KernelCrash) else 0.0
        gone = {node for other in active_faults for node in other.nodes} - reach.nodes
        try:
            line = self._forecaster.line(name, reach.nodes, lives_on=lives_on, gone=gone, alone=not active_faults)
        except SiteError as error:
            self._observer.tolerate(f"no forecast for {name}", error)
            return
        if line.guests:
            line.write_to(self._observer.write)

    def _await_storages(self) -> None:
        """Wait until the storages' own commands call them healthy, but not beyond the consent's end."""
        for name, command in self._observer.site.storage_health.items():
            left = self._permission.left
            within = command.within if left is None else min(command.within, max(left - self.takes, 0.0))
            with contextlib.suppress(NotMet, CantTell):  # the interlock says why
                wait_until(_resynced(name), within, self._observer, every=5.0)

    def _survey(self, terms: Terms, reach: Reach) -> SiteSurvey:
        """Return a survey of the site. If HA services are only moving or starting, first wait up to a minute."""
        survey = SiteSurvey(self._observer, terms, reach)
        if survey.unsettled and PASSING.issuperset(survey.unsettled.values()):
            with contextlib.suppress(NotMet, CantTell):  # the interlock says why
                wait_until(nobody_moves(), PASSES, self._observer)
            return SiteSurvey(self._observer, terms, reach)
        return survey

    @property
    def terms(self) -> Terms:
        """Facts for the interlock that the inventory and the gate provide."""
        terms = site_terms(self._inventory, self.gate)
        terms = replace(terms, unfit=(*terms.unfit, *self.endangered), finishing=self._finishing)
        return replace(terms, permitted=self._inventory.permitted, never_touch=self._inventory.never_touch)

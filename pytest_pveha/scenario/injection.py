"""Inject a test's faults: each is allowed, survivable, tried for a moment if it is a large cut, and watched closely."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Protocol

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import CantTell, NotMet, NotThere, SiteError, WrongMachine
from pytest_pveha.faults.fault import Fault, Reach
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.interlock import SiteSurvey
from pytest_pveha.faults.safety.objections.guests import left_down
from pytest_pveha.faults.safety.sentinel import harm_seen
from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.faults.verbs import TRIAL_GRACE, TRIAL_LIMIT
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe import ceph
from pytest_pveha.observe.condition import wait_until
from pytest_pveha.observe.ha import guarding, led_by, quorum_whole
from pytest_pveha.observe.logs.journals import Journals
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.site_facts.agent_locks import FREE_WITHIN, nodes_can_start
from pytest_pveha.observe.watchers.bmc_log import BmcLogs
from pytest_pveha.observe.watchers.explained import Explained
from pytest_pveha.observe.watchers.milestones import note_fences
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.finding import define

CUTS = frozenset({"network", "quorum"})
"""Families of fault that are tried for a moment first, if they take more than one node away."""

TRIAL = 15.0
"""Seconds of that trial: a membership is lost within 8 s, and no node is fenced before 57."""

TRIED = TRIAL_LIMIT + TRIAL_GRACE
"""Seconds after which the nodes undo the trial by themselves."""

DIES_LATER = 100.0
"""Seconds after a fault by which a watchdog has reset its victim, if at all. Until then canaries are read closely."""

TAKES_OVER = ha_timers.LOCK + 6 * ha_timers.ROUND
"""Seconds in which another CRM becomes master, even if the lock must expire. After its release that takes 15."""

REJOIN = 60.0
"""Seconds in which all nodes are one cluster again after a trial."""

NOT_WHOLE_AFTER_TRIAL = define(
    "trial-cut-did-harm",
    "the cluster didn't recover from a trial cut of {seconds:duration}, so the longer cut was not made",
    "Run “pvecm status” and “ha-manager status”; where an LRM's timestamp is old, read "
    "“journalctl -u watchdog-mux -u pve-ha-lrm”",
    ends_test=True,
)


@dataclass(frozen=True, slots=True)
class FaultRequest:
    """A fault that a test asks for."""

    make: Callable[[str], Fault]
    """Returns the fault, given the tag that everything it leaves on nodes must carry."""
    kind: str
    victims: tuple[str, ...]
    """The nodes, guests or storages that the consent must include."""
    at_most: float
    """Seconds that it may be in force."""
    dies: bool
    """Whether a victim may be reset. If not, an audit asks whether it was."""
    grace: float
    """Seconds after ``at_most`` until the nodes undo it by themselves."""
    trial: Callable[[str], Fault] | None
    """Returns the fault for the trial, if that is another one."""


class Guarding(Protocol):
    """The run's say in each fault (``run.guard``)."""

    def allow(self, fault: Fault, target: str) -> None:
        """Raise UnsafeTarget if the test may not inject the fault on that target."""

    def interlock(self, reach: Reach, standing: Sequence[Reach]) -> SiteSurvey:
        """Raise PreflightRefused if the site wouldn't survive that loss beside what is lost already."""

    def spare(self, fault: Fault) -> None:
        """Raise PreflightRefused if the fault would reach production guests that the run must spare."""

    def announce(self, fault: Fault) -> None:
        """Tell people which nodes the fault takes away."""

    def forecast(self, fault: Fault, name: str, standing: Sequence[Reach]) -> None:
        """Write into the journal what will become of the guests of those nodes."""


class Injection:
    """The faults of one test.

    Args:
        before_heal: looks at the site when the test is done with its outermost fault, which is still in force.
        before_fault: gets the interlock's last survey before a fault that hits a site without another one.
    """

    def __init__(
        self,
        observer: Observer,
        watch: Watch,
        session: FaultSession,
        dead_men: DeadMen,
        guard: Guarding,
        before_heal: Callable[[], None] = lambda: None,
        before_fault: Callable[[SiteSurvey], None] = lambda survey: None,
    ) -> None:
        self._observer = observer
        self._watch = watch
        self._session = session
        self._dead_men = dead_men
        self._guard = guard
        self._before_heal = before_heal
        self._before_fault = before_fault
        self._count = 0
        self._ids: dict[str, int] = {}
        self.victims: set[str] = set()
        """Nodes that were meant to die."""
        self.journals = Journals(observer)
        self.explained = Explained(observer)
        """Lines in the journals that are no harm."""

    @contextmanager
    def broken(self, request: FaultRequest) -> Iterator[None]:
        """While open, the fault is in force; see ``faults.safety.session``."""
        self._count += 1
        name, victims = f"{request.kind}-{self._count}", request.victims
        fault = request.make(self._dead_men.tag(name))
        for victim in victims:
            self._guard.allow(fault, victim)
        observer, standing = self._observer, self._session.standing
        site = observer.site
        if fault.is_background:
            self._guard.interlock(fault.reach, standing)
            with self._session.injected(fault, name, at_most=request.at_most, grace=request.grace):
                yield
            return
        if not standing:
            self._watch.await_members()
        if fault.is_routine or fault.family == "maintenance":  # it may move guests to a node that was just fenced
            with suppress(NotMet, CantTell, NotThere):  # the interlock refuses it if an LRM doesn't work
                wait_until(nodes_can_start(), FREE_WITHIN, observer, every=5)
        resets = victims if fault.may_reset and not fault.reach.act.undone_by else ()
        logs = BmcLogs(observer, (site.nodes[victim] for victim in resets))
        self.journals.mark()
        self._guard.announce(fault)
        fault.summon(observer)  # before the interlock, whose survey must be fresh when the operator pulls
        survey = latest = self._guard.interlock(fault.reach, standing)
        majority = 2 * len(fault.reach.beside(standing).nodes) < len(site.nodes)
        ring = corosync.Ring.of(survey.totem, device=bool(survey.device_votes))
        observer.incident.settles = ring.settles
        self.victims.update(victims if request.dies else ())
        changes = ring.settles if fault.reach.costs_membership else 0.0
        news = fault.causes().made_on(victims, majority=majority, changes=changes, ids=self._node_ids())
        self._watch.for_every_rule()
        self._watch.focus(victims, fault.reach)
        may_reset = fault.may_reset or bool(fault.reach.nodes) or fault.reach.site_wide
        with self._watch.closely(victims) as longer, self.explained.by_fault(news, may_reset=may_reset):
            try:
                if longer:  # the survey must be fresh
                    latest = self._guard.interlock(fault.reach, standing)
                if fault.family in CUTS and is_tried_first(fault.reach, ring, len(site.nodes)):
                    self._guard.spare(fault)
                    trial = request.trial or request.make
                    self._try_first(trial, f"{name}-trial", unattended=fault.reach.quorum.intended)
                    latest = self._guard.interlock(fault.reach, self._session.standing)  # the trial took minutes
                if not standing:
                    self._before_fault(latest)
                if request.dies:
                    self._guard.forecast(fault, name, standing)
                self._guard.spare(fault)
                with (
                    self._leaving_down(left_down(survey, fault.reach.beside(standing))),
                    self._session.injected(fault, name, at_most=request.at_most, grace=request.grace),
                ):
                    self._watch.ledger.calmly(after=DIES_LATER if fault.may_reset else 0)
                    yield
                    note_fences(observer, victims)
                    logs.note()
                    if not standing:
                        self._before_heal()
            except WrongMachine as hit:  # the operator took these nodes down, not the cluster
                self.victims.update(hit.nodes)
                self.explained.add(fault.news.made_on(hit.nodes, majority=majority, changes=ring.settles))
                raise

    @contextmanager
    def _leaving_down(self, sids: frozenset[str]) -> Iterator[None]:
        before = self._observer.left_down
        self._observer.left_down |= sids
        try:
            yield
        finally:
            self._observer.left_down = before

    def _node_ids(self) -> dict[str, int]:
        """Return the numbers by which corosync's lines name the nodes; none if they can't be read."""
        site = self._observer.site
        if not self._ids:
            with suppress(SiteError):
                self._ids = site.cluster.node_ids()
        return self._ids

    def _try_first(self, make: Callable[[str], Fault], name: str, *, unattended: bool) -> None:
        """Make the cut for a moment. Return if quorum and storage did what was predicted, and all is whole again.

        Args:
            unattended: wait until each node has undone the cut by itself: the long cut leaves no node quorate.

        Raises:
            HarmSeen: the cut did more than was predicted, and was undone at once.
            PreflightRefused: a node did not undo it by itself.
        """
        observer = self._observer
        site, clock = observer.site, observer.site.clock
        standing = self._session.standing
        fault = make(self._dead_men.tag(name))
        begin = clock.now().mono
        gone = frozenset[str]().union(*(reach.nodes for reach in standing))
        manager = site.cluster.manager()
        guarded = [node for node, lrm in manager.lrms.items() if lrm.guarded and node not in gone]
        with self._session.injected(
            fault, name, at_most=TRIAL_LIMIT, grace=TRIAL_GRACE, trial=True, unattended=unattended
        ):
            while clock.now().mono < begin + TRIAL * SECOND:
                observer.look()
                clock.sleep(1)
            if unattended:
                by_themselves = observer.incident.broken_at + round((TRIED + corosync.LATE) * SECOND)
                clock.sleep_until(max(by_themselves, clock.now().mono))
        try:
            wait_until(quorum_whole(but=gone), REJOIN, observer)
            # otherwise the watchdogs would count through both cuts, and reset their nodes in the second
            wait_until(guarding(guarded, clock.now().utc / SECOND), REJOIN, observer)
            if site.has_ceph and not standing:  # a fault in force may have cost it copies
                wait_until(ceph.clean(), STALLED, observer)
        except (NotMet, CantTell) as error:
            raise harm_seen(NOT_WHOLE_AFTER_TRIAL("", error.last_seen, seconds=TRIAL)) from error
        self._watch.ask_witnesses()

    def hand_over(self, to: Nodes) -> None:
        """Stop each CRM that leads until one of these nodes is master; then start them again.

        A CRM that ends in good order releases the manager's lock (pve-ha-manager, CRM.pm).

        Raises:
            UnsafeTarget: the test may not do that.
            PreflightRefused: it cannot be done now.
            NotMet, CantTell: no other node became master.
        """
        site = self._observer.site
        unit, left = "pve-ha-crm", site.nodes
        self.journals.mark()
        with ExitStack() as stopped:
            while (leading := site.cluster.leading().master) not in to.names:
                node = left[leading]
                left -= {node}
                fault = ServiceStopped(leading, unit, node.units.main_pid(unit))
                self._guard.allow(fault, leading)
                self._guard.interlock(fault.reach, self._session.standing)
                name = f"{ServiceStopped.kind}-{leading}"
                stopped.enter_context(self._session.injected(fault, name, at_most=2 * TAKES_OVER, trial=True))
                wait_until(led_by(left), TAKES_OVER, self._observer)


def is_tried_first(reach: Reach, ring: corosync.Ring, cluster_size: int) -> bool:
    """Return whether a cut gets a short trial first.

    A cut that ends while corosync forms its new ring stalls all nodes for longer than one that lasts. With long
    timeouts, the trial could therefore reset nodes that the cut itself spares.
    """
    if reach.site_wide:
        return True
    if len(reach.nodes) <= 1:
        return False
    all_are_at_risk = reach.quorum.intended or len(reach.nodes) == cluster_size
    longest_stall = ring.forms + ring.consensus  # the nodes return at the last moment, and all must agree again
    return all_are_at_risk or longest_stall <= corosync.WATCHDOG_GIVES_UP

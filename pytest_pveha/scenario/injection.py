"""Take a test's request for a fault through consent, plan, interlock and watchers to ``faults.safety.session``."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Protocol

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, NotThere, PreflightRefused, SiteError, WrongMachine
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
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.ha import guarding, led_by, quorum_whole
from pytest_pveha.observe.logs.journals import Journals
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED, migrations
from pytest_pveha.observe.site_facts.agent_locks import FREE_WITHIN, nodes_can_start
from pytest_pveha.observe.watchers.bmc_log import BmcLogs
from pytest_pveha.observe.watchers.explained_log_lines import Explained
from pytest_pveha.observe.watchers.milestones import note_fences
from pytest_pveha.scenario.restarted_guests import RestartedGuests
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.lists import listed

CRM = "pve-ha-crm"

CUTS = frozenset({"network", "quorum"})
"""Families of fault that get a short trial first if they take more than one node away."""

TRIAL = 15.0
"""Seconds that a trial cut lasts. Corosync drops a node within 8 s, and no node is fenced before 57 s."""

TRIED = TRIAL_LIMIT + TRIAL_GRACE
"""Seconds after which the nodes undo the trial by themselves."""

DIES_LATER = 100.0
"""Seconds after a fault within which a watchdog may reset the victim. Until then we read the canaries more often."""

TAKES_OVER = ha_timers.LOCK + 6 * ha_timers.ROUND
"""Seconds within which another CRM becomes master, even if the old master's lock must expire first."""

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
    """Creates the fault. Its argument is the tag for all files, units and rules that the fault puts on nodes."""
    kind: str
    victims: tuple[str, ...]
    """The nodes, guests or storages that the consent must include."""
    at_most: float
    """Seconds that the fault may last."""
    dies: bool
    """Whether a victim may be reset. If not, a reset counts as harm."""
    grace: float
    """Seconds after ``at_most`` at which the nodes undo the fault by themselves."""
    trial: Callable[[str], Fault] | None
    """Creates the fault for a trial cut; None if ``make`` does."""


@dataclass(frozen=True, slots=True)
class _PendingFault:
    """A fault that the consent and the plan allow."""

    request: FaultRequest
    fault: Fault
    name: str
    """The fault's name in the journal, such as ``power-cut-1``."""
    active_faults: Sequence[Reach]
    """What the test's other active faults take away."""

    @property
    def total_reach(self) -> Reach:
        """What this fault and the active ones take away together."""
        return self.fault.reach.beside(self.active_faults)


class Guarding(Protocol):
    """What the run checks and records before each fault. ``run.guard.Guard`` implements it."""

    def allow(self, fault: Fault, target: str) -> None:
        """Raise UnsafeTarget if the test may not inject the fault on that target."""

    def keep_to_plan(self, fault: Fault, active_faults: Sequence[Reach]) -> None:
        """Raise PreflightRefused if the fault would cost the guests more than the plan has announced."""

    def interlock(self, reach: Reach, active_faults: Sequence[Reach]) -> SiteSurvey:
        """Survey the site. Raise PreflightRefused if it wouldn't survive this loss on top of the active faults."""

    def spare(self, fault: Fault) -> None:
        """Raise PreflightRefused if the fault would reach production guests that the run must spare."""

    def announce(self, fault: Fault) -> None:
        """Tell people which nodes the fault takes away."""

    def forecast(self, fault: Fault, name: str, active_faults: Sequence[Reach]) -> None:
        """Record in the journal what we expect to happen to the guests of the lost nodes."""


class Injection:
    """Injects the faults of one test.

    Args:
        before_heal: is called just before the test's outermost fault is healed.
        note_changes_by_others: gets the latest survey of the site, just before an outermost fault is injected.
    """

    def __init__(
        self,
        observer: Observer,
        watch: Watch,
        session: FaultSession,
        dead_men: DeadMen,
        guard: Guarding,
        restarted: RestartedGuests,
        before_heal: Callable[[], None] = lambda: None,
        note_changes_by_others: Callable[[SiteSurvey], None] = lambda survey: None,
    ) -> None:
        self._observer = observer
        self._watch = watch
        self._session = session
        self._dead_men = dead_men
        self._guard = guard
        self._restarted = restarted
        self._before_heal = before_heal
        self._note_changes_by_others = note_changes_by_others
        self._fault_count = 0
        self._begun: list[Fault] = []
        """The active faults that may still be under way."""
        self._corosync_ids: dict[str, int] = {}
        """A node's name → its id in corosync, once we have read it."""
        self.victims: set[str] = set()
        """The targets that the test's faults were allowed to take down."""
        self.journals = Journals(observer)
        self.explained = Explained(observer)
        """The lines in the nodes' logs that the test's faults explain."""

    @contextmanager
    def broken(self, request: FaultRequest) -> Iterator[None]:
        """Inject the requested fault if the run allows it, and heal it at the end of the ``with`` block.

        Raises:
            UnsafeTarget: the test's marker or the consent doesn't cover the fault.
            PreflightRefused: the plan doesn't cover the fault, or the site couldn't survive it now.
        """
        self._fault_count += 1
        name = f"{request.kind}-{self._fault_count}"
        fault = request.make(self._dead_men.tag(name))
        for victim in request.victims:
            self._guard.allow(fault, victim)
        active_faults = self._session.active_faults
        self._guard.keep_to_plan(fault, active_faults)

        pending = _PendingFault(request, fault, name, active_faults)
        inject = self._background_fault if fault.is_background else self._watched_fault
        with inject(pending):
            self._begun.append(fault)
            try:
                yield
            finally:
                self._begun = [other for other in self._begun if other is not fault]

    def wait_for_begun_faults(self, give_up: Callable[[Condition], Answer | None]) -> bool:
        """Wait until the moves and shutdowns that active faults have begun are over. Return whether there were any.

        One that stalls isn't awaited again. The test's own expectations judge it.
        """
        faults = self._begun
        self._begun = []

        def are_over(observer: Observer) -> Answer:
            kinds = [fault.kind for fault in faults if fault.is_under_way(observer)]
            return no(f"still under way: {', '.join(kinds)}") if kinds else yes("nothing is under way")

        if ask(are_over, self._observer).verdict == "yes":
            return False
        condition = Condition("the fault has its full effect", are_over, progress=migrations, limit=STALLED)
        with suppress(NotMet, CantTell):
            wait_until(condition, STALLED, self._observer, give_up=give_up)
        return True

    @contextmanager
    def _background_fault(self, pending: _PendingFault) -> Iterator[None]:
        """Inject a fault that takes nothing away, such as a load. It needs no watchers of its own."""
        self._guard.interlock(pending.fault.reach, pending.active_faults)
        with self._injected(pending):
            yield

    def _read_offers(self, fault: Fault) -> None:
        try:
            self._restarted.before(fault)
        except PreflightRefused:
            self._guard.interlock(fault.reach, ())  # it may know why we can't ask the guests, such as a lost quorum
            raise

    @contextmanager
    def _watched_fault(self, pending: _PendingFault) -> Iterator[None]:
        """Warn people, check that the site would survive, start the watchers, and keep the fault active in the block.

        A network cut of several nodes may get a short trial first. If the block ends without an error, record the
        fences and the BMCs' new log entries before the heal.
        """
        fault = pending.fault
        victims = pending.request.victims
        self._wait_for_earlier_recoveries(pending)
        if not pending.active_faults:
            self._read_offers(fault)
        self._watch.networks.watch(fault)
        bmc_logs = self._mark_bmc_logs(pending)
        self.journals.mark()
        self._guard.announce(fault)
        fault.summon(self._observer)  # an operator may take minutes, and the interlock's survey must be fresh
        survey = self._guard.interlock(fault.reach, pending.active_faults)

        ring = corosync.Ring.of(survey.totem, device=bool(survey.device_votes))
        self._observer.incident.settles = ring.settles  # seconds within which both sides notice a cut
        if pending.request.dies:
            self.victims.update(victims)

        with self._announced(pending), self._watching(pending, ring) as has_waited:
            latest_survey = survey
            if has_waited:
                latest_survey = self._guard.interlock(fault.reach, pending.active_faults)
            if fault.family in CUTS and is_tried_first(fault.reach, ring, len(self._observer.site.nodes)):
                latest_survey = self._make_trial_cut(pending)
            self._last_steps_before(pending, latest_survey)
            self._restarted.begin_timing()

            with self._leaving_down(left_down(survey, pending.total_reach)), self._injected(pending):
                # our test writes in the guests must be read often only while a watchdog may still reset the victim
                self._watch.ledger.read_rarely(after=DIES_LATER if fault.may_reset else 0)
                yield
                note_fences(self._observer, victims)
                bmc_logs.note()
                if not pending.active_faults:
                    self._before_heal()

    @contextmanager
    def _announced(self, pending: _PendingFault) -> Iterator[None]:
        """Show the fault as coming, until it is injected or refused. A restore breaks nothing, and isn't shown."""
        request = pending.request
        coming = self._observer.incident.coming
        if pending.fault.reach.restoring is None:
            targets = f" ({', '.join(request.victims)})" if request.victims else ""
            coming[pending.name] = f"{request.kind.replace('-', ' ')}{targets}"
        try:
            self._observer.tell("timing the guests' usual responses", "")
            yield
        finally:
            coming.pop(pending.name, None)

    def _injected(self, pending: _PendingFault) -> AbstractContextManager[None]:
        """Pass the fault to the session, which records its undo, injects it and heals it."""
        request = pending.request
        return self._session.injected(pending.fault, pending.name, at_most=request.at_most, grace=request.grace)

    def _wait_for_earlier_recoveries(self, pending: _PendingFault) -> None:
        """Wait for clustered services and, before planned work, until every node can start guests again."""
        if not pending.active_faults:
            self._watch.await_members()
        if pending.fault.is_routine or pending.fault.family == "maintenance":
            # Planned work may move guests to a node that was just fenced. If we wait in vain, the interlock refuses.
            with suppress(NotMet, CantTell, NotThere):
                wait_until(nodes_can_start(), FREE_WITHIN, self._observer, every=5)

    def _mark_bmc_logs(self, pending: _PendingFault) -> BmcLogs:
        """Remember the BMC logs of the victims that a watchdog may reset, so that new entries can be recorded."""
        is_short_cut = bool(pending.fault.reach.act.undone_by)  # it ends before any watchdog expires
        victims = pending.request.victims if pending.fault.may_reset and not is_short_cut else ()
        return BmcLogs(self._observer, [self._observer.site.nodes[victim] for victim in victims])

    @contextmanager
    def _watching(self, pending: _PendingFault, ring: corosync.Ring) -> Iterator[bool]:
        """Watch the victims closely, and treat the log lines that the fault causes as expected.

        Yields whether we had to wait for the watchers. An earlier survey of the site is then too old.
        """
        fault = pending.fault
        victims = pending.request.victims
        majority_remains = 2 * len(pending.total_reach.nodes) < len(self._observer.site.nodes)
        membership_seconds = ring.settles if fault.reach.costs_membership else 0.0
        expected_lines = fault.causes().made_on(
            victims, majority=majority_remains, changes=membership_seconds, ids=self._node_ids()
        )
        self._watch.watch_whole_site()
        self._watch.focus(victims, fault.reach)
        may_reset = fault.may_reset or bool(fault.reach.nodes) or fault.reach.site_wide
        with self._watch.closely(victims) as has_waited, self.explained.by_fault(expected_lines, may_reset=may_reset):
            try:
                yield has_waited
            except WrongMachine as mistake:  # the cluster isn't to blame for nodes that an operator took down
                self.victims.update(mistake.nodes)
                self.explained.add(fault.news.made_on(mistake.nodes, majority=majority_remains, changes=ring.settles))
                raise

    def _last_steps_before(self, pending: _PendingFault, survey: SiteSurvey) -> None:
        """Record other people's changes to guests, and a forecast if victims may go down.

        Healing leaves the recorded changes alone. During another fault we can't tell who made a change, so none counts.
        Raises PreflightRefused if the fault would hit production guests that the run must spare.
        """
        if not pending.active_faults:
            self._note_changes_by_others(survey)
        if pending.request.dies:
            self._guard.forecast(pending.fault, pending.name, pending.active_faults)
        self._guard.spare(pending.fault)

    @contextmanager
    def _leaving_down(self, guest_ids: frozenset[str]) -> Iterator[None]:
        """Tell the observer that these guests are expected to stay down during the ``with`` block."""
        before = self._observer.left_down
        self._observer.left_down |= guest_ids
        try:
            yield
        finally:
            self._observer.left_down = before

    def _node_ids(self) -> dict[str, int]:
        """Return each node's corosync id, which the log lines use; empty if the cluster doesn't respond."""
        if not self._corosync_ids:
            with suppress(SiteError):
                self._corosync_ids = self._observer.site.cluster.node_ids()
        return self._corosync_ids

    def _make_trial_cut(self, pending: _PendingFault) -> SiteSurvey:
        """Try the network cut briefly. That takes minutes, so return a new check that the site would survive."""
        fault = pending.fault
        request = pending.request
        self._guard.spare(fault)
        self._try_first(request.trial or request.make, f"{pending.name}-trial", unattended=fault.reach.quorum.intended)
        return self._guard.interlock(fault.reach, self._session.active_faults)

    def _try_first(self, make: Callable[[str], Fault], name: str, *, unattended: bool) -> None:
        """Cut the network for ``TRIAL`` seconds, and wait until the cluster has recovered.

        Args:
            unattended: let the nodes' undo timers end the cut. That proves them before a long loss of quorum.

        Raises:
            HarmSeen: the cut did more harm than predicted, and was undone at once.
            PreflightRefused: a dead-man didn't end an unattended cut.
        """
        observer = self._observer
        clock = self._observer.site.clock
        active_faults = self._session.active_faults
        fault = make(self._dead_men.tag(name))
        trial_end = clock.now().mono + TRIAL * SECOND

        lost_nodes: frozenset[str] = frozenset()
        for reach in active_faults:
            lost_nodes |= reach.nodes
        lrms = observer.site.cluster.manager().lrms
        armed_nodes = [node for node, lrm in lrms.items() if lrm.guarded and node not in lost_nodes]

        with self._session.injected(
            fault, name, at_most=TRIAL_LIMIT, grace=TRIAL_GRACE, trial=True, unattended=unattended
        ):
            while clock.now().mono < trial_end:
                observer.look()
                clock.sleep(1)
            if unattended:  # don't heal before the nodes' undo timers must have ended the cut
                undo_timers_done = observer.incident.broken_at + round((TRIED + corosync.LATE) * SECOND)
                clock.sleep_until(max(undo_timers_done, clock.now().mono))

        # Ceph can't become clean while another fault keeps some of its copies away.
        self._wait_after_trial(lost_nodes, armed_nodes, for_ceph=observer.site.has_ceph and not active_faults)
        self._watch.ask_witnesses()  # otherwise the trial and the fault may look like one fault

    def _wait_after_trial(self, lost_nodes: frozenset[str], armed_nodes: list[str], *, for_ceph: bool) -> None:
        """Wait for quorum, watchdogs and Ceph to recover from a trial cut. Raise HarmSeen if they don't.

        Args:
            lost_nodes: the nodes that other faults keep down.
            armed_nodes: the nodes with an armed watchdog. Unless they feed it again, it counts through both cuts.
        """
        observer = self._observer
        try:
            wait_until(quorum_whole(but=lost_nodes), REJOIN, observer)
            wait_until(guarding(armed_nodes, observer.site.clock.now().utc / SECOND), REJOIN, observer)
            if for_ceph:
                wait_until(ceph.clean(), STALLED, observer)
        except (NotMet, CantTell) as error:
            raise harm_seen(NOT_WHOLE_AFTER_TRIAL("", error.last_seen, seconds=TRIAL)) from error

    def hand_over(self, to: Nodes) -> None:
        """Make one of these nodes CRM master: stop the CRM of each other master in turn, then start them all again.

        A CRM that stops cleanly releases the manager's lock (pve-ha-manager, CRM.pm).

        Raises:
            UnsafeTarget: the test's marker or the consent doesn't allow stopping a CRM.
            PreflightRefused: the interlock objects.
            NotMet, CantTell: no other node became master.
        """
        site = self._observer.site
        candidates = site.nodes
        self.journals.mark()
        with ExitStack() as stopped_crms:
            master = site.cluster.leading().master
            while master not in to.names:
                node = candidates[master]
                candidates -= {node}
                fault = ServiceStopped(master, CRM, node.units.main_pid(CRM))
                self._guard.allow(fault, master)
                self._guard.interlock(fault.reach, self._session.active_faults)
                name = f"{fault.kind}-{master}"
                why = f"so that {listed(to.names, conjunction='or')} becomes the master for this test"
                self._observer.tell("", f"stopping the CRM of {master} for a moment, {why}")
                stopped_crms.enter_context(self._session.injected(fault, name, at_most=2 * TAKES_OVER, trial=True))
                wait_until(led_by(candidates), TAKES_OVER, self._observer)
                master = site.cluster.leading().master


def is_tried_first(reach: Reach, ring: corosync.Ring, cluster_size: int) -> bool:
    """Return whether a cut gets a short trial first.

    A cut of a whole room always does, and a cut of one node never. Any other does if all nodes are at risk anyway, or
    if the trial can't stall corosync for longer than the watchdogs allow.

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

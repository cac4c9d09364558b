"""Run a fault: plan it on disk and on the nodes, arm the dead-men, inject, confirm the effect, heal, confirm that."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from pytest_pveha.base.clock import SECOND, Deadline, heed_interrupt
from pytest_pveha.base.errors import (
    CantTell,
    DeadManFired,
    EvidenceError,
    HealFailed,
    NoEffect,
    NotMet,
    PartlyUndone,
    SiteError,
    StopAsked,
)
from pytest_pveha.faults.fault import Danger, Fault, Reach, planned
from pytest_pveha.faults.safety.dead_man import GRACE, Armed, DeadMen, Fired
from pytest_pveha.faults.safety.heal_fault import HEAL_PATIENCE, heal, record_fired
from pytest_pveha.faults.safety.heartbeat import LOST_AFTER, Heartbeat
from pytest_pveha.faults.safety.sentinel import Sentinel
from pytest_pveha.logbook.kinds import (
    SWITCHED_POWER,
    FaultArm,
    FaultClose,
    FaultEffect,
    FaultHeal,
    FaultInject,
    FaultPlan,
    Note,
)
from pytest_pveha.observe.answer import Answer, cant_tell
from pytest_pveha.observe.condition import Condition, Met, wait_until
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.site_facts.boots import learn_boot_times
from pytest_pveha.terms.refusals import NO_UNDO, refusal

EFFECT_WITHIN = 60.0
"""Seconds within which a fault must be seen to take effect: BMCs act within 6 s, and corosync drops a node within 8."""

LATE_EFFECT = 240.0
"""Further seconds for a BMC to confirm what its node already shows."""


POSTPONE_INTERVAL = 300 * SECOND
"""Least time between two postponements of a fault's end. So a shorter fault always ends as declared."""

DISARM_RETRY = 60.0
"""Seconds between two tries to disarm dead-men on nodes that didn't answer when their fault was healed."""


class Register(Protocol):
    """Remembers outside the run folder that this run has something to heal."""

    def opened(self) -> None:
        """Note that the run has something to heal. Called before a fault's plan is written."""

    def closed(self) -> None:
        """Note that the site is back in its original state."""

    def stop_asked(self) -> str | None:
        """Return the reason why the run must stop now, or None."""


@dataclass(slots=True)
class _TimeLimit:
    """How long an active fault may last."""

    armed: Armed
    at_most: float
    since: int
    """When the dead-men's timers started (mono ns)."""


class _Renewed(NamedTuple):
    """The undo timers of a fault that follows the heartbeat."""

    armed: Armed
    limit: float
    """Seconds after which they act although this process lives."""


class _PendingHeal(NamedTuple):
    """A fault whose ``with`` has ended, but whose heal isn't confirmed yet."""

    fault: Fault
    name: str
    began: int | None
    """When the undo was sent (mono ns); None if not yet."""


class FaultSession:
    """The faults of one test, which may be nested."""

    def __init__(self, observer: Observer, register: Register, dead_men: DeadMen) -> None:
        self._observer = observer
        self._register = register
        self._dead_men = dead_men
        self._sentinel = Sentinel(observer.site, register.stop_asked, observer.tolerate)
        self._heartbeat = Heartbeat(observer)
        self._renewed: dict[str, _Renewed] = {}
        """Name of a fault that isn't healed yet → its timers, if the heartbeat renews them."""
        self._next_disarm_try: Deadline | None = None
        """When to try again to stop the undo timers that healed faults have left on nodes."""
        self._time_limits: dict[str, _TimeLimit] = {}
        """Name of an active fault → its time limit, if that can be extended."""
        self._pending_heals: list[_PendingHeal] = []
        """The faults that have ended, and whose heal isn't confirmed yet."""
        self.unhealed: list[str] = []
        """The faults whose heal couldn't be confirmed. They make even a site that looks healthy dirty."""
        self.touched = False
        """Whether a fault of this session is on the register, so that the site must be compared and healed."""
        self.may_have_moved_guests = False
        """Whether any of these faults can make HA migrate a guest."""
        self.only_migrates_vms = False
        """Whether there is a fault, and each is planned work during which VMs keep running."""

    def close(self) -> None:
        """Stop monitoring the cluster, at the end of the test."""
        self._observer.remove_listener(self._check_view)
        self._heartbeat.close()

    @property
    def active_faults(self) -> tuple[Reach, ...]:
        """What each fault takes away, while it is active or its nodes and guests aren't back after the heal."""
        return self._sentinel.active_faults

    @contextmanager
    def injected(
        self,
        fault: Fault,
        name: str,
        *,
        at_most: float,
        grace: float = GRACE,
        trial: bool = False,
        unattended: bool = False,
        undone_by: float | None = None,
    ) -> Iterator[None]:
        """Inject the fault, and heal it at the end of the block, however the block ends.

        Dead-men are timers on the nodes that undo the fault if this process dies, or overruns the fault's time. The
        sentinel checks each poll of the cluster for losses that the fault wasn't meant to cause.

        Args:
            at_most: seconds that the fault may last; ``grace`` seconds later the dead-men fire. The time restarts
                while the test waits for work that progresses, unless a reboot would undo the fault.
            trial: this is a short trial before the test's main fault.
            unattended: every dead-man must fire during the block.
            undone_by: an earlier time for the dead-men, if the fault ends by itself and we only await its result.

        Raises:
            PreflightRefused: the fault isn't possible now; or, if ``unattended``, a dead-man didn't fire.
            NoEffect: the fault took no effect.
            HarmSeen, StopAsked: the site lost more than intended, or somebody stopped the run. Any poll of the
                cluster may raise these.
            DeadManFired: a dead-man fired while the fault was needed, or at an unknown time.
            HealFailed: the heal wasn't confirmed, so the site is dirty. If another error is already being raised,
                that error gets a note instead.
        """
        observer = self._observer
        stop_reason = self._register.stop_asked()
        if stop_reason is not None:
            raise StopAsked(stop_reason)
        # Finish earlier heals first, because their dead-men might undo this fault.
        _require_none_fired("an earlier fault", self._finish_heals())
        fired: list[Fired] = []
        plan = _make_plan(fault, name, observer, trial=trial, unattended=unattended)
        self._preflight(fault)
        limit = undone_by or at_most + grace
        seconds = limit
        if fault.follows_heartbeat:
            seconds = min(limit, max(LOST_AFTER, fault.least_undo_delay(observer)))
        else:
            self._lengthen_timers()

        # the undo is on disk before anything changes
        is_first = not self.touched
        self.only_migrates_vms = fault.migrates_vms and (is_first or self.only_migrates_vms)
        self.touched = True
        self.may_have_moved_guests |= fault.may_move_guests
        self._register.opened()
        outer_incident = observer.incident.begin()
        observer.write(FaultPlan.KIND, plan)

        failure: BaseException | None = None
        armed: Armed | None = None
        try:
            self._disarm_leftovers(observer.site.nodes.names)
            armed = _arm(fault, name, plan, observer, self._dead_men, seconds)
            if armed.nodes and seconds < limit:
                self._renewed[name] = _Renewed(armed, limit)
                self._keep_renewing(name)
            FaultArm(name, armed.nodes, armed.seconds, armed.outlives_reboot).write_to(observer.write)
            _warn_of_few_dead_men(fault, name, observer, armed)
            self._start_monitoring(fault, name, armed, at_most, grace, trial=trial)
            with fault.watching(observer):
                _inject(fault, name, observer)
                _confirm_effect(fault, name, observer, min(EFFECT_WITHIN, at_most), self._sentinel)
                yield
        except BaseException as error:  # includes pytest.fail and Ctrl-C
            failure = error
            raise
        finally:
            observer.remove_listener(self._check_view)
            self._time_limits.pop(name, None)
            try:
                if armed is not None:
                    fired = self._end(fault, name, test_continues=failure is None)
            except (HealFailed, EvidenceError) as heal_error:
                if failure is None:
                    raise
                failure.add_note(str(heal_error))
            finally:
                self._sentinel.end(name)
                self._update_monitoring()
                if self._sentinel.active_faults:  # later conditions refer to the outer fault
                    observer.incident.resume(outer_incident)

        if unattended:
            _require_all_fired(name, armed, fired)
        else:
            _require_none_fired(name, fired)

    def _preflight(self, fault: Fault) -> None:
        """Raise PreflightRefused if the fault isn't possible now, or Interrupted if a signal has come.

        Also remember the cluster's present state, with which the sentinel later detects unintended losses.
        """
        observer = self._observer
        fault.preflight(observer)
        guests = observer.site.cluster.guests()
        self._sentinel.learn(observer.look(), guests)
        heed_interrupt(observer.site.clock)

    def _keep_renewing(self, name: str) -> None:
        """Renew the fault's undo timers for its whole time limit from now on, if it follows the heartbeat."""
        if renewed := self._renewed.get(name):
            extra_wait = max(0.0, renewed.armed.seconds - LOST_AFTER)  # a longer timer's renewals end sooner
            self._heartbeat.keep(self._dead_men.tag(name), renewed.armed.nodes, renewed.limit - extra_wait)

    def _stop_renewing(self, name: str, *, is_healed: bool) -> None:
        """Leave a fault that we couldn't heal to the nodes. A healed one's leftover timers mustn't undo another."""
        renewed = self._renewed.pop(name, None)
        if renewed is None:
            return
        leftovers = self._dead_men.nodes_still_armed.intersection(renewed.armed.nodes)
        if is_healed and leftovers and renewed.armed.outlives_reboot:
            self._heartbeat.keep(self._dead_men.tag(name), sorted(leftovers))
        else:
            self._heartbeat.release(self._dead_men.tag(name))

    def _lengthen_timers(self) -> None:
        """Let the timers of the active faults wait for their whole limit, because we may be unable to renew them."""
        for name, renewed in self._renewed.items():
            self._dead_men.lengthen(name, renewed.armed, renewed.limit)

    def _start_monitoring(
        self, fault: Fault, name: str, armed: Armed, at_most: float, grace: float, *, trial: bool
    ) -> None:
        """Start the fault's time limit, and check each poll for losses that the fault isn't meant to cause.

        The limit can be extended later only if the undo timers outlive a reboot, or if there are none. A short trial of
        a fault is never extended. A background fault, such as a load, takes nothing away, so the sentinel ignores it.
        """
        can_postpone = armed.outlives_reboot or not armed.nodes
        if can_postpone and not trial:
            self._time_limits[name] = _TimeLimit(armed, at_most, self._observer.site.clock.now().mono)
        if not fault.is_background:
            # one poll may take ten seconds, and so overrun a short trial, which ends right afterwards anyway
            seconds = at_most + grace if trial else at_most
            self._sentinel.begin(name, fault.reach, seconds)
        self._update_monitoring()

    def _end(self, fault: Fault, name: str, *, test_continues: bool) -> list[Fired]:
        """Heal the fault, and return the nodes' undo timers that may have fired before the heal.

        If the wait for a node's boot could outlast an outer fault, only switch the node on, and confirm the heal later.
        """
        observer = self._observer
        may_confirm_later = test_continues and fault.means in SWITCHED_POWER
        if not may_confirm_later or not self._sentinel.another_ends_within(name, HEAL_PATIENCE):
            self._pending_heals.append(_PendingHeal(fault, name, began=None))
            return self._finish_heals()

        with observer.site.clock.shielded(), observer.deferring_journal_errors(), suppress(SiteError, PartlyUndone):
            FaultHeal(name).write_to(observer.write)
            self._pending_heals.append(_PendingHeal(fault, name, began=observer.site.clock.now().mono))
            fault.heal(observer)
            fault.healed(observer)  # only a boot after the first call counts
            return []
        return self._finish_heals()  # switching on has failed, so the heal can't wait

    def _finish_heals(self) -> list[Fired]:
        """Complete all pending heals, newest first, even if one fails.

        Returns the nodes' undo timers that may have fired before their heal. Raises HealFailed if a heal fails.
        """
        if not self._pending_heals:
            return []
        fault, name, began = self._pending_heals.pop()
        try:
            fired = heal(fault, name, self._observer, self._dead_men, began)
        except HealFailed:
            self.unhealed.append(name)
            raise
        finally:
            fired_for_older_faults = self._finish_heals()
            self._stop_renewing(name, is_healed=name not in self.unhealed)
        return fired + fired_for_older_faults

    def _update_monitoring(self) -> None:
        """Check each poll of the cluster for as long as a fault is active or an undo timer is left on a node.

        Also keep API requests away from the nodes that the faults took down.
        """
        if self._sentinel.active_faults or self._dead_men.nodes_still_armed:
            self._observer.add_listener(self._check_view, first=True)
        else:
            self._observer.remove_listener(self._check_view)
        self._observer.site.cluster.shun("broken", self._sentinel.lost)
        self._observer.incident.in_force = bool(self._sentinel.active_faults)

    def _check_view(self, view: View) -> None:
        """Handle one poll of the cluster: raise on unintended harm, and retry stopping leftover undo timers."""
        if self._sentinel.active_faults:
            self._extend_time_limits()
            self._sentinel(view)
            self._observer.site.cluster.shun("broken", self._sentinel.lost)

        if not self._dead_men.nodes_still_armed or view.membership is None:
            return
        if self._next_disarm_try is None or self._next_disarm_try.expired():
            self._next_disarm_try = self._observer.site.clock.deadline(DISARM_RETRY)
            online_nodes = [node for node, is_online in view.membership.online.items() if is_online]
            self._disarm_leftovers(online_nodes)

    def _extend_time_limits(self) -> None:
        """Restart each active fault's time limit and undo timers if awaited work, such as a migration, progressed.

        This happens at most once in ``POSTPONE_INTERVAL``. If a timer can't be restarted, the old limit stays.
        """
        now = self._observer.site.clock.now().mono
        for name, limit in self._time_limits.items():
            has_progressed = self._observer.advanced > limit.since
            if not has_progressed or now - limit.since < POSTPONE_INTERVAL:
                continue
            limit.since = now
            with self._observer.tolerating(f"{name} ends as declared, before its undo timers act", SiteError):
                self._dead_men.postpone(name, limit.armed)
                self._keep_renewing(name)
                self._sentinel.prolong(name, now + round(limit.at_most * SECOND))

    def _disarm_leftovers(self, nodes: Iterable[str]) -> None:
        """Stop the undo timers that healed faults left on these nodes, and record any that had fired.

        A leftover timer might undo a later fault.
        """
        for name, fired in self._dead_men.retry_disarming(nodes, self._observer.tolerate).items():
            record_fired(self._observer.write, name, fired)


def _make_plan(fault: Fault, name: str, observer: Observer, *, trial: bool, unattended: bool) -> dict[str, Any]:
    """Return the fault's plan: the facts with which ``pveha heal`` can undo the fault from any machine."""
    plan = {"fault": name, **planned(fault, observer.site), "trial": trial, "unattended": unattended}
    boot_times = learn_boot_times(observer, fault.reach.nodes)
    if boot_times:
        plan["boots"] = boot_times
    if observer.left_down:
        plan["left_down"] = sorted(observer.left_down)
    return plan


def _require_none_fired(name: str, fired: Sequence[Fired]) -> None:
    """Raise DeadManFired if a node's undo timer has ended the fault ``name`` while the test still needed it."""
    if fired:
        nodes = ", ".join(dead_man.node for dead_man in fired)
        raise DeadManFired(
            f"{nodes} undid {name} without being asked, while it was still wanted: what was measured proves "
            f"nothing. Was the run held up, or a node's clock changed?"
        )


def _require_all_fired(name: str, armed: Armed | None, fired: Sequence[Fired]) -> None:
    """After a trial that the nodes had to undo by themselves, raise PreflightRefused unless every timer fired."""
    if armed is None:
        return
    fired_nodes = {dead_man.node for dead_man in fired}
    idle = sorted(set(armed.nodes) - fired_nodes)
    if idle:
        raise refusal(
            NO_UNDO,
            f"the undo timer of {', '.join(idle)} did not undo {name} by itself, as it must if the test machine "
            "fails; the run has undone it, and starts no fault that lasts longer",
        )


def _arm(fault: Fault, name: str, plan: dict[str, Any], observer: Observer, dead_men: DeadMen, seconds: float) -> Armed:
    """Write the plan to the nodes and start their undo timers. On any error, record the fault as not injected."""
    try:
        dead_men.plan(name, plan)
        observer.look()  # writing to a node that is off takes long, and the site must be watched
        armed = dead_men.arm(name, fault.dead_man(observer, dead_men.base_path(name)), seconds)
        observer.look()  # arming takes long, too, and this shows the site right before the fault
        heed_interrupt(observer.site.clock)
        return armed
    except BaseException:
        with observer.site.clock.shielded():
            dead_men.disarm(name)
            FaultClose(name, "not_injected").write_to(observer.write)
        raise


def _warn_of_few_dead_men(fault: Fault, name: str, observer: Observer, armed: Armed) -> None:
    """Record and tell the user if only one node, or none, would switch the victim on if we died."""
    if fault.danger != Danger.POWER:
        return
    if not armed.nodes:
        who = "no node"
    elif armed.outlives_reboot and len(armed.nodes) == 1:
        who = f"{armed.nodes[0]} alone"
    else:
        return
    warning = f"{who} would undo it if the test machine failed. By hand: {fault.undo}"
    Note(f"{name}: {warning}").write_to(observer.write)
    observer.tell("", f"{name}: {warning}")


def _inject(fault: Fault, name: str, observer: Observer) -> None:
    """Inject the fault, and record the times before and after the injection."""
    clock = observer.site.clock
    before = observer.incident.inject()
    fault.inject(observer)
    FaultInject(name, before, clock.now().mono).write_to(observer.write)
    observer.incident.coming.pop(name, None)
    observer.tell("waiting until: the fault takes effect", "")


def _confirm_effect(fault: Fault, name: str, observer: Observer, within: float, sentinel: Sentinel) -> None:
    """Wait until the fault has taken effect, and record the result. Raises NoEffect if no effect was observed."""
    last_answer = cant_tell("nothing was seen")

    def ask(observer: Observer) -> Answer:
        nonlocal last_answer
        last_answer = fault.took_effect(observer)
        return last_answer

    try:
        met = _wait_for_effect(fault, Condition("the fault takes effect", ask), within, observer)
    except NotMet as error:
        raise _record_no_effect(observer, name, "no", error.last_seen) from error
    except CantTell as error:
        raise _record_no_effect(observer, name, "cant_tell", error.last_seen) from error
    except StopAsked as error:
        # the sentinel stops a short fault before this wait times out
        if last_answer.verdict == "no" and sentinel.is_overdue(name):
            raise _record_no_effect(observer, name, "no", last_answer.saw) from error
        raise
    FaultEffect(name, "yes", met.saw, met.low, met.high).write_to(observer.write)


def _wait_for_effect(fault: Fault, took_effect: Condition, within: float, observer: Observer) -> Met:
    """Wait for the condition, and for ``LATE_EFFECT`` longer if only a slow BMC's confirmation is missing."""
    try:
        return wait_until(took_effect, within, observer, every=0.5)
    except NotMet, CantTell:
        if not fault.awaits_confirmation(observer):
            raise
        return wait_until(took_effect, LATE_EFFECT, observer, every=0.5)


def _record_no_effect(observer: Observer, name: str, answer: str, seen: str) -> NoEffect:
    """Record that the fault ``name`` showed no effect, and return the error to raise."""
    FaultEffect(name, answer, seen).write_to(observer.write)
    return NoEffect(f"{name} had no effect, so the test proves nothing: {seen}")

"""Run a fault: plan it on disk and on the nodes, arm the dead-men, inject, confirm the effect, heal, confirm that."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Protocol

from pytest_pveha.clock import SECOND, Deadline, heed_interrupt
from pytest_pveha.errors import (
    CantTell,
    DeadManFired,
    EvidenceError,
    HealFailed,
    NoEffect,
    NotMet,
    PartlyUndone,
    SiteError,
    StopAsked,
    Unnamed,
    WaitTimeout,
)
from pytest_pveha.faults.fault import Danger, Fault, Reach, planned
from pytest_pveha.faults.safety.dead_man import GRACE, Armed, DeadMen, Fired
from pytest_pveha.faults.safety.sentinel import Sentinel
from pytest_pveha.observe.answer import Answer, cant_tell, no
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.site_facts.boots import boot_time, learn_boot_times
from pytest_pveha.observe.site_facts.reachable import answering
from pytest_pveha.record.journal import Write
from pytest_pveha.record.kinds import (
    SWITCHED_POWER,
    FaultArm,
    FaultClose,
    FaultEffect,
    FaultFired,
    FaultHeal,
    FaultHealed,
    FaultInject,
    FaultPlan,
    Note,
)
from pytest_pveha.terms.refusals import NO_UNDO, refusal

EFFECT = 60.0
"""Seconds within which a fault must be seen to take effect: BMCs act within 6 s, and corosync drops a node within 8."""

LATE_EFFECT = 240.0
"""Further seconds for a BMC to confirm what its node already shows."""

HEAL_WITHIN = 60.0
"""Seconds after which a fault that isn't seen healed is healed again."""

HEAL_PATIENCE = 900.0
"""Seconds without progress after which healing is given up, unless a node may still be booting. An operator has the
time that the inventory gives them."""

POSTPONE = 300 * SECOND
"""Least time between two postponements of a fault's end. So a shorter fault always ends as declared."""

CHASE = 60.0
"""Seconds between two tries to disarm dead-men on nodes that didn't answer when their fault was healed."""


class Register(Protocol):
    """Remembers outside the run folder that this run has something to heal."""

    def opened(self) -> None:
        """Called before the plan line is written."""

    def closed(self) -> None:
        """Called when the site is as found again."""

    def stop_asked(self) -> str | None:
        """Return why the campaign must end now; None if it may go on."""


@dataclass(slots=True)
class _Term:
    """How long an active fault may last."""

    armed: Armed
    at_most: float
    since: int
    """When its dead-men's timers began (mono ns)."""


class FaultSession:
    """The faults of one test, which may be nested."""

    def __init__(self, observer: Observer, register: Register, dead_men: DeadMen) -> None:
        self._observer = observer
        self._register = register
        self._dead_men = dead_men
        self._sentinel = Sentinel(observer.site, register.stop_asked, observer.tolerate)
        self._next: Deadline | None = None
        self._terms: dict[str, _Term] = {}
        self._ending: list[tuple[Fault, str, int | None]] = []
        """Faults whose ``with`` has ended, but that aren't seen healed yet, each with its name and its heal's start."""
        self.unhealed: list[str] = []
        """Faults that weren't seen healed. They make the site dirty, however it looks."""
        self.touched = False
        """Whether a fault of this session is on the register, so that the site must be compared and healed."""

    def close(self) -> None:
        """Stop checking views at the end of the test."""
        self._observer.remove_listener(self._look)

    @property
    def standing(self) -> tuple[Reach, ...]:
        """What active faults, and healed ones whose losses aren't back, take away."""
        return self._sentinel.standing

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
    ) -> Iterator[None]:
        """Inject the fault, and heal it at the end of the ``with``, whatever happened in it.

        Args:
            at_most: seconds that the fault may last; ``grace`` seconds later the nodes undo it themselves. They begin
                anew while the test waits for work that progresses, unless a reboot would undo the fault.
            trial: this is a short trial before the fault that the test is about.
            unattended: every node must undo it by itself while the ``with`` is open.

        Raises:
            PreflightRefused: the fault isn't possible now; or, if ``unattended``, a node didn't undo it.
            NoEffect: the fault took no effect.
            HarmSeen, StopAsked: the site lost more than was meant, or somebody stopped the run. Any look at the site
                may raise them.
            DeadManFired: a node undid the fault while it was needed, or at an unknown time.
            HealFailed: the fault wasn't seen healed, so the site is dirty. If another error is being raised, this
                becomes a note on it.
        """
        observer, dead_men = self._observer, self._dead_men
        if (why := self._register.stop_asked()) is not None:
            raise StopAsked(why)
        fired = self._finish_heals()  # their dead-men might undo this fault
        plan = {"fault": name, **planned(fault, observer.site), "trial": trial, "unattended": unattended}
        if boots := learn_boot_times(observer, fault.reach.nodes):
            plan["boots"] = boots
        if observer.left_down:
            plan["left_down"] = sorted(observer.left_down)
        fault.preflight(observer)
        guests = observer.site.cluster.guests()
        self._sentinel.learn(observer.look(), guests)
        heed_interrupt(observer.site.clock)
        self.touched = True
        self._register.opened()
        outer = observer.incident.begin()
        observer.write(FaultPlan.KIND, plan)
        body: BaseException | None = None
        armed: Armed | None = None
        try:
            self._chase(observer.site.nodes.names)  # a dead-man of an earlier fault might undo this one
            armed = _arm(fault, name, plan, observer, dead_men, at_most + grace)
            FaultArm(name, armed.nodes, armed.seconds, armed.outlives_reboot).write_to(observer.write)
            _tell_how_few(fault, name, observer, armed)
            if not trial and (armed.outlives_reboot or not armed.nodes):
                self._terms[name] = _Term(armed, at_most, observer.site.clock.now().mono)
            # a look may take ten seconds: a trial that it makes longer is over right after it
            if not fault.is_background:
                self._sentinel.begin(name, fault.reach, at_most + grace if trial else at_most)
            self._watch()
            with fault.watching(observer):
                _inject(fault, name, observer)
                _confirm(fault, name, observer, min(EFFECT, at_most), self._sentinel)
                yield
        except BaseException as error:  # pytest.fail and Ctrl-C are no Exceptions
            body = error
            raise
        finally:
            observer.remove_listener(self._look)
            self._terms.pop(name, None)
            try:
                if armed is not None:
                    fired += self._end(fault, name, goes_on=body is None)
            except (HealFailed, EvidenceError) as dirty:
                if body is None:
                    raise
                body.add_note(str(dirty))
            finally:
                self._sentinel.end(name)
                self._watch()
                if self._sentinel.standing:  # later questions are about the outer fault
                    observer.incident.resume(outer)
        if unattended:
            _all_acted(name, armed, fired)
        elif fired:
            nodes = ", ".join(dead_man.node for dead_man in fired)
            raise DeadManFired(
                f"{nodes} undid {name} without being asked, while it was still wanted: what was measured proves "
                f"nothing. Was the run held up, or a node's clock changed?"
            )

    def _end(self, fault: Fault, name: str, *, goes_on: bool) -> list[Fired]:
        """Heal the fault. Wait for its node's boot later if that wait could outlast an outer fault."""
        observer = self._observer
        if goes_on and fault.means in SWITCHED_POWER and self._sentinel.another_ends_within(name, HEAL_PATIENCE):
            with observer.site.clock.shielded(), observer.undeterred(), suppress(SiteError, PartlyUndone):
                FaultHeal(name).write_to(observer.write)
                self._ending.append((fault, name, observer.site.clock.now().mono))
                fault.heal(observer)
                fault.healed(observer)  # a boot counts from the first question on
                return []
        else:
            self._ending.append((fault, name, None))
        return self._finish_heals()

    def _finish_heals(self) -> list[Fired]:
        """Heal each fault that has ended until that is seen, the last one first, and also if another heal fails."""
        if not self._ending:
            return []
        fault, name, began = self._ending.pop()
        try:
            fired = heal(fault, name, self._observer, self._dead_men, began)
        except HealFailed:
            self.unhealed.append(name)
            raise
        finally:
            of_others = self._finish_heals()
        return fired + of_others

    def _watch(self) -> None:
        """Check every view while a fault is active or a dead-man is left. Tell the site which nodes not to ask."""
        if self._sentinel.standing or self._dead_men.astray:
            self._observer.add_listener(self._look, first=True)
        else:
            self._observer.remove_listener(self._look)
        self._observer.site.cluster.shun("broken", self._sentinel.lost)
        self._observer.incident.in_force = bool(self._sentinel.standing)

    def _look(self, view: View) -> None:
        if self._sentinel.standing:
            self._postpone()
            self._sentinel(view)
            self._observer.site.cluster.shun("broken", self._sentinel.lost)
        if self._dead_men.astray and view.membership is not None and (self._next is None or self._next.expired()):
            self._next = self._observer.site.clock.deadline(CHASE)
            self._chase(name for name, online in view.membership.online.items() if online)

    def _postpone(self) -> None:
        """Give each active fault its whole time again if work has progressed. A dead run postpones nothing."""
        now = self._observer.site.clock.now().mono
        for name, term in self._terms.items():
            if self._observer.advanced > term.since and now - term.since >= POSTPONE:
                term.since = now
                with self._observer.tolerating(f"{name} ends as declared, before its dead-men act", SiteError):
                    self._dead_men.postpone(name, term.armed)
                    self._sentinel.prolong(name, now + round(term.at_most * SECOND))

    def _chase(self, nodes: Iterable[str]) -> None:
        """Disarm dead-men of healed faults on nodes that are back. Record those that had acted."""
        for name, fired in self._dead_men.chase(nodes, self._observer.tolerate).items():
            tell_fired(self._observer.write, name, fired)


def _all_acted(name: str, armed: Armed | None, fired: Sequence[Fired]) -> None:
    """Raise PreflightRefused if a dead-man didn't act."""
    idle = sorted(set(armed.nodes if armed else ()) - {dead_man.node for dead_man in fired})
    if idle:
        raise refusal(
            NO_UNDO,
            f"the dead-man of {', '.join(idle)} did not undo {name} by itself, as it must if we die; it was undone "
            f"from here, and nothing that lasts longer is made",
        )


def _arm(fault: Fault, name: str, plan: dict[str, Any], observer: Observer, dead_men: DeadMen, seconds: float) -> Armed:
    """Write the plan to the nodes and arm the dead-men. If that fails, record the fault as not injected."""
    try:
        dead_men.plan(name, plan)
        observer.look()  # writing to a node that is off takes long, and the site must be watched
        armed = dead_men.arm(name, fault.dead_man(observer, dead_men.kept(name)), seconds)
        observer.look()  # arming takes long, too, and this shows the site right before the fault
        heed_interrupt(observer.site.clock)
        return armed
    except BaseException:
        with observer.site.clock.shielded():
            dead_men.disarm(name)
            FaultClose(name, "not_injected").write_to(observer.write)
        raise


def _tell_how_few(fault: Fault, name: str, observer: Observer, armed: Armed) -> None:
    """Record and tell the user if only one node, or none, would switch the victim on if we died."""
    alone = armed.outlives_reboot and len(armed.nodes) == 1
    if fault.danger != Danger.POWER or (armed.nodes and not alone):
        return
    who = f"{armed.nodes[0]} alone" if alone else "no node"
    warning = f"{who} would undo it if we died. By hand: {fault.undo}"
    Note(f"{name}: {warning}").write_to(observer.write)
    observer.tell("", f"{name}: {warning}")


def _inject(fault: Fault, name: str, observer: Observer) -> None:
    clock = observer.site.clock
    before = observer.incident.inject()
    fault.inject(observer)
    FaultInject(name, before, clock.now().mono).write_to(observer.write)


def _confirm(fault: Fault, name: str, observer: Observer, within: float, sentinel: Sentinel) -> None:
    last = cant_tell("nothing was seen")

    def ask(observer: Observer) -> Answer:
        nonlocal last
        last = fault.took_effect(observer)
        return last

    def without_effect(answer: str, seen: str) -> NoEffect:
        FaultEffect(name, answer, seen).write_to(observer.write)
        return NoEffect(f"{name} had no effect, so the test proves nothing: {seen}")

    effective = Condition(f"{name} took effect", ask)
    try:
        try:
            met = wait_until(effective, within, observer, every=0.5)
        except (NotMet, CantTell):
            if not fault.awaits_confirmation(observer):
                raise
            met = wait_until(effective, LATE_EFFECT, observer, every=0.5)
    except (NotMet, CantTell) as error:
        raise without_effect("no" if isinstance(error, NotMet) else "cant_tell", error.last_seen) from error
    except StopAsked as error:
        if last.verdict == "no" and sentinel.is_overdue(name):  # a short fault's time is up before this wait ends
            raise without_effect("no", last.saw) from error
        raise
    FaultEffect(name, "yes", met.saw, met.low, met.high).write_to(observer.write)


def _answering(observer: Observer) -> tuple[str, ...]:
    """Return the nodes that answer, also if they aren't members again yet."""
    names = []
    for node in observer.site.nodes:
        with suppress(SiteError):
            names += [node.name] * bool(answering(observer.site.clock, node.addresses))
    return tuple(names)


def tell_fired(write: Write, name: str, fired: Iterable[Fired]) -> None:
    """Record each dead-man that had acted. The judge decides what that means."""
    for dead_man in fired:
        FaultFired(name, [dead_man.node], dead_man.low, dead_man.high).write_to(write)


class _Patience:
    """Tells how long healing a fault goes on: while its work progresses, and then until its nodes can have booted."""

    def __init__(self, fault: Fault, observer: Observer) -> None:
        self._fault, self._observer = fault, observer
        boot = max((boot_time(observer, name).allowance for name in fault.reach.nodes), default=0.0)
        boots = 2 if fault.may_reset and fault.danger == Danger.POWER else 1  # its own, and one after our reset
        self._seconds = max(HEAL_PATIENCE, STALLED + boots * boot)
        self._marks: set[Hashable] = set()
        self._advanced = observer.site.clock.now().mono
        self.stalled = False
        """Whether the last look showed that the work has stalled. A look that failed shows nothing."""

    def look(self) -> None:
        """Ask how far the work has come."""
        self.stalled = False
        with suppress(SiteError):
            if new := set(self._fault.healing_marks(self._observer)) - self._marks:
                self._marks |= new
                self._advanced = self._observer.site.clock.now().mono
            self.stalled = self._idle >= STALLED

    @property
    def is_over(self) -> bool:
        """Whether to give up."""
        return self._idle >= self._seconds

    @property
    def _idle(self) -> float:
        return (self._observer.site.clock.now().mono - self._advanced) / SECOND


def _never(name: str, why: str) -> Condition:
    return Condition(name, lambda observer: no(why))


def heal(fault: Fault, name: str, observer: Observer, dead_men: DeadMen, began: int | None = None) -> list[Fired]:
    """Heal the fault until that is seen, and disarm its dead-men. Return those that may have acted before.

    Signals are held back meanwhile.

    Args:
        began: when the heal began (mono ns), if the journal already says so.

    Raises:
        HealFailed: the fault wasn't seen healed after several tries; the message says what to type.
        EvidenceError: the fault is healed, but the journal couldn't be written.
    """
    clock = observer.site.clock
    with clock.shielded(), observer.undeterred():
        if began is None:
            FaultHeal(name).write_to(observer.write)
            began = clock.now().mono
        patience = _Patience(fault, observer)
        while True:
            last, undone = "", Condition(f"{name} healed", fault.healed)
            try:
                fault.heal(observer)
                if patience.stalled:
                    fault.heal_stalled(observer)
            except Unnamed as error:  # trying again doesn't help
                last = str(error)
                break
            except PartlyUndone as error:
                last, undone = str(error), _never(undone.name, str(error))
            except SiteError as error:
                last = str(error)
            try:
                met = wait_until(undone, HEAL_WITHIN, observer, every=2)
            except (NotMet, WaitTimeout) as error:
                last = last or str(error)
                patience.look()
                if patience.is_over and observer.questions.over():
                    break
                continue
            FaultHealed(name, "yes", met.saw).write_to(observer.write)
            healed = began if fault.means in SWITCHED_POWER else clock.now().mono
            fired = dead_men.disarm(name, _answering(observer))
            tell_fired(observer.write, name, fired)
            FaultClose(name, "healed").write_to(observer.write)
            return [dead_man for dead_man in fired if not dead_man.after(healed)]
        answer = cant_tell(last)
        FaultHealed(name, answer.verdict, last).write_to(observer.write)
        FaultClose(name, "not_healed").write_to(observer.write)
        raise HealFailed(
            f"the site is DIRTY: {name} could not be undone ({last}). By hand: {fault.undo}; then `pveha heal`."
        )

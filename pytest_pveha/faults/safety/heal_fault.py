"""Undo one fault, confirm the undo, and disarm the fault's dead-men. Tests and ``pveha heal`` both use this."""

from collections.abc import Hashable, Iterable
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import (
    HealFailed,
    NotMet,
    PartlyUndone,
    SiteError,
    Unnamed,
    WaitTimeout,
)
from pytest_pveha.faults.fault import Danger, Fault
from pytest_pveha.faults.safety.dead_man import DeadMen, Fired
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import (
    SWITCHED_POWER,
    FaultClose,
    FaultFired,
    FaultHeal,
    FaultHealed,
)
from pytest_pveha.observe.answer import no
from pytest_pveha.observe.condition import Condition, Met, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.site_facts.boots import boot_time
from pytest_pveha.observe.site_facts.reachable import responding

HEAL_WITHIN = 60.0
"""Seconds after which an unconfirmed undo is repeated."""

HEAL_PATIENCE = 900.0
"""Seconds without progress after which healing is given up, unless a node may still be booting. An operator has the
time that the inventory gives them."""


def heal(fault: Fault, name: str, observer: Observer, dead_men: DeadMen, began: int | None = None) -> list[Fired]:
    """Undo the fault until that is confirmed, and stop the nodes' undo timers (dead-men). Signals wait meanwhile.

    Returns the dead-men that may have fired before the heal.

    Args:
        began: when the heal began (mono ns), if the journal already has that line.

    Raises:
        HealFailed: the heal wasn't confirmed after several tries; the message says what to type.
        EvidenceError: the fault is healed, but the journal couldn't be written.
    """
    clock = observer.site.clock
    with clock.shielded(), observer.deferring_journal_errors():
        if began is None:
            FaultHeal(name).write_to(observer.write)
            began = clock.now().mono
        confirmation = _undo_until_confirmed(fault, name, observer)
        FaultHealed(name, "yes", confirmation.saw).write_to(observer.write)

        # a power cut ends with our "on", although only the node's boot confirms the heal
        healed_at = began if fault.means in SWITCHED_POWER else clock.now().mono
        fired = dead_men.disarm(name, _responding_nodes(observer))
        record_fired(observer.write, name, fired)
        FaultClose(name, "healed").write_to(observer.write)
        return [dead_man for dead_man in fired if not dead_man.after(healed_at)]


def _undo_until_confirmed(fault: Fault, name: str, observer: Observer) -> Met:
    """Repeat the undo until the fault is confirmed healed. On giving up, record the failure and raise HealFailed.

    A stalled undo is forced. We give up when there has been no progress for too long, and no operator still has time to
    answer a request.
    """
    progress = _HealProgress(fault, observer)
    while True:
        problem = ""
        healed = Condition(f"{name} healed", fault.healed)
        try:
            fault.heal(observer)
            if progress.is_stalled:
                fault.heal_stalled(observer)
        except Unnamed as error:  # trying again doesn't help
            problem = str(error)
            break
        except PartlyUndone as error:  # the site may look healed, so only wait for the next try
            problem = str(error)
            healed = _never_met(healed.name, problem)
        except SiteError as error:  # the undo may have worked anyway
            problem = str(error)

        try:
            return wait_until(healed, HEAL_WITHIN, observer, every=2)
        except (NotMet, WaitTimeout) as error:
            problem = problem or str(error)
        progress.poll()
        if progress.has_timed_out and observer.questions.over():
            break

    FaultHealed(name, "cant_tell", problem).write_to(observer.write)
    FaultClose(name, "not_healed").write_to(observer.write)
    raise HealFailed(
        f"the cluster is DIRTY: {name} could not be undone ({problem}). By hand: {fault.undo}; then `pveha heal`."
    )


def _never_met(name: str, reason: str) -> Condition:
    """Return a condition that always answers "no", with this reason."""
    return Condition(name, lambda observer: no(reason))


def _responding_nodes(observer: Observer) -> tuple[str, ...]:
    """Return the names of the nodes that respond, including those that haven't rejoined the cluster yet."""
    names = []
    for node in observer.site.nodes:
        with suppress(SiteError):
            if responding(observer.site.clock, node):
                names.append(node.name)
    return tuple(names)


def record_fired(write: Write, name: str, fired: Iterable[Fired]) -> None:
    """Write a journal line for each fired dead-man of the fault ``name``. The judge draws the conclusions."""
    for dead_man in fired:
        FaultFired(name, [dead_man.node], dead_man.low, dead_man.high).write_to(write)


class _HealProgress:
    """Decides how long a heal continues: while the work progresses, and then until the nodes can have booted."""

    def __init__(self, fault: Fault, observer: Observer) -> None:
        self._fault = fault
        self._observer = observer
        self._timeout = _heal_timeout(fault, observer)
        self._seen_marks: set[Hashable] = set()
        """The values with which the fault has told how far its undo is. A new one means progress."""
        self._last_progress = observer.site.clock.now().mono
        """When the last new mark appeared (mono ns)."""
        self.is_stalled = False
        """Whether the last poll showed that the work has stalled. False if that poll failed."""

    def poll(self) -> None:
        """Update ``is_stalled``. The fault reports marks of how far its undo has come, and a new mark is progress."""
        self.is_stalled = False
        with suppress(SiteError):
            new_marks = set(self._fault.healing_marks(self._observer)) - self._seen_marks
            if new_marks:
                self._seen_marks |= new_marks
                self._last_progress = self._observer.site.clock.now().mono
            self.is_stalled = self._seconds_without_progress >= STALLED

    @property
    def has_timed_out(self) -> bool:
        """Whether the heal has made no progress for so long that we may give up."""
        return self._seconds_without_progress >= self._timeout

    @property
    def _seconds_without_progress(self) -> float:
        return (self._observer.site.clock.now().mono - self._last_progress) / SECOND


def _heal_timeout(fault: Fault, observer: Observer) -> float:
    """Return the seconds without progress after which we give up healing this fault."""
    slowest_boot = 0.0
    for node in fault.reach.nodes:
        slowest_boot = max(slowest_boot, boot_time(observer, node).allowance)
    boots = 1
    if fault.may_reset and fault.danger == Danger.POWER:
        boots = 2  # the node's own boot, and another after our reset
    return max(HEAL_PATIENCE, STALLED + boots * slowest_boot)

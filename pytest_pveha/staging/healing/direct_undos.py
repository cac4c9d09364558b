"""Undo what a test changed by calling a handle's method instead of injecting a fault.

Only what ``heal_site`` wouldn't put right needs an undo of its own. Each is idempotent.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass
from functools import partial

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import CantTell, HealFailed, NotMet, SiteError
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.ha_requests import request
from pytest_pveha.faults.mains import MainsCut
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.process import STOP
from pytest_pveha.faults.safety.heal_fault import HEAL_PATIENCE
from pytest_pveha.faults.shutdown import CleanPowerOff
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer

AGAIN = 10.0
"""Seconds between two tries of an undo."""


@dataclass(frozen=True, slots=True)
class DirectUndo:
    """What something was before a test changed it."""

    what: str
    """``power``, ``mains``, ``shutdown``, ``unit``, ``state`` (HA's) or ``failback``."""
    target: str
    """A node or a guest."""
    before: str = "on"
    unit: str = ""

    def __str__(self) -> str:
        return f"{self.unit or self.what} of {self.target} is {self.before} again"

    def to_json(self) -> dict[str, str]:
        return asdict(self)


def open_undos(lines: Iterable[Line]) -> list[DirectUndo]:
    """Return the journal's undos since the site was last seen as found, the oldest first."""
    undos: list[DirectUndo] = []
    for _, note in of_kind(lines, Note):
        if note.undo is not None:
            undos.append(DirectUndo(**note.undo))
        elif note.undone:  # the site was as found here
            undos.clear()
    return undos


def undo_all(observer: Observer, undos: Sequence[DirectUndo]) -> None:
    """Repeat each undo until the site shows its effect: those of power first, then the others from the newest on.

    Raises:
        HealFailed: some weren't seen done. The others were tried all the same.
    """
    failed = []
    with observer.site.clock.shielded(), observer.deferring_journal_errors():
        for undo in sorted(reversed(undos), key=lambda undo: undo.what not in _OF_POWER):
            try:
                wait_until(Condition(str(undo), partial(_try, undo)), HEAL_PATIENCE, observer, every=AGAIN)
            except (NotMet, CantTell) as error:
                failed.append(str(error))
        if failed:
            raise HealFailed(f"the cluster is DIRTY: {'; '.join(failed)}. Repair it by hand, then type `pveha heal`.")


_OF_POWER: dict[str, Callable[[str], Fault]] = {
    "power": PowerCut,
    "mains": MainsCut,
    "shutdown": lambda node: CleanPowerOff(node, ""),
}


def _try(undo: DirectUndo, observer: Observer) -> Answer:
    """Carry out the undo once, and answer whether the site now shows the earlier state."""
    site = observer.site
    target = undo.target
    try:
        if undo.what in _OF_POWER:
            fault = _OF_POWER[undo.what](target)
            fault.heal(observer)
            return fault.healed(observer)
        if undo.what == "unit":
            units = site.nodes[target].units
            restore = units.give_back if undo.before == "active" else units.stop
            restore(undo.unit, site.clock.deadline(STOP))
        elif undo.what == "state":
            request(observer, target, undo.before)
        else:
            site.cluster.set_failback(target, undo.before, site.clock.deadline(READ))
        state_now = as_it_is(observer, undo.what, target, undo.unit)
    except SiteError as error:
        return cant_tell(str(error))
    saw = f"it is {state_now.before}"  # ``as_it_is`` returns the undo that would restore the present state
    return yes(saw) if state_now == undo else no(saw)


def as_it_is(observer: Observer, what: str, target: str, unit: str = "") -> DirectUndo:
    """Return the undo that restores the present state of a ``unit``, or a guest's ``state`` or ``failback``.

    Raises:
        SiteError: it can't be read.
    """
    site = observer.site
    if what == "unit":
        return DirectUndo(what, target, "active" if site.nodes[target].units.active(unit) else "inactive", unit)
    wanted = site.cluster.wanted()
    if target not in wanted:
        raise SiteError(f"{target} is no HA resource")
    if what == "state":
        return DirectUndo(what, target, wanted[target])
    return DirectUndo(what, target, site.cluster.ha_rules().resources.get(target, {}).get("failback", "default"))

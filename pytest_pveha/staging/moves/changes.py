"""What a run changes for its tests as a whole. Each change is a value that suffices to undo it, however far it came."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass
from typing import Any, ClassVar, Final

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ChangeLine, StageLine
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.terms.guest_id import GuestId


def command(sid: str, verb: str) -> tuple[str, str, str]:
    """Return the words of ``qm`` or ``pct`` for that guest."""
    guest = GuestId.of(sid)
    return "qm" if guest.is_vm else "pct", verb, guest.number


@dataclass(frozen=True, slots=True)
class Stopped:
    """A production guest is down because of us, and must run again."""

    sid: str
    node: str
    since: float
    """Epoch seconds, as in the other changes."""
    startup: str = ""
    stays: bool = False
    """Whether we shut it down because it can't leave. If it is on another node later, somebody else has moved it."""
    makes_room: bool = False
    """Whether guests that we move to its node take its memory. It then starts only after they have left."""

    def __str__(self) -> str:
        return f"{self.sid} is down"

    @property
    def by_hand(self) -> str:
        start = " ".join(command(self.sid, "start"))
        if self.makes_room:
            return f"When {self.node} has the memory for it, run `{start}` there"
        if self.stays:
            return f"On {self.node}, run `{start}`"
        return f"If it is still down and no task moves it, run `{start}` on the node that has it now"


@dataclass(frozen=True, slots=True)
class Silent:
    """A production guest runs, but hasn't responded since we moved or started it. Only its owner may reset it."""

    sid: str
    node: str
    since: float
    by_network: bool
    """Whether it responded over the network before. Otherwise only its agent did."""

    def __str__(self) -> str:
        return f"{self.sid} doesn't respond"

    @property
    def by_hand(self) -> str:
        stop, start = (" ".join(command(self.sid, verb)) for verb in ("stop", "start"))
        return (
            "Look at its console, and let it finish if it boots or installs updates. "
            f"Only if it is frozen, run `{stop} && {start}` on {self.node}"
        )


@dataclass(frozen=True, slots=True)
class Moved:
    """A production guest has left its node."""

    sid: str
    home: str
    target: str
    since: float
    group: str = ""
    """Guests of the same group move at the same time."""

    def __str__(self) -> str:
        return f"{self.sid} isn't back on {self.home}"

    @property
    def by_hand(self) -> str:
        how = "--online" if GuestId.of(self.sid).is_vm else "--restart"
        words = " ".join((*command(self.sid, "migrate"), self.home, how))
        return f"When {self.home} works, run `{words}` on the node that has it now"


@dataclass(frozen=True, slots=True)
class Created:
    """A test guest exists."""

    guest: OwnGuest

    @property
    def sid(self) -> str:
        return self.guest.sid

    def __str__(self) -> str:
        return f"the test guest {self.sid}, or a file of it, is still there"

    @property
    def by_hand(self) -> str:
        return "When all nodes are online, run `pveha heal`"


@dataclass(frozen=True, slots=True)
class Unproven:
    """An update has changed the node, and test guests haven't proven it since. No production guest may move there."""

    node: str
    sid: ClassVar[str] = ""

    def __str__(self) -> str:
        return f"{self.node} isn't proven after its update"

    @property
    def by_hand(self) -> str:
        return (
            "Run `pveha update --continue`, after a repair if the node has failed. Or trust it without a proof: "
            "`pveha heal --release`"
        )


@dataclass(frozen=True, slots=True)
class Maintained:
    """An update has put the node into HA's maintenance mode."""

    node: str
    sid: ClassVar[str] = ""

    def __str__(self) -> str:
        return f"{self.node} is in maintenance"

    @property
    def by_hand(self) -> str:
        return f"When {self.node} works, run `ha-manager crm-command node-maintenance disable {self.node}`"


Change = Stopped | Silent | Moved | Held | Created | Unproven | Maintained

_PLAIN: Final[Mapping[str, Any]] = {
    kind.__name__: kind for kind in (Stopped, Silent, Moved, Held, Unproven, Maintained)
}


def name_of(change: Change) -> str:
    """Return the change's id. A later change with the same id replaces it."""
    if isinstance(change, Unproven | Maintained):
        return f"{type(change).__name__.lower()} {change.node}"
    subject = f"{change.key} of {change.path}" if isinstance(change, Held) else change.sid
    return f"{type(change).__name__.lower()} {subject}"


def line_of(change: Change, why: str = "") -> ChangeLine:
    """Return an open change as the journal and the nodes keep it."""
    return ChangeLine(
        name_of(change),
        type=type(change).__name__,
        params=change.guest.to_json() if isinstance(change, Created) else asdict(change),
        guest=change.sid,
        what=str(change),
        by_hand=change.by_hand,
        why=why,
        down_since=change.since if isinstance(change, Stopped | Silent) else None,
    )


def left_in(lines: Iterable[Line]) -> list[Change]:
    """Return the changes that this journal's run hasn't undone, by replaying the lines that open and close them.

    Raises:
        EvidenceError: their record can't be used.
    """
    lines = list(lines)
    stages = [line for _, line in of_kind(lines, StageLine)]
    last_stage = stages[-1] if stages else StageLine()
    try:
        changes = {name_of(change): change for change in _of_stage(last_stage)}
        for _, line in of_kind(lines, ChangeLine):
            if line.state != ChangeLine.OPEN:
                changes.pop(line.change, None)
            elif line.type == Created.__name__:
                changes[line.change] = Created(OwnGuest.from_json(line.params or {}))
            else:
                changes[line.change] = _PLAIN[line.type](**line.params or {})
    except (KeyError, TypeError, ValueError) as error:
        raise EvidenceError(f"the journal's record of test guests and moves cannot be used: {error}") from error
    return list(changes.values())


def _of_stage(stage: StageLine) -> Iterator[Change]:
    """Yield the changes of version 0.2, which wrote all of them into one line, without their times."""
    for guest in stage.guests:
        yield Created(OwnGuest.from_json(guest))
    for setting in stage.settings:
        yield Held(setting["path"], setting["key"], setting["before"], setting["during"], stage.emptied)
    for sid, target in stage.moves.items():
        yield Moved(sid, stage.emptied, target, since=0.0)
    containers = [sid for sid in stage.moves if GuestId.of(sid).is_container]
    for sid in (*stage.shutdowns, *containers):
        yield Stopped(sid, stage.emptied, since=0.0)

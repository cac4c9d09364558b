"""The guests that a run finds on a cluster, and what has changed about them since another run."""

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from typing import Any, Final

from pytest_pveha.terms.finding import Finding, define

UNDER_HA: Final = "under-ha"
WITHOUT_HA: Final = "without-ha"
OFF: Final = "off"
"""HA was told to keep it stopped, or it has no HA and doesn't run."""
RETIRED: Final = "retired"
"""The inventory lists it, and the cluster doesn't have it."""

LEFT_HA: Final = define(
    "guest-left-ha",
    "{subject} was under HA in the last test and now runs without it, so it would stay down after a failure",
    "If that isn't intended, run `ha-manager add {subject}` or `ha-manager set {subject} --state started`. A rule in "
    "`find_guests` with `ha: true` makes this a failure",
    "warning",
)


@dataclass(frozen=True, slots=True)
class FoundGuest:
    """A guest as the cluster describes it."""

    state: str
    name: str = ""
    node: str = ""
    tags: tuple[str, ...] = ()
    """In lower case."""
    pool: str = ""
    replicated: bool = False
    agent: bool = False
    """Whether it can be asked from inside: a container, or a VM whose agent responds."""

    @property
    def in_use(self) -> bool:
        return self.state not in (OFF, RETIRED)


Found = Mapping[str, FoundGuest]
"""Guests by their ids."""


def found_to_json(found: Found | None) -> dict[str, Any] | None:
    """Return the guests as a journal has them."""
    if found is None:
        return None
    return {sid: asdict(guest) | {"tags": list(guest.tags)} for sid, guest in found.items()}


def found_from_json(data: Mapping[str, Any] | None) -> Found | None:
    """Read what ``found_to_json`` wrote; None if it is missing or damaged."""
    if data is None:
        return None
    try:
        return {sid: FoundGuest(**row | {"tags": tuple(row["tags"])}) for sid, row in data.items()}
    except TypeError, KeyError:
        return None


def guest_changes(before: Found | None, now: Found | None) -> list[str]:
    """Return a sentence for each guest that has changed. Without an earlier run, only retired ones are known."""
    if now is None:
        return []
    if before is None:
        before = now  # so only the guests in state RETIRED get a sentence
    sentences: list[str] = []
    for sid in sorted(before.keys() | now.keys()):
        sentences += _changes(sid, before.get(sid), now.get(sid))
    return sentences


def left_ha(before: Found | None, now: Found | None) -> list[Finding]:
    """Return a warning for each guest that was taken out of HA. With another name, its number has been reused."""
    protected = {(sid, guest.name) for sid, guest in (before or {}).items() if guest.state == UNDER_HA}
    return [
        LEFT_HA(sid)
        for sid, guest in (now or {}).items()
        if guest.state == WITHOUT_HA and (sid, guest.name) in protected
    ]


_ADDED: Final = {UNDER_HA: "was added", WITHOUT_HA: "was added without HA", OFF: "was added, and is switched off"}
_BECAME: Final = {UNDER_HA: "now runs under HA", WITHOUT_HA: "now runs without HA", OFF: "was switched off"}


def _changes(sid: str, old: FoundGuest | None, new: FoundGuest | None) -> Iterator[str]:
    """Yield a sentence if the guest was added or retired, or else one for each change of its name, state and node."""
    name = (new and new.name) or (old and old.name)
    guest = f"{name} ({sid})" if name else sid
    if new is None:
        if old is not None and old.state != RETIRED:
            yield f"{guest} was retired"
    elif new.state == RETIRED:
        yield f"{guest} was retired, and the inventory still lists it"
    elif old is None or old.state == RETIRED:
        yield f"{guest} {_ADDED.get(str(new.state), 'was added')}"
    else:
        yield from _differences(guest, old, new)


def _differences(guest: str, old: FoundGuest, new: FoundGuest) -> Iterator[str]:
    """Yield a sentence for each change of the guest's name, state and node. An unknown name or node is no change."""
    if old.name and new.name and old.name != new.name:
        # it may have been renamed, or be another guest with the same number
        yield f"{guest} is listed in place of {old.name}"
    if old.state != new.state:
        yield f"{guest} {_BECAME.get(str(new.state), 'has changed')}"
    if old.node and new.node and old.node != new.node:
        yield f"{guest} moved from {old.node} to {new.node}"

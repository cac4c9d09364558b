"""The rules that say which faults must be tested again, when and why."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime, timedelta
from typing import Any, Final

from pytest_pveha.observe.state.configuration import Configured, changes, in_words
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.terms.ha_defaults import same_setting
from pytest_pveha.terms.requests import POOL

_FILES: Final = ("corosync.conf", "ceph.conf", "datacenter.cfg", "storage.cfg", "replication.cfg")
_HA: Final = ("HA resource ", "HA rule ", "HA group ")
_MOST_NAMED: Final = 4
"""How many changes a reason names before it only counts."""


@dataclass(frozen=True, slots=True)
class SiteState:
    """A site's software and configuration, as a run found them."""

    software: Mapping[str, str] = field(default_factory=dict)
    """Part → version (``history.software``)."""
    configuration: Configured = field(default_factory=dict)
    settings: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Proven:
    """A fault in one role, and the newest run that proved the site to survive it."""

    fault: str
    run: str
    at: datetime
    state: SiteState


@dataclass(frozen=True, slots=True)
class DueFaults:
    """Faults that must be tested again, all at the same time and for the same reason."""

    faults: tuple[str, ...]
    at: str
    """When (ISO 8601, UTC). In the past, if it is overdue."""
    why: str

    @property
    def moment(self) -> datetime:
        return datetime.fromisoformat(self.at)

    def to_json(self) -> dict[str, Any]:
        return asdict(self)


def due(
    proven: Sequence[Proven], missed: Mapping[str, str], seen: SiteState, at: datetime, every: float | None
) -> list[DueFaults]:
    """Return what must be tested again, the most urgent first.

    Args:
        proven: what was proven before.
        missed: fault → why the newest test of it proved nothing, such as ``rejected in run 970f26e4``.
        seen: the site as the newest run found it.
        at: when that was. A change is due from then on.
        every: the promised interval in seconds; None if the inventory has none.
    """
    grouped: dict[tuple[datetime, str], list[str]] = {}
    for fault, why in missed.items():
        grouped.setdefault((at, why), []).append(fault)
    for proof in proven:
        if proof.fault in missed:
            continue
        changed = differences(proof.state, seen)
        if changed:
            grouped.setdefault((at, f"changed since run {proof.run}: {_some(changed)}"), []).append(proof.fault)
        elif every is not None:
            why = f"the last proof is run {proof.run}, and the promised interval is {every / 86400:g} days"
            grouped.setdefault((proof.at + timedelta(seconds=every), why), []).append(proof.fault)
    return [
        DueFaults(tuple(dict.fromkeys(faults)), moment.isoformat(), why)
        for (moment, why), faults in sorted(grouped.items(), key=lambda item: item[0])
    ]


def differences(then: SiteState, now: SiteState) -> list[str]:
    """Return what was updated or configured in another way, in words. What wasn't read both times isn't compared."""
    unread = {part for state in (then, now) for part, version in state.software.items() if "unknown" in version}
    old, new = (
        {part: version for part, version in state.software.items() if part not in unread} for state in (then, now)
    )
    configured = [
        in_words(change)
        for change in changes(then.configuration, now.configuration)
        if change.subject in _FILES or change.subject.startswith(POOL)
    ]
    names = sorted({*then.settings, *now.settings} if then.settings and now.settings else ())
    of_ha = (name for name in names if name.startswith(_HA))
    rules = [name for name in of_ha if not same_setting(name, then.settings.get(name), now.settings.get(name))]
    return [*updates(old, new), *configured, *(f"{name} {_how(name, then, now)}" for name in rules)]


def _how(name: str, then: SiteState, now: SiteState) -> str:
    return "is new" if name not in then.settings else "is gone" if name not in now.settings else "differs"


def _some(changed: Sequence[str]) -> str:
    rest = len(changed) - _MOST_NAMED
    return "; ".join(changed[:_MOST_NAMED]) + (f"; and {rest} more" if rest > 0 else "")

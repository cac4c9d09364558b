"""What the run cost each guest, as measured: crashes, clean restarts, live migrations and downtime."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from pytest_pveha.judge import display_names
from pytest_pveha.judge.stored_verdict import GuestStops, Outage, Stall, StopCounts, Verdict
from pytest_pveha.terms import durations, words

_NAMED: Final = 5
"""How many guests the terminal names."""
_MOST_GUESTS = 100
_MOST_OUTAGES = 400
"""How many rows the report's tables have."""

_CANT_TELL: Final = "can't tell"
_UNCOUNTED: Final = GuestStops()
"""The stops of a guest for which the verdict has no row."""

_UNSEEN: Final = "live migration only"
_SEEN_BY: Final = {
    "application": "probes of its application",
    "port": "probes of its ports",
    "process": "its process or first ARP packet; the guest's boot comes on top",
    "move": "its address or agent, after we had moved it",
    "network": "pings across one of its networks",
    "migration": "a live migration, whose pause no probe saw",
}


def table(verdict: Verdict, names: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the report's section, with the worst guests first; None if no guest was down and no fault injected."""
    outages_by_guest = _by_guest(verdict.downtime)
    stops = {row.guest: row for row in verdict.stops}
    # ``ours`` counts the crashes, restarts and migrations that nobody else has asked for
    stopped_or_unwatched = [row.guest for row in verdict.stops if not row.complete or row.ours != StopCounts()]
    guests = sorted(
        dict.fromkeys([*outages_by_guest, *stopped_or_unwatched]),
        key=lambda sid: -stops.get(sid, _UNCOUNTED).ours.crashes,
    )
    if not guests and not stops:
        return None
    shown = guests[:_MOST_GUESTS]
    outages = _outages_of(shown, outages_by_guest)[:_MOST_OUTAGES]
    return {
        "guests": [{"guest": words.named(sid, names), **_figures([sid], outages_by_guest, stops)} for sid in shown],
        "total": _figures(guests, outages_by_guest, stops),
        "more_guests": len(guests) - len(shown),
        "spared": len(stops.keys() - {*guests}),
        "outages": [_outage_row(outage, names) for outage in outages],
        "more_outages": sum(map(len, outages_by_guest.values())) - len(outages),
    }


def lines(verdict: Verdict) -> list[str]:
    """Return the terminal's line about the guests' downtime; none if no guest was down."""
    guests = _by_guest(verdict.downtime)
    told = [_in_short(sid, outages) for sid, outages in list(guests.items())[:_NAMED]]
    if len(guests) > _NAMED:
        told.append(f"{len(guests) - _NAMED} more in the report")
    return [f"downtime: {'; '.join(told)}"] if told else []


def ours(outages: Iterable[Outage]) -> list[Outage]:
    """Return the outages without those of guests that somebody else stopped."""
    return [outage for outage in outages if not outage.by_others]


def middle(time: Outage | Stall) -> float:
    return time.low if time.high is None else (time.low + time.high) / 2


def length(outages: Sequence[Outage], *, unseen: bool = False) -> str:
    """Return the sum of these outages in words. It is a lower bound if ``unseen``, or if an end wasn't observed."""
    low = sum(outage.low for outage in outages)
    ends = [outage.high for outage in outages if outage.high is not None]
    if unseen or len(ends) < len(outages) or any(map(lacks_its_boot, outages)):
        return f"at least {durations.duration(low)}"
    return durations.between(low, sum(ends))


def lacks_its_boot(time: Outage | Stall) -> bool:
    """Return whether the figure ends with the start of the guest's process, so that the guest was down for longer."""
    return isinstance(time, Outage) and time.observed == "process"


def lasted(time: Outage | Stall) -> str:
    """Return the length of an outage or stall in words, with only the bounds that are known."""
    if time.high is None or lacks_its_boot(time):
        return f"at least {durations.duration(time.low)}" if time.low else "not measured"
    low = durations.duration(time.low)
    high = durations.duration(time.high)
    if not time.low:
        return f"at most {high}"
    return low if low == high else f"{low} to {high}"


def _by_guest(outages: Iterable[Outage]) -> dict[str, list[Outage]]:
    """Return each guest's outages, the guest with the longest sum first."""
    guests: dict[str, list[Outage]] = {}
    for outage in ours(outages):
        guests.setdefault(outage.guest, []).append(outage)
    longest_first = sorted(guests, key=lambda sid: -sum(map(middle, guests[sid])))
    return {sid: guests[sid] for sid in longest_first}


def _outages_of(sids: Iterable[str], down: Mapping[str, Sequence[Outage]]) -> list[Outage]:
    outages: list[Outage] = []
    for sid in sids:
        outages += down.get(sid, ())
    return outages


def _figures(
    sids: Sequence[str], down: Mapping[str, Sequence[Outage]], stops: Mapping[str, GuestStops]
) -> dict[str, str]:
    """Return the cells with these guests' sums: crashes, restarts, migrations, downtime, and its part from healing.

    A sum is marked as incomplete if a guest wasn't watched throughout. So is the downtime if a guest has no outage
    in ``down``.
    """
    outages = _outages_of(sids, down)
    counted = [stops.get(sid, _UNCOUNTED) for sid in sids]
    is_complete = all(row.complete for row in counted)
    unwatched = [sid for sid in sids if sid in stops and not stops[sid].complete]
    untimed = [sid for sid in sids if sid not in down]
    return {
        "crashes": _count(sum(row.ours.crashes for row in counted), is_complete=is_complete),
        "restarts": _count(sum(row.ours.restarts for row in counted), is_complete=is_complete),
        "migrations": _count(sum(row.ours.migrations for row in counted), is_complete=is_complete),
        "downtime": _total(outages, unseen=bool(unwatched or untimed)),
        "healing": _total(_by_healing(outages)),
    }


def _outage_row(outage: Outage, names: Mapping[str, str]) -> dict[str, str]:
    """Return the cells of one outage in the report's table. ``seen`` says how it was observed."""
    return {
        "guest": words.named(outage.guest, names),
        "began": words.moment(outage.began),
        "lasted": lasted(outage),
        "cause": "emptying a node" if outage.cause == "evacuation" else outage.cause,
        "test": display_names.with_target(outage.test),
        "seen": _SEEN_BY.get(outage.observed, outage.observed),
    }


def _count(count: int, *, is_complete: bool) -> str:
    """What wasn't watched throughout is never 0."""
    if is_complete:
        return str(count)
    return f"at least {count}" if count else _CANT_TELL


def _in_short(sid: str, outages: Sequence[Outage]) -> str:
    total = _total(outages)
    healing = _total(_by_healing(outages))
    if healing and total != _UNSEEN:
        return f"{sid} {total} (by healing: {healing})"
    return f"{sid} {total}"


def _by_healing(outages: Iterable[Outage]) -> list[Outage]:
    return [outage for outage in outages if outage.cause == "healing"]


def _total(outages: Sequence[Outage], *, unseen: bool = False) -> str:
    """Return the sum of the outages; empty if there is none. ``unseen`` says that there may be more."""
    if timed := [outage for outage in outages if outage.observed != "migration"]:
        return length(timed, unseen=unseen)
    if unseen:
        return _CANT_TELL
    return _UNSEEN if outages else ""

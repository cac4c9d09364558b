"""What the run cost each guest, as measured: crashes, clean restarts, live migrations and downtime."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from pytest_pveha.results.report import results, words
from pytest_pveha.terms import durations
from pytest_pveha.terms.price import STOPS

Row = Mapping[str, Any]

_NAMED: Final = 5
"""How many guests the terminal names."""
_MOST_GUESTS, _MOST_OUTAGES = 100, 400
"""How many rows the report's tables have."""

_CANT_TELL: Final = "can't tell"
_UNCOUNTED: Final[Row] = {**dict.fromkeys(STOPS, 0), "complete": False}
"""The stops of a guest in a verdict of an earlier version."""

_UNSEEN: Final = "live migration only"
_SEEN_BY: Final = {
    "application": "probes of its application",
    "port": "probes of its ports",
    "process": "its process; the guest's boot comes on top",
    "move": "its address or agent, after we had moved it",
    "migration": "a live migration, whose pause no probe saw",
}


def table(verdict: Mapping[str, Any], names: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the report's section, with the worst guests first; None if no guest was down and no fault injected."""
    down, stops = _by_guest(verdict), {row["guest"]: row for row in our_stops(verdict)}
    hit = [sid for sid, row in stops.items() if not row["complete"] or any(row[key] for key in STOPS)]
    guests = sorted(dict.fromkeys([*down, *hit]), key=lambda sid: -stops.get(sid, _UNCOUNTED)["crashes"])
    if not guests and not stops:
        return None
    shown = guests[:_MOST_GUESTS]
    outages = [row for sid in shown for row in down.get(sid, ())][:_MOST_OUTAGES]

    def figures(sids: Sequence[str]) -> dict[str, str]:
        rows, counts = [row for sid in sids for row in down.get(sid, ())], [stops.get(sid, _UNCOUNTED) for sid in sids]
        whole = _total(
            rows, unseen=any(sid not in down or not stops.get(sid, {}).get("complete", True) for sid in sids)
        )
        return {**{key: _count(counts, key) for key in STOPS}, "downtime": whole, "healing": _total(rows, "healing")}

    return {
        "guests": [{"guest": words.named(sid, names), **figures([sid])} for sid in shown],
        "total": figures(guests),
        "more_guests": len(guests) - len(shown),
        "spared": len(stops.keys() - {*guests}),
        "outages": [
            {
                "guest": words.named(row["guest"], names),
                "began": words.moment(row["began"]),
                "lasted": lasted(row),
                "cause": row["cause"],
                "test": results.with_target(row["test"]),
                "seen": _SEEN_BY.get(row["observed"], row["observed"]),
            }
            for row in outages
        ],
        "more_outages": sum(map(len, down.values())) - len(outages),
    }


def our_stops(source: Mapping[str, Any]) -> list[Row]:
    """Return each guest's counts in a verdict or a record, without the stops that somebody else asked for."""
    rows: list[Row] = []
    for stored in source.get("stops") or ():
        row = dict(stored)
        for key, count in stored.get("by_others", {}).items():
            row[key] -= count
        rows.append(row)
    return rows


def our_outages(source: Mapping[str, Any]) -> list[Row]:
    """Return the outages in a verdict or a record, without those of guests that somebody else stopped."""
    return [row for row in source.get("downtime") or () if not row.get("by_others")]


def lines(verdict: Mapping[str, Any]) -> list[str]:
    """Return the terminal's line about the guests' downtime; none if no guest was down."""
    guests = _by_guest(verdict)
    told = [_in_short(sid, rows) for sid, rows in list(guests.items())[:_NAMED]]
    told += [f"{len(guests) - _NAMED} more in the report"] * (len(guests) > _NAMED)
    return [words.clean(f"downtime: {'; '.join(told)}")] if told else []


def _count(stops: Sequence[Row], key: str) -> str:
    """Return the sum of one column. What wasn't watched throughout is never 0."""
    count = sum(row[key] for row in stops)
    if all(row["complete"] for row in stops):
        return str(count)
    return f"at least {count}" if count else _CANT_TELL


def _in_short(sid: str, rows: Sequence[Row]) -> str:
    total, healing = _total(rows), _total(rows, "healing")
    return f"{sid} {total} (by healing: {healing})" if healing and total != _UNSEEN else f"{sid} {total}"


def _by_guest(verdict: Mapping[str, Any]) -> dict[str, list[Row]]:
    guests: dict[str, list[Row]] = {}
    for row in our_outages(verdict):
        guests.setdefault(row["guest"], []).append(row)
    return dict(sorted(guests.items(), key=lambda guest: -sum(map(middle, guest[1]))))


def middle(row: Row) -> float:
    return float(row["low"] if row["high"] is None else (row["low"] + row["high"]) / 2)


def _total(rows: Sequence[Row], cause: str | None = None, *, unseen: bool = False) -> str:
    """Return the sum of the outages with that cause, or of all; empty if there is none.

    Args:
        unseen: whether there may be more.
    """
    rows = [row for row in rows if cause in (None, row["cause"])]
    if all(row["observed"] == "migration" for row in rows):
        return _CANT_TELL if unseen else _UNSEEN if rows else ""
    rows = [row for row in rows if row["observed"] != "migration"]
    return length(rows, unseen=unseen)


def length(rows: Sequence[Row], *, unseen: bool = False) -> str:
    """Return the sum of these outages. Time in which we couldn't ask a guest makes it a range, and isn't counted in."""
    low = sum(row["low"] for row in rows)
    if unseen or any(row["high"] is None for row in rows):
        return f"at least {durations.duration(low)}"
    high = sum(row["high"] for row in rows)
    return durations.between(low, high)


def lasted(row: Row) -> str:
    if row["high"] is None:
        return f"at least {durations.duration(row['low'])}" if row["low"] else "not measured"
    low, high = durations.duration(row["low"]), durations.duration(row["high"])
    if not row["low"]:
        return f"at most {high}"
    return low if low == high else f"{low} to {high}"

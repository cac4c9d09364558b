"""How long each guest was down in the run, and how much of that healing caused."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from pytest_pveha.judge.guest_outages import CAUSES
from pytest_pveha.report import words
from pytest_pveha.terms import durations

Row = Mapping[str, Any]

_NAMED: Final = 5
"""How many guests the terminal names."""
_MOST_GUESTS, _MOST_OUTAGES = 100, 400
"""How many rows the report's tables have."""

_UNSEEN: Final = "live migration only"
_SEEN_BY: Final = {
    "application": "probes of its application",
    "port": "probes of its ports",
    "process": "its process; the guest's boot comes on top",
    "migration": "a live migration, whose pause no probe saw",
}


def table(verdict: Mapping[str, Any], names: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the report's section, with the worst guests first; None if no guest was down."""
    guests = _by_guest(verdict)
    shown = list(guests.items())[:_MOST_GUESTS]
    outages = [row for _, rows in shown for row in rows][:_MOST_OUTAGES]
    if not outages:
        return None
    return {
        "guests": [
            {"guest": words.named(sid, names), "times": len(rows), **{one: _total(rows, one) for one in CAUSES}}
            for sid, rows in shown
        ],
        "more_guests": len(guests) - len(shown),
        "outages": [
            {
                "guest": words.named(row["guest"], names),
                "began": words.moment(row["began"]),
                "lasted": _lasted(row),
                "cause": row["cause"],
                "test": f"{words.scenario(row['test'])} {words.role(row['test'])}".strip(),
                "seen": _SEEN_BY.get(row["observed"], row["observed"]),
            }
            for row in outages
        ],
        "more_outages": len(verdict["downtime"]) - len(outages),
    }


def lines(verdict: Mapping[str, Any]) -> list[str]:
    """Return the line for the terminal, if any guest was down."""
    guests = _by_guest(verdict)
    told = [_in_short(sid, rows) for sid, rows in list(guests.items())[:_NAMED]]
    told += [f"{len(guests) - _NAMED} more in the report"] * (len(guests) > _NAMED)
    return [words.clean(f"downtime: {'; '.join(told)}")] if told else []


def _in_short(sid: str, rows: Sequence[Row]) -> str:
    total, healing = _total(rows), _total(rows, "healing")
    return f"{sid} {total} (by healing: {healing})" if healing and total != _UNSEEN else f"{sid} {total}"


def _by_guest(verdict: Mapping[str, Any]) -> dict[str, list[Row]]:
    guests: dict[str, list[Row]] = {}
    for row in verdict.get("downtime") or ():
        guests.setdefault(row["guest"], []).append(row)
    return dict(sorted(guests.items(), key=lambda guest: -sum(map(_middle, guest[1]))))


def _middle(row: Row) -> float:
    return float(row["low"] if row["high"] is None else (row["low"] + row["high"]) / 2)


def _total(rows: Sequence[Row], cause: str | None = None) -> str:
    """Return the sum of the outages with that cause, or of all; empty if there is none."""
    rows = [row for row in rows if cause in (None, row["cause"])]
    if all(row["observed"] == "migration" for row in rows):
        return _UNSEEN if rows else ""
    rows = [row for row in rows if row["observed"] != "migration"]
    open_ended = any(row["high"] is None for row in rows)
    return "at least " * open_ended + durations.duration(sum(map(_middle, rows)))


def _lasted(row: Row) -> str:
    if row["high"] is None:
        return f"at least {durations.duration(row['low'])}" if row["low"] else "not measured"
    low, high = durations.duration(row["low"]), durations.duration(row["high"])
    if not row["low"]:
        return f"at most {high}"
    return low if low == high else f"{low} to {high}"
